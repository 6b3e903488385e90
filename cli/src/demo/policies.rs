//! Which packets the policies in the manifests let through.
//!
//! This is the result that the demo expects of its probes. It follows from the manifests and the
//! pods' addresses, not from weft's flows. Pods are named `namespace/name`, and a `Subject` is a
//! pod as policies see it: its labels, addresses and named ports.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::Result;
use serde_json::{Value, json};
use weft_fabric::{
    expectation::{PodFacts, ServiceFacts},
    pod::Pod,
    policy::{self, Labels, Subject},
    probe::{Family, Probe},
    responder::Transport,
};
use weft_northd::index::{Object, Pod as PodObject};

use super::manifests::transport;

/// Policies, and the pods that they may select.
#[derive(Debug, Default)]
pub(super) struct Policies {
    policies: Vec<Value>,
    namespaces: BTreeMap<String, Labels>,
    pods: BTreeMap<String, Subject>,
}

impl Policies {
    /// Reads the objects of the manifests. `running`: pods that have addresses.
    pub(super) fn read(objects: &[Object], running: &[Arc<Pod>]) -> Result<Self> {
        let mut read = Self::default();
        let mut pods = Vec::new();
        for object in objects {
            let reference = object.reference();
            match object.clone() {
                Object::Namespace(namespace) => {
                    let metadata = namespace.metadata;
                    let labels = metadata.labels.unwrap_or_default();
                    let name = metadata.name.unwrap_or_default();
                    read.namespaces.insert(name, labels);
                }
                Object::Pod(pod) => pods.push(pod),
                Object::NetworkPolicy(policy) => {
                    let mut text = serde_json::to_value(&policy)?;
                    text["metadata"]["namespace"] = json!(reference.namespace);
                    read.policies.push(with_types(text));
                }
                Object::ClusterPolicy(policy) => read.policies.push(json!({
                    "kind": policy.kind.name(),
                    "metadata": {"name": policy.metadata.name},
                    "spec": policy.spec,
                })),
                _ => {}
            }
        }
        for pod in pods {
            let name = format!("{}/{}", pod.namespace, pod.name);
            let mut subject = read.subject(&pod.namespace, &pod);
            let running = running.iter().find(|running| running.name() == name);
            subject.addresses = running.map_or(Vec::new(), |running| running.addresses());
            read.pods.insert(name, subject);
        }
        Ok(read)
    }

    fn subject(&self, namespace: &str, pod: &PodObject) -> Subject {
        let mut namespace_labels = self.namespaces.get(namespace).cloned().unwrap_or_default();
        namespace_labels.insert(NAME_LABEL.to_owned(), namespace.to_owned());
        let named_ports = pod
            .ports
            .iter()
            .filter_map(|port| Some((port.name.clone()?, transport(port.protocol)?, port.number)));
        Subject {
            namespace: namespace.to_owned(),
            namespace_labels,
            labels: pod.labels.clone(),
            addresses: Vec::new(),
            named_ports: named_ports.collect(),
        }
    }

    /// Returns whether a probe may pass.
    pub(super) fn pass(&self, from: &str, to: &str, probe: Probe, family: Family) -> bool {
        let (Some(from), Some(to)) = (self.pods.get(from), self.pods.get(to)) else {
            return true;
        };
        policy::passes(&self.policies, from, to, probe, family == Family::Ipv4)
    }

    /// Returns whether a pod may ping a pod without labels in its own namespace.
    pub(super) fn lets_ping_new_pod(&self, from: &str) -> bool {
        let Some(from) = self.pods.get(from) else {
            return true;
        };
        let new = self.subject(&from.namespace, &PodObject::default());
        let passes = |is_ipv4| policy::passes(&self.policies, from, &new, Probe::Icmp, is_ipv4);
        passes(true) && passes(false)
    }

    /// Returns whether a pod may use a port of a Service; `None` if that depends on the chosen
    /// endpoint.
    pub(super) fn pass_to_service(
        &self,
        from: &str,
        service: &ServiceFacts,
        facts: &BTreeMap<String, PodFacts>,
    ) -> Option<bool> {
        let ports = service.endpoints.iter().flat_map(|to| {
            let ports = facts.get(to).into_iter().flat_map(|facts| &facts.ports);
            let ports = ports.filter(|port| Some(port.transport) == service.transport);
            ports.map(move |port| (to, port))
        });
        let mut verdicts = ports.flat_map(|(to, port)| {
            let probe = match port.transport {
                Transport::Tcp => Probe::Tcp(port.port),
                Transport::Udp => Probe::Udp(port.port),
            };
            Family::ALL.map(|family| match self.pods.get(from).filter(|_| to == from) {
                Some(pod) => {
                    policy::passes_to_itself(&self.policies, pod, probe, family == Family::Ipv4)
                }
                None => self.pass(from, to, probe, family),
            })
        });
        let first = verdicts.next().unwrap_or(true);
        verdicts.all(|verdict| verdict == first).then_some(first)
    }
}

/// Adds `policyTypes` as the API server does if a policy has none.
fn with_types(mut policy: Value) -> Value {
    policy["kind"] = json!("NetworkPolicy");
    let spec = &mut policy["spec"];
    if spec["policyTypes"].as_array().is_none_or(Vec::is_empty) {
        spec["policyTypes"] = match spec["egress"].get(0) {
            Some(_) => json!(["Ingress", "Egress"]),
            None => json!(["Ingress"]),
        };
    }
    policy
}

/// Label that every namespace has.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;
    use crate::demo::manifests::Reader;

    fn read(directory: &Path) -> Policies {
        let objects = Reader::new(directory).objects().expect("read");
        Policies::read(&objects, &[]).expect("read")
    }

    #[test]
    fn the_example_says_which_packets_pass() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/policy");
        let policies = read(&folder);
        let pass = |from, to, probe| policies.pass(from, to, probe, Family::Ipv4);
        assert!(pass("shop/web-0", "shop/db", Probe::Tcp(5432)));
        assert!(!pass("shop/web-0", "shop/db", Probe::Icmp));
        assert!(!pass("office/desk", "shop/db", Probe::Tcp(5432)));
        assert!(!pass("shop/db", "shop/web-0", Probe::Icmp));
        assert!(!pass("shop/web-0", "office/desk", Probe::Icmp));
        assert!(pass("office/desk", "shop/web-0", Probe::Icmp));
        assert!(policies.lets_ping_new_pod("shop/web-0"));
        assert!(!policies.lets_ping_new_pod("shop/db"));
    }

    #[test]
    fn a_policy_without_types_limits_egress_only_if_it_has_rules_for_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let text = "kind: Pod\nmetadata: {name: a}\n---\nkind: Pod\nmetadata: {name: b}\n---\n\
                    kind: NetworkPolicy\nmetadata: {name: p}\nspec: {podSelector: {}, ingress: [{}]";
        for (end, expected) in [
            ("}", true),
            (", egress: []}", true),
            (", egress: [{ports: [{port: 1}]}]}", false),
        ] {
            fs::write(folder.path().join("a.yaml"), format!("{text}{end}")).expect("written");
            let policies = read(folder.path());
            let passes = policies.pass("default/a", "default/b", Probe::Icmp, Family::Ipv4);
            assert_eq!(passes, expected);
        }
    }
}
