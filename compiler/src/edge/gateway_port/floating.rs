//! Translates a *floating address* on the node of its port, so that its packets pass no gateway.
//! It is the outside address of a `dnat_and_snat` row with `external_mac` and `logical_port`.
//!
//! A router with a gateway port normally translates on its *holder*: the first live node that the
//! port lists. The flows of `flow.rs` redirect packets there, unless their *held* bit is set. On
//! the node of a floating address, two flows with a higher priority set that bit and repeat their
//! stage. The packet then misses the redirection, and meets the row's translations on this node:
//!
//! ```text
//!   out   lr_in_arp_resolve   from the inside address to the gateway port   eth.src = MAC; held
//!   in    lr_in_admission     to the MAC and the outside address            held
//! ```
//!
//! That node answers ARP and ND for the address, and resolves neighbours with it. The holder keeps
//! the row's translations for packets from inside hosts to the address.
//!
//! Invariant: both directions of a connection pass the same node. If that cannot be ensured, the
//! holder translates, with the router's MAC.

use openflow_rs::Field;
use uuid::Uuid;
use weft_expr::{Action, Symbol, inport, outport};

use super::flow::is_held;
use super::model::Floating;
use crate::cells::cell::{self, Reader};
use crate::network::model::Link;
use crate::network::topology::connected_to;
use crate::network::topology::disabled;
use crate::network::topology::localnet::is_dead_on;
use crate::network::topology::residence::{homes_of_port, split};
use crate::network::unit::draft::{
    Draft, cross, datapath_key, port_flow, port_key, tunnel_address, tunnel_to,
};
use crate::network::unit::{announce, neighbour, tunnel_entry};
use crate::output::expression::{destined_to, sent_from};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority, register, table};
use crate::routing::nat::model::{Nat, Others};
use crate::routing::nat::row::{gateway_port, remark};

/// Returns the node that translates a `NAT` row. `None` if the row is treated like one without
/// `external_mac`.
pub(crate) fn read(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Floating> {
    let row = reader.read(cell::NatRow(uuid)).cloned()?;
    let nat = reader.read(cell::Nat(uuid)).cloned()?;
    let (mac, name) = nat.floats.clone()?;
    // Only a split router has a holder: it runs on every node, and redirects some packets.
    split(reader, nat.router)?;
    let port = gateway_port(reader, &row, &nat).ok()??;
    let Link::Switch { switch, .. } = reader.read(cell::RouterPort(port))?.link else {
        return None;
    };
    // A user has disabled the router port to the inside address, so there is no fault to report.
    if disabled::leads_to(reader, nat.router, nat.logical.addr()) {
        return None;
    }
    let is_taken = !reader.is_empty(cell::MacClaims(switch, mac));
    let is_taken = is_taken.then_some("a port of the outside switch has this MAC");
    if let Some(reason) = is_taken.or_else(|| obstacle(reader, (uuid, &nat), port)) {
        let message = format!("the router's holder translates, with its own MAC: {reason}");
        reader.diagnose(remark(&row, &nat, "external_mac", message));
        return None;
    }
    let Some(inside) = reader.first(cell::SwitchPortsNamed(name.clone())) else {
        let message = format!("the router's holder translates: no port is named {name:?}");
        reader.diagnose(remark(&row, &nat, "logical_port", message));
        return None;
    };
    let node = reader.read(cell::Place(inside))?.node.clone();
    // The node must be connected to a physical network of the outside switch.
    reader.first(cell::Uplink(switch, node.clone()))?;
    if is_dead_on(reader, switch, &node) {
        return None;
    }
    reader.put(cell::FloatingNodes(port), node.clone());
    reader.put(cell::FloatingMac(port, mac), node.clone());
    Some(Floating { port, node, mac })
}

/// Returns why some packets of the address would pass the holder. `None` if none would.
fn obstacle(
    reader: &mut Reader<'_>,
    (uuid, nat): (Uuid, &Nat),
    port: Uuid,
) -> Option<&'static str> {
    let (router, inside) = (nat.router, nat.logical.addr());
    let inside_port = connected_to(reader, router, inside);
    let inside_port = inside_port.and_then(|it| reader.read(cell::RouterPort(it.port)).cloned());
    let is_lost = |(side, claimed)| reader.first(cell::NatClaims(router, side, claimed));
    let is_lost = nat
        .claims()
        .into_iter()
        .map(is_lost)
        .any(|it| it != Some(uuid));
    Some(if nat.condition.is_some() || nat.others != Others::All {
        "the row applies only to some packets"
    } else if is_lost || !reader.is_empty(cell::RepliesFrom(router, inside)) {
        "another translation or a load balancer has one of its addresses"
    } else if connected_to(reader, router, nat.external).is_none_or(|it| it.port != port) {
        "the address is in no network of the gateway port"
    } else if inside_port.is_none_or(|it| !homes_of_port(reader, &it).is_empty()) {
        "the inside address is on a switch with a localnet port, or behind another router"
    } else {
        return None;
    })
}

/// Writes the flows that keep the packets of a row on its node, and bring others there.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, nat: &Nat, floating: &Floating) {
    let Floating { port, node, mac } = floating;
    let Some(router_port) = reader.read(cell::RouterPort(*port)).cloned() else {
        return;
    };
    let Link::Switch {
        switch,
        port: side,
        name,
    } = &router_port.link
    else {
        return;
    };
    let here = Scope::At(node.clone());
    let (gateway, hold) = (&router_port.name, || is_held().set(1u8));
    let mut add = draft.flows(Datapath::router(nat.router), &here);
    let stage = Stage::LrInAdmission;
    let to_address = Symbol::EthDst.is(*mac) & destined_to(nat.external);
    let matches = inport(gateway.clone()) & is_held().is(0) & to_address;
    add(
        stage,
        priority::TO_FLOATING,
        matches,
        vec![hold(), stage.enter()],
    );
    let stage = Stage::LrInArpResolve;
    let matches = outport(gateway.clone()) & is_held().is(0) & sent_from(nat.logical);
    let actions = vec![hold(), Symbol::EthSrc.set(*mac), stage.enter()];
    add(stage, priority::FROM_FLOATING, matches, actions);
    drop(add);
    let own = (*mac, nat.external);
    neighbour::ask_as(reader, draft, (*port, &router_port), node, own);
    announce::of_port(reader, draft, (*switch, *side), node, [own]);

    // The other flows bring frames for the MAC to `node`. They are on all nodes of the router's
    // domain: the switches and routers that are connected to it.
    let domain = Scope::domain(nat.router);
    let found = vec![Action::outport(name.clone()), Action::Output];
    let (outside, stage) = (Datapath::switch(*switch), Stage::LsInL2Lkup);
    let matches = Symbol::EthDst.is(*mac);
    draft.flows(outside, &domain)(stage, priority::KNOWN_MAC, matches, found);
    // A packet that the router cannot translate, such as an invalid one, would circle.
    let back = inport(name.clone()) & Symbol::EthDst.is(*mac);
    draft.flows(outside, &domain)(stage, priority::ROUTER_TO_ITSELF, back, vec![Action::Drop]);
    let (Some(switch), Some(side), Some(router), Some(port), Some(address)) = (
        datapath_key(reader, *switch),
        port_key(reader, *switch, *side),
        datapath_key(reader, nat.router),
        port_key(reader, nat.router, *port),
        tunnel_address(reader, node),
    ) else {
        return;
    };
    let to_mac = |actions| {
        let mut flow = port_flow(table::OUTPUT, switch, side, actions);
        flow.priority = priority::EGRESS_BY_SENDER;
        flow.matches = flow.matches.exact(Field::EthDst, mac.to_bits());
        flow
    };
    draft.physical(&here, to_mac(cross(router, port, DatapathKind::Router)));
    // Other nodes tunnel their own frames, after a check against the tunnel's MTU. They drop the
    // frames that a physical switch floods to them.
    let (flags, outside) = (Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
    let tunnel = tunnel_entry::measured(reader, nat.router, tunnel_to(address));
    let others = Scope::all_but(NodeSet::Domain(nat.router), node.clone());
    for (origin, actions) in [(0, tunnel), (outside, Vec::new())] {
        let mut flow = to_mac(actions);
        flow.matches = flow.matches.masked(flags, origin, outside);
        draft.physical(&others, flow);
    }
}
