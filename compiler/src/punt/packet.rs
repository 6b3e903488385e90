//! Builds the packets that a [`Request`] asks for. ICMP errors and TCP resets are built from the packet that they answer.
//!
//! ```text
//!   Ethernet │ IP │ …            the packet that the switch sent, possibly truncated
//!   Ethernet │ IP │ ICMP │ IP │ …    the error: the same addresses, which the request's actions change, and as much of the packet as fits
//! ```
//!
//! Sources: RFC 792; RFC 1122 §3.2.2 and RFC 1812 §4.3.2 (no error about an error, a later fragment, a broadcast, or a source that is not a single
//! host; at most 576 bytes); RFC 4443 §2.4 (the same for IPv6, at most 1,280 bytes); RFC 9293 §3.5.2 (resets); RFC 1191 and RFC 8201 (the MTU).
//!
//! Invariants: no input causes a panic. A created packet has correct checksums and lengths, and at most 1,294 bytes.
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

use super::{Opcode, Request};

/// Returns the packet that a request asks for. `packet` is the one that came with the request.
///
/// Returns `None` if `packet` must not be answered, or cannot be parsed.
#[must_use]
pub fn make(request: &Request, packet: &[u8]) -> Option<Vec<u8>> {
    match request.opcode {
        Opcode::Arp => return Some(arp()),
        Opcode::NeighbourSolicitation => return solicitation(),
        _ => {}
    }
    let mut ethernet = Ethernet::parse(packet)?;
    if ethernet.destination.first()? & 1 == 1 {
        return None;
    }
    let mut ip = match ethernet.kind {
        IP4 => Ip::parse4(ethernet.body)?,
        IP6 => Ip::parse6(ethernet.body)?,
        _ => return None,
    };
    if request.opcode == Opcode::Reject {
        std::mem::swap(&mut ethernet.source, &mut ethernet.destination);
        std::mem::swap(&mut ip.source, &mut ip.destination);
    }
    let is_ip4 = ethernet.kind == IP4;
    let made = match request.opcode {
        Opcode::Icmp4 if is_ip4 => ip.error(request.message, request.frag_mtu),
        Opcode::Icmp6 if !is_ip4 => ip.error(request.message, request.frag_mtu),
        Opcode::TcpReset => ip.reset(),
        Opcode::Reject if ip.protocol == TCP => ip.reset(),
        // Port unreachable.
        Opcode::Reject => ip.error(if is_ip4 { (3, 3) } else { (1, 4) }, 0),
        Opcode::Icmp4 | Opcode::Icmp6 | Opcode::Arp | Opcode::NeighbourSolicitation => None,
    }?;
    let mut bytes = Vec::with_capacity(made.len().saturating_add(14));
    bytes.extend_from_slice(ethernet.destination);
    bytes.extend_from_slice(ethernet.source);
    bytes.extend_from_slice(&ethernet.kind.to_be_bytes());
    bytes.extend(made);
    Some(bytes)
}

/// Returns a broadcast ARP request (RFC 826) without addresses. The request's actions set them.
fn arp() -> Vec<u8> {
    let mut bytes = [[0xff; 6], [0; 6]].concat();
    // EtherType, then the message: Ethernet and IPv4, addresses of 6 and 4 bytes, a request.
    bytes.extend_from_slice(&[8, 6, 0, 1, 8, 0, 6, 4, 0, 1]);
    bytes.extend_from_slice(&[0; 20]);
    bytes
}

/// Returns a neighbour solicitation (RFC 4861 §4.3) with an empty option for the sender's MAC. The request's actions set all addresses.
fn solicitation() -> Option<Vec<u8>> {
    let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);
    let mut message = vec![135];
    message.resize(24, 0);
    message.extend_from_slice(&[1, 1, 0, 0, 0, 0, 0, 0]);
    let unspecified = Ipv6Addr::UNSPECIFIED.into();
    let packet = between(unspecified, group.into(), HOPS_MAX, ICMP6, message, 2)?;
    let mut bytes = vec![0x33, 0x33, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x86, 0xdd];
    bytes.extend(packet);
    Some(bytes)
}

/// Returns an IP packet between two addresses of the same family. `hops` is its TTL or hop limit, `sum_at` is the offset of the checksum in `message`.
pub(crate) fn between(
    source: IpAddr,
    destination: IpAddr,
    hops: u8,
    protocol: u8,
    message: Vec<u8>,
    sum_at: usize,
) -> Option<Vec<u8>> {
    let octets = |address| match address {
        IpAddr::V4(address) => Ipv4Addr::octets(&address).to_vec(),
        IpAddr::V6(address) => Ipv6Addr::octets(&address).to_vec(),
    };
    let ip = Ip {
        source: &octets(source),
        destination: &octets(destination),
        protocol,
        class: 0,
        transport: &[],
        transport_length: 0,
        whole: &[],
    };
    ip.packet(hops, protocol, 0, message, sum_at)
}

struct Ethernet<'a> {
    destination: &'a [u8],
    source: &'a [u8],
    kind: u16,
    body: &'a [u8],
}

impl Ethernet<'_> {
    fn parse(packet: &[u8]) -> Option<Ethernet<'_>> {
        let (destination, rest) = packet.split_at_checked(6)?;
        let (source, rest) = rest.split_at_checked(6)?;
        let (kind, body) = rest.split_at_checked(2)?;
        let kind = u16::from_be_bytes(kind.try_into().ok()?);
        Some(Ethernet {
            destination,
            source,
            kind,
            body,
        })
    }
}

/// An IP packet that may be answered.
struct Ip<'a> {
    /// 4 bytes for IPv4, 16 for IPv6, like `destination`.
    source: &'a [u8],
    destination: &'a [u8],
    /// Protocol number of the transport header.
    protocol: u8,
    /// Type of service, or traffic class.
    class: u8,
    /// Transport header and payload. May be truncated.
    transport: &'a [u8],
    /// Length of transport header and payload in bytes, before truncation.
    transport_length: usize,
    /// The packet from its IP header on. May be truncated.
    whole: &'a [u8],
}

impl<'a> Ip<'a> {
    fn parse4(body: &'a [u8]) -> Option<Ip<'a>> {
        let first = *body.first()?;
        let header_length = usize::from(first & 0xf).checked_mul(4)?;
        let header = body.get(..header_length)?;
        if first >> 4 != 4 || header_length < 20 || checksum(&[header]) != 0 {
            return None;
        }
        let length = usize::from(number(header, 2)?);
        let is_later_fragment = number(header, 6)? & 0x1fff != 0;
        // The frame may be padded, or the switch may have sent only its beginning.
        let whole = body.get(..length).unwrap_or(body);
        let ip = Ip {
            source: header.get(12..16)?,
            destination: header.get(16..20)?,
            protocol: *header.get(9)?,
            class: *header.get(1)?,
            transport: whole.get(header_length..)?,
            transport_length: length.checked_sub(header_length)?,
            whole,
        };
        let is_host = |address: &[u8]| !matches!(address.first(), None | Some(0 | 127 | 224..));
        let is_error = ip.protocol == ICMP && matches!(ip.transport.first()?, 3 | 4 | 5 | 11 | 12);
        let is_answerable = !is_later_fragment
            && !is_error
            && is_host(ip.source)
            && ip.destination.first().is_some_and(|first| *first < 224);
        is_answerable.then_some(ip)
    }

    fn parse6(body: &'a [u8]) -> Option<Ip<'a>> {
        let header = body.get(..40)?;
        let first = number(header, 0)?;
        if first >> 12 != 6 {
            return None;
        }
        let length = usize::from(number(header, 4)?).checked_add(40)?;
        let whole = body.get(..length).unwrap_or(body);
        let (mut protocol, mut at) = (*header.get(6)?, 40usize);
        for _ in 0..EXTENSIONS_MAX {
            let next = match protocol {
                // Hop-by-hop, routing and destination options: length in units of 8 bytes, the first not counted.
                0 | 43 | 60 => {
                    let units = usize::from(*whole.get(at.checked_add(1)?)?);
                    units.checked_add(1)?.checked_mul(8)?
                }
                44 => {
                    if number(whole, at.checked_add(2)?)? >> 3 != 0 {
                        return None;
                    }
                    8
                }
                _ => break,
            };
            protocol = *whole.get(at)?;
            at = at.checked_add(next)?;
        }
        let ip = Ip {
            source: header.get(8..24)?,
            destination: header.get(24..40)?,
            protocol,
            class: u8::try_from(first >> 4 & 0xff).ok()?,
            transport: whole.get(at..)?,
            transport_length: length.checked_sub(at)?,
            whole,
        };
        let is_error = match ip.protocol {
            ICMP6 => matches!(ip.transport.first()?, 0..128 | 137),
            // There are more extension headers than are read, so the packet may be an error.
            0 | 43 | 44 | 60 => true,
            _ => false,
        };
        let (rest, last) = ip.source.split_at_checked(15)?;
        let is_no_host = rest.iter().all(|byte| *byte == 0) && last.first()? <= &1;
        let is_answerable = !is_error
            && !is_no_host
            && ip.source.first()? != &0xff
            && ip.destination.first()? != &0xff;
        is_answerable.then_some(ip)
    }

    fn is_ip4(&self) -> bool {
        self.source.len() == 4
    }

    /// Returns an ICMP error that quotes the packet.
    fn error(&self, (kind, code): (u8, u8), mtu: u16) -> Option<Vec<u8>> {
        let (protocol, most) = match self.is_ip4() {
            true => (ICMP, IP4_MOST),
            false => (ICMP6, IP6_MOST),
        };
        let quoted = self.whole.get(..most).unwrap_or(self.whole);
        let mut message = vec![kind, code, 0, 0, 0, 0];
        // The MTU is the lower half of the 4 bytes after the checksum (RFC 1191 §4, RFC 4443 §3.2).
        message.extend_from_slice(&mtu.to_be_bytes());
        message.extend_from_slice(quoted);
        // IP precedence of routers' errors: 6, internetwork control (RFC 1812 §4.3.2.5).
        let class = if self.is_ip4() { 0xc0 } else { 0 };
        self.packet(HOPS_MAX, protocol, class, message, 2)
    }

    /// Returns the reset that a host sends if it does not know the packet's connection. `None` if TCP sends none.
    fn reset(&self) -> Option<Vec<u8>> {
        if self.protocol != TCP {
            return None;
        }
        let header = self.transport.get(..20)?;
        let flags = *header.get(13)?;
        if flags & RST != 0 {
            return None;
        }
        let (sequence, acknowledged) = (header.get(4..8)?, header.get(8..12)?);
        let header_length = usize::from(header.get(12)? >> 4).checked_mul(4)?;
        let mut message = Vec::with_capacity(20);
        message.extend_from_slice(header.get(2..4)?);
        message.extend_from_slice(header.get(..2)?);
        if flags & ACK != 0 {
            message.extend_from_slice(acknowledged);
            message.extend_from_slice(&[0, 0, 0, 0, 5 << 4, RST]);
        } else {
            let data = self.transport_length.checked_sub(header_length)?;
            let data = u32::try_from(data).ok()?;
            // SYN and FIN each occupy a sequence number.
            let ends = u32::from(flags & FIN != 0).checked_add(u32::from(flags & SYN != 0))?;
            let next = u32::from_be_bytes(sequence.try_into().ok()?);
            let next = next.wrapping_add(data).wrapping_add(ends);
            message.extend_from_slice(&[0, 0, 0, 0]);
            message.extend_from_slice(&next.to_be_bytes());
            message.extend_from_slice(&[5 << 4, RST | ACK]);
        }
        message.extend_from_slice(&[0, 0, 0, 0, 0, 0]);
        self.packet(HOPS_MAX, TCP, self.class & 0xfc, message, 16)
    }

    /// Returns an IP packet between the same addresses. `sum_at` is the offset of the checksum in `message`.
    fn packet(
        &self,
        hops: u8,
        protocol: u8,
        class: u8,
        mut message: Vec<u8>,
        sum_at: usize,
    ) -> Option<Vec<u8>> {
        let length = u16::try_from(message.len()).ok()?;
        let mut pseudo = Vec::with_capacity(40);
        if protocol != ICMP {
            pseudo.extend_from_slice(self.source);
            pseudo.extend_from_slice(self.destination);
            pseudo.extend_from_slice(&u32::from(length).to_be_bytes());
            pseudo.extend_from_slice(&[0, 0, 0, protocol]);
        }
        let sum = match checksum(&[&pseudo, &message]) {
            // In UDP, 0 means that there is no checksum (RFC 768).
            0 if protocol == UDP => 0xffff,
            sum => sum,
        };
        patch(&mut message, sum_at, sum);
        let mut bytes = Vec::with_capacity(message.len().saturating_add(40));
        if self.is_ip4() {
            bytes.extend_from_slice(&[0x45, class]);
            bytes.extend_from_slice(&length.checked_add(20)?.to_be_bytes());
            // The packet is never fragmented, so it needs no identification (RFC 6864 §4.1).
            bytes.extend_from_slice(&[0, 0, 0x40, 0, hops, protocol, 0, 0]);
            bytes.extend_from_slice(self.source);
            bytes.extend_from_slice(self.destination);
            let sum = checksum(&[&bytes]);
            patch(&mut bytes, 10, sum);
        } else {
            bytes.extend_from_slice(&[0x60 | class >> 4, class << 4, 0, 0]);
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(&[protocol, hops]);
            bytes.extend_from_slice(self.source);
            bytes.extend_from_slice(self.destination);
        }
        bytes.extend(message);
        Some(bytes)
    }
}

/// Returns the two bytes at offset `at` as a number.
fn number(bytes: &[u8], at: usize) -> Option<u16> {
    let pair = bytes.get(at..at.checked_add(2)?)?;
    Some(u16::from_be_bytes(pair.try_into().ok()?))
}

fn patch(bytes: &mut [u8], at: usize, sum: u16) {
    for (byte, value) in bytes.iter_mut().skip(at).zip(sum.to_be_bytes()) {
        *byte = value;
    }
}

/// Returns the Internet checksum (RFC 1071) of the joined pieces. All but the last must have an even length.
///
/// The result is 0 if the pieces include their own correct checksum.
fn checksum(pieces: &[&[u8]]) -> u16 {
    let mut sum = 0u64;
    for piece in pieces {
        for pair in piece.chunks(2) {
            let word = match pair {
                [high, low] => u16::from_be_bytes([*high, *low]),
                [high] => u16::from_be_bytes([*high, 0]),
                _ => 0,
            };
            sum = sum.saturating_add(u64::from(word));
        }
    }
    while sum >> 16 != 0 {
        sum = (sum & 0xffff).saturating_add(sum >> 16);
    }
    !u16::try_from(sum).unwrap_or(0)
}

/// The largest TTL or hop limit.
pub(crate) const HOPS_MAX: u8 = 255;
pub(crate) const IP4: u16 = 0x0800;
pub(crate) const IP6: u16 = 0x86dd;
pub(crate) const ICMP: u8 = 1;
pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;
pub(crate) const ICMP6: u8 = 58;
const FIN: u8 = 1;
pub(crate) const SYN: u8 = 2;
pub(crate) const RST: u8 = 4;
pub(crate) const ACK: u8 = 16;
/// Maximum length of the quoted packet: 576 or 1,280 bytes, less the headers before it.
const IP4_MOST: usize = 576 - 28;
const IP6_MOST: usize = 1280 - 48;
/// Maximum number of extension headers that are read.
const EXTENSIONS_MAX: usize = 8;

#[cfg(test)]
mod tests;
