//! Packets as texts, such as `api > db tcp 80`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weft_expr::{Mac, Packet, Symbol};

use super::{OUTSIDE, PORTS};

/// A packet, its sender, and the port that receives it if no ACL drops it.
pub(super) struct Sent<'a> {
    pub from: &'a str,
    pub to: &'a str,
    pub packet: Packet,
}

/// Parses `FROM > TO KIND NUMBER`.
///
/// - `FROM`: a port, or `PORT=ADDRESS` for a packet with another source.
/// - `TO`: a port or an address. Addresses outside are behind the port `out`. A multicast reaches
///   several ports, and one of them is `Sent::to`.
/// - `KIND`: `tcp`, `udp` and `sctp` with a destination port or `SOURCE:DESTINATION`; `icmp` with a
///   type; `ip` with the number of a protocol; `arp` for an answer, or with an address for a
///   request. A 6 at the end selects IPv6.
pub(super) fn parse(text: &str) -> Sent<'_> {
    let words: Vec<&str> = text.split(' ').collect();
    let [from, ">", to, kind, ref detail @ ..] = words[..] else {
        panic!("{text}: not a packet");
    };
    let (from, source) = match from.split_once('=') {
        Some((from, source)) => (from, Some(address(source))),
        None => (from, None),
    };
    let target: Option<IpAddr> = to.parse().ok();
    let (kind, is_ip6) = match kind.strip_suffix('6') {
        Some(kind) => (kind, true),
        None => (kind, target.is_some_and(|target| target.is_ipv6())),
    };
    let everyone = if from == "db" { "api" } else { "db" };
    let (to, eth_dst) = match target {
        None if from == "out" => (to, Mac([0x0a, 0x58, 0, 0, 0, 2])),
        None => (to, mac(to)),
        Some(IpAddr::V4(Ipv4Addr::BROADCAST)) => (everyone, Mac::BROADCAST),
        Some(target) if target.is_multicast() => (everyone, group_mac(target)),
        Some(_) => ("out", Mac([0x0a, 0x58, 0, 0, 0, 1])),
    };
    let source = source.unwrap_or_else(|| own_address(from, is_ip6));
    let target = target.unwrap_or_else(|| own_address(to, is_ip6));
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, mac(from));
    packet.set(Symbol::EthDst, eth_dst);
    match kind {
        "arp" => {
            let request = detail.first().map(|text| address(text));
            packet.set(Symbol::EthType, 0x0806u16);
            packet.set(Symbol::ArpOp, if request.is_some() { 1u8 } else { 2 });
            packet.set(Symbol::ArpSha, mac(from));
            packet.set(Symbol::ArpSpa, source);
            packet.set(Symbol::ArpTpa, request.unwrap_or(target));
        }
        _ => {
            let (eth_type, src, dst) = match is_ip6 {
                true => (0x86ddu16, Symbol::Ip6Src, Symbol::Ip6Dst),
                false => (0x0800, Symbol::Ip4Src, Symbol::Ip4Dst),
            };
            packet.set(Symbol::EthType, eth_type);
            packet.set(src, source);
            packet.set(dst, target);
            packet.set(Symbol::IpTtl, 64u8);
            set_transport(&mut packet, kind, is_ip6, detail.first().expect("a number"));
        }
    }
    Sent { from, to, packet }
}

fn set_transport(packet: &mut Packet, kind: &str, is_ip6: bool, detail: &str) {
    let number = |text: &str| -> u16 { text.parse().expect("a number") };
    let (protocol, ports) = match kind {
        "tcp" => (6, Some((Symbol::TcpSrc, Symbol::TcpDst))),
        "udp" => (17, Some((Symbol::UdpSrc, Symbol::UdpDst))),
        "sctp" => (132, Some((Symbol::SctpSrc, Symbol::SctpDst))),
        "icmp" if is_ip6 => (58, None),
        "icmp" => (1, None),
        "ip" => (number(detail), None),
        _ => panic!("{kind}: not a kind of packet"),
    };
    packet.set(Symbol::IpProto, protocol);
    match ports {
        Some((src, dst)) => {
            let (from, to) = detail.split_once(':').unwrap_or(("40000", detail));
            packet.set(src, number(from));
            packet.set(dst, number(to));
        }
        None if kind == "icmp" && is_ip6 => packet.set(Symbol::Icmp6Type, number(detail)),
        None if kind == "icmp" => packet.set(Symbol::Icmp4Type, number(detail)),
        None => {}
    }
}

fn address(text: &str) -> IpAddr {
    text.parse()
        .unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Last byte of a port's addresses. `None` for the port outside.
fn low(port: &str) -> Option<u8> {
    let found = PORTS.iter().find(|(name, ..)| *name == port);
    found.map(|(_, low, _)| *low)
}

fn own_address(port: &str, is_ip6: bool) -> IpAddr {
    let low = low(port).unwrap_or_else(|| panic!("{port} needs an address"));
    match is_ip6 {
        true => Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, low.into()).into(),
        false => Ipv4Addr::new(10, 0, 0, low).into(),
    }
}

fn mac(port: &str) -> Mac {
    low(port).map_or(OUTSIDE, |low| Mac([0x0a, 0x58, 0x0a, 0, 0, low]))
}

fn group_mac(group: IpAddr) -> Mac {
    match group {
        IpAddr::V4(_) => Mac([1, 0, 0x5e, 1, 1, 1]),
        IpAddr::V6(_) => Mac([0x33, 0x33, 0, 0, 0, 1]),
    }
}
