//! The state of all nodes, ports and generations. It makes every decision that affects more than
//! one node.
//!
//! ```text
//!  NB rows ───────▶ northbound ─┐                              ┌─▶ compile(inputs) ─▶ updates ─▶ node sessions
//!  Interface rows ▶ ports ──────┼─▶ inputs of the compiler ────┘                                    │
//!  nodes file ────▶ members ────┘                                                                   │
//!  answers, up, ovn-installed, sb_cfg, hv_cfg ◀──── acknowledged generations (barriers) ◀───────────┘
//! ```
//!
//! - A *generation* is the number of a compilation. A node has reached generation `g` once it has
//!   acknowledged the last generation up to `g` that changed something for it.
//! - A *claim* is an interface on a node that names a logical switch port.
//! - An *answer* is the configuration that the controller writes to the interface that got the
//!   port: addresses, gateways, MTU.
//!
//! Invariants:
//! - Nothing is compiled before the whole northbound database is read, and nothing is sent to a
//!   node before its own ports are read. Otherwise the controller would remove flows of objects
//!   that it does not know yet.
//! - `ovn-installed` and `up` are set when the node has acknowledged a generation with the port's
//!   flows, unless it refuses one of them.
//! - If several controllers share the nodes, each configures the nodes that it owns, and reads the
//!   databases of the others.
//! - An event about a port or a node visits no other node, unless it changes something there.
//! - An unreachable node keeps its ports, because its switch continues to forward. If it was
//!   unreachable when the controller started, its ports are derived from the northbound database.
//!
//! Must not: do IO, read the clock, or wait.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use weft_compiler::NodeName;
use weft_schema::service;

use crate::northbound::{Northbound, Progress, Stamp};
use crate::ports::{Ports, Refusal};
use crate::visits::CountedMap;

use answers::Mtus;
use bound_ports::BoundPorts;
use encryption::Encryption;
use generation::{Compilations, Goals};
use identity::Identities;
use localnets::SentLocalnets;
use localports::Localports;
use member::Member;
use memory::Memory;
use nested::Nested;
use next_hops::NextHops;
use silent::Start;
use up::Unclaimed;
use writing::Writing;
use zones::Zones;

pub use crate::legacy::{Effect, Event};
pub(crate) use presence::Presence;
pub(crate) use step::{Attempt, ClusterEffect, ClusterEvent, Duty};

mod answers;
mod binding;
mod bound_ports;
mod encryption;
mod generation;
pub mod identity;
mod installing;
mod live_migration;
mod localnets;
mod localports;
mod member;
mod memory;
mod nested;
mod next_hops;
mod pending;
mod presence;
mod problems;
mod silent;
mod step;
mod tally;
mod up;
mod uplinks;
mod writing;
mod zones;

/// The current time, of both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Monotonic time, for deadlines.
    pub instant: Instant,
    /// Milliseconds since the Unix epoch, for columns of databases.
    pub epoch_ms: u64,
}

/// The state of a node's OpenFlow connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Connected. `hv_cfg` waits for its acknowledgements.
    Up,
    /// Not connected. `hv_cfg` waits for it only for a short time after its sessions were started,
    /// or while it waits for its turn.
    Down,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Cluster {
    northbound: Northbound,
    writing: Writing,
    ports: Ports,
    members: CountedMap<NodeName, Member>,
    /// Nodes of other controllers whose flows are compiled, because this one may soon own them.
    inheritance: BTreeSet<NodeName>,
    start: Start,
    compilations: Compilations,
    goals: Goals,
    mtus: Mtus,
    localnets: SentLocalnets,
    identities: Identities,
    memory: Memory,
    bound: BoundPorts,
    /// The interfaces of migrating ports on their target nodes.
    targets: BoundPorts,
    nested: Nested,
    localports: Localports,
    zones: Zones,
    next_hops: NextHops,
    encryption: Encryption,
    unclaimed: Unclaimed,
    stale: Stale,
}

/// The work on ports that an event has left for [`Cluster::proceed`].
#[derive(Debug, Default)]
struct Stale {
    /// Ports with new rows, in which `up` may be wrong.
    up: BTreeSet<Arc<str>>,
    /// Ports with answers that may have changed.
    answers: BTreeSet<Arc<str>>,
    /// Interfaces that have lost their port, and get no more answers.
    retracted: Vec<(NodeName, Uuid)>,
    /// Ports on nodes of other controllers that may be installed now, or no longer.
    of_others: BTreeSet<Arc<str>>,
}

impl Cluster {
    /// Prevents compilations until [`Event::Unhold`], because the northbound database is still
    /// being filled.
    pub fn hold(&mut self) {
        self.start.is_held = true;
    }

    /// Handles an event, and returns the actions to execute.
    pub(crate) fn step(&mut self, event: ClusterEvent, now: Now) -> Vec<ClusterEffect> {
        let mut effects = Vec::new();
        match event {
            ClusterEvent::Northbound(event) => {
                self.northbound_spoke(event);
                self.northbound
                    .stamp_nb_cfg(generation::signed(now.epoch_ms));
            }
            ClusterEvent::Written(outcome) => self.written(outcome, now.instant),
            ClusterEvent::Nodes(nodes) => self.set_nodes(nodes, now.instant, &mut effects),
            ClusterEvent::Inheritance(names) => self.set_inheritance(names),
            ClusterEvent::Restart => self.restart_own_sessions(now.instant, &mut effects),
            ClusterEvent::Attempt(node, attempt) => {
                self.note_attempt(&node, attempt);
                // The others only prolong a wait.
                if !matches!(attempt, Attempt::DatabaseFailed) {
                    return effects;
                }
            }
            ClusterEvent::Connected(node, is_connected) => {
                self.next_hops.set_watching(node, is_connected)
            }
            ClusterEvent::Facts(node, facts, claims) => {
                self.set_claims(&node, claims);
                self.set_facts(&node, facts, now.instant, &mut effects);
            }
            ClusterEvent::Uplinks(node, uplinks) => self.set_uplinks(&node, uplinks),
            ClusterEvent::Offer(node, offer) => self.set_offer(&node, offer),
            ClusterEvent::Readiness(node, readiness) => self.set_readiness(&node, readiness),
            ClusterEvent::Hearing(node, hearing) => self.set_hearing(&node, hearing),
            ClusterEvent::VirtualParents(node, all) => self.set_virtual_parents(&node, all),
            ClusterEvent::NextHopsUp(node, rows) => self.next_hops.set_up(node, rows),
            ClusterEvent::NextHopNodes(changes) => self.next_hops.set_nodes(changes),
            ClusterEvent::Link(node, link) => {
                if let Some(member) = self.members.get_mut(&node) {
                    member.link = link;
                    member.attempts.switch = false;
                    if link == Link::Up {
                        self.start.expected.set(&mut member.expected_by, None);
                        self.next_hops.connected(&node, now.instant);
                    }
                }
                self.encryption.touch(&node);
            }
            ClusterEvent::Acknowledged(node, generation) => {
                if let Some(member) = self.members.get_mut(&node) {
                    member.acknowledged = member.acknowledged.max(generation);
                }
                self.note_progress(&node);
                self.encryption.touch(&node);
                self.install_ports(&node, now.epoch_ms);
            }
            ClusterEvent::Refused(node, ports) => self.set_refused(&node, ports, now.epoch_ms),
            ClusterEvent::Judged(node, endpoints) => self.set_endpoints(&node, endpoints),
            ClusterEvent::Compiled(updates) => self.compiled(updates, now, &mut effects),
            ClusterEvent::Unhold => {
                self.start.is_held = false;
                self.start.is_filled = true;
            }
            ClusterEvent::Others(reached) => self.goals.others = Some(reached),
            ClusterEvent::Tick => {}
        }
        self.proceed(now, effects)
    }

    /// Adds the actions that are due after any event.
    fn proceed(&mut self, now: Now, mut effects: Vec<ClusterEffect>) -> Vec<ClusterEffect> {
        self.stop_waiting(now.instant);
        self.settle_localports();
        self.settle_ports(now.instant);
        self.install_others(now.epoch_ms);
        self.settle_up();
        self.step_encryption(now.instant);
        self.set_mtu();
        self.start_compilation(&mut effects);
        self.reach_goal(now);
        self.follow_nodes(now);
        self.send_answers(&mut effects);
        self.send_localnets(&mut effects);
        self.write_back(now.instant, &mut effects);
        self.northbound.log_invalid_rows(now.instant);
        let parents = self.northbound.take_virtual_parents();
        effects.extend((!parents.is_empty()).then_some(ClusterEffect::VirtualParents(parents)));
        effects.splice(..0, self.assign_encryption());
        effects
    }

    /// Returns the time for the next [`Event::Tick`], if one is needed.
    #[must_use]
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        let is_anybody_awaited = !self.start.has_stopped_waiting || self.goals.reaching.is_some();
        let expected = self
            .start
            .expected
            .first_above(now)
            .filter(|_| is_anybody_awaited);
        // Past deadlines were handled by an earlier event.
        let writing = self.writing.turn.free_at().into_iter();
        let times = writing.chain(expected).chain(self.encryption.deadline());
        let unhandled = times
            .chain(self.next_hops.deadlines())
            .filter(|at| *at > now);
        unhandled.chain(self.northbound.log_due_at()).min()
    }

    /// Returns whether the caller may pass events of the northbound database. They must wait while
    /// a compilation runs.
    #[must_use]
    pub fn takes_northbound(&self) -> bool {
        !self.compilations.is_running
    }

    /// Returns the number of bound ports, and of those with acknowledged flows.
    #[must_use]
    pub fn port_counts(&self) -> (usize, usize) {
        self.bound.counts()
    }

    /// Returns why interfaces that claim a port do not have it.
    pub(crate) fn refused_claims(&self, port: &str) -> impl Iterator<Item = &Refusal> {
        self.ports.refusals(port)
    }

    /// Returns three values of `nb_cfg`: the latest that is compiled, that all nodes of this
    /// controller have acknowledged, and that the nodes of all controllers have acknowledged.
    #[must_use]
    pub fn progress(&self) -> [Option<i64>; 3] {
        let cfg = |stamp: Option<Stamp>| stamp.map(|stamp| stamp.cfg);
        let Progress { sb_cfg, hv_cfg } = self.goals.progress;
        [cfg(sb_cfg), self.goals.reached, cfg(hv_cfg)]
    }

    /// Returns whether the interface of a node's host is attached. `None` if that is not known, if
    /// another controller owns the node, or if hosts take no part in the network.
    #[must_use]
    pub fn has_host(&self, node: &NodeName) -> Option<bool> {
        let member = self.members.get(node)?;
        if !member.is_trusted || !member.spec.charge.is_ours() {
            return None;
        }
        let port = service::host_port(node.as_str());
        self.ports.requested(&port)?;
        Some(self.ports.holder(&port).is_some())
    }

    /// Returns the MTU of tunnels, in bytes. 0 until it is known.
    pub(crate) fn pod_mtu(&self) -> u16 {
        self.mtus.tunnel
    }

    /// Returns the number of compilations so far.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.compilations.generation
    }
}

#[cfg(test)]
mod tests;
