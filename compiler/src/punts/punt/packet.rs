//! Builds the packets that a [`Request`] asks for. ICMP errors and TCP resets are built from the
//! packet that they answer.
//!
//! ```text
//!   Ethernet │ IP │ …            the packet that the switch sent, possibly truncated
//!   Ethernet │ IP │ ICMP │ IP │ …    the error: the same addresses, which the request's actions change, and as much of the packet as fits
//! ```
//!
//! Sources: RFC 792; RFC 1122 §3.2.2 and RFC 1812 §4.3.2 (no error about an error, a later
//! fragment, a broadcast, or a source that is not a single host; at most 576 bytes); RFC 4443 §2.4
//! (the same for IPv6, at most 1,280 bytes); RFC 9293 §3.5.2 (resets); RFC 1191 and RFC 8201 (the
//! MTU).
//!
//! Invariants: no input causes a panic. A created packet has correct checksums and lengths, and at
//! most 1,294 bytes.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etherparse::{IpNumber, TcpHeader};
use weft_expr::Mac;

use super::{Opcode, Request};
use crate::punts::packet::{Envelope, Ethernet, Ip, arp_request, port_unreachable, solicitation};

/// Returns the packet that a request asks for. `packet` is the one that came with the request.
///
/// Returns `None` if `packet` must not be answered, or cannot be parsed.
#[must_use]
pub fn make(request: &Request, packet: &[u8]) -> Option<Vec<u8>> {
    match request.opcode {
        // The request's actions set all addresses of these two.
        Opcode::Arp => {
            let none = Ipv4Addr::UNSPECIFIED;
            return Some(arp_request((Mac::default(), none), none));
        }
        Opcode::NeighbourSolicitation => {
            let none = Ipv6Addr::UNSPECIFIED;
            return solicitation((Mac::default(), none), none);
        }
        _ => {}
    }
    let frame =
        Ethernet::parse(packet).filter(|it| !it.is_tagged && !it.destination.is_multicast())?;
    let ip = frame.ip().filter(is_answerable)?;
    let (sender, receiver) = (
        (frame.source, ip.source),
        (frame.destination, ip.destination),
    );
    let (onward, back) = (
        Envelope::new(sender, receiver),
        Envelope::new(receiver, sender),
    );
    match (request.opcode, ip.source) {
        (Opcode::Icmp4, IpAddr::V4(_)) | (Opcode::Icmp6, IpAddr::V6(_)) => {
            error(&ip, onward, request.message, request.frag_mtu)
        }
        (Opcode::TcpReset, _) => reset(&ip, onward),
        (Opcode::Reject, _) if ip.protocol == IpNumber::TCP => reset(&ip, back),
        (Opcode::Reject, _) => error(&ip, back, port_unreachable(ip.source), 0),
        _ => None,
    }
}

/// Returns whether a packet is between two single hosts, and is no error or later fragment.
fn is_answerable(ip: &Ip<'_>) -> bool {
    let icmp_type = ip.transport.first();
    let (is_error, is_between_hosts) = match (ip.source, ip.destination) {
        (IpAddr::V4(source), IpAddr::V4(destination)) => (
            ip.protocol == IpNumber::ICMP && matches!(icmp_type, None | Some(3..=5 | 11 | 12)),
            !matches!(source.octets(), [0 | 127 | 224.., ..])
                && matches!(destination.octets(), [..224, ..]),
        ),
        (source, destination) => (
            ip.protocol == IpNumber::IPV6_ICMP && matches!(icmp_type, None | Some(..128 | 137)),
            !(source.is_unspecified()
                || source.is_loopback()
                || source.is_multicast()
                || destination.is_multicast()),
        ),
    };
    is_between_hosts && !is_error && !ip.is_later_fragment && !ip.is_corrupt
}

/// Returns an ICMP error that quotes the packet.
fn error(ip: &Ip<'_>, envelope: Envelope, message: (u8, u8), mtu: u16) -> Option<Vec<u8>> {
    let (dscp, most) = match ip.source {
        IpAddr::V4(_) => (INTERNETWORK_CONTROL, IP4_MOST),
        IpAddr::V6(_) => (0, IP6_MOST),
    };
    let quote = ip.bytes.get(..most).unwrap_or(ip.bytes);
    // The MTU is in the 4 bytes after the checksum (RFC 1191 §4, RFC 4443 §3.2).
    Envelope { dscp, ..envelope }.icmp(message, mtu.into(), quote)
}

/// Returns the reset that a host sends if it does not know the packet's connection. `None` if
/// TCP sends none.
fn reset(ip: &Ip<'_>, envelope: Envelope) -> Option<Vec<u8>> {
    let tcp = ip.tcp().filter(|tcp| !tcp.rst())?;
    let mut reset = TcpHeader::new(tcp.destination_port(), tcp.source_port(), 0, 0);
    reset.rst = true;
    if tcp.ack() {
        reset.sequence_number = tcp.acknowledgment_number();
    } else {
        let data = ip.transport_length.checked_sub(tcp.slice().len())?;
        // SYN and FIN each occupy a sequence number.
        let lengths = [data.try_into().ok()?, tcp.syn().into(), tcp.fin().into()];
        reset.ack = true;
        reset.acknowledgment_number = lengths
            .into_iter()
            .fold(tcp.sequence_number(), u32::wrapping_add);
    }
    let dscp = ip.dscp;
    Envelope { dscp, ..envelope }.tcp(reset)
}

/// DSCP of the IPv4 errors of routers: precedence 6 (RFC 1812 §4.3.2.5).
const INTERNETWORK_CONTROL: u8 = 48;
/// Maximum length of the quoted packet: 576 or 1,280 bytes, less the headers before it.
const IP4_MOST: usize = 576 - 28;
const IP6_MOST: usize = 1280 - 48;

#[cfg(test)]
mod tests;
