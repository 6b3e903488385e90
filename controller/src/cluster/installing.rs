//! Marks bound ports as installed once their node has acknowledged all of their flows. For nodes of
//! other controllers, this is read from the rows of the interfaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use weft_compiler::NodeName;

use super::Cluster;
use super::bound_ports::{BoundPort, Stage};

impl Cluster {
    /// Updates the ports of a node after an acknowledgement.
    pub(super) fn install_ports(&mut self, node: &NodeName, epoch_ms: u64) {
        self.install_targets(node, epoch_ms);
        let Some(member) = self.members.get(node) else {
            return;
        };
        for port in self
            .bound
            .acknowledged(&self.ports.table, node, member.acknowledged)
        {
            if member.refused.contains(&port) {
                self.bound
                    .set_stage(&self.ports.table, &port, Stage::Refused);
                // It may have been up on another node.
                self.northbound.set_up(&port, false);
            } else {
                self.bound
                    .set_stage(&self.ports.table, &port, Stage::Installed(epoch_ms));
                self.northbound.set_up(&port, true);
                self.stale.answers.insert(port);
            }
        }
    }

    /// Updates the ports of nodes that other controllers own, from the rows of their interfaces.
    pub(super) fn install_others(&mut self, epoch_ms: u64) {
        for port in std::mem::take(&mut self.stale.of_others) {
            let Some(BoundPort { bound, stage }) = self.bound.get(&self.ports.table, &port) else {
                continue;
            };
            let member = self.members.get(&bound.node);
            if member.is_none_or(|it| it.facts.is_none() || it.spec.charge.is_ours()) {
                continue;
            }
            let claim = self.ports.claim(&bound.node, &bound.row);
            let is_installed = claim.is_some_and(|claim| claim.is_installed);
            if is_installed != matches!(stage, Stage::Installed(_)) {
                let stage = match is_installed {
                    true => Stage::Installed(epoch_ms),
                    false => Stage::Bound,
                };
                self.bound.set_stage(&self.ports.table, &port, stage);
                self.northbound.set_up(&port, is_installed);
            }
        }
    }

    /// Stores the complete set of ports with flows that a node refuses. These ports are down until
    /// the node accepts their flows.
    pub(super) fn set_refused(
        &mut self,
        node: &NodeName,
        refused: BTreeSet<Arc<str>>,
        epoch_ms: u64,
    ) {
        let Some(member) = self.members.get_mut(node) else {
            return;
        };
        let before = std::mem::replace(&mut member.refused, refused);
        for name in member.refused.difference(&before) {
            let port = self.bound.get(&self.ports.table, name);
            let Some(port) = port.filter(|port| port.bound.node == *node) else {
                continue;
            };
            if let Stage::Installed(_) = port.stage {
                self.bound
                    .set_stage(&self.ports.table, name, Stage::Refused);
            }
            self.northbound.set_up(name, false);
        }
        let accepted = before.difference(&member.refused).cloned().collect();
        self.accept_ports(node, &accepted);
        self.install_ports(node, epoch_ms);
    }

    /// Makes ports of a node wait for an acknowledgement again, because the node does not refuse
    /// their flows any more.
    pub(super) fn accept_ports(&mut self, node: &NodeName, accepted: &BTreeSet<Arc<str>>) {
        for name in accepted {
            let port = self.bound.get(&self.ports.table, name);
            if port.is_some_and(|port| port.bound.node == *node && port.stage == Stage::Refused) {
                // Any generation is sufficient: once no flow is refused, all of them are
                // acknowledged.
                self.bound
                    .set_stage(&self.ports.table, name, Stage::Compiled(1));
            }
        }
    }
}
