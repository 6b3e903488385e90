//! Runs traces in a compiler that keeps no logical flows, as that of a controller does to save
//! memory.
//!
//! For each stage that the packet enters, an index finds the *units* that may have a matching flow:
//! pieces of the network that are compiled separately, such as a port. The logical flows of only
//! those units are written again. Together they form an *excerpt* of the network.
//!
//! ```text
//!  interpreter: a packet in a stage ─▶ index.rs, and the ACLs of its ports ─▶ units ─▶ their logical flows
//! ```
//!
//! Invariants: the result equals that of [`interpret`](crate::interpret::interpret) on the complete
//! [`View`]. The work is proportional to the length of the packet's path. The first trace after a
//! compilation also writes the pods of each remote node that it reaches (`remote.rs`).
//!
//! Must not: change a cell.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use weft_expr::{Constant, Mac, Packet, Pipeline, PortSymbol, Sets, Symbol};
use weft_schema::internal::domain_name::Pattern;

use crate::cells::cell;
use crate::compiler::Compiler;
use crate::engine::Typed as _;
use crate::legacy::flows as frozen;
use crate::network::node::NodeName;
use crate::network::unit::{self, is_on};
use crate::output::compilation::unit::Unit;
use crate::output::logical_flow::{DatapathRef, LogicalFlow, Owner};
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::PortSet;
use crate::routing::router_policy::flow::follow_holder;
use crate::trace::interpret::{Connections, CtState, Network, Outcome, Outlet, interpret_among};
use crate::trace::view::View;

/// A network for the interpreter that writes logical flows on demand, and caches them by unit.
pub struct Excerpt<'a> {
    compiler: RefCell<&'a mut Compiler>,
    written: RefCell<BTreeMap<Unit, Rc<[LogicalFlow]>>>,
    /// Results of connection tracking that the caller imposes, see `Compiler::trace_as`.
    states: &'a [CtState],
    /// The node that now serves each address that can fail over (`edge/holder.rs`). Switches choose
    /// it, so the compiler does not know it.
    holders: BTreeMap<IpAddr, NodeName>,
    /// True if a next hop on a physical network is assumed to exist. Only switches learn its MAC.
    assumes_neighbours: bool,
    /// The labels of the domain names that the sender has resolved to the destination. A *label* is
    /// the number that a connection allowed by such a name stores in connection tracking.
    resolved: Vec<u32>,
}

impl Compiler {
    /// Returns a view of the topology alone, without flows. Takes constant time.
    #[must_use]
    pub fn topology(&self) -> View<'_> {
        View::new(self, Vec::new())
    }

    /// Returns a network for [`interpret`](crate::interpret::interpret) that works without
    /// [`Options::keeps_logical_flows`](crate::Options::keeps_logical_flows). All inputs must have
    /// been compiled.
    pub fn excerpt(&mut self) -> Excerpt<'_> {
        Excerpt {
            compiler: RefCell::new(self),
            written: RefCell::default(),
            states: &[],
            holders: BTreeMap::new(),
            assumes_neighbours: false,
            resolved: Vec::new(),
        }
    }

    /// Returns the ACLs that can apply to a switch port. Its node may have thousands of others,
    /// which need not be written again.
    fn acls_about(&self, name: &str) -> BTreeSet<Unit> {
        let engine = self.engine();
        let mut sets = vec![PortSet::Port(name.into())];
        for port in engine.all(cell::SwitchPortsNamed(name.into())) {
            sets.extend(
                engine
                    .all(cell::GroupsOfPort(*port))
                    .copied()
                    .map(PortSet::Group),
            );
            sets.extend(
                engine
                    .all(cell::SwitchesOf(*port))
                    .copied()
                    .map(PortSet::Switch),
            );
        }
        let acls = sets
            .into_iter()
            .flat_map(|set| engine.all(cell::AclsAbout(set)));
        acls.copied().map(Unit::Acl).collect()
    }
}

/// Like [`Compiler::trace_as`], with the node that holds each egress or gateway address now. For
/// other addresses, the first node that may hold them is assumed. Next hops on physical networks
/// are assumed to exist.
pub fn trace_with_holders(
    compiler: &mut Compiler,
    holders: BTreeMap<IpAddr, NodeName>,
    entrance: (&NodeName, DatapathRef, &str),
    packet: &Packet,
    states: &[CtState],
) -> Outcome {
    let mut excerpt = compiler.excerpt();
    (excerpt.holders, excerpt.assumes_neighbours) = (holders, true);
    excerpt.send(entrance, packet, states)
}

/// Like [`trace_with_holders`], once for each domain name in the ACLs of the sending port, as if
/// the port had resolved that name to the destination.
pub fn trace_domain_names(
    compiler: &mut Compiler,
    holders: BTreeMap<IpAddr, NodeName>,
    entrance: (&NodeName, DatapathRef, &str),
    packet: &Packet,
    states: &[CtState],
) -> Vec<(Pattern, Outcome)> {
    let pattern = |unit| {
        let Unit::Acl(acl) = unit else { return None };
        let acl = compiler.engine().get(cell::Acl(acl))?;
        Some(acl.domain.as_ref()?.pattern.clone())
    };
    let patterns = BTreeSet::from_iter(
        compiler
            .acls_about(entrance.2)
            .into_iter()
            .filter_map(pattern),
    );
    let mut excerpt = compiler.excerpt();
    (excerpt.holders, excerpt.assumes_neighbours) = (holders, true);
    let trace = |pattern: Pattern| {
        assume_resolved(&mut excerpt, [pattern.clone()]);
        (pattern, excerpt.send(entrance, packet, states))
    };
    patterns.into_iter().map(trace).collect()
}

/// Lets the next traces in an excerpt assume that their destination is an address of these domain
/// names. Without this call, no ACL with a domain name matches.
pub fn assume_resolved(excerpt: &mut Excerpt<'_>, patterns: impl IntoIterator<Item = Pattern>) {
    excerpt.resolved = patterns.into_iter().map(|it| it.label()).collect();
}

impl<'a> Excerpt<'a> {
    /// Sends `packet` into a port. Ingress pipelines see the first of `states` as the result of
    /// connection tracking, and egress pipelines the last.
    pub(crate) fn send(
        &mut self,
        (node, datapath, port): (&NodeName, DatapathRef, &str),
        packet: &Packet,
        states: &'a [CtState],
    ) -> Outcome {
        let send = |excerpt: &Excerpt<'_>, known| {
            interpret_among(excerpt, node, datapath, port, packet, known)
        };
        let mut known = Connections::default();
        // An established connection has the translations that its first packet created, so send
        // that packet first.
        if states.first().is_some_and(|it| it.is_established()) {
            self.states = &[];
            known = send(self, known).connections;
        }
        self.states = states;
        send(self, known)
    }
}

impl Excerpt<'_> {
    /// Returns the number of units that were written again.
    #[must_use]
    pub fn units_written(&self) -> usize {
        self.written.borrow().len()
    }

    fn flows_of(&self, unit: Unit) -> Rc<[LogicalFlow]> {
        let mut compiler = self.compiler.borrow_mut();
        let write = |unit: &Unit| {
            let mut flows = unit::logical_flows(compiler.engine_mut(), unit).unwrap_or_default();
            for flow in &mut flows {
                follow_holder(compiler.engine(), flow, &self.holders);
            }
            flows.into()
        };
        Rc::clone(
            self.written
                .borrow_mut()
                .entry(unit)
                .or_insert_with_key(write),
        )
    }

    fn read<T>(&self, read: impl FnOnce(View<'_>) -> T) -> T {
        read(self.compiler.borrow().topology())
    }
}

impl Network for Excerpt<'_> {
    /// Returns no flows. They are written only for a given packet.
    fn flows(&self, _: &NodeName, _: DatapathRef, _: frozen::Stage) -> Vec<&frozen::LogicalFlow> {
        Vec::new()
    }

    fn matching(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: frozen::Stage,
        packet: &Packet,
    ) -> Vec<Cow<'_, frozen::LogicalFlow>> {
        let flows = self.look_up(node, datapath, stage.private(), packet);
        let flows = flows.iter().filter_map(|it| frozen::LogicalFlow::of(it));
        flows.map(Cow::Owned).collect()
    }

    fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> Vec<Cow<'_, LogicalFlow>> {
        let mut compiler = self.compiler.borrow_mut();
        let engine = compiler.engine();
        let cells = engine
            .program()
            .units
            .look_up(node, datapath, stage, packet);
        let cells = cells.into_iter().map(|it| engine.key(it));
        let units = cells.filter_map(cell::CompiledUnit::from_key);
        let mut units = BTreeSet::from_iter(units.map(|it| it.0));
        for symbol in PortSymbol::ALL {
            units.extend(compiler.acls_about(packet.port(*symbol)));
        }
        let remote = compiler.remote_units(node, unit::logical_flows);
        units.extend(remote.look_up(node, datapath, stage, packet).cloned());
        drop(compiler);
        // The address of a domain name counts like a connection with its label.
        let labelled = |label: &u32| {
            let mut packet = packet.clone();
            packet.set(Symbol::CtAclLabel, *label);
            packet
        };
        let labels = self
            .resolved
            .iter()
            .filter(|_| stage == Stage::LsInAclAfterLb);
        let labelled = Vec::from_iter(labels.map(labelled));
        let applies = |flow: &&LogicalFlow| {
            flow.stage == stage
                && flow.datapath.includes(datapath)
                && is_on(&flow.scope, node, self.compiler.borrow().engine())
                && labelled
                    .iter()
                    .chain([packet])
                    .any(|it| flow.matches.holds(it, self))
        };
        let mut matching = Vec::new();
        for unit in units {
            matching.extend(
                self.flows_of(unit)
                    .iter()
                    .filter(applies)
                    .cloned()
                    .map(Cow::Owned),
            );
        }
        matching
    }

    fn given_state(&self, pipeline: Pipeline) -> Option<CtState> {
        match pipeline {
            Pipeline::Ingress => self.states.first().copied(),
            Pipeline::Egress => self.states.last().copied(),
        }
    }

    fn sets(&self) -> &dyn Sets {
        self
    }

    fn datapath(&self, name: &str) -> Option<DatapathRef> {
        self.read(|view| view.datapath(name))
    }

    fn switch_with(&self, name: &str, port: &str) -> Option<DatapathRef> {
        self.read(|view| view.switch_with(name, port))
    }

    fn datapath_name(&self, datapath: DatapathRef) -> Arc<str> {
        self.read(|view| view.datapath_name(datapath))
    }

    fn outlet(&self, datapath: DatapathRef, port: &str) -> Option<Outlet> {
        self.read(|view| view.outlet(datapath, port))
    }

    fn ports(&self, datapath: DatapathRef) -> Vec<Arc<str>> {
        self.read(|view| view.ports(datapath))
    }

    fn uplink(&self, datapath: DatapathRef, node: &NodeName) -> Option<Arc<str>> {
        self.read(|view| view.uplink(datapath, node))
    }

    fn residence(&self, datapath: DatapathRef) -> Option<NodeName> {
        self.read(|view| view.residence(datapath))
    }

    fn holder(&self, router: DatapathRef) -> Option<NodeName> {
        self.read(|view| view.holder_among(router.uuid, &self.holders))
    }

    fn node_with_mac(&self, port: &str, mac: Mac) -> Option<NodeName> {
        self.read(|view| view.node_with_mac_among(port, mac, &self.holders))
    }

    fn router_with(&self, switch: DatapathRef, address: IpAddr) -> Option<Mac> {
        self.read(|view| view.router_with(switch, address))
    }

    fn assumes_neighbours(&self) -> bool {
        self.assumes_neighbours
    }

    fn floods_to_others(&self, datapath: DatapathRef) -> bool {
        self.read(|view| view.floods_to_others(datapath))
    }

    fn covered_port(&self, address: std::net::IpAddr) -> Option<(DatapathRef, Arc<str>)> {
        self.read(|view| view.covered_port(address))
    }

    fn is_other_host(&self, port: &str) -> bool {
        self.read(|view| view.is_other_host(port))
    }

    fn has_localport(&self, port: &str, node: &NodeName) -> bool {
        self.read(|view| view.has_localport(port, node))
    }

    fn migration_target(&self, port: &str) -> Option<(NodeName, bool)> {
        self.read(|view| view.migration_target(port))
    }

    fn unknown_ports(&self, datapath: DatapathRef) -> Vec<Arc<str>> {
        self.read(|view| view.unknown_ports(datapath))
    }

    fn rule(&self, owner: Owner) -> Option<Arc<str>> {
        self.read(|view| view.rule(owner))
    }
}

impl Sets for Excerpt<'_> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        self.read(|view| view.address_set(name, width))
    }

    fn port_group(&self, name: &str) -> Option<Vec<Arc<str>>> {
        self.read(|view| view.port_group(name))
    }
}
