//! Lists the sets of labels that the selectors of an object tell apart.
//!
//! A *wish* is one such set, for a pod and for its namespace. A selector has a wish with the fewest
//! labels that it needs, and one for each further value that it names or excludes.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::ServiceSpec;
use k8s_openapi::api::networking::v1::NetworkPolicySpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Deserialize as _;
use serde_json::Value;
use weft_northd::internal::{CiliumSelector, Resource};

use crate::cilium::fields;

pub(super) type Labels = BTreeMap<String, String>;

/// See the [module](self).
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wish {
    pub(super) namespace: Labels,
    pub(super) pod: Labels,
}

/// The wishes of some objects.
#[derive(Default)]
pub(super) struct Wishes {
    pub(super) all: BTreeSet<Wish>,
    /// The ports that the objects name, each with its protocol as the API writes it.
    pub(super) ports: BTreeSet<(String, Option<String>)>,
}

impl Wish {
    /// Returns whether another wish has all its labels.
    pub(super) fn is_part_of(&self, other: &Wish) -> bool {
        includes(&other.namespace, &self.namespace) && includes(&other.pod, &self.pod)
    }
}

impl Wishes {
    /// Adds those of a policy or a Service in a namespace.
    pub(super) fn add(&mut self, namespace: &str, object: &Resource) {
        let own = [Labels::from([(NAME.to_owned(), namespace.to_owned())])];
        match object {
            Resource::NetworkPolicy(it) => it.spec.iter().for_each(|it| self.add_policy(&own, it)),
            Resource::Service(it) => it.spec.iter().for_each(|it| self.add_service(&own, it)),
            Resource::ClusterPolicy(it) => self.add_within(&it.spec),
            other => {
                let body = other.cilium_policy().map_or(&Value::Null, |it| it.1);
                self.add_cilium((!namespace.is_empty()).then_some(&own[..]), body);
            }
        }
    }

    /// `own` is `None` for a policy of the whole cluster.
    fn add_cilium(&mut self, own: Option<&[Labels]>, body: &Value) {
        let peers = ["fromEndpoints", "toEndpoints"].map(|it| fields(body, it));
        let peers = peers.iter().flatten().filter_map(|it| it.as_array());
        let subjects = fields(body, "endpointSelector").into_iter();
        let subjects = subjects.map(|it| (it, true));
        for (selector, is_subject) in subjects.chain(peers.flatten().map(|it| (it, false))) {
            let selector = LabelSelector::deserialize(selector).unwrap_or_default();
            // The name of the cluster only decides whether any pod matches.
            let selector = CiliumSelector::of(&selector, "");
            let own = own.filter(|_| is_subject || selector.is_local());
            let [namespaces, pods] = [selector.namespaces, selector.pods].map(|terms| {
                variants(Some(&LabelSelector {
                    match_expressions: Some(terms),
                    match_labels: None,
                }))
            });
            self.add_pairs(own.unwrap_or(&namespaces), &pods);
        }
        let lists = fields(body, "ports").into_iter();
        for port in lists.filter_map(Value::as_array).flatten() {
            let name = port["port"]
                .as_str()
                .filter(|it| it.parse::<u16>().is_err());
            let protocol = port["protocol"].as_str().map(str::to_uppercase);
            self.ports
                .extend(name.map(|it| (it.to_lowercase(), protocol)));
        }
    }

    fn add_policy(&mut self, own: &[Labels], spec: &NetworkPolicySpec) {
        self.add_pairs(own, &variants(spec.pod_selector.as_ref()));
        let ingress = spec
            .ingress
            .iter()
            .flatten()
            .map(|it| (&it.from, &it.ports));
        let egress = spec.egress.iter().flatten().map(|it| (&it.to, &it.ports));
        for (peers, ports) in ingress.chain(egress) {
            for peer in peers.iter().flatten() {
                let pods = variants(peer.pod_selector.as_ref());
                match &peer.namespace_selector {
                    Some(selector) => self.add_pairs(&variants(Some(selector)), &pods),
                    None if peer.pod_selector.is_some() => self.add_pairs(own, &pods),
                    None => {}
                }
            }
            for port in ports.iter().flatten() {
                self.add_port(port.port.as_ref(), port.protocol.as_ref());
            }
        }
    }

    fn add_service(&mut self, own: &[Labels], spec: &ServiceSpec) {
        let selector = spec.selector.clone().filter(|it| !it.is_empty());
        self.add_pairs(own, selector.as_slice());
        for port in spec.ports.iter().flatten() {
            self.add_port(port.target_port.as_ref(), port.protocol.as_ref());
        }
    }

    /// Adds the subjects, peers and named ports at any depth of an administrator's policy.
    fn add_within(&mut self, value: &Value) {
        let of = |value: &Value| variants(LabelSelector::deserialize(value).ok().as_ref());
        for item in value.as_array().into_iter().flatten() {
            self.add_within(item);
        }
        for (key, value) in value.as_object().into_iter().flatten() {
            match (key.as_str(), value) {
                ("namespaces", _) => self.add_pairs(&of(value), &variants(None)),
                ("pods", _) => {
                    self.add_pairs(&of(&value["namespaceSelector"]), &of(&value["podSelector"]));
                }
                ("namedPort" | "destinationNamedPort", Value::String(name)) => {
                    self.ports.insert((name.clone(), None));
                }
                _ => self.add_within(value),
            }
        }
    }

    /// Adds each combination. If these are too many, varies only one side at a time.
    fn add_pairs(&mut self, namespaces: &[Labels], pods: &[Labels]) {
        let is_small = namespaces.len().saturating_mul(pods.len()) <= COMBINATIONS_MAX;
        let pairs = namespaces.iter().enumerate().flat_map(|(at, namespace)| {
            let number = if is_small || at == 0 { pods.len() } else { 1 };
            pods.iter().take(number).map(move |it| (namespace, it))
        });
        self.all.extend(pairs.map(|(namespace, pod)| Wish {
            namespace: namespace.clone(),
            pod: pod.clone(),
        }));
    }

    fn add_port(&mut self, port: Option<&IntOrString>, protocol: Option<&String>) {
        if let Some(IntOrString::String(name)) = port {
            self.ports.insert((name.clone(), protocol.cloned()));
        }
    }
}

/// Returns the fewest labels that a selector needs, and then these with each value of its terms.
fn variants(selector: Option<&LabelSelector>) -> Vec<Labels> {
    let fixed = selector.and_then(|it| it.match_labels.clone());
    let (mut fewest, mut others) = (fixed.unwrap_or_default(), Vec::new());
    for term in selector
        .iter()
        .flat_map(|it| &it.match_expressions)
        .flatten()
    {
        let mut values = Vec::from_iter(term.values.iter().flatten().map(String::as_str));
        values.extend(values.is_empty().then_some("any"));
        if matches!(term.operator.as_str(), "In" | "Exists") {
            let first = fewest.entry(term.key.clone());
            first.or_insert_with(|| values[0].to_owned());
        }
        others.extend(values.into_iter().map(|it| (&term.key, it)));
    }
    let others = others.into_iter().map(|(key, value)| {
        let mut labels = fewest.clone();
        labels.insert(key.clone(), value.to_owned());
        labels
    });
    [fewest.clone()].into_iter().chain(others).collect()
}

pub(super) fn includes(all: &Labels, some: &Labels) -> bool {
    some.iter().all(|(key, value)| all.get(key) == Some(value))
}

/// The label that Kubernetes gives each namespace.
pub(super) const NAME: &str = "kubernetes.io/metadata.name";
/// Most combinations of the values in a peer's two selectors.
const COMBINATIONS_MAX: usize = 400;
