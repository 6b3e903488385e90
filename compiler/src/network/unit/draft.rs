//! [`Draft`] collects the flows and groups of a unit, and then lowers and encodes them.
//!
//! A unit writes each logical flow once, with a *scope* that names the nodes which need it. Most
//! flows lower to the same OpenFlow on all of these nodes. A flow that sends a packet towards one
//! node does not. The unit marks it with a [`Target`], and this file creates two variants:
//!
//! | action | on the target node | on the other nodes of the scope |
//! | --- | --- | --- |
//! | `output` | continues in the output table | sends into the tunnel |
//! | `forward` | continues in the router's egress pipeline | sends into the tunnel |
//! | sets `outport` | unchanged | also sets the tunnel's destination, for a later `output` |
//!
//! The file also has the builders and look-ups that units share for physical flows, which are
//! written directly in OpenFlow.

use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, CtFlush, Field, Flow, Group, PortNo, Subfield};
use weft_expr::{Action, Expr, NatSide, Pipeline};

use super::tunnel_entry::measured;
use crate::cells::cell::{self, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::node::NodeName;
use crate::network::topology::residence::{homes, residence, zone_of};
use crate::output::compilation::CompiledGroup;
use crate::output::compilation::builder::UnitBuilder;
use crate::output::compilation::unit::CompiledUnit;
use crate::output::directive::Directive;
use crate::output::logical_flow::{Datapath, DatapathRef, LogicalFlow, Names, Owner, Scope};
use crate::output::lowering;
use crate::output::physical::{forget_ingress_port, set_tunnel};
use crate::pipeline::stage::Stage;
use crate::pipeline::{
    DatapathKey, DatapathKind, ELSEWHERE, FLOOD, GroupId, HOLDER, PortKey, TUNNEL_OFPORT, TableId,
    UNKNOWN, priority, register, zone,
};
use crate::tunnel::encryption;

/// The flows and groups of a unit while it is compiled.
#[derive(Default)]
pub(crate) struct Draft {
    owner: Option<Owner>,
    flows: Vec<(LogicalFlow, Target)>,
    /// Logical flows that are not lowered. They describe physical flows for listings and traces.
    described: Vec<LogicalFlow>,
    physical: Vec<(Scope, Flow)>,
    groups: Vec<(Scope, Group, Option<CtFlush>)>,
    directives: Vec<(Scope, Arc<Directive>)>,
    /// Name of the owner's row, for diagnostics.
    name: String,
}

/// A logical flow to add to a [`Draft`].
pub(crate) struct NewFlow<'a> {
    pub(crate) datapath: Datapath,
    pub(crate) stage: Stage,
    /// The flow with the highest priority applies.
    pub(crate) priority: u16,
    pub(crate) matches: Expr,
    pub(crate) actions: Vec<Action>,
    /// The nodes that need it.
    pub(crate) scope: &'a Scope,
}

/// The destination of a flow's actions, where lowering needs to know it.
pub(crate) enum Target {
    /// No target: the flow is the same on every node.
    Any,
    /// The last action is `output`, to a port that is on the given node.
    OutputTo(NodeName),
    /// The last action is `forward`, to the given node.
    ForwardTo(NodeName),
    /// The actions set `outport` to a port that is on the given node. A later flow outputs the
    /// packet.
    FoundOn(NodeName),
    /// The last action is `ct_lb_mark(backends=…)`, which chooses from this group.
    Group(GroupId),
    /// The actions only describe a reply that the controller builds. The switch runs these instead.
    Controller(Vec<OfAction>),
    /// The switch runs these actions first. Logical flows cannot express them.
    After(Vec<OfAction>),
    /// The flow is not lowered: see [`Draft::stand_in`].
    Nothing,
}

impl Draft {
    /// Sets the row that owns the flows which are added from now on. Diagnostics and traces name
    /// it.
    pub(crate) fn own(&mut self, table: &'static str, uuid: uuid::Uuid, name: &str) {
        self.owner = Some(Owner { table, uuid });
        name.clone_into(&mut self.name);
    }

    /// Adds a logical flow that is the same on every node.
    pub(crate) fn add(&mut self, flow: NewFlow<'_>) {
        self.add_to(flow, Target::Any);
    }

    /// Returns a function that adds flows (stage, priority, match, actions) of one datapath, all
    /// with the same scope.
    pub(crate) fn flows<'a>(
        &'a mut self,
        datapath: Datapath,
        scope: &'a Scope,
    ) -> impl FnMut(Stage, u16, Expr, Vec<Action>) + 'a {
        move |stage, priority, matches, actions| {
            self.add(NewFlow {
                datapath,
                stage,
                priority,
                matches,
                actions,
                scope,
            });
        }
    }

    /// Adds a logical flow with a target.
    pub(crate) fn add_to(&mut self, flow: NewFlow<'_>, target: Target) {
        let flow = LogicalFlow {
            datapath: flow.datapath,
            stage: flow.stage,
            priority: flow.priority,
            matches: flow.matches,
            actions: flow.actions,
            scope: flow.scope.clone(),
            owner: self.owner,
        };
        self.flows.push((flow, target));
    }

    /// Adds a logical flow for listings and traces only. The caller adds physical flows that
    /// implement it.
    pub(crate) fn describe(&mut self, flow: LogicalFlow) {
        self.described.push(flow);
    }

    /// Like [`Draft::describe`], for a flow that the traces of a controller have to find too.
    pub(crate) fn stand_in(
        &mut self,
        scope: &Scope,
        (datapath, stage, priority): (Datapath, Stage, u16),
        matches: Expr,
        actions: Vec<Action>,
    ) {
        let flow = NewFlow {
            datapath,
            stage,
            priority,
            matches,
            actions,
            scope,
        };
        self.add_to(flow, Target::Nothing);
    }

    /// Lowers logical actions for use in a physical flow, as if they ran in `stage` of any switch.
    pub(crate) fn actions(
        &self,
        reader: &mut Reader<'_>,
        stage: Stage,
        actions: &[Action],
    ) -> Vec<OfAction> {
        let flow = LogicalFlow {
            datapath: Datapath::Every(DatapathKind::Switch),
            stage,
            priority: priority::DEFAULT,
            matches: Expr::True,
            actions: actions.to_vec(),
            scope: Scope::Everywhere,
            owner: self.owner,
        };
        let names = &mut ReaderNames(reader, &Target::Any, &mut Recent::default());
        // If lowering fails, the empty list of actions drops the packet.
        lowering::lower_actions(&flow, names).unwrap_or_default()
    }

    /// Adds a flow of a physical table.
    pub(crate) fn physical(&mut self, scope: &Scope, flow: Flow) {
        self.physical.push((scope.clone(), flow));
    }

    /// Like [`Draft::flows`], for physical flows (table, priority, match, actions).
    pub(crate) fn physical_flows<'a>(
        &'a mut self,
        scope: &'a Scope,
    ) -> impl FnMut(TableId, u16, openflow_rs::Match, Vec<OfAction>) + 'a {
        move |table, priority, matches, actions| {
            self.physical(scope, physical_flow(table, priority, matches, actions));
        }
    }

    /// Adds a directive for the sessions of these nodes.
    pub(crate) fn directive(&mut self, scope: &Scope, directive: Directive) {
        self.directives.push((scope.clone(), Arc::new(directive)));
    }

    /// Adds a group.
    pub(crate) fn group(&mut self, scope: &Scope, group: Group) {
        self.groups.push((scope.clone(), group, None));
    }

    /// Adds a select group of a load balancer. `connections` matches the tracked connections that
    /// have to be flushed when their endpoint leaves the group.
    pub(crate) fn balancer_group(
        &mut self,
        scope: &Scope,
        group: Group,
        connections: Option<CtFlush>,
    ) {
        self.groups.push((scope.clone(), group, connections));
    }

    /// Returns the logical flows without lowering them, and discards everything else.
    pub(super) fn into_logical(self, reader: &mut Reader<'_>) -> Vec<LogicalFlow> {
        let flows = self.flows.into_iter().map(|(mut flow, _)| {
            confine(reader, &mut flow);
            flow
        });
        flows.chain(self.described).collect()
    }

    /// Lowers and encodes everything. `None` if there are no flows and groups.
    pub(super) fn finish(self, reader: &mut Reader<'_>) -> Option<CompiledUnit> {
        let old = reader.before::<cell::CompiledUnit>();
        let expected = self.flows.len() + self.physical.len();
        let mut finish = Finish {
            owner: self.owner,
            name: self.name,
            builder: UnitBuilder::new(reader.id(), old.map(|it| &it.parts), expected),
            logical: Vec::new(),
            has_remote_flows: false,
            recent: Recent::default(),
        };
        let index = &mut reader.program_mut().units;
        let keys = index.keys_of(self.flows.iter().map(|(flow, _)| flow));
        for (flow, target) in self.flows {
            finish.logical(reader, flow, &target);
        }
        if reader.options().keeps_logical_flows {
            finish.logical.extend(self.described);
        }
        for (scope, flow) in self.physical {
            finish.flow(reader, &scope, flow);
        }
        for (scope, group, connections) in self.groups {
            finish.group(reader, &scope, group, connections);
        }
        for (scope, directive) in self.directives {
            if !finish.skips(reader, &scope) {
                finish.builder.directive(&scope, directive);
            }
        }
        let is_known = |node: &NodeName| reader.read(cell::Node(node.clone())).is_some();
        let (parts, encoded) = finish.builder.finish(is_known);
        reader.count_encoded(encoded);
        let unit = CompiledUnit {
            logical: finish.logical.into(),
            trace_keys: keys.as_slice().into(),
            parts,
        };
        let is_empty = unit.parts.entries().next().is_none() && unit.logical.is_empty();
        // Traces follow packets to remote nodes too, and find only units that exist.
        (!is_empty || finish.has_remote_flows).then_some(unit)
    }
}

/// If a flow belongs to a router that runs on only one node, narrows its scope to that node.
fn confine(reader: &mut Reader<'_>, flow: &mut LogicalFlow) {
    if let Datapath::One(datapath) = &flow.datapath
        && datapath.kind == DatapathKind::Router
        && !matches!(flow.scope, Scope::At(_))
        && let Some(node) = residence(reader, datapath.uuid)
    {
        flow.scope = Scope::At(node);
    }
}

/// The state of lowering and encoding one draft.
struct Finish<'a> {
    owner: Option<Owner>,
    name: String,
    builder: UnitBuilder<'a>,
    logical: Vec<LogicalFlow>,
    /// True if flows were left out, because only a node of another controller needs them.
    has_remote_flows: bool,
    recent: Recent,
}

/// The last answers of the reader. Most flows of a unit name the same node, switch and port.
#[derive(Default)]
struct Recent {
    is_remote: Option<(NodeName, bool)>,
    datapath: Option<(uuid::Uuid, Option<DatapathKey>)>,
    port: Option<(DatapathRef, Arc<str>, Option<PortKey>)>,
}

impl Finish<'_> {
    /// Lowers a logical flow, and adds its variants for the target node and for the other nodes.
    fn logical(&mut self, reader: &mut Reader<'_>, mut flow: LogicalFlow, target: &Target) {
        confine(reader, &mut flow);
        let is_shown = reader.options().keeps_logical_flows;
        let stays_in_scope = match target {
            Target::Nothing => return self.logical.extend(is_shown.then_some(flow)),
            Target::Any | Target::Group(_) | Target::Controller(_) | Target::After(_) => true,
            Target::OutputTo(node) | Target::ForwardTo(node) | Target::FoundOn(node) => {
                matches!(&flow.scope, Scope::At(only) if only == node)
            }
        };
        if stays_in_scope && !is_shown && self.skips(reader, &flow.scope) {
            return;
        }
        let names = &mut ReaderNames(reader, target, &mut self.recent);
        let lowered = lowering::lower(&flow, names, &weft_expr::NoSets);
        let lowered = match lowered {
            Ok(lowered) => lowered,
            Err(error) => return self.report(reader, error.to_string()),
        };
        for conjunction in &lowered.conjunctions {
            reader.contribute(Contribution::Conjunction(conjunction.identity));
        }
        let conjunctions = lowered.conjunctions;
        for mut lowered in lowered.flows {
            super::echo_reply::divert(&flow.actions, &mut lowered.actions);
            let before = self.builder.flow_count();
            let number = number_of(&lowered);
            match target {
                Target::Any | Target::Group(_) | Target::Nothing => {
                    self.flow(reader, &flow.scope, lowered);
                }
                Target::Controller(actions) => {
                    let actions = actions.clone();
                    self.flow(reader, &flow.scope, Flow { actions, ..lowered });
                }
                Target::After(first) => {
                    // The clauses of a conjunctive match have no other actions.
                    if !matches!(lowered.actions[..], [OfAction::Conjunction { .. }]) {
                        lowered.actions.splice(..0, first.iter().cloned());
                    }
                    self.flow(reader, &flow.scope, lowered);
                }
                Target::OutputTo(node) | Target::FoundOn(node) => {
                    if let Some(scope) = far(&flow.scope, node)
                        && let Some(address) = tunnel_address(reader, node)
                    {
                        let mut far = lowered.clone();
                        if matches!(target, Target::FoundOn(_)) {
                            mark_far(&mut far.actions, address);
                        } else {
                            far.actions.pop();
                            far.actions.extend(match flow.datapath {
                                Datapath::One(it) => measured(reader, it.uuid, tunnel_to(address)),
                                Datapath::Every(_) => tunnel_to(address),
                            });
                        }
                        self.flow(reader, &scope, far);
                    }
                    self.flow(reader, &Scope::At(node.clone()), lowered);
                }
                Target::ForwardTo(node) => {
                    let mut here = lowered.clone();
                    here.actions = continue_in_egress();
                    self.flow(reader, &Scope::At(node.clone()), here);
                    if let Some(scope) = far(&flow.scope, node) {
                        self.flow(reader, &scope, lowered);
                    }
                }
            }
            let mut conjunctions = conjunctions.iter();
            if let Some(conjunction) = conjunctions.find(|known| Some(known.number) == number) {
                self.builder.mark_conjunctive(before, *conjunction);
            }
        }
        if reader.options().keeps_logical_flows {
            self.logical.push(flow);
        }
    }

    /// Returns whether a scope is one node of another controller, and notes that.
    fn skips(&mut self, reader: &mut Reader<'_>, scope: &Scope) -> bool {
        let Scope::At(node) = scope else { return false };
        let recent = &mut self.recent.is_remote;
        recent.take_if(|(known, _)| known != node);
        let read = || (node.clone(), reader.is(cell::IsRemote(node.clone())));
        let is_remote = recent.get_or_insert_with(read).1;
        self.has_remote_flows |= is_remote;
        is_remote
    }

    fn flow(&mut self, reader: &mut Reader<'_>, scope: &Scope, mut flow: Flow) {
        if self.skips(reader, scope) {
            return;
        }
        encryption::divert(&mut flow.actions, || reader.is(cell::SendsEncrypted));
        let packer = &mut reader.program_mut().packer;
        if let Err(error) = self.builder.flow(packer, scope, flow) {
            self.report(reader, error.to_string());
        }
    }

    fn group(
        &mut self,
        reader: &mut Reader<'_>,
        scope: &Scope,
        mut group: Group,
        connections: Option<CtFlush>,
    ) {
        if self.skips(reader, scope) {
            return;
        }
        if group.id != GroupId::ENCRYPT.get() {
            for bucket in &mut group.buckets {
                encryption::divert(&mut bucket.actions, || reader.is(cell::SendsEncrypted));
            }
        }
        match CompiledGroup::new(group) {
            Ok(group) => self
                .builder
                .group(scope, group.with_connections(connections)),
            Err(error) => self.report(reader, error.to_string()),
        }
    }

    fn report(&self, reader: &mut Reader<'_>, message: String) {
        if let Some(Owner { table, uuid }) = self.owner {
            reader.diagnose(Diagnostic {
                table,
                uuid,
                name: self.name.clone(),
                column: "_uuid",
                message: format!("a flow of this row is missing: {message}"),
            });
        }
    }
}

/// Returns the ID of the conjunctive match that a flow is part of, if any.
fn number_of(flow: &Flow) -> Option<u32> {
    match flow.actions.as_slice() {
        [OfAction::Conjunction { id, .. }] => Some(*id),
        _ => flow
            .matches
            .exact_value(Field::ConjId)
            .and_then(|id| u32::try_from(id).ok()),
    }
}

/// Returns the nodes of `scope` other than `near`. `None` unless the scope is a set of nodes.
fn far(scope: &Scope, near: &NodeName) -> Option<Scope> {
    match scope {
        Scope::Everywhere => None,
        Scope::At(_) => None,
        Scope::On { nodes, .. } => Some(Scope::all_but(nodes.clone(), near.clone())),
    }
}

/// Returns the action that continues in the first stage of a pipeline.
pub(super) fn start(kind: DatapathKind, pipeline: Pipeline) -> Option<OfAction> {
    Stage::first(kind, pipeline).map(|stage| lowering::resubmit(stage.table()))
}

/// Returns actions that enter the router's egress pipeline with no egress port. Its first stage
/// then finds the port by the destination address.
pub(crate) fn continue_in_egress() -> Vec<OfAction> {
    let mut actions = vec![OfAction::set(Field::Reg(register::OUTPORT), 0u8)];
    actions.extend(start(DatapathKind::Router, Pipeline::Egress));
    actions
}

/// Changes actions that set an egress port so that the output table sends the packet through the
/// tunnel to `address`.
fn mark_far(actions: &mut Vec<OfAction>, address: IpAddr) {
    for action in actions.iter_mut() {
        if let OfAction::SetField { field, value, .. } = action
            && *field == Field::Reg(register::OUTPORT)
        {
            *value |= u128::from(register::FAR);
        }
    }
    actions.insert(0, set_tunnel(address));
}

/// Returns actions that send the packet through the tunnel to the node with this address.
pub(crate) fn tunnel_to(address: IpAddr) -> Vec<OfAction> {
    let mut actions = vec![set_tunnel(address)];
    actions.extend(tunnel());
    actions
}

/// Returns actions that send the packet to the tunnel destination that is already set. The
/// datapath's key travels as the VNI, and the logical ports in the Geneve option.
pub(crate) fn tunnel() -> Vec<OfAction> {
    let option = Field::TunMetadata(crate::pipeline::OPTION_FIELD);
    let bits = |field, offset, bits| Subfield::new(field, offset, bits);
    let (inport, outport) = (Field::Reg(register::INPORT), Field::Reg(register::OUTPORT));
    vec![
        OfAction::copy(bits(Field::Metadata, 0, 24), bits(Field::TunId, 0, 24)),
        OfAction::copy(bits(inport, 0, 15), bits(option, 16, 15)),
        OfAction::copy(bits(outport, 0, 16), bits(option, 0, 16)),
        OfAction::Output(PortNo::from_u16(TUNNEL_OFPORT)),
    ]
}

/// Returns actions that let the packet enter another datapath by `port`. They clear the logical
/// registers and flags, so the packet starts the ingress pipeline like a new one.
pub(crate) fn cross(datapath: DatapathKey, port: PortKey, kind: DatapathKind) -> Vec<OfAction> {
    let mut actions = clear_registers();
    // A routed packet may have to leave by its ingress port.
    actions.push(forget_ingress_port());
    actions.push(OfAction::set(Field::Metadata, datapath.get()));
    actions.push(OfAction::set(Field::Reg(register::INPORT), port.get()));
    actions.extend(start(kind, Pipeline::Ingress));
    actions
}

/// Returns actions that clear the logical registers, the flags and the egress port.
pub(crate) fn clear_registers() -> Vec<OfAction> {
    [Field::XxReg(0), Field::XxReg(1), Field::XReg(4)]
        .into_iter()
        .chain([register::FLAGS, register::OFPORT, register::OUTPORT].map(Field::Reg))
        .map(|field| OfAction::set(field, 0u8))
        .collect()
}

/// A flow of a physical table. Its cookie is 0.
pub(crate) fn physical_flow(
    table: TableId,
    priority: u16,
    matches: openflow_rs::Match,
    actions: Vec<OfAction>,
) -> Flow {
    Flow {
        table: table.get(),
        priority,
        cookie: 0,
        matches,
        actions,
    }
}

/// A flow of the output or deliver table, for a port of a datapath.
pub(crate) fn port_flow(
    table: TableId,
    datapath: DatapathKey,
    port: PortKey,
    actions: Vec<OfAction>,
) -> Flow {
    let matches = openflow_rs::Match::new()
        .exact(Field::Metadata, datapath.get())
        .exact(Field::Reg(register::OUTPORT), port.get());
    physical_flow(table, priority::EGRESS_PORT, matches, actions)
}

pub(crate) fn tunnel_address(reader: &mut Reader<'_>, node: &NodeName) -> Option<IpAddr> {
    let node = reader.read(cell::Node(node.clone()));
    node.map(|node| node.encap_ip)
}

/// The name of a switch or router; empty if it has none.
pub(crate) fn datapath_name(reader: &mut Reader<'_>, datapath: uuid::Uuid) -> Arc<str> {
    let name = reader.read(cell::DatapathName(datapath));
    name.cloned().unwrap_or_default()
}

pub(crate) fn datapath_key(reader: &mut Reader<'_>, datapath: uuid::Uuid) -> Option<DatapathKey> {
    let number = reader.read(cell::DatapathNumber(datapath)).copied();
    number.and_then(DatapathKey::new)
}

pub(crate) fn port_key(
    reader: &mut Reader<'_>,
    datapath: uuid::Uuid,
    port: uuid::Uuid,
) -> Option<PortKey> {
    if !reader.contains(cell::SwitchesOf(port), datapath)
        && !reader.contains(cell::RoutersOf(port), datapath)
    {
        return None;
    }
    let moved = reader.read(cell::MovedPortNumber(datapath, port)).copied();
    let number = moved.unwrap_or_else(|| cell::first_port_number(port));
    PortKey::port(u16::try_from(number).ok()?)
}

/// Returns the keys of a datapath and of its port. `None` if one of the two has no key.
pub(crate) fn keys_of(
    reader: &mut Reader<'_>,
    datapath: uuid::Uuid,
    port: uuid::Uuid,
) -> Option<(DatapathKey, PortKey)> {
    datapath_key(reader, datapath).zip(port_key(reader, datapath, port))
}

/// Matches the packets that enter a datapath by a port. `None` if one of the two has no key.
pub(crate) fn from_port(
    reader: &mut Reader<'_>,
    datapath: uuid::Uuid,
    port: uuid::Uuid,
) -> Option<openflow_rs::Match> {
    let matches = openflow_rs::Match::new()
        .exact(Field::Metadata, datapath_key(reader, datapath)?.get())
        .exact(
            Field::Reg(register::INPORT),
            port_key(reader, datapath, port)?.get(),
        );
    Some(matches)
}

/// Resolves names through the reader, which records each as read.
struct ReaderNames<'a, 'b>(&'a mut Reader<'b>, &'a Target, &'a mut Recent);

impl Names for ReaderNames<'_, '_> {
    fn datapath(&mut self, datapath: DatapathRef) -> Option<DatapathKey> {
        let recent = &mut self.2.datapath;
        recent.take_if(|(known, _)| *known != datapath.uuid);
        let read = || (datapath.uuid, datapath_key(self.0, datapath.uuid));
        recent.get_or_insert_with(read).1
    }

    fn port(&mut self, datapath: &Datapath, name: &str) -> Option<PortKey> {
        let is_router = matches!(datapath, Datapath::One(it) if it.kind == DatapathKind::Router);
        match name {
            FLOOD => return Some(PortKey::FLOOD),
            ELSEWHERE => return Some(PortKey::ELSEWHERE),
            UNKNOWN => return Some(PortKey::UNKNOWN),
            crate::pipeline::OTHER_NETWORK => return Some(PortKey::OTHER),
            HOLDER if is_router => return Some(PortKey::HOLDER),
            _ => {}
        }
        let Datapath::One(datapath) = datapath else {
            return None;
        };
        let recent = &mut self.2.port;
        recent.take_if(|known| (known.0, &*known.1) != (*datapath, name));
        let read = || {
            let name = Arc::from(name);
            let port = match datapath.kind {
                DatapathKind::Switch => self.0.first(cell::SwitchPortsNamed(Arc::clone(&name))),
                DatapathKind::Router => self.0.first(cell::RouterPortsNamed(Arc::clone(&name))),
            };
            let key = port.and_then(|it| port_key(self.0, datapath.uuid, it));
            (*datapath, name, key)
        };
        recent.get_or_insert_with(read).2
    }

    fn delivery(&mut self, _datapath: &str, port: &str) -> Option<(DatapathKey, PortKey)> {
        // Port names are unique in the database and names of datapaths are not, so the port
        // determines its datapath.
        let port = self.0.first(cell::SwitchPortsNamed(Arc::from(port)))?;
        let switch = self.0.first(cell::SwitchesOf(port))?;
        let port = port_key(self.0, switch, port)?;
        datapath_key(self.0, switch).map(|datapath| (datapath, port))
    }

    fn zone(&mut self, datapath: DatapathRef, side: NatSide) -> Option<u16> {
        match homes(self.0, datapath.uuid).is_empty() {
            true => (side == NatSide::Source).then(|| zone::of_hosts(datapath.kind)),
            false => zone_of(self.0, datapath.uuid, side),
        }
    }

    fn group(&mut self) -> Option<GroupId> {
        match self.1 {
            Target::Group(group) => Some(*group),
            _ => None,
        }
    }

    fn rate(&mut self, meter: &str) -> Option<u32> {
        let meter = self.0.first(cell::MetersNamed(Arc::from(meter)))?;
        let meter = self.0.read(cell::MeterRow(meter)).cloned()?;
        if meter.unit != "pktps" {
            return None;
        }
        let mut bands = meter.bands.iter();
        let rates = std::iter::from_fn(|| {
            let band = self.0.read(cell::MeterBandRow(*bands.next()?))?;
            Some(u32::try_from(band.rate).unwrap_or(u32::MAX))
        });
        rates.min()
    }

    fn tunnel_address(&mut self, node: &str) -> Option<IpAddr> {
        tunnel_address(self.0, &NodeName::from(node))
    }
}

/// The bit of `vlan_tci` that is set if the frame has a tag. A write to `vlan_vid` must include it.
pub(crate) const VLAN_PRESENT: u16 = 0x1000;

/// Mask of that bit and the VLAN number, without the priority.
pub(crate) const VLAN_MASK: u16 = 0x1fff;
