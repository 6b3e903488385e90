//! Builds and parses the packets that the cases need.
//!
//! Sources: RFC 826 (ARP), 791, 768, 792 (IPv4), 8200, 4443, 4861 (IPv6), 8926 (Geneve).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use weft_cni::link::Mac;

pub(super) const BROADCAST: Mac = Mac([0xff; 6]);
pub(super) const ARP: u16 = 0x0806;
pub(super) const IPV4: u16 = 0x0800;
pub(super) const IPV6: u16 = 0x86dd;
pub(super) const GENEVE_PORT: u16 = 6081;
pub(super) const UDP: u8 = 17;
const TCP: u8 = 6;
const ICMP: u8 = 1;
const ICMPV6: u8 = 58;
const SYN: u8 = 2;
const PSH: u8 = 8;

pub(super) fn ethernet(source: Mac, destination: Mac, kind: u16, payload: &[u8]) -> Vec<u8> {
    [&destination.0[..], &source.0, &kind.to_be_bytes(), payload].concat()
}

/// Builds an ARP packet for IPv4. Operation 1 is a request, 2 a reply.
pub(super) fn arp(operation: u16, sha: Mac, spa: Ipv4Addr, tha: Mac, tpa: Ipv4Addr) -> Vec<u8> {
    let header = [0, 1, 8, 0, 6, 4];
    [
        &header[..],
        &operation.to_be_bytes(),
        &sha.0,
        &spa.octets(),
        &tha.0,
        &tpa.octets(),
    ]
    .concat()
}

/// Returns operation, sender MAC, sender address and target address of an ARP frame.
pub(super) fn parse_arp(frame: &[u8]) -> Option<(u16, Mac, Ipv4Addr, Ipv4Addr)> {
    let packet = payload_of(frame, ARP)?;
    let address = |at: usize| {
        Some(Ipv4Addr::from(
            <[u8; 4]>::try_from(packet.get(at..at + 4)?).ok()?,
        ))
    };
    let operation = u16::from_be_bytes([*packet.get(6)?, *packet.get(7)?]);
    Some((
        operation,
        Mac(packet.get(8..14)?.try_into().ok()?),
        address(14)?,
        address(24)?,
    ))
}

/// Builds an IP packet with "don't fragment" set. Both addresses must have the same family.
pub(super) fn ip(
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    protocol: u8,
    payload: &[u8],
) -> Vec<u8> {
    match (source, destination) {
        (IpAddr::V4(source), IpAddr::V4(destination)) => {
            let length = u16::try_from(20 + payload.len()).unwrap().to_be_bytes();
            let mut header = [
                &[0x45, 0][..],
                &length,
                &[0, 1, 0x40, 0, ttl, protocol, 0, 0],
                &source.octets(),
                &destination.octets(),
            ]
            .concat();
            let sum = checksum(&header).to_be_bytes();
            header[10..12].copy_from_slice(&sum);
            [&header, payload].concat()
        }
        (IpAddr::V6(source), IpAddr::V6(destination)) => {
            let length = u16::try_from(payload.len()).unwrap().to_be_bytes();
            [
                &[0x60, 0, 0, 0][..],
                &length,
                &[protocol, ttl],
                &source.octets(),
                &destination.octets(),
                payload,
            ]
            .concat()
        }
        _ => panic!("{source} and {destination} are not of one family"),
    }
}

/// Builds an IP packet with a UDP datagram.
pub(super) fn udp(
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    port: u16,
    payload: &[u8],
) -> Vec<u8> {
    udp_between(source, destination, ttl, (4444, port), payload)
}

/// Like [`udp`], with a source and a destination port.
pub(super) fn udp_between(
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    (from, to): (u16, u16),
    payload: &[u8],
) -> Vec<u8> {
    let length = u16::try_from(8 + payload.len()).unwrap().to_be_bytes();
    let mut datagram = [
        &from.to_be_bytes()[..],
        &to.to_be_bytes(),
        &length,
        &[0, 0],
        payload,
    ]
    .concat();
    let sum = transport_checksum(source, destination, UDP, &datagram).to_be_bytes();
    datagram[6..8].copy_from_slice(&sum);
    ip(source, destination, ttl, UDP, &datagram)
}

/// Builds an IP packet with a TCP SYN that carries data.
pub(super) fn syn(source: IpAddr, destination: IpAddr, ports: (u16, u16), data: &[u8]) -> Vec<u8> {
    tcp([source, destination], ports, SYN, data)
}

/// Builds an IP packet with a TCP segment that has these flags.
pub(super) fn tcp(
    [source, destination]: [IpAddr; 2],
    (from, to): (u16, u16),
    flags: u8,
    data: &[u8],
) -> Vec<u8> {
    let rest = [0, 0, 0, 1, 0, 0, 0, 0, 0x50, flags, 0xff, 0xff, 0, 0, 0, 0];
    let mut segment = [&from.to_be_bytes()[..], &to.to_be_bytes(), &rest, data].concat();
    let sum = transport_checksum(source, destination, TCP, &segment).to_be_bytes();
    segment[16..18].copy_from_slice(&sum);
    ip(source, destination, 64, TCP, &segment)
}

/// Returns the source, the destination and the data of a datagram, a TCP segment with SYN or PSH,
/// or an echo request or reply. The identifier of an echo is the port of its client, and its server
/// has port 0.
pub(super) fn parse_opening(frame: &[u8]) -> Option<(SocketAddr, SocketAddr, &[u8])> {
    let (addresses, protocol, rest): ([IpAddr; 2], _, _) = match payload_of(frame, IPV4) {
        Some(packet) => {
            let at = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
            ([at(12)?, at(16)?], packet[9], &packet[20..])
        }
        None => {
            let packet = payload_of(frame, IPV6)?;
            let at = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
            ([at(8)?, at(24)?], packet[6], &packet[40..])
        }
    };
    let word = |at: usize| Some(u16::from_be_bytes(*rest.get(at..)?.first_chunk()?));
    let (from, to, header) = match (protocol, rest.first()?) {
        (UDP, _) => (word(0)?, word(2)?, 8),
        (TCP, _) if rest.get(13)? & (SYN | PSH) != 0 => (word(0)?, word(2)?, (rest[12] >> 4) * 4),
        (ICMP, 8) | (ICMPV6, 128) => (word(4)?, 0, 8),
        (ICMP, 0) | (ICMPV6, 129) => (0, word(4)?, 8),
        _ => return None,
    };
    let data = rest.get(usize::from(header)..)?;
    Some(((addresses[0], from).into(), (addresses[1], to).into(), data))
}

/// Builds an IP packet that starts an SCTP association (RFC 9260 §3.3.2). A padding parameter holds
/// the token.
pub(super) fn sctp_init(source: IpAddr, destination: IpAddr, port: u16, token: &[u8]) -> Vec<u8> {
    let mut padding = token.to_vec();
    padding.resize(token.len().next_multiple_of(4), 0);
    let length = |header: usize| u16::try_from(header + padding.len()).unwrap().to_be_bytes();
    let mut packet = [
        &4444u16.to_be_bytes()[..],
        &port.to_be_bytes(),
        &[0; 8],
        &[1, 0],
        &length(24),
        &[0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1],
        &[0x80, 5],
        &length(4),
        &padding,
    ]
    .concat();
    let shift = |sum: u32, _| (sum >> 1) ^ ((sum & 1) * 0x82f6_3b78);
    let crc32c = !packet
        .iter()
        .fold(!0, |sum, byte| (0..8).fold(sum ^ u32::from(*byte), shift));
    packet[8..12].copy_from_slice(&crc32c.to_le_bytes());
    ip(source, destination, 64, 132, &packet)
}

/// Splits an IPv4 packet without options into two fragments. `first` is the payload of the first
/// one, a multiple of 8 bytes.
pub(super) fn fragments(packet: &[u8], first: usize) -> [Vec<u8>; 2] {
    let (header, payload) = packet.split_at(20);
    let fragment = |more: u16, offset: usize, part: &[u8]| {
        let mut header = header.to_vec();
        header[2..4].copy_from_slice(&u16::try_from(20 + part.len()).unwrap().to_be_bytes());
        let place = more << 13 | u16::try_from(offset / 8).unwrap();
        header[6..8].copy_from_slice(&place.to_be_bytes());
        header[10..12].copy_from_slice(&[0, 0]);
        let sum = checksum(&header).to_be_bytes();
        header[10..12].copy_from_slice(&sum);
        [&header, part].concat()
    };
    [
        fragment(1, 0, &payload[..first]),
        fragment(0, first, &payload[first..]),
    ]
}

/// Builds an IP packet with an echo request.
pub(super) fn echo_request(
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    payload: &[u8],
) -> Vec<u8> {
    echo_request_as(7, source, destination, ttl, payload)
}

/// Like [`echo_request`], with an identifier. Connection tracking uses it to distinguish pings
/// between the same addresses.
pub(super) fn echo_request_as(
    identifier: u16,
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    payload: &[u8],
) -> Vec<u8> {
    let body = [&identifier.to_be_bytes()[..], &[0, 1], payload].concat();
    match source {
        IpAddr::V4(_) => {
            let mut message = [&[8, 0, 0, 0][..], &body].concat();
            let sum = checksum(&message).to_be_bytes();
            message[2..4].copy_from_slice(&sum);
            ip(source, destination, ttl, ICMP, &message)
        }
        IpAddr::V6(_) => icmpv6(source, destination, ttl, 128, &body),
    }
}

pub(super) fn icmpv6(
    source: IpAddr,
    destination: IpAddr,
    ttl: u8,
    kind: u8,
    body: &[u8],
) -> Vec<u8> {
    let mut message = [&[kind, 0, 0, 0][..], body].concat();
    let sum = transport_checksum(source, destination, ICMPV6, &message).to_be_bytes();
    message[2..4].copy_from_slice(&sum);
    ip(source, destination, ttl, ICMPV6, &message)
}

/// Builds a neighbour solicitation. From the unspecified address it is for duplicate address
/// detection, and has no option.
pub(super) fn solicitation(source: Ipv6Addr, mac: Mac, target: Ipv6Addr) -> Vec<u8> {
    let group = solicited_node(target);
    let mut body = [&[0; 4][..], &target.octets()].concat();
    if !source.is_unspecified() {
        body.extend([&[1, 1][..], &mac.0].concat());
    }
    let packet = icmpv6(source.into(), group.into(), 255, 135, &body);
    ethernet(mac, multicast_mac(group), IPV6, &packet)
}

/// Builds a neighbour solicitation (135) or advertisement (136). Each option has a type and a MAC.
pub(super) fn neighbour(
    source_mac: Mac,
    (source, destination): (Ipv6Addr, Ipv6Addr),
    kind: u8,
    target: Ipv6Addr,
    options: &[(u8, Mac)],
) -> Vec<u8> {
    let flags = if kind == 136 { 0x20 } else { 0 };
    let mut body = [&[flags, 0, 0, 0][..], &target.octets()].concat();
    for (option, mac) in options {
        body.extend([&[*option, 1][..], &mac.0].concat());
    }
    let packet = icmpv6(source.into(), destination.into(), 255, kind, &body);
    ethernet(source_mac, multicast_mac(destination), IPV6, &packet)
}

/// Builds an unsolicited neighbour advertisement to all nodes.
pub(super) fn advertisement(
    source: Ipv6Addr,
    source_mac: Mac,
    target: Ipv6Addr,
    target_mac: Mac,
) -> Vec<u8> {
    let all_nodes = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    let body = [
        &[0x20, 0, 0, 0][..],
        &target.octets(),
        &[2, 1],
        &target_mac.0,
    ]
    .concat();
    let packet = icmpv6(source.into(), all_nodes.into(), 255, 136, &body);
    ethernet(source_mac, multicast_mac(all_nodes), IPV6, &packet)
}

/// Returns flags, target and link-layer address of a neighbour advertisement.
pub(super) fn parse_advertisement(frame: &[u8]) -> Option<(u8, Ipv6Addr, Option<Mac>)> {
    let packet = payload_of(frame, IPV6)?;
    let message = packet
        .get(40..)
        .filter(|_| packet.get(6) == Some(&ICMPV6))?;
    if message.first() != Some(&136) {
        return None;
    }
    let target = Ipv6Addr::from(<[u8; 16]>::try_from(message.get(8..24)?).ok()?);
    let option = message.get(24..32).filter(|option| option[..2] == [2, 1]);
    let mac = option.and_then(|option| Some(Mac(option.get(2..8)?.try_into().ok()?)));
    Some((*message.get(4)?, target, mac))
}

/// Returns the target of a neighbour solicitation.
pub(super) fn parse_solicitation(frame: &[u8]) -> Option<Ipv6Addr> {
    let packet = payload_of(frame, IPV6)?;
    let message = packet
        .get(40..)
        .filter(|_| packet.get(6) == Some(&ICMPV6))?;
    (message.first() == Some(&135)).then_some(())?;
    Some(Ipv6Addr::from(
        <[u8; 16]>::try_from(message.get(8..24)?).ok()?,
    ))
}

pub(super) fn solicited_node(target: Ipv6Addr) -> Ipv6Addr {
    let [.., a, b, c] = target.octets();
    Ipv6Addr::from([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c])
}

pub(super) fn multicast_mac(group: Ipv6Addr) -> Mac {
    let [.., a, b, c, d] = group.octets();
    Mac([0x33, 0x33, a, b, c, d])
}

/// Returns the TTL or hop limit of an IP packet.
pub(super) fn ttl(frame: &[u8]) -> Option<u8> {
    payload_of(frame, IPV4)
        .and_then(|packet| packet.get(8))
        .or_else(|| payload_of(frame, IPV6).and_then(|packet| packet.get(7)))
        .copied()
}

/// Returns whether a frame is an echo reply with this payload.
pub(super) fn is_echo_reply(frame: &[u8], payload: &[u8]) -> bool {
    let v4 = payload_of(frame, IPV4)
        .is_some_and(|packet| packet.get(9) == Some(&ICMP) && packet.get(20) == Some(&0));
    let v6 = payload_of(frame, IPV6)
        .is_some_and(|packet| packet.get(6) == Some(&ICMPV6) && packet.get(40) == Some(&129));
    (v4 || v6) && contains(frame, payload)
}

/// Returns whether a frame opens a TCP connection.
pub(super) fn is_syn(frame: &[u8]) -> bool {
    let of = |kind, protocol: usize, header: usize| {
        let packet = payload_of(frame, kind)?;
        (packet.get(protocol) == Some(&TCP)).then(|| packet.get(header + 13).copied())?
    };
    let flags = of(IPV4, 9, 20).or_else(|| of(IPV6, 6, 40));
    flags.is_some_and(|flags| flags & 0x12 == 0x02)
}

/// Builds a Geneve packet without options around a frame.
pub(super) fn geneve(source: IpAddr, destination: IpAddr, vni: u32, inner: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = vni.to_be_bytes();
    udp(
        source,
        destination,
        64,
        GENEVE_PORT,
        &[&[0, 0, 0x65, 0x58, a, b, c, 0][..], inner].concat(),
    )
}

/// Returns the offset of the Geneve header in an underlay frame (IPv4), and the inner frame.
pub(super) fn parse_geneve(frame: &[u8]) -> Option<(usize, &[u8])> {
    let packet = payload_of(frame, IPV4)?;
    (packet.get(9) == Some(&UDP) && packet.get(22..24)? == GENEVE_PORT.to_be_bytes())
        .then_some(())?;
    let options = usize::from(packet.get(28)? & 0x3f) * 4;
    Some((14 + 28, packet.get(36 + options..)?))
}

/// Replaces the key, the ports in the only option, and the inner frame of an underlay frame (IPv4).
pub(super) fn with_tunnel(
    frame: &[u8],
    key: u32,
    (inport, outport): (u16, u16),
    inner: &[u8],
) -> Vec<u8> {
    const OPTION: [u8; 4] = [0x01, 0x02, 0x80, 1];
    let [_, a, b, c] = key.to_be_bytes();
    let header = [
        &[2, 0, 0x65, 0x58, a, b, c, 0][..],
        &OPTION,
        &inport.to_be_bytes(),
        &outport.to_be_bytes(),
    ];
    let datagram = [&header.concat(), inner].concat();
    let mut all = [&frame[..42], &datagram].concat();
    let length = |bytes: usize| u16::try_from(bytes).unwrap().to_be_bytes();
    let (total, udp) = (length(all.len() - 14), length(all.len() - 34));
    all[16..18].copy_from_slice(&total);
    all[38..40].copy_from_slice(&udp);
    let source = Ipv4Addr::new(all[26], all[27], all[28], all[29]);
    set_underlay_source(&mut all, source);
    all
}

/// Sets the source address of an underlay frame (IPv4).
pub(super) fn set_underlay_source(frame: &mut [u8], source: Ipv4Addr) {
    frame[26..30].copy_from_slice(&source.octets());
    frame[24..26].copy_from_slice(&[0, 0]);
    let sum = checksum(&frame[14..34]).to_be_bytes();
    frame[24..26].copy_from_slice(&sum);
    forget_underlay_checksum(frame);
}

/// Removes the UDP checksum of an underlay frame (IPv4); it is optional. A captured frame of the
/// kernel datapath has an unfinished checksum, which the kernel or the card would complete. Sent
/// again, the frame would be dropped.
pub(super) fn forget_underlay_checksum(frame: &mut [u8]) {
    frame[40..42].copy_from_slice(&[0, 0]);
}

pub(super) fn contains(frame: &[u8], token: &[u8]) -> bool {
    frame.windows(token.len()).any(|window| window == token)
}

pub(super) fn kind_of(address: IpAddr) -> u16 {
    if address.is_ipv4() { IPV4 } else { IPV6 }
}

fn payload_of(frame: &[u8], kind: u16) -> Option<&[u8]> {
    (frame.get(12..14)? == kind.to_be_bytes()).then(|| &frame[14..])
}

fn transport_checksum(source: IpAddr, destination: IpAddr, protocol: u8, segment: &[u8]) -> u16 {
    let octets = |address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let length = u32::try_from(segment.len()).unwrap().to_be_bytes();
    match checksum(
        &[
            &octets(source),
            &octets(destination),
            &length[..],
            &[0, 0, 0, protocol],
            segment,
        ]
        .concat(),
    ) {
        0 => 0xffff,
        sum => sum,
    }
}

fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes
        .chunks(2)
        .map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)])));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap()
}
