//! Ports in the range of node ports that belong to programs of the node.
//!
//! Programs are found by their sockets in the kernel's lists below `/proc/net`. For packets from
//! outside, the packet filter also finds those of programs that start later.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ops::RangeInclusive,
};

use weft_schema::host_ports::{self, Ports};

/// Returns the ports in this range that the node keeps: those that every node needs, and those that
/// a program listens on. Runs in the network namespace of the node.
pub(super) fn kept(range: &RangeInclusive<u16>) -> Ports {
    let mut kept = host_ports::within(range);
    let ephemeral = ephemeral();
    // Clients over UDP have unconnected sockets too, with ports that are theirs for a moment.
    let ports = listeners().filter(|(of, port)| *of == "tcp" || !ephemeral.contains(port));
    kept.extend(ports.filter(|(_, port)| range.contains(port)));
    kept
}

/// Returns whether a program accepts TCP connections from other hosts on a port.
pub(crate) fn is_listening(port: u16) -> bool {
    listeners().any(|listener| listener == ("tcp", port))
}

fn listeners() -> impl Iterator<Item = (&'static str, u16)> {
    LISTS.into_iter().flat_map(|(protocol, list)| {
        let text = fs::read_to_string(format!("/proc/thread-self/net/{list}"));
        // The kernel has no list of a family that it does not support.
        let text = text.unwrap_or_default();
        let ports = text.lines().filter_map(|line| listener(protocol, line));
        Vec::from_iter(ports.map(|port| (protocol, port)))
    })
}

/// Reads a line of `/proc/net/tcp` and the like. Returns the port if the socket accepts packets
/// from other hosts.
fn listener(protocol: &str, line: &str) -> Option<u16> {
    let mut words = line.split_whitespace().skip(1);
    let (local, remote, state) = (words.next()?, words.next()?, words.next()?);
    let (address, port) = local.split_once(':')?;
    let is_listening = match protocol {
        "tcp" => state == LISTEN,
        _ => remote.ends_with(":0000"),
    };
    let is_reachable = !parse_address(address)?.to_canonical().is_loopback();
    let port = u16::from_str_radix(port, 16).ok()?;
    (is_listening && is_reachable).then_some(port)
}

/// Reads an address: one word of eight digits, or four for IPv6, each in the byte order of the
/// machine.
fn parse_address(text: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for word in text.as_bytes().chunks(8) {
        let word = u32::from_str_radix(std::str::from_utf8(word).ok()?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    match bytes.len() {
        4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into()),
        _ => Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()),
    }
}

/// Returns the range that the kernel chooses the ports of clients from.
fn ephemeral() -> RangeInclusive<u16> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let text = text.unwrap_or_default();
    let mut ports = text.split_whitespace().map(str::parse);
    match (ports.next(), ports.next()) {
        (Some(Ok(first)), Some(Ok(last))) => first..=last,
        _ => 32_768..=60_999,
    }
}

/// Lists of sockets, with their protocol.
const LISTS: [(&str, &str); 4] = [
    ("tcp", "tcp"),
    ("tcp", "tcp6"),
    ("udp", "udp"),
    ("udp", "udp6"),
];
/// State `TCP_LISTEN` of the kernel.
const LISTEN: &str = "0A";

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_port_that_a_program_listens_on_is_kept_unless_it_is_for_the_node_alone() {
        let open = TcpListener::bind("0.0.0.0:0").unwrap();
        let open6 = TcpListener::bind("[::]:0").unwrap();
        let local = TcpListener::bind("127.0.0.1:0").unwrap();
        let local6 = TcpListener::bind("[::1]:0").unwrap();
        let client = UdpSocket::bind("0.0.0.0:0").unwrap();
        let kept = kept(&(1..=u16::MAX));
        let has = |protocol, address: std::io::Result<std::net::SocketAddr>| {
            kept.contains(&(protocol, address.unwrap().port()))
        };
        assert!(has("tcp", open.local_addr()) && has("tcp", open6.local_addr()));
        assert!(!has("tcp", local.local_addr()) && !has("tcp", local6.local_addr()));
        assert!(!has("udp", client.local_addr()));
        assert!(kept.contains(&("tcp", 22)) && kept.contains(&("udp", 6081)));
    }

    #[test]
    fn a_socket_over_udp_listens_if_it_has_no_peer() {
        let line = |remote| format!("7: 00000000:0035 {remote} 07 00000000:00000000 00:00000000");
        assert_eq!(listener("udp", &line("00000000:0000")), Some(53));
        assert_eq!(listener("udp", &line("0100007F:1F90")), None);
        let heading = "  sl  local_address rem_address   st tx_queue rx_queue";
        assert_eq!(listener("udp", heading), None);
    }
}
