//! The flows of a static route. They choose the egress port and the next hop's IP address. A later
//! stage finds the next hop's MAC.
//!
//! Routes with the same prefix P form an equal-cost *group* (ECMP), and are numbered by UUID. The
//! first route has the flow that selects a number, and each route has a flow for its own number:
//!
//! ```text
//!   lr_in_ip_routing       ip4.dst == P                                        reg8[0..15] = G; reg8[16..31] = select(0, 1);
//!   lr_in_ip_routing_ecmp  reg8[0..15] == G && reg8[16..31] == 1 && ip4.dst == P    out of a port, to a next hop
//! ```
//!
//! If a port R of the router selects a route table, every static route also matches the number T of
//! its own table. A packet from R gets that number first:
//!
//! ```text
//!   lr_in_ip_routing       inport == R && reg7 == 0                            reg7 = T; next(this same stage)
//! ```
//!
//! The group's ID G is the priority of its routes. Together with the prefix that is unique, so no
//! ID has to be allocated. `select` hashes addresses, protocol and ports, and needs no OpenFlow
//! group. A new next hop moves only a few connections.
//!
//! A route with `options:weft-node` exists only on that node, and has the lowest priority among
//! routes of its length. It sends packets out of the cluster through the node's own host. A packet
//! that came from this host and would return to it is dropped, to prevent a loop. Load-balanced
//! packets are exempt ([`host`]), and so are the router's errors about packets from that host.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Expr, Symbol, inport};

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::RouterPort;
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, port_key};
use crate::network::unit::host;
use crate::network::unit::packet_length::check_or_skip;
use crate::output::expression::{destined_to, sent_from};
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::register::ROUTE_TABLE;
use crate::pipeline::stage::Stage;
use crate::routing::route::model::{Route, RouteTable, Side};

pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, route: Uuid) {
    let Some(read) = reader.read(cell::Route(route)).cloned() else {
        return;
    };
    if let Some(node) = read.node.clone() {
        compile_for_one_node(reader, draft, (route, &read), node);
        return;
    }
    let group = reader.members(cell::RouteGroup(read.table_row(), read.side, read.prefix));
    let count = group.len().min(usize::from(EQUAL_ROUTES_MAX));
    let position = group.iter().position(|member| *member == route);
    let numbers = position
        .filter(|position| *position < count)
        .and_then(|position| u16::try_from(position).ok())
        .zip(u16::try_from(count).ok());
    let Some((position, count)) = numbers else {
        reader.diagnose(Diagnostic {
            table: "Logical_Router_Static_Route",
            uuid: route,
            name: String::new(),
            column: "ip_prefix",
            message: format!(
                "the route is ignored: the router already has {EQUAL_ROUTES_MAX} other routes for {}, and no more can share its packets; remove some",
                read.prefix
            ),
        });
        return;
    };
    let (mut actions, mtu) = way(reader, &read);
    let Some(matches) = packets(reader, &read) else {
        return;
    };
    draft.own("Logical_Router_Static_Route", route, "");
    let rank = match read.side {
        Side::Destination => Rank::Static,
        Side::Source => Rank::Fallback,
    };
    let priority = route_priority(read.prefix, rank);
    let scope = Scope::domain(read.router);
    let datapath = Datapath::router(read.router);
    let mut add = draft.flows(datapath, &scope);
    if count == 1 {
        add(Stage::LrInIpRouting, priority, matches, actions);
        return;
    }
    let (group, number) = (Symbol::Reg8.bits(0, 15), Symbol::Reg8.bits(16, 31));
    // A priority is never 0, which in the register means that no group was chosen.
    let name = priority;
    if position == 0 {
        let choose = vec![group.set(name), Action::select(number, count)];
        add(Stage::LrInIpRouting, priority, matches.clone(), choose);
    }
    let chosen = group.is(name) & number.is(position) & matches;
    continue_after_choice(&mut actions, mtu);
    add(
        Stage::LrInIpRoutingEcmp,
        priority::CHOSEN_ROUTE,
        chosen,
        actions,
    );
}

/// Returns the match for the packets that a route applies to. `None` if its table has no number.
fn packets(reader: &mut Reader<'_>, route: &Route) -> Option<Expr> {
    let matches = match route.side {
        Side::Destination => destined_to(route.prefix),
        Side::Source => sent_from(route.prefix),
    };
    let table = match route.table {
        RouteTable::Only => return Some(matches),
        RouteTable::Main => 0,
        RouteTable::Of(port) => port_key(reader, route.router, port)?.get(),
    };
    Some(ROUTE_TABLE.is(table) & matches)
}

/// Selects the route table of packets that enter by a router port.
pub(crate) fn select_table(reader: &mut Reader<'_>, draft: &mut Draft, router_port: &RouterPort) {
    let Some(table) = &router_port.route_table else {
        return;
    };
    let router = router_port.router;
    let first = reader.first(cell::PortsOfTable(router, Arc::clone(table)));
    let Some(number) = first.and_then(|first| port_key(reader, router, first)) else {
        return;
    };
    let scope = Scope::domain(router);
    let datapath = Datapath::router(router);
    let stage = Stage::LrInIpRouting;
    let again = stage.enter();
    let select = vec![ROUTE_TABLE.set(number.get()), again];
    let entered = inport(router_port.name.clone()) & ROUTE_TABLE.is(0);
    draft.flows(datapath, &scope)(stage, priority::ROUTE_TABLE, entered, select);
}

/// Adds the flows of a route for one node.
fn compile_for_one_node(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (route, read): (Uuid, &Route),
    node: NodeName,
) {
    let (mut actions, mtu) = way(reader, read);
    continue_after_choice(&mut actions, mtu);
    let Some(matches) = packets(reader, read) else {
        return;
    };
    draft.own("Logical_Router_Static_Route", route, "");
    let scope = Scope::At(node.clone());
    let datapath = Datapath::router(read.router);
    let mut add = draft.flows(datapath, &scope);
    let (group, number) = (Symbol::Reg8.bits(0, 15), Symbol::Reg8.bits(16, 31));
    let priority = route_priority(read.prefix, Rank::Fallback);
    let name = priority;
    let choose = vec![group.set(name), number.set(ONE_NODE), Action::next()];
    add(Stage::LrInIpRouting, priority, matches.clone(), choose);
    let chosen = group.is(name) & number.is(ONE_NODE) & matches;
    add(
        Stage::LrInIpRoutingEcmp,
        priority::CHOSEN_ROUTE,
        chosen.clone(),
        actions.clone(),
    );
    let Some(hop) = &read.next_hop else { return };
    let Some(router_port) = reader.read(cell::RouterPort(hop.port)).cloned() else {
        return;
    };
    let returning = inport(router_port.name.clone()) & chosen;
    add(
        Stage::LrInIpRoutingEcmp,
        priority::HOST_LOOP,
        returning.clone(),
        vec![Action::Drop],
    );
    // An error has no source yet, and keeps the ingress port of the packet that caused it.
    let unspecified = match read.prefix {
        IpNet::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        IpNet::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    if read.side == Side::Destination || read.prefix.contains(&unspecified) {
        add(
            Stage::LrInIpRoutingEcmp,
            priority::ERROR_TO_HOST,
            returning.clone() & sent_from(unspecified),
            actions.clone(),
        );
    }
    if read.side == Side::Destination {
        // Load-balanced packets are exempt from the drop above. So are those to the `pools`, the
        // networks for addresses of load balancers.
        let uplinks = reader.read(cell::Uplinks(node)).into_iter();
        let pools = IpNet::aggregate(&uplinks.flat_map(|it| it.pools()).collect());
        host::send_back(
            &mut add,
            &router_port,
            (hop.address, &pools),
            &returning,
            actions,
        );
    }
}

/// Returns the register and its value for packets that take the default route of their own node.
pub(crate) fn own_default_route() -> (Symbol, u32) {
    let name = route_priority(IpNet::default(), Rank::Fallback);
    (Symbol::Reg8, u32::from(ONE_NODE) << 16 | u32::from(name))
}

/// Returns the actions of a route, and the MTU of its egress port. The actions drop the packet if
/// the route discards, or if the port does not exist.
fn way(reader: &mut Reader<'_>, route: &Route) -> (Vec<Action>, Option<u16>) {
    let Some(hop) = &route.next_hop else {
        return (vec![Action::Drop], None);
    };
    match reader.read(cell::RouterPort(hop.port)).cloned() {
        None => (vec![Action::Drop], None),
        Some(router_port) => (towards(&router_port, hop.address), router_port.mtu),
    }
}

/// Adapts a route's actions to the stage `lr_in_ip_routing_ecmp`. From there, `next` leads to the
/// MTU check, which a port without an MTU has to skip.
fn continue_after_choice(actions: &mut [Action], mtu: Option<u16>) {
    if let Some(last) = actions.last_mut().filter(|last| **last == Action::next()) {
        *last = check_or_skip(mtu);
    }
}

/// The order of routes with the same prefix length, from last to first. It is the same as in OVN.
#[derive(Clone, Copy)]
pub(crate) enum Rank {
    /// A route by source, or for one node only.
    Fallback = 1,
    Static = 2,
    Connected = 3,
}

/// Returns the priority of a route. A longer prefix takes precedence, whatever the rank. The result
/// is never 0, which is the priority of the flow for packets without a route.
pub(crate) fn route_priority(prefix: IpNet, rank: Rank) -> u16 {
    u16::from(prefix.prefix_len()) * Rank::Connected as u16 + rank as u16
}

/// Sends the packet out of a router port, to a next hop.
pub(crate) fn towards(router_port: &RouterPort, next_hop: IpAddr) -> Vec<Action> {
    let hop = match next_hop {
        IpAddr::V4(address) => Symbol::Reg0.set(address),
        IpAddr::V6(address) => Symbol::XxReg0.set(address),
    };
    leave(router_port, hop)
}

/// Sends the packet out of a router port to its destination, which is in a network connected there.
pub(crate) fn towards_destination(router_port: &RouterPort, network: IpNet) -> Vec<Action> {
    leave(
        router_port,
        match network {
            IpNet::V4(_) => Symbol::Reg0.copy_from(Symbol::Ip4Dst),
            IpNet::V6(_) => Symbol::XxReg0.copy_from(Symbol::Ip6Dst),
        },
    )
}

fn leave(router_port: &RouterPort, hop: Action) -> Vec<Action> {
    vec![
        hop,
        Symbol::EthSrc.set(router_port.mac),
        Action::outport(router_port.name.clone()),
        // A router may send a packet out of its ingress port.
        Symbol::FlagsLoopback.set(1),
        Action::next(),
    ]
}

/// The route number that stands for the route of a single node. No group has that many routes.
const ONE_NODE: u16 = 0xffff;
/// Maximum number of routes in a group.
const EQUAL_ROUTES_MAX: u16 = 256;
