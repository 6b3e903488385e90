//! Dynamic ARP and ND for a router's *neighbours*: next hops that no port lists, such as hosts on a
//! physical network.
//!
//! Open vSwitch itself learns their MACs, with the `learn` action, into the table `neighbour`. The
//! controller keeps no cache. If a MAC is missing, the packet goes to the controller, which turns
//! it into an ARP request or a neighbour solicitation.
//!
//! ```text
//!   ls_in_pre_lb     ARP, ND from the network ─▶ learn ─▶ on      switch, address → MAC, a flow of table neighbour
//!   ls_in_l2_lkup    ARP, ND from a port ─▶ a copy to each node of the routers ─▶ output: learn
//!   lr_in_arp_resolve   next hop without a port: reg4 := switch
//!           ├─▶ neighbour   learned flows      eth_dst := MAC; reg4 := confirmed, or 0
//!           └─▶ resolved    reg4 = confirmed   on
//!                           reg4 = 0           the controller turns a copy into a request; then on,
//!                                              with a configured MAC if there is one
//!                           else               the controller sends a request, and holds the packet
//! ```
//!
//! Each message of a neighbour creates two flows. The *confirmed* one expires soon. The other one
//! lasts for as long as it is used, so a known neighbour needs no controller.
//!
//! Must not: override a port that has the address.

mod learning;

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Mac, Pipeline};

pub(crate) use self::learning::{learn_from_network, learn_from_ports, learn_only_from};
use super::draft::{Draft, datapath_key, keys_of, physical_flow, port_key};
use crate::cells::cell::{self, Reader};
use crate::network::model::{Link, RouterPort};
use crate::network::node::NodeName;
use crate::network::topology::residence::senders_of_port;
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::in_network;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, DatapathKind, PortKey, TableId, priority, register, table};
use crate::punts::packet::kind::Kind;
use crate::punts::packet::{IP4, IP6};
use crate::punts::punt::{Opcode, Request};

/// Returns the networks in which a router port can have neighbours, including the link-local one.
pub(super) fn networks(
    reader: &mut Reader<'_>,
    port: Uuid,
    router_port: &RouterPort,
) -> Vec<IpNet> {
    let connected = reader.read(cell::Connected(port));
    let connected = connected.iter().flat_map(|networks| networks.iter());
    let all = connected.copied().chain(router_port.link_scope());
    all.map(|network| network.trunc()).collect()
}

/// Returns the nodes on which a router port sends ARP and ND requests, each with the switch's
/// egress port for them. They are flooded if neighbours may be behind ports, and otherwise go to
/// the physical network.
fn asking(reader: &mut Reader<'_>, port: Uuid, router_port: &RouterPort) -> Vec<(Scope, PortKey)> {
    let Link::Switch { switch, .. } = router_port.link else {
        return Vec::new();
    };
    let nodes = senders_of_port(reader, port, router_port);
    let floods = reader.read(cell::AskingNodes(switch)).is_some();
    if floods && nodes.is_empty() {
        let domain = Scope::domain(router_port.router);
        return vec![(domain, PortKey::FLOOD)];
    }
    let asking = nodes.into_iter().filter_map(|node| {
        let receivers = match floods {
            true => PortKey::FLOOD,
            false => uplink_key(reader, switch, &node)?,
        };
        Some((Scope::At(node), receivers))
    });
    asking.collect()
}

fn uplink_key(reader: &mut Reader<'_>, switch: Uuid, node: &NodeName) -> Option<PortKey> {
    let localnet = reader.first(cell::Uplink(switch, node.clone()))?;
    port_key(reader, switch, localnet)
}

/// Matches packets out of a router port with a next hop in a network.
fn towards((router, port): (DatapathKey, PortKey), network: IpNet) -> Match {
    let (kind, hop) = next_hop(network);
    let matches = Match::new()
        .exact(Field::Metadata, router.get())
        .exact(Field::Reg(register::OUTPORT), port.get())
        .exact(Field::EthType, kind);
    in_network(matches, hop, network)
}

fn to_egress() -> OfAction {
    let egress = Stage::first(DatapathKind::Router, Pipeline::Egress);
    resubmit(egress.map_or(table::DELIVER, Stage::table))
}

/// Adds the flows that use a configured MAC for a next hop, instead of sending a request. A learned
/// MAC takes precedence only while it is confirmed, because its host may have gone.
pub(super) fn assume(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    (mac, ip): (Mac, IpAddr),
) {
    let Some(keys) = Keys::of(reader, port, router_port) else {
        return;
    };
    for (scope, _) in asking(reader, port, router_port) {
        let actions = vec![OfAction::set(Field::EthDst, mac.to_bits()), to_egress()];
        let matches = towards(keys.router, ip.into());
        let flow = physical_flow(table::RESOLVED, priority::ASSUMED, matches, actions);
        draft.physical(&scope, flow);
    }
}

/// Gives all routers on a switch the MAC of an address that one of them has or translates. Their
/// requests go to the physical network, so no router on their own node would answer.
pub(crate) fn tell_routers(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    switch: Uuid,
    (mac, ip): (Mac, IpAddr),
) {
    let key = datapath_key(reader, switch);
    let Some(key) = key.filter(|_| !reader.is_empty(cell::LocalnetsOf(switch))) else {
        return;
    };
    let (kind, hop) = next_hop(ip.into());
    let on_switch = Match::new().exact(Field::Reg(register::NEIGHBOURS_SWITCH), key.get());
    let matches = in_network(on_switch.exact(Field::EthType, kind), hop, ip.into());
    let actions = vec![OfAction::set(Field::EthDst, mac.to_bits()), to_egress()];
    let flow = physical_flow(table::RESOLVED, priority::OF_OTHER_ROUTER, matches, actions);
    let domain = Scope::domain(switch);
    draft.physical(&domain, flow);
}

/// The keys of a router port, and of the switch port that it is joined to.
#[derive(Clone, Copy)]
struct Keys {
    router: (DatapathKey, PortKey),
    switch: (DatapathKey, PortKey),
}

impl Keys {
    fn of(reader: &mut Reader<'_>, port: Uuid, router_port: &RouterPort) -> Option<Keys> {
        let Link::Switch {
            switch, port: side, ..
        } = router_port.link
        else {
            return None;
        };
        Some(Keys {
            router: keys_of(reader, router_port.router, port)?,
            switch: keys_of(reader, switch, side)?,
        })
    }
}

/// Adds the flows that resolve unlisted next hops in one network of a router port: by a learned
/// MAC, or else by a request. `own` is the router's address in that network.
pub(super) fn look_up(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    port: Uuid,
    router_port: &RouterPort,
    own: IpNet,
) {
    for (here, receivers) in asking(reader, port, router_port) {
        let Some(keys) = Keys::of(reader, port, router_port) else {
            return;
        };
        let matches = || towards(keys.router, own);
        let mut add = |table: TableId, priority, matches, actions| {
            let flow = physical_flow(table, priority, matches, actions);
            draft.physical(&here, flow);
        };
        let resolve = Stage::LrInArpResolve.table();
        let asked = Field::Reg(register::NEIGHBOURS);
        let actions = vec![
            OfAction::set(asked, keys.switch.0.get()),
            OfAction::set(Field::Reg(register::NEIGHBOURS_SWITCH), keys.switch.0.get()),
            resubmit(table::NEIGHBOUR),
            resubmit(table::RESOLVED),
        ];
        // The priority is low, so that MACs from the rows of ports win.
        add(resolve, priority::HOP_LEARNED, matches(), actions);
        // Do not ask for the router's own address. Packets to it that get this far are dropped.
        let itself = towards(keys.router, own.addr().into());
        add(resolve, priority::HOP_ITSELF, itself, Vec::new());
        for (priority, state) in [
            (priority::CONFIRMED, register::CONFIRMED),
            (priority::ASKED_AGAIN, register::ASKED_AGAIN),
        ] {
            let known = matches().exact(asked, state);
            add(table::RESOLVED, priority, known, vec![to_egress()]);
        }
        let request = request(keys, receivers, (router_port.mac, own.addr()));
        let priorities = [priority::STALE, priority::UNRESOLVED];
        ask(draft, &here, priorities, matches(), &request);
    }
}

/// Adds the flows by which `node` asks with a floating address as the sender, for the packets that
/// leave with its MAC. That is a NAT address with `external_mac`, which this node translates.
pub(crate) fn ask_as(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    node: &NodeName,
    (mac, own): (Mac, IpAddr),
) {
    let Link::Switch { switch, .. } = router_port.link else {
        return;
    };
    let keys = Keys::of(reader, port, router_port);
    let Some((keys, mut receivers)) = keys.zip(uplink_key(reader, switch, node)) else {
        return;
    };
    if reader.read(cell::AskingNodes(switch)).is_some() {
        receivers = PortKey::FLOOD;
        learning::learn_from_replies(draft, node, keys.switch, mac);
    }
    let networks = networks(reader, port, router_port).into_iter();
    for network in networks.filter(|it| it.addr().is_ipv4() == own.is_ipv4()) {
        let matches = towards(keys.router, network).exact(Field::EthSrc, mac.to_bits());
        let priorities = [priority::STALE_FLOATING, priority::UNRESOLVED_FLOATING];
        let request = request(keys, receivers, (mac, own));
        ask(
            draft,
            &Scope::At(node.clone()),
            priorities,
            matches,
            &request,
        );
    }
}

/// Adds the flows that make the controller send a request for these packets, if their next hop is
/// stale or unknown.
fn ask(
    draft: &mut Draft,
    here: &Scope,
    [known, unknown]: [u16; 2],
    packets: Match,
    request: &Request,
) {
    let (Some(confirm), Ok(resolve)) = (confirmation(request), request.action()) else {
        return;
    };
    let state = Field::Reg(register::NEIGHBOURS);
    let stale = packets.clone().exact(state, 0u8);
    let noted = OfAction::set(state, register::ASKED_AGAIN);
    let again = vec![confirm, noted, resubmit(table::RESOLVED)];
    for flow in [
        physical_flow(table::RESOLVED, known, stale, again),
        physical_flow(table::RESOLVED, unknown, packets, vec![resolve]),
    ] {
        draft.physical(here, flow);
    }
}

/// Returns the action that turns a copy of the packet into a request. Encoding fails only for much
/// longer lists of actions.
fn confirmation(request: &Request) -> Option<OfAction> {
    let userdata = Kind::StaleNeighbour.userdata(&request.encode().ok()?);
    Some(Kind::StaleNeighbour.action(userdata))
}

/// Returns the order to turn a packet into a request from `own`.
fn request(keys: Keys, receivers: PortKey, own: (Mac, IpAddr)) -> Request {
    let (mut actions, (switch, side)) = (complete_request(own), keys.switch);
    let registers = [Field::XxReg(0), Field::XxReg(1), Field::XReg(4)];
    actions.extend(registers.map(|register| OfAction::set(register, 0u8)));
    actions.extend([
        OfAction::set(Field::Metadata, switch.get()),
        OfAction::set(Field::Reg(register::FLAGS), 0u8),
        OfAction::set(Field::Reg(register::INPORT), side.get()),
        OfAction::set(Field::Reg(register::OUTPORT), receivers.get()),
        resubmit(table::OUTPUT),
    ]);
    Request {
        opcode: match own.1 {
            IpAddr::V4(_) => Opcode::Arp,
            IpAddr::V6(_) => Opcode::NeighbourSolicitation,
        },
        message: (0, 0),
        frag_mtu: 0,
        actions,
    }
}

/// Returns the actions that fill in the blank request which the controller sends back to the
/// switch. The address to resolve is still in the register for the next hop.
fn complete_request((mac, own): (Mac, IpAddr)) -> Vec<OfAction> {
    let mac = mac.to_bits();
    let mut actions = vec![OfAction::set(Field::EthSrc, mac)];
    match own {
        IpAddr::V4(own) => actions.extend([
            OfAction::set(Field::ArpSha, mac),
            OfAction::set(Field::ArpSpa, own.to_bits()),
            OfAction::copy(Field::Reg(0), Field::ArpTpa),
        ]),
        IpAddr::V6(own) => {
            let hop = Field::XxReg(0);
            // Solicited-node multicast addresses end like the address (RFC 4291 §2.7.1, RFC 2464
            // §7).
            let end = |field| Subfield::new(field, 0, 24);
            actions.extend([
                OfAction::copy(end(hop), end(Field::EthDst)),
                OfAction::set(Field::Ipv6Src, own.to_bits()),
                OfAction::copy(end(hop), end(Field::Ipv6Dst)),
                OfAction::copy(hop, Field::NdTarget),
                OfAction::set(Field::NdSll, mac),
            ]);
        }
    }
    actions
}

/// Returns the `eth_type` of a network's family, and the register that holds such next hops.
const fn next_hop(network: IpNet) -> (u16, Field) {
    match network {
        IpNet::V4(_) => (IP4, Field::Reg(0)),
        IpNet::V6(_) => (IP6, Field::XxReg(0)),
    }
}
