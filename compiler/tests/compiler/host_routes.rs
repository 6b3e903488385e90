//! Switches whose ports share the blocks of their nodes, and have host routes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weft_compiler::interpret::interpret;
use weft_compiler::{Compilation, Compiler, Options};
use weft_expr::{Mac, Packet, Symbol};
use weft_schema::nb::LogicalRouterPort;

use crate::network::{Network, dump, node_name};
use crate::policies::follow;

/// Gives a router port host routes, with the usual IPv4 gateway and this IPv6 one.
pub(crate) fn route_hosts(row: &mut LogicalRouterPort, gateway6: &str) {
    row.options.insert("weft-host-routes".into(), "true".into());
    row.networks
        .extend([format!("{GATEWAY}/32"), format!("{gateway6}/128")]);
}

/// Returns a cluster as northd writes it, with floods that stay on their node. Each namespace has a
/// pod on every node but the last, where only `ns0` has one.
pub(crate) fn cluster(nodes: u8, namespaces: u8) -> Network {
    let mut network = Network::default();
    (1..=nodes).for_each(|node| network.node(node.into()));
    let router = network.router("cluster");
    let balancer = network.balancer("web", "tcp", &[("10.96.0.1:80", "10.128.1.1:80")]);
    for namespace in 0..namespaces {
        let switch = network.switch(&format!("ns{namespace}"));
        let port = network.join(router, switch, &router_mac(namespace).to_string(), []);
        let row = network.router_ports.get_mut(&port).expect("just made");
        route_hosts(row, &ipv6(GATEWAY).to_string());
        let row = network.switches.get_mut(&switch).expect("just made");
        row.external_ids
            .insert("weft-multicast".into(), "false".into());
        row.load_balancer.push(balancer);
        (1..nodes).for_each(|node| add_pod(&mut network, namespace, node));
    }
    add_pod(&mut network, 0, nodes);
    network
}

fn add_pod(network: &mut Network, namespace: u8, node: u8) {
    let address = ipv4(namespace, node);
    let addresses = format!("{} {address} {}", mac(address), ipv6(address));
    let switch = network.switch_named(&format!("ns{namespace}"));
    let (name, ofport) = (format!("ns{namespace}_{node}"), u16::from(namespace) + 2);
    network.port(switch, &name, &addresses, node.into(), ofport);
}

pub(crate) fn ipv4(namespace: u8, node: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 128, node, namespace + 1)
}

fn ipv6(index: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits((0xfd77 << 112) | u128::from(index.to_bits()))
}

fn mac(index: Ipv4Addr) -> Mac {
    Mac::from_bits((0x0a58 << 32) | u64::from(index.to_bits()))
}

fn router_mac(namespace: u8) -> Mac {
    Mac([0x0a, 0x57, 0, 0, 0, namespace])
}

/// Returns a ping from the pod of `ns1` on the first node.
pub(crate) fn ping(to: IpAddr, ttl: u8) -> Packet {
    let from = ipv4(1, 1);
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, mac(from));
    packet.set(Symbol::EthDst, router_mac(1));
    packet.set(Symbol::IpTtl, ttl);
    match to {
        IpAddr::V4(to) => {
            packet.set(Symbol::EthType, 0x800u16);
            packet.set(Symbol::IpProto, 1u8);
            packet.set(Symbol::Icmp4Type, 8u8);
            packet.set(Symbol::Ip4Src, from);
            packet.set(Symbol::Ip4Dst, to);
        }
        IpAddr::V6(to) => {
            packet.set(Symbol::EthType, 0x86ddu16);
            packet.set(Symbol::IpProto, 58u8);
            packet.set(Symbol::Icmp6Type, 128u8);
            packet.set(Symbol::Ip6Src, ipv6(from));
            packet.set(Symbol::Ip6Dst, to);
        }
    }
    packet
}

/// Sends a [`ping`] on the plain and on the general path. Checks that one packet arrives: its port,
/// its source and its TTL.
#[track_caller]
fn check(network: &Network, to: IpAddr, ttl: u8, (port, source, left): (&str, IpAddr, u128)) {
    assert_eq!(to.is_ipv4(), source.is_ipv4(), "addresses of one family");
    let packet = ping(to, ttl);
    let (field, source) = match source {
        IpAddr::V4(source) => (Symbol::Ip4Src, source.to_bits().into()),
        IpAddr::V6(source) => (Symbol::Ip6Src, source.to_bits()),
    };
    for plain_path in [true, false] {
        let (compiler, _) = network.compile_with(Options {
            plain_path,
            ..Options::default()
        });
        assert_eq!(
            Vec::from_iter(compiler.diagnostics()),
            Vec::<&weft_compiler::Diagnostic>::new()
        );
        let view = compiler.view();
        let (switch, _) = view.find_port("ns1_1").expect("a port");
        let outcome = interpret(&view, &node_name(1), switch, "ns1_1", &packet);
        let found = outcome.deliveries.iter();
        let found = found.map(|it| {
            (
                &*it.port,
                it.packet.get(field),
                it.packet.get(Symbol::IpTtl),
            )
        });
        assert_eq!(
            Vec::from_iter(found),
            [(port, source, left)],
            "{plain_path}\n{}",
            outcome.trace
        );
    }
}

#[test]
fn ports_of_all_switches_reach_each_other_and_their_gateway() {
    let network = cluster(3, 3);
    let families: [fn(Ipv4Addr) -> IpAddr; 2] = [IpAddr::V4, |it| ipv6(it).into()];
    for of in families {
        for (namespace, node) in [(0, 1), (1, 2), (2, 2), (0, 3)] {
            let (to, port) = (of(ipv4(namespace, node)), format!("ns{namespace}_{node}"));
            check(&network, to, 64, (&port, of(ipv4(1, 1)), 63));
            check(&network, to, 1, ("ns1_1", of(GATEWAY), 254));
        }
        check(&network, of(GATEWAY), 1, ("ns1_1", of(GATEWAY), 254));
        let unrouted = of(Ipv4Addr::new(192, 0, 2, 1));
        check(&network, unrouted, 64, ("ns1_1", of(GATEWAY), 254));
    }
}

#[test]
fn an_address_with_a_host_route_can_be_a_next_hop_and_overrides_static_routes() {
    let mut network = cluster(3, 3);
    let router = *network.routers.keys().next().expect("a router");
    let (from, hop) = (ipv4(1, 1).into(), "10.128.3.200");
    let addresses = format!("02:00:00:00:00:01 {hop}");
    network.loose_port(network.switch_named("ns2"), "hop", &addresses, 3, 99);
    network.route(router, "10.128.2.0/30", hop);
    check(&network, ipv4(0, 2).into(), 64, ("ns0_2", from, 63));
    let unused = Ipv4Addr::new(10, 128, 2, 0);
    check(&network, unused.into(), 64, ("hop", from, 63));
}

#[test]
fn a_host_route_within_the_subnet_of_another_switch_takes_precedence() {
    let mut network = cluster(3, 3);
    let router = *network.routers.keys().next().expect("a router");
    let lan = network.switch("lan");
    network.join(router, lan, "0a:57:00:00:01:00", ["10.128.2.254/24"]);
    network.port(lan, "other", "0a:58:0a:80:02:09 10.128.2.9", 1, 99);
    let from = ipv4(1, 1).into();
    check(&network, ipv4(0, 2).into(), 64, ("ns0_2", from, 63));
    check(&network, ipv4(8, 2).into(), 64, ("other", from, 63));
}

#[test]
fn a_port_keeps_its_own_flows_when_other_nodes_no_longer_need_any() {
    let plain = cluster(3, 3);
    let mut general = plain.clone();
    let router = *general.routers.keys().next().expect("a router");
    let lan = general.switch("lan");
    general.join(router, lan, "0a:57:00:00:01:00", ["10.128.2.254/24"]);
    let flows = |compiler: &Compiler| dump(compiler, &node_name(1));
    let mut compiler = general.compile();
    assert!(flows(&compiler).contains("nw_dst=10.128.3.1 "));
    follow(&mut compiler, &general, &plain);
    assert!(!flows(&compiler).contains("nw_dst=10.128.3.1 "));
    assert_eq!(flows(&compiler), flows(&plain.compile()));
}

/// Adds the first pod of `ns1` on the last node, and removes it again.
fn first_pod_on_a_node(nodes: u8, namespaces: u8) -> [Compilation; 2] {
    let before = cluster(nodes, namespaces);
    let mut compiler: Compiler = before.compile();
    let mut after = before.clone();
    add_pod(&mut after, 1, nodes);
    [(&before, &after), (&after, &before)].map(|(from, to)| follow(&mut compiler, from, to))
}

#[test]
fn the_first_pod_of_a_namespace_on_a_node_changes_that_node_with_the_same_work_in_any_cluster() {
    let (small, large) = (first_pod_on_a_node(4, 3), first_pod_on_a_node(40, 30));
    for (small, large) in small.iter().zip(&large) {
        assert!(large.changed.keys().eq([&node_name(40)]));
        assert_eq!(small.statistics, large.statistics);
        assert!(
            large.statistics.units_compiled <= 3,
            "{:?}",
            large.statistics
        );
    }
}

#[test]
fn a_switch_has_a_group_on_a_node_only_while_it_has_two_ports_there() {
    let one = cluster(3, 3);
    let mut two = one.clone();
    let addresses = "0a:58:0a:80:01:09 10.128.1.9";
    two.port(two.switch_named("ns1"), "second", addresses, 1, 99);
    let mut compiler = one.compile();
    let groups = |it: &Compiler| it.desired(&node_name(1)).expect("a node").groups().len();
    let before = groups(&compiler);
    for (from, to, expected) in [(&one, &two, before + 1), (&two, &one, before)] {
        follow(&mut compiler, from, to);
        assert_eq!(groups(&compiler), expected);
        let flows = |it| dump(it, &node_name(1));
        assert_eq!(flows(&compiler), flows(&to.compile()));
    }
}

#[test]
fn a_node_has_no_flow_for_a_pod_of_another_node() {
    let flows = |nodes, namespaces| {
        let compiler = cluster(nodes, namespaces).compile();
        let state = compiler.desired(&node_name(nodes.into()));
        state.expect("a node").flow_count()
    };
    assert_eq!(flows(10, 2), flows(10, 50));
    // Each other node has a flow for its tunnel, and a location prefix for each family.
    assert_eq!(flows(20, 2) - flows(10, 2), 10 * 3);
}

const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 77, 1);
