//! Physical networks: where frames of a switch with localnet ports are delivered.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use uuid::Uuid;
use weft_compiler::interpret::interpret;
use weft_compiler::{Compiler, Options};
use weft_expr::{Mac, Packet, Symbol};

use crate::network::{Network, dump, node_name, set};

/// Returns the switches `lan` and `inner` with a router between them.
///
/// `lan` is in VLAN 7 of the physical network `net`, which n1 and n2 are connected to and n3 is
/// not. Its ports are x on n1, y on n2 and z on n3. `inner` has the port q on n1.
fn bridged() -> Network {
    let mut network = Network::default();
    (1..=3).for_each(|node| network.node(node));
    let (lan, inner) = (network.switch("lan"), network.switch("inner"));
    let router = network.router("r");
    network.join(router, lan, ROUTER, ["10.9.0.1/24"]);
    network.join(router, inner, "0a:00:00:00:00:02", ["10.8.0.1/24"]);
    for (name, node) in [("x", 1), ("y", 2), ("z", 3)] {
        let host = 10 + node;
        let addresses = format!("0a:00:00:00:09:{host} 10.9.0.{host}");
        network.port(lan, name, &addresses, node, 1);
    }
    network.port(inner, "q", "0a:00:00:00:08:11 10.8.0.11", 1, 2);
    network.localnet(lan, "ln", "net", Some(7));
    network.plug(1, "ln", 9);
    network.plug(2, "ln", 8);
    network
}

const ROUTER: &str = "0a:00:00:00:00:01";
const HOST: &str = "02:00:00:00:00:50";
const BROADCAST: &str = "ff:ff:ff:ff:ff:ff";

/// Returns MAC and address of the port of `lan` on this node.
fn of(node: u8) -> (String, Ipv4Addr) {
    let host = 10 + node;
    (
        format!("0a:00:00:00:09:{host}"),
        Ipv4Addr::new(10, 9, 0, host),
    )
}

fn packet(from: (&str, Ipv4Addr), to: (&str, Ipv4Addr)) -> Packet {
    let mac = |text: &str| text.parse::<Mac>().expect("a MAC");
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, mac(from.0));
    packet.set(Symbol::EthDst, mac(to.0));
    packet.set(Symbol::EthType, 0x800u16);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, 17u8);
    packet.set(Symbol::Ip4Src, from.1);
    packet.set(Symbol::Ip4Dst, to.1);
    packet
}

fn host() -> (&'static str, Ipv4Addr) {
    (HOST, Ipv4Addr::new(10, 9, 0, 50))
}

/// Checks that a packet that enters at a port is delivered to these ports, each written as
/// `PORT on NODE`.
#[track_caller]
fn check(network: &Network, port: &str, node: usize, packet: &Packet, expected: &[&str]) {
    let compiler = network.compile();
    let view = compiler.view();
    let (datapath, _) = view.find_port(port).expect("a port");
    let outcome = interpret(&view, &node_name(node), datapath, port, packet);
    let found: BTreeSet<String> = outcome
        .deliveries
        .iter()
        .map(|delivery| format!("{} on {}", delivery.port, delivery.node))
        .collect();
    let expected: BTreeSet<String> = expected.iter().map(|text| (*text).to_owned()).collect();
    assert_eq!(found, expected, "{}", outcome.trace);
}

#[test]
fn packets_use_the_physical_network_once_and_tunnels_only_to_nodes_without_it() {
    let network = bridged();
    let ((x, x4), (y, y4), (z, z4)) = (of(1), of(2), of(3));
    let broadcast = (BROADCAST, Ipv4Addr::BROADCAST);
    // The destinations: a host without a port, all, a port on the same physical network, and a port
    // on a node without it.
    check(&network, "x", 1, &packet((&x, x4), host()), &["ln on n1"]);
    check(
        &network,
        "x",
        1,
        &packet((&x, x4), broadcast),
        &["ln on n1", "z on n3"],
    );
    check(&network, "x", 1, &packet((&x, x4), (&y, y4)), &["ln on n1"]);
    check(&network, "x", 1, &packet((&x, x4), (&z, z4)), &["z on n3"]);
    // A node without the physical network uses tunnels, and cannot reach the host.
    check(&network, "z", 3, &packet((&z, z4), (&y, y4)), &["y on n2"]);
    check(
        &network,
        "z",
        3,
        &packet((&z, z4), broadcast),
        &["x on n1", "y on n2"],
    );
    check(&network, "z", 3, &packet((&z, z4), host()), &[]);
}

#[test]
fn packets_from_the_physical_network_reach_only_ports_of_the_receiving_node() {
    let network = bridged();
    let ((x, x4), (y, y4), (z, z4)) = (of(1), of(2), of(3));
    let broadcast = (BROADCAST, Ipv4Addr::BROADCAST);
    check(&network, "ln", 1, &packet(host(), (&x, x4)), &["x on n1"]);
    check(&network, "ln", 2, &packet(host(), (&y, y4)), &["y on n2"]);
    check(&network, "ln", 1, &packet(host(), broadcast), &["x on n1"]);
    // Each node receives its own copy from the network. So no node forwards or returns a copy.
    check(&network, "ln", 1, &packet(host(), (&y, y4)), &[]);
    check(&network, "ln", 1, &packet(host(), (&z, z4)), &[]);
    check(&network, "ln", 1, &packet(host(), host()), &[]);
}

#[test]
fn only_its_holder_shows_a_router_without_a_gateway_port_to_the_physical_network() {
    let network = bridged();
    let (x, x4) = of(1);
    let (_, y4) = of(2);
    let inner = Ipv4Addr::new(10, 8, 0, 11);
    check(
        &network,
        "x",
        1,
        &packet((&x, x4), (ROUTER, inner)),
        &["q on n1"],
    );
    let q = ("0a:00:00:00:08:11", inner);
    let through = |to| packet(q, ("0a:00:00:00:00:02", to));
    check(&network, "q", 1, &through(y4), &["y on n2"]);
    check(&network, "q", 1, &through(host().1), &[]);
    // The holder is n1.
    check(
        &network,
        "ln",
        1,
        &packet(host(), (ROUTER, inner)),
        &["q on n1"],
    );
    check(&network, "ln", 2, &packet(host(), (ROUTER, inner)), &[]);
    let mut ping = packet(host(), (ROUTER, Ipv4Addr::new(10, 9, 0, 1)));
    ping.set(Symbol::IpProto, 1u8);
    ping.set(Symbol::Icmp4Type, 8u8);
    check(&network, "ln", 2, &ping, &[]);
    for (target, receiver) in [(1, "ln on n1"), (11, "x on n1"), (12, "x on n1")] {
        let mut request = Packet::new();
        request.set(Symbol::EthSrc, HOST.parse::<Mac>().expect("a MAC"));
        request.set(Symbol::EthDst, BROADCAST.parse::<Mac>().expect("a MAC"));
        request.set(Symbol::EthType, 0x806u16);
        request.set(Symbol::ArpOp, 1u16);
        request.set(Symbol::ArpSpa, host().1);
        request.set(Symbol::ArpTpa, Ipv4Addr::new(10, 9, 0, target));
        check(&network, "ln", 1, &request, &[receiver]);
    }
}

#[test]
fn a_localnet_port_without_unknown_gets_only_broadcasts_and_its_own_macs() {
    let mut network = bridged();
    let ln = *network
        .ports
        .iter()
        .find(|(_, row)| row.name == "ln")
        .expect("a port")
        .0;
    network.ports.get_mut(&ln).expect("found").addresses = set([HOST]);
    let lan = network.switch_named("lan");
    let loose = network.loose_port(lan, "any", "unknown", 2, 5);
    let (x, x4) = of(1);
    check(&network, "x", 1, &packet((&x, x4), host()), &["ln on n1"]);
    let other = ("02:00:00:00:00:51", host().1);
    // The packet does not enter the physical network. So it takes the tunnel to the port that
    // accepts unknown MACs.
    check(&network, "x", 1, &packet((&x, x4), other), &["any on n2"]);
    network.ports.get_mut(&ln).expect("found").addresses = set(["unknown"]);
    check(&network, "x", 1, &packet((&x, x4), other), &["ln on n1"]);
    check(&network, "ln", 2, &packet(host(), other), &["any on n2"]);
    network.remove_port(loose);
    check(&network, "ln", 2, &packet(host(), other), &[]);
}

#[test]
fn a_node_without_ports_of_the_domain_has_no_flows_for_its_localnet_ports() {
    let mut network = bridged();
    // Otherwise the node could become a candidate for the router.
    for router in network.routers.values_mut() {
        router.options.insert("chassis".into(), "n1".into());
    }
    network.node(4);
    let text = |network: &Network| dump(&network.compile(), &node_name(4));
    let before = text(&network);
    network.plug(4, "ln", 7);
    assert_eq!(text(&network), before);
}

#[test]
fn a_node_uses_only_one_of_a_switchs_localnet_ports_and_the_other_is_reported() {
    let mut network = bridged();
    let lan = network.switch_named("lan");
    network.localnet(lan, "ln2", "other", None);
    network.plug(3, "ln2", 7);
    assert_eq!(diagnostics(&network.compile()), [""; 0]);
    let (x, x4) = of(1);
    let (z, z4) = of(3);
    // Each node uses its own physical network, and a tunnel connects the two.
    check(&network, "z", 3, &packet((&z, z4), host()), &["ln2 on n3"]);
    check(&network, "x", 1, &packet((&x, x4), (&z, z4)), &["z on n3"]);
    network.plug(1, "ln2", 7);
    let found = diagnostics(&network.compile());
    let [message] = found.as_slice() else {
        panic!("{found:?}")
    };
    assert!(
        message.contains("node n1 is connected to this network and to that of"),
        "{message}"
    );
}

fn diagnostics(compiler: &Compiler) -> Vec<String> {
    compiler.diagnostics().map(ToString::to_string).collect()
}

#[test]
fn a_switch_with_a_physical_network() {
    let mut network = bridged();
    // Without the router the snapshots are shorter. A second, untagged localnet port completes
    // them.
    network.routers.clear();
    network.router_ports.clear();
    let sides: Vec<Uuid> = network
        .ports
        .values()
        .filter(|row| row.kind == "router")
        .map(|row| row.uuid)
        .collect();
    sides.into_iter().for_each(|side| network.remove_port(side));
    network.localnet(network.switch_named("inner"), "bare", "net", None);
    network.plug(1, "bare", 10);
    let (compiler, _) = network.compile_with(Options::default());
    assert_eq!(diagnostics(&compiler), [""; 0]);
    insta::assert_snapshot!("bridged_logical", compiler.view().lflow_list(None));
    insta::assert_snapshot!("bridged_n1", dump(&compiler, &node_name(1)));
    insta::assert_snapshot!("bridged_n3", dump(&compiler, &node_name(3)));
}
