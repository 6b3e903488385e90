//! Ports of type `localport`: passes their interface on each node to the compiler.
//!
//! Such a port is bound to no single node and is never `up`, and nothing is written to its
//! interfaces. If a node has several interfaces for it, the one with the lowest UUID counts. A
//! false claim of a node affects only its own ports.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_compiler::NodeName;
use weft_compiler::internal::Update;

use super::Cluster;
use crate::ports::Bound;

/// The localports, each with the interfaces that the compiler knows.
pub(super) type Localports = BTreeMap<Arc<str>, BTreeMap<NodeName, Bound>>;

impl Cluster {
    /// Follows the type of a port, after its row has changed.
    pub(super) fn follow_localport(&mut self, port: &Arc<str>) {
        if self.northbound.is_localport(port) {
            self.localports.entry(port.clone()).or_default();
            return self.settle_localport(port);
        }
        for node in self.localports.remove(port).unwrap_or_default().keys() {
            self.send_plug(node, port);
        }
    }

    /// Follows the changed claims. Must be called before the ports are settled.
    pub(super) fn settle_localports(&mut self) {
        let changed = self.ports.changed();
        let changed = changed.filter(|port| self.localports.contains_key(*port));
        for port in Vec::from_iter(changed.cloned()) {
            self.settle_localport(&port);
        }
    }

    fn settle_localport(&mut self, port: &Arc<str>) {
        let mut now = BTreeMap::new();
        for bound in self.ports.claimants(port) {
            now.entry(bound.node.clone()).or_insert(bound);
        }
        let before = self.localports.insert(port.clone(), now.clone());
        let mut before = before.unwrap_or_default();
        for (node, bound) in now {
            if before.remove(&node).as_ref() == Some(&bound) {
                continue;
            }
            // The interface has no mark of installed flows. If it is older than this controller's
            // session with the node, it keeps its connections.
            let is_older = self.members.get(&node).is_some_and(|it| !it.released);
            self.zones.bind(port, &bound, is_older);
            self.send_plug(&node, port);
        }
        for node in before.keys() {
            self.send_plug(node, port);
        }
    }

    /// Passes the OpenFlow port of a localport or a localnet port on a node to the compiler. While
    /// a row changes from one type to the other, the node may have both.
    pub(super) fn send_plug(&mut self, node: &NodeName, port: &Arc<str>) {
        let ofport = match self.localports.get(port) {
            Some(interfaces) => interfaces.get(node).map(|bound| bound.ofport),
            None => (self.members.get(node)).and_then(|it| it.plugs.get(port).copied()),
        };
        self.memory.mark_dirty(node);
        self.compilations
            .push(Update::Plug(node.clone(), port.clone(), ofport));
    }
}
