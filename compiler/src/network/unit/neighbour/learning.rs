//! The flows by which a switch learns the MACs of [neighbours](super) from ARP and ND messages.
//!
//! Must not: learn addresses outside the networks of the switch's routers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field, Learn, LearnPart, LearnSource, Match};
use uuid::Uuid;
use weft_expr::Mac;

use super::{networks, next_hop};
use crate::cells::cell::{self, Reader};
use crate::edge::announcement::{ADVERTISEMENT, SOLICITATION, discovery};
use crate::network::node::NodeName;
use crate::network::topology::residence::senders_of_port;
use crate::network::unit::draft::{Draft, physical_flow, tunnel_address, tunnel_to};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::{MULTICAST, in_network};
use crate::pipeline::stage::Stage;
use crate::pipeline::{Cookie, DatapathKey, PortKey, priority, register, table};
use crate::punts::packet::kind::Kind;

/// Adds the flows that learn the neighbours in `networks` from packets of a localnet port. `node`
/// runs a router of the switch. The `candidates` may take over such a router from each other. If
/// `node` is one, the others get a copy of unicast messages. So a standby knows the neighbours
/// before it takes over, and needs no controller then.
pub(crate) fn learn_from_network(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, (switch, localnet)): (Uuid, (DatapathKey, PortKey)),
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
    learn(
        (switch, age(reader, uuid)),
        networks,
        |priority, matches, learn| {
            let from_network = matches.clone();
            let from_network = from_network.exact(Field::Reg(register::INPORT), localnet.get());
            let actions = learn.iter().chain([&past]).cloned().collect();
            add(stage.table(), priority, from_network.clone(), actions);
            if !candidates.contains(node) {
                return;
            }
            let copied = matches.exact(outport, learners);
            add(table::OUTPUT, priority, copied, learn.clone());
            if !learn.is_empty() {
                let unicast = from_network.masked(Field::EthDst, 0u8, MULTICAST);
                let actions = [learn, vec![OfAction::Clone(copy.clone()), past.clone()]].concat();
                add(stage.table(), priority::LEARN_AND_COPY, unicast, actions);
            }
        },
    );
}

/// Adds the flows by which `node` learns neighbours that are behind switch ports. A reply does not
/// show which node has sent the request, so all nodes of the routers get a copy through the action
/// `to_others`. Port security has checked the message by then.
pub(crate) fn learn_from_ports(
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
        let to_all = message.masked(Field::EthDst, MULTICAST, MULTICAST);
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
        let senders = senders_of_port(reader, port, &router_port);
        if senders.is_empty() || senders.contains(node) {
            learned.extend(networks(reader, port, &router_port));
        }
    }
    learn(
        (key, age(reader, switch)),
        &learned,
        |priority, matches, learn| {
            let matches = matches.exact(outport, PortKey::LEARNERS.get());
            add(table::OUTPUT, priority, matches, learn);
        },
    );
}

/// Adds the flows by which `node` learns from the replies of ports to a floating address with this
/// MAC. `side` is the switch's port to the router.
pub(super) fn learn_from_replies(
    draft: &mut Draft,
    node: &NodeName,
    (switch, side): (DatapathKey, PortKey),
    mac: Mac,
) {
    let outport = Field::Reg(register::OUTPORT);
    for message in [Match::new().exact(Field::EthType, ARP), nd(ADVERTISEMENT)] {
        let replies = message
            .exact(Field::Metadata, switch.get())
            .exact(outport, side.get())
            .exact(Field::EthDst, mac.to_bits());
        let learn = vec![
            OfAction::set(outport, PortKey::LEARNERS.get()),
            resubmit(table::OUTPUT),
        ];
        let flow = physical_flow(table::OUTPUT, priority::LEARN, replies, learn);
        draft.physical(&Scope::At(node.clone()), flow);
    }
}

/// Adds the flows that let routers learn an address from these ports of a switch, and from no
/// others.
pub(crate) fn learn_only_from(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    scope: &Scope,
    (uuid, switch, address): (Uuid, DatapathKey, IpAddr),
    ports: &[PortKey],
) {
    let (age, networks) = (age(reader, uuid), [address.into()].into());
    learn((switch, age), &networks, |_, matches, learn| {
        if learn.is_empty() {
            return;
        }
        let copy = matches
            .exact(Field::Metadata, switch.get())
            .exact(Field::Reg(register::OUTPORT), PortKey::LEARNERS.get());
        for port in ports {
            // With a cookie of its own, a learned MAC is deleted when its port leaves the list.
            let mut actions = learn.clone();
            for action in &mut actions {
                if let OfAction::Learn(learn) = action {
                    learn.cookie = Cookie::of(&[&learn.cookie, port]).get().into();
                }
            }
            let from = copy.clone().exact(Field::Reg(register::INPORT), port.get());
            let flow = physical_flow(table::OUTPUT, priority::LEARN_PARENT, from, actions);
            draft.physical(scope, flow);
        }
        let others = physical_flow(table::OUTPUT, priority::NOT_A_PARENT, copy, Vec::new());
        draft.physical(scope, others);
    });
}

/// Returns the seconds for which a MAC on a switch stays confirmed. Its routers share their
/// neighbours, so the shortest time counts.
fn age(reader: &mut Reader<'_>, switch: Uuid) -> u16 {
    let ports = reader.members(cell::RouterPortsOn(switch)).into_iter();
    let ages = ports.filter_map(|port| {
        let router = reader.read(cell::RouterPort(port))?.router;
        reader.read(cell::NeighbourAge(router)).copied()
    });
    ages.fold(REACHABLE, u16::min)
}

/// Calls `add` with a priority, a match and the actions for each kind of ARP and ND message from
/// these networks. Messages that must not be learned from have no actions.
fn learn(
    switch: (DatapathKey, u16),
    networks: &BTreeSet<IpNet>,
    mut add: impl FnMut(u16, Match, Vec<OfAction>),
) {
    for network in networks {
        let mut learn = |matches, fields: (Field, Field), is_reply: bool| {
            let mut actions = remember(switch, network, fields);
            let report = || Kind::NeighbourReply.action(Kind::NeighbourReply.userdata(&[]));
            actions.extend(is_reply.then(report));
            add(
                priority::LEARN,
                in_network(matches, fields.0, *network),
                actions,
            );
        };
        match network {
            IpNet::V4(_) => {
                for (operation, is_reply) in [(1u8, false), (2, true)] {
                    let arp = Match::new().exact(Field::EthType, ARP);
                    let arp = arp.exact(Field::ArpOp, operation);
                    learn(arp, (Field::ArpSpa, Field::ArpSha), is_reply);
                }
            }
            IpNet::V6(_) => {
                learn(nd(SOLICITATION), (Field::Ipv6Src, Field::EthSrc), false);
                // A host that probes for duplicates has no source address yet, and is about to take
                // the target (RFC 4862 §5.4).
                let taken = nd(SOLICITATION).exact(Field::Ipv6Src, 0u8);
                learn(taken, (Field::NdTarget, Field::EthSrc), false);
                learn(nd(ADVERTISEMENT), (Field::NdTarget, Field::NdTll), true);
            }
        }
    }
    // Learn no multicast MAC, and nothing from an advertisement that omits the MAC.
    let arp = Match::new().exact(Field::EthType, ARP);
    for nonsense in [
        arp.masked(Field::ArpSha, MULTICAST, MULTICAST),
        nd(ADVERTISEMENT).masked(Field::NdTll, MULTICAST, MULTICAST),
        nd(ADVERTISEMENT).exact(Field::NdTll, 0u8),
    ] {
        add(priority::LEARN_NOTHING, nonsense, Vec::new());
    }
}

/// Returns the actions that create both flows of a neighbour from these fields of its message. The
/// *confirmed* one expires after `age` seconds. The other one lasts for as long as it is used.
fn remember(
    (switch, age): (DatapathKey, u16),
    network: &IpNet,
    (address, mac): (Field, Field),
) -> Vec<OfAction> {
    let (kind, hop) = next_hop(*network);
    let flow = |cookie: Cookie, result: u32| Learn {
        table: table::NEIGHBOUR.get(),
        delete_learned: true,
        cookie: cookie.get().into(),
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
                source: LearnSource::Value(result.into()),
            },
        ],
        ..Learn::default()
    };
    let cookie = |name: &str| Cookie::of(&[&name, &switch.get(), network, &address, &mac]);
    let lasting = Learn {
        idle_timeout: IDLE,
        ..flow(cookie("neighbour"), 0)
    };
    let confirmed = Learn {
        hard_timeout: age,
        priority: lasting.priority.saturating_add(1),
        ..flow(cookie("confirmed"), register::CONFIRMED)
    };
    [lasting, confirmed]
        .map(|it| OfAction::Learn(Box::new(it)))
        .into()
}

fn nd(kind: u8) -> Match {
    // A hop limit of 255 proves that the sender is on the link (RFC 4861 §7.1).
    discovery(Match::new(), kind).exact(Field::IpTtl, 255u8)
}

/// Maximum number of neighbours that a node remembers for one network. Further neighbours are not
/// reached until one expires.
const NEIGHBOURS: u32 = 16_384;
/// Longest time for which a MAC counts as confirmed, in seconds (RFC 4861 §10).
const REACHABLE: u16 = 30;
/// Idle timeout of a learned neighbour, in seconds. It is long, because only a controller can ask
/// for a forgotten one.
const IDLE: u16 = 14_400;
/// `eth_type`.
const ARP: u16 = 0x0806;
