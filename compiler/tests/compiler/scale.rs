//! Limits for the work of a change, and for the flows of a node, in a small cluster.

use std::collections::BTreeMap;

use weft_compiler::internal::take_assignments;
use weft_compiler::interpret::interpret;
use weft_compiler::{Compiler, Options};
use weft_expr::{Mac, Packet, Symbol};

use crate::network::{Network, dump, node_name};

const NAMESPACES: usize = 50;
const NODES: usize = 20;
/// Pods of each namespace on each node.
const PODS: usize = 2;

fn ipv4(bits: usize) -> String {
    let bits = u32::try_from(bits).expect("an address");
    std::net::Ipv4Addr::from_bits(bits).to_string()
}

fn mac(bits: usize) -> String {
    let [a, b, c, d] = u32::try_from(bits).expect("an address").to_be_bytes();
    format!("0a:58:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Number of namespaces that have their blocks in the same aggregate, a /24.
const TOGETHER: usize = 32;

/// Returns the first address of a namespace's block on a node. Pods are created on all nodes in
/// turn, so the aggregates of a node are not adjacent.
fn block(namespace: usize, node: usize) -> usize {
    let aggregate = namespace / TOGETHER * NODES + node;
    (10 << 24) + (128 << 16) + (aggregate << 8) + namespace % TOGETHER * 8
}

/// The address families of a cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Families {
    Ipv4,
    Both,
}

/// The low 32 bits of a pod's IPv6 address are its IPv4 address.
fn ipv6(bits: usize) -> String {
    let bits = u128::try_from(bits).expect("an address");
    std::net::Ipv6Addr::from_bits((0xfd77_6566_7400 << 80) | bits).to_string()
}

fn add_pod(network: &mut Network, families: Families, namespace: usize, node: usize, pod: usize) {
    let bits = block(namespace, node) + 1 + pod;
    let mut addresses = format!("{} {}", mac(bits), ipv4(bits));
    if families == Families::Both {
        addresses += &format!(" {}", ipv6(bits));
    }
    let switch = network.switch_named(&format!("ns{namespace}"));
    let ofport = u16::try_from(namespace * 8 + pod + 1).expect("a port");
    let name = format!("ns{namespace}_pod{node}-{pod}");
    network.port(switch, &name, &addresses, node, ofport);
}

/// Returns a cluster as northd writes it. Each namespace has a /29 on each node for its pods, with
/// the gateway as first address.
fn cluster(families: Families) -> Network {
    let mut network = Network::default();
    (1..=NODES).for_each(|node| network.node(node));
    let router = network.router("cluster");
    for namespace in 0..NAMESPACES {
        let switch = network.switch(&format!("ns{namespace}"));
        let port = network.join(
            router,
            switch,
            &mac((100 << 24) + namespace),
            ["192.168.0.1/32"],
        );
        let row = network.router_ports.get_mut(&port).expect("just made");
        row.networks.clear();
        for bits in (1..=NODES).map(|node| block(namespace, node)) {
            row.networks.insert(format!("{}/29", ipv4(bits)));
            if families == Families::Both {
                row.networks.insert(format!("{}/125", ipv6(bits)));
            }
        }
        for node in 1..=NODES {
            (0..PODS).for_each(|pod| add_pod(&mut network, families, namespace, node, pod));
        }
    }
    network
}

/// Returns a cluster as a user might write it. Each switch has a /24, and its pods are on all nodes
/// in turn.
fn by_hand() -> Network {
    let mut network = Network::default();
    (1..=NODES).for_each(|node| network.node(node));
    let router = network.router("router");
    for number in 0..NAMESPACES {
        let switch = network.switch(&format!("ls{number}"));
        let base = (10 << 24) + (number << 8);
        network.join(
            router,
            switch,
            &mac((100 << 24) + number),
            [&format!("{}/24", ipv4(base + 1))],
        );
        for pod in 0..NODES * PODS {
            let node = pod % NODES + 1;
            let ofport = u16::try_from(number * PODS + pod / NODES + 1).expect("a port");
            let addresses = format!("{} {}", mac(base + 2 + pod), ipv4(base + 2 + pod));
            network.port(
                switch,
                &format!("ls{number}-{pod}"),
                &addresses,
                node,
                ofport,
            );
        }
    }
    network
}

fn most_flows(compiler: &Compiler) -> usize {
    let counts = (1..=NODES).map(|node| {
        compiler
            .desired(&node_name(node))
            .expect("a node")
            .flow_count()
    });
    counts.max().expect("nodes")
}

#[test]
fn adding_a_pod_to_two_thousand_compiles_three_units_and_changes_one_node() {
    // Limits for the flows of a node, and for the encoded flows of the pod.
    for (families, flows_max, encoded_max) in
        [(Families::Ipv4, 1005, 10), (Families::Both, 1505, 10)]
    {
        let mut network = cluster(families);
        assert_eq!(network.bindings.len(), 2000);
        let (mut compiler, first) = network.compile_with(Options::default());
        assert_eq!(compiler.diagnostics().count(), 0);
        let most = most_flows(&compiler);
        assert!(most <= flows_max, "{most} flows on a node");
        let before = network.clone();
        add_pod(&mut network, families, 7, 3, PODS);
        network
            .changes_since(&before)
            .into_iter()
            .for_each(|change| compiler.apply(change));
        let compilation = compiler.compile();
        let nodes: Vec<_> = compilation.changed.keys().cloned().collect();
        assert_eq!(nodes, [node_name(3)]);
        let statistics = compilation.statistics;
        assert!(statistics.units_compiled <= 3, "{statistics:?}");
        assert!(statistics.flows_encoded < encoded_max, "{statistics:?}");
        assert!(
            statistics.cells_computed < 40,
            "{statistics:?} of {:?}",
            first.statistics
        );
    }
}

#[test]
fn removing_a_pod_compiles_three_units_and_changes_one_node() {
    let mut network = cluster(Families::Ipv4);
    let (mut compiler, _) = network.compile_with(Options::default());
    let before = network.clone();
    let port = *network
        .ports
        .iter()
        .find(|(_, row)| row.name == "ns7_pod3-1")
        .expect("a pod")
        .0;
    network.remove_port(port);
    network
        .changes_since(&before)
        .into_iter()
        .for_each(|change| compiler.apply(change));
    let compilation = compiler.compile();
    assert_eq!(compilation.changed.len(), 1);
    assert!(
        compilation.statistics.units_compiled <= 3,
        "{:?}",
        compilation.statistics
    );
}

#[test]
fn a_cluster_written_by_hand_stays_below_its_limit_of_flows() {
    let (compiler, _) = by_hand().compile_with(Options::default());
    assert_eq!(compiler.diagnostics().count(), 0);
    let most = most_flows(&compiler);
    assert!(most <= 3500, "{most} flows on a node");
}

#[test]
fn a_node_without_ports_of_a_network_gets_none_of_its_flows() {
    let mut network = Network::default();
    (1..=3).for_each(|node| network.node(node));
    let empty = network.compile();
    let idle = empty.desired(&node_name(3)).expect("a node").flow_count();
    let (lan, router) = (network.switch("lan"), network.router("r"));
    network.join(router, lan, "0a:58:00:00:00:01", ["10.0.0.1/24"]);
    network.port(lan, "red", "0a:58:0a:00:00:02 10.0.0.2", 1, 5);
    network.port(lan, "blue", "0a:58:0a:00:00:03 10.0.0.3", 2, 5);
    for plain_path in [true, false] {
        let (compiler, _) = network.compile_with(Options {
            plain_path,
            ..Options::default()
        });
        let state = compiler.desired(&node_name(3)).expect("a node");
        assert_eq!(state.flow_count(), idle);
        assert!(state.groups().is_empty());
    }
}

#[test]
fn a_new_block_compiles_no_other_one_and_changes_only_the_node_of_its_pod() {
    let mut network = cluster(Families::Ipv4);
    for row in network.router_ports.values_mut() {
        row.external_ids
            .insert("weft-owner".into(), "northd".into());
    }
    let (mut compiler, before) = (network.compile(), network.clone());
    let known = format!("{}/29", ipv4(block(0, 1)));
    let mut rows = network.router_ports.values_mut();
    let row = rows.find(|row| row.networks.contains(&known));
    let new = block(NAMESPACES, 1);
    row.expect("a port")
        .networks
        .insert(format!("{}/29", ipv4(new)));
    let scheduled = crate::policies::follow(&mut compiler, &before, &network);
    assert_eq!(scheduled.changed.len(), 0);
    assert!(
        scheduled.statistics.units_compiled <= 2,
        "{:?}",
        scheduled.statistics
    );
    let before = network.clone();
    let addresses = format!("{} {}", mac(new + 1), ipv4(new + 1));
    network.port(network.switch_named("ns0"), "new", &addresses, 1, 999);
    let attached = crate::policies::follow(&mut compiler, &before, &network);
    assert!(attached.changed.keys().eq([&node_name(1)]));
}

#[test]
fn a_trace_among_thousands_of_units_writes_only_those_on_its_path() {
    let located = (
        cluster(Families::Ipv4),
        "ns0_pod1-0",
        block(0, 1) + 1,
        block(7, 9) + 1,
    );
    let switched = (by_hand(), "ls0-0", 0x0a00_0002, 0x0a00_0709);
    for (mut network, port, from, to) in [located, switched] {
        let (vip, endpoint) = (0x0a60_0001, ipv4(to));
        let services = (vip..vip + 200)
            .map(|it| network.balancer(&ipv4(it), "tcp", &[(&ipv4(it), &endpoint)]));
        let services = Vec::from_iter(services);
        for switch in network.switches.values_mut() {
            switch.load_balancer.clone_from(&services);
        }
        let options = Options {
            keeps_logical_flows: false,
            ..Options::default()
        };
        let (mut compiler, compilation) = network.compile_with(options);
        let mut packet = Packet::new();
        packet.set(Symbol::EthSrc, mac(from).parse::<Mac>().unwrap());
        packet.set(Symbol::EthDst, mac(100 << 24).parse::<Mac>().unwrap());
        packet.set(Symbol::EthType, 0x800u16);
        packet.set(Symbol::IpTtl, 64u8);
        packet.set(Symbol::Ip4Src, from as u128);
        packet.set(Symbol::Ip4Dst, vip as u128);
        let (switch, _) = compiler.topology().find_port(port).unwrap();
        let excerpt = compiler.excerpt();
        let outcome = interpret(&excerpt, &node_name(1), switch, port, &packet);
        assert_eq!(outcome.deliveries.len(), 1, "{}", outcome.trace);
        let (written, all) = (
            excerpt.units_written(),
            compilation.statistics.units_compiled,
        );
        assert!(written <= 40 && all > 2_000, "{written} of {all}");
    }
}

#[test]
fn ports_that_want_the_same_key_get_different_ones_in_any_order() {
    let mut network = Network::default();
    network.node(1);
    let switch = network.switch("shop");
    let add = |network: &mut Network, number: u16| {
        let address = format!("02:00:00:00:{:02x}:{:02x}", number / 256, number % 256);
        let name = format!("port{number}");
        network.port(switch, &name, &address, 1, number + 10)
    };
    // Among so many, some ports prefer the same key.
    let ports = Vec::from_iter((0..600).map(|number| add(&mut network, number)));
    let first_choice = |port: &uuid::Uuid| {
        let mut alone = Network::default();
        let switch = alone.switch("shop");
        alone.switches.get_mut(&switch).expect("made").ports = vec![*port];
        keys(&alone)[port]
    };
    let keys = keys(&network);
    let moved = ports.iter().position(|it| keys[it] != first_choice(it));
    let moved = moved.expect("a displaced port");
    let wanted = first_choice(&ports[moved]);
    let winner = ports.iter().position(|it| keys[it] == wanted);
    let numbers = [moved, winner.expect("a holder")].map(|it| u16::try_from(it).expect("few"));

    let mut network = Network::default();
    network.node(1);
    network.switch("shop");
    let loser = add(&mut network, numbers[0]);
    let (alone, mut compiler) = (network.clone(), network.compile());
    add(&mut network, numbers[1]);
    let inport = |key: u32| format!("set_field:{key:#x}->reg14");
    for (before, after, key) in [(&alone, &network, keys[&loser]), (&network, &alone, wanted)] {
        for change in after.changes_since(before) {
            compiler.apply(change);
        }
        compiler.compile();
        let flows = dump(&compiler, &node_name(1));
        assert_eq!(flows, dump(&after.compile(), &node_name(1)));
        assert!(flows.contains(&inport(key)), "{}: {flows}", inport(key));
    }
}

/// Returns the key that the compiler assigns to each port.
fn keys(network: &Network) -> BTreeMap<uuid::Uuid, u32> {
    let mut compiler = Compiler::new(Options::default());
    take_assignments(&mut compiler);
    for change in network.changes_since(&Network::default()) {
        compiler.apply(change);
    }
    let ports = take_assignments(&mut compiler).ports.into_iter();
    BTreeMap::from_iter(ports.map(|((port, _), key)| (port, key.expect("a key"))))
}

#[test]
fn a_port_that_loses_or_gains_many_addresses_is_computed_twice_at_most() {
    const ADDRESSES: usize = 100;
    let mut network = Network::default();
    let switch = network.switch("shop");
    let addresses = Vec::from_iter((1..=ADDRESSES).map(|it| ipv4((10 << 24) + it)));
    let holders = Vec::from_iter(addresses.iter().zip(1..).map(|(address, number)| {
        let entry = format!("{} {address}", mac(number));
        network.port(switch, &format!("holder{number}"), &entry, 0, 0)
    }));
    let options = Options {
        is_first_come: true,
        ..Options::default()
    };
    let mut compiler = network.compile_with(options).0;
    let mut with_rival = network.clone();
    let entry = format!("{} {}", mac(0), addresses.join(" "));
    with_rival.port(switch, "rival", &entry, 0, 0);
    let mut apply = |before: &Network, after: &Network| {
        for change in after.changes_since(before) {
            compiler.apply(change);
        }
        let computed = compiler.compile().statistics.cells_computed;
        (computed, compiler.diagnostics().count())
    };
    let (computed, problems) = apply(&network, &with_rival);
    assert_eq!(problems, ADDRESSES);
    // One contest for each address.
    assert!(computed <= ADDRESSES + 10, "{computed}");

    let mut only_rival = with_rival.clone();
    holders.iter().for_each(|it| only_rival.remove_port(*it));
    let (computed, problems) = apply(&with_rival, &only_rival);
    assert_eq!(problems, 0);
    // The subnet of each address is looked up.
    assert!(computed <= ADDRESSES + 10, "{computed}");
}
