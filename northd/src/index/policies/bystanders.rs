//! Finds the pods that are alike for the pods of some *central* namespaces.
//!
//! A *bystander* is a pod of another namespace. Two have the same [`Likeness`] if their connections
//! with each central pod have the same verdicts. Their own NetworkPolicies may have other names,
//! and other rules about other bystanders.
//!
//! Must not: give a likeness to a pod if anything but policies may set it apart, such as a network
//! of its own. Nor be used beside Cilium's policies, which it does not read.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use weft_schema::internal::{WORKLOAD, cilium, staged};

use super::budget::NAMESPACE_FLOWS;
use super::of_cluster;
use super::spec::{self, Peer, Rule, Spec};
use crate::index::Resource;
use crate::index::objects::annotations::{ALLOCATION, PREFIX};
use crate::index::objects::id::{PolicyId, PolicyKind};
use crate::index::objects::object::{Pod, namespace_of};
use crate::index::workloads::labels::{LabelSet, PodSelector, with_name};
use crate::legacy::Protocol;

/// See the [module](self).
#[derive(Debug)]
pub struct Bystanders<'a> {
    central: &'a BTreeSet<String>,
    /// The selectors of central policies and of cluster-wide objects that may match bystanders.
    selectors: BTreeSet<PodSelector>,
    namespaces: HashMap<&'a str, Namespace<'a>>,
    /// A number for each distinct pair of ingress and egress rules about central pods.
    rules: BTreeMap<[Option<Vec<Rule>>; 2], usize>,
}

/// All of a bystander that policies can see in its connections with central pods.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Likeness {
    /// Positions in [`Bystanders::selectors`].
    selectors: Vec<usize>,
    /// Numbers in [`Bystanders::rules`].
    rules: BTreeSet<usize>,
    named_ports: Vec<(String, Protocol, u16)>,
}

#[derive(Debug, Default)]
struct Namespace<'a> {
    labels: Option<&'a LabelSet>,
    policies: Vec<Spec>,
    /// True if an annotation or an object may set its pods apart.
    is_special: bool,
}

impl<'a> Bystanders<'a> {
    /// Reads the objects of a cluster, except its pods. Central policies may have several versions.
    pub fn new(central: &'a BTreeSet<String>, objects: impl Iterator<Item = &'a Resource>) -> Self {
        let mut all = Bystanders {
            central,
            selectors: BTreeSet::new(),
            namespaces: HashMap::new(),
            rules: BTreeMap::new(),
        };
        objects.for_each(|object| all.add(object));
        all.selectors.retain(|it| it.namespace().is_none());
        all
    }

    /// Returns a likeness or `None` for each pod of a namespace. `pods` must have one with each
    /// list of ports in it.
    pub fn compare(&mut self, name: &str, pods: &[&Pod]) -> Vec<Option<Likeness>> {
        let namespace = self.namespaces.remove(name).unwrap_or_default();
        let ports = BTreeSet::from_iter(pods.iter().flat_map(|it| named_ports(it)));
        let flows = namespace.policies.iter();
        let flows = flows.map(|it| it.most_flows(ports.len()));
        // A policy above the budget allows nothing, whatever its rules are.
        let may_exceed = flows.fold(0, usize::saturating_add) > NAMESPACE_FLOWS;
        if namespace.is_special || may_exceed || self.central.contains(name) {
            return pods.iter().map(|_| None).collect();
        }
        let policies = namespace.policies.into_iter();
        let policies = Vec::from_iter(policies.map(|it| self.numbered(it)));
        let labels = with_name(name, namespace.labels);
        let selectors = self.selectors.iter().enumerate();
        let selectors = Vec::from_iter(selectors.filter(|it| it.1.covers(name, &labels)));
        let likeness = |pod: &Pod| {
            let selectors = selectors.iter().filter(|it| it.1.matches(&pod.labels));
            let policies = policies.iter().filter(|it| it.0.matches(&pod.labels));
            Likeness {
                selectors: selectors.map(|it| it.0).collect(),
                rules: policies.map(|it| it.1).collect(),
                named_ports: named_ports(pod).collect(),
            }
        };
        let pods = pods.iter();
        pods.map(|it| is_plain(it).then(|| likeness(it))).collect()
    }

    fn add(&mut self, object: &'a Resource) {
        match object {
            Resource::Namespace(it) => {
                let own = self.namespace(it.metadata.name.as_deref().unwrap_or_default());
                own.labels = it.metadata.labels.as_ref();
                own.is_special |= annotations(&it.metadata).any(|key| key.starts_with(PREFIX));
            }
            Resource::NetworkPolicy(it) => {
                let name = namespace_of(&it.metadata);
                let (spec, _) = spec::read(&PolicyId::new(PolicyKind::Network, name, ""), it);
                if self.central.contains(name) {
                    return self.selectors.extend(spec.selectors());
                }
                let own = self.namespace(name);
                own.is_special |= annotations(&it.metadata).any(|key| key == staged::ANNOTATION);
                own.policies.push(spec);
            }
            Resource::ClusterPolicy(it) => {
                let (spec, _) = of_cluster::read(&PolicyId::new(it.kind, "", ""), it);
                self.selectors.extend(spec.selectors());
            }
            Resource::Network(it) => self.namespace(namespace_of(&it.metadata)).is_special = true,
            Resource::Custom(it) => {
                self.selectors.extend(it.pods().cloned());
                if let Some(name) = &it.metadata.namespace {
                    self.namespace(name).is_special = true;
                }
            }
            Resource::Pod(_)
            | Resource::Node(_)
            | Resource::Service(_)
            | Resource::EndpointSlice(_)
            | Resource::Foreign(_) => {}
        }
    }

    fn namespace(&mut self, name: &'a str) -> &mut Namespace<'a> {
        self.namespaces.entry(name).or_default()
    }

    /// Returns the pods of a bystander's policy, and the number of its rules about central pods.
    fn numbered(&mut self, spec: Spec) -> (PodSelector, usize) {
        let mut rules = [spec.ingress, spec.egress];
        let is_own = |it: &Peer| matches!(it, Peer::Pods(it) if it.namespace().is_some());
        for list in rules.iter_mut().flatten() {
            for peers in list.iter_mut().flat_map(|it| &mut it.peers) {
                peers.retain(|it| !is_own(it));
            }
            list.retain(|it| it.peers.as_ref().is_none_or(|peers| !peers.is_empty()));
        }
        let next = self.rules.len();
        (spec.pods, *self.rules.entry(rules).or_insert(next))
    }
}

/// Returns whether a pod has one interface, on the cluster's network.
fn is_plain(pod: &Pod) -> bool {
    let is_usual = |(key, value): (&String, &String)| {
        key == WORKLOAD
            || key == cilium::ACCOUNT
            || key == ALLOCATION && !value.contains("\"network\"")
    };
    !pod.is_on_host && pod.annotations.iter().all(is_usual)
}

fn named_ports(pod: &Pod) -> impl Iterator<Item = (String, Protocol, u16)> {
    let ports = pod.ports.iter();
    ports.filter_map(|it| Some((it.name.clone()?, it.protocol, it.number)))
}

fn annotations(metadata: &ObjectMeta) -> impl Iterator<Item = &String> {
    metadata.annotations.iter().flat_map(BTreeMap::keys)
}
