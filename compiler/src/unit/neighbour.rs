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
//!           ├─▶ neighbour   learned flows                         eth_dst := MAC, reg4 := 0
//!           └─▶ resolved    reg4 = 0                              on
//!                           else                                  the controller turns the packet into a request, to the network or to all ports
//! ```
//!
//! The switch learns from a neighbour's requests as well as from its replies. So a changed MAC is
//! noticed at once, and the router seldom has to ask. The packet that triggers a request is lost,
//! and its sender has to retransmit it.
//!
//! Must not: override a port that has the address; learn addresses outside the router's networks.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use openflow_rs::{Action as OfAction, Field, Learn, LearnPart, LearnSource, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Mac, Pipeline};

use super::draft::{Draft, datapath_key, physical_flow, port_key, tunnel_address, tunnel_to};
use crate::cell::{self, Reader};
use crate::logical_flow::{NodeSet, Scope};
use crate::lowering::resubmit;
use crate::model::address::link_local;
use crate::model::{Link, RouterPort};
use crate::node::NodeName;
use crate::pipeline::{
    Cookie, DatapathKey, DatapathKind, PortKey, Stage, TableId, priority, register, table,
};
use crate::punt::{Opcode, Request};
use crate::topology::residence::{homes_of_port, senders_of_port};

/// Returns the port's link-local address in `fe80::/10`, or `None` if the port has no IPv6.
pub(super) fn link_scope(router_port: &RouterPort) -> Option<IpNet> {
    let network = Ipv6Net::new(link_local(router_port.mac), 10).ok()?;
    router_port.has_ipv6.then_some(IpNet::V6(network))
}

/// Returns the networks in which a router port can have neighbours, including the link-local one.
pub(super) fn networks(
    reader: &mut Reader<'_>,
    port: Uuid,
    router_port: &RouterPort,
) -> Vec<IpNet> {
    let connected = reader.read(cell::Connected(port));
    let connected = connected.iter().flat_map(|networks| networks.iter());
    let all = connected.copied().chain(link_scope(router_port));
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
        let domain = Scope::On {
            nodes: NodeSet::Domain(router_port.router),
            except: None,
        };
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
    within(matches, hop, network)
}

fn to_egress() -> OfAction {
    let egress = Stage::first(DatapathKind::Router, Pipeline::Egress);
    resubmit(egress.map_or(table::DELIVER, Stage::table))
}

/// Adds the flow that uses a configured MAC for a next hop, instead of sending a request. A learned
/// MAC takes precedence.
pub(super) fn assume(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    (mac, ip): (Mac, IpAddr),
) {
    let router = router_port.router;
    let keys = datapath_key(reader, router).zip(port_key(reader, router, port));
    let Some(keys) = keys else { return };
    for (scope, _) in asking(reader, port, router_port) {
        let actions = vec![OfAction::set(Field::EthDst, mac.to_bits()), to_egress()];
        let matches = towards(keys, ip.into());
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
    let unresolved = Match::new().exact(Field::Reg(register::NEIGHBOURS), key.get());
    let matches = within(unresolved.exact(Field::EthType, kind), hop, ip.into());
    let actions = vec![OfAction::set(Field::EthDst, mac.to_bits()), to_egress()];
    let flow = physical_flow(table::RESOLVED, priority::OF_OTHER_ROUTER, matches, actions);
    let domain = Scope::On {
        nodes: NodeSet::Domain(switch),
        except: None,
    };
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
        let mut both =
            |datapath, port| datapath_key(reader, datapath).zip(port_key(reader, datapath, port));
        Some(Keys {
            router: both(router_port.router, port)?,
            switch: both(switch, side)?,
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
            resubmit(table::NEIGHBOUR),
            resubmit(table::RESOLVED),
        ];
        // The priority is low, so that MACs from the rows of ports win.
        add(resolve, priority::HOP_LEARNED, matches(), actions);
        // Do not ask for the router's own address. Packets to it that get this far are dropped.
        let itself = towards(keys.router, own.addr().into());
        add(resolve, priority::HOP_ITSELF, itself, Vec::new());
        let known = matches().exact(asked, 0u8);
        let leave = vec![to_egress()];
        add(table::RESOLVED, priority::RESOLVED, known, leave);
        if let Some(ask) = ask(keys, receivers, (router_port.mac, own.addr())) {
            add(table::RESOLVED, priority::UNRESOLVED, matches(), vec![ask]);
        }
    }
}

/// Adds the flows by which `node` asks the physical network with a floating address as the sender,
/// for the packets that leave with its MAC.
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
    let Some((keys, receivers)) = keys.zip(uplink_key(reader, switch, node)) else {
        return;
    };
    let networks = networks(reader, port, router_port).into_iter();
    for network in networks.filter(|it| it.addr().is_ipv4() == own.is_ipv4()) {
        let matches = towards(keys.router, network).exact(Field::EthSrc, mac.to_bits());
        let actions = Vec::from_iter(ask(keys, receivers, (mac, own)));
        let flow = physical_flow(
            table::RESOLVED,
            priority::UNRESOLVED_FLOATING,
            matches,
            actions,
        );
        draft.physical(&Scope::At(node.clone()), flow);
    }
}

/// Returns the action that makes the controller turn a packet into a request from `own`.
fn ask(keys: Keys, receivers: PortKey, own: (Mac, IpAddr)) -> Option<OfAction> {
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
    let request = Request {
        opcode: match own.1 {
            IpAddr::V4(_) => Opcode::Arp,
            IpAddr::V6(_) => Opcode::NeighbourSolicitation,
        },
        message: (0, 0),
        frag_mtu: 0,
        actions,
    };
    // Encoding fails only for lists of actions that are much longer than this one.
    request.action().ok()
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

/// Adds the flows that learn the neighbours in `networks` from packets of a localnet port. `node`
/// runs a router of the switch. If it is one of the `candidates`, the others get a copy of unicast
/// messages. So a standby knows the neighbours before it takes over, and needs no controller then.
pub(super) fn learn_from_network(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (switch, localnet): (DatapathKey, PortKey),
    (node, candidates): (&NodeName, &BTreeSet<NodeName>),
    networks: &BTreeSet<IpNet>,
) {
    let stage = Stage::LsInPreLb;
    let past = resubmit(Stage::LsInHairpin.following().unwrap_or(stage).table());
    let (outport, learners) = (Field::Reg(register::OUTPORT), PortKey::LEARNERS.get());
    let others = candidates.iter().filter(|it| *it != node);
    let others = others.filter_map(|it| tunnel_address(reader, it));
    let mut copy = vec![OfAction::set(outport, learners)];
    copy.extend(others.flat_map(tunnel_to));
    let mut add = |table, priority, matches: Match, actions| {
        let matches = matches.exact(Field::Metadata, switch.get());
        let flow = physical_flow(table, priority, matches, actions);
        draft.physical(&Scope::At(node.clone()), flow);
    };
    learn(switch, networks, |priority, matches, learn| {
        let from_network = matches.clone();
        let from_network = from_network.exact(Field::Reg(register::INPORT), localnet.get());
        let actions = learn.iter().chain([&past]).cloned().collect();
        add(stage.table(), priority, from_network.clone(), actions);
        if !candidates.contains(node) {
            return;
        }
        let copied = matches.exact(outport, learners);
        add(
            table::OUTPUT,
            priority,
            copied,
            Vec::from_iter(learn.clone()),
        );
        if let Some(learn) = learn {
            let unicast = from_network.masked(Field::EthDst, 0u8, GROUP);
            let actions = vec![learn, OfAction::Clone(copy.clone()), past.clone()];
            add(stage.table(), priority::LEARN_AND_COPY, unicast, actions);
        }
    });
}

/// Adds the flows by which `node` learns neighbours that are behind switch ports. A reply does not
/// show which node has sent the request, so all nodes of the routers get a copy through the action
/// `to_others`. Port security has checked the message by then.
pub(super) fn learn_from_ports(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (switch, key): (Uuid, DatapathKey),
    node: &NodeName,
    to_others: Option<OfAction>,
) {
    let mut add = |table, priority, matches: Match, actions| {
        let matches = matches.exact(Field::Metadata, key.get());
        let flow = physical_flow(table, priority, matches, actions);
        draft.physical(&Scope::At(node.clone()), flow);
    };
    let outport = Field::Reg(register::OUTPORT);
    let mut copy = vec![OfAction::set(outport, PortKey::LEARNERS.get())];
    copy.extend(to_others);
    copy.push(resubmit(table::OUTPUT));
    let flood = [
        OfAction::set(outport, PortKey::FLOOD.get()),
        resubmit(table::OUTPUT),
    ];
    let messages = [Match::new().exact(Field::EthType, ARP), nd(ADVERTISEMENT)];
    let flags = Field::Reg(register::FLAGS);
    let messages = messages.map(|message| message.masked(flags, 0u8, register::FROM_OUTSIDE));
    let lookup = Stage::LsInL2Lkup.table();
    for message in messages.clone() {
        let to_all = message.masked(Field::EthDst, GROUP, GROUP);
        let actions = [&copy[..], &flood].concat();
        add(lookup, priority::COPY_TO_LEARNERS, to_all, actions);
    }
    let mut learned = BTreeSet::new();
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let Some(router_port) = reader.read(cell::RouterPort(port)).cloned() else {
            continue;
        };
        for message in messages.clone() {
            let to_router = message.exact(Field::EthDst, router_port.mac.to_bits());
            add(lookup, priority::COPY_TO_LEARNERS, to_router, copy.clone());
        }
        let homes = homes_of_port(reader, &router_port);
        if homes.is_empty() || homes.contains(node) {
            learned.extend(networks(reader, port, &router_port));
        }
    }
    learn(key, &learned, |priority, matches, learn| {
        let matches = matches.exact(outport, PortKey::LEARNERS.get());
        add(table::OUTPUT, priority, matches, Vec::from_iter(learn));
    });
}

/// Adds the flows that let routers learn an address from these ports of a switch, and from no
/// others.
pub(super) fn learn_only_from(
    draft: &mut Draft,
    scope: &Scope,
    (switch, address): (DatapathKey, IpAddr),
    ports: &[PortKey],
) {
    learn(switch, &[address.into()].into(), |_, matches, learn| {
        let Some(OfAction::Learn(learn)) = learn else {
            return;
        };
        let copy = matches
            .exact(Field::Metadata, switch.get())
            .exact(Field::Reg(register::OUTPORT), PortKey::LEARNERS.get());
        for port in ports {
            // With a cookie of its own, a learned MAC is deleted when its port leaves the list.
            let mut learn = learn.clone();
            learn.cookie = Cookie::of(&[&learn.cookie, port]).get().into();
            let from = copy.clone().exact(Field::Reg(register::INPORT), port.get());
            let actions = vec![OfAction::Learn(learn)];
            let flow = physical_flow(table::OUTPUT, priority::LEARN_PARENT, from, actions);
            draft.physical(scope, flow);
        }
        let others = physical_flow(table::OUTPUT, priority::NOT_A_PARENT, copy, Vec::new());
        draft.physical(scope, others);
    });
}

/// Calls `add` with a priority, a match and a `learn` action for each kind of ARP and ND message
/// from these networks. For messages that must not be learned from, the action is `None`.
fn learn(
    switch: DatapathKey,
    networks: &BTreeSet<IpNet>,
    mut add: impl FnMut(u16, Match, Option<OfAction>),
) {
    let mut learn = |matches: Match, network: &IpNet, address: Field, mac: Field| {
        let (kind, hop) = next_hop(*network);
        let learn = Learn {
            table: table::NEIGHBOUR.get(),
            idle_timeout: IDLE,
            delete_learned: true,
            cookie: Cookie::of(&[&"neighbour", &switch.get(), network, &address, &mac])
                .get()
                .into(),
            limit: NEIGHBOURS,
            parts: vec![
                LearnPart::exact(Field::Reg(register::NEIGHBOURS), switch.get()),
                LearnPart::exact(Field::EthType, kind),
                LearnPart::Match {
                    destination: hop.into(),
                    source: LearnSource::Packet(address.into()),
                },
                LearnPart::Load {
                    destination: Field::EthDst.into(),
                    source: LearnSource::Packet(mac.into()),
                },
                LearnPart::Load {
                    destination: Field::Reg(register::NEIGHBOURS).into(),
                    source: LearnSource::Value(0),
                },
            ],
            ..Learn::default()
        };
        let learn = OfAction::Learn(Box::new(learn));
        let matches = within(matches, address, *network);
        add(priority::LEARN, matches, Some(learn));
    };
    for network in networks {
        match network {
            IpNet::V4(_) => {
                let arp = Match::new().exact(Field::EthType, ARP);
                learn(arp, network, Field::ArpSpa, Field::ArpSha);
            }
            IpNet::V6(_) => {
                learn(nd(SOLICITATION), network, Field::Ipv6Src, Field::EthSrc);
                // A host that probes for duplicates has no source address yet, and is about to take
                // the target (RFC 4862 §5.4).
                let taken = nd(SOLICITATION).exact(Field::Ipv6Src, 0u8);
                learn(taken, network, Field::NdTarget, Field::EthSrc);
                learn(nd(ADVERTISEMENT), network, Field::NdTarget, Field::NdTll);
            }
        }
    }
    // Learn no multicast MAC, and nothing from an advertisement that omits the MAC.
    let arp = Match::new().exact(Field::EthType, ARP);
    for nonsense in [
        arp.masked(Field::ArpSha, GROUP, GROUP),
        nd(ADVERTISEMENT).masked(Field::NdTll, GROUP, GROUP),
        nd(ADVERTISEMENT).exact(Field::NdTll, 0u8),
    ] {
        add(priority::LEARN_NOTHING, nonsense, None);
    }
}

fn nd(kind: u8) -> Match {
    Match::new()
        .exact(Field::EthType, IPV6)
        .exact(Field::IpProto, ICMP6)
        // A hop limit of 255 proves that the sender is on the link (RFC 4861 §7.1).
        .exact(Field::IpTtl, 255u8)
        .exact(Field::Icmpv6Type, kind)
        .exact(Field::Icmpv6Code, 0u8)
}

/// Returns the `eth_type` of a network's family, and the register that holds such next hops.
const fn next_hop(network: IpNet) -> (u16, Field) {
    match network {
        IpNet::V4(_) => (IPV4, Field::Reg(0)),
        IpNet::V6(_) => (IPV6, Field::XxReg(0)),
    }
}

fn within(matches: Match, field: Field, network: IpNet) -> Match {
    let bits = |address| match address {
        IpAddr::V4(address) => u128::from(std::net::Ipv4Addr::to_bits(address)),
        IpAddr::V6(address) => Ipv6Addr::to_bits(address),
    };
    matches.masked(field, bits(network.network()), bits(network.netmask()))
}

/// Maximum number of neighbours that a node remembers for one network. Further neighbours are not
/// reached until one expires.
const NEIGHBOURS: u32 = 16_384;
/// Idle timeout of a learned neighbour, in seconds. Four hours, so that a neighbour in use is never
/// resolved again.
const IDLE: u16 = 14_400;
/// `eth_type`.
const ARP: u16 = 0x0806;
const IPV4: u16 = 0x0800;
const IPV6: u16 = 0x86dd;
/// The multicast bit of a MAC.
const GROUP: u64 = 1 << 40;
/// IP protocol, and types of its messages (RFC 4861 §4.3, §4.4).
const ICMP6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
