//! Localports: each interface exchanges packets with the ports of its own node only.

use std::net::IpAddr;

use uuid::Uuid;
use weft_compiler::Options;
use weft_expr::{Mac, Packet, Symbol};

use crate::network::{Network, dump, node_name};
use crate::policies::follow;

/// A MAC and an address, as in the column `addresses`.
pub(crate) type Host = &'static str;

pub(crate) const X: Host = "0a:58:0a:09:00:0b 10.9.0.11";
pub(crate) const Y: Host = "fa:16:3e:00:00:0c 10.9.0.12";
pub(crate) const Z: Host = "fa:16:3e:00:00:0d 10.9.0.13";
pub(crate) const ROUTER: Host = "0a:00:00:00:00:01 10.9.0.1";
pub(crate) const ALL: Host = "ff:ff:ff:ff:ff:ff 255.255.255.255";
const META: Host = "0a:58:0a:09:00:02 10.9.0.2";

/// Returns the switch `lan` with a router, and the ports x on n1, y on n2 and z on n3.
pub(crate) fn lan() -> (Network, Uuid) {
    let mut network = Network::default();
    (1..=3).for_each(|node| network.node(node));
    let (lan, router) = (network.switch("lan"), network.router("r"));
    network.join(router, lan, &ROUTER[..17], ["10.9.0.1/24", "fd09::1/64"]);
    for (name, host, node) in [("x", X, 1), ("y", Y, 2), ("z", Z, 3)] {
        network.port(lan, name, host, node, 1);
    }
    (network, lan)
}

/// Like [`lan`], with the localport `meta` on n1 and n2.
fn served() -> (Network, Uuid) {
    let (mut network, lan) = lan();
    let port = network.loose_port(lan, "meta", META, 0, 0);
    network.ports.get_mut(&port).expect("just made").kind = "localport".to_owned();
    (1..=2).for_each(|node| network.plug(node, "meta", 5));
    (network, lan)
}

pub(crate) fn parts(host: Host) -> (Mac, IpAddr) {
    let (mac, ip) = host.split_once(' ').expect("two words");
    (mac.parse().expect("a MAC"), ip.parse().expect("an address"))
}

pub(crate) fn udp(from: Host, to: Host) -> Packet {
    let (from, to, mut packet) = (parts(from), parts(to), Packet::new());
    packet.set(Symbol::EthSrc, from.0);
    packet.set(Symbol::EthDst, to.0);
    packet.set(Symbol::EthType, 0x800u16);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, 17u8);
    packet.set(Symbol::Ip4Src, from.1);
    packet.set(Symbol::Ip4Dst, to.1);
    packet
}

/// Returns an ARP request for the address of a host.
pub(crate) fn arp(from: Host, about: Host) -> Packet {
    let (from, mut packet) = (parts(from), Packet::new());
    packet.set(Symbol::EthSrc, from.0);
    packet.set(Symbol::EthDst, Mac::BROADCAST);
    packet.set(Symbol::EthType, 0x806u16);
    packet.set(Symbol::ArpOp, 1u8);
    packet.set(Symbol::ArpSha, from.0);
    packet.set(Symbol::ArpSpa, from.1);
    packet.set(Symbol::ArpTpa, parts(about).1);
    packet
}

/// Checks that a packet from a port on a node is delivered to these ports, each written as
/// `PORT on NODE`, with and without the compiler's shortcuts. Returns the delivered packets.
#[track_caller]
pub(crate) fn check(
    network: &Network,
    (port, node): (&str, usize),
    packet: &Packet,
    expected: &[&str],
) -> Vec<Packet> {
    let mut packets = Vec::new();
    for has_shortcuts in [false, true] {
        let (mut compiler, _) = network.compile_with(Options {
            plain_path: has_shortcuts,
            derived_ports: has_shortcuts,
            keeps_logical_flows: false,
            ..Options::default()
        });
        let (switch, _) = compiler.topology().find_port(port).expect("a port");
        let outcome = compiler.trace(&node_name(node), switch, port, packet);
        let found = outcome.deliveries.iter();
        let found = Vec::from_iter(found.map(|it| format!("{} on {}", it.port, it.node)));
        assert_eq!(found, expected, "{}", outcome.trace);
        packets = Vec::from_iter(outcome.deliveries.into_iter().map(|it| it.packet));
    }
    packets
}

#[test]
fn a_localport_exchanges_packets_only_with_the_ports_of_its_node() {
    let (network, _) = served();
    check(&network, ("x", 1), &udp(X, META), &["meta on n1"]);
    check(&network, ("y", 2), &udp(Y, META), &["meta on n2"]);
    check(&network, ("z", 3), &udp(Z, META), &[]);
    let flooded = ["meta on n1", "y on n2", "z on n3"];
    check(&network, ("x", 1), &udp(X, ALL), &flooded);
    check(&network, ("meta", 2), &udp(META, Y), &["y on n2"]);
    check(&network, ("meta", 2), &udp(META, X), &[]);
    check(&network, ("meta", 2), &udp(META, ALL), &["y on n2"]);
    check(&network, ("meta", 3), &udp(META, Z), &[]);
    check(&network, ("z", 3), &arp(Z, META), &["z on n3"]);
    check(&network, ("meta", 1), &arp(META, X), &["meta on n1"]);
}

#[test]
fn no_router_and_no_physical_network_exchanges_packets_with_a_localport() {
    let (mut network, lan) = served();
    let routed_to_meta = "0a:00:00:00:00:01 10.9.0.2";
    check(&network, ("x", 1), &udp(X, routed_to_meta), &[]);
    for router in network.routers.values_mut() {
        router.options.insert("chassis".into(), "n1".into());
    }
    let routed_to_y = "0a:00:00:00:00:01 10.9.0.12";
    check(&network, ("meta", 1), &udp(META, routed_to_y), &[]);

    let host = "02:00:00:00:00:50 10.9.0.50";
    network.localnet(lan, "ln", "net", None);
    (1..=3).for_each(|node| network.plug(node, "ln", 9));
    check(&network, ("meta", 1), &udp(META, host), &[]);
    check(&network, ("meta", 1), &udp(META, Y), &[]);
    check(&network, ("meta", 1), &udp(META, ALL), &["x on n1"]);
    check(&network, ("ln", 1), &udp(host, META), &[]);
    check(&network, ("z", 3), &udp(Z, META), &[]);
}

#[test]
fn acls_apply_on_each_node_of_a_localport() {
    let (mut network, lan) = served();
    let matches = r#"outport == "meta" && ip4.src == 10.9.0.12"#;
    let rule = network.rule("to-lport", matches, "drop");
    let switch = network.switches.get_mut(&lan).expect("a switch");
    switch.acls.push(rule);
    check(&network, ("x", 1), &udp(X, META), &["meta on n1"]);
    check(&network, ("y", 2), &udp(Y, META), &[]);
}

#[test]
fn another_interface_of_a_localport_changes_only_its_node() {
    let (before, _) = served();
    let mut after = before.clone();
    after.plug(3, "meta", 5);
    let mut compiler = before.compile();
    let dumps = |it: &_| [1, 2, 3].map(|node| dump(it, &node_name(node)));
    let old = dumps(&compiler);
    follow(&mut compiler, &before, &after);
    let new = dumps(&compiler);
    assert!(old[..2] == new[..2] && old[2] != new[2]);
    follow(&mut compiler, &after, &before);
    assert_eq!(dumps(&compiler), old);
}
