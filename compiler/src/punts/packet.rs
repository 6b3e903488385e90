//! Parses the packets that switches send to the controller, and builds those that it sends back.
//!
//! ```text
//!   bytes ─▶ Ethernet ─▶ Ip ─▶ tcp(), ports(), icmp()        Envelope ─▶ tcp(), udp(), icmp() ─▶ bytes
//! ```
//!
//! `etherparse` knows the layouts, lengths and checksums. This file hides the difference between
//! IPv4 and IPv6. [`kind`] lists the reasons why a packet goes to the controller. Tests read and
//! write packets with [`Frame`](crate::interpret::frame::Frame), which shares no code with it.
//!
//! Invariant: no input causes a panic.
//! Must not: verify the checksum of a transport protocol. A pod may leave it to its interface.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub(crate) mod kind;
pub(crate) mod userdata;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etherparse::checksum::Sum16BitWords;
use etherparse::{
    ArpEthIpv4Packet, ArpOperation, ArpPacket, EtherType, Ethernet2Header, Icmpv4Slice,
    Icmpv6Slice, IpDscp, IpHeaders, IpNumber, Ipv4Header, Ipv4HeaderSlice, Ipv6ExtensionSlice,
    Ipv6ExtensionsSlice, Ipv6Header, Ipv6HeaderSlice, PacketBuilder, PacketBuilderStep,
    SingleVlanHeader, TcpHeader, TcpHeaderSlice, UdpSlice,
};
use weft_expr::Mac;

/// A received Ethernet frame.
#[derive(Debug)]
pub struct Ethernet<'a> {
    pub(crate) source: Mac,
    pub(crate) destination: Mac,
    /// True if the frame has a VLAN tag. Type and payload are those after the tag.
    pub(crate) is_tagged: bool,
    pub(crate) ether_type: EtherType,
    payload: &'a [u8],
}

impl<'a> Ethernet<'a> {
    /// Parses a frame. `None` if its header is truncated.
    #[must_use]
    pub fn parse(frame: &'a [u8]) -> Option<Ethernet<'a>> {
        let (header, mut payload) = Ethernet2Header::from_slice(frame).ok()?;
        let mut ether_type = header.ether_type;
        let is_tagged = ether_type == EtherType::VLAN_TAGGED_FRAME;
        if is_tagged {
            let (tag, rest) = SingleVlanHeader::from_slice(payload).ok()?;
            (ether_type, payload) = (tag.ether_type, rest);
        }
        Some(Ethernet {
            source: Mac(header.source),
            destination: Mac(header.destination),
            is_tagged,
            ether_type,
            payload,
        })
    }

    /// Returns the IP packet in the frame. `None` if it has none, or its header is malformed.
    #[must_use]
    pub fn ip(&self) -> Option<Ip<'a>> {
        match self.ether_type {
            EtherType::IPV4 => Ip::parse4(self.payload),
            EtherType::IPV6 => Ip::parse6(self.payload),
            _ => None,
        }
    }

    /// Returns the ARP message in the frame.
    pub(crate) fn arp(&self) -> Option<ArpEthIpv4Packet> {
        let payload = (self.ether_type == EtherType::ARP).then_some(self.payload)?;
        ArpPacket::from_slice(payload).ok()?.try_into().ok()
    }
}

/// A received IPv4 or IPv6 packet. Its payload may be truncated, as in the quote of an ICMP error.
#[derive(Debug)]
pub struct Ip<'a> {
    /// Source address.
    pub source: IpAddr,
    /// Destination address.
    pub destination: IpAddr,
    /// Protocol of `transport`.
    pub(crate) protocol: IpNumber,
    pub(crate) dscp: u8,
    /// True for all fragments but the first. They have no transport header.
    pub(crate) is_later_fragment: bool,
    /// True if the checksum of the header is wrong. IPv6 has none.
    pub(crate) is_corrupt: bool,
    /// The packet from its IP header on, without the frame's padding.
    pub(crate) bytes: &'a [u8],
    /// Transport header and payload.
    pub(crate) transport: &'a [u8],
    /// Length of `transport` in bytes, before any truncation.
    pub(crate) transport_length: usize,
}

impl<'a> Ip<'a> {
    fn parse4(bytes: &'a [u8]) -> Option<Ip<'a>> {
        let header = Ipv4HeaderSlice::from_slice(bytes).ok()?;
        let bytes = bytes.get(..header.total_len().into()).unwrap_or(bytes);
        let sum = Sum16BitWords::new().add_slice(header.slice());
        Some(Ip {
            source: header.source_addr().into(),
            destination: header.destination_addr().into(),
            protocol: header.protocol(),
            dscp: header.dcp().value(),
            is_later_fragment: header.fragments_offset().value() != 0,
            is_corrupt: sum.ones_complement() != 0,
            bytes,
            transport: bytes.get(header.slice().len()..)?,
            transport_length: header.payload_len().ok()?.into(),
        })
    }

    fn parse6(bytes: &'a [u8]) -> Option<Ip<'a>> {
        let header = Ipv6HeaderSlice::from_slice(bytes).ok()?;
        let length = usize::from(header.payload_length());
        let end = length.checked_add(Ipv6Header::LEN)?;
        let bytes = bytes.get(..end).unwrap_or(bytes);
        let (extensions, protocol, transport) =
            Ipv6ExtensionsSlice::from_slice(header.next_header(), bytes.get(Ipv6Header::LEN..)?)
                .ok()?;
        let transport_length = length.checked_sub(extensions.slice().len())?;
        let is_later = |extension| matches!(extension, Ipv6ExtensionSlice::Fragment(it) if it.fragment_offset().value() != 0);
        Some(Ip {
            source: header.source_addr().into(),
            destination: header.destination_addr().into(),
            protocol,
            dscp: header.traffic_class() >> 2,
            is_later_fragment: extensions.into_iter().any(is_later),
            is_corrupt: false,
            bytes,
            transport,
            transport_length,
        })
    }

    /// Returns `tcp`, `udp`, `sctp`, `icmp`, or `ip` for any other protocol.
    #[must_use]
    pub fn protocol_name(&self) -> &'static str {
        match self.protocol {
            IpNumber::TCP => "tcp",
            IpNumber::UDP => "udp",
            IpNumber::SCTP => "sctp",
            IpNumber::ICMP | IpNumber::IPV6_ICMP => "icmp",
            _ => "ip",
        }
    }

    /// Returns source and destination port of TCP, UDP and SCTP. Both are 0 in a later fragment,
    /// as they are for a flow.
    #[must_use]
    pub fn ports(&self) -> Option<(u16, u16)> {
        match self.protocol {
            IpNumber::TCP | IpNumber::UDP | IpNumber::SCTP if self.is_later_fragment => {
                Some((0, 0))
            }
            IpNumber::TCP | IpNumber::UDP | IpNumber::SCTP => {
                let [a, b, c, d] = *self.transport.first_chunk()?;
                Some((u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])))
            }
            _ => None,
        }
    }

    /// Returns source and destination port of a UDP datagram.
    pub(crate) fn udp(&self) -> Option<(u16, u16)> {
        self.ports().filter(|_| self.protocol == IpNumber::UDP)
    }

    /// Returns the payload of a UDP datagram. `None` unless the packet has all of it.
    pub(crate) fn datagram(&self) -> Option<&'a [u8]> {
        let has_header = self.protocol == IpNumber::UDP && !self.is_later_fragment;
        let udp = UdpSlice::from_slice(has_header.then_some(self.transport)?).ok()?;
        Some(udp.payload())
    }

    /// Returns the header of a TCP segment.
    pub(crate) fn tcp(&self) -> Option<TcpHeaderSlice<'a>> {
        let has_header = self.protocol == IpNumber::TCP && !self.is_later_fragment;
        TcpHeaderSlice::from_slice(has_header.then_some(self.transport)?).ok()
    }

    /// Returns type and code of an ICMP or ICMPv6 message, and the bytes after its header.
    pub(crate) fn icmp(&self) -> Option<((u8, u8), &'a [u8])> {
        match (self.source, self.protocol) {
            (IpAddr::V4(_), IpNumber::ICMP) => {
                let icmp = Icmpv4Slice::from_slice(self.transport).ok()?;
                Some(((icmp.type_u8(), icmp.code_u8()), icmp.payload()))
            }
            (IpAddr::V6(_), IpNumber::IPV6_ICMP) => {
                let icmp = Icmpv6Slice::from_slice(self.transport).ok()?;
                Some(((icmp.type_u8(), icmp.code_u8()), icmp.payload()))
            }
            _ => None,
        }
    }

    /// Returns the packet that an ICMP error quotes.
    pub(crate) fn quoted(&self) -> Option<Ip<'a>> {
        let (_, quote) = self.icmp()?;
        match self.source {
            IpAddr::V4(_) => Ip::parse4(quote),
            IpAddr::V6(_) => Ip::parse6(quote),
        }
    }
}

/// The Ethernet and IP headers of a packet to build.
///
/// Each method returns a frame with correct lengths and checksums. It returns `None` if the
/// addresses are of different families, or the payload is too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) source: (Mac, IpAddr),
    pub(crate) destination: (Mac, IpAddr),
    /// TTL or hop limit.
    pub(crate) hops: u8,
    pub(crate) dscp: u8,
}

impl Envelope {
    /// Returns an envelope with the largest TTL, and no DSCP.
    pub(crate) fn new(source: (Mac, IpAddr), destination: (Mac, IpAddr)) -> Envelope {
        Envelope {
            source,
            destination,
            hops: u8::MAX,
            dscp: 0,
        }
    }

    /// Builds a TCP segment without data.
    pub(crate) fn tcp(self, header: TcpHeader) -> Option<Vec<u8>> {
        let mut frame = Vec::new();
        let written = self
            .builder()?
            .tcp_header(header)
            .write_to_vec(&mut frame, &[]);
        written.ok().map(|()| frame)
    }

    /// Builds a UDP datagram.
    pub(crate) fn udp(self, (from, to): (u16, u16), payload: &[u8]) -> Option<Vec<u8>> {
        let mut frame = Vec::new();
        let written = self
            .builder()?
            .udp(from, to)
            .write_to_vec(&mut frame, payload);
        written.ok().map(|()| frame)
    }

    /// Builds an ICMP or ICMPv6 message. `rest` is the part of its header after the checksum.
    pub(crate) fn icmp(self, (kind, code): (u8, u8), rest: u32, payload: &[u8]) -> Option<Vec<u8>> {
        let (builder, rest, mut frame) = (self.builder()?, rest.to_be_bytes(), Vec::new());
        let written = match self.source.1 {
            IpAddr::V4(_) => builder
                .icmpv4_raw(kind, code, rest)
                .write_to_vec(&mut frame, payload),
            IpAddr::V6(_) => builder
                .icmpv6_raw(kind, code, rest)
                .write_to_vec(&mut frame, payload),
        };
        written.ok().map(|()| frame)
    }

    fn builder(self) -> Option<PacketBuilderStep<IpHeaders>> {
        let headers = match (self.source.1, self.destination.1) {
            (IpAddr::V4(source), IpAddr::V4(destination)) => {
                let header = Ipv4Header {
                    source: source.octets(),
                    destination: destination.octets(),
                    time_to_live: self.hops,
                    dscp: IpDscp::try_new(self.dscp).ok()?,
                    // So the packet needs no identification (RFC 6864 §4.1).
                    dont_fragment: true,
                    ..Ipv4Header::default()
                };
                IpHeaders::Ipv4(header, Default::default())
            }
            (IpAddr::V6(source), IpAddr::V6(destination)) => {
                let header = Ipv6Header {
                    source: source.octets(),
                    destination: destination.octets(),
                    hop_limit: self.hops,
                    traffic_class: self.dscp << 2,
                    ..Ipv6Header::default()
                };
                IpHeaders::Ipv6(header, Default::default())
            }
            _ => return None,
        };
        let (Mac(source), Mac(destination)) = (self.source.0, self.destination.0);
        Some(PacketBuilder::ethernet2(source, destination).ip(headers))
    }
}

/// Returns a neighbour solicitation (RFC 4861 §4.3) with an option for the sender's MAC.
pub(crate) fn solicitation((mac, sender): (Mac, Ipv6Addr), target: Ipv6Addr) -> Option<Vec<u8>> {
    // Solicited-node multicast addresses end like their target (RFC 4291 §2.7.1).
    let [.., a, b, c] = target.octets();
    let group = IpAddr::from([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c]);
    let group = (Mac([0x33, 0x33, 0xff, a, b, c]), group);
    let body = [&target.octets()[..], &[1, 1], &mac.0].concat();
    Envelope::new((mac, sender.into()), group).icmp((135, 0), 0, &body)
}

/// Returns a broadcast ARP request. It is gratuitous if the sender asks for its own address.
pub(crate) fn arp_request((mac, sender): (Mac, Ipv4Addr), target: Ipv4Addr) -> Vec<u8> {
    let ethernet = Ethernet2Header {
        source: mac.0,
        destination: Mac::BROADCAST.0,
        ether_type: EtherType::ARP,
    };
    let request = ArpEthIpv4Packet {
        operation: ArpOperation::REQUEST,
        sender_mac: mac.0,
        sender_ipv4: sender.octets(),
        target_mac: [0; 6],
        target_ipv4: target.octets(),
    };
    [&ethernet.to_bytes()[..], &request.to_bytes()].concat()
}

/// Returns type and code of the ICMP error "port unreachable" for the family of an address.
pub(crate) fn port_unreachable(address: IpAddr) -> (u8, u8) {
    if address.is_ipv4() { (3, 3) } else { (1, 4) }
}

/// Ethernet types, as flows match them.
pub(crate) const IP4: u16 = EtherType::IPV4.0;
pub(crate) const IP6: u16 = EtherType::IPV6.0;
