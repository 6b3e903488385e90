//! The public interface of the compiler. [`apply_update`] records inputs, and
//! [`Compiler::compile`] returns what has to change on each node because of them.
//!
//! Each input sets a *cell*, a cached value of the incremental engine (`cells/cell.rs`). It may
//! also *emit* a member of a set, or a demand that keeps another cell computed. The engine then
//! compiles the affected *units*: pieces of the network, such as a port.

use std::collections::BTreeMap;
use std::sync::Arc;

use openflow_rs::EncodedKey;
use openflow_rs::internal::PackedFlow;
use uuid::Uuid;
use weft_schema::internal::encryption::Step;
use weft_schema::internal::settings::Blocked;
use weft_schema::internal::{RowUpdate, is_record_off};
use weft_schema::nb::support::Unserved;

use crate::cells::cell::{
    self, Assignments, Context, Emission, Engine, HolderChanges, Holding, Value,
};
use crate::diagnostic::Diagnostic;
use crate::input::Options;
use crate::legacy::flows::FrozenFlows;
use crate::network::node::NodeName;
use crate::network::topology;
use crate::output::compilation::change::{NodeChange, NodeUpdate};
use crate::output::compilation::nodes::Nodes;
use crate::output::compilation::unit::Unit;
use crate::output::compilation::{Compilation, CompiledFlow, NodeState, Statistics};
use crate::policy::reuse::Reuse;
use crate::trace::remote::{RemoteUnits, UnitsOfNode, Write};
use crate::update::{Update, by_namespace};

/// The incremental compiler. The same inputs give the same flows, in any order. There is one
/// exception: if two rows claim the same value, such as an address, [`Options::is_first_come`] lets
/// the earlier row keep it.
#[derive(Debug)]
pub struct Compiler {
    engine: Engine,
    /// The desired flows, groups and meters of each node that this controller owns.
    nodes: Nodes,
    /// Detects addresses that pass from one port to another.
    reuse: Reuse,
    /// Empty unless a user of the public API has asked for logical flows.
    pub(crate) frozen_flows: FrozenFlows,
    /// Has the nodes that traces have reached since the last compilation.
    remote_units: RemoteUnits,
}

impl Compiler {
    /// Creates a compiler of an empty network.
    #[must_use]
    pub fn new(options: Options) -> Compiler {
        let mut engine = Engine::new(Context::new(options));
        engine.demand(cell::CompiledUnit(Unit::Common).into());
        Compiler {
            engine,
            nodes: Nodes::default(),
            reuse: Reuse::default(),
            frozen_flows: FrozenFlows::default(),
            remote_units: RemoteUnits::default(),
        }
    }

    /// Returns the options that were passed to [`Compiler::new`].
    #[must_use]
    pub fn options(&self) -> Options {
        self.engine.program().options
    }

    /// Replaces the settings of a row that have no effect.
    fn set_unserved(&mut self, row: Uuid, name: &str, settings: Vec<Unserved>) {
        let (key, unserved) = topology::unserved_of(row, name, settings);
        if unserved.is_some() || self.engine.has_value(&key) {
            self.engine.set_input(key, unserved, topology::difference);
        }
    }

    /// Sets or removes an input cell. `emissions` are the relation members and demands that exist
    /// for as long as the cell has a value.
    fn set<C: Holding>(&mut self, cell: C, value: Option<C::Value>, emissions: Vec<Emission>) {
        let difference = |old: Option<&Value>, new: Option<&Value>| match (old, new) {
            (None, Some(_)) => (emissions, Vec::new()),
            (Some(_), None) => (Vec::new(), emissions),
            _ => (Vec::new(), Vec::new()),
        };
        let value = value.map(C::hold);
        self.engine.set_input(cell.into(), value, difference);
    }

    /// Computes the effect of all inputs since the last call. Returns the changes for each node.
    pub fn compile(&mut self) -> Compilation {
        let (compilation, changed) =
            self.compile_with(|change| Some(change.expanded()).filter(|it| !it.is_empty()));
        Compilation {
            changed,
            ..compilation
        }
    }

    /// Compiles, and converts the change of each affected node. Leaves out the nodes for which
    /// `convert` returns `None`. The compilation itself lists no node.
    fn compile_with<T>(
        &mut self,
        convert: fn(NodeChange) -> Option<T>,
    ) -> (Compilation, BTreeMap<NodeName, T>) {
        self.frozen_flows = FrozenFlows::default();
        self.remote_units = RemoteUnits::default();
        self.engine.run();
        self.engine.program_mut().units.settle();
        let proxied = std::mem::take(&mut self.engine.program_mut().proxied);
        self.reuse.compare(&self.engine, proxied);
        let engine = &mut self.engine;
        let mut changed = BTreeMap::new();
        self.nodes.update(engine, |node, change| {
            changed.extend(convert(change).map(|it| (node, it)));
        });
        let (diagnostics_added, diagnostics_removed) = engine.take_diagnostics();
        let cells_computed = engine.take_computed();
        let context = engine.program_mut();
        let statistics = Statistics {
            units_compiled: std::mem::take(&mut context.units_compiled),
            flows_encoded: std::mem::take(&mut context.flows_encoded),
            cells_computed,
        };
        let compilation = Compilation {
            changed: BTreeMap::new(),
            diagnostics_added,
            diagnostics_removed,
            statistics,
        };
        (compilation, changed)
    }

    /// Returns the flows, groups and meters that a node should have, as of the last compilation.
    /// `None` if the node is unknown, or another controller owns it.
    #[must_use]
    pub fn desired(&self, node: &NodeName) -> Option<&NodeState> {
        self.nodes.get(node)
    }

    /// All current diagnostics, sorted.
    pub fn diagnostics(&self) -> impl Iterator<Item = &Diagnostic> {
        self.engine.diagnostics()
    }

    /// Returns the unit that produced the flow which a node has under this key.
    pub(crate) fn contributor(&self, node: &NodeName, key: &EncodedKey) -> Option<Unit> {
        let flow = self.nodes.get(node)?.contribution(key)?;
        Some(self.engine.origin_of(flow))
    }

    /// Returns the units that only the owner of a node compiles. None for an own node.
    pub(crate) fn remote_units(&mut self, node: &NodeName, write: Write) -> &UnitsOfNode {
        self.remote_units.of(&mut self.engine, node, write)
    }

    pub(crate) fn engine_mut(&mut self) -> &mut Engine {
        &mut self.engine
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }
}

/// Like [`apply_update`] for each input, in an order that makes a large compilation faster.
pub fn apply_updates(compiler: &mut Compiler, updates: Vec<Update>) {
    // Before any other update drops the cells that tell which addresses a port has had.
    updates.iter().for_each(|it| observe(compiler, it));
    by_namespace(updates).for_each(|update| set_inputs(compiler, update));
}

/// Records an input. This is cheap, because all work is deferred to [`Compiler::compile`].
pub fn apply_update(compiler: &mut Compiler, update: Update) {
    observe(compiler, &update);
    set_inputs(compiler, update);
}

/// Remembers the addresses of a port before its row changes, or it leaves its node.
fn observe(Compiler { reuse, engine, .. }: &mut Compiler, update: &Update) {
    match update {
        Update::Nb(RowUpdate::LogicalSwitchPort(port, row)) => {
            reuse.observe(engine, *port);
            if row.is_none() {
                reuse.leave(engine, *port);
            }
        }
        Update::Binding(name, None) => {
            let ports = engine.all(cell::SwitchPortsNamed(name.clone()));
            ports.for_each(|port| reuse.leave(engine, *port));
        }
        _ => {}
    }
}

fn set_inputs(compiler: &mut Compiler, update: Update) {
    match update {
        Update::Nb(change) => {
            if let RowUpdate::NbGlobal(_, row) = &change {
                let is_set = row
                    .as_deref()
                    .is_some_and(topology::row::answers_bound_only);
                compiler.set(cell::AnswersBoundOnly, is_set.then_some(true), Vec::new());
                let is_off = row.as_deref().is_some_and(is_record_off);
                compiler.set(cell::RecordIsOff, is_off.then_some(true), Vec::new());
            }
            let name = change.name().unwrap_or_default();
            compiler.set_unserved(change.uuid(), name, change.unserved());
            let (key, value) = topology::change_of(change);
            compiler.engine.set_input(key, value, topology::difference);
        }
        Update::Node(name, node) => {
            compiler.nodes.observe(&name);
            let unit = Unit::Node(name.clone());
            let emissions = vec![
                Emission::member(cell::Nodes, name.clone()),
                Emission::demand(cell::CompiledUnit(unit)),
            ];
            compiler.set(cell::Node(name), node, emissions);
        }
        Update::SystemId(node, id) => {
            let key = cell::SystemId(node.clone()).into();
            let emissions = |value: Option<&Value>| {
                let id = value.and_then(cell::SystemId::held).cloned();
                Vec::from_iter(id.map(|id| Emission::member(cell::NodesWithId(id), node.clone())))
            };
            let id = id.map(cell::SystemId::hold);
            compiler
                .engine
                .set_input(key, id, |old, new| (emissions(new), emissions(old)));
        }
        Update::Kept(name, is_kept) => {
            compiler.nodes.observe(&name);
            compiler.set(cell::IsRemote(name), (!is_kept).then_some(true), Vec::new());
        }
        Update::Binding(port, binding) => {
            compiler.set(cell::Binding(port), binding, Vec::new());
        }
        Update::Plug(node, port, ofport) => {
            let plugged = cell::PluggedNodes(Arc::clone(&port));
            let emissions = vec![Emission::member(plugged, node.clone())];
            compiler.set(cell::Plug(node, port), ofport, emissions);
        }
        Update::Target(port, binding) => {
            compiler.set(cell::TargetBinding(port), binding, Vec::new());
        }
        Update::DeadNetworks(node, networks) => {
            let networks = (!networks.is_empty()).then(|| Arc::new(networks));
            compiler.set(cell::DeadNetworks(node), networks, Vec::new());
        }
        Update::TunnelMtu(mtu) => compiler.set(cell::TunnelMtu, mtu, Vec::new()),
        Update::Encryption(step) => {
            compiler.set(cell::EncryptionStep, Some(step), Vec::new());
            let sends = (step >= Step::Sending).then_some(true);
            compiler.set(cell::SendsEncrypted, sends, Vec::new());
        }
        Update::Uplinks(node, uplinks) => {
            let emissions = |value: Option<&Value>| {
                let Some(uplinks) = value.and_then(cell::Uplinks::held) else {
                    return Vec::new();
                };
                let network = |it| Emission::member(cell::ConnectedUplinks, it);
                let address = |it| Emission::member(cell::HostAddresses, it);
                let networks = uplinks.connected().map(network);
                Vec::from_iter(networks.chain(uplinks.own_addresses().map(address)))
            };
            let (key, value) = (cell::Uplinks(node).into(), uplinks.map(cell::Uplinks::hold));
            let engine = &mut compiler.engine;
            engine.set_input(key, value, |old, new| (emissions(new), emissions(old)));
        }
    }
}

/// Returns the number of the engine's cells, by their row in `cells/cell.rs`.
#[must_use]
pub fn cell_counts(compiler: &Compiler) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for key in compiler.engine.keys() {
        *counts.entry(cell::Key::NAMES[key.row()]).or_default() += 1;
    }
    counts
}

/// Returns whether the host of a node refuses a destination to pods, according to its set-up.
#[must_use]
pub fn host_blocks(compiler: &Compiler, node: &str, what: Blocked) -> bool {
    let uplinks = compiler.engine.get(cell::Uplinks(node.into()));
    uplinks.is_some_and(|it| it.blocks(what))
}

/// Returns the changes since the last call that are no flows, such as the nodes that may hold an
/// address, and the BFD ports that watch them (`edge/holder.rs`).
pub fn take_holder_changes(compiler: &mut Compiler) -> HolderChanges {
    std::mem::take(&mut compiler.engine.program_mut().holders)
}

/// Returns the keys of datapaths and ports, and the nodes of routers and external ports, that have
/// changed since the last call. The compiler records none before the first call.
pub fn take_assignments(compiler: &mut Compiler) -> Assignments {
    let assignments = &mut compiler.engine.program_mut().assignments;
    std::mem::take(assignments.get_or_insert_default())
}

/// Like [`Compiler::compile`], for sessions. The nodes are not in the compilation, but in the map.
pub fn compile_updates(compiler: &mut Compiler) -> (Compilation, BTreeMap<NodeName, NodeUpdate>) {
    let (compilation, mut updates) = compiler.compile_with(NodeChange::update);
    let is_ours = |node: &NodeName| compiler.nodes.get(node).is_some();
    let (flushes, addresses) = compiler.reuse.take();
    for (node, flushes) in flushes.into_iter().filter(|it| is_ours(&it.0)) {
        updates.entry(node).or_default().inherited = flushes;
    }
    for (node, addresses) in addresses.into_iter().filter(|it| is_ours(&it.0)) {
        updates.entry(node).or_default().reused = addresses;
    }
    (compilation, updates)
}

/// Returns everything that a node should have, as the update of an empty switch.
#[must_use]
pub fn whole_update(state: &NodeState) -> NodeUpdate {
    state.whole()
}

/// Returns the message that adds a flow. Unlike [`CompiledFlow::add`], this takes no memory.
#[must_use]
pub fn packed(flow: &CompiledFlow) -> &PackedFlow {
    &flow.packed
}

/// Returns whether a meter is one of QoS.
#[must_use]
pub const fn is_bandwidth_meter(id: u32) -> bool {
    id > crate::pipeline::meter::BANDWIDTHS
}

/// Encodes a meter of QoS, with a rate in kilobits per second and a burst in kilobits.
#[must_use]
pub fn bandwidth_meter(id: u32, rate: u32, burst: u32) -> Option<crate::CompiledMeter> {
    crate::CompiledMeter::new(crate::pipeline::meter::Bandwidth { rate, burst }.meter(id))
}
