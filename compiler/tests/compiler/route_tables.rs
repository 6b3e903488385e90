//! Route tables: `options:route_table` of a router port, and `route_table` of static routes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use weft_compiler::Options;
use weft_compiler::interpret::interpret;
use weft_expr::{Mac, Packet, Symbol};
use weft_schema::RowId;
use weft_schema::nb::LogicalRouterStaticRoute;

use crate::network::{Network, node_name};

/// Returns three switches on a router, with the ports `open`, `tenant` and `exit`. The default
/// route leads to `exit`. The router port to `tenant` has the route table `blue`.
fn isolated() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let router = network.router("r");
    for (number, name) in (1u8..).zip(["open", "tenant", "exit"]) {
        let switch = network.switch(name);
        let own = format!("10.{number}.0.1/24");
        network.join(router, switch, &router_mac(number).to_string(), [&own]);
        let addresses = format!("{} 10.{number}.0.9", port_mac(number));
        network.loose_port(switch, name, &addresses, 1 + usize::from(number % 2), 5);
    }
    network.route(router, "0.0.0.0/0", "10.3.0.9");
    let mut ports = network.router_ports.values_mut();
    let port = ports.find(|port| port.name == "lrp-tenant");
    let options = &mut port.expect("just made").options;
    options.insert("route_table".to_owned(), "blue".to_owned());
    network
}

fn router_mac(number: u8) -> Mac {
    Mac([0x0a, 0x57, 0, 0, 0, number])
}

fn port_mac(number: u8) -> Mac {
    Mac([0x0a, 0, 0, 0, 0, number])
}

/// Adds a route of a table.
fn route_of(network: &mut Network, table: &str, prefix: &str, hop: &str) {
    let row = LogicalRouterStaticRoute {
        uuid: RowId::<LogicalRouterStaticRoute>::derived(&format!("{table} {prefix} {hop}")).uuid(),
        route_table: table.to_owned(),
        ip_prefix: prefix.to_owned(),
        nexthop: hop.to_owned(),
        ..LogicalRouterStaticRoute::default()
    };
    let mut routers = network.routers.values_mut();
    let router = routers.next().expect("a router");
    router.static_routes.push(row.uuid);
    network.routes.insert(row.uuid, row);
}

/// Sends a ping from the port of a switch. Returns the ports that receive something, with the ICMP
/// type. Both paths must agree.
#[track_caller]
fn pinged(network: &Network, from: u8, to: [u8; 4]) -> BTreeSet<(String, u128)> {
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, port_mac(from));
    packet.set(Symbol::EthDst, router_mac(from));
    packet.set(Symbol::EthType, 0x800u16);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, 1u8);
    packet.set(Symbol::Icmp4Type, 8u8);
    packet.set(Symbol::Ip4Src, Ipv4Addr::new(10, from, 0, 9));
    packet.set(Symbol::Ip4Dst, Ipv4Addr::from(to));
    let name = ["open", "tenant", "exit"][usize::from(from) - 1];
    let [plain, general] = [true, false].map(|plain_path| {
        let options = Options {
            plain_path,
            ..Options::default()
        };
        let (compiler, _) = network.compile_with(options);
        assert_eq!(compiler.diagnostics().count(), 0);
        let view = compiler.view();
        let (datapath, _) = view.find_port(name).expect("a port");
        let node = node_name(1 + usize::from(from % 2));
        let outcome = interpret(&view, &node, datapath, name, &packet);
        let deliveries = outcome.deliveries.iter();
        deliveries
            .map(|it| (it.port.to_string(), it.packet.get(Symbol::Icmp4Type)))
            .collect()
    });
    assert_eq!(plain, general);
    plain
}

fn one(port: &str, kind: u128) -> BTreeSet<(String, u128)> {
    BTreeSet::from([(port.to_owned(), kind)])
}

const OUTSIDE: [u8; 4] = [8, 8, 8, 8];
const REQUEST: u128 = 8;
const UNREACHABLE: u128 = 3;

#[test]
fn a_port_with_a_route_table_does_not_use_the_main_routes() {
    let network = isolated();
    assert_eq!(pinged(&network, 1, OUTSIDE), one("exit", REQUEST));
    assert_eq!(pinged(&network, 2, OUTSIDE), one("tenant", UNREACHABLE));
}

#[test]
fn connected_networks_are_in_every_route_table() {
    let network = isolated();
    assert_eq!(pinged(&network, 2, [10, 1, 0, 9]), one("open", REQUEST));
    assert_eq!(pinged(&network, 1, [10, 2, 0, 9]), one("tenant", REQUEST));
}

#[test]
fn the_routes_of_a_table_apply_to_its_ports_only() {
    let mut network = isolated();
    // Both tables have a route for this prefix, and each its own next hop.
    route_of(&mut network, "blue", "0.0.0.0/0", "10.1.0.9");
    assert_eq!(pinged(&network, 1, OUTSIDE), one("exit", REQUEST));
    assert_eq!(pinged(&network, 2, OUTSIDE), one("open", REQUEST));
    route_of(&mut network, "blue", "8.8.8.0/24", "discard");
    assert_eq!(pinged(&network, 1, OUTSIDE), one("exit", REQUEST));
    assert_eq!(pinged(&network, 2, OUTSIDE), BTreeSet::new());
}

#[test]
fn a_discarding_main_route_does_not_apply_to_ports_with_a_route_table() {
    let mut network = isolated();
    route_of(&mut network, "", "8.0.0.0/8", "discard");
    route_of(&mut network, "blue", "0.0.0.0/0", "10.3.0.9");
    assert_eq!(pinged(&network, 1, OUTSIDE), BTreeSet::new());
    assert_eq!(pinged(&network, 2, OUTSIDE), one("exit", REQUEST));
}

#[test]
fn a_longer_route_of_a_table_takes_precedence_over_a_connected_network() {
    let mut network = isolated();
    route_of(&mut network, "blue", "10.1.0.9/32", "10.3.0.9");
    assert_eq!(pinged(&network, 2, [10, 1, 0, 9]), one("exit", REQUEST));
    assert_eq!(pinged(&network, 3, [10, 1, 0, 9]), one("open", REQUEST));
}

#[test]
fn several_next_hops_of_a_table_are_a_group_of_their_own() {
    let mut network = isolated();
    for hop in ["10.1.0.9", "10.3.0.9"] {
        route_of(&mut network, "blue", "0.0.0.0/0", hop);
    }
    let both = BTreeSet::from(["exit", "open"].map(|port| (port.to_owned(), REQUEST)));
    assert_eq!(pinged(&network, 2, OUTSIDE), both);
    assert_eq!(pinged(&network, 1, OUTSIDE), one("exit", REQUEST));
}

#[test]
fn a_route_of_a_table_that_no_port_has_is_reported() {
    let mut network = isolated();
    route_of(&mut network, "bleu", "0.0.0.0/0", "10.1.0.9");
    let compiler = network.compile();
    let found: Vec<_> = compiler.diagnostics().collect();
    let [found] = found.as_slice() else {
        panic!("{found:?}")
    };
    assert_eq!(
        (found.column, found.message.as_str()),
        (
            "route_table",
            r#"the route is ignored: no port of the router has options:route_table="bleu"; set it on a port, or correct the name"#
        )
    );
}
