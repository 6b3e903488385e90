//! Corrects `up` in the rows of ports.
//!
//! A row may take over the name of another one, and with it the interface. A row may also be `up`
//! from an earlier run although no interface has the port now. That is certain only after the nodes
//! that may have the port have reported.
//!
//! Must not: visit a port again before the answer can differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::NodeName;

use super::Cluster;
use super::bound_ports::Stage;

/// Ports that are `up` according to their rows, but not claimed yet.
#[derive(Debug, Default)]
pub(super) struct Unclaimed {
    /// By the only node that may have them. `None`: any node may.
    ports: BTreeMap<Option<NodeName>, BTreeSet<Arc<str>>>,
    /// Keys of `ports` to check again.
    due: BTreeSet<Option<NodeName>>,
}

impl Unclaimed {
    fn add(&mut self, node: Option<NodeName>, port: Arc<str>) {
        self.due.insert(node.clone());
        self.ports.entry(node).or_default().insert(port);
    }

    /// Checks the ports again that may be on a node, because it has reported for the first time, or
    /// has left.
    pub(super) fn mark_dirty(&mut self, node: &NodeName) {
        for node in [Some(node.clone()), None] {
            if self.ports.contains_key(&node) {
                self.due.insert(node);
            }
        }
    }

    /// Removes and returns the ports whose nodes have all reported, with the node that may have
    /// them.
    fn take_decided(
        &mut self,
        is_decided: impl Fn(Option<&NodeName>) -> bool,
    ) -> Vec<(Option<NodeName>, BTreeSet<Arc<str>>)> {
        let due = std::mem::take(&mut self.due).into_iter();
        let decided = due.filter(|node| is_decided(node.as_ref()));
        decided
            .filter_map(|node| self.ports.remove_entry(&node))
            .collect()
    }
}

impl Cluster {
    /// Corrects `up` in new rows, and in those of unclaimed ports once their nodes have reported.
    pub(super) fn settle_up(&mut self) {
        for port in std::mem::take(&mut self.stale.up) {
            let is_up = self.northbound.is_up(&port) == Some(true);
            match self
                .bound
                .get(&self.ports.table, &port)
                .map(|port| port.stage)
            {
                Some(Stage::Installed(_)) if !is_up => self.northbound.set_up(&port, true),
                Some(Stage::Refused) if is_up => self.northbound.set_up(&port, false),
                Some(_) => {}
                None if is_up => {
                    let node = self.ports.requested(&port);
                    let node = node.map(|node| NodeName::from(&**node));
                    self.unclaimed.add(node, port);
                }
                None => {}
            }
        }
        let is_decided = |node: Option<&NodeName>| match node {
            Some(node) => !self.start.unreported.contains(node),
            None => self.start.unreported.is_empty(),
        };
        for (node, ports) in self.unclaimed.take_decided(is_decided) {
            for port in ports {
                // If the port is reserved for another node now, it is listed there too.
                let requested = self.ports.requested(&port).map(|node| &**node);
                let is_current = requested == node.as_ref().map(NodeName::as_str);
                if is_current && self.bound.get(&self.ports.table, &port).is_none() {
                    self.northbound.set_up(&port, false);
                }
            }
        }
        self.northbound
            .settle_virtual_ports(|it| self.bound.get(&self.ports.table, it).is_some());
    }

    /// Takes virtual ports with the parents that announce them. A node reports only its own ports.
    pub(super) fn set_virtual_parents(&mut self, node: &NodeName, all: Vec<(Uuid, Uuid)>) {
        let is_local = |name: &str| {
            self.bound
                .get(&self.ports.table, name)
                .is_some_and(|it| it.bound.node == *node)
        };
        for pair in all {
            self.northbound.set_virtual_parent(pair, is_local);
        }
    }
}
