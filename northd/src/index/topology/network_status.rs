//! Feedback for a pod with secondary networks: problems for the keys of its networks annotation
//! that have no effect, and a *note*, a value to write, for its annotation `network-status`.
//!
//! Multus writes the same annotation. So weft leaves a value alone that has the addresses of all
//! interfaces, and writes none for a pod with a network of another plugin.
//!
//! Must not: report anything about networks of other plugins.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::cluster::Cluster;
use crate::index::config::Records;
use crate::index::ipam::record::Note;
use crate::index::objects::annotations::NETWORK_STATUS;
use crate::index::objects::id::{InterfaceId, PodId, PortId};
use crate::index::problems::{Problems, Subject};
use crate::index::workloads::pods::Options;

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
        let selections = self.pods.selections_of(pod)?;
        if self.settings.records != Records::Annotations {
            return None;
        }
        let first = self.addresses.assignment(&PortId::first(pod))?;
        let mut all = vec![Status {
            name: "weft".to_owned(),
            interface: "eth0".to_owned(),
            ips: first.addresses.into_iter().collect(),
            mac: first.mac.to_string(),
            default: true,
            gateway: None,
        }];
        for (name, network) in self.pods.secondary_of(pod) {
            let port = PortId::secondary(network.clone(), pod, name);
            let assignment = self.addresses.assignment(&port)?;
            let mut gateway = self.pods.settings_of(pod, name).default_route;
            if gateway.as_ref().is_some_and(Vec::is_empty) {
                gateway = Some(assignment.gateways);
            }
            all.push(Status {
                name: network.to_string(),
                interface: name.to_string(),
                ips: assignment.addresses.into_iter().collect(),
                mac: assignment.mac.to_string(),
                default: false,
                gateway,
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
