//! Switches the encryption of tunnels on and off, in steps that lose no packet.
//!
//! ```text
//!  NB_Global.ipsec ──────────┐
//!  steps that nodes record ──┴─▶ the cluster's step ─▶ compiler ─▶ a node acknowledges the flows
//!          ▲                                                                  │
//!          └────────────────────── its database records the step ◀────────────┘
//! ```
//!
//! Every controller reads the databases of all nodes. So several controllers take the same steps
//! without a protocol, and a restarted one finds the step that the nodes have.
//!
//! Invariants:
//! - While encryption is wanted, the step never goes back. Otherwise it never goes forward.
//! - A node that joins gets the cluster's step at once.
//! - Tunnels stay plain during the preparation only if pods already use them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use weft_compiler::NodeName;
use weft_compiler::internal::Update;
use weft_inspect::internal::{EncryptionFacts, Facts, Fault, NodeEncryption, list, set_encryption};
use weft_ovsdb::Operation;
use weft_schema::internal::encryption::{OVERHEAD, Step};
use weft_schema::nb::NbGlobal;
use weft_schema::{RowId, Table as _};

use super::{Cluster, ClusterEffect, Duty, Link};
use crate::chassis::Readiness;
use crate::examination::{Hearing, Peers};
use crate::maps::SetOrRemove as _;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Encryption {
    /// The step of the flows. `None` until the database and the nodes are known.
    step: Option<Step>,
    is_wanted: bool,
    /// The next step, and the time to take it.
    next: Option<(Step, Instant)>,
    /// The first generation with the step.
    since: u64,
    /// True from a new step until that generation is compiled.
    is_compiling: bool,
    /// Only nodes that differ from the default.
    nodes: BTreeMap<NodeName, Readiness>,
    /// For each step: the number of nodes that have recorded it, or a later one.
    reached: [usize; Step::ALL.len()],
    hearings: BTreeMap<NodeName, Hearing>,
    /// True once a port has had its flows.
    pub(super) has_seen_pods: bool,
    /// Nodes that may have another [`Duty`] now.
    touched: BTreeSet<NodeName>,
    has_new_peers: bool,
}

impl Encryption {
    /// Replaces what is known about a node. The default forgets it.
    pub(super) fn set_readiness(&mut self, node: &NodeName, readiness: Readiness) {
        let known = Some(readiness).filter(|it| *it != Readiness::default());
        let before = self.nodes.set_or_remove(node.clone(), known);
        let before = before.unwrap_or_default();
        for (step, count) in Step::ALL.into_iter().zip(&mut self.reached).skip(1) {
            *count += usize::from(readiness.step >= step);
            *count -= usize::from(before.step >= step);
        }
        if !readiness.has_guard {
            self.hearings.remove(node);
        }
        if before != readiness {
            self.touched.insert(node.clone());
        }
    }

    /// Notes that the duty of a node may have changed.
    pub(super) fn touch(&mut self, node: &NodeName) {
        if self.step > Some(Step::Plain) || self.nodes.contains_key(node) {
            self.touched.insert(node.clone());
        }
    }

    /// Notes the inputs of a compilation.
    pub(super) fn compiles(&mut self, inputs: &[Update]) {
        self.has_new_peers |=
            self.is_wanted && inputs.iter().any(|it| matches!(it, Update::Node(..)));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next.map(|(_, at)| at)
    }

    fn reached(&self, step: Step) -> usize {
        self.reached.get(step as usize).copied().unwrap_or(0)
    }

    fn readiness(&self, node: &NodeName) -> Readiness {
        self.nodes.get(node).copied().unwrap_or_default()
    }

    /// Returns whether nodes drop plain packets. A few do not count if most have stopped
    /// strongSwan: they were away when encryption ended.
    fn is_enforced(&self, nodes: usize) -> bool {
        let stopped = nodes.saturating_sub(self.reached(Step::Preparing));
        self.reached(Step::Enforcing) > 0 && self.reached(Step::Sending) >= stopped
    }

    /// Returns the step that the cluster should have while encryption is wanted.
    fn forwards(&self, nodes: usize) -> Step {
        let any = |step| self.reached(step) > 0;
        let all = |step| self.reached(step) == nodes;
        // If nothing can be lost, no plain packet has to be sent.
        let is_new = !self.has_seen_pods && !any(Step::Preparing);
        let step = if is_new || any(Step::Enforcing) || all(Step::Sending) {
            Step::Enforcing
        } else if any(Step::Sending) || all(Step::Prepared) {
            Step::Sending
        } else {
            Step::Preparing
        };
        step.max(self.step.unwrap_or_default())
    }

    /// Returns the step that the cluster should have while encryption is not wanted.
    fn backwards(&self, nodes: usize) -> Step {
        let step = if self.is_enforced(nodes) {
            Step::Sending
        } else if self.reached(Step::Sending) > 0 {
            Step::Preparing
        } else {
            Step::Plain
        };
        match self.step {
            None => step,
            Some(Step::Enforcing) => Step::Sending,
            Some(Step::Sending) => step.max(Step::Preparing),
            Some(current) => step.min(current),
        }
    }
}

impl Cluster {
    /// Takes what a node's database shows about encryption.
    pub(super) fn set_readiness(&mut self, node: &NodeName, readiness: Readiness) {
        if self.members.get(node).is_some() {
            self.encryption.set_readiness(node, readiness);
        }
    }

    /// Takes the result of a node's probes.
    pub(super) fn set_hearing(&mut self, node: &NodeName, hearing: Hearing) {
        if self.encryption.readiness(node).has_guard {
            self.encryption.hearings.insert(node.clone(), hearing);
            self.encryption.touch(node);
        }
    }

    /// Takes the next step if it is due, and passes it to the compiler.
    pub(super) fn step_encryption(&mut self, now: Instant) {
        let (nodes, state) = (self.members.len(), &mut self.encryption);
        if !self.start.has_stopped_waiting || self.start.unreported.len() == nodes {
            return;
        }
        // Remembered, because no port counts as installed for a moment when the MTU changes.
        state.has_seen_pods |= self.bound.counts().1 > 0;
        // A database that has lost its rows does not switch encryption off.
        let is_wanted = self.northbound.ipsec().unwrap_or(match state.step {
            None => state.is_enforced(nodes),
            Some(_) => state.is_wanted,
        });
        let has_turned = std::mem::replace(&mut state.is_wanted, is_wanted) != is_wanted;
        let is_compiled = state.is_compiling && self.compilations.generation >= state.since;
        if has_turned || is_compiled {
            state.is_compiling &= !is_compiled;
            state.has_new_peers = true;
            state.touched.extend(self.members.keys().cloned());
        }
        let step = match is_wanted {
            true => state.forwards(nodes),
            false => state.backwards(nodes),
        };
        let before = state.step.unwrap_or_default();
        let next = state.next.take().filter(|(next, _)| *next == step);
        if before != step && before != Step::Plain {
            let at = next.map_or(now + SETTLING, |(_, at)| at);
            if now < at {
                state.next = Some((step, at));
                return;
            }
        }
        state.step = Some(step);
        if before != step {
            tracing::info!(is_wanted, "encryption of tunnels: {}", step.word());
            state.since =
                self.compilations.generation + 1 + u64::from(self.compilations.is_running);
            state.is_compiling = true;
            self.compilations.push(Update::Encryption(step));
        }
    }

    /// Returns the operation that restores `NB_Global.ipsec`, if the database has lost the row.
    pub(super) fn restore_ipsec(&self) -> Option<Operation> {
        let row = || NbGlobal {
            uuid: RowId::<NbGlobal>::derived("ipsec").uuid(),
            ipsec: true,
            ..NbGlobal::default()
        };
        (self.encryption.is_wanted && self.northbound.ipsec().is_none()).then(|| row().insert())
    }

    /// Returns the bytes that encryption may add to a tunnel packet.
    pub(super) fn encryption_overhead(&self) -> u16 {
        let state = &self.encryption;
        let is_on = match state.step {
            Some(step) => step != Step::Plain,
            None => self.northbound.ipsec() == Some(true) || state.reached(Step::Sending) > 0,
        };
        if is_on { OVERHEAD } else { 0 }
    }

    /// Returns the nodes to probe and the duties of this controller's nodes, as far as they may
    /// have changed.
    pub(super) fn assign_encryption(&mut self) -> Vec<ClusterEffect> {
        let mut effects = Vec::new();
        if std::mem::take(&mut self.encryption.has_new_peers) {
            let all = self.members.iter().filter(|_| self.encryption.is_wanted);
            let all =
                all.filter_map(|(name, it)| Some((name.clone(), it.compiled.as_ref()?.encap_ip)));
            effects.push(ClusterEffect::Peers(Peers {
                nodes: all.collect(),
                is_urgent: self.encryption.step == Some(Step::Preparing),
            }));
        }
        for node in std::mem::take(&mut self.encryption.touched) {
            let Some(duty) = self.duty_of(node) else {
                continue;
            };
            if !duty.probes {
                self.encryption.hearings.remove(&duty.node);
            }
            effects.push(ClusterEffect::Duty(duty));
        }
        effects
    }

    fn duty_of(&self, node: NodeName) -> Option<Duty> {
        let state = &self.encryption;
        let member = self
            .members
            .get(&node)
            .filter(|it| it.spec.charge.is_ours())?;
        let has_guard = state.readiness(&node).has_guard;
        let probes = state.is_wanted && has_guard && member.link == Link::Up;
        let has_heard = probes && state.hearings.get(&node).is_some_and(|it| it.is_complete);
        // A step that was reverted before its compilation changes no flow.
        let needed = state.since.min(member.wanted).max(1);
        let has_flows =
            self.compilations.generation >= state.since && member.acknowledged >= needed;
        let step = match state.step? {
            Step::Preparing if has_heard => Step::Prepared,
            step => step,
        };
        Some(Duty {
            node,
            step: has_flows.then_some(step),
            probes,
        })
    }

    /// Adds the state of encryption to a snapshot, and the faults of its nodes. Nothing, if tunnels
    /// are plain and should be.
    pub(crate) fn describe_encryption(&self, snapshot: &mut Facts) {
        let state = &self.encryption;
        let (step, is_wanted) = (
            state.step.unwrap_or_default(),
            state.is_wanted || self.northbound.ipsec() == Some(true),
        );
        if step == Step::Plain && !is_wanted {
            return;
        }
        let is_awaited = |readiness: Readiness| match step {
            _ if !is_wanted => readiness.step > step,
            Step::Plain | Step::Preparing => readiness.step < Step::Prepared,
            _ => readiness.step < Step::Enforcing,
        };
        let waiting = self
            .members
            .keys()
            .filter(|it| is_awaited(state.readiness(it)));
        let mut facts = EncryptionFacts {
            is_wanted,
            is_plain: step < Step::Sending,
            waiting: waiting.map(ToString::to_string).collect(),
            nodes: BTreeMap::new(),
        };
        let away = snapshot.nodes.iter().filter(|it| it.1.trouble.is_some());
        let away = BTreeSet::from_iter(away.map(|(name, _)| name.clone()));
        for (name, node) in snapshot.nodes.iter_mut().filter(|_| is_wanted) {
            let key = NodeName::from(name.as_str());
            let readiness = state.readiness(&key);
            let hearing = state.hearings.get(&key).cloned().unwrap_or_default();
            // A peer that is away or has no guard is reported itself.
            let is_able =
                |peer: &&NodeName| state.readiness(peer).has_guard && !away.contains(peer.as_str());
            let silent = Vec::from_iter(hearing.silent.iter().filter(is_able));
            let is_explained = node.cannot_encrypt();
            let lacks_guard = !readiness.has_guard && !is_explained && node.trouble.is_none();
            let faults = [
                lacks_guard.then(|| NO_GUARD.to_owned()),
                (!silent.is_empty()).then(|| {
                    format!(
                        "no encrypted packet arrives from {}; {SILENT}",
                        list(&silent)
                    )
                }),
                hearing.drops_plain.then(|| DROPS_PLAIN.to_owned()),
            ];
            let faults = faults.into_iter().flatten();
            node.faults.extend(faults.map(Fault::Encryption));
            let figures = NodeEncryption {
                is_encrypted: readiness.step == Step::Enforcing && readiness.has_guard,
                silent_peers: silent.len(),
                plain_packets: hearing.plain_packets,
            };
            facts
                .nodes
                .extend(node.is_kept.then(|| (name.clone(), figures)));
        }
        set_encryption(snapshot, facts);
    }
}

/// Pause before a step. A switch acknowledges flows before its datapath has dropped the old ones.
const SETTLING: Duration = Duration::from_secs(2);
const NO_GUARD: &str = "strongSwan does not run with weft's configuration, so the node can send no encrypted packet; check its pod of the DaemonSet encryption, or run.sh";
const SILENT: &str = "allow UDP port 500 and the protocol ESP between the nodes, and look for a refused certificate in strongSwan's log";
const DROPS_PLAIN: &str =
    "it drops plain tunnel packets; another node has outdated flows, or a stranger sends them";
