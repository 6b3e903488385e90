//! The flows of a router port that move packets between the router and the switch or router that it
//! is joined to. The port's networks have their own units (`gateway.rs`).
//!
//! A router normally runs on every node. So a packet crosses the port without leaving its node: it
//! starts the ingress pipeline of the other datapath like a new packet. If the router runs on only
//! one node, its *residence*, the other nodes send its packets there through the tunnel.
//!
//! A *domain* is a set of connected switches and routers. It is *plain* if the destination address
//! alone determines a packet's node (`topology/domain.rs`).

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::{Action, Symbol, inport, outport, reply};

use super::draft::{Draft, cross, keys_of, port_flow, tunnel_address, tunnel_to};
use super::gateway::{answer_as, neighbours, networks_at, resolve};
use super::neighbour;
use crate::cells::cell::{self, Reader};
use crate::edge::gateway_port;
use crate::network::model::address::link_local;
use crate::network::model::{Link, RouterPort};
use crate::network::topology::owns_mac;
use crate::network::topology::residence::{homes_of_port, residence};
use crate::output::expression::source_field;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::from_inside;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, PortKey, priority, register, table};
use crate::routing::{host_route, route};

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    let Some(router_port) = reader.read(cell::RouterPort(port)).cloned() else {
        return;
    };
    if !owns_mac(reader, port, &router_port.link, router_port.mac) {
        return;
    }
    draft.own("Logical_Router_Port", port, &router_port.name);
    if let Some(mtu) = router_port.mtu {
        super::packet_length::compile(reader, draft, (port, &router_port), mtu);
    }
    host_route::flow::gateways(reader, draft, &router_port);
    super::announce::listed(reader, draft, &router_port);
    super::proxy::compile(reader, draft, &router_port);
    route::flow::select_table(reader, draft, &router_port);
    gateway_port::flow::compile_port(reader, draft, (port, &router_port));
    match &router_port.link {
        Link::None => {}
        Link::Router { router, port: peer } => {
            let domain = Scope::domain(router_port.router);
            out(
                reader,
                draft,
                (router_port.router, port),
                (*router, *peer, DatapathKind::Router),
                &domain,
            );
        }
        Link::Switch {
            switch,
            port: side,
            name,
        } => {
            let is_plain = reader.read(cell::PlainRouter(*switch)).is_some();
            let is_routed_to = !reader.is_empty(cell::RoutesThrough(port))
                || !reader.is_empty(cell::SwitchedNetworks(port));
            let domain = Scope::domain(router_port.router);
            let on_switch = Scope::on(NodeSet::Switch(*switch));
            let inward = if is_plain { &on_switch } else { &domain };
            into(
                reader,
                draft,
                &router_port,
                port,
                (*switch, *side, name),
                inward,
            );
            // In a plain domain, routed packets normally go straight to the switch's egress
            // pipeline. These flows are needed there only for next hops of routes, and for switched
            // subnets.
            if !is_plain || is_routed_to {
                let outward = &domain;
                let switch_side = (*switch, *side, DatapathKind::Switch);
                out(
                    reader,
                    draft,
                    (router_port.router, port),
                    switch_side,
                    outward,
                );
                let past = Stage::LsInQos.enter();
                let datapath = Datapath::switch(*switch);
                let (stage, from) = (Stage::LsInCheckPortSec, inport(name.clone()));
                let mut add = draft.flows(datapath, outward);
                add(stage, priority::SOURCE_MAC, from.clone(), vec![past]);
                // A router sends only to MACs that this node knows. If the look-up fails, no port
                // has the MAC, so do not search for it on other nodes.
                let stage = Stage::LsInL2Lkup;
                let drop = || vec![Action::Drop];
                add(stage, priority::ROUTED_NOWHERE, from.clone(), drop());
                // A MAC that was computed from an IP address may be the router's own. Prevent the
                // loop.
                let back = from & Symbol::EthDst.is(router_port.mac);
                add(stage, priority::ROUTER_TO_ITSELF, back, drop());
            }
            if router_port.has_ipv6 {
                link_local_flows(reader, draft, &router_port, *switch);
            }
        }
    }
    let is_plain = match &router_port.link {
        Link::Switch { switch, .. } => reader.read(cell::PlainRouter(*switch)).is_some(),
        Link::None | Link::Router { .. } => false,
    };
    if !is_plain || !reader.is_empty(cell::RoutesThrough(port)) {
        own_errors(reader, draft, &router_port, port);
    }
    if router_port.has_ipv6 {
        link_local_hops(reader, draft, &router_port, port);
        if let Some(own) = router_port.link_scope() {
            neighbour::look_up(reader, draft, port, &router_port, own);
        }
    }
}

/// Adds the flows from the switch into the router: the look-up of the router's MAC, and the jump
/// into its pipeline. Packets from the tunnel do not enter a distributed router, because their
/// sending node has run it already.
fn into(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    port: Uuid,
    (switch, side, name): (Uuid, Uuid, &std::sync::Arc<str>),
    scope: &Scope,
) {
    let datapath = Datapath::switch(switch);
    let actions = vec![Action::outport(name.clone()), Action::Output];
    let matches = Symbol::EthDst.is(router_port.mac);
    draft.flows(datapath, scope)(Stage::LsInL2Lkup, priority::KNOWN_MAC, matches, actions);
    let keys = keys_of(reader, switch, side).zip(keys_of(reader, router_port.router, port));
    if let Some(((switch, side), (router, port))) = keys {
        let actions = cross(router, port, DatapathKind::Router);
        let here = port_flow(table::OUTPUT, switch, side, actions);
        let Some(node) = residence(reader, router_port.router) else {
            // Every node runs this router. Packets of a physical network enter it only on its
            // holder, the first live one of the port's homes (`edge/gateway_port.rs`).
            let mut if_holder = here.clone();
            if_holder.actions.pop();
            let egress_port = Field::Reg(register::OUTPORT);
            let choose = OfAction::set(egress_port, PortKey::IF_HOLDER.get());
            if_holder.actions.extend([choose, resubmit(table::OUTPUT)]);
            let (flags, outside) = (Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
            if_holder.matches = if_holder.matches.masked(flags, outside, outside);
            for node in homes_of_port(reader, router_port) {
                draft.physical(&Scope::At(node), if_holder.clone());
            }
            draft.physical(scope, from_inside(here));
            return;
        };
        // Other nodes send their packets to the router's node. Packets from physical networks reach
        // the router only there.
        draft.physical(&Scope::At(node.clone()), here);
        if let Some(address) = tunnel_address(reader, &node) {
            let tunnel =
                super::tunnel_entry::measured(reader, router_port.router, tunnel_to(address));
            let there = port_flow(table::OUTPUT, switch, side, tunnel);
            let others = Scope::all_but(NodeSet::Domain(router_port.router), node);
            draft.physical(&others, from_inside(there));
        }
    }
}

/// Adds the flow out of the router, into the datapath that it is joined to.
fn out(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, port): (Uuid, Uuid),
    (other, peer, kind): (Uuid, Uuid, DatapathKind),
    scope: &Scope,
) {
    let row = router;
    let keys = keys_of(reader, router, port).zip(keys_of(reader, other, peer));
    if let Some(((router, port), (other, peer))) = keys {
        let actions = cross(other, peer, kind);
        let here = residence(reader, row).map(Scope::At);
        let scope = here.as_ref().unwrap_or(scope);
        draft.physical(scope, port_flow(table::DELIVER, router, port, actions));
    }
}

/// Adds the fallback source address for ICMP errors that leave by this port to a host outside its
/// networks. It is the gateway of the port's host routes, or else the port's first address.
fn own_errors(reader: &mut Reader<'_>, draft: &mut Draft, router_port: &RouterPort, port: Uuid) {
    let connected = reader.read(cell::Connected(port)).cloned();
    let Some(networks) = connected else { return };
    let stage = Stage::LrOutLocate;
    let gateways = router_port.gateways.iter().copied();
    let mut addresses = gateways.chain(networks.iter().map(IpNet::addr));
    let first4 = addresses.clone().find(IpAddr::is_ipv4);
    let first6 = addresses.find(IpAddr::is_ipv6);
    let domain = Scope::domain(router_port.router);
    let mut add = draft.flows(Datapath::router(router_port.router), &domain);
    for own in first4.into_iter().chain(first6) {
        let source = source_field(own);
        let matches = outport(router_port.name.clone()) & source.is(0);
        let actions = vec![source.set(own), stage.enter()];
        add(stage, priority::ERROR_SOURCE_OTHER, matches, actions);
    }
}

/// Gives neighbouring routers this port's MAC, if their routes use its link-local address as next
/// hop.
fn link_local_hops(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    port: Uuid,
) {
    let address = link_local(router_port.mac);
    for other in neighbours(reader, router_port, port) {
        if !reader.is_empty(cell::RoutesVia(other.router, IpAddr::V6(address))) {
            let domain = Scope::domain(router_port.router);
            resolve(draft, &other, router_port.mac, IpAddr::V6(address), &domain);
        }
    }
}

/// Answers neighbour solicitations and pings for the router's link-local address, on this switch
/// only.
fn link_local_flows(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    switch: Uuid,
) {
    let (mac, address) = (router_port.mac, link_local(router_port.mac));
    let (askers, homes) = (NodeSet::Switch(switch), homes_of_port(reader, router_port));
    answer_as(
        reader,
        draft,
        switch,
        (askers.clone(), &homes),
        (mac, address.into()),
    );
    let mut back = reply::ping6_answer();
    back.extend([
        Symbol::EthDst.copy_from(Symbol::EthSrc),
        Symbol::EthSrc.set(mac),
        Action::turn_back(),
        Action::Output,
    ]);
    let (stage, ping) = (
        Stage::LsInArpRsp,
        Symbol::EthDst.is(mac) & reply::ping6(address),
    );
    let datapath = Datapath::switch(switch);
    for (localnet, here) in networks_at(reader, switch, &homes) {
        let matches = inport(localnet) & ping.clone();
        draft.flows(datapath, &here)(stage, priority::ANSWER_NETWORK, matches, back.clone());
    }
    draft.flows(datapath, &Scope::on(askers))(stage, priority::ANSWER, ping, back);
}
