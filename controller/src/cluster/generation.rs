//! Compilations and their acknowledgements, from which `sb_cfg` and `hv_cfg` are derived.
//!
//! ```text
//! inputs ─▶ start_compilation ─▶ compiled: generation + 1, a delta per node ─▶ acknowledged by all connected nodes: goal reached
//! ```
//!
//! A *generation* is the number of a compilation. A node is *released* once a compilation includes
//! its own ports. Before that, its updates have no generation, so its session holds them back.

use std::collections::{BTreeMap, BTreeSet};

use weft_compiler::NodeName;
use weft_compiler::internal::{NodeUpdate, Update};

use crate::northbound::{Progress, Stamp};

use super::bound_ports::Stage;
use super::{Cluster, ClusterEffect, Link, Now};

/// An `nb_cfg`, and the generation that each node still has to acknowledge for it.
#[derive(Clone, Debug)]
pub(super) struct Goal {
    pub(super) cfg: i64,
    pub(super) wanted: BTreeMap<NodeName, u64>,
}

/// The inputs of the next compilation, and the nodes that lack the results of earlier ones.
#[derive(Debug, Default)]
pub(super) struct Compilations {
    inputs: Vec<Update>,
    /// True if a compilation is needed even without inputs.
    pub(super) is_due: bool,
    pub(super) is_running: bool,
    /// Number of compilations so far.
    pub(super) generation: u64,
    /// Nodes of this controller that have not acknowledged their last generation, or have got none.
    pub(super) behind: BTreeSet<NodeName>,
    /// Nodes of `behind` that have reported but have no generation yet. Each compilation looks at
    /// these. The others may be thousands while nodes connect and switches are filled.
    pub(super) unserved: BTreeSet<NodeName>,
}

impl Compilations {
    /// Adds an input to the next compilation.
    pub(super) fn push(&mut self, input: Update) {
        self.inputs.push(input);
    }
}

/// The values of `nb_cfg` on their way to `sb_cfg` and `hv_cfg`.
#[derive(Debug, Default)]
pub(super) struct Goals {
    pub(super) progress: Progress,
    /// The `nb_cfg` of the running compilation.
    compiling: Option<i64>,
    /// The `nb_cfg` that nodes are acknowledging.
    pub(super) reaching: Option<Goal>,
    /// The latest `nb_cfg`, which follows it.
    pub(super) next: Option<Goal>,
    /// True if this controller has taken over nodes since the last goal.
    pub(super) is_due: bool,
    /// The latest `nb_cfg` that all nodes of this controller have acknowledged.
    pub(super) reached: Option<i64>,
    /// The latest one that the nodes of all other controllers have acknowledged. `None` or
    /// `i64::MAX` if there is no other controller.
    pub(super) others: Option<i64>,
}

impl Cluster {
    pub(super) fn start_compilation(&mut self, effects: &mut Vec<ClusterEffect>) {
        let goal = self.northbound.nb_cfg();
        let is_goal_new = goal.is_some_and(|cfg| self.is_awaited(cfg));
        if self.compilations.is_running
            || !self.start.has_all_rows()
            || (self.compilations.inputs.is_empty() && !self.compilations.is_due && !is_goal_new)
        {
            return;
        }
        if !self.start.has_stopped_waiting && !self.members.is_empty() {
            return;
        }
        self.compilations.is_running = true;
        self.zones.begin();
        self.compilations.is_due = false;
        self.goals.compiling = goal;
        // `unserved` contains each node that can be released now.
        let mut uncompiled = self.bound.take_uncompiled();
        uncompiled.append(&mut self.targets.take_uncompiled());
        for name in uncompiled.union(&self.compilations.unserved) {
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
        let inputs = std::mem::take(&mut self.compilations.inputs);
        self.encryption.compiles(&inputs);
        effects.push(ClusterEffect::Compile(inputs));
    }

    pub(super) fn compiled(
        &mut self,
        mut updates: BTreeMap<NodeName, NodeUpdate>,
        now: Now,
        effects: &mut Vec<ClusterEffect>,
    ) {
        self.compilations.is_running = false;
        self.compilations.generation += 1;
        let mut stale_zones = self.zones.take_stale();
        let affected = updates
            .keys()
            .chain(stale_zones.keys())
            .chain(&self.compilations.unserved);
        // The nodes of new ports come first, because pods wait for them.
        let (urgent, others): (Vec<_>, Vec<_>) = BTreeSet::from_iter(affected.cloned())
            .into_iter()
            .partition(|it| stale_zones.contains_key(it));
        for name in urgent.iter().chain(&others) {
            let member = self.members.get_mut(name);
            let Some(member) = member.filter(|member| member.spec.charge.is_ours()) else {
                continue;
            };
            let update = updates.remove(name);
            let stale_zones = stale_zones.remove(name).unwrap_or_default();
            let first = member.released && member.wanted == 0;
            if update.is_none() && stale_zones.is_empty() && !first {
                continue;
            }
            if member.released {
                member.wanted = self.compilations.generation;
                self.compilations.behind.insert(name.clone());
                self.compilations.unserved.remove(name);
            }
            let generation = member.released.then_some(self.compilations.generation);
            effects.push(ClusterEffect::Deliver(
                name.clone(),
                update.unwrap_or_default(),
                stale_zones,
                generation,
            ));
        }
        let mut nodes = BTreeSet::new();
        for name in self.bound.compiling(&self.ports.table) {
            let Some(port) = self.bound.get(&self.ports.table, &name) else {
                continue;
            };
            let member = self.members.get(&port.bound.node);
            let stage = match member {
                Some(member) if member.released => Stage::Compiled(member.wanted),
                // The node gets the flows with a later generation.
                _ => Stage::Bound,
            };
            nodes.insert(port.bound.node.clone());
            self.bound.set_stage(&self.ports.table, &name, stage);
        }
        for node in nodes {
            self.install_ports(&node, now.epoch_ms);
        }
        self.compiled_targets(now.epoch_ms);
        if let Some(cfg) = self.goals.compiling.take()
            && self.is_awaited(cfg)
        {
            self.goals.is_due = false;
            self.goals.progress.sb_cfg = Some(Stamp {
                cfg,
                at_ms: signed(now.epoch_ms),
            });
            let wanted = |name: &NodeName| Some((name.clone(), self.members.get(name)?.wanted));
            let wanted = self.compilations.behind.iter().filter_map(wanted).collect();
            // The current goal is completed first. Otherwise a client that increments nb_cfg often
            // would delay all others.
            self.goals.next = Some(Goal { cfg, wanted });
        }
    }

    /// Updates the nodes that are behind and the goals, after a node or its progress has changed.
    pub(super) fn note_progress(&mut self, name: &NodeName) {
        let member = self.members.get(name);
        let member = member.filter(|member| member.spec.charge.is_ours());
        let lacks = |wanted: u64| member.is_some_and(|it| it.acknowledged < wanted.max(1));
        match member.is_some_and(|member| lacks(member.wanted)) {
            true => self.compilations.behind.insert(name.clone()),
            false => self.compilations.behind.remove(name),
        };
        match member.is_some_and(|it| it.wanted == 0 && (it.is_trusted || it.released)) {
            true => self.compilations.unserved.insert(name.clone()),
            false => self.compilations.unserved.remove(name),
        };
        for goal in [&mut self.goals.reaching, &mut self.goals.next]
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
        let compiled = self.goals.progress.sb_cfg;
        self.goals.is_due || compiled.is_none_or(|stamp| stamp.cfg != cfg)
    }

    pub(super) fn reach_goal(&mut self, now: Now) {
        loop {
            if self.goals.reaching.is_none() {
                self.goals.reaching = self.goals.next.take();
            }
            let Some(goal) = &self.goals.reaching else {
                return;
            };
            let mut members = goal.wanted.keys().filter_map(|name| self.members.get(name));
            let waiting =
                members.any(|member| member.link == Link::Up || member.is_expected(now.instant));
            if waiting {
                return;
            }
            self.goals.reached = Some(goal.cfg);
            self.goals.reaching = None;
        }
    }

    /// Sets `hv_cfg` to the lowest value of all controllers.
    pub(super) fn follow_nodes(&mut self, now: Now) {
        let Some(reached) = self.goals.reached else {
            return;
        };
        let before = self.goals.progress.hv_cfg.map(|stamp| stamp.cfg);
        let cfg = match self.goals.others {
            None | Some(i64::MAX) => reached,
            // Never less than before: a controller that has just started reports a low value,
            // although its nodes have more.
            Some(others) => before.unwrap_or(0).max(reached.min(others)),
        };
        if before != Some(cfg) {
            let at_ms = signed(now.epoch_ms);
            self.goals.progress.hv_cfg = Some(Stamp { cfg, at_ms });
        }
    }
}

pub(super) fn signed(epoch_ms: u64) -> i64 {
    i64::try_from(epoch_ms).unwrap_or(i64::MAX)
}
