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

use super::draft::{Draft, physical_flow, tunnel};
use super::packet_length;
use crate::logical_flow::{Datapath, Scope};
use crate::pipeline::{DatapathKind, ELSEWHERE, FLOOD, PortKey, Stage, register, table};

pub(crate) fn compile(draft: &mut Draft) {
    switch_port_security(draft);
    switch_balancing(draft);
    switch_forwarding(draft);
    router_ingress(draft);
    router_local(draft);
    router_egress(draft);
    physical(draft);
}

/// A flow of every switch, on every node.
pub(crate) fn switch(
    draft: &mut Draft,
    stage: Stage,
    priority: u16,
    matches: impl Into<Expr>,
    actions: Vec<Action>,
) {
    let datapath = Datapath::Every(DatapathKind::Switch);
    draft.flows(datapath, &Scope::Everywhere)(stage, priority, matches.into(), actions);
}

fn router(
    draft: &mut Draft,
    stage: Stage,
    priority: u16,
    matches: impl Into<Expr>,
    actions: Vec<Action>,
) {
    let datapath = Datapath::Every(DatapathKind::Router);
    draft.flows(datapath, &Scope::Everywhere)(stage, priority, matches.into(), actions);
}

fn next() -> Vec<Action> {
    vec![Action::next()]
}

fn drop_it() -> Vec<Action> {
    vec![Action::Drop]
}

fn switch_port_security(draft: &mut Draft) {
    let stage = Stage::LsInCheckPortSec;
    let bad = Expr::from(Predicate::VlanPresent) | Symbol::EthSrc.bit(40).is(1);
    switch(draft, stage, 100, bad, drop_it());

    // Packets that reach this stage have a MAC of their port.
    let stage = Stage::LsInIpPortSec;
    switch(draft, stage, 100, dhcp(), next());
    switch(draft, stage, 100, unspecified(), next());

    let stage = Stage::LsInNdPortSec;
    switch(draft, stage, 110, unreadable(), drop_it());
    // A solicitation without a link-layer address cannot contain a wrong one.
    switch(draft, stage, 100, reply::nd_bare_solicitation(), next());
    switch(draft, stage, 80, Predicate::Nd, drop_it());
    switch(draft, stage, 0, Expr::True, next());

    let stage = Stage::LsOutCheckPortSec;
    // In a frame to a port's own MAC, the port's entries decide.
    let to_group = Symbol::EthMcast.is(1) & (to_group4() | to_group6());
    switch(draft, stage, 100, to_group, vec![Action::Output]);
    switch(draft, stage, 0, Expr::True, vec![Action::Output]);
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

/// Lets packets skip the stages of load balancing, on switches without load balancers.
fn switch_balancing(draft: &mut Draft) {
    let past = Stage::LsInHairpin.following();
    let past = past.map_or(Action::Drop, |stage| {
        Action::next_stage(Pipeline::Ingress, stage.number())
    });
    switch(draft, Stage::LsInPreLb, 0, Expr::True, vec![past]);
    for stage in [Stage::LsOutUnsnat, Stage::LsOutPreLb] {
        switch(draft, stage, 0, Expr::True, next());
    }
}

fn switch_forwarding(draft: &mut Draft) {
    let stage = Stage::LsInArpRsp;
    switch(draft, stage, 110, reply::nd_bare_solicitation(), next());
    for reserved in [reply::ND_HOST, reply::ND_ROUTER] {
        let (half_made, answer) = (reply::nd_half_made(reserved), reply::nd_answer(reserved));
        switch(draft, stage, 60, half_made, answer);
    }
    switch(draft, stage, 0, Expr::True, next());
    let stage = Stage::LsInL2Lkup;
    let flood = vec![Action::outport(FLOOD), Action::Output];
    switch(draft, stage, 70, Symbol::EthMcast.is(1), flood);
    // Only switches of plain domains have this group. In other domains every node knows every MAC.
    let elsewhere = vec![Action::outport(ELSEWHERE), Action::Output];
    switch(draft, stage, 0, Expr::True, elsewhere);
}

fn router_ingress(draft: &mut Draft) {
    let stage = Stage::LrInAdmission;
    let bad = Predicate::VlanPresent | Symbol::EthSrc.bit(40).is(1);
    router(draft, stage, 100, bad, drop_it());
    router(draft, stage, 100, Symbol::EthMcast.is(1), drop_it());
    router(draft, stage, 0, Expr::True, next());

    let stage = Stage::LrInIpInput;
    let prefix4 = |a, length| Constant::prefix(Ipv4Addr::new(a, 0, 0, 0), length);
    let prefix6 = |a, length| Constant::prefix(Ipv6Addr::new(a, 0, 0, 0, 0, 0, 0, 0), length);
    let (this, loopback, group) = (prefix4(0, 8), prefix4(127, 8), prefix4(224, 4));
    let broadcast = Constant::from(Ipv4Addr::BROADCAST);
    let nowhere4 = [this, loopback, group, broadcast];
    router(
        draft,
        stage,
        100,
        Symbol::Ip4Src.one_of(nowhere4),
        drop_it(),
    );
    router(
        draft,
        stage,
        100,
        Symbol::Ip4Dst.one_of(nowhere4),
        drop_it(),
    );
    let low6 = Constant::prefix(Ipv6Addr::UNSPECIFIED, 127);
    router(
        draft,
        stage,
        100,
        Symbol::Ip6Src.one_of([low6, prefix6(0xff00, 8)]),
        drop_it(),
    );
    router(
        draft,
        stage,
        100,
        Symbol::Ip6Dst.one_of([low6, prefix6(0xff00, 8)]),
        drop_it(),
    );
    // Link-local packets stay on their link (RFC 4291 §2.5.6); pings to the router itself come before this.
    let link_local = prefix6(0xfe80, 10);
    router(draft, stage, 30, Symbol::Ip6Src.is(link_local), drop_it());
    router(draft, stage, 30, Symbol::Ip6Dst.is(link_local), drop_it());
    // Only IP packets are routed.
    router(draft, stage, 0, Expr::True, next());

    // Without a route: "network unreachable" or "no route to destination" (RFC 792, RFC 4443 §3.1).
    let routing = Stage::LrInIpRouting;
    router_error(draft, routing, 0, &Expr::True, [(3, 0), (1, 0)]);

    for stage in [
        Stage::LrInUnsnat,
        Stage::LrInDefrag,
        Stage::LrInDnat,
        Stage::LrOutUndnat,
        Stage::LrOutSnat,
    ] {
        router(draft, stage, 0, Expr::True, next());
    }
    let onwards = vec![packet_length::check_or_skip(None)];
    router(draft, Stage::LrInIpRoutingEcmp, 0, Expr::True, onwards);

    let stage = Stage::LrInIpTtl;
    expired(draft, stage, 100, &Expr::True);
    router(
        draft,
        stage,
        0,
        Predicate::Ip,
        vec![Action::DecrementTtl, Action::next()],
    );
}

/// Handles packets to the router's own addresses: replies to pings, and rejects TCP and UDP.
fn router_local(draft: &mut Draft) {
    let stage = Stage::LrInLocal;
    let route = || Action::next_stage(Pipeline::Ingress, Stage::LrInIpRouting.number());
    let ping4 = Symbol::Icmp4Type.is(8) & Symbol::Icmp4Code.is(0);
    let ping6 = Symbol::Icmp6Type.is(128) & Symbol::Icmp6Code.is(0);
    for (ping, mut answer) in [
        (ping4, reply::ping4_answer()),
        (ping6, reply::ping6_answer()),
    ] {
        answer.push(route());
        router(draft, stage, 90, ping, answer);
    }
    let back = vec![Symbol::FlagsLoopback.set(1), route()];
    let refuse = vec![Action::replace(Replacement::Reject, back)];
    let transport = Expr::any([Predicate::Tcp, Predicate::Udp]);
    router(draft, stage, 80, transport, refuse);
}

/// Answers packets with an expired TTL with "exceeded in transit" (RFC 792, RFC 4443 §3.3).
fn expired(draft: &mut Draft, stage: Stage, priority: u16, which: &Expr) {
    let which = which.clone() & Symbol::IpTtl.one_of([0, 1]);
    router_error(draft, stage, priority, &which, [(11, 0), (3, 0)]);
}

/// Replies to the packets that match `which` with an ICMP error. The array has type and code, first
/// for ICMP and then for ICMPv6.
fn router_error(
    draft: &mut Draft,
    stage: Stage,
    priority: u16,
    which: &Expr,
    [ip4, ip6]: [(u8, u8); 2],
) {
    let routing = Stage::LrInIpRouting.number();
    let error4 = reply::router_error4(ip4.0, ip4.1, routing);
    let error6 = reply::router_error6(ip6.0, ip6.1, routing);
    let of = |family: Predicate| which.clone() & family;
    router(draft, stage, priority, of(Predicate::Ip4), vec![error4]);
    router(draft, stage, priority, of(Predicate::Ip6), vec![error6]);
}

fn router_egress(draft: &mut Draft) {
    let stage = Stage::LrOutLocate;
    let lost = || outport("");
    // The router creates its ICMP errors without a source address. Flows for its ports and networks
    // fill it in, with a higher priority. An error that none of them matches is dropped.
    let unspecified4 = Symbol::Ip4Src.is(Ipv4Addr::UNSPECIFIED);
    let unspecified6 = Symbol::Ip6Src.is(Ipv6Addr::UNSPECIFIED);
    router(draft, stage, 5, unspecified4, drop_it());
    router(draft, stage, 5, unspecified6, drop_it());
    expired(draft, stage, 80, &lost());
    router(draft, stage, 10, lost(), drop_it());
    router(draft, stage, 0, Expr::True, next());
    router(
        draft,
        Stage::LrOutDelivery,
        0,
        Expr::True,
        vec![Action::Output],
    );
}

/// Adds the default flows of the tables between the logical pipelines.
fn physical(draft: &mut Draft) {
    let resubmit = |table: crate::pipeline::TableId| OfAction::Resubmit { table: table.get() };
    let mut add = |table: crate::pipeline::TableId, priority, matches, actions| {
        let flow = physical_flow(table, priority, matches, actions);
        draft.physical(&Scope::Everywhere, flow);
    };
    let to_port = |key: u16| Match::new().exact(Field::Reg(register::OUTPORT), key);
    // This flag limits a packet from the tunnel to the ports of this node, which prevents loops.
    let from_outside = || OfAction::SetField {
        field: Field::Reg(register::FLAGS),
        value: register::FROM_OUTSIDE.into(),
        mask: register::FROM_OUTSIDE.into(),
    };
    let lookup = vec![
        from_outside(),
        OfAction::set(Field::Reg(register::OUTPORT), 0u8),
        resubmit(Stage::LsInL2Lkup.table()),
    ];
    add(
        table::TUNNEL_IN,
        100,
        to_port(PortKey::ELSEWHERE.get()),
        lookup,
    );
    let egress = Stage::first(DatapathKind::Router, Pipeline::Egress);
    let locate = egress
        .map(|stage| resubmit(stage.table()))
        .into_iter()
        .collect();
    add(table::TUNNEL_IN, 100, to_port(0), locate);
    add(
        table::TUNNEL_IN,
        0,
        Match::new(),
        vec![from_outside(), resubmit(table::OUTPUT)],
    );
    let far = Match::new().masked(Field::Reg(register::OUTPORT), register::FAR, register::FAR);
    let send = [resubmit(table::SENDER)].into_iter().chain(tunnel());
    add(table::OUTPUT, 120, far, send.collect());
    add(table::COPY, 0, Match::new(), tunnel());
    let ofport = Subfield::new(Field::Reg(register::OFPORT), 0, 16);
    add(
        table::DELIVER,
        0,
        Match::new(),
        vec![OfAction::OutputField(ofport)],
    );
}
