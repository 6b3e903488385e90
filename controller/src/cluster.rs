//! The state of all nodes, ports and generations. It makes every decision that affects more than
//! one node.
//!
//! ```text
//!  NB rows ───────▶ northbound ─┐                              ┌─▶ compile(inputs) ─▶ deltas ─▶ node sessions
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
//! - If several controllers share the nodes, each configures the nodes that it keeps, and reads the
//!   databases of the others.
//! - An event about a port or a node visits no other node, unless it changes something there.
//! - An unreachable node keeps its ports, because its switch continues to forward. If it was
//!   unreachable when the controller started, its ports are derived from the northbound database.
//!
//! Must not: do IO, read the clock, or wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use weft_compiler::internal::ExtraInput;
use weft_compiler::{Input, NodeDelta, NodeName, Ofport};
use weft_ovsdb::Operation;
use weft_schema::health_check::Endpoint;
use weft_schema::service;

use crate::chassis::{Answer, Facts, Localnets};
use crate::nodes::{NodeSpec, Nodes};
use crate::northbound::{Northbound, Progress, Stamp};
use crate::ports::{ClaimChanges, Ports, Refusal};
use crate::turn::Turn;
use crate::visits::CountedMap;

use answers::{DirectMtu, Underlay};
use bound_ports::BoundPorts;
use encryption::Encryption;
use generation::Goal;
use identity::Identities;
use localports::Localports;
use member::Member;
use memory::Memory;
use nested::Nested;
use next_hops::NextHops;
use tally::Tally;
use up::Unclaimed;
use zones::Zones;

pub(crate) use pending::Attempt;
pub(crate) use presence::Presence;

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
mod tally;
mod up;
mod uplinks;
mod writing;
mod zones;

/// An event that changes the cluster's state.
#[derive(Debug)]
pub enum Event {
    /// The northbound database has changed.
    Northbound(weft_ovsdb::Event),
    /// The transaction of [`Effect::Write`] ended, with an error's text if it failed. Its changes
    /// were reported before.
    Written(Result<(), String>),
    /// The list of nodes has changed.
    Nodes(Nodes),
    /// A node's Open vSwitch database has changed.
    Facts(NodeName, Arc<Facts>),
    /// A node's OpenFlow session came up or went down.
    Link(NodeName, Link),
    /// A node has acknowledged a generation.
    Acknowledged(NodeName, u64),
    /// The complete set of logical switch ports with flows that a node's switch refuses.
    Refused(NodeName, BTreeSet<Arc<str>>),
    /// Health checks on a node found endpoints online (`true`) or offline.
    Judged(NodeName, Vec<(Endpoint, bool)>),
    /// The compilation of [`Effect::Compile`] ended, with these changes for each node.
    Compiled(BTreeMap<NodeName, NodeDelta>),
    /// The latest `nb_cfg` that the nodes of all other controllers have acknowledged.
    Others(i64),
    /// The northbound database is filled; see [`Cluster::hold`].
    Unhold,
    /// The time of [`Cluster::deadline`] was reached.
    Tick,
}

/// The current time, of both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Monotonic time, for deadlines.
    pub instant: Instant,
    /// Milliseconds since the Unix epoch, for columns of databases.
    pub epoch_ms: u64,
}

/// An action that the caller must execute.
#[derive(Debug)]
pub enum Effect {
    /// Start the sessions of a node.
    Start(NodeName, NodeSpec),
    /// End the sessions of a node. Its flows stay.
    Stop(NodeName),
    /// Compile these inputs, and answer with [`Event::Compiled`]. There is at most one compilation
    /// at a time.
    Compile(Vec<Input>),
    /// Send changes to a node, after flushing these conntrack zones. With a generation of `None`,
    /// hold the changes back until one follows.
    Deliver(NodeName, NodeDelta, BTreeSet<Ofport>, Option<u64>),
    /// Write these answers to a node's interfaces. `None`: stop writing to the interface, which
    /// keeps its last values.
    Answer(NodeName, Vec<(Uuid, Option<Answer>)>),
    /// Start or stop writing to a node's database. Nothing is written while a node's identity is in
    /// doubt.
    Believe(NodeName, bool),
    /// Send the list of all localnet ports to a node.
    Localnets(NodeName, Arc<Localnets>),
    /// Connect to a node's bridge of this name at once, because it was just created.
    Dial(NodeName, String),
    /// Execute a transaction on the northbound database, and answer with [`Event::Written`]. There
    /// is at most one at a time.
    Write(Vec<Operation>),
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
    ports: Ports,
    members: CountedMap<NodeName, Member>,
    /// Nodes of this controller that have not acknowledged their last generation, or have got none.
    behind: BTreeSet<NodeName>,
    /// Those of them that have got none. Each compilation looks at these, but not at the others,
    /// which may be thousands while switches are filled.
    unserved: BTreeSet<NodeName>,
    /// Nodes that have never reported.
    unreported: BTreeSet<NodeName>,
    /// The `expected_by` of all members.
    expected: Tally<Instant>,
    /// The `underlay` of all members.
    underlays: Tally<Underlay>,
    /// The list of localnet ports that was last sent.
    localnets: Option<Arc<Localnets>>,
    /// Nodes that have not got that list since their sessions started.
    without_localnets: BTreeSet<NodeName>,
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
    inputs: Vec<Input>,
    /// Further inputs. [`Cluster::take_extra_inputs`] adds them to a compilation.
    extra_inputs: Vec<ExtraInput>,
    /// True if a compilation is needed even without inputs.
    recompile: bool,
    compiling: bool,
    writing: Turn,
    /// Error of the last write-back, while it has to be repeated.
    write_error: Option<String>,
    generation: u64,
    /// True once the northbound database was read.
    nb_known: bool,
    /// See [`Cluster::hold`].
    held: bool,
    /// True once the northbound database has its contents: it has contained a network, a client has
    /// set `nb_cfg`, or [`Event::Unhold`] has arrived.
    is_filled: bool,
    /// False while the first compilation waits for nodes that have not reported yet.
    has_stopped_waiting: bool,
    mtu: u16,
    /// `None` unless a router uses the direct path.
    direct: Option<DirectMtu>,
    progress: Progress,
    /// The `nb_cfg` of the running compilation.
    compiling_cfg: Option<i64>,
    /// The `nb_cfg` that nodes are acknowledging.
    reaching: Option<Goal>,
    /// The latest `nb_cfg`, which follows it.
    next_goal: Option<Goal>,
    /// True if this controller has taken over nodes since the last goal.
    is_goal_due: bool,
    /// The latest `nb_cfg` that all nodes of this controller have acknowledged.
    reached: Option<i64>,
    /// The latest one that the nodes of all other controllers have acknowledged. `None` or
    /// `i64::MAX` if there is no other controller.
    others: Option<i64>,
    /// Ports with new rows, in which `up` may be wrong.
    unsettled: BTreeSet<Arc<str>>,
    unclaimed: Unclaimed,
    /// Ports with answers that may have changed.
    stale_answers: BTreeSet<Arc<str>>,
    /// Interfaces that have lost their port, and get no more answers.
    retracted: Vec<(NodeName, Uuid)>,
    /// Ports on nodes of other controllers that may be installed now, or no longer.
    reported: BTreeSet<Arc<str>>,
}

impl Cluster {
    /// Prevents compilations until [`Event::Unhold`], because the northbound database is still
    /// being filled.
    pub fn hold(&mut self) {
        self.held = true;
    }

    /// Handles an event, and returns the actions to execute.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        match event {
            Event::Northbound(event) => {
                self.northbound_spoke(event);
                self.northbound
                    .stamp_nb_cfg(generation::signed(now.epoch_ms));
            }
            Event::Written(outcome) => self.written(outcome, now.instant),
            Event::Nodes(nodes) => self.set_nodes(nodes, now.instant, &mut effects),
            Event::Facts(node, facts) => {
                let mut facts = Arc::unwrap_or_clone(facts);
                let claims = ClaimChanges::All(std::mem::take(&mut facts.claims));
                return self.handle_report(&node, Arc::new(facts), claims, now);
            }
            Event::Link(node, link) => {
                if let Some(member) = self.members.get_mut(&node) {
                    member.link = link;
                    member.attempts.switch = false;
                    if link == Link::Up {
                        self.expected.set(&mut member.expected_by, None);
                        self.next_hops.connected(&node, now.instant);
                    }
                }
                self.encryption.touch(&node);
            }
            Event::Acknowledged(node, generation) => {
                if let Some(member) = self.members.get_mut(&node) {
                    member.acknowledged = member.acknowledged.max(generation);
                }
                self.note_progress(&node);
                self.encryption.touch(&node);
                self.install_ports(&node, now.epoch_ms);
            }
            Event::Refused(node, ports) => self.set_refused(&node, ports, now.epoch_ms),
            Event::Judged(node, endpoints) => self.set_endpoints(&node, endpoints),
            Event::Compiled(deltas) => self.compiled(deltas, now, &mut effects),
            Event::Unhold => {
                self.held = false;
                self.is_filled = true;
            }
            Event::Others(reached) => self.others = Some(reached),
            Event::Tick => {}
        }
        self.proceed(now, effects)
    }

    /// Like [`Event::Facts`], with the claims beside the facts.
    pub(crate) fn handle_report(
        &mut self,
        node: &NodeName,
        facts: Arc<Facts>,
        claims: ClaimChanges,
        now: Now,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.set_claims(node, claims);
        self.set_facts(node, facts, now.instant, &mut effects);
        self.proceed(now, effects)
    }

    /// Returns the further inputs for an [`Effect::Compile`].
    pub(crate) fn take_extra_inputs(&mut self) -> Vec<ExtraInput> {
        std::mem::take(&mut self.extra_inputs)
    }

    /// Adds the actions that are due after any event.
    fn proceed(&mut self, now: Now, mut effects: Vec<Effect>) -> Vec<Effect> {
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
        effects
    }

    /// Returns the time for the next [`Event::Tick`], if one is needed.
    #[must_use]
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        let is_anybody_awaited = !self.has_stopped_waiting || self.reaching.is_some();
        let expected = self
            .expected
            .first_above(now)
            .filter(|_| is_anybody_awaited);
        // Past deadlines were handled by an earlier event.
        let writing = self.writing.free_at().into_iter();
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
        !self.compiling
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
        let Progress { sb_cfg, hv_cfg } = self.progress;
        [cfg(sb_cfg), self.reached, cfg(hv_cfg)]
    }

    /// Returns whether the interface of a node's host is attached. `None` if that is not known, if
    /// another controller keeps the node, or if hosts take no part in the network.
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
        self.mtu
    }

    /// Returns the number of compilations so far.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

#[cfg(test)]
mod tests;
