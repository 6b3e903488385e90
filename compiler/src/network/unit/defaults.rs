//! Default flows, which are the same for every switch or every router, and are on every node.
//!
//! A packet that matches no flow of a stage is dropped. So most stages need a flow here with
//! priority 0 that passes the packet on. The other flows here implement rules that hold for all
//! ports, such as dropping invalid addresses, or returning ICMP errors when the TTL expires.
//!
//! Must not: depend on rows.

use std::net::{Ipv4Addr, Ipv6Addr};

use openflow_rs::{Action as OfAction, Field, Match, Subfield};
use weft_expr::{Action, Constant, Expr, Pipeline, Predicate, Replacement, Symbol, outport, reply};

use super::draft::{Draft, start, tunnel};
use super::{echo_reply, packet_length};
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::set_flag;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, ELSEWHERE, FLOOD, PortKey, priority, register, table};

/// The stages that pass a packet on if no other flow matches.
const PASSING: &[Stage] = &[
    Stage::LsInQos,
    Stage::LsInDhcpOptions,
    Stage::LsInDnsLookup,
    Stage::LsOutUnsnat,
    Stage::LsOutPreLb,
    Stage::LsOutQos,
    Stage::LrInQos,
    Stage::LrInUnsnat,
    Stage::LrInDefrag,
    Stage::LrInDnat,
    Stage::LrInPolicy,
    Stage::LrOutUndnat,
    Stage::LrOutSnat,
];

/// `before_delivery` has the actions that precede the output to a port.
pub(crate) fn compile(draft: &mut Draft, before_delivery: Vec<OfAction>) {
    switch_port_security(draft);
    // Switches without load balancers skip the stages of load balancing.
    shared(draft, Stage::LsInPreLb).otherwise(vec![Stage::LsInPoliced.enter()]);
    switch_forwarding(draft);
    router_ingress(draft);
    router_local(draft);
    router_egress(draft);
    for stage in PASSING {
        shared(draft, *stage).otherwise(next());
    }
    physical(draft, before_delivery);
}

/// A stage of every switch or of every router, on every node.
pub(crate) struct SharedStage<'a>(&'a mut Draft, Stage);

impl SharedStage<'_> {
    pub(crate) fn add(&mut self, priority: u16, matches: impl Into<Expr>, actions: Vec<Action>) {
        let datapath = Datapath::Every(self.1.kind());
        self.0.flows(datapath, &Scope::Everywhere)(self.1, priority, matches.into(), actions);
    }

    /// Adds the flow for packets that no other flow of the stage matches.
    pub(crate) fn otherwise(&mut self, actions: Vec<Action>) {
        self.add(priority::DEFAULT, Expr::True, actions);
    }
}

/// Returns the place for the flows that all datapaths have in a stage.
pub(crate) fn shared(draft: &mut Draft, stage: Stage) -> SharedStage<'_> {
    SharedStage(draft, stage)
}

fn next() -> Vec<Action> {
    vec![Action::next()]
}

fn drop_it() -> Vec<Action> {
    vec![Action::Drop]
}

fn switch_port_security(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsInCheckPortSec);
    let bad = Expr::from(Predicate::VlanPresent) | Symbol::EthSrc.bit(40).is(1);
    stage.add(priority::BAD_FRAME, bad, drop_it());

    // The previous stage has checked the source MAC. Any port may send these packets, which have no
    // source IP address yet.
    let mut stage = shared(draft, Stage::LsInIpPortSec);
    stage.add(priority::NO_SOURCE, dhcp(), next());
    stage.add(priority::NO_SOURCE, unspecified(), next());

    let mut stage = shared(draft, Stage::LsInNdPortSec);
    stage.add(priority::ND_UNREADABLE, unreadable(), drop_it());
    // A solicitation without the link-layer address option cannot forge a MAC.
    stage.add(priority::ND_BARE, reply::nd_bare_solicitation(), next());
    stage.add(priority::ND_FOREIGN, Predicate::Nd, drop_it());
    stage.otherwise(next());

    let mut stage = shared(draft, Stage::LsOutCheckPortSec);
    // Broadcast and multicast frames may reach any port. If such an IP packet is in a unicast
    // frame, the flows of the receiving port decide.
    let to_group = Symbol::EthMcast.is(1) & (to_group4() | to_group6());
    stage.add(priority::TO_GROUP, to_group, vec![Action::Output]);
    stage.otherwise(vec![Action::Output]);
}

/// Matches IPv4 multicast and broadcast destinations.
pub(super) fn to_group4() -> Expr {
    Symbol::Ip4Dst.one_of([
        Constant::prefix(Ipv4Addr::new(224, 0, 0, 0), 4),
        Constant::from(Ipv4Addr::BROADCAST),
    ])
}

/// Matches IPv6 multicast destinations.
pub(super) fn to_group6() -> Expr {
    Symbol::Ip6Dst.in_prefix(Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), 8)
}

/// Matches the DHCP requests of a client that has no address yet.
pub(super) fn dhcp() -> Expr {
    Symbol::Ip4Src.is(Ipv4Addr::UNSPECIFIED)
        & Symbol::Ip4Dst.is(Ipv4Addr::BROADCAST)
        & Symbol::UdpSrc.is(68)
        & Symbol::UdpDst.is(67)
}

/// Matches the ICMPv6 messages that a host may send from `::`: duplicate address detection and
/// multicast listener reports (RFC 4862 §5.4, RFC 3810 §5.2.13).
pub(crate) fn unspecified() -> Expr {
    let link_scope = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0);
    Symbol::Ip6Src.is(Ipv6Addr::UNSPECIFIED)
        & Symbol::Ip6Dst.in_prefix(link_scope, 16)
        & Symbol::Icmp6Type.one_of([131, 135, 143])
}

/// Matches neighbour discovery messages with a repeated option. Open vSwitch parses neither their
/// target nor their options, but hosts accept them. So they could bypass port security.
pub(super) fn unreadable() -> Expr {
    Predicate::Nd & Symbol::NdTarget.is(Ipv6Addr::UNSPECIFIED)
}

fn switch_forwarding(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsInArpRsp);
    let bare = reply::nd_bare_solicitation();
    stage.add(priority::ND_UNANSWERED, bare, next());
    for reserved in [reply::ND_HOST, reply::ND_ROUTER] {
        let (half_made, answer) = (reply::nd_half_made(reserved), reply::nd_answer(reserved));
        stage.add(priority::ND_COMPLETE, half_made, answer);
    }
    stage.otherwise(next());
    let mut stage = shared(draft, Stage::LsInL2Lkup);
    let flood = vec![Action::outport(FLOOD), Action::Output];
    stage.add(priority::MULTICAST, Symbol::EthMcast.is(1), flood);
    // Unknown MAC: let the other nodes look it up. Only switches of plain domains have this group.
    // In other domains every node knows every MAC, so the packet is dropped.
    let elsewhere = vec![Action::outport(ELSEWHERE), Action::Output];
    stage.otherwise(elsewhere);
}

fn router_ingress(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LrInAdmission);
    let bad = Predicate::VlanPresent | Symbol::EthSrc.bit(40).is(1);
    stage.add(priority::BAD_FRAME, bad, drop_it());
    stage.add(priority::BAD_FRAME, Symbol::EthMcast.is(1), drop_it());
    stage.otherwise(next());

    let mut stage = shared(draft, Stage::LrInIpInput);
    let prefix4 = |a, length| Constant::prefix(Ipv4Addr::new(a, 0, 0, 0), length);
    let prefix6 = |a, length| Constant::prefix(Ipv6Addr::new(a, 0, 0, 0, 0, 0, 0, 0), length);
    let (this, loopback, group) = (prefix4(0, 8), prefix4(127, 8), prefix4(224, 4));
    let broadcast = Constant::from(Ipv4Addr::BROADCAST);
    let nowhere4 = [this, loopback, group, broadcast];
    let mut refuse = |address| stage.add(priority::BAD_ADDRESS, address, drop_it());
    refuse(Symbol::Ip4Src.one_of(nowhere4));
    refuse(Symbol::Ip4Dst.one_of(nowhere4));
    let low6 = Constant::prefix(Ipv6Addr::UNSPECIFIED, 127);
    refuse(Symbol::Ip6Src.one_of([low6, prefix6(0xff00, 8)]));
    refuse(Symbol::Ip6Dst.one_of([low6, prefix6(0xff00, 8)]));
    // Link-local packets are not routed (RFC 4291 §2.5.6). Pings to the router's own link-local
    // address are answered before they get here.
    let link_local = prefix6(0xfe80, 10);
    for address in [Symbol::Ip6Src, Symbol::Ip6Dst] {
        stage.add(priority::LINK_LOCAL, address.is(link_local), drop_it());
    }
    // Other protocols than IP pass here, but no route matches them.
    stage.otherwise(next());

    // Without a route: "network unreachable" or "no route to destination" (RFC 792, RFC 4443 §3.1).
    let routing = &mut shared(draft, Stage::LrInIpRouting);
    router_error(routing, priority::DEFAULT, &Expr::True, [(3, 0), (1, 0)]);

    let onwards = vec![packet_length::check_or_skip(None)];
    shared(draft, Stage::LrInIpRoutingEcmp).otherwise(onwards);

    let mut stage = shared(draft, Stage::LrInIpTtl);
    expired(&mut stage, priority::EXPIRED, &Expr::True);
    let decrement = vec![Action::DecrementTtl, Action::next()];
    stage.add(priority::DEFAULT, Predicate::Ip, decrement);
}

/// Handles packets to the router's own addresses: replies to pings, and rejects TCP and UDP.
fn router_local(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LrInLocal);
    let route = || Stage::LrInIpRouting.enter();
    let ping4 = Symbol::Icmp4Type.is(8) & Symbol::Icmp4Code.is(0);
    let ping6 = Symbol::Icmp6Type.is(128) & Symbol::Icmp6Code.is(0);
    for (ping, mut answer) in [
        (ping4, reply::ping4_answer()),
        (ping6, reply::ping6_answer()),
    ] {
        answer.push(route());
        stage.add(priority::PING, ping, answer);
    }
    let back = vec![Symbol::FlagsLoopback.set(1), route()];
    let refuse = vec![Action::replace(Replacement::Reject, back)];
    let transport = Expr::any([Predicate::Tcp, Predicate::Udp]);
    stage.add(priority::CLOSED_PORT, transport, refuse);
}

/// Answers packets with an expired TTL with "exceeded in transit" (RFC 792, RFC 4443 §3.3).
fn expired(stage: &mut SharedStage<'_>, priority: u16, which: &Expr) {
    let which = which.clone() & Symbol::IpTtl.one_of([0, 1]);
    router_error(stage, priority, &which, [(11, 0), (3, 0)]);
}

/// Replies to the packets that match `which` with an ICMP error. The array has type and code, first
/// for ICMP and then for ICMPv6.
fn router_error(
    stage: &mut SharedStage<'_>,
    priority: u16,
    which: &Expr,
    [ip4, ip6]: [(u8, u8); 2],
) {
    let routing = Stage::LrInIpRouting.number();
    let error4 = reply::router_error4(ip4.0, ip4.1, routing);
    let error6 = reply::router_error6(ip6.0, ip6.1, routing);
    let of = |family: Predicate| which.clone() & family;
    stage.add(priority, of(Predicate::Ip4), vec![error4]);
    stage.add(priority, of(Predicate::Ip6), vec![error6]);
}

fn router_egress(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LrOutLocate);
    let lost = || outport("");
    // The router creates its ICMP errors without a source address. Flows for its ports and networks
    // fill it in, with a higher priority. An error that none of them matches is dropped.
    let unspecified4 = Symbol::Ip4Src.is(Ipv4Addr::UNSPECIFIED);
    let unspecified6 = Symbol::Ip6Src.is(Ipv6Addr::UNSPECIFIED);
    stage.add(priority::ERROR_NO_SOURCE, unspecified4, drop_it());
    stage.add(priority::ERROR_NO_SOURCE, unspecified6, drop_it());
    expired(&mut stage, priority::EXPIRED_HERE, &lost());
    stage.add(priority::LOCATE_NOTHING, lost(), drop_it());
    stage.otherwise(next());
    shared(draft, Stage::LrOutDelivery).otherwise(vec![Action::Output]);
}

/// Adds the default flows of the tables between the logical pipelines.
fn physical(draft: &mut Draft, mut deliver: Vec<OfAction>) {
    let mut add = draft.physical_flows(&Scope::Everywhere);
    let to_port = |key: u16| Match::new().exact(Field::Reg(register::OUTPORT), key);
    // This flag limits a packet from the tunnel to the ports of this node, which prevents loops.
    let from_outside = || set_flag(Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
    let lookup = vec![
        from_outside(),
        OfAction::set(Field::Reg(register::OUTPORT), 0u8),
        resubmit(Stage::LsInL2Lkup.table()),
    ];
    let (arrived, elsewhere) = (table::TUNNEL_IN, to_port(PortKey::ELSEWHERE.get()));
    add(arrived, priority::TUNNEL_LOOK_UP, elsewhere, lookup);
    let locate = Vec::from_iter(start(DatapathKind::Router, Pipeline::Egress));
    add(arrived, priority::TUNNEL_LOOK_UP, to_port(0), locate);
    let output = vec![from_outside(), resubmit(table::OUTPUT)];
    add(arrived, priority::DEFAULT, Match::new(), output);
    let far = Match::new().masked(Field::Reg(register::OUTPORT), register::FAR, register::FAR);
    let send = [resubmit(table::SENDER)].into_iter().chain(tunnel());
    add(table::OUTPUT, priority::FAR_PORT, far, send.collect());
    for (table, actions) in echo_reply::landings() {
        add(table, priority::DEFAULT, Match::new(), actions);
    }
    add(table::COPY, priority::DEFAULT, Match::new(), tunnel());
    let ofport = Subfield::new(Field::Reg(register::OFPORT), 0, 16);
    deliver.push(OfAction::OutputField(ofport));
    add(table::DELIVER, priority::DEFAULT, Match::new(), deliver);
}
