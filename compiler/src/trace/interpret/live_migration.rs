//! The steps of the interpreter for a port that is on two nodes while it
//! [migrates](crate::guest::live_migration).
//!
//! The port is *closed* on the target node until its virtual machine announces itself there. Only
//! the target's switch knows whether the machine has announced itself. A trace assumes that it has
//! not.

use weft_expr::{Packet, PortSymbol};

use super::{Outlet, Place, Run, Trace};
use crate::network::node::NodeName;
use crate::output::logical_flow::DatapathRef;

impl Run<'_> {
    /// Returns the other end of a port for the packets on `node`.
    pub(super) fn outlet_on(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        port: &str,
    ) -> Option<Outlet> {
        let outlet = self.network.outlet(datapath, port)?;
        Some(match (&outlet, self.network.migration_target(port)) {
            (Outlet::Bound(_), Some((target, _))) if target == *node => Outlet::Bound(target),
            _ => outlet,
        })
    }

    /// Returns the nodes with an interface of a port, except the packet's own.
    pub(super) fn other_nodes(&self, at: &Place, port: &str) -> Vec<NodeName> {
        let Some(Outlet::Bound(node)) = self.network.outlet(at.datapath, port) else {
            return Vec::new();
        };
        let target = self.network.migration_target(port).map(|(node, _)| node);
        let nodes = [node].into_iter().chain(target);
        nodes.filter(|node| *node != at.node).collect()
    }

    /// Like [`Run::output`], after the look-up of a MAC. The sender's node sends to both nodes of a
    /// migrating port.
    pub(super) fn output_to_each(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let port = packet.port(PortSymbol::Outport);
        if at.from_outside || self.network.migration_target(port).is_none() {
            return self.output(at, packet, trace);
        }
        let others = self.other_nodes(at, port);
        // With fewer than two other nodes, one of the port's interfaces is on this node.
        if others.len() < 2 {
            self.output(at, packet, trace);
        }
        for node in others {
            self.tunnel(at, &node, packet, trace);
        }
    }

    /// Drops the packet and returns true if a port is closed on `node`.
    pub(super) fn drops_as_closed(&self, node: &NodeName, port: &str, trace: &mut Trace) -> bool {
        let is_closed = self.network.migration_target(port) == Some((node.clone(), true));
        if is_closed {
            trace.dropped(format!(
                "port {port:?} is closed on {node} until its machine announces itself there"
            ));
        }
        is_closed
    }
}
