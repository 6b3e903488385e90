//! A simple model of connection tracking for the interpreter. It is enough to follow a packet
//! through load balancers and NAT, and its reply back.
//!
//! As on real nodes, connections are kept in zones: one for each port, and two for each datapath
//! and node that translates addresses. A switch selects one endpoint for a connection by a hash,
//! which the model cannot compute. So the model stores a connection for each possible endpoint, and
//! follows later packets to all of them. A reply belongs to the connection with the endpoint that
//! sent it.
//!
//! The model has no time and no protocol states, so a connection never ends.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use weft_expr::{Backend, Field, NatSide, Packet, Symbol};

use crate::output::physical::address_bits;
use crate::pipeline::ct_state::{DNAT, ESTABLISHED, NEW, RELATED, REPLY, SNAT, TRACKED};

/// Tracked connections.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Connections(BTreeSet<Connection>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Connection {
    zone: Arc<str>,
    protocol: u128,
    is_ip4: bool,
    side: NatSide,
    /// Source and destination of the first packet before translation.
    original: (Side, Side),
    /// Source and destination of the first packet after translation.
    translated: (Side, Side),
    /// The connection's `ct_mark`.
    mark: u128,
}

/// Address and port.
type Side = (u128, u128);

impl Connections {
    /// Looks up a packet in a zone. Returns a translated copy for each connection that it may
    /// belong to. If there is none, returns the packet marked as new.
    pub(super) fn track(&self, zone: &str, packet: &Packet) -> Vec<Packet> {
        let Some(headers) = Headers::of(packet) else {
            return vec![packet.clone()];
        };
        let (source, destination) = headers.sides(packet);
        let known = self.0.iter().filter(|known| {
            &*known.zone == zone
                && known.protocol == packet.get(Symbol::IpProto)
                && known.is_ip4 == headers.is_ip4
        });
        let mut all: Vec<Packet> = known
            .filter_map(|known| {
                let mut packet = packet.clone();
                // A reply is translated on the opposite side: SNAT is reverted on its destination.
                let (translated, back) = match known.side {
                    _ if known.original == known.translated => (0, 0),
                    NatSide::Source => (SNAT, DNAT),
                    NatSide::Destination => (DNAT, SNAT),
                };
                packet.set(Symbol::CtMark, known.mark);
                let (from, to) = known.translated;
                if (source, destination) == known.original {
                    headers.set_source(&mut packet, from);
                    headers.set_destination(&mut packet, to);
                    packet.set(Symbol::CtState, TRACKED | ESTABLISHED | translated);
                } else if (source, destination) == (to, from) {
                    let (from, to) = known.original;
                    headers.set_source(&mut packet, to);
                    headers.set_destination(&mut packet, from);
                    let state = TRACKED | ESTABLISHED | REPLY | back;
                    packet.set(Symbol::CtState, state);
                } else {
                    return None;
                }
                Some(packet)
            })
            .collect();
        if all.is_empty() {
            let mut packet = packet.clone();
            packet.set(Symbol::CtState, TRACKED | NEW);
            packet.set(Symbol::CtMark, 0u8);
            all.push(packet);
        }
        all
    }

    /// Looks up a packet in a zone without translating it.
    pub(super) fn look_up(&self, zone: &str, packet: &Packet) -> Vec<Packet> {
        let found = self.track(zone, packet).into_iter();
        let found = found.map(|found| {
            let mut packet = packet.clone();
            for field in [Field::CtState, Field::CtMark] {
                packet.set_field(field, found.field(field));
            }
            packet
        });
        found.collect()
    }

    /// Commits the connection of a packet, and records whether an ACL blocks it.
    pub(super) fn keep(&mut self, zone: &Arc<str>, packet: &Packet, is_blocked: bool) {
        let Some(headers) = Headers::of(packet) else {
            return;
        };
        let sides = headers.sides(packet);
        let protocol = packet.get(Symbol::IpProto);
        let is_it = |known: &&Connection| {
            known.zone == *zone
                && known.protocol == protocol
                && known.is_ip4 == headers.is_ip4
                && [known.original, known.translated].contains(&sides)
        };
        let known: Vec<Connection> = self.0.iter().filter(is_it).cloned().collect();
        let new = || Connection {
            zone: zone.clone(),
            protocol,
            is_ip4: headers.is_ip4,
            side: NatSide::Destination,
            original: sides,
            translated: sides,
            mark: 0,
        };
        let kept = match known.is_empty() {
            true => vec![new()],
            false => known,
        };
        for mut connection in kept {
            self.0.remove(&connection);
            connection.mark = connection.mark & !BLOCKED | u128::from(is_blocked);
            self.0.insert(connection);
        }
    }

    /// Returns the endpoints of earlier connections from the packet's sender to the same address
    /// and port. Session affinity chooses among these.
    pub(super) fn endpoints(&self, packet: &Packet) -> BTreeSet<Backend> {
        let Some(headers) = Headers::of(packet) else {
            return BTreeSet::new();
        };
        let ((client, _), destination) = headers.sides(packet);
        let of_client = self.0.iter().filter(|known| {
            let ((source, _), target) = known.original;
            known.side == NatSide::Destination
                && known.is_ip4 == headers.is_ip4
                && known.protocol == packet.get(Symbol::IpProto)
                && (source, target) == (client, destination)
        });
        let endpoints = of_client.flat_map(|known| {
            let (_, (address, port)) = known.translated;
            let address = match known.is_ip4 {
                true => Ipv4Addr::from_bits(u32::try_from(address).unwrap_or(0)).into(),
                false => Ipv6Addr::from_bits(address).into(),
            };
            let port = u16::try_from(port).ok();
            // A backend without a port keeps the packet's port, so both forms can mean this
            // endpoint.
            [port, None].map(|port| Backend { address, port })
        });
        endpoints.collect()
    }

    /// Creates a connection to an endpoint in a zone, with the packet's `ct_mark`. Returns the
    /// translated packet.
    pub(super) fn commit(&mut self, zone: &Arc<str>, packet: &Packet, backend: Backend) -> Packet {
        self.make(
            zone,
            packet,
            NatSide::Destination,
            backend.address,
            backend.port,
        )
    }

    /// Translates a packet in a zone: in the same way as its connection, or as the first packet of
    /// a new one. Only a source port outside the range `ports` changes, to the first of these.
    pub(super) fn translate(
        &mut self,
        zone: &Arc<str>,
        packet: &Packet,
        side: NatSide,
        (address, ports): (IpAddr, Option<(u16, u16)>),
    ) -> Vec<Packet> {
        let own = Headers::of(packet).filter(|it| it.ports.is_some() && side == NatSide::Source);
        let own = own.map(|it| it.sides(packet).0.1);
        let lacks = |it: &(u16, u16)| own.is_some_and(|own| own < it.0.into() || own > it.1.into());
        let port = ports.filter(lacks).map(|(first, _)| first);
        let known = self.track(zone, packet);
        let is_new = |packet: &&Packet| packet.get(Symbol::CtState) == TRACKED | NEW;
        match known.iter().find(is_new) {
            Some(packet) => vec![self.make(zone, packet, side, address, port)],
            None => known,
        }
    }

    fn make(
        &mut self,
        zone: &Arc<str>,
        packet: &Packet,
        side: NatSide,
        address: IpAddr,
        port: Option<u16>,
    ) -> Packet {
        let mut packet = packet.clone();
        let Some(headers) = Headers::of(&packet) else {
            return packet;
        };
        let original = headers.sides(&packet);
        let address = address_bits(address);
        let instead = |old: Side| (address, port.map_or(old.1, u128::from));
        let (from, to) = original;
        let (translated, state) = match side {
            NatSide::Source => ((instead(from), to), SNAT),
            NatSide::Destination => ((from, instead(to)), DNAT),
        };
        self.0.insert(Connection {
            zone: zone.clone(),
            protocol: packet.get(Symbol::IpProto),
            is_ip4: headers.is_ip4,
            side,
            original,
            translated,
            mark: packet.get(Symbol::CtMark),
        });
        headers.set_source(&mut packet, translated.0);
        headers.set_destination(&mut packet, translated.1);
        packet.set(Symbol::CtState, TRACKED | NEW | state);
        packet
    }
}

/// A result of connection tracking. Its text is that of `ovn-trace --ct`: `est,rpl`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CtState(u128);

impl CtState {
    pub(crate) fn is_established(self) -> bool {
        self.0 & ESTABLISHED != 0
    }

    /// Overrides the `ct_state` of a packet, except for the bits that say it was translated.
    pub(super) fn impose(self, packet: &mut Packet) {
        packet.set(
            Symbol::CtState,
            packet.get(Symbol::CtState) & (SNAT | DNAT) | self.0,
        );
    }
}

impl std::str::FromStr for CtState {
    type Err = String;

    fn from_str(text: &str) -> Result<CtState, String> {
        let mut bits = TRACKED;
        for word in text.split([',', ' ']).filter(|it| !it.is_empty()) {
            let bit = FLAGS.iter().position(|flag| *flag == word);
            bits |= 1
                << bit
                    .ok_or_else(|| format!("unknown flag {word:?}; write {}", FLAGS.join(", ")))?;
        }
        // A switch reports a reply as established, unless it is related.
        if bits & (REPLY | RELATED) == REPLY {
            bits |= ESTABLISHED;
        }
        match bits & NEW != 0 && bits & ESTABLISHED != 0 {
            true => Err("new excludes est and rpl".to_owned()),
            false => Ok(CtState(bits)),
        }
    }
}

/// The fields that contain a packet's addresses and ports.
struct Headers {
    is_ip4: bool,
    addresses: (Field, Field),
    ports: Option<(Field, Field)>,
}

impl Headers {
    fn of(packet: &Packet) -> Option<Headers> {
        let is_ip4 = match packet.get(Symbol::EthType) {
            0x0800 => true,
            0x86dd => false,
            _ => return None,
        };
        let ports = match packet.get(Symbol::IpProto) {
            6 => Some((Field::TcpSrc, Field::TcpDst)),
            17 => Some((Field::UdpSrc, Field::UdpDst)),
            132 => Some((Field::SctpSrc, Field::SctpDst)),
            _ => None,
        };
        let addresses = match is_ip4 {
            true => (Field::Ip4Src, Field::Ip4Dst),
            false => (Field::Ip6Src, Field::Ip6Dst),
        };
        Some(Headers {
            is_ip4,
            addresses,
            ports,
        })
    }

    fn sides(&self, packet: &Packet) -> (Side, Side) {
        let port = |field: Option<Field>| field.map_or(0, |field| packet.field(field));
        let (source, destination) = self.addresses;
        (
            (packet.field(source), port(self.ports.map(|ports| ports.0))),
            (
                packet.field(destination),
                port(self.ports.map(|ports| ports.1)),
            ),
        )
    }

    fn set_source(&self, packet: &mut Packet, (address, port): Side) {
        packet.set_field(self.addresses.0, address);
        if let Some((source, _)) = self.ports {
            packet.set_field(source, port);
        }
    }

    fn set_destination(&self, packet: &mut Packet, (address, port): Side) {
        packet.set_field(self.addresses.1, address);
        if let Some((_, destination)) = self.ports {
            packet.set_field(destination, port);
        }
    }
}

/// The bit of `ct_mark` for a denied connection.
const BLOCKED: u128 = 1;
/// Names of the bits of `ct_state`, the lowest first.
const FLAGS: [&str; 8] = ["new", "est", "rel", "rpl", "inv", "trk", "snat", "dnat"];
