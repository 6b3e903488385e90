//! The flows of a switch port that is bound to an interface on a node.
//!
//! Each flow goes only to the nodes that can use it. The *domain* is the set of switches and
//! routers that are connected to the port's switch. In a *plain* domain (`topology/domain.rs`),
//! routed packets find the port's node by an address prefix, so most nodes need no flow for the
//! port at all.
//!
//! | flows | nodes |
//! | --- | --- |
//! | packets from and to the interface, port security | the port's node |
//! | ARP and ND replies for its addresses | those with ports in the same subnet |
//! | look-up of its MAC | the same, or the whole domain if routers forward to it by MAC |
//! | delivery of routed packets, in a plain domain | the port's node |
//! | its [host route](host_route), outside plain domains | the whole domain |
//! | its MAC as a next hop | the whole domain, or its node if only that node's routes use it |
//! | the path to it, if the switch has physical networks | the whole domain |
//!
//! Routers forward to a port by MAC in three cases: outside plain domains, in a subnet that spans
//! nodes and is switched, and if a route has the port as its next hop.
//!
//! If the port's MAC can be computed from its IP addresses, a few [`derived`] entries replace most
//! of these flows. On other nodes, one such entry also replaces the ARP reply and the look-up of a
//! host's port, because every node has the ports of all hosts.
//!
//! Must not: add flows for a port that is on no node, except the ARP and ND replies.

use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Action, Mac, Pipeline, Symbol, outport};

use super::draft::{
    Draft, NewFlow, Target, VLAN_MASK, VLAN_PRESENT, datapath_name, from_port, keys_of,
    physical_flow, port_flow, start,
};
use super::entrance::as_sender;
use super::{
    announce, derived, gateway, host, localnet, localport, packet_length, port_security, responder,
};
use super::{covered, full_frames, groups, virtual_port};
use crate::cells::cell::{self, ConnectedNetwork, Reader};
use crate::guest::live_migration;
use crate::network::model::{
    Derived, Place, PlainRouter, PortKind, PortUnits, RouterPort, SubnetPlacement, SwitchPort,
    derived_mac, encoded_address,
};
use crate::network::topology::derived_port;
use crate::output::expression::destined_to;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::physical::forget_ingress_port;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, DatapathKind, PortKey, UNKNOWN, priority, register, table};
use crate::policy::{acl, record};
use crate::punts::host_probe;
use crate::routing::host_route;
use crate::routing::host_route::row::{Reach, reach};
use crate::service::balancer;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    let Some(switch_port) = reader.read(cell::SwitchPort(port)).cloned() else {
        return;
    };
    let Some(place) = reader.read(cell::Place(port)).cloned() else {
        return match switch_port.kind {
            PortKind::Localport => localport::compile_shared(reader, draft, port, &switch_port),
            PortKind::Virtual => virtual_port::compile(reader, draft, port, &switch_port),
            // Its machine answers ARP itself, and routers learn the MAC from that.
            PortKind::External => {}
            _ => responder::unbound(reader, draft, port, &switch_port),
        };
    };
    draft.own("Logical_Switch_Port", port, &switch_port.name);
    for place in place.with_target() {
        compile_at(reader, draft, (port, &switch_port), place);
    }
    live_migration::flow::compile(reader, draft, (port, &switch_port), &place);
    let units = reader.read(cell::Enrolled(port)).and_then(|it| it.units);
    if units == Some(PortUnits::WithFlood) {
        groups::compile_for_one(reader, draft, (switch_port.switch, port), &place.node);
    }
}

/// Returns true if all flows of a port are for its own node, as for most pods. Other nodes reach it
/// by an address prefix, and have no port that may ask for its MAC.
pub(crate) fn stays_on_its_node(reader: &mut Reader<'_>, port: &SwitchPort, place: &Place) -> bool {
    let is_host_routed = |reader: &mut Reader<'_>, ip| match reach(reader, port.switch, ip) {
        Reach::HostRoute(it, _) => reader.is_empty(cell::RoutesVia(it.router_port.router, ip)),
        Reach::Subnet(_) | Reach::None => false,
    };
    port.is_covered
        || !port.is_host
            && place.target.is_none()
            && reader.read(cell::PlainRouter(port.switch)).is_some()
            && derived_port(reader, port).is_some()
            && port.ips().all(|(_, ip)| is_host_routed(reader, ip))
}

/// Adds the flows for one place of a port. The target of a migration gets only flows for its own
/// node.
fn compile_at(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, switch_port): (Uuid, &SwitchPort),
    place: &Place,
) {
    let routed = reader.read(cell::PlainRouter(switch_port.switch)).cloned();
    let mut unit = PortUnit {
        datapath: Datapath::switch(switch_port.switch),
        here: Scope::At(place.node.clone()),
        port: switch_port,
        place,
        routed: routed.as_deref(),
        is_bridged: !reader.is_empty(cell::LocalnetsOf(switch_port.switch)),
        derived: None,
        reader,
        draft,
    };
    unit.physical(port);
    if switch_port.is_covered {
        covered::compile_port(unit.reader, unit.draft, (port, switch_port), place);
        port_security::compile(unit.draft, unit.datapath, switch_port, &unit.here);
        return balancer::flow::hairpins(unit.draft, switch_port, &unit.here);
    }
    if unit.is_bridged && !place.is_target() {
        let port = (switch_port.switch, port);
        announce::of_port(
            unit.reader,
            unit.draft,
            port,
            &place.node,
            switch_port.ips(),
        );
    }
    // With a physical network, only the packets that take a tunnel are measured.
    if let Some(mtu) = place.enforced_mtu.filter(|_| !unit.is_bridged)
        && let Some(from) = from_port(unit.reader, switch_port.switch, port)
    {
        let port = (unit.datapath, &switch_port.name, &unit.here);
        packet_length::of_sender(unit.reader, unit.draft, port, &from, mtu);
    }
    let derived = derived_port(unit.reader, switch_port);
    if let Some(derived) = &derived {
        derived::own(
            unit.draft,
            unit.datapath,
            &switch_port.name,
            derived,
            &unit.here,
        );
    }
    if derived.is_none() || !switch_port.has_security() {
        port_security::compile(unit.draft, unit.datapath, unit.port, &unit.here);
    }
    unit.derived = derived;
    for (mac, ips) in &switch_port.addresses {
        match place.is_target() {
            false => unit.mac(*mac, ips),
            true => unit.mac_on_target(*mac, ips),
        }
    }
    host_probe::flow::add_flows(unit.draft, unit.port, unit.place);
    if switch_port.is_host {
        acl::flow::mark_host(unit.reader, unit.draft, (port, unit.port), &place.node);
    }
    if unit
        .reader
        .read(cell::BalancerSetOf(switch_port.switch))
        .is_some()
    {
        balancer::flow::hairpins(unit.draft, switch_port, &unit.here);
        for (_, ip) in switch_port.ips().filter(|_| switch_port.is_host) {
            host::replace_source(unit.draft, unit.datapath, &switch_port.name, ip, &unit.here);
        }
    }
    if switch_port.takes_unknown && !place.is_target() {
        unit.unknown();
    }
}

struct PortUnit<'a, 'b, 'c> {
    reader: &'a mut Reader<'b>,
    draft: &'c mut Draft,
    port: &'a SwitchPort,
    derived: Option<Derived>,
    place: &'a Place,
    /// The router of the switch, if they are in a plain domain.
    routed: Option<&'a PlainRouter>,
    /// True if the switch has physical networks.
    is_bridged: bool,
    datapath: Datapath,
    here: Scope,
}

impl PortUnit<'_, '_, '_> {
    /// Adds the flows between the port's interface and its switch.
    fn physical(&mut self, port: Uuid) {
        let switch = self.port.switch;
        let sender = as_sender(self.reader, (switch, port), self.place);
        let Some((sender, (datapath, port))) = sender.zip(keys_of(self.reader, switch, port))
        else {
            return;
        };
        let ofport = self.place.ofport.get();
        let matches = Match::new().exact(Field::InPort, ofport);
        let (priority, matches, mut actions) = match &self.port.nest {
            None if self.port.is_covered => {
                let untagged = matches.masked(Field::VlanTci, 0u8, VLAN_PRESENT);
                (priority::INGRESS_PORT, untagged, Vec::new())
            }
            None => (priority::INGRESS_PORT, matches, Vec::new()),
            Some(nest) => {
                let tagged = matches.masked(Field::VlanTci, VLAN_PRESENT | nest.tag, VLAN_MASK);
                // Clear `in_port`, so that the packet can leave by the same interface to another
                // nested port or to the parent.
                let untag = vec![OfAction::PopVlan, forget_ingress_port()];
                (priority::NESTED_PORT, tagged, untag)
            }
        };
        actions.extend(sender);
        actions.extend(self.is_bridged.then(full_frames::mark));
        actions.extend(start(DatapathKind::Switch, Pipeline::Ingress));
        let classify = physical_flow(table::CLASSIFY, priority, matches, actions);
        self.draft.physical(&self.here, classify);
        let mut actions = live_migration::activation::load_ofport(self.place);
        actions.extend(start(DatapathKind::Switch, Pipeline::Egress));
        let output = port_flow(table::OUTPUT, datapath, port, actions);
        self.draft.physical(&self.here, output);
        if self.is_bridged && self.place.target.is_none() && !self.place.is_target() {
            localnet::reach(
                self.reader,
                self.draft,
                switch,
                (datapath, port),
                &self.place.node,
            );
        }
        if let Some(nest) = &self.port.nest {
            self.nested(datapath, port, nest.tag);
        }
    }

    /// Adds the flows that deliver packets to a nested port: with its VLAN tag, out of the parent's
    /// interface. That interface may also be where the packet came in, so `in_port` is cleared.
    /// Open vSwitch then no longer keeps the port's own packets from returning to it, and a flow
    /// has to.
    fn nested(&mut self, datapath: DatapathKey, port: PortKey, tag: u16) {
        let mut back = port_flow(table::OUTPUT, datapath, port, Vec::new());
        back.priority = priority::EGRESS_BY_SENDER;
        back.matches = back
            .matches
            .exact(Field::Reg(register::INPORT), port.get())
            .masked(Field::Reg(register::FLAGS), 0u8, 1u8);
        self.draft.physical(&self.here, back);
        let mut actions = record::flow::count_delivery(self.reader);
        actions.extend([
            forget_ingress_port(),
            OfAction::PushVlan(0x8100),
            OfAction::set(Field::VlanVid, VLAN_PRESENT | tag),
            OfAction::OutputField(Subfield::new(Field::Reg(register::OFPORT), 0, 16)),
        ]);
        let deliver = port_flow(table::DELIVER, datapath, port, actions);
        self.draft.physical(&self.here, deliver);
    }

    /// Adds the flows by which switches and routers find one MAC of the port, and its IP addresses.
    fn mac(&mut self, mac: Mac, ips: &[IpAddr]) {
        let of_host = self.entry_of_host(mac, ips);
        let mut subnets = Vec::new();
        let (mut is_in_none, mut is_wanted_everywhere) = (ips.is_empty(), false);
        for ip in ips {
            let reach = reach(self.reader, self.port.switch, *ip);
            let subnet = match reach {
                Reach::Subnet(subnet) => Some(subnet),
                Reach::HostRoute(..) | Reach::None => None,
            };
            let network = subnet.map(|subnet| subnet.network);
            subnets.extend(network);
            let is_switched = self.is_switched(subnet);
            let is_unrouted = matches!(reach, Reach::None);
            is_in_none |= is_unrouted;
            let askers = self.asking(network.as_slice(), is_unrouted);
            match (&self.derived, ip) {
                (None, _) => {
                    let has_entry = of_host.is_some() && derived_mac(*ip) == Some(mac);
                    let askers = if has_entry { &self.here } else { &askers };
                    responder::answer(self.draft, self.port, (mac, *ip), askers, Some(&self.here));
                }
                (Some(_), IpAddr::V4(_)) => {}
                (Some(_), IpAddr::V6(ip)) => self.find_by_ipv6(*ip, &askers),
            }
            if let Reach::HostRoute(routes, gateway) = reach {
                self.host_route(&routes.router_port, (mac, *ip), gateway);
            }
            let is_next_hop = self.route(mac, *ip, network.is_some(), is_switched);
            is_wanted_everywhere |= is_next_hop || is_switched;
        }
        let mut known = match self.routed {
            Some(_) if !is_wanted_everywhere => self.asking(&subnets, is_in_none),
            _ => self.domain(),
        };
        if let Some(derived) = self.derived.as_ref().or(of_host.as_ref()) {
            let at = (&known, &self.place.node);
            derived::found(self.draft, self.datapath, &self.port.name, derived, at);
            if self.derived.is_some() {
                return;
            }
            known = self.here.clone();
        }
        let actions = vec![Action::outport(self.port.name.clone()), Action::Output];
        let (matches, node) = (Symbol::EthDst.is(mac), &self.place.node);
        let (datapath, stage) = (self.datapath, Stage::LsInL2Lkup);
        if self.is_bridged {
            // The path differs from node to node, so the flows of the output table choose it.
            let mut add = self.draft.flows(datapath, &known);
            add(stage, priority::KNOWN_MAC, matches, actions);
            return;
        }
        self.draft.add_to(
            NewFlow {
                datapath,
                stage,
                priority: priority::KNOWN_MAC,
                matches,
                actions,
                scope: &known,
            },
            Target::OutputTo(node.clone()),
        );
    }

    /// Returns the entry by which other nodes find a MAC of a host's port, and the IPv4 address in
    /// it. Such a port is not derived, because a host sends from any address.
    fn entry_of_host(&self, mac: Mac, ips: &[IpAddr]) -> Option<Derived> {
        let is_ordinary =
            !self.is_bridged && !self.port.takes_unknown && self.place.target.is_none();
        let has_entry = self.port.is_host && is_ordinary && self.reader.options().derived_ports;
        let address = encoded_address(mac).filter(|_| has_entry)?;
        Some(Derived {
            key: address.to_bits(),
            mac,
            has_ipv4: ips.contains(&address.into()),
            ipv6: Vec::new(),
        })
    }

    /// Like [`PortUnit::mac`], on the target of a migration. The look-ups of derived ports lead to
    /// the source, so routed packets are delivered without them.
    fn mac_on_target(&mut self, mac: Mac, ips: &[IpAddr]) {
        for ip in ips.iter().copied() {
            if self.derived.is_none() {
                let here = &self.here;
                responder::answer(self.draft, self.port, (mac, ip), here, Some(here));
            }
            let Some(routed) = self.routed else { continue };
            match reach(self.reader, self.port.switch, ip) {
                Reach::Subnet(subnet) if !self.is_switched(Some(subnet)) => {
                    self.locate(routed, mac, ip);
                }
                Reach::HostRoute(_, own) => self.locate_host(routed, (mac, ip), own),
                Reach::Subnet(_) | Reach::None => {}
            }
        }
    }

    fn find_by_ipv6(&mut self, ip: std::net::Ipv6Addr, askers: &Scope) {
        let at = (askers, &self.place.node);
        derived::found_by_ipv6(self.draft, self.datapath, &self.port.name, ip, at);
    }

    /// Returns true if routers reach the subnet by computing the destination MAC and letting the
    /// switch look it up, and not by location prefixes.
    fn is_switched(&mut self, subnet: Option<ConnectedNetwork>) -> bool {
        let Some(ConnectedNetwork { network, port }) = subnet.filter(|_| self.routed.is_some())
        else {
            return false;
        };
        let placement = self.reader.read(cell::SubnetPlacement(port, network));
        placement == Some(&SubnetPlacement::Switched)
    }

    /// Returns the nodes with ports that may send ARP or ND requests for an address in `subnets`.
    /// With `is_in_none`, the address is in no subnet, and any port of the switch may ask.
    fn asking(&self, subnets: &[ipnet::IpNet], is_in_none: bool) -> Scope {
        let switch = self.port.switch;
        let nodes = match is_in_none {
            true => NodeSet::Switch(switch),
            // The address has a host route. Other ports reach it through their gateway, and do not
            // ask.
            false if subnets.is_empty() => return self.here.clone(),
            false => {
                let mut subnets = subnets.to_vec();
                subnets.sort();
                subnets.dedup();
                NodeSet::Subnets(switch, subnets)
            }
        };
        Scope::on(nodes)
    }

    /// Returns the scope of all nodes with a port in the domain.
    fn domain(&self) -> Scope {
        Scope::domain(self.port.switch)
    }

    /// Adds the flows by which routers deliver to an address. Returns true if it is the next hop of
    /// a route that other nodes use too.
    fn route(&mut self, mac: Mac, ip: IpAddr, is_in_subnet: bool, is_switched: bool) -> bool {
        // Derived ports need no such flow, because the router port has one for the whole subnet.
        if let (Some(routed), true, false) = (self.routed, is_in_subnet, is_switched)
            && self.derived.is_none()
        {
            self.locate(routed, mac, ip);
        }
        let mut is_next_hop = false;
        for router_port in self.reader.members(cell::RouterPortsOn(self.port.switch)) {
            let Some(router_port) = self.reader.read(cell::RouterPort(router_port)).cloned() else {
                continue;
            };
            let hops = self.hops(router_port.router, ip);
            is_next_hop |= hops == Hops::OfAll;
            match hops {
                _ if is_in_subnet && self.routed.is_none() => self.resolve(&router_port, mac, ip),
                Hops::OfAll => self.resolve(&router_port, mac, ip),
                Hops::OfThisNode => {
                    gateway::resolve(self.draft, &router_port, mac, ip, &self.here);
                }
                Hops::None => {}
            }
        }
        is_next_hop
    }

    /// Adds the flows by which the router reaches an address with a host route.
    fn host_route(&mut self, router_port: &RouterPort, (mac, ip): (Mac, IpAddr), own: IpAddr) {
        let Some(routed) = self.routed else {
            let domain = self.domain();
            host_route::flow::route(self.draft, router_port, ip, &domain);
            return self.resolve(router_port, mac, ip);
        };
        if self.derived.is_some() && derived::can_store_source(own, ip.into()) {
            let host = (ip.into(), Some(own));
            return gateway::locate(self.reader, self.draft, router_port, host, &self.here);
        }
        self.locate_host(routed, (mac, ip), own);
    }

    /// Like [`PortUnit::locate`], for an address with a host route. `own` is its gateway.
    fn locate_host(&mut self, routed: &PlainRouter, (mac, ip): (Mac, IpAddr), own: IpAddr) {
        self.locate(routed, mac, ip);
        let router = Datapath::router(routed.router);
        gateway::own_errors(self.draft, router, "", (ip.into(), own), &self.here);
    }

    /// Returns which nodes have routes with `ip` as their next hop.
    fn hops(&mut self, router: Uuid, ip: IpAddr) -> Hops {
        let routes = self.reader.members(cell::RoutesVia(router, ip));
        if routes.is_empty() {
            return Hops::None;
        }
        let is_of_this_node = |route: &Uuid| {
            let route = self.reader.read(cell::Route(*route));
            route.is_some_and(|route| route.node.as_ref() == Some(&self.place.node))
        };
        match routes.iter().all(is_of_this_node) {
            true => Hops::OfThisNode,
            false => Hops::OfAll,
        }
    }

    /// Adds the flow that delivers a routed packet which a location prefix has brought to this
    /// node. It goes from the router straight to the switch's egress pipeline.
    fn locate(&mut self, routed: &PlainRouter, mac: Mac, ip: IpAddr) {
        let switch: Arc<str> = datapath_name(self.reader, self.port.switch);
        let actions = vec![
            Action::DecrementTtl,
            Symbol::EthSrc.set(routed.mac),
            Symbol::EthDst.set(mac),
            Action::deliver(switch, self.port.name.clone()),
        ];
        let datapath = Datapath::router(routed.router);
        let matches = outport("") & destined_to(ip);
        let mut add = self.draft.flows(datapath, &self.here);
        add(Stage::LrOutLocate, priority::LOCATE_PORT, matches, actions);
    }

    fn resolve(&mut self, router_port: &RouterPort, mac: Mac, ip: IpAddr) {
        let scope = self.domain();
        gateway::resolve(self.draft, router_port, mac, ip, &scope);
    }

    /// Adds the flow that sends frames with an unknown MAC to the ports that have `unknown`.
    fn unknown(&mut self) {
        let actions = vec![Action::outport(UNKNOWN), Action::Output];
        let scope = self.domain();
        let mut add = self.draft.flows(self.datapath, &scope);
        let stage = Stage::LsInL2Lkup;
        add(stage, priority::UNKNOWN_MAC, weft_expr::Expr::True, actions);
    }
}

/// The nodes whose routes name an address as next hop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hops {
    None,
    /// Only the node that the address is on.
    OfThisNode,
    /// All nodes.
    OfAll,
}
