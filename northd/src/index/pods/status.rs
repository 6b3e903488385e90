//! What a pod with secondary networks learns about them: the keys that have no effect, and the
//! annotation `network-status`.
//!
//! Multus writes the same annotation. So weft leaves a value alone that has the addresses of all
//! interfaces, and writes none for a pod with a network of another plugin.
//!
//! Must not: report anything about networks of other plugins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use weft_schema::secondary::Settings;

use super::Pods;
use super::options::Options;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::annotations::NETWORK_STATUS;
use crate::index::cluster::Cluster;
use crate::index::config::Records;
use crate::index::id::{InterfaceId, PodId, PortId};
use crate::index::object::Pod;
use crate::index::problems::{Problems, Subject};
use crate::index::record::Note;

/// The selections of a pod that has some.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selections {
    options: BTreeMap<Arc<str>, Options>,
    /// The pod's annotation `network-status`.
    status: Option<String>,
}

/// An entry of `network-status` (Network Plumbing Working Group, v1.3, section 5).
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Status {
    name: String,
    interface: String,
    ips: BTreeSet<IpAddr>,
    mac: String,
    default: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    gateway: Option<Vec<IpAddr>>,
}

impl Pods {
    pub(super) fn set_selections(&mut self, pod: &Pod, options: BTreeMap<Arc<str>, Options>) {
        let (id, status) = (pod.id(), pod.annotations.get(NETWORK_STATUS).cloned());
        let now = (!options.is_empty()).then_some(Selections { options, status });
        if self.selections.remove(&id) != now {
            self.changes.secondary.insert(id.clone());
        }
        self.selections.extend(now.map(|now| (id, now)));
    }

    /// The settings that the node applies to a secondary interface.
    pub(crate) fn settings_of(&self, pod: &PodId, interface: &str) -> Settings {
        self.options_of(pod, interface).settings
    }

    fn options_of(&self, pod: &PodId, interface: &str) -> Options {
        let options = self
            .selections
            .get(pod)
            .and_then(|it| it.options.get(interface));
        let mut options = options.cloned().unwrap_or_default();
        if self.is_tenant(&pod.namespace) {
            options.refuse_default_route("a tenant's pod needs its default route on tenant0");
        }
        options
    }
}

impl Cluster<'_> {
    /// Updates the problems of the pods of these ports. Returns a note for each outdated status.
    pub(crate) fn report_selections(
        &self,
        ports: &BTreeSet<PortId>,
        problems: &mut Problems,
    ) -> Vec<Note> {
        let pods: BTreeSet<&PodId> = ports.iter().map(|it| &it.interface.pod).collect();
        let notes = pods.into_iter().filter_map(|pod| {
            problems.set(Subject::Options(pod.clone()), self.problems_of_options(pod));
            self.status_note(pod)
        });
        notes.collect()
    }

    fn problems_of_options(&self, pod: &PodId) -> Vec<Diagnostic> {
        let mut problems = Vec::new();
        for (name, network) in self.pods.secondary_of(pod) {
            let Some(spec) = self.networks.spec(network) else {
                continue;
            };
            let Options { settings, ignored } = self.pods.options_of(pod, name);
            let gateways = settings.default_route.into_iter().flatten();
            let outside =
                gateways.filter(|gateway| !spec.subnets.iter().any(|it| it.contains(gateway)));
            let outside = outside.map(|gateway| {
                format!("\"default-route\": {gateway} is not in a subnet of {network}, so the pod cannot start; choose another")
            });
            let interface = InterfaceId::secondary(pod.clone(), name);
            problems.extend(outside.chain(ignored).map(|it| interface.problem("", it)));
        }
        problems
    }

    /// `None` if the status is up to date, or an interface has no port.
    fn status_note(&self, pod: &PodId) -> Option<Note> {
        let selections = self.pods.selections.get(pod)?;
        if self.settings.records != Records::Annotations {
            return None;
        }
        let first = self.addresses.assignment(&PortId::first(pod))?;
        let mut all = vec![Status {
            name: "weft".to_owned(),
            interface: "eth0".to_owned(),
            ips: first.addresses.into_iter().collect(),
            mac: first.mac,
            default: true,
            gateway: None,
        }];
        for (name, network) in self.pods.secondary_of(pod) {
            let port = PortId {
                network: network.clone(),
                interface: InterfaceId::secondary(pod.clone(), name),
            };
            let assignment = self.addresses.assignment(&port)?;
            let gateway = self.pods.settings_of(pod, name).default_route;
            all.push(Status {
                name: network.to_string(),
                interface: name.to_string(),
                ips: assignment.addresses.into_iter().collect(),
                mac: assignment.mac,
                default: false,
                gateway: gateway.map(|it| {
                    if it.is_empty() {
                        assignment.gateways
                    } else {
                        it
                    }
                }),
            });
        }
        let present = selections.status.as_deref().unwrap_or_default();
        let present: Vec<Status> = serde_json::from_str(present).unwrap_or_default();
        let addresses = |list: &[Status]| -> BTreeSet<IpAddr> {
            list.iter().flat_map(|it| &it.ips).copied().collect()
        };
        (addresses(&present) != addresses(&all)).then_some(Note {
            object: ObjectRef::pod(&pod.namespace, &pod.name),
            uid: first.request.uid.to_string(),
            key: NETWORK_STATUS.into(),
            value: serde_json::to_string(&all).ok()?,
        })
    }
}
