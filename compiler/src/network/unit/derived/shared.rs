//! The flows that implement port security, ARP and ND replies, switching and routing for all
//! derived ports. The [parent module](super) defines these ports and their two kinds of entries.
//!
//! Each function copies an address from the packet into registers, calls a look-up, and adds the
//! flows that handle its result. `own` checks that an address belongs to the port, and `found`
//! finds the port that has an address:
//!
//! ```text
//!   ls_in_check_port_sec ─▶ own ─▶ (ARP, ND: own again) ─▶ the rest of ingress
//!   ls_in_arp_rsp ─▶ own ──no──▶ found ─yes─▶ answer        otherwise: continue without an answer
//!   ls_in_l2_lkup ─▶ found ─yes─▶ output                    no: back, to the flows for unknown MACs
//!   ls_in_locate  ─▶ found ─yes─▶ output                    no: dropped
//!   ls_out_check_port_sec ─▶ own ─▶ ls_out_apply_port_sec   no: dropped
//! ```
//!
//! Must not: match a particular port or address. These flows exist once for all switches.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use weft_expr::{Action, Constant, Expr, Mac, Pipeline, Predicate, Symbol, reply};

use super::{ADDRESS, Asker, IS_IPV4, IS_IPV6, IS_LINK_LOCAL, KEY, WAS_SOUGHT, mac, question};
use crate::network::model::DERIVED_MAC_HIGH;
use crate::network::unit::defaults::{dhcp, shared, to_group4, to_group6, unreadable, unspecified};
use crate::network::unit::draft::Draft;
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

pub(in crate::network::unit) fn compile(draft: &mut Draft) {
    sender(draft);
    sender_again(draft);
    responder(draft);
    switch(draft);
    router(draft);
    receiver(draft);
}

/// Returns the action that continues in the ingress stage after `stage`.
fn behind(stage: Stage) -> Action {
    stage.following().map_or(Action::next(), Stage::enter)
}

/// Returns the actions `what`, which load the registers, followed by a call of the *own* look-up.
fn ask_own(mut what: Vec<Action>, asker: Asker, kind: u16) -> Vec<Action> {
    what.extend([question().set(asker.asking(kind)), Stage::LsInOwn.enter()]);
    what
}

/// Returns the action `what`, which loads the address, followed by a call of the *found* look-up.
fn ask_found(what: Action, asker: Asker, kind: u16) -> Vec<Action> {
    let ask = question().set(asker.asking(kind));
    vec![what, ask, Stage::LsInPortLkup.enter()]
}

/// Returns actions that write the derived MAC of `key` into a field. `mac` selects bits of that
/// field.
fn set_derived(
    mac: impl Fn(u8, u8) -> weft_expr::Part,
    key: impl Into<weft_expr::Part>,
) -> [Action; 2] {
    [mac(32, 47).set(DERIVED_MAC_HIGH), mac(0, 31).copy_from(key)]
}

/// Matches if the field `address` has the IPv6 link-local address of a derived MAC.
fn is_link_local(address: Symbol) -> Expr {
    let value = Ipv6Addr::new(0xfe80, 0, 0, 0, 0x0858, 0x00ff, 0xfe00, 0);
    let mask = Ipv6Addr::new(0xffff, 0xffff, 0xffff, 0xffff, 0xffff, 0x00ff, 0xff00, 0);
    address.is(Constant::masked(value.to_bits(), mask.to_bits()))
}

/// Returns actions that extract the key from such a link-local address. `ff:fe` splits it there.
fn key_of_link_local(address: Symbol) -> [Action; 2] {
    [
        KEY.bits(24, 31).copy_from(address.bits(40, 47)),
        KEY.bits(0, 23).copy_from(address.bits(0, 23)),
    ]
}

/// Ingress port security: checks that the source MAC and IP address belong to the port.
fn sender(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsInCheckPortSec);
    let mut ask = |priority, matches: Expr, more: &[Action], kind| {
        let what = [&[mac().copy_from(Symbol::EthSrc)], more].concat();
        let actions = ask_own(what, Asker::Sender, kind);
        stage.add(priority, matches, actions);
    };
    let number = [KEY.copy_from(Symbol::EthSrc.bits(0, 31))];
    let probe = Symbol::ArpSpa.is(Ipv4Addr::UNSPECIFIED);
    // These packets have no source IP address yet, so the key is taken from the MAC.
    for (matches, kind) in [(dhcp(), 0), (unspecified(), 0), (probe, IS_IPV4)] {
        ask(priority::DERIVED_NO_SOURCE, matches, &number, kind);
    }
    let matches = is_link_local(Symbol::Ip6Src);
    let key = key_of_link_local(Symbol::Ip6Src);
    ask(priority::DERIVED_LINK_LOCAL, matches, &key, IS_LINK_LOCAL);
    for (family, copy, kind) in [
        (Predicate::Ip4, KEY.copy_from(Symbol::Ip4Src), IS_IPV4),
        (Predicate::Arp, KEY.copy_from(Symbol::ArpSpa), IS_IPV4),
        (Predicate::Ip6, ADDRESS.copy_from(Symbol::Ip6Src), IS_IPV6),
    ] {
        ask(priority::DERIVED_SOURCE, family.into(), &[copy], kind);
    }
}

/// Ingress port security, second step: checks the addresses inside ARP and ND messages.
fn sender_again(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsInOwnThen);
    let again = |what: &[Action], kind| ask_own(what.to_vec(), Asker::SenderAgain, kind);
    let first = || Asker::Sender.asks();
    let number = |of: Symbol| KEY.copy_from(of.bits(0, 31));
    let says = |of: Symbol| mac().copy_from(of);

    let sha = says(Symbol::ArpSha);
    let probe = first() & Symbol::ArpSpa.is(Ipv4Addr::UNSPECIFIED);
    let check = again(&[sha.clone(), number(Symbol::ArpSha)], IS_IPV4);
    stage.add(priority::ARP_PROBE, probe, check);
    let check = again(&[sha], IS_IPV4);
    stage.add(priority::ARP_SENDER, first() & Predicate::Arp, check);

    let on = || vec![behind(Stage::LsInNdPortSec)];
    // Open vSwitch cannot parse these messages, so they are dropped, as for other ports.
    let unreadable = first() & unreadable();
    stage.add(priority::ND_UNREADABLE, unreadable, vec![Action::Drop]);
    let bare = first() & reply::nd_bare_solicitation();
    stage.add(priority::ND_BARE, bare, on());
    let sll = [says(Symbol::NdSll), number(Symbol::NdSll)];
    // The message has no IP address to check here. Asking for the link-local address checks the MAC
    // in the option, and that the port has IPv6.
    let check = again(&sll, IS_LINK_LOCAL);
    stage.add(priority::ND_SENDER, first() & Predicate::NdNs, check);
    // An advertisement must be for the port's own address. If it has no option with a MAC, the
    // frame's source MAC is checked instead.
    for (has_option, priority, of_link_local) in [
        (false, priority::NA_BARE, priority::NA_BARE_LINK_LOCAL),
        (true, priority::ND_SENDER, priority::NA_LINK_LOCAL),
    ] {
        let (matches, mac) = match has_option {
            true => (first() & Predicate::NdNa, says(Symbol::NdTll)),
            false => (
                first() & Symbol::NdTll.is(Mac::default()),
                says(Symbol::EthSrc),
            ),
        };
        let whole = [mac.clone(), ADDRESS.copy_from(Symbol::NdTarget)];
        stage.add(priority, matches.clone(), again(&whole, IS_IPV6));
        let [high, low] = key_of_link_local(Symbol::NdTarget);
        let matches = matches & is_link_local(Symbol::NdTarget);
        let check = again(&[mac, high, low], IS_LINK_LOCAL);
        stage.add(of_link_local, matches, check);
    }
    stage.otherwise(on());
}

/// Replies to ARP and ND requests for the addresses of derived ports.
fn responder(draft: &mut Draft) {
    let stage = Stage::LsInArpRsp;
    let own = |of: Symbol, key: weft_expr::Part, kind| {
        let mut what = vec![if kind == IS_IPV6 { ADDRESS } else { KEY }.copy_from(of)];
        what.extend(set_derived(|low, high| Symbol::XReg4.bits(low, high), key));
        ask_own(what, Asker::Responder, kind)
    };
    let asked4 = Symbol::ArpOp.is(1);
    let check = own(Symbol::ArpTpa, Symbol::ArpTpa.whole(), IS_IPV4);
    shared(draft, stage).add(priority::ANSWER_DERIVED, asked4, check);
    let asked6 = Predicate::NdNs;
    let check = own(Symbol::NdTarget, Symbol::NdTarget.bits(0, 31), IS_IPV6);
    shared(draft, stage).add(priority::ANSWER_DERIVED, asked6, check);
    // A port gets no reply for its own address. Such a request is a probe for duplicates, and has
    // to reach other ports that may have the address.
    let asks = || Asker::Responder.asks();
    shared(draft, Stage::LsInOwnThen).add(priority::OWN_ADDRESS, asks(), vec![behind(stage)]);
    shared(draft, Stage::LsInOwn).add(priority::DEFAULT, asks(), vec![Stage::LsInPortLkup.enter()]);
    shared(draft, Stage::LsInPortLkup).add(priority::DEFAULT, asks(), vec![behind(stage)]);

    let stage = Stage::LsInPortThen;
    let eth_src = |low, high| Symbol::EthSrc.bits(low, high);
    let arp_sha = |low, high| Symbol::ArpSha.bits(low, high);
    let mut answer = vec![Symbol::EthDst.copy_from(Symbol::EthSrc)];
    answer.extend(set_derived(eth_src, KEY));
    answer.extend([
        Symbol::ArpOp.set(2),
        Symbol::ArpTha.copy_from(Symbol::ArpSha),
    ]);
    answer.extend(set_derived(arp_sha, KEY));
    answer.extend([
        Symbol::ArpTpa.copy_from(Symbol::ArpSpa),
        Symbol::ArpSpa.copy_from(KEY),
    ]);
    answer.extend(reply::turn_back());
    shared(draft, stage).add(priority::DERIVED_ENTRY, asks() & Predicate::Arp, answer);
    // A shared flow of `ls_in_arp_rsp` completes the advertisement. It takes the MAC from the
    // register, where the look-up has left it.
    let mut turn = vec![question().set(reply::ND_HOST >> 16)];
    turn.extend(reply::nd_turn_computed(
        Pipeline::Ingress,
        Stage::LsInArpRsp.number(),
    ));
    shared(draft, stage).add(priority::DERIVED_ENTRY, asks() & Predicate::NdNs, turn);
}

/// Switching: finds the port of a destination MAC that starts with the derived prefix.
fn switch(draft: &mut Draft) {
    let stage = Stage::LsInL2Lkup;
    let is_sought = Symbol::EthDst.bits(32, 47).is(DERIVED_MAC_HIGH);
    let is_first = Symbol::XReg4.bit(63).is(0);
    let number = KEY.copy_from(Symbol::EthDst.bits(0, 31));
    let check = ask_found(number, Asker::Switch, 0);
    shared(draft, stage).add(priority::DERIVED_MAC, is_sought & is_first, check);
    let asks = || Asker::Switch.asks();
    let not_found = vec![question().set(WAS_SOUGHT), stage.enter()];
    shared(draft, Stage::LsInPortLkup).add(priority::DEFAULT, asks(), not_found);
    shared(draft, Stage::LsInPortThen).add(priority::DERIVED_ENTRY, asks(), vec![Action::Output]);
}

/// Returns true if the router's address `own` can be rebuilt from its low 32 bits and any address
/// in `destinations`, because they all have the same higher bits. See [`store_source`].
pub(in crate::network::unit) fn can_store_source(own: IpAddr, destinations: IpNet) -> bool {
    own.is_ipv4() || IpNet::new_assert(own, 96).contains(&destinations)
}

/// Returns an action that passes the router's address to `ls_in_locate`, which uses it as the
/// source of the router's ICMP errors. The low 32 bits travel in `eth.dst`, which is unused until
/// the destination's port is found.
pub(in crate::network::unit) fn store_source(own: IpAddr) -> Action {
    let number = match own {
        IpAddr::V4(own) => own.to_bits(),
        IpAddr::V6(own) => {
            let [.., a, b, c, d] = own.octets();
            u32::from_be_bytes([a, b, c, d])
        }
    };
    stored_source().set(number)
}

fn stored_source() -> weft_expr::Part {
    Symbol::EthDst.bits(0, 31)
}

/// Routing: finds the port of a routed packet that has reached the node of its destination. A
/// packet with a zero source is an ICMP error of the router, and gets its source here.
fn router(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsInLocate);
    let by4 = ask_found(KEY.copy_from(Symbol::Ip4Dst), Asker::Router, IS_IPV4);
    let mut error4 = vec![Symbol::Ip4Src.copy_from(stored_source())];
    error4.extend_from_slice(&by4);
    stage.add(priority::DEFAULT, Predicate::Ip4, by4);
    let has_none = Symbol::Ip4Src.is(Ipv4Addr::UNSPECIFIED);
    stage.add(priority::LOCATE_ERROR, has_none, error4);
    let by6 = ask_found(ADDRESS.copy_from(Symbol::Ip6Dst), Asker::Router, IS_IPV6);
    let mut error6 = vec![
        Symbol::Ip6Src.copy_from(Symbol::Ip6Dst),
        Symbol::Ip6Src.bits(0, 31).copy_from(stored_source()),
    ];
    error6.extend_from_slice(&by6);
    stage.add(priority::DEFAULT, Predicate::Ip6, by6);
    let has_none = Symbol::Ip6Src.is(Ipv6Addr::UNSPECIFIED);
    stage.add(priority::LOCATE_ERROR, has_none, error6);
    let mut out = Vec::from(set_derived(|low, high| Symbol::EthDst.bits(low, high), KEY));
    out.push(Action::Output);
    shared(draft, Stage::LsInPortThen).add(priority::DERIVED_ENTRY, Asker::Router.asks(), out);
}

/// Egress port security: checks that the destination address belongs to the port. The *own* entries
/// match `inport`, so `outport` is copied there first.
fn receiver(draft: &mut Draft) {
    let mut stage = shared(draft, Stage::LsOutCheckPortSec);
    let mac = |low, high| Symbol::XReg4.bits(low, high);
    let mut ask = |priority, matches: Expr, what: &[Action], kind| {
        let mut actions = vec![Action::MovePort {
            destination: weft_expr::PortSymbol::Inport,
            source: weft_expr::PortSymbol::Outport,
        }];
        actions.extend_from_slice(what);
        actions.extend(set_derived(mac, KEY));
        stage.add(priority, matches, ask_own(actions, Asker::Receiver, kind));
    };
    // A multicast or broadcast IP packet may come in a frame to the port's own MAC. It is accepted
    // if the port has an address of that family.
    let number = [KEY.copy_from(Symbol::EthDst.bits(0, 31))];
    for (group, kind) in [(to_group4(), IS_IPV4), (to_group6(), IS_LINK_LOCAL)] {
        ask(priority::TO_DERIVED_GROUP, group, &number, kind);
    }
    let matches = is_link_local(Symbol::Ip6Dst);
    let key = key_of_link_local(Symbol::Ip6Dst);
    ask(priority::TO_LINK_LOCAL, matches, &key, IS_LINK_LOCAL);
    for (family, copy, kind) in [
        (Predicate::Ip4, KEY.copy_from(Symbol::Ip4Dst), IS_IPV4),
        (Predicate::Ip6, ADDRESS.copy_from(Symbol::Ip6Dst), IS_IPV6),
    ] {
        ask(priority::TO_DERIVED, family.into(), &[copy], kind);
    }
    let apply = Stage::LsOutApplyPortSec;
    let on = vec![apply.enter()];
    shared(draft, Stage::LsInOwnThen).add(priority::OWN_ADDRESS, Asker::Receiver.asks(), on);
    shared(draft, apply).otherwise(vec![Action::Output]);
}
