//! Types and methods that only earlier programs use. Each is a view of the one that has replaced
//! it.
//!
//! See `cluster/generation.rs` for generations, `chassis.rs` for facts and answers, and `ports.rs`
//! for claims and terms.
//!
//! Must not: be on the path of `weft run`.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use weft_compiler::internal::{NodeUpdate, Update as CompilerUpdate};
use weft_compiler::{Input, NodeDelta, NodeName, Ofport};
use weft_inspect::{Query, Snapshot};
use weft_ovsdb::Operation;
use weft_schema::health_check::Endpoint;
use weft_schema::internal::RowUpdate;
use weft_schema::nb::Change;

use crate::chassis::{self, Answer, Chassis, Facts, Localnets};
use crate::cluster::identity::{Identities, ReportedIdentity};
use crate::cluster::{Cluster, ClusterEffect, ClusterEvent, Link, Now};
use crate::inspector::Inspector;
use crate::nodes::{ControllerTarget, NodeSpec, Nodes};
use crate::northbound::Northbound;
use crate::ports::{ClaimChanges, Decisions, Ports, Terms};
use crate::session::ledger::{ByKey, Keyed, Ledger};
use crate::session::{self, Session};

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

impl Cluster {
    /// Handles an event, and returns the actions to execute.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let event = match event {
            Event::Northbound(event) => ClusterEvent::Northbound(event),
            Event::Written(outcome) => ClusterEvent::Written(outcome),
            Event::Nodes(nodes) => ClusterEvent::Nodes(nodes),
            Event::Facts(node, facts) => {
                let mut facts = Arc::unwrap_or_clone(facts);
                let claims = ClaimChanges::All(std::mem::take(&mut facts.claims));
                ClusterEvent::Facts(node, Arc::new(facts), claims)
            }
            Event::Link(node, link) => ClusterEvent::Link(node, link),
            Event::Acknowledged(node, generation) => ClusterEvent::Acknowledged(node, generation),
            Event::Refused(node, ports) => ClusterEvent::Refused(node, ports),
            Event::Judged(node, endpoints) => ClusterEvent::Judged(node, endpoints),
            Event::Compiled(deltas) => {
                let update = |(node, delta)| {
                    (
                        node,
                        NodeUpdate {
                            delta,
                            ..NodeUpdate::default()
                        },
                    )
                };
                ClusterEvent::Compiled(deltas.into_iter().map(update).collect())
            }
            Event::Others(reached) => ClusterEvent::Others(reached),
            Event::Unhold => ClusterEvent::Unhold,
            Event::Tick => ClusterEvent::Tick,
        };
        let effects = self.step(event, now).into_iter();
        effects.filter_map(Effect::of).collect()
    }
}

impl Effect {
    /// `None` for the effects of features that the public API does not have.
    fn of(effect: ClusterEffect) -> Option<Effect> {
        Some(match effect {
            ClusterEffect::Start(node, spec) => Effect::Start(node, spec),
            ClusterEffect::Stop(node) => Effect::Stop(node),
            ClusterEffect::Compile(all) => {
                let inputs = all.into_iter().filter_map(CompilerUpdate::into_input);
                Effect::Compile(inputs.collect())
            }
            ClusterEffect::Deliver(node, update, zones, generation) => {
                Effect::Deliver(node, update.delta, zones, generation)
            }
            ClusterEffect::Answer(node, answers) => Effect::Answer(node, answers),
            ClusterEffect::Believe(node, is) => Effect::Believe(node, is),
            ClusterEffect::Localnets(node, localnets) => Effect::Localnets(node, localnets),
            ClusterEffect::Dial(node, bridge) => Effect::Dial(node, bridge),
            ClusterEffect::Write(operations) => Effect::Write(operations),
            _ => return None,
        })
    }
}

/// The effects of one message of the monitor.
#[derive(Debug, Default)]
pub struct Update {
    /// Changes for the compiler.
    pub changes: Vec<Change>,
    /// Changed ports with their terms. `None`: interfaces may not claim the port.
    pub terms: Vec<(Arc<str>, Option<Terms>)>,
    /// Changed ports with their parents. `None`: the port is not nested.
    pub nested: Vec<(Arc<str>, Option<Arc<str>>)>,
    /// Ports that may have another answer now.
    pub answers: BTreeSet<Arc<str>>,
    /// New problems with invalid rows.
    pub complaints: Vec<String>,
}

impl Chassis {
    /// Handles an event, and returns the actions to execute.
    pub fn handle(&mut self, event: chassis::Event, now: Instant) -> Vec<chassis::Effect> {
        let (effects, _) = self.handle_incrementally(event, now);
        effects
            .into_iter()
            .map(|it| self.with_all_claims(it))
            .collect()
    }
}

impl Ports {
    /// Evaluates everything that has changed since the last call.
    pub fn settle(&mut self) -> Decisions {
        let (bindings, refusals) = self.decide_changed();
        let bindings = bindings.into_iter();
        let bindings = bindings.map(|(port, it)| (port, it.map(Arc::unwrap_or_clone)));
        Decisions {
            bindings: bindings.collect(),
            refusals,
        }
    }
}

impl Session {
    /// Handles an event, and returns the actions to execute.
    pub fn handle(&mut self, event: session::Event, now: Instant) -> Vec<session::Effect> {
        self.step(event, now).effects
    }
}

impl Northbound {
    /// Applies a message of the monitor.
    pub fn apply(&mut self, event: weft_ovsdb::Event) -> Update {
        let outcome = self.apply_event(event);
        let changes = outcome.changes.into_iter();
        Update {
            changes: changes.filter_map(RowUpdate::into_change).collect(),
            terms: outcome.terms,
            nested: outcome.nested,
            answers: outcome.answers,
            complaints: outcome.complaints,
        }
    }

    /// Sets whether an endpoint is online. [`Northbound::write_back`] writes it.
    pub fn judge(&mut self, endpoint: Endpoint, is_online: bool) {
        self.set_endpoint(endpoint, is_online);
    }
}

impl Inspector {
    /// Returns what the controller knows about a query. A trace waits for the running compilation.
    /// `None` if the controller has ended.
    pub async fn ask(&self, query: Query) -> Option<Snapshot> {
        Some(self.facts(query).await?.into_snapshot())
    }
}

impl Identities {
    /// Renamed.
    #[deprecated(note = "renamed to report")]
    pub fn say(&mut self, node: &NodeName, said: ReportedIdentity) {
        self.report(node, said);
    }
}

impl<V: Keyed> Ledger<V>
where
    ByKey<V>: Borrow<V::Key>,
{
    /// Discards all refusals, because another switch may be connected now.
    pub fn forgive(&mut self) {
        self.discard_refusals();
    }
}

impl NodeSpec {
    /// Renamed.
    #[must_use]
    #[deprecated(note = "renamed to controller_target")]
    pub fn meeting(&self) -> Option<ControllerTarget> {
        self.controller_target()
    }
}
