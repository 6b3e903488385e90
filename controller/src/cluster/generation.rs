//! Compilations and their acknowledgements, from which `sb_cfg` and `hv_cfg` are derived.
//!
//! ```text
//! inputs ─▶ start_compilation ─▶ compiled: generation + 1, a delta per node ─▶ acknowledged by all connected nodes: goal reached
//! ```

use std::collections::{BTreeMap, BTreeSet};

use weft_compiler::{NodeDelta, NodeName};

use crate::northbound::Stamp;

use super::bound_ports::Stage;
use super::{Cluster, Effect, Link, Now};

/// An `nb_cfg`, and the generation that each node still has to acknowledge for it.
#[derive(Clone, Debug)]
pub(super) struct Goal {
    pub(super) cfg: i64,
    pub(super) wanted: BTreeMap<NodeName, u64>,
}

impl Cluster {
    pub(super) fn start_compilation(&mut self, effects: &mut Vec<Effect>) {
        let goal = self.northbound.nb_cfg();
        let is_goal_new = goal.is_some_and(|cfg| self.is_awaited(cfg));
        if self.compiling
            || !self.nb_known
            || self.held
            || (self.inputs.is_empty() && !self.recompile && !is_goal_new)
        {
            return;
        }
        if !self.is_filled || !self.has_stopped_waiting && !self.members.is_empty() {
            return;
        }
        self.compiling = true;
        self.zones.begin();
        self.recompile = false;
        self.compiling_cfg = goal;
        // A node that is not released is unserved.
        let mut uncompiled = self.bound.take_uncompiled();
        uncompiled.append(&mut self.targets.take_uncompiled());
        for name in uncompiled.union(&self.unserved) {
            let Some(member) = self.members.get_mut(name) else {
                continue;
            };
            // A node that the compiler does not know yet stays unreleased. Otherwise it would take
            // the empty delta for the complete state, and remove its flows.
            let is_ours = member.spec.charge.is_ours();
            member.released |= is_ours && member.is_trusted && member.compiled.is_some();
            if member.released {
                self.bound.compile(name);
                self.targets.compile(name);
            }
        }
        self.encryption.compiles(&self.inputs);
        effects.push(Effect::Compile(std::mem::take(&mut self.inputs)));
    }

    pub(super) fn compiled(
        &mut self,
        mut deltas: BTreeMap<NodeName, NodeDelta>,
        now: Now,
        effects: &mut Vec<Effect>,
    ) {
        self.compiling = false;
        self.generation += 1;
        let mut stale_zones = self.zones.take_stale();
        let affected = deltas
            .keys()
            .chain(stale_zones.keys())
            .chain(&self.unserved);
        for name in &BTreeSet::from_iter(affected.cloned()) {
            let member = self.members.get_mut(name);
            let Some(member) = member.filter(|member| member.spec.charge.is_ours()) else {
                continue;
            };
            let delta = deltas.remove(name);
            let stale_zones = stale_zones.remove(name).unwrap_or_default();
            let first = member.released && member.wanted == 0;
            if delta.is_none() && stale_zones.is_empty() && !first {
                continue;
            }
            if member.released {
                member.wanted = self.generation;
                self.behind.insert(name.clone());
                self.unserved.remove(name);
            }
            let generation = member.released.then_some(self.generation);
            effects.push(Effect::Deliver(
                name.clone(),
                delta.unwrap_or_default(),
                stale_zones,
                generation,
            ));
        }
        let mut nodes = BTreeSet::new();
        for name in self.bound.compiling() {
            let Some(port) = self.bound.get(&name) else {
                continue;
            };
            let member = self.members.get(&port.bound.node);
            let stage = match member {
                Some(member) if member.released => Stage::Compiled(member.wanted),
                // The node gets the flows with a later generation.
                _ => Stage::Bound,
            };
            nodes.insert(port.bound.node.clone());
            self.bound.set_stage(&name, stage);
        }
        for node in nodes {
            self.install_ports(&node, now.epoch_ms);
        }
        self.compiled_targets(now.epoch_ms);
        if let Some(cfg) = self.compiling_cfg.take()
            && self.is_awaited(cfg)
        {
            self.is_goal_due = false;
            self.progress.sb_cfg = Some(Stamp {
                cfg,
                at_ms: signed(now.epoch_ms),
            });
            let wanted = |name: &NodeName| Some((name.clone(), self.members.get(name)?.wanted));
            let wanted = self.behind.iter().filter_map(wanted).collect();
            // The current goal is completed first. Otherwise a client that increments nb_cfg often
            // would delay all others.
            self.next_goal = Some(Goal { cfg, wanted });
        }
    }

    /// Updates the nodes that are behind and the goals, after a node or its progress has changed.
    pub(super) fn note_progress(&mut self, name: &NodeName) {
        let member = self.members.get(name);
        let member = member.filter(|member| member.spec.charge.is_ours());
        let lacks = |wanted: u64| member.is_some_and(|it| it.acknowledged < wanted.max(1));
        match member.is_some_and(|member| lacks(member.wanted)) {
            true => self.behind.insert(name.clone()),
            false => self.behind.remove(name),
        };
        match member.is_some_and(|member| member.wanted == 0) {
            true => self.unserved.insert(name.clone()),
            false => self.unserved.remove(name),
        };
        for goal in [&mut self.reaching, &mut self.next_goal]
            .into_iter()
            .flatten()
        {
            if goal.wanted.get(name).is_some_and(|wanted| !lacks(*wanted)) {
                goal.wanted.remove(name);
            }
        }
    }

    /// Returns whether clients may wait until the nodes have this `nb_cfg`.
    fn is_awaited(&self, cfg: i64) -> bool {
        let compiled = self.progress.sb_cfg;
        self.is_goal_due || compiled.is_none_or(|stamp| stamp.cfg != cfg)
    }

    pub(super) fn reach_goal(&mut self, now: Now) {
        loop {
            if self.reaching.is_none() {
                self.reaching = self.next_goal.take();
            }
            let Some(goal) = &self.reaching else { return };
            let mut members = goal.wanted.keys().filter_map(|name| self.members.get(name));
            let waiting =
                members.any(|member| member.link == Link::Up || member.is_expected(now.instant));
            if waiting {
                return;
            }
            self.reached = Some(goal.cfg);
            self.reaching = None;
        }
    }

    /// Sets `hv_cfg` to the lowest value of all controllers.
    pub(super) fn follow_nodes(&mut self, now: Now) {
        let Some(reached) = self.reached else { return };
        let before = self.progress.hv_cfg.map(|stamp| stamp.cfg);
        let cfg = match self.others {
            None | Some(i64::MAX) => reached,
            // Never less than before: a controller that has just started reports a low value,
            // although its nodes have more.
            Some(others) => before.unwrap_or(0).max(reached.min(others)),
        };
        if before != Some(cfg) {
            let at_ms = signed(now.epoch_ms);
            self.progress.hv_cfg = Some(Stamp { cfg, at_ms });
        }
    }
}

pub(super) fn signed(epoch_ms: u64) -> i64 {
    i64::try_from(epoch_ms).unwrap_or(i64::MAX)
}
