//! The packets that show whether the [direct path](crate::tunnel::direct) works, on which packets
//! between pods cross nodes without a tunnel.
//!
//! A probe is a datagram from a range of pod addresses of the sending node (a *location prefix*) to
//! one of the receiving node, so the nodes' network treats it like a packet between their pods. Its
//! payload is its *label*: the sender's name, `DIRECTLY`, and the family.

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action, Field, Flow, Match, NO_BUFFER, PacketOut, PortNo};
use weft_expr::Mac;
use weft_schema::internal::direct::{GATEWAY_MAC, OFPORT};

use crate::cells::cell;
use crate::compiler::Compiler;
use crate::network::node::NodeName;
use crate::network::unit::draft::physical_flow;
use crate::pipeline::{priority, table};
use crate::punts::packet::{Envelope, Ethernet, IP4, IP6};
use crate::tunnel::direct::flow::common;

/// The middle of a label. No name of a node has a space.
const DIRECTLY: &str = " directly over ";

/// Returns the sender and the family in the label of a probe. `None` if it is that of a tunnel.
#[must_use]
pub fn read_direct_label(label: &str) -> Option<(&str, &str)> {
    label.split_once(DIRECTLY)
}

/// Returns a probe with its label for each network in which packets between two nodes take the
/// direct path. `length` is that of the IP packet, unless the label needs more.
#[must_use]
pub fn direct_probes(
    compiler: &Compiler,
    [from, to]: [&NodeName; 2],
    length: u16,
) -> Vec<(String, PacketOut)> {
    let Some(direct) = compiler.engine().get(cell::DirectRouter) else {
        return Vec::new();
    };
    let address = |node: &NodeName, network: IpNet| {
        let prefixes = cell::LocationPrefixes(direct.router, node.clone());
        let prefixes = compiler.engine().all(prefixes);
        // The network's routers may know only each node's block of addresses, its largest prefix.
        let within = prefixes.filter_map(|it| common(*it, network));
        Some(within.min_by_key(IpNet::prefix_len)?.network())
    };
    let probe = |network: &IpNet| {
        let (source, destination) = (address(from, *network)?, address(to, *network)?);
        let [own, next] = macs(compiler, [from, to], destination)?;
        let (family, headers) = match source {
            IpAddr::V4(_) => ("IPv4", 28),
            IpAddr::V6(_) => ("IPv6", 48),
        };
        let label = format!("{from}{DIRECTLY}{family}");
        let mut payload = label.clone().into_bytes();
        payload.resize(payload.len().max(length.saturating_sub(headers).into()), 0);
        let envelope = Envelope::new((own, source), (next, destination));
        let packet = PacketOut {
            buffer_id: NO_BUFFER,
            metadata: Match::new().exact(Field::InPortOxm, PortNo::CONTROLLER.0),
            actions: vec![Action::Output(PortNo::from_u16(OFPORT))],
            packet: envelope.udp((PORT, PORT), &payload)?.into(),
        };
        Some((label, packet))
    };
    direct.networks.iter().filter_map(probe).collect()
}

/// Returns the source and the destination MAC of a packet. It goes straight to a node in the same
/// subnet, and otherwise to the sender's gateway. `None` if it takes the tunnel.
fn macs(compiler: &Compiler, [from, to]: [&NodeName; 2], destination: IpAddr) -> Option<[Mac; 2]> {
    let uplinks = |node: &NodeName| compiler.engine().get(cell::Uplinks(node.clone()));
    let (own, other) = (uplinks(from)?.neighbours()?, uplinks(to)?.neighbours()?);
    let node = compiler.engine().get(cell::Node(to.clone()))?.encap_ip;
    if own.network.contains(&node) {
        return Some([own.mac, other.mac]);
    }
    let mut gateways = uplinks(from)?.gateways();
    let has_gateway = gateways.any(|it| it.network.contains(&destination));
    has_gateway.then_some([own.mac, Mac(GATEWAY_MAC)])
}

/// Returns the flows for the probes that a node receives.
#[must_use]
pub fn of_direct_probes() -> [Flow; 2] {
    [IP4, IP6].map(|family| {
        let probes = Match::new()
            .exact(Field::InPort, OFPORT)
            .exact(Field::EthType, family)
            .exact(Field::IpProto, UDP)
            .exact(Field::UdpSrc, PORT)
            .exact(Field::UdpDst, PORT);
        physical_flow(table::CLASSIFY, priority::TAP_SENT, probes, Vec::new())
    })
}

/// Returns the label of a probe, and the length of its IP packet. `None` for other frames.
#[must_use]
pub fn read_direct_probe(frame: &[u8]) -> Option<(&str, usize)> {
    let ip = Ethernet::parse(frame)?.ip()?;
    let payload = ip.transport.get(UDP_HEADER..)?;
    let label = std::str::from_utf8(payload.split(|byte| *byte == 0).next()?).ok()?;
    label.contains(DIRECTLY).then_some((label, ip.bytes.len()))
}

/// Source and destination port. IANA has not assigned it.
const PORT: u16 = 285;
const UDP: u8 = 17;
/// Length in bytes.
const UDP_HEADER: usize = 8;
