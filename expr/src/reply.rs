//! Flows that answer ARP requests, neighbour solicitations and pings in place of the host, by
//! turning the request into the reply.
//!
//! ARP and ping take one flow. A neighbour advertisement takes two, because Open vSwitch lets a
//! flow write `nd.tll` only if it matches advertisements. The first flow stores the MAC in a
//! register, so that all addresses share the second one:
//!
//! ```text
//!   nd_ns && nd.sll == 0                next;
//!   nd_ns && nd.target == A             xreg4 = MAC and router flag; icmp6.type = 136; flags.nd_reply = 1; next(the same stage);
//!   flags.nd_reply && nd_na && xreg4…   nd.options_type = 2; nd.reserved = …; nd.tll = xreg4; addresses; output;
//! ```
//!
//! A solicitation without a source link-layer option has no room for the target's, so a flow of
//! higher priority (the first line) passes it on unanswered. That flow matches the address in the
//! option and not the option's type, because the kernel datapath does not report the type when it
//! revalidates a cached flow. `flags.nd_reply` distinguishes a half-finished answer from an
//! advertisement that a host has sent.
//!
//! Every answer ends by sending the packet back to its port
//! (`outport = inport; flags.loopback = 1; output;`).

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::action::{Action, Pipeline, Replacement};
use crate::address::Mac;
use crate::expr::Expr;
use crate::symbol::{Predicate, Symbol};

/// Flags of a host's solicited advertisement: solicited, override (RFC 4861 §4.4).
pub const ND_HOST: u32 = 0x6000_0000;
/// Flags of a router's solicited advertisement: router, solicited, override (RFC 4861 §4.4).
pub const ND_ROUTER: u32 = 0xe000_0000;

/// Matches an ARP request for `address`.
#[must_use]
pub fn arp_request(address: Ipv4Addr) -> Expr {
    Predicate::Arp & Symbol::ArpOp.is(1) & Symbol::ArpTpa.is(address)
}

/// Turns an ARP request into the reply that `address` is at `mac`.
#[must_use]
pub fn arp_answer(mac: Mac, address: Ipv4Addr) -> Vec<Action> {
    let mut actions = vec![
        Symbol::EthDst.copy_from(Symbol::EthSrc),
        Symbol::EthSrc.set(mac),
        Symbol::ArpOp.set(2),
        Symbol::ArpTha.copy_from(Symbol::ArpSha),
        Symbol::ArpSha.set(mac),
        Symbol::ArpTpa.copy_from(Symbol::ArpSpa),
        Symbol::ArpSpa.set(address),
    ];
    actions.extend(turn_back());
    actions
}

/// Matches a neighbour solicitation for `address`.
#[must_use]
pub fn nd_solicitation(address: Ipv6Addr) -> Expr {
    Predicate::NdNs & Symbol::NdTarget.is(address)
}

/// Matches a neighbour solicitation that cannot be answered in place, because it has no room for a
/// link-layer address.
///
/// Probes for duplicate addresses never have room (RFC 4861 §4.3), so a reply to `::` is never
/// needed.
#[must_use]
pub fn nd_bare_solicitation() -> Expr {
    Predicate::NdNs & Symbol::NdSll.is(Mac::default())
}

/// Actions of the first flow for the reply that the target is at `mac`. `reserved` is [`ND_HOST`]
/// or [`ND_ROUTER`].
#[must_use]
pub fn nd_turn(mac: Mac, reserved: u32, pipeline: Pipeline, table: u8) -> Vec<Action> {
    let known = u128::from(reserved >> 16) << 48 | u128::from(mac.to_bits());
    let mut actions = vec![Symbol::XReg4.set(known)];
    actions.extend(nd_turn_computed(pipeline, table));
    actions
}

/// Like [`nd_turn`], for a packet that already has `xreg4` set: the MAC in the low 48 bits, and the
/// upper half of [`ND_HOST`] or [`ND_ROUTER`] above it.
#[must_use]
pub fn nd_turn_computed(pipeline: Pipeline, table: u8) -> Vec<Action> {
    // The solicitation becomes an advertisement, and passes the same stage again.
    vec![
        Symbol::Icmp6Type.set(136),
        Symbol::FlagsNdReply.set(1),
        Action::next_stage(pipeline, table),
    ]
}

/// Match of the second flow. `reserved` is [`ND_HOST`] or [`ND_ROUTER`].
#[must_use]
pub fn nd_half_made(reserved: u32) -> Expr {
    let is_router = Symbol::XReg4.bit(63).is(u128::from(reserved >> 31));
    Symbol::FlagsNdReply.is(1) & Predicate::NdNa & is_router
}

/// Actions of the second flow. `reserved` is [`ND_HOST`] or [`ND_ROUTER`].
#[must_use]
pub fn nd_answer(reserved: u32) -> Vec<Action> {
    let mac = || Symbol::XReg4.bits(0, 47);
    let mut actions = vec![
        Symbol::EthDst.copy_from(Symbol::EthSrc),
        Symbol::EthSrc.copy_from(mac()),
        Symbol::Ip6Dst.copy_from(Symbol::Ip6Src),
        Symbol::Ip6Src.copy_from(Symbol::NdTarget),
        Symbol::NdOptionsType.set(2),
        Symbol::NdReserved.set(reserved),
        Symbol::NdTll.copy_from(mac()),
        Symbol::FlagsNdReply.set(0),
    ];
    actions.extend(turn_back());
    actions
}

/// Matches an ICMP echo request to `address`.
#[must_use]
pub fn ping4(address: Ipv4Addr) -> Expr {
    Predicate::Icmp4
        & Symbol::Icmp4Type.is(8)
        & Symbol::Icmp4Code.is(0)
        & Symbol::Ip4Dst.is(address)
}

/// Turns an echo request into its reply. The caller adds the actions that send it.
#[must_use]
pub fn ping4_answer() -> Vec<Action> {
    vec![
        Action::exchange(Symbol::Ip4Src, Symbol::Ip4Dst),
        Symbol::IpTtl.set(255),
        Symbol::Icmp4Type.set(0),
        Symbol::FlagsLoopback.set(1),
    ]
}

/// Matches an ICMPv6 echo request to `address`.
#[must_use]
pub fn ping6(address: Ipv6Addr) -> Expr {
    Predicate::Icmp6
        & Symbol::Icmp6Type.is(128)
        & Symbol::Icmp6Code.is(0)
        & Symbol::Ip6Dst.is(address)
}

/// Turns an echo request into its reply. The caller adds the actions that send it.
#[must_use]
pub fn ping6_answer() -> Vec<Action> {
    vec![
        Action::exchange(Symbol::Ip6Src, Symbol::Ip6Dst),
        Symbol::IpTtl.set(255),
        Symbol::Icmp6Type.set(129),
        Symbol::FlagsLoopback.set(1),
    ]
}

/// Sends an ICMP error about an IPv4 packet to its source, through the router's own routing.
///
/// The source address of the error must be that of the port by which it leaves (RFC 1812 §4.3.2.4).
/// That port is not known yet, so the address is 0.0.0.0 for now. `table` is the number of the
/// routing stage.
#[must_use]
pub fn router_error4(kind: u8, code: u8, table: u8) -> Action {
    error4((kind, code), None, table)
}

/// Like [`router_error4`], for an IPv6 packet.
#[must_use]
pub fn router_error6(kind: u8, code: u8, table: u8) -> Action {
    error6((kind, code), None, table)
}

/// Sends a router's errors about packets that are longer than `mtu` bytes, including the IP header:
/// fragmentation needed for IPv4 (RFC 1191), and packet too big for IPv6 (RFC 4443 §3.2).
#[must_use]
pub fn router_too_long(mtu: u16, table: u8) -> [Action; 2] {
    [
        error4((3, 4), Some(mtu), table),
        error6((2, 0), Some(mtu), table),
    ]
}

/// Like [`router_too_long`], but sends the errors out of the port by which the packet came in.
/// Their source is the packet's destination, because a switch has no address of its own.
#[must_use]
pub fn sender_too_long(mtu: u16) -> [Action; 2] {
    let back = |source: Symbol, destination: Symbol| {
        let mut actions = vec![
            Action::exchange(Symbol::EthSrc, Symbol::EthDst),
            Action::exchange(source, destination),
        ];
        actions.extend(turn_back());
        actions
    };
    let (ip4, ip6) = (
        back(Symbol::Ip4Src, Symbol::Ip4Dst),
        back(Symbol::Ip6Src, Symbol::Ip6Dst),
    );
    [icmp4((3, 4), Some(mtu), ip4), icmp6((2, 0), Some(mtu), ip6)]
}

fn error4(message: (u8, u8), mtu: Option<u16>, table: u8) -> Action {
    let mut actions = vec![
        Symbol::Ip4Dst.copy_from(Symbol::Ip4Src),
        Symbol::Ip4Src.set(Ipv4Addr::UNSPECIFIED),
    ];
    actions.extend(route_again(table));
    icmp4(message, mtu, actions)
}

fn error6(message: (u8, u8), mtu: Option<u16>, table: u8) -> Action {
    let mut actions = vec![
        Symbol::Ip6Dst.copy_from(Symbol::Ip6Src),
        Symbol::Ip6Src.set(Ipv6Addr::UNSPECIFIED),
    ];
    actions.extend(route_again(table));
    icmp6(message, mtu, actions)
}

fn icmp4((kind, code): (u8, u8), mtu: Option<u16>, then: Vec<Action>) -> Action {
    let message = [Symbol::Icmp4Type.set(kind), Symbol::Icmp4Code.set(code)];
    error(Replacement::Icmp4, message, mtu, then)
}

fn icmp6((kind, code): (u8, u8), mtu: Option<u16>, then: Vec<Action>) -> Action {
    let message = [Symbol::Icmp6Type.set(kind), Symbol::Icmp6Code.set(code)];
    error(Replacement::Icmp6, message, mtu, then)
}

fn error(error: Replacement, message: [Action; 2], mtu: Option<u16>, then: Vec<Action>) -> Action {
    let mtu = mtu.map(|mtu| Action::FragMtu { error, mtu });
    let actions = message.into_iter().chain(mtu).chain(then);
    Action::replace(error, actions.collect())
}

/// Routes the error from the start. `reg8` still has the next hop that was chosen for the original
/// packet, so it is cleared.
fn route_again(table: u8) -> [Action; 3] {
    [
        Symbol::Reg8.set(0u8),
        Symbol::FlagsLoopback.set(1),
        Action::next_stage(Pipeline::Ingress, table),
    ]
}

/// Sends the packet out of the port by which it came in.
#[must_use]
pub fn turn_back() -> Vec<Action> {
    vec![
        Action::turn_back(),
        Symbol::FlagsLoopback.set(1),
        Action::Output,
    ]
}
