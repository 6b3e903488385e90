//! Source NAT for packets that a node's *host*, its own network stack, sends to a load balancer.
//! The host is attached to a switch by the port `weft0`.
//!
//! Clients outside the cluster reach load balancers through a host, for example at a node port. The
//! endpoint's replies must return to the same host port, because its connection tracking restores
//! the virtual address. So the host's own address replaces the client's, unless the load balancer
//! keeps sources (`skip_snat`).
//!
//! An endpoint outside the cluster is reached through the host again. It may even be the host
//! itself, which refuses incoming packets from its own address. So on the way back to the host, a
//! reserved *masquerade address* replaces the host's address as the source.
//!
//! ```text
//!                                            new source                  answers, in reverse order
//!   ls_in_lb              to an endpoint                                 ls_out_pre_lb   from the virtual address
//!   ls_in_lb_snat         unless it is kept  the host's own address      ls_out_unsnat   to the client again
//!   lr_in_ip_routing_ecmp back to the host   the masquerade address      lr_in_unsnat    to the client again
//!                         unless it is kept
//! ```
//!
//! If the client's source is kept and the host is the endpoint, the host would reply to the client
//! directly, and the virtual address would not be restored. So the host sends such replies to a
//! reserved MAC on `weft0`. The switch returns them to the host (`ls_in_pre_stateful`), as if they
//! came from any other endpoint.
//!
//! Each of the two source translations has its own conntrack zone on each node.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use weft_expr::{Action, Expr, NatSide, Predicate, Symbol, inport, outport};
use weft_schema::{internal::OFFERED_TTL, service};

use super::draft::Draft;
use super::packet_length::check_or_skip;
use crate::network::model::RouterPort;
use crate::output::expression::{ct_nat, destined_to, family_of, sent_from};
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

/// Adds the switch's flows for one address of the host, `own`. They make it the source of
/// load-balanced packets from other clients, and restore the client's address in the replies.
pub(super) fn replace_source(
    draft: &mut Draft,
    datapath: Datapath,
    port: &Arc<str>,
    own: IpAddr,
    here: &Scope,
) {
    let mut add = draft.flows(datapath, here);
    let family = family_of(own);
    let from_host = || inport(port.clone());
    add(
        Stage::LsInLbSnat,
        priority::HOST_KEEPS_SOURCE,
        from_host() & sent_from(own),
        vec![Action::next()],
    );
    let is_translated = Symbol::CtDnat.is(1) & Symbol::CtSkipSnat.is(0);
    let to_own = ct_nat(NatSide::Source, Some(own), Some(PORTS));
    add(
        Stage::LsInLbSnat,
        priority::HOST_SNAT,
        from_host() & is_translated & family,
        vec![to_own],
    );
    add(
        Stage::LsOutUnsnat,
        priority::HOST_UNSNAT,
        outport(port.clone()) & destined_to(own),
        vec![restore_source()],
    );
    add(
        Stage::LsInPreStateful,
        priority::HOST_REPLY,
        from_host() & Symbol::EthDst.is(service::ANSWERS_MAC) & family,
        out_again().into(),
    );
}

/// Adds the router's flows that let load-balanced packets return to the host that they came from.
/// `returning` matches packets from the host whose route leads back to it, and `way` has the
/// actions of that route.
///
/// Packets to `pools`, the networks for addresses of load balancers, return too. Another machine
/// may have an address there that no Service has.
pub(crate) fn send_back(
    mut add: impl FnMut(Stage, u16, Expr, Vec<Action>),
    router_port: &RouterPort,
    (host, pools): (IpAddr, &[IpNet]),
    returning: &Expr,
    mut way: Vec<Action>,
) {
    let onwards = way.pop_if(|last| matches!(last, Action::Next { .. }));
    let Some(onwards) = onwards else { return };
    let (ipv4, ipv6) = service::MASQUERADE;
    let masquerade = match host {
        IpAddr::V4(_) => IpAddr::V4(ipv4),
        IpAddr::V6(_) => IpAddr::V6(ipv6),
    };
    let family = family_of(masquerade);
    let answers = inport(router_port.name.clone()) & destined_to(masquerade);
    let restore = vec![restore_source()];
    add(Stage::LrInUnsnat, priority::UNSNAT, answers, restore);
    let stage = Stage::LrInIpRoutingEcmp;
    let mut back = |priority, which: Expr, last| {
        let actions = way.iter().cloned().chain([last]).collect();
        add(stage, priority, returning.clone() & which, actions);
    };
    let to_masquerade = ct_nat(NatSide::Source, Some(masquerade), None);
    let is_translated = || Symbol::CtDnat.is(1) | Symbol::CtSnat.is(1);
    let of_host = is_translated() & sent_from(host);
    for pool in pools
        .iter()
        .filter(|it| it.addr().is_ipv4() == host.is_ipv4())
    {
        let unused = sent_from(host) & destined_to(*pool);
        back(priority::UNUSED_ADDRESS, unused, to_masquerade.clone());
        // Packets to the address of a Service are tracked, also those to another port.
        let in_transit = !Expr::from(Predicate::CtTrk) & destined_to(*pool);
        back(priority::OFFERED, in_transit, onwards.clone());
    }
    back(priority::MASQUERADE, of_host, to_masquerade);
    let is_offered = Symbol::IpTtl.is(OFFERED_TTL - 1);
    back(priority::OFFERED, is_offered, onwards.clone());
    back(priority::BACK_TO_HOST, is_translated(), onwards);
    // After the translation, the packet continues in the next stage, which checks the MTU. Ports
    // without an MTU normally skip that stage and have no flow in it, so add one.
    let on = vec![check_or_skip(None)];
    let outgoing = outport(router_port.name.clone()) & family;
    add(Stage::LrInChkPktLen, priority::MASQUERADED, outgoing, on);
}

/// Actions that send a packet out of its ingress port, as if from the router that it was sent to.
pub(crate) fn out_again() -> [Action; 5] {
    [
        // Otherwise the datapath would skip connection tracking when the packet leaves, because it
        // still has the result.
        Action::CtClear,
        Action::exchange(Symbol::EthDst, Symbol::EthSrc),
        Action::turn_back(),
        Symbol::FlagsLoopback.set(1),
        Action::Output,
    ]
}

/// Returns the action that reverts the source translation for a reply.
pub(crate) const fn restore_source() -> Action {
    ct_nat(NatSide::Source, None, None)
}

/// Source ports for translated connections. They are below the range that the host uses for its own
/// connections (`net.ipv4.ip_local_port_range` begins at 32,768). Those are not tracked, so with
/// the same port their replies would be mistaken for replies of a translated connection.
pub(crate) const PORTS: (u16, u16) = (1024, 32_767);
