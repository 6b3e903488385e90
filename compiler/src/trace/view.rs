//! A read-only view of a compiler's results: its logical flows, for listings, and its topology, for
//! the interpreter.
//!
//! Creating a view sorts all logical flows. It is meant for one trace, listing or test, and borrows
//! the compiler until it is dropped.
//!
//! The view implements the interpreter's `Network` (`interpret/network.rs` describes each method)
//! by reading the compiler's cached values, which `cells/cell.rs` lists and explains.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Constant, Mac, Packet, Sets};
use weft_schema::keys;

use crate::cells::cell::{self, Holding, Relation};
use crate::compiler::Compiler;
use crate::legacy::flows as frozen;
use crate::network::model::{Link, SwitchPort};
use crate::network::node::NodeName;
use crate::network::topology::constant;
use crate::network::unit::{is_on, nodes_of};
use crate::output::logical_flow::{Datapath, DatapathRef, LogicalFlow, Owner, Scope};
use crate::pipeline::DatapathKind;
use crate::pipeline::stage::Stage;
use crate::routing::route::model::Side;
use crate::trace::interpret::{Network, Outlet};

/// A view of a [`Compiler`]'s results.
pub struct View<'a> {
    compiler: &'a Compiler,
    /// Sorted by datapath, pipeline, stage, priority (highest first) and match.
    flows: Vec<&'a LogicalFlow>,
    by_stage: BTreeMap<(Datapath, Stage), ByScope<'a>>,
}

type ByScope<'a> = BTreeMap<&'a Scope, Vec<&'a LogicalFlow>>;

impl Compiler {
    /// Returns a view of the logical flows and the topology, as of the last compilation.
    #[must_use]
    pub fn view(&self) -> View<'_> {
        // Two units (pieces of the network) may have flows with the same match and different
        // actions. Nodes get the flow of the unit that sorts first, so list that one first.
        let mut units: Vec<_> = self.engine().units().collect();
        units.sort_by_key(|(unit, _)| *unit);
        let units = units.into_iter();
        let mut flows: Vec<&LogicalFlow> = units.flat_map(|(_, unit)| &unit.logical).collect();
        flows.sort_by(|one, two| sort_key(one).cmp(&sort_key(two)));
        // Several ports of a switch may produce the same flow. It is listed once.
        flows.dedup_by(|one, two| {
            one.scope == two.scope && sort_key(one) == sort_key(two) && one.actions == two.actions
        });
        View::new(self, flows)
    }
}

fn sort_key(flow: &LogicalFlow) -> impl Ord + '_ {
    let stage = (flow.stage.kind(), flow.stage.pipeline(), flow.stage);
    (
        &flow.datapath,
        stage,
        std::cmp::Reverse(flow.priority),
        &flow.matches,
    )
}

impl<'a> View<'a> {
    pub(crate) fn new(compiler: &'a Compiler, flows: Vec<&'a LogicalFlow>) -> View<'a> {
        let mut by_stage: BTreeMap<_, ByScope<'a>> = BTreeMap::new();
        for flow in flows.iter().copied() {
            let scopes = by_stage.entry((flow.datapath, flow.stage)).or_default();
            scopes.entry(&flow.scope).or_default().push(flow);
        }
        View {
            compiler,
            flows,
            by_stage,
        }
    }

    /// Returns the nodes of a scope.
    pub(crate) fn nodes_of(&self, scope: &Scope) -> BTreeSet<NodeName> {
        nodes_of(scope, self.compiler.engine())
    }

    /// Returns the flows of the public API. Only the first call after a compilation converts them.
    pub(crate) fn frozen_flows(&self) -> &'a [frozen::LogicalFlow] {
        self.compiler.frozen_flows.get_or_convert(&self.flows)
    }

    /// The logical switches and routers, by name.
    #[must_use]
    pub fn datapaths(&self) -> Vec<(Arc<str>, DatapathRef)> {
        let engine = self.compiler.engine();
        let name = |name: &String| Arc::from(name.as_str());
        let switches = engine.every::<cell::SwitchRow>();
        let switches = switches.map(|row| (name(&row.name), DatapathRef::switch(row.uuid)));
        let routers = engine.every::<cell::RouterRow>();
        let routers = routers.map(|row| (name(&row.name), DatapathRef::router(row.uuid)));
        let mut all: Vec<_> = switches.chain(routers).collect();
        all.sort();
        all
    }

    /// The text of `lflow-list` for one datapath or for all, as `ovn-sbctl` prints it. Flows that
    /// all switches, or all routers, share are listed once, before the others.
    #[must_use]
    pub fn lflow_list(&self, of: Option<DatapathRef>) -> String {
        let mut text = String::new();
        let mut last = None;
        for flow in &self.flows {
            if let (Some(of), Datapath::One(datapath)) = (of, &flow.datapath)
                && of != *datapath
            {
                continue;
            }
            if of.is_some_and(|of| of.kind != flow.stage.kind()) {
                continue;
            }
            let here = (&flow.datapath, flow.stage.pipeline());
            if last != Some(here) {
                last = Some(here);
                self.write_heading(&mut text, flow);
            }
            let _ = writeln!(text, "  {flow}");
        }
        text
    }

    fn write_heading(&self, text: &mut String, flow: &LogicalFlow) {
        let pipeline = flow.stage.pipeline().name();
        let _ = match &flow.datapath {
            Datapath::Every(DatapathKind::Switch) => {
                writeln!(text, "Datapath: every switch  Pipeline: {pipeline}")
            }
            Datapath::Every(DatapathKind::Router) => {
                writeln!(text, "Datapath: every router  Pipeline: {pipeline}")
            }
            Datapath::One(datapath) => {
                let name = self.datapath_name(*datapath);
                writeln!(
                    text,
                    "Datapath: {name:?} ({})  Pipeline: {pipeline}",
                    datapath.uuid
                )
            }
        };
    }

    /// Returns the switch of the port with this name, and the port's node, or the first node of a
    /// localport. `None` if there is no such port.
    #[must_use]
    pub fn find_port(&self, name: &str) -> Option<(DatapathRef, Outlet)> {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(name)))?;
        let switch = DatapathRef::switch(self.switch_of_valid(port)?);
        if let Some(place) = self.get(cell::Localport(port)).and_then(|it| it.first()) {
            return Some((switch, Outlet::Bound(place.node.clone())));
        }
        self.outlet(switch, name).map(|outlet| (switch, outlet))
    }

    /// Like [`Network::holder`], with the nodes that hold addresses now. For other addresses, the
    /// first node that may hold them is assumed.
    pub(crate) fn holder_among(
        &self,
        router: Uuid,
        holders: &BTreeMap<IpAddr, NodeName>,
    ) -> Option<NodeName> {
        let group = self.get(cell::HolderGroup(router))?;
        let reported = group.addresses.first().and_then(|it| holders.get(it));
        let reported = reported.filter(|it| group.candidates.contains(it));
        reported.or(group.candidates.first()).cloned()
    }

    /// Like [`Network::node_with_mac`], with the nodes that hold addresses now.
    pub(crate) fn node_with_mac_among(
        &self,
        port: &str,
        mac: Mac,
        holders: &BTreeMap<IpAddr, NodeName>,
    ) -> Option<NodeName> {
        let engine = self.compiler.engine();
        let uuid = self.first(cell::RouterPortsNamed(Arc::from(port)))?;
        let port = self.get(cell::ParsedRouterPort(uuid))?;
        if mac != port.mac {
            return engine.all(cell::FloatingMac(uuid, mac)).next().cloned();
        }
        let Link::Switch { switch, .. } = port.link else {
            return None;
        };
        // Only the holder runs a gateway port, or a port on a switch with a physical network.
        let is_central = port.is_gateway || self.first(cell::LocalnetsOf(switch)).is_some();
        self.holder_among(port.router, holders)
            .filter(|_| is_central)
    }

    fn get<C: Holding>(&self, cell: C) -> Option<&'a C::Value> {
        self.compiler.engine().get(cell)
    }

    fn first(&self, relation: impl Relation<Member = Uuid>) -> Option<Uuid> {
        self.compiler.engine().all(relation).next().copied()
    }

    /// Returns the switch of a port, unless the port is ignored.
    fn switch_of_valid(&self, port: Uuid) -> Option<Uuid> {
        let switch = self.get(cell::SwitchPort(port)).map(|it| it.switch);
        switch.or_else(|| self.first(cell::SwitchOfPassive(port)))
    }

    fn switch_outlet(&self, switch: Uuid, name: &str) -> Option<Outlet> {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(name)))?;
        if self.switch_of_valid(port)? != switch {
            return None;
        }
        let read = self.get(cell::SwitchPort(port));
        if read.is_some_and(|read| read.localnet.is_some()) {
            let nodes = self.compiler.engine().all(cell::NodesOfLocalnet(port));
            return Some(Outlet::Localnet(nodes.cloned().collect()));
        }
        if read.is_some_and(|it| it.is_host && it.is_covered) {
            let node = self
                .get(cell::SwitchPortRow(port))?
                .options
                .get(keys::REQUESTED_CHASSIS);
            return Some(node.map_or(Outlet::Unbound, |it| Outlet::Bound(it.into())));
        }
        if read.is_some() {
            let place = self.get(cell::Place(port));
            return Some(place.map_or(Outlet::Unbound, |place| Outlet::Bound(place.node.clone())));
        }
        let row = self.get(cell::SwitchPortRow(port))?;
        let peer = row.options.get(keys::ROUTER_PORT)?;
        let peer = self.first(cell::RouterPortsNamed(Arc::from(peer)))?;
        let read = self.get(cell::ParsedRouterPort(peer))?;
        match &read.link {
            Link::Switch { port: side, .. } if *side == port => Some(Outlet::Joined {
                datapath: DatapathRef::router(read.router),
                port: read.name.clone(),
            }),
            _ => None,
        }
    }

    fn router_outlet(&self, router: Uuid, name: &str) -> Option<Outlet> {
        let port = self.first(cell::RouterPortsNamed(Arc::from(name)))?;
        let read = self.get(cell::ParsedRouterPort(port))?;
        match &read.link {
            _ if read.router != router => None,
            Link::None => None,
            Link::Switch { switch, name, .. } => Some(Outlet::Joined {
                datapath: DatapathRef::switch(*switch),
                port: name.clone(),
            }),
            Link::Router { router, port } => Some(Outlet::Joined {
                datapath: DatapathRef::router(*router),
                port: self.get(cell::ParsedRouterPort(*port))?.name.clone(),
            }),
        }
    }

    /// Returns the ports of the port group with this name, or `None` if there is no such group.
    fn grouped(&self, name: &str) -> Option<impl Iterator<Item = &'a SwitchPort>> {
        let group = self.first(cell::PortGroupsNamed(Arc::from(name)))?;
        let ports = self.get(cell::PortGroupRow(group))?.ports.iter();
        let compiler = self.compiler;
        let port = |port: &Uuid| compiler.engine().get(cell::SwitchPort(*port));
        Some(ports.filter_map(port).map(AsRef::as_ref))
    }

    fn switch_ports(&self, switch: Uuid) -> impl Iterator<Item = Uuid> + 'a {
        let row = self.get(cell::SwitchRow(switch));
        row.into_iter().flat_map(|row| row.ports.iter().copied())
    }
}

impl Network for View<'_> {
    fn flows(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: frozen::Stage,
    ) -> Vec<&frozen::LogicalFlow> {
        let flows = self.frozen_flows().iter();
        let flows = flows.filter(|flow| flow.stage == stage && flow.datapath.includes(datapath));
        Vec::from_iter(flows.filter(|flow| is_on(&flow.scope, node, self.compiler.engine())))
    }

    fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> Vec<Cow<'_, LogicalFlow>> {
        let datapaths = [Datapath::One(datapath), Datapath::Every(datapath.kind)].into_iter();
        let scopes = datapaths.filter_map(|it| self.by_stage.get(&(it, stage)));
        let here = scopes
            .flatten()
            .filter(|it| is_on(it.0, node, self.compiler.engine()));
        let flows = here.flat_map(|(_, flows)| flows).copied();
        let matching = flows.filter(|flow| flow.matches.holds(packet, self));
        matching.map(Cow::Borrowed).collect()
    }

    fn datapath(&self, name: &str) -> Option<DatapathRef> {
        let mut all = self.datapaths().into_iter();
        all.find(|(known, _)| &**known == name)
            .map(|(_, datapath)| datapath)
    }

    fn switch_with(&self, _name: &str, port: &str) -> Option<DatapathRef> {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(port)))?;
        self.first(cell::SwitchesOf(port)).map(DatapathRef::switch)
    }

    fn datapath_name(&self, datapath: DatapathRef) -> Arc<str> {
        let name = match datapath.kind {
            DatapathKind::Switch => self
                .get(cell::SwitchRow(datapath.uuid))
                .map(|row| &row.name),
            DatapathKind::Router => self
                .get(cell::RouterRow(datapath.uuid))
                .map(|row| &row.name),
        };
        name.map(|name| Arc::from(name.as_str()))
            .unwrap_or_default()
    }

    fn outlet(&self, datapath: DatapathRef, port: &str) -> Option<Outlet> {
        match datapath.kind {
            DatapathKind::Switch => self.switch_outlet(datapath.uuid, port),
            DatapathKind::Router => self.router_outlet(datapath.uuid, port),
        }
    }

    fn ports(&self, datapath: DatapathRef) -> Vec<Arc<str>> {
        match datapath.kind {
            DatapathKind::Switch => self
                .switch_ports(datapath.uuid)
                .filter(|port| self.switch_of_valid(*port).is_some())
                .filter_map(|port| Some(self.get(cell::SwitchPortRow(port))?.name.shared()))
                .collect(),
            DatapathKind::Router => {
                let ports = self
                    .compiler
                    .engine()
                    .all(cell::PortsOfRouter(datapath.uuid));
                let ports = ports.filter_map(|port| self.get(cell::ParsedRouterPort(*port)));
                ports.map(|port| port.name.clone()).collect()
            }
        }
    }

    fn uplink(&self, datapath: DatapathRef, node: &NodeName) -> Option<Arc<str>> {
        let port = self.first(cell::Uplink(datapath.uuid, node.clone()))?;
        let read = self.get(cell::SwitchPort(port))?;
        Some(Arc::clone(&read.name))
    }

    fn residence(&self, datapath: DatapathRef) -> Option<NodeName> {
        self.get(cell::Residence(datapath.uuid)).cloned()
    }

    fn holder(&self, router: DatapathRef) -> Option<NodeName> {
        self.holder_among(router.uuid, &BTreeMap::new())
    }

    fn node_with_mac(&self, port: &str, mac: Mac) -> Option<NodeName> {
        self.node_with_mac_among(port, mac, &BTreeMap::new())
    }

    fn router_with(&self, switch: DatapathRef, address: IpAddr) -> Option<Mac> {
        let engine = self.compiler.engine();
        if let Some(claim) = engine.all(cell::AddressClaims(switch.uuid, address)).next() {
            return Some(self.get(cell::ParsedRouterPort(claim.port()))?.mac);
        }
        engine
            .all(cell::RouterPortsOn(switch.uuid))
            .find_map(|port| {
                let port = self.get(cell::ParsedRouterPort(*port))?;
                let nat = self.first(cell::NatClaims(
                    port.router,
                    Side::Destination,
                    address.into(),
                ))?;
                Some(self.get(cell::Floating(nat)).map_or(port.mac, |it| it.mac))
            })
    }

    fn floods_to_others(&self, datapath: DatapathRef) -> bool {
        self.get(cell::FloodReach(datapath.uuid))
            != Some(&crate::network::model::FloodReach::OwnNode)
    }

    fn covered_port(&self, address: IpAddr) -> Option<(DatapathRef, Arc<str>)> {
        let engine = self.compiler.engine();
        let ports = engine.every::<cell::SwitchRow>().filter_map(|switch| {
            let claim = engine.all(cell::AddressClaims(switch.uuid, address)).next();
            self.get(cell::SwitchPort(claim?.port()))
        });
        let ports = ports.filter(|it| it.is_covered);
        let port = ports.min_by_key(|it| (it.is_host, &it.name))?;
        Some((DatapathRef::switch(port.switch), Arc::clone(&port.name)))
    }

    fn is_other_host(&self, port: &str) -> bool {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(port)));
        let port = port.and_then(|port| self.get(cell::SwitchPort(port)));
        port.is_some_and(|it| it.is_host && it.is_covered)
    }

    fn has_localport(&self, port: &str, node: &NodeName) -> bool {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(port)));
        let places = port.and_then(|port| self.get(cell::Localport(port)));
        places.is_some_and(|places| places.iter().any(|place| place.node == *node))
    }

    fn migration_target(&self, port: &str) -> Option<(NodeName, bool)> {
        let port = self.first(cell::SwitchPortsNamed(Arc::from(port)))?;
        let target = self.get(cell::Place(port))?.target.as_ref()?;
        Some((target.node.clone(), target.is_closed()))
    }

    fn unknown_ports(&self, datapath: DatapathRef) -> Vec<Arc<str>> {
        self.switch_ports(datapath.uuid)
            .filter_map(|port| self.get(cell::SwitchPort(port)))
            .filter(|port| port.takes_unknown)
            .map(|port| port.name.clone())
            .collect()
    }

    fn sets(&self) -> &dyn Sets {
        self
    }

    fn rule(&self, owner: Owner) -> Option<Arc<str>> {
        let Some(acl) = self.get(cell::AclRow(owner.uuid)) else {
            return super::rule::describe(self.compiler.engine(), owner).map(Arc::from);
        };
        let name = acl.name_or_uuid();
        let id = |key: &str| acl.external_ids.get(key);
        let policy = id(keys::POLICY).and_then(|policy| policy.split_once('/'));
        Some(match (policy, id(keys::NAMESPACE)) {
            (Some((kind, policy)), Some(namespace)) => {
                format!("{kind} {namespace}/{policy} (ACL {name})").into()
            }
            (Some((kind, policy)), None) => format!("{kind} {policy} (ACL {name})").into(),
            _ => format!("ACL {name}").into(),
        })
    }
}

/// Resolves the address sets and port groups that ACLs refer to. `NAME_ip4` and `NAME_ip6` are the
/// addresses of the port group `NAME`.
impl Sets for View<'_> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        if let Some(set) = self.first(cell::AddressSetsNamed(Arc::from(name))) {
            let addresses = self.get(cell::AddressSetRow(set))?.addresses.iter();
            return Some(addresses.filter_map(|text| constant(text, width)).collect());
        }
        let (group, of_width) = match name.strip_suffix("_ip4") {
            Some(group) => (group, 32),
            None => (name.strip_suffix("_ip6")?, 128),
        };
        let ips = self.grouped(group)?.flat_map(SwitchPort::ips);
        let is_wanted = |ip: &IpAddr| width == of_width && ip.is_ipv4() == (width == 32);
        let ips = ips.map(|(_, ip)| ip).filter(is_wanted);
        Some(ips.map(Constant::from).collect())
    }

    fn port_group(&self, name: &str) -> Option<Vec<Arc<str>>> {
        let ports = self.grouped(name)?;
        Some(ports.map(|port| Arc::clone(&port.name)).collect())
    }
}
