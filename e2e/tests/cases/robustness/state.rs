//! The objects of a cluster at one moment, and their changes.
//!
//! Every change is valid in every state, so any part of a history can be played.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::addresses::{DNS_POD, tenant_of};
use super::features::Feature;

#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub is_policy_only: bool,
    /// By `NAMESPACE/NAME`. A history uses no name for a second pod.
    pub pods: BTreeMap<String, Pod>,
    pub policies: BTreeMap<Feature, Vec<Value>>,
    /// By the number from which their addresses follow.
    pub services: BTreeMap<u8, Service>,
    /// The label `app` that each EgressIP selects, by its number.
    pub egress: BTreeMap<u8, Label>,
    /// The nodes that may hold egress addresses.
    pub assignable: Vec<u8>,
    /// The proxy's replica for `ingress` and for `egress`.
    pub replicas: BTreeMap<&'static str, Replica>,
    teams: BTreeMap<&'static str, Label>,
}

/// The value of a label.
pub(super) type Label = &'static str;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pod {
    pub node: u8,
    pub app: Label,
    /// True if it resolves the domain names of the outside machine.
    pub resolves: bool,
    /// True if its port 80 has the name `http`.
    pub names_port: bool,
    /// True if it belongs to a workload with the name of its label `app`.
    pub has_owner: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Replica {
    /// `NAMESPACE/NAME` of its pod.
    pub name: String,
    pub node: u8,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Service {
    /// One of [`Feature::SERVICES`].
    pub kind: Feature,
    pub namespace: &'static str,
    /// `None` selects all pods of the namespace.
    pub app: Option<Label>,
    pub is_internal_local: bool,
    pub is_external_local: bool,
}

/// Creates or replaces an object. `None` removes it.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Pod(String, Option<Pod>),
    /// All policies of one kind.
    Policies(Feature, Option<Vec<Value>>),
    Service(u8, Option<Service>),
    Egress(u8, Option<Label>),
    Assignable(Vec<u8>),
    Replica(&'static str, Replica),
    Team(&'static str, Label),
}

impl State {
    pub(super) fn apply(&mut self, change: &Change) {
        match change.clone() {
            Change::Pod(name, pod) => set(&mut self.pods, name, pod),
            Change::Policies(kind, policies) => set(&mut self.policies, kind, policies),
            Change::Service(number, service) => set(&mut self.services, number, service),
            Change::Egress(number, app) => set(&mut self.egress, number, app),
            Change::Assignable(nodes) => self.assignable = nodes,
            Change::Replica(direction, it) => set(&mut self.replicas, direction, Some(it)),
            Change::Team(namespace, team) => set(&mut self.teams, namespace, Some(team)),
        }
    }

    /// Returns the label `team` of a namespace.
    pub(super) fn team(&self, namespace: &str) -> Label {
        let first = if namespace == "office" { "y" } else { "x" };
        self.teams.get(namespace).copied().unwrap_or(first)
    }

    pub(super) fn endpoints(&self, service: &Service) -> Vec<(&String, &Pod)> {
        let pods = self.pods.iter();
        pods.filter(|(name, pod)| {
            name.starts_with(service.namespace) && service.app.is_none_or(|it| it == pod.app)
        })
        .collect()
    }

    /// Returns the features that the objects use. Services and EgressIPs count only with a pod.
    pub(super) fn features(&self) -> BTreeSet<Feature> {
        let mut all = BTreeSet::from_iter(self.policies.keys().copied());
        for service in self
            .services
            .values()
            .filter(|it| !self.endpoints(it).is_empty())
        {
            all.insert(service.kind);
            all.extend(service.is_internal_local.then_some(Feature::InternalLocal));
            all.extend(service.is_external_local.then_some(Feature::ExternalLocal));
        }
        for (name, pod) in self.pods.iter().filter(|it| it.0 != DNS_POD) {
            if tenant_of(name).is_some() {
                all.insert(Feature::Tenants);
            } else if self.egress.values().any(|it| *it == pod.app) && !self.assignable.is_empty() {
                all.insert(Feature::EgressIp);
            }
        }
        all
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
