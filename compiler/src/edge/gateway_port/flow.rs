//! Redirects the packets of a split router to its holder.
//!
//! A *split* router runs on every node, but leaves translations and physical networks to one. This
//! *holder* is the first live node among its *candidates*, and the others are *standbys*.
//!
//! ```text
//!   lr_in_admission     from a central port               ─┐
//!   lr_in_unsnat        to or from a translated address    ├─▶ output ─▶ group ─▶ holder ─▶ lr_in_admission, reg9[16] = 1
//!   lr_in_arp_resolve   to a central port; TTL as before  ─┘                        └─▶ tunnel ─▶ output ─▶ …
//! ```
//!
//! A port is *central* if only the holder may use it ([`homes_of_port`]). A redirected packet keeps
//! its ingress port and starts the router again. So the holder does what a router on one node does,
//! and the other nodes never translate.
//!
//! A standby that gets a packet from the tunnel passes it on once, and the next node takes or drops
//! it. So nodes that disagree about the order form no loop.

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Expr, Part, Predicate, Symbol, inport, outport};

use crate::cells::cell::{self, Reader};
use crate::edge::holder::flow::{compile_group, group_id};
use crate::network::model::{Link, RouterPort};
use crate::network::topology::residence::{homes_of_port, senders_of_port, split};
use crate::network::unit::draft::{
    Draft, clear_registers, datapath_key, datapath_name, physical_flow, port_flow, port_key,
    tunnel, tunnel_address,
};
use crate::network::unit::tunnel_entry;
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::{resubmit, subfield};
use crate::output::physical::{forget_ingress_port, set_flag, set_tunnel, to_tunnel_address};
use crate::pipeline::stage::Stage;
use crate::pipeline::{HOLDER, PortKey, priority, register, table};

/// Why a node may not route a packet by itself. The first reason that matches decides.
#[derive(Clone, Copy)]
pub(crate) enum Reason {
    /// It goes to an address that the router translates.
    ToTranslated,
    /// It comes from an endpoint of a load balancer, and may be a reply.
    FromEndpoint,
    /// No reason: its destination has SNAT, so replies to it go to another address.
    NoReply,
    /// It comes from the inside address of DNAT, and may be a reply.
    FromTranslated,
}

/// Returns the bit that is set once a packet is on the node that may translate it. Only packets
/// without it are redirected.
pub(crate) fn is_held() -> Part {
    Symbol::Reg9.bit(16)
}

/// Returns the action that sets [`is_held`].
pub(crate) fn hold() -> OfAction {
    let held = subfield(is_held());
    set_flag(held.field, held.mask())
}

/// Writes the flows that bring the redirected packets of a router to its holder.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid) {
    let Some((candidates, key)) = split(reader, router).zip(datapath_key(reader, router)) else {
        return;
    };
    let name = datapath_name(reader, router);
    draft.own("Logical_Router", router, &name);
    let domain = Scope::domain(router);
    let mut choose = vec![forget_ingress_port()];
    match &candidates.nodes[..] {
        [only] => {
            choose.extend(tunnel_address(reader, only).map(set_tunnel));
            choose.push(resubmit(table::HOLDER));
        }
        _ => {
            let group = compile_group(reader, draft, router, &domain);
            choose.extend(group.map(|it| OfAction::Group(it.get())));
        }
    }
    for port in [PortKey::HOLDER, PortKey::IF_HOLDER] {
        draft.physical(&domain, port_flow(table::OUTPUT, key, port, choose.clone()));
    }
    // A router's `output` leads into its egress pipeline, which must not translate these packets.
    let mut flow = port_flow(Stage::LrOutLocate.table(), key, PortKey::HOLDER, choose);
    flow.priority = priority::REDIRECTED;
    draft.physical(&domain, flow);
    let of_router = || Match::new().exact(Field::Metadata, key.get());
    let (egress_port, outside) = (Field::Reg(register::OUTPORT), register::FROM_OUTSIDE);
    // A packet that has already taken a tunnel leaves as `IF_HOLDER`, which no node passes on.
    for (origin, next) in [(0, PortKey::HOLDER), (outside, PortKey::IF_HOLDER)] {
        let matches = of_router()
            .exact(egress_port, PortKey::HOLDER.get())
            .masked(Field::Reg(register::FLAGS), origin, outside);
        let actions = [vec![OfAction::set(egress_port, next.get())], tunnel()].concat();
        let actions = tunnel_entry::measured(reader, router, actions);
        let flow = physical_flow(table::HOLDER, priority::HELD_ELSEWHERE, matches, actions);
        draft.physical(&domain, flow);
    }
    let mut restart = clear_registers();
    restart.extend([hold(), resubmit(Stage::LrInAdmission.table())]);
    for node in &candidates.nodes {
        let Some(own) = tunnel_address(reader, node) else {
            continue;
        };
        let matches = to_tunnel_address(of_router(), own);
        let flow = physical_flow(
            table::HOLDER,
            priority::ROUTED_HERE,
            matches,
            restart.clone(),
        );
        draft.physical(&Scope::At(node.clone()), flow);
    }
    // The holder decrements the TTL again, so a packet that is redirected later needs the old one.
    let save = saved_ttl().copy_from(Symbol::IpTtl);
    let actions = vec![save, Action::DecrementTtl, Action::next()];
    let matches = is_held().is(0) & Predicate::Ip;
    let mut add = draft.flows(Datapath::router(router), &domain);
    add(Stage::LrInIpTtl, priority::SAVE_TTL, matches, actions);
}

/// Redirects the packets that enter or leave by a port, if it is central.
pub(crate) fn compile_port(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
) {
    let router = router_port.router;
    if split(reader, router).is_none() || homes_of_port(reader, router_port).is_empty() {
        return;
    }
    gate(reader, draft, (port, router_port));
    let (domain, name) = (Scope::domain(router), &router_port.name);
    let mut add = draft.flows(Datapath::router(router), &domain);
    let entering = inport(name.clone()) & is_held().is(0);
    add(
        Stage::LrInAdmission,
        priority::FROM_CENTRAL,
        entering,
        to_holder(),
    );
    let leaving = outport(name.clone()) & is_held().is(0) & Predicate::Ip;
    let actions = [vec![Symbol::IpTtl.copy_from(saved_ttl())], to_holder()].concat();
    add(
        Stage::LrInArpResolve,
        priority::TO_CENTRAL,
        leaving,
        actions,
    );
}

/// Redirects packets before they reach the translations, if the router is split.
pub(crate) fn redirect(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    (reason, matches): (Reason, Expr),
) {
    if split(reader, router).is_none() {
        return;
    }
    let (priority, actions) = match reason {
        Reason::ToTranslated => (priority::TO_TRANSLATED, to_holder()),
        Reason::FromEndpoint => (priority::FROM_ENDPOINT, to_holder()),
        Reason::NoReply => (priority::NO_REPLY, vec![Action::next()]),
        Reason::FromTranslated => (priority::FROM_TRANSLATED, to_holder()),
    };
    let (domain, matches) = (Scope::domain(router), matches & is_held().is(0));
    draft.flows(Datapath::router(router), &domain)(Stage::LrInUnsnat, priority, matches, actions);
}

/// Lets only the holder send frames with the port's MAC to a physical network. A standby also makes
/// answers and announcements, and its frames would move the MAC in the physical switches.
fn gate(reader: &mut Reader<'_>, draft: &mut Draft, (port, router_port): (Uuid, &RouterPort)) {
    let Link::Switch { switch, .. } = router_port.link else {
        return;
    };
    let homes = homes_of_port(reader, router_port);
    for node in senders_of_port(reader, port, router_port) {
        if homes == std::slice::from_ref(&node) {
            continue;
        }
        let localnet = reader.first(cell::Uplink(switch, node.clone()));
        let localnet = localnet.and_then(|it| port_key(reader, switch, it));
        let Some((switch, localnet)) = datapath_key(reader, switch).zip(localnet) else {
            continue;
        };
        let group = group_id(reader, router_port.router).filter(|_| homes.contains(&node));
        let actions = Vec::from_iter(group.map(|it| OfAction::Group(it.get())));
        let mut flow = port_flow(Stage::LsOutCheckPortSec.table(), switch, localnet, actions);
        flow.priority = priority::ONLY_FROM_HOLDER;
        flow.matches = flow.matches.exact(Field::EthSrc, router_port.mac.to_bits());
        draft.physical(&Scope::At(node), flow);
    }
}

fn to_holder() -> Vec<Action> {
    vec![Action::outport(HOLDER), Action::Output]
}

/// The TTL with which the packet has entered the router.
fn saved_ttl() -> Part {
    Symbol::Reg9.bits(24, 31)
}
