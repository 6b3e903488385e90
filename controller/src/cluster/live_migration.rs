//! The interfaces of migrating ports on their target nodes.
//!
//! The *holder* is the interface that has the port, and the *target* is the one that it moves to.
//! A target passes the same stages as any bound port, and gets the same answer, so a hypervisor or
//! the CNI plugin can wait for its flows. It has no influence on `up`.
//!
//! Invariant: an interface that changes between target and holder keeps its stage. So `up` and
//! `ovn-installed` stay set when a migration ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use weft_compiler::NodeName;
use weft_compiler::internal::Update;
use weft_inspect::internal::{Facts, Migration, set_migrations};

use super::Cluster;
use super::bound_ports::{BoundPort, Stage};
use crate::ports::Bound;

/// The installed interfaces of the ports with a changed target, before the change.
#[derive(Default)]
pub(super) struct Installed(BTreeMap<Arc<str>, Vec<BoundPort>>);

impl Installed {
    /// Returns the stage in which an interface continues as holder or target of a port.
    pub(super) fn stage_of(&self, port: &str, bound: &Bound) -> Stage {
        let mut known = self.0.get(port).into_iter().flatten();
        let same = known.find(|it| *it.bound == *bound);
        same.map_or(Stage::Bound, |it| it.stage)
    }
}

impl Cluster {
    /// Passes changed targets to the compiler. Must precede the changes of their ports' holders.
    pub(super) fn settle_targets(&mut self, now: Instant) -> Installed {
        let mut installed = Installed::default();
        for (port, target) in self.ports.take_targets() {
            let before = self.targets.remove(&mut self.ports.table, &port);
            if let Some(before) = &before {
                self.forget_answer(&before.bound);
                self.memory.mark_dirty(&before.bound.node);
            }
            let known = self
                .bound
                .get(&self.ports.table, &port)
                .cloned()
                .into_iter()
                .chain(before);
            let known = known.filter(|it| matches!(it.stage, Stage::Installed(_)));
            installed.0.insert(Arc::clone(&port), known.collect());
            let binding = target.as_deref().map(Bound::binding);
            let input = Update::Target(Arc::clone(&port), binding);
            self.compilations.push(input);
            self.stale.answers.insert(Arc::clone(&port));
            // The new holder may be installed already.
            self.stale.up.insert(Arc::clone(&port));
            let Some(bound) = target else { continue };
            if self.is_binding_logged(&bound.node, now) {
                tracing::info!(
                    lsp = %port, node = %bound.node, interface = %bound.interface, "port bound on the target of a migration"
                );
            }
            self.take_zone(&port, &bound);
            self.memory.mark_dirty(&bound.node);
            let stage = installed.stage_of(&port, &bound);
            self.targets
                .insert(&mut self.ports.table, &port, BoundPort { bound, stage });
        }
        installed
    }

    /// Lets the targets in the compilation that has ended wait for their nodes.
    pub(super) fn compiled_targets(&mut self, epoch_ms: u64) {
        for port in self.targets.compiling(&self.ports.table) {
            let Some(node) = self
                .targets
                .get(&self.ports.table, &port)
                .map(|it| it.bound.node.clone())
            else {
                continue;
            };
            let stage = match self.members.get(&node) {
                Some(member) if member.released => Stage::Compiled(member.wanted),
                _ => Stage::Bound,
            };
            self.targets.set_stage(&self.ports.table, &port, stage);
            self.install_targets(&node, epoch_ms);
        }
    }

    /// Updates the targets on a node after an acknowledgement. One with a refused flow keeps
    /// waiting.
    pub(super) fn install_targets(&mut self, node: &NodeName, epoch_ms: u64) {
        let Some(member) = self.members.get(node) else {
            return;
        };
        for port in self
            .targets
            .acknowledged(&self.ports.table, node, member.acknowledged)
        {
            if !member.refused.contains(&port) {
                self.targets
                    .set_stage(&self.ports.table, &port, Stage::Installed(epoch_ms));
                self.stale.answers.insert(port);
            }
        }
    }

    /// Adds the ports that have an interface on two nodes.
    pub(crate) fn describe_migrations(&self, snapshot: &mut Facts) {
        let migration = |port: &Arc<str>| {
            Some(Migration {
                port: port.to_string(),
                source: self
                    .bound
                    .get(&self.ports.table, port)?
                    .bound
                    .node
                    .to_string(),
                target: self
                    .targets
                    .get(&self.ports.table, port)?
                    .bound
                    .node
                    .to_string(),
            })
        };
        set_migrations(
            snapshot,
            self.targets.names(&self.ports.table).filter_map(migration),
        );
    }
}
