//! The events that change the [cluster](super)'s state, and the effects that follow from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{NodeUpdate, Update, Uplinks};
use weft_compiler::{NodeName, Ofport};
use weft_ovsdb::Operation;
use weft_schema::health_check::Endpoint;
use weft_schema::internal::encryption::Step;

use super::Link;
use crate::chassis::{Answer, Facts, Localnets, Offer, Readiness};
use crate::examination::{Hearing, Peers};
use crate::nodes::{NodeSpec, Nodes};
use crate::northbound::ParentChanges;
use crate::ports::ClaimChanges;

/// An event that changes the cluster's state.
#[derive(Debug)]
pub(crate) enum ClusterEvent {
    /// The northbound database has changed.
    Northbound(weft_ovsdb::Event),
    /// The transaction of [`ClusterEffect::Write`] ended, with an error's text if it failed. Its
    /// changes were reported before.
    Written(Result<(), String>),
    /// The list of nodes has changed.
    Nodes(Nodes),
    /// The complete set of other controllers' nodes that this one may soon take over.
    Inheritance(BTreeSet<NodeName>),
    /// The sessions with all nodes of this controller have to start again. Their flows stay
    /// compiled.
    Restart,
    /// An attempt to reach a node has begun, failed, or waits for its turn.
    Attempt(NodeName, Attempt),
    /// The session with a node's database has begun (`true`) or ended.
    Connected(NodeName, bool),
    /// A node's Open vSwitch database has changed. The facts have no claims.
    Facts(NodeName, Arc<Facts>, ClaimChanges),
    /// The networks for which a node's host passes ARP and neighbour discovery to its switch.
    Uplinks(NodeName, Option<Uplinks>),
    /// What a node offers to a cloud management system.
    Offer(NodeName, Offer),
    /// What a node's database shows about encryption.
    Readiness(NodeName, Readiness),
    /// The result of a node's encrypted probes.
    Hearing(NodeName, Hearing),
    /// Virtual ports, each with the parent on this node that announces it.
    VirtualParents(NodeName, Vec<(Uuid, Uuid)>),
    /// The `BFD` rows of all sessions that are up on a node.
    NextHopsUp(NodeName, BTreeSet<Uuid>),
    /// The nodes that run the sessions of these `BFD` rows, as a compilation has changed them.
    NextHopNodes(BTreeMap<Uuid, Option<Vec<NodeName>>>),
    /// A node's OpenFlow session came up or went down.
    Link(NodeName, Link),
    /// A node has acknowledged a generation.
    Acknowledged(NodeName, u64),
    /// The complete set of logical switch ports with flows that a node's switch refuses.
    Refused(NodeName, BTreeSet<Arc<str>>),
    /// Health checks on a node found endpoints online (`true`) or offline.
    Judged(NodeName, Vec<(Endpoint, bool)>),
    /// The compilation of [`ClusterEffect::Compile`] ended, with these changes for each node.
    Compiled(BTreeMap<NodeName, NodeUpdate>),
    /// The latest `nb_cfg` that the nodes of all other controllers have acknowledged.
    Others(i64),
    /// The northbound database is filled; see [`Cluster::hold`](super::Cluster::hold).
    Unhold,
    /// The time of [`Cluster::deadline`](super::Cluster::deadline) was reached.
    Tick,
}

/// An action that the caller must execute.
#[derive(Debug)]
pub(crate) enum ClusterEffect {
    /// Start the sessions of a node.
    Start(NodeName, NodeSpec),
    /// End the sessions of a node. Its flows stay.
    Stop(NodeName),
    /// Compile these inputs, and answer with [`ClusterEvent::Compiled`]. There is at most one
    /// compilation at a time.
    Compile(Vec<Update>),
    /// Send changes to a node, after flushing these conntrack zones. With a generation of `None`,
    /// hold the changes back until one follows.
    Deliver(NodeName, NodeUpdate, BTreeSet<Ofport>, Option<u64>),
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
    /// Execute a transaction on the northbound database, and answer with [`ClusterEvent::Written`].
    /// There is at most one at a time.
    Write(Vec<Operation>),
    /// Send encrypted probes to these nodes.
    Peers(Peers),
    /// Give a node its part in encryption. It precedes the answers of the same event: other
    /// controllers would take a node with installed ports and without a step for one with plain
    /// tunnels.
    Duty(Duty),
    /// Publish the changed parents of virtual ports.
    VirtualParents(ParentChanges),
}

/// A change of the attempts to reach a node. [`ClusterEvent::Link`] ends that of its
/// switch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Attempt {
    /// The node's sessions have started.
    Began,
    /// Its database cannot be reached or read.
    DatabaseFailed,
    /// Its switch answers, and waits for its turn to be read.
    SwitchQueued,
}

/// What the tasks of a node have to do for encryption.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Duty {
    pub(crate) node: NodeName,
    /// The step from plain to encrypted tunnels that the node records in its database. `None` while
    /// the node lacks its flows.
    pub(crate) step: Option<Step>,
    /// True if the node sends encrypted probes.
    pub(crate) probes: bool,
}
