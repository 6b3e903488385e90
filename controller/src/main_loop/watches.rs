//! Passes the compiler's watches to the nodes' OVSDB sessions, and its groups of candidates to the
//! observer. Publishes the live nodes of addresses, which follow from the watches. The tunnels of
//! mirrors travel with the watches.
//!
//! A *candidate*, or gateway, is a node that may serve an address of an `HA_Chassis_Group`. A
//! *watch* is a port by which another node sees with BFD whether that node is alive.
//!
//! Invariant: a node gets its first list of watches together with its first complete flows. An
//! earlier list could lack gateways, and their ports would be removed.

use std::sync::Arc;
use std::time::Instant;

use weft_compiler::internal::take_holder_changes;
use weft_compiler::{Compiler, NodeName};
use weft_inspect::internal::{candidates, set_holder_group, take_dead_translators, take_next_hops};

use super::Main;
use crate::cluster::ClusterEvent;
use crate::maps::SetOrRemove as _;

impl Main {
    /// Takes the watches and groups that a compilation has changed.
    pub(super) fn take_watches(&mut self, compiler: &mut Compiler) {
        let changes = take_holder_changes(compiler);
        if !changes.next_hops.is_empty() {
            self.handle(ClusterEvent::NextHopNodes(changes.next_hops));
        }
        for (uuid, group) in changes.groups {
            set_holder_group(&mut self.observer, uuid, group);
        }
        for (node, tunnels) in changes.mirrors {
            self.mirrors.set_or_remove(node.clone(), tunnels);
            if self.nodes.get(&node).is_some_and(|it| it.has_watches) {
                self.send_watches(&node);
            }
        }
        for (node, watches) in changes.watches {
            self.watches.set_or_remove(node.clone(), watches);
            if self.nodes.get(&node).is_some_and(|it| it.has_watches) {
                self.send_watches(&node);
            }
        }
    }

    /// Publishes the next hops of addresses, if they have changed. The first ones wait until each
    /// candidate was reached or has failed. Otherwise one might be left out although it is alive.
    pub(super) fn publish_next_hops(&mut self) {
        let is_pending = |node| self.cluster.is_pending(node);
        if let Some(sender) = &self.next_hops
            && (sender.borrow().is_some() || !candidates(&self.observer).any(is_pending))
            && let now @ Some(_) = take_next_hops(&mut self.observer)
            && *sender.borrow() != now
        {
            sender.send_replace(now);
        }
    }

    /// Tells the sessions of candidates that the other nodes have lost sight of them.
    pub(super) fn report_absences(&mut self) {
        let now = Instant::now();
        if let Some(dead) = take_dead_translators(&mut self.observer) {
            let interval =
                |node: &NodeName| self.watches.values().find_map(|it| it.get(node)?.interval);
            self.absences.set_dead(dead, interval, now);
        }
        for tasks in self.absences.take(now).filter_map(|it| self.nodes.get(it)) {
            tasks.mail.flows.leave(|it| it.was_absent = true);
        }
    }

    /// Tells a gateway that `watcher` sees it again, if that is a candidate beside it.
    pub(super) fn report_recovery(&self, gateway: &NodeName, watcher: &NodeName) {
        let watch = self.watches.get(gateway).and_then(|it| it.get(watcher));
        if let Some((watch, tasks)) = watch.zip(self.nodes.get(gateway)) {
            tasks.mail.flows.leave(|it| {
                it.recovered.insert(watch.port());
                it.dial = true;
            });
        }
    }

    /// Sends a node its watches, and the tunnels of its mirrors.
    pub(super) fn send_watches(&mut self, node: &NodeName) {
        if let Some(tasks) = self.nodes.get_mut(node) {
            let watches = self.watches.get(node).map_or_else(Arc::default, Arc::clone);
            let mirrors = self.mirrors.get(node).map_or_else(Arc::default, Arc::clone);
            let lists = (Some(watches), Some(mirrors));
            tasks
                .mail
                .instructions
                .leave(|it| (it.watches, it.mirrors) = lists);
            // The node may have been another replica's when its absence began.
            if !std::mem::replace(&mut tasks.has_watches, true) && self.absences.contains(node) {
                tasks.mail.flows.leave(|it| it.was_absent = true);
            }
        }
    }
}
