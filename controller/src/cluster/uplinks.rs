//! Passes the uplinks of nodes to the compiler: the networks in which they can answer ARP and
//! neighbour discovery for addresses, and their *direct path*, which needs no tunnel.
//!
//! A false report of a node affects the addresses that it may serve, and those that are in no
//! subnet of a node.

use weft_compiler::NodeName;
use weft_compiler::internal::{Update, Uplinks};

use super::Cluster;

impl Cluster {
    /// Replaces the uplinks of a node.
    pub(super) fn set_uplinks(&mut self, name: &NodeName, uplinks: Option<Uplinks>) {
        if let Some(member) = self.members.get_mut(name)
            && member.uplinks != uplinks
        {
            member.uplinks.clone_from(&uplinks);
            let input = Update::Uplinks(name.clone(), uplinks);
            self.compilations.push(input);
            // The MTU of the node's ports depends on its direct path.
            let ports = self
                .bound
                .on_node(&self.ports.table, name)
                .map(|(port, _)| port.clone());
            self.stale.answers.extend(ports);
        }
    }
}
