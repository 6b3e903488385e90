//! Results of the compiler: the flows, groups and meters that each node should have, and what has
//! changed since the last compilation.
//!
//! A flow is encoded once, and all nodes that have it share the encoded bytes. Flows that many
//! nodes have are also listed once, in a layer (`compilation/layers.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use once_cell::race::OnceBox;
use openflow_rs::internal::{PackedFlow, check_bundled_length};
use openflow_rs::{
    Action, BundleAdd, CtFlush, EncodeError, EncodedKey, Flow, Group, Message, Meter, MeterCommand,
    MeterMod,
};

use crate::diagnostic::Diagnostic;
use crate::engine::CellId;
use crate::network::node::NodeName;
use crate::pipeline::meter;

mod apply;
pub(crate) mod builder;
pub(crate) mod change;
pub(crate) mod digest;
pub(crate) mod generation;
pub(crate) mod layer;
mod layers;
mod node_state;
pub(crate) mod nodes;
pub(crate) mod shared_map;
pub(crate) mod unit;

pub(crate) use node_state::MAX_PARTS;
pub use node_state::NodeState;

/// An encoded flow. It contains little else, because there are very many.
#[derive(Debug)]
pub struct CompiledFlow {
    pub(crate) packed: PackedFlow,
    /// Empty unless a user of the public API has called [`CompiledFlow::add`].
    message: OnceBox<Bytes>,
}

// With the counts of its `Arc`, a flow fills one line of the cache.
const _: () = assert!(size_of::<CompiledFlow>() <= 48);

impl PartialEq for CompiledFlow {
    fn eq(&self, other: &CompiledFlow) -> bool {
        self.packed == other.packed
    }
}

impl Eq for CompiledFlow {}

impl CompiledFlow {
    /// Encodes a flow.
    ///
    /// # Errors
    /// Those of [`Flow::add`].
    pub fn new(flow: Flow) -> Result<CompiledFlow, EncodeError> {
        Ok(CompiledFlow::of(PackedFlow::alone(flow)?, None))
    }

    /// Wraps an encoded flow, and notes its [origin](CompiledFlow::origin).
    pub(crate) fn of(packed: PackedFlow, origin: Option<CellId>) -> CompiledFlow {
        CompiledFlow {
            packed: packed.tagged(origin.map_or(0, |it| it + 1)),
            message: OnceBox::new(),
        }
    }

    /// Returns the cell of the unit that has compiled the flow. `None` if no unit has.
    pub(crate) fn origin(&self) -> Option<CellId> {
        self.packed.tag().checked_sub(1)
    }

    /// Identifies the flow in a switch.
    #[must_use]
    pub fn key(&self) -> &EncodedKey {
        self.packed.key()
    }

    /// A complete OFPT_FLOW_MOD that adds or replaces the flow, with transaction ID 0.
    #[must_use]
    pub fn add(&self) -> &Bytes {
        let unpack = || Box::new(self.packed.to_bytes());
        (self.packed.whole()).unwrap_or_else(|| self.message.get_or_init(unpack))
    }

    /// Number of the meter that the flow uses. `None` if it uses none.
    #[must_use]
    pub fn meter(&self) -> Option<u32> {
        self.packed.traits().meter
    }

    /// Returns whether the flow can create connections in connection tracking. These keep their
    /// translation until they end.
    #[must_use]
    pub fn translates(&self) -> bool {
        self.packed.traits().translates
    }

    /// Returns whether the flow has only `conjunction` actions: it is a part of conjunctive
    /// matches.
    #[must_use]
    pub fn is_conjunctive(&self) -> bool {
        self.packed.traits().is_conjunctive
    }

    /// Returns whether the flow may be in a layer. Two kinds may not, because a node looks for them
    /// only in its own flows: conjunctive flows, which it combines, and ACLs, which it hashes
    /// (`compilation/generation.rs`).
    pub(crate) fn is_shareable(&self) -> bool {
        let fits = check_bundled_length(self.packed.length()).is_ok();
        fits && !self.is_conjunctive() && !generation::counts(self)
    }

    /// Decodes the flow, in the same canonical form as the flows of a dump.
    #[must_use]
    pub fn flow(&self) -> Flow {
        self.packed.flow()
    }
}

/// An encoded group. It contains little else, because a group that floods has a bucket for every
/// other node.
#[derive(PartialEq, Eq, Debug)]
pub struct CompiledGroup {
    /// Number of the group.
    pub id: u32,
    add: Bytes,
    uses_groups: bool,
    /// Connections that have to end when their endpoint leaves the group's buckets. `None` if
    /// connections may outlive their endpoint.
    pub connections: Option<Box<CtFlush>>,
}

impl CompiledGroup {
    /// Encodes a group.
    ///
    /// # Errors
    /// Those of [`Group::add`].
    pub fn new(group: Group) -> Result<CompiledGroup, EncodeError> {
        let group = group.canonical();
        let mut actions = group.buckets.iter().flat_map(|bucket| &bucket.actions);
        Ok(CompiledGroup {
            id: group.id,
            uses_groups: actions.any(|action| matches!(action, Action::Group(_))),
            // Copied, because the encoder's buffer has spare capacity.
            add: Bytes::copy_from_slice(&group.add()?),
            connections: None,
        })
    }

    /// Sets the connections that have to end with their endpoint.
    #[must_use]
    pub fn with_connections(self, connections: Option<CtFlush>) -> CompiledGroup {
        CompiledGroup {
            connections: connections.map(Box::new),
            ..self
        }
    }

    /// A complete OFPT_GROUP_MOD that adds the group, with transaction ID 0.
    #[must_use]
    pub fn add(&self) -> &Bytes {
        &self.add
    }

    /// Returns a complete OFPT_GROUP_MOD that replaces a group of the same number, with transaction
    /// ID 0.
    ///
    /// # Errors
    /// None in practice: the message is as long as the one that adds the group.
    pub fn modify(&self) -> Result<Bytes, EncodeError> {
        self.group().modify()
    }

    /// Returns whether the group may be in a layer, which is sent in no particular order.
    pub(crate) fn is_shareable(&self) -> bool {
        !self.uses_groups && BundleAdd::check_length(&self.add).is_ok()
    }

    /// Decodes the group, in the same canonical form as the groups of a dump.
    #[must_use]
    pub fn group(&self) -> Group {
        match Message::decode(&self.add) {
            Ok((_, Message::GroupMod(message))) => message.group.canonical(),
            other => unreachable!("the bytes are an encoded group, not {other:?}"),
        }
    }
}

/// An encoded meter.
#[derive(PartialEq, Eq, Debug)]
pub struct CompiledMeter {
    /// The meter, in the same canonical form as the meters of a dump.
    pub meter: Meter,
    /// A complete OFPT_METER_MOD that adds the meter, with transaction ID 0.
    pub add: Bytes,
    /// A complete OFPT_METER_MOD that replaces a meter of the same number, with transaction ID 0.
    pub modify: Bytes,
}

impl CompiledMeter {
    /// Encodes the meter with this number (see [`crate::pipeline::meter`]). Returns `None` if there
    /// is none.
    #[must_use]
    pub fn numbered(id: u32) -> Option<CompiledMeter> {
        CompiledMeter::new(meter::meter(id)?)
    }

    pub(crate) fn new(meter: Meter) -> Option<CompiledMeter> {
        let message = |command| {
            let meter = meter.clone();
            let message = Message::MeterMod(MeterMod { command, meter }).encode(0);
            // Copied, because the encoder's buffer has spare capacity.
            Some(Bytes::copy_from_slice(&message.ok()?))
        };
        Some(CompiledMeter {
            add: message(MeterCommand::Add)?,
            modify: message(MeterCommand::Modify)?,
            meter,
        })
    }
}

/// A change to one flow of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FlowChange {
    /// The flow is new, or its actions or cookie have changed.
    Put(Arc<CompiledFlow>),
    /// The flow with this key is removed.
    Remove(EncodedKey),
}

/// A change to one group of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GroupChange {
    /// The group is new, or its buckets have changed.
    Put(Arc<CompiledGroup>),
    /// The group with this number is removed.
    Remove(u32),
}

/// A change to one meter of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MeterChange {
    /// The meter is new, or its rate has changed.
    Put(Arc<CompiledMeter>),
    /// The meter with this number is removed.
    Remove(u32),
}

/// Changes to what a node should have.
///
/// Flows and groups are applied in one bundle: new groups before the flows, removed groups after
/// them. Bundles cannot contain meters, so new meters are added before the bundle, and unused ones
/// are removed after it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeDelta {
    /// Flows, sorted by key.
    pub flows: Vec<FlowChange>,
    /// Groups, sorted by number.
    pub groups: Vec<GroupChange>,
    /// Meters, sorted by number.
    pub meters: Vec<MeterChange>,
}

impl NodeDelta {
    /// Returns whether nothing has changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.flows.is_empty() && self.groups.is_empty() && self.meters.is_empty()
    }
}

/// The amount of work in a compilation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// Units that were compiled: pieces of the network, such as a port.
    pub units_compiled: usize,
    /// OpenFlow flows that were encoded.
    pub flows_encoded: usize,
    /// Values of any kind that were computed.
    pub cells_computed: usize,
}

/// The result of one call of [`Compiler::compile`](crate::Compiler::compile).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Compilation {
    /// Nodes with changes. Removed nodes are not included.
    pub changed: BTreeMap<NodeName, NodeDelta>,
    /// New problems.
    pub diagnostics_added: Vec<Diagnostic>,
    /// Resolved problems.
    pub diagnostics_removed: Vec<Diagnostic>,
    /// The amount of work.
    pub statistics: Statistics,
}
