//! Localnet ports: sends them to the nodes, and the nodes' patch ports to the compiler.
//!
//! ```text
//!  Logical_Switch_Port rows ──▶ every node ──▶ patch ports, if the node has the physical network
//!  patch ports of each node ──▶ compiler: OpenFlow port of each localnet port
//! ```
//!
//! A localnet port can be on many nodes, so it is bound to none. A false report of a node affects
//! only its own pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_compiler::{NodeName, Ofport};

use super::{Cluster, ClusterEffect};
use crate::chassis::Localnets;

/// The list of localnet ports, as far as it was sent to the nodes.
#[derive(Debug, Default)]
pub(super) struct SentLocalnets {
    last: Option<Arc<Localnets>>,
    /// Nodes that have not got that list since their sessions started.
    pub(super) lacking: BTreeSet<NodeName>,
}

impl Cluster {
    /// Passes changed patch ports of a node to the compiler.
    pub(super) fn set_plugs(&mut self, name: &NodeName, plugs: &BTreeMap<Arc<str>, Ofport>) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        let known = std::mem::replace(&mut member.plugs, plugs.clone());
        let gone = known.keys().filter(|port| !plugs.contains_key(*port));
        let fresh = plugs
            .iter()
            .filter(|(port, at)| known.get(*port) != Some(at));
        for port in gone.chain(fresh.map(|(port, _)| port)) {
            self.send_plug(name, port);
        }
    }

    /// Sends the localnet ports to nodes that do not have the current list. Waits until the whole
    /// northbound database is read, so that no patch port is removed by mistake.
    pub(super) fn send_localnets(&mut self, effects: &mut Vec<ClusterEffect>) {
        if !self.start.has_all_rows() {
            return;
        }
        let localnets = self.northbound.localnets();
        if self.localnets.last.replace(localnets.clone()).as_ref() != Some(localnets) {
            self.localnets.lacking.extend(self.members.keys().cloned());
        }
        let nodes = std::mem::take(&mut self.localnets.lacking).into_iter();
        effects.extend(nodes.map(|name| ClusterEffect::Localnets(name, localnets.clone())));
    }
}
