//! Bindings of logical switch ports to nodes: forwards changes to the compiler and to the
//! northbound database.

use std::time::Instant;

use weft_compiler::NodeName;
use weft_compiler::internal::Update;

use super::Cluster;
use super::bound_ports::{BoundPort, Stage};

impl Cluster {
    /// Takes over the conntrack zones of a node that another controller owned until now. A zone is
    /// flushed unless the port's flows were installed.
    pub(super) fn take_zones_of(&mut self, node: &NodeName) {
        self.zones.forget(node);
        for (port, BoundPort { bound, stage }) in self.bound.on_node(&self.ports.table, node) {
            if !self.nested.contains(port) {
                let was_installed = matches!(stage, Stage::Installed(_));
                self.zones.bind(port, bound, was_installed);
            }
        }
        for (port, BoundPort { bound, .. }) in self.targets.on_node(&self.ports.table, node) {
            let claim = self.ports.claim(node, &bound.row);
            let was_installed = claim.is_some_and(|claim| claim.is_installed);
            self.zones.bind(port, bound, was_installed);
        }
    }

    pub(super) fn is_binding_logged(&mut self, node: &NodeName, now: Instant) -> bool {
        let member = self.members.get_mut(node);
        member.is_none_or(|member| member.binding_lines.take(1, now))
    }

    /// Applies the new decisions about which interface has each port. A nested port gets the
    /// interface of its parent.
    pub(super) fn settle_ports(&mut self, now: Instant) {
        for port in self.nested.take_freed() {
            self.bound.remove(&mut self.ports.table, &port);
            self.northbound.set_up(&port, false);
        }
        let (bindings, refusals) = self.ports.decide_changed();
        let installed = self.settle_targets(now);
        for refusal in refusals {
            self.stale.answers.insert(refusal.port.clone());
            let member = self.members.get_mut(&refusal.node);
            if member.is_none_or(|member| member.lines.take(1, now)) {
                tracing::warn!(node = %refusal.node, lsp = %refusal.port, "{refusal}");
            }
        }
        let bound = bindings.iter().filter(|(_, it)| it.is_some()).count();
        if bound > LISTED_MAX {
            tracing::info!(ports = bound, "ports bound");
        }
        let are_listed = bound <= LISTED_MAX;
        for (port, bound) in bindings {
            self.nested.moved(&port);
            let before = self.bound.remove(&mut self.ports.table, &port);
            if self.ports.requested(&port).is_none() {
                for holder in before.iter().map(|it| &it.bound).chain(&bound) {
                    self.memory.mark_dirty(&holder.node);
                }
            }
            if let Some(before) = &before
                && bound
                    .as_ref()
                    .is_none_or(|bound| bound.row != before.bound.row)
            {
                self.forget_answer(&before.bound);
            }
            match bound {
                Some(bound) => {
                    if are_listed && self.is_binding_logged(&bound.node, now) {
                        tracing::info!(
                            lsp = %port, node = %bound.node, interface = %bound.interface, ofport = bound.ofport.get(), "port bound"
                        );
                    }
                    let input = Update::Binding(port.clone(), Some(bound.binding()));
                    self.compilations.push(input);
                    self.stale.answers.insert(port.clone());
                    self.take_zone(&port, &bound);
                    let member = self.members.get(&bound.node);
                    if member.is_some_and(|member| !member.spec.charge.is_ours()) {
                        self.stale.of_others.insert(port.clone());
                    }
                    let stage = installed.stage_of(&port, &bound);
                    self.bound
                        .insert(&mut self.ports.table, &port, BoundPort { bound, stage });
                }
                None => {
                    let node = before.map(|before| before.bound.node.clone());
                    if node
                        .as_ref()
                        .is_none_or(|node| self.is_binding_logged(node, now))
                    {
                        let node = node.map(tracing::field::display);
                        tracing::info!(lsp = %port, node, "port released");
                    }
                    self.compilations.push(Update::Binding(port.clone(), None));
                    self.northbound.set_up(&port, false);
                }
            }
        }
        for (port, parent) in self.nested.take_changed() {
            let bound = self.ports.shared_holder(&parent).cloned();
            let before = self.bound.remove(&mut self.ports.table, &port);
            match bound {
                Some(bound) => {
                    let stage = match before {
                        Some(before) if before.bound == bound => before.stage,
                        _ => Stage::Bound,
                    };
                    self.stale.of_others.insert(port.clone());
                    self.bound
                        .insert(&mut self.ports.table, &port, BoundPort { bound, stage });
                }
                None if before.is_some() => self.northbound.set_up(&port, false),
                None => {}
            }
        }
    }
}

/// Most ports that one step binds with a log line for each. More come at once when a controller
/// starts, and get one line together.
const LISTED_MAX: usize = 32;
