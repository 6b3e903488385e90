//! Length limits of router ports and of interfaces.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use weft_compiler::interpret::interpret;
use weft_expr::{Mac, Packet, Symbol};

use crate::network::{Network, dump, node_name};

/// Returns the network of [`wide`], but the router port to `b` passes only packets of up to 1,300
/// bytes.
fn narrow() -> Network {
    let mut network = wide();
    let port = network
        .router_ports
        .values_mut()
        .find(|port| port.name == "lrp-right");
    let options = &mut port.expect("just made").options;
    options.insert("gateway_mtu".to_owned(), "1300".to_owned());
    network
}

/// Returns the port `a` on n1 and the port `b` on n2, on different switches with a router between
/// them.
fn wide() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let (left, right) = (network.switch("left"), network.switch("right"));
    let router = network.router("r");
    network.join(router, left, LEFT, ["10.1.0.1/24"]);
    network.join(router, right, RIGHT, ["10.2.0.1/24"]);
    network.port(left, "a", "0a:00:00:00:01:0a 10.1.0.10", 1, 2);
    network.port(right, "b", "0a:00:00:00:02:0b 10.2.0.11", 2, 2);
    network
}

const LEFT: &str = "0a:00:00:00:00:01";
const RIGHT: &str = "0a:00:00:00:00:02";

/// Sends a packet of this length from one port to the other. Returns port, ICMP type and source of
/// each delivery.
fn sends(network: &Network, from: &str, length: u16) -> BTreeSet<(String, u128, Ipv4Addr)> {
    let compiler = network.compile();
    assert_eq!(compiler.diagnostics().count(), 0);
    let view = compiler.view();
    let (datapath, _) = view.find_port(from).expect("a port");
    let (node, mac, gateway, own, other) = match from {
        "a" => (1, "0a:00:00:00:01:0a", LEFT, "10.1.0.10", "10.2.0.11"),
        _ => (2, "0a:00:00:00:02:0b", RIGHT, "10.2.0.11", "10.1.0.10"),
    };
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, mac.parse::<Mac>().expect("a MAC"));
    packet.set(Symbol::EthDst, gateway.parse::<Mac>().expect("a MAC"));
    packet.set(Symbol::EthType, 0x800u16);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, 17u8);
    let address = |text: &str| text.parse::<IpAddr>().expect("an address");
    packet.set(Symbol::Ip4Src, address(own));
    packet.set(Symbol::Ip4Dst, address(other));
    packet.set_length(length + 14);
    let outcome = interpret(&view, &node_name(node), datapath, from, &packet);
    let deliveries = outcome.deliveries.iter();
    deliveries
        .map(|delivery| {
            let field = |symbol: Symbol| delivery.packet.get(symbol);
            let source = u32::try_from(field(Symbol::Ip4Src)).expect("32 bits");
            (
                delivery.port.to_string(),
                field(Symbol::Icmp4Type),
                source.into(),
            )
        })
        .collect()
}

#[test]
fn a_packet_too_long_for_a_router_port_gets_an_error_in_both_directions() {
    let network = narrow();
    let [a, b] = [[10, 1, 0, 10], [10, 2, 0, 11]].map(Ipv4Addr::from);
    let [left, right] = [[10, 1, 0, 1], [10, 2, 0, 1]].map(Ipv4Addr::from);
    let one = |port: &str, kind, source| BTreeSet::from([(port.to_owned(), kind, source)]);
    assert_eq!(sends(&network, "a", 1300), one("b", 0, a));
    assert_eq!(sends(&network, "a", 1301), one("a", 3, left));
    assert_eq!(sends(&network, "b", 1300), one("a", 0, b));
    assert_eq!(sends(&network, "b", 1301), one("b", 3, right));
    assert_eq!(sends(&wide(), "a", 9000), one("b", 0, a));
    // Packets that match the bypass may have any length.
    let mut network = network;
    let ports = network.router_ports.values_mut();
    for port in ports.filter(|port| port.name == "lrp-right") {
        let bypass = ("gateway_mtu_bypass".to_owned(), "udp".to_owned());
        port.options.extend([bypass]);
    }
    assert_eq!(sends(&network, "a", 1301), one("b", 0, a));
    assert_eq!(sends(&network, "b", 1301), one("a", 0, b));
}

#[test]
fn only_routers_with_a_limited_port_check_lengths() {
    let with = dump(&narrow().compile(), &node_name(1));
    assert_eq!(with.matches("check_pkt_larger(1314)").count(), 2, "{with}");
    let without = dump(&wide().compile(), &node_name(1));
    // The two tables that check lengths are empty too.
    for part in ["check_pkt_larger", "table=54", "table=55", "resubmit(,54)"] {
        assert!(!without.contains(part), "{part}: {without}");
    }
}

#[test]
fn an_interface_is_limited_to_the_length_that_tunnels_carry() {
    let mut network = wide();
    let binding = network.bindings.get_mut("a").expect("it is on n1");
    binding.enforced_mtu = Some(1400);
    let [a, b] = [[10, 1, 0, 10], [10, 2, 0, 11]].map(Ipv4Addr::from);
    let one = |port: &str, kind, source| BTreeSet::from([(port.to_owned(), kind, source)]);
    assert_eq!(sends(&network, "a", 1400), one("b", 0, a));
    assert_eq!(
        sends(&network, "a", 1401),
        &one("a", 3, b) | &one("b", 0, a)
    );
    assert_eq!(sends(&network, "b", 1500), one("a", 0, b));
    // One flow for each family. Other frames are not checked.
    for (node, times) in [(1, 2), (2, 0)] {
        let flows = dump(&network.compile(), &node_name(node));
        let found = flows.matches("check_pkt_larger(1414)").count();
        assert_eq!(found, times, "{flows}");
    }
}

#[test]
fn an_invalid_limit_or_bypass_is_reported_and_limits_nothing() {
    for (options, problem) in [
        (
            [("gateway_mtu", "67"), ("route_table", "")],
            "from 68 to 65535",
        ),
        (
            [("gateway_mtu", "many"), ("route_table", "")],
            "from 68 to 65535",
        ),
        (
            [("gateway_mtu", "1300"), ("gateway_mtu_bypass", "tpc")],
            "unknown field \"tpc\"",
        ),
    ] {
        let mut network = wide();
        let port = network.router_ports.values_mut().next().expect("two");
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        port.options.extend(options);
        let compiler = network.compile();
        let found: Vec<_> = compiler.diagnostics().collect();
        assert!(
            matches!(found.as_slice(), [one] if one.column == "options" && one.message.contains(problem)),
            "{found:?}"
        );
    }
}
