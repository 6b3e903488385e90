//! Hosts: the nodes, and the addresses of their hosts in the pod network.
//!
//! A *host* is a node's own network stack. If hosts are connected to the pod network
//! ([`Config::hosts`](crate::index::Config::hosts)), each has a port on the *join network*:
//!
//! ```text
//!   router cluster ── cluster_to__join ═ _join_to_cluster ── switch _join ── _join_n1  (weft0 of n1)
//!     0.0.0.0/0 via n1's host, on n1 alone                              └── _join_n2
//! ```
//!
//! A host has a number, which gives its address in each join network. The number is a hash of the
//! node's name. If two names have the same hash, the node that came first has this number, and the
//! other one gets another. If they come together, the first by name has it.

mod covered;
mod health;
mod node;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;

use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::config::Records;
use crate::index::ipam::choice::{address_at, choose, host_bits};
use crate::index::ipam::record::Note;
use crate::index::ipam::span::Span;
use crate::index::objects::annotations::HOST_ADDRESS;
use crate::index::objects::id::PodId;
use crate::index::settings::{Settings, display_list};

pub(crate) use self::health::health_vip;
pub(crate) use self::node::{ASSIGNABLE, Node, POD_CIDRS};
pub(crate) use self::rows::{record_of, router_port_id};

/// Nodes and their hosts.
#[derive(Debug)]
pub(crate) struct Hosts {
    settings: Arc<Settings>,
    nodes: BTreeMap<Arc<str>, Node>,
    responders: BTreeMap<PodId, health::Responder>,
    /// Numbers of the hosts in the join networks.
    numbers: BTreeMap<Arc<str>, u64>,
    /// Addresses that hosts had before a restart, or that their Nodes have stored.
    stored: BTreeMap<Arc<str>, IpAddr>,
    /// Nodes that came, changed or went.
    changed: BTreeSet<Arc<str>>,
    /// Nodes with a host address that may differ from the stored one.
    unstored: BTreeSet<Arc<str>>,
    /// Nodes that may need other rows.
    touched: BTreeSet<Arc<str>>,
}

impl Hosts {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            nodes: BTreeMap::new(),
            responders: BTreeMap::new(),
            numbers: BTreeMap::new(),
            stored: BTreeMap::new(),
            changed: BTreeSet::new(),
            unstored: BTreeSet::new(),
            touched: BTreeSet::new(),
        }
    }

    pub(crate) fn apply(&mut self, node: &core::Node) {
        let Some(name) = node.metadata.name.as_deref().map(Arc::<str>::from) else {
            return;
        };
        if self.settings.records != Records::Rows {
            let annotations = node.metadata.annotations.as_ref();
            let stored = annotations.and_then(|annotations| annotations.get(HOST_ADDRESS));
            // An event may be older than the annotation, so its absence means nothing.
            if let Some(stored) = stored {
                self.store(&name, stored);
            }
        }
        let node = Node::of(node);
        if self.nodes.get(&name) != Some(&node) {
            self.nodes.insert(Arc::clone(&name), node);
            self.changed.insert(name);
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if let Some((name, _)) = self.nodes.remove_entry(name) {
            self.changed.insert(name);
        }
    }

    /// Replaces the nodes of a cluster that has no Node objects.
    pub(crate) fn set_names(&mut self, names: &BTreeSet<Arc<str>>) {
        let gone = self.nodes.keys().filter(|name| !names.contains(*name));
        for name in gone.cloned().collect::<Vec<_>>() {
            self.remove(&name);
        }
        for name in names {
            if !self.nodes.contains_key(name) {
                self.nodes.insert(Arc::clone(name), Node::default());
                self.changed.insert(Arc::clone(name));
            }
        }
    }

    /// All nodes, by name.
    pub(crate) fn nodes(&self) -> &BTreeMap<Arc<str>, Node> {
        &self.nodes
    }

    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.nodes.contains_key(name)
    }

    /// Returns the name of the first node that has an address as its own.
    pub(crate) fn node_with(&self, address: IpAddr) -> Option<&str> {
        let mut nodes = self.nodes.iter();
        let (name, _) = nodes.find(|(_, node)| node.addresses.contains(&address))?;
        Some(name)
    }

    /// Returns a node if it can announce an address to other machines: its host has a port, the
    /// controller connects to it, and it is not being deleted.
    pub(crate) fn usable_node(&self, name: &str) -> Option<&Node> {
        let node = self.nodes.get(name)?;
        // Without an API server, the nodes file has the addresses.
        let is_reached = self.settings.derives_endpoints || !node.addresses.is_empty();
        (is_reached && !node.is_leaving && self.numbers.contains_key(name)).then_some(node)
    }

    /// The message for a node that does not exist.
    pub(crate) fn describe_missing(&self, node: &str) -> String {
        let known = match self.nodes.len() {
            0 => "no node is known yet".to_owned(),
            1..=20 => format!("known nodes are {}", display_list(self.nodes.keys())),
            count => format!("none of the {count} known nodes has this name"),
        };
        format!("unknown node \"{node}\"; {known}")
    }

    /// The parts of the cluster's address space that a node's `spec.podCIDRs` names, and what is
    /// wrong with them.
    pub(crate) fn pod_spans(&self, node: &str) -> (Vec<Span>, Vec<Diagnostic>) {
        let entry = self.nodes.get(node);
        let entry = entry.filter(|_| !self.settings.features.is_policy_only);
        entry.map_or_else(Default::default, |it| it.spans(node, &self.settings))
    }

    /// Returns the problems of a node's own addresses.
    pub(crate) fn address_problems(&self, node: &str) -> Vec<Diagnostic> {
        let entry = self.nodes.get(node);
        entry.map_or_else(Vec::new, |it| it.address_problems(node, &self.settings))
    }

    /// Nodes that came, changed or went since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.changed)
    }

    /// Gives the hosts of these nodes their addresses, and releases those of nodes that are gone.
    /// Returns the problems.
    pub(crate) fn assign(&mut self, nodes: &BTreeSet<Arc<str>>) -> Vec<(Arc<str>, Diagnostic)> {
        let mut problems = Vec::new();
        if self.settings.features.is_policy_only {
            self.touched.extend(nodes.iter().cloned());
        }
        if !self.settings.has_hosts() {
            return problems;
        }
        for node in nodes {
            if !self.nodes.contains_key(node) {
                self.numbers.remove(node);
            }
        }
        // Hosts with a stored address come first, so that no new host takes it.
        let mut order: Vec<&Arc<str>> = nodes.iter().collect();
        order.sort_by_key(|node| self.stored_number(node).is_none());
        let mut taken: BTreeSet<u64> = self.numbers.values().copied().collect();
        for node in order {
            self.touched.insert(Arc::clone(node));
            if self.numbers.contains_key(node) || !self.nodes.contains_key(node) {
                continue;
            }
            let is_free = |number: u64| !taken.contains(&number.saturating_add(FIRST));
            let stored = self.stored_number(node).filter(|number| is_free(*number));
            // Another replica assigns addresses. This one waits for the Node's annotation.
            if stored.is_none() && self.settings.records == Records::Others {
                continue;
            }
            let chosen = stored.or_else(|| choose(&format!("host {node}"), self.count(), is_free));
            let Some(number) = chosen else {
                let message = "no address is left on the join network for its host; give a larger one (joinCIDRs, --join-cidr)";
                let problem = Diagnostic::new(ObjectRef::node(node), "", message);
                problems.push((Arc::clone(node), problem));
                continue;
            };
            let number = number.saturating_add(FIRST);
            taken.insert(number);
            self.numbers.insert(Arc::clone(node), number);
            if self.settings.records == Records::Annotations {
                self.unstored.insert(Arc::clone(node));
            }
        }
        problems
    }

    /// Takes settings with other [`Records`], and releases the addresses that are not stored.
    pub(crate) fn change_role(&mut self, settings: &Arc<Settings>) {
        self.settings = Arc::clone(settings);
        let is_stored = |node: &&Arc<str>| {
            let stored = self.stored.get(*node);
            stored.is_some() && stored == self.addresses_of(node).first()
        };
        let unstored = self.nodes.keys().filter(|node| !is_stored(node));
        for node in unstored.cloned().collect::<Vec<_>>() {
            self.numbers.remove(&node);
            self.changed.insert(node);
        }
    }

    /// Adds addresses that hosts had before a restart.
    pub(crate) fn restore(&mut self, hosts: impl IntoIterator<Item = (Arc<str>, IpAddr)>) {
        self.stored.extend(hosts);
    }

    /// Records the address that a Node has stored for its host.
    pub(crate) fn store(&mut self, node: &Arc<str>, address: &str) {
        let Ok(address) = address.parse() else {
            return;
        };
        if self.stored.insert(Arc::clone(node), address) == Some(address) {
            return;
        }
        self.unstored.insert(Arc::clone(node));
        if self.settings.records == Records::Others {
            self.numbers.remove(node);
            self.changed.insert(Arc::clone(node));
        }
    }

    /// Returns an annotation to write for each address that its Node has not stored yet. A restart
    /// cannot compute an address from the name alone, because two names may have the same hash.
    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        let unstored = std::mem::take(&mut self.unstored);
        let notes = unstored.into_iter().filter_map(|name| {
            let address = *self.addresses_of(&name).first()?;
            let node = self.nodes.get(&name)?;
            (self.stored.get(&name) != Some(&address)).then(|| Note {
                object: ObjectRef::node(&name),
                uid: node.uid.clone(),
                key: HOST_ADDRESS.into(),
                value: address.to_string(),
            })
        });
        notes.collect()
    }

    /// The addresses of a node's host in the join networks; none if it has no number. Beside
    /// another pod network, its addresses among those of the pods.
    pub(crate) fn addresses_of(&self, node: &str) -> Vec<IpAddr> {
        if self.settings.features.is_policy_only {
            return self.nodes.get(node).map_or_else(Vec::new, Node::among_pods);
        }
        let number = self.numbers.get(node).into_iter();
        number
            .flat_map(|number| self.addresses_at(*number))
            .collect()
    }

    /// Nodes that may need other rows than those that were written.
    pub(crate) fn touched(&self) -> &BTreeSet<Arc<str>> {
        &self.touched
    }

    fn addresses_at(&self, number: u64) -> impl Iterator<Item = IpAddr> {
        let networks = self.settings.join_cidrs.iter();
        networks.map(move |network| address_at(network, number))
    }

    /// The stored number of a host, counted from [`FIRST`].
    fn stored_number(&self, node: &str) -> Option<u64> {
        let address = *self.stored.get(node)?;
        let mut networks = self.settings.join_cidrs.iter();
        let number = match (networks.find(|it| it.contains(&address))?, address) {
            (IpNet::V4(network), IpAddr::V4(address)) => {
                u64::from(address.to_bits() & network.hostmask().to_bits())
            }
            (IpNet::V6(network), IpAddr::V6(address)) => {
                u64::try_from(address.to_bits() & network.hostmask().to_bits()).ok()?
            }
            _ => return None,
        };
        let number = number.checked_sub(FIRST)?;
        (number < self.count()).then_some(number)
    }

    /// Number of addresses for hosts: all but the network's, the router's and the last.
    fn count(&self) -> u64 {
        let bits = self.settings.join_cidrs.iter().map(host_bits).min();
        let size = 1_u64 << bits.unwrap_or(0).min(32);
        size.saturating_sub(FIRST).saturating_sub(1)
    }
}

/// Number of the router in the join networks.
const ROUTER: u64 = 1;
/// First number of a host.
const FIRST: u64 = 2;

#[cfg(test)]
mod tests;
