//! Migration: the pods of another pod network, the *old network*, while weft replaces it.
//!
//! ```text
//!   weft pod ─ router ─ tunnel ─ weft0 of the old pod's node ─ that node's host ─ old pod
//! ```
//!
//! An *old pod* has an address of the old network in its status. The host of its node reaches it
//! directly, so the cluster's router sends its packets to that host. Both directions of a
//! connection then pass this one host, and the old network never carries an address of weft's.
//!
//! A node that has *moved* starts its new pods on weft. The address decides about a running pod,
//! not the node: the pods of DaemonSets outlive a drain. An old pod on a moved node also gets a
//! port of weft's, because its next sandbox will ask for one.
//!
//! Without an old network this sub-index stays empty.

mod progress;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use uuid::Uuid;
use weft_schema::internal::migration::Stage;

use crate::index::objects::annotations::ALLOCATION;
use crate::index::objects::id::PodId;
use crate::index::objects::object::Pod;

pub(crate) use self::rows::port_id;

/// Nodes and pods during a migration.
#[derive(Debug, Default)]
pub(crate) struct Migration {
    /// Networks of the old pods; empty without a migration.
    old_cidrs: Vec<IpNet>,
    nodes: BTreeMap<Arc<str>, Node>,
    /// All pods that need a network, because their nodes may move.
    pods: BTreeMap<PodId, Pod>,
    /// Old pods that may need other rows.
    dirty_pods: BTreeSet<PodId>,
    /// Nodes that may need other routes.
    dirty_nodes: BTreeSet<Arc<str>>,
    /// UUIDs of the ports of old pods, as of the last rows.
    ports: BTreeSet<Uuid>,
    /// UUIDs of the routes to old pods, as of the last rows.
    routes: BTreeSet<Uuid>,
}

#[derive(Debug, PartialEq, Eq)]
struct Node {
    /// The pod network that the node's label asks for.
    wanted: Stage,
    /// The stage that the node's set-up has completed, from its annotation.
    reached: Stage,
    /// The parts of the old network in `spec.podCIDRs`, at most one of each family.
    blocks: Vec<IpNet>,
}

impl Node {
    /// Returns whether weft's CNI plugin may be asked for a pod there. During a move in either
    /// direction, the node may use either network.
    fn may_use_weft(&self) -> bool {
        self.wanted == Stage::Weft || self.reached == Stage::Weft
    }
}

impl Migration {
    /// Returns the networks of the old pods.
    pub(crate) fn old_cidrs(&self) -> &[IpNet] {
        &self.old_cidrs
    }

    pub(crate) fn new(old_cidrs: Vec<IpNet>) -> Self {
        Self {
            old_cidrs,
            ..Self::default()
        }
    }

    /// Adds or replaces a node. Returns its pods if it has changed: they must be applied again.
    pub(crate) fn apply_node(&mut self, node: &core::Node) -> Vec<Pod> {
        let metadata = &node.metadata;
        let Some(name) = metadata.name.as_deref().filter(|_| self.is_active()) else {
            return Vec::new();
        };
        let spec = node.spec.iter();
        let cidrs = spec.flat_map(|spec| spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr));
        let mut blocks: Vec<IpNet> = cidrs.filter_map(|cidr| cidr.parse().ok()).collect();
        blocks.retain(|block| self.old_cidrs.iter().any(|it| it.contains(block)));
        blocks.sort_unstable();
        blocks.dedup_by_key(|block| block.addr().is_ipv4());
        let node = Node {
            wanted: Stage::wanted(metadata.labels.as_ref()),
            reached: Stage::recorded(metadata.annotations.as_ref()).unwrap_or(Stage::Installing),
            blocks,
        };
        if self.nodes.get(name) == Some(&node) {
            return Vec::new();
        }
        self.nodes.insert(name.into(), node);
        self.revisit(name)
    }

    /// Removes a node. Returns its pods, which must be applied again.
    pub(crate) fn remove_node(&mut self, name: &str) -> Vec<Pod> {
        match self.nodes.remove(name) {
            Some(_) => self.revisit(name),
            None => Vec::new(),
        }
    }

    /// Adds or replaces a pod, or removes it.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: Option<&Pod>) {
        if !self.is_active() {
            return;
        }
        let before = self.place_of(id).map(|(node, at)| (Arc::clone(node), at));
        match pod.filter(|pod| pod.node.is_some() && !pod.is_on_host && !pod.has_ended) {
            Some(pod) => self.pods.insert(id.clone(), pod.clone()),
            None => self.pods.remove(id),
        };
        if self.place_of(id).map(|(node, at)| (Arc::clone(node), at)) != before {
            self.dirty_pods.insert(id.clone());
        }
    }

    /// Returns whether weft leaves a pod to the old network, and gives it no port.
    pub(crate) fn leaves_out(&self, id: &PodId) -> bool {
        let Some(pod) = self.pods.get(id) else {
            return false;
        };
        let node = pod.node.as_ref().and_then(|node| self.nodes.get(node));
        // A pod of weft keeps its port when its node moves back.
        let runs_on_weft = match pod.addresses.is_empty() {
            true => pod.annotations.contains_key(ALLOCATION),
            false => self.place_of(id).is_none(),
        };
        !runs_on_weft && !node.is_some_and(Node::may_use_weft)
    }

    /// Old pods that have come, gone or changed their address since the last rows.
    pub(crate) fn dirty_pods(&self) -> &BTreeSet<PodId> {
        &self.dirty_pods
    }

    /// Returns whether a migration is in progress.
    pub(crate) fn is_active(&self) -> bool {
        !self.old_cidrs.is_empty()
    }

    /// Returns the node and the addresses of an old pod. `None` for every other pod.
    pub(crate) fn place_of(&self, id: &PodId) -> Option<(&Arc<str>, Vec<IpAddr>)> {
        let pod = self.pods.get(id)?;
        let is_old = |at: &IpAddr| self.old_cidrs.iter().any(|it| it.contains(at));
        let addresses: Vec<IpAddr> = pod.addresses.iter().copied().filter(is_old).collect();
        Some((pod.node.as_ref()?, addresses)).filter(|(_, addresses)| !addresses.is_empty())
    }

    /// Marks a node as dirty, and returns its pods.
    fn revisit(&mut self, node: &str) -> Vec<Pod> {
        self.dirty_nodes.insert(node.into());
        let pods = self.pods.values();
        let on_node = pods.filter(|pod| pod.node.as_deref() == Some(node));
        on_node.cloned().collect()
    }
}

#[cfg(test)]
mod tests;
