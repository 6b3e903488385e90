//! Proxy ARP and ND: which MAC a switch names for an address.

use weft_expr::{Mac, Packet, Symbol};

use crate::dhcp::messages;
use crate::localports::{Host, ROUTER, X, Y, arp, check, lan, parts, udp};
use crate::network::Network;

const PROXY: Host = "0a:00:00:00:00:77 10.9.0.12";

/// Returns [`lan`], with the option on its port to the router.
fn proxying(option: &str) -> Network {
    let (mut network, _) = lan();
    let mut ports = network.ports.values_mut();
    let side = ports.find(|row| row.kind == "router").expect("a port");
    side.options.insert("arp_proxy".into(), option.into());
    network
}

/// Checks that y gets one reply about a host, with that host's MAC and address.
#[track_caller]
fn is_answered(network: &Network, host: Host) {
    let reply = &check(network, ("y", 2), &arp(Y, host), &["y on n2"])[0];
    let mut expected = arp(host, Y);
    expected.set(Symbol::ArpOp, 2u8);
    expected.set(Symbol::EthDst, parts(Y).0);
    expected.set(Symbol::ArpTha, parts(Y).0);
    assert_eq!(*reply, expected);
}

#[test]
fn a_proxy_answers_for_its_addresses_except_those_of_ports() {
    let network = proxying("192.0.2.1 10.9.0.13 bogus 10.0.0.0/8");
    is_answered(&network, "0a:00:00:00:00:01 192.0.2.1");
    is_answered(&network, "0a:00:00:00:00:01 10.7.7.7");
    is_answered(&network, X);
    is_answered(&network, crate::localports::Z);
    let others = ["x on n1", "z on n3"];
    check(&network, ("y", 2), &arp(Y, Y), &others);
    check(&network, ("x", 1), &arp(X, X), &["y on n2", "z on n3"]);
    let outside = "0a:00:00:00:00:01 192.0.2.2";
    check(&network, ("y", 2), &arp(Y, outside), &others);
    let found = messages(&network.compile());
    let is_right = |it: &str| it.contains("arp_proxy=\"bogus\" is ignored");
    assert!(matches!(&found[..], [it] if is_right(it)), "{found:?}");
}

#[test]
fn the_mac_of_a_proxy_is_in_its_answers_and_leads_to_the_router() {
    let network = proxying("0a:00:00:00:00:77 192.0.2.1 0.0.0.0/0");
    is_answered(&network, "0a:00:00:00:00:77 192.0.2.1");
    is_answered(&network, "0a:00:00:00:00:77 198.51.100.1");
    is_answered(&network, ROUTER);
    check(&network, ("x", 1), &udp(X, PROXY), &["y on n2"]);
}

#[test]
fn a_proxy_answers_neighbour_solicitations() {
    let mut network = proxying("fe80::1 fd08::/64");
    (network.ports.values_mut()).for_each(|row| row.port_security.clear());
    for target in ["fe80::1", "fd08::7"] {
        let target: std::net::Ipv6Addr = target.parse().expect("an address");
        let mut packet = Packet::new();
        packet.set(Symbol::EthSrc, parts(Y).0);
        packet.set(Symbol::EthDst, Mac::BROADCAST);
        packet.set(Symbol::EthType, 0x86ddu16);
        packet.set(Symbol::IpProto, 58u8);
        packet.set(Symbol::IpTtl, 255u8);
        packet.set(Symbol::Icmp6Type, 135u8);
        packet.set(Symbol::NdSll, parts(Y).0);
        packet.set(Symbol::NdTarget, target);
        let reply = &check(&network, ("y", 2), &packet, &["y on n2"])[0];
        assert_eq!(reply.get(Symbol::NdTll), parts(ROUTER).0.to_bits().into());
        assert_eq!(reply.get(Symbol::Ip6Src), target.to_bits());
    }
}
