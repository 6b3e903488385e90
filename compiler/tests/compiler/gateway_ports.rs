//! Split routers: which node routes a packet, and that the result equals that of a single node.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use weft_compiler::Compiler;
use weft_compiler::internal::{Duty, take_holder_changes, trace_with_holders};
use weft_compiler::interpret::{Connections, Delivery, Outcome, interpret_among};
use weft_expr::{Mac, Packet, Symbol};

use crate::nat::{HOST, HOST4, INSIDE, OUTSIDE, by_gateway_port, check, packet};
use crate::network::{Network, dump, node_name};

const OTHER: &str = "0a:00:00:00:00:03";
const FLOATING: &str = "0a:00:00:00:00:0f";
/// The ports: name, node, MAC, address, and the MAC of the router.
const ENDS: [End; 6] = [
    ("a", 1, "0a:00:00:00:08:0a", "10.8.0.10", INSIDE),
    ("b", 2, "0a:00:00:00:08:0b", "10.8.0.11", INSIDE),
    ("c", 3, "0a:00:00:00:08:0c", "10.8.0.12", INSIDE),
    ("d", 3, "0a:00:00:00:09:0d", "10.9.0.13", OTHER),
    ("e", 3, "0a:00:00:00:02:0e", "192.0.2.14", OUTSIDE),
    ("ln", 1, HOST, HOST4, OUTSIDE),
];
type End = (
    &'static str,
    usize,
    &'static str,
    &'static str,
    &'static str,
);

/// Returns a router that n1 holds and n2 stands by for. n3 has ports on all three switches.
fn split() -> Network {
    let mut network = by_gateway_port();
    network.node(3);
    let router = *network.routers.keys().next().expect("one");
    let other = network.switch("other");
    network.join(router, other, OTHER, ["10.9.0.1/24"]);
    for ((name, node, mac, ip, _), (switch, ofport)) in
        ENDS[2..]
            .iter()
            .zip([("inner", 2), ("other", 3), ("outer", 4)])
    {
        let switch = network.switch_named(switch);
        network.port(switch, name, &format!("{mac} {ip}"), *node, ofport);
    }
    network
}

fn from(end: End, to: &str) -> Packet {
    packet((end.2, end.4), end.3, to)
}

fn send(compiler: &Compiler, at: (&str, usize), packet: &Packet, known: Connections) -> Outcome {
    let view = compiler.view();
    let (switch, _) = view.find_port(at.0).expect("a port");
    interpret_among(&view, &node_name(at.1), switch, at.0, packet, known)
}

/// Returns the reply of the port that has received a packet.
fn reply(delivery: &Delivery) -> Packet {
    let (request, mut reply) = (&delivery.packet, delivery.packet.clone());
    for (one, other) in [
        (Symbol::EthSrc, Symbol::EthDst),
        (Symbol::Ip4Src, Symbol::Ip4Dst),
        (Symbol::UdpSrc, Symbol::UdpDst),
    ] {
        reply.set(one, request.get(other));
        reply.set(other, request.get(one));
    }
    reply.set(Symbol::IpTtl, 64u8);
    reply
}

/// Gives the floating address of `b` a MAC of its own.
fn float(network: &mut Network) {
    let mut rows = network.nats.values_mut();
    let row = rows.find(|it| it.external_ip == "192.0.2.11");
    let row = row.expect("a row");
    (row.external_mac, row.logical_port) = (Some(FLOATING.to_owned()), Some("b".to_owned()));
}

#[test]
fn only_packets_that_leave_or_are_translated_pass_the_holder() {
    let (compiler, c) = (split().compile(), ENDS[2]);
    for (to, passes) in [
        ("10.9.0.13", false),
        ("10.8.0.1", false),
        (HOST4, true),
        ("192.0.2.11", true),
    ] {
        let outcome = send(&compiler, ("c", 3), &from(c, to), Connections::default());
        let trace = outcome.trace.to_string();
        assert_eq!(outcome.deliveries.len(), 1, "{trace}");
        assert_eq!(trace.contains("n1"), passes, "{trace}");
    }
    assert!(!dump(&compiler, &node_name(3)).contains("zone=6"));
    assert_eq!(compiler.diagnostics().count(), 0);
}

#[test]
fn a_trace_follows_the_reported_holder_and_a_standby_takes_nothing() {
    let mut compiler = split().compile();
    let (switch, _) = compiler.topology().find_port("c").expect("a port");
    let holders = BTreeMap::from([("192.0.2.1".parse().expect("an address"), node_name(2))]);
    let (entrance, packet) = ((&node_name(3), switch, "c"), from(ENDS[2], HOST4));
    let outcome = trace_with_holders(&mut compiler, holders, entrance, &packet, &[]);
    let nodes = Vec::from_iter(outcome.deliveries.iter().map(|it| it.node.clone()));
    assert_eq!(nodes, [node_name(2)], "{}", outcome.trace);
    let incoming = from(ENDS[5], "192.0.2.11");
    check(&split(), ("ln", 2), &incoming, &[], Connections::default());
}

#[test]
fn all_nodes_watch_the_candidates_unless_there_is_only_one() {
    let (both, mut single) = (split(), split());
    single
        .gateway_chassis
        .retain(|_, it| it.chassis_name != "n2");
    let mut compiler = both.compile();
    let changes = take_holder_changes(&mut compiler);
    let groups = Vec::from_iter(changes.groups.into_values().flatten());
    let groups = Vec::from_iter(groups.iter().map(|it| (it.duty, &it.candidates[..])));
    assert_eq!(groups, [(Duty::Gateway, &[1, 2].map(node_name)[..])]);
    let watched = changes.watches.into_values().flatten().map(|it| it.len());
    assert_eq!(Vec::from_iter(watched), [2, 2, 2]);
    for input in single.changes_since(&both) {
        compiler.apply(input);
    }
    compiler.compile();
    let left = take_holder_changes(&mut compiler).watches;
    assert_eq!(Vec::from_iter(left.into_values()), [None, None, None]);
}

#[test]
fn a_floating_address_with_a_mac_is_translated_on_the_node_of_its_port() {
    let (mut network, b) = (split(), ENDS[1]);
    float(&mut network);
    let compiler = network.compile();
    let out = send(&compiler, ("b", 2), &from(b, HOST4), Connections::default());
    let trace = out.trace.to_string();
    let left = out.deliveries.first().expect("a delivery");
    let mac = FLOATING.parse::<Mac>().expect("a MAC").to_bits();
    assert_eq!(left.packet.get(Symbol::EthSrc), mac.into(), "{trace}");
    assert!(!trace.contains("n1"), "{trace}");
    let arrived = ["b on n2: 192.0.2.50 -> 10.8.0.11"];
    check(&network, ("ln", 2), &reply(left), &arrived, out.connections);
    check(
        &network,
        ("ln", 1),
        &reply(left),
        &[],
        Connections::default(),
    );
    let from_port = packet((ENDS[4].2, FLOATING), "192.0.2.14", "192.0.2.11");
    let arrived = ["b on n2: 192.0.2.14 -> 10.8.0.11"];
    let known = check(
        &network,
        ("e", 3),
        &from_port,
        &arrived,
        Connections::default(),
    );
    let answered = ["e on n3: 192.0.2.11 -> 192.0.2.14"];
    check(&network, ("b", 2), &from(b, "192.0.2.14"), &answered, known);

    // Without the physical network on that node, the holder translates.
    network.plugs.retain(|(node, _), _| *node != node_name(2));
    let left = ["ln on n1: 192.0.2.11 -> 192.0.2.50"];
    check(
        &network,
        ("b", 2),
        &from(b, HOST4),
        &left,
        Connections::default(),
    );
}

#[test]
fn the_floating_address_of_an_endpoint_stays_on_the_holder_and_is_reported() {
    let mut network = split();
    float(&mut network);
    let balancer = network.balancer("web", "udp", &[("192.0.2.80", "10.8.0.11")]);
    let router = network.routers.values_mut().next().expect("one");
    router.load_balancer.push(balancer);
    let (request, left) = (from(ENDS[1], HOST4), ["ln on n1: 192.0.2.11 -> 192.0.2.50"]);
    check(&network, ("b", 2), &request, &left, Connections::default());
    let compiler = network.compile();
    let found = Vec::from_iter(compiler.diagnostics().map(|it| it.column));
    assert_eq!(found, ["external_mac"]);
}

#[test]
fn an_unknown_candidate_and_an_unknown_port_of_a_floating_address_are_reported() {
    let mut network = split();
    float(&mut network);
    for row in network.nats.values_mut() {
        row.logical_port = row.logical_port.take().map(|_| "nobody".to_owned());
    }
    network.gateway("lrp-outer", "n9", 30);
    let (request, left) = (from(ENDS[1], HOST4), ["ln on n1: 192.0.2.11 -> 192.0.2.50"]);
    check(&network, ("b", 2), &request, &left, Connections::default());
    let compiler = network.compile();
    let found = BTreeSet::from_iter(compiler.diagnostics().map(|it| it.column));
    assert_eq!(found, ["gateway_chassis", "logical_port"].into());
}

#[test]
fn each_gateway_port_has_its_own_source_for_one_prefix() {
    let mut network = split();
    for (node, priority) in [("n1", 20), ("n2", 10)] {
        network.gateway("lrp-other", node, priority);
    }
    let router = *network.routers.keys().next().expect("one");
    network.nat(router, "snat", "10.9.0.5", "10.8.0.0/24");
    network.nat(router, "dnat", "192.0.2.77", "10.8.0.10");
    network.nat(router, "dnat", "10.9.0.77", "10.8.0.10");
    for (to, arrived) in [
        (HOST4, "ln on n1: 192.0.2.1 -> 192.0.2.50"),
        ("10.9.0.13", "d on n3: 10.9.0.5 -> 10.9.0.13"),
        ("192.0.2.77", "a on n1: 192.0.2.1 -> 10.8.0.10"),
        ("10.9.0.77", "a on n1: 10.9.0.5 -> 10.8.0.10"),
    ] {
        let request = from(ENDS[2], to);
        check(
            &network,
            ("c", 3),
            &request,
            &[arrived],
            Connections::default(),
        );
    }
    assert_eq!(network.compile().diagnostics().count(), 0);
    network.nat(router, "snat", "10.9.0.6", "10.8.0.0/24");
    assert_eq!(network.compile().diagnostics().count(), 1);
}

#[test]
fn more_routers_with_a_gateway_port_can_translate_than_with_a_chassis() {
    let mut network = Network::default();
    network.node(1);
    for number in 0..200 {
        let (name, port) = (format!("t{number}"), format!("lrp-t{number}"));
        let (router, switch) = (network.router(&name), network.switch(&name));
        network.join(router, switch, OUTSIDE, ["192.0.2.1/24"]);
        network.gateway(&port, "n1", 1);
        network.nat(router, "snat", "192.0.2.1", "10.8.0.0/24");
    }
    let compiler = network.compile();
    assert_eq!(compiler.diagnostics().next(), None);
    let flows = dump(&compiler, &node_name(1));
    let zones = flows.split("zone=").skip(1).filter_map(|it| it.get(..5));
    assert_eq!(BTreeSet::from_iter(zones).len(), 200);
}

#[test]
fn each_further_router_on_a_physical_network_adds_the_same_number_of_flows() {
    let with_routers = |count: u8| {
        let mut network = split();
        let outer = network.switch_named("outer");
        for number in 100..100 + count {
            let router = network.router(&format!("t{number}"));
            let (mac, own) = (
                format!("0a:00:00:00:03:{number:x}"),
                format!("192.0.2.{number}/24"),
            );
            network.join_as(&mac, (router, outer), &mac, [own.as_str()]);
            network.gateway(&format!("lrp-{mac}"), "n1", 1);
        }
        for row in network.routers.values_mut() {
            (row.options).insert("dynamic_neigh_routers".into(), "true".into());
        }
        network.compile()
    };
    let [few, some, many] = [2, 4, 6].map(|count| dump(&with_routers(count), &node_name(1)));
    let [few, some, many] = [few, some, many].map(|it| it.lines().count());
    assert_eq!(some - few, many - some);
    let ping = from(ENDS[0], "192.0.2.100");
    let outcome = send(&with_routers(1), ("a", 1), &ping, Connections::default());
    assert!(
        outcome.trace.to_string().contains("(\"t100\""),
        "{}",
        outcome.trace
    );
}

/// Returns [`split`] with the features that have their bit in `chosen`.
fn with_features(chosen: u16) -> Network {
    let mut network = split();
    let router = *network.routers.keys().next().expect("one");
    network.nats.clear();
    network.routers.get_mut(&router).expect("one").nat.clear();
    let mut bits = (0..).map(|bit| chosen >> bit & 1 == 1);
    let mut has = || bits.next() == Some(true);
    for (kind, outside, inside) in [
        ("snat", "192.0.2.1", "10.8.0.0/24"),
        ("snat", "192.0.2.2", "0.0.0.0/0"),
        ("dnat_and_snat", "192.0.2.11", "10.8.0.11"),
        ("dnat_and_snat", "198.51.100.12", "10.8.0.12"),
        ("dnat", "192.0.2.13", "10.9.0.13"),
    ] {
        if has() {
            network.nat(router, kind, outside, inside);
        }
    }
    if has() {
        network.route(router, "0.0.0.0/0", HOST4);
    }
    if has() {
        network.route(router, "203.0.113.0/24", "10.9.0.13");
        network.route(router, "203.0.113.0/24", HOST4);
    }
    let balancer = network.balancer("web", "udp", &[("192.0.2.80", "10.8.0.12,10.9.0.13")]);
    let row = network.routers.get_mut(&router).expect("one");
    row.load_balancer.extend(has().then_some(balancer));
    let forced = ("lb_force_snat_ip".to_owned(), "router_ip".to_owned());
    row.options.extend(has().then_some(forced));
    if has() {
        network.localnet(network.switch_named("other"), "ln-other", "other", None);
        network.plug(1, "ln-other", 7);
    }
    network
}

const TARGETS: [&str; 14] = [
    "10.8.0.1",
    "10.8.0.10",
    "10.8.0.11",
    "10.8.0.12",
    "10.9.0.13",
    "192.0.2.1",
    "192.0.2.2",
    "192.0.2.11",
    "192.0.2.13",
    "192.0.2.14",
    "192.0.2.80",
    "198.51.100.12",
    "203.0.113.9",
    HOST4,
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_split_router_equals_the_one_on_a_single_node(
        features in 0..1u16 << 10,
        packets in prop::collection::vec((0..ENDS.len(), 0..TARGETS.len(), 1..4u8), 24),
    ) {
        let split = with_features(features);
        // With VXLAN, the first candidate runs the whole router.
        let mut whole = split.clone();
        let port = whole.router_ports.values_mut().next().expect("a port");
        port.options.insert(weft_schema::internal::vxlan::OPTION.to_owned(), "true".to_owned());
        let both = [split.compile(), whole.compile()];
        prop_assert!(dump(&both[0], &node_name(2)) != dump(&both[1], &node_name(2)));
        for (sender, target, ttl) in packets {
            let mut request = from(ENDS[sender], TARGETS[target]);
            request.set(Symbol::IpTtl, ttl);
            let at = (ENDS[sender].0, ENDS[sender].1);
            let [one, other] = both.each_ref().map(|it| send(it, at, &request, Connections::default()));
            prop_assert_eq!(&one.deliveries, &other.deliveries, "{}\n{}", one.trace, other.trace);
            for delivery in &one.deliveries {
                let node = (1..=3).find(|it| node_name(*it) == delivery.node).expect("a node");
                let back = |compiler, first: &Outcome| {
                    send(compiler, (&delivery.port, node), &reply(delivery), first.connections.clone())
                };
                let (one, other) = (back(&both[0], &one), back(&both[1], &other));
                prop_assert_eq!(&one.deliveries, &other.deliveries, "{}\n{}", one.trace, other.trace);
            }
        }
    }

    #[test]
    fn changes_of_a_split_router_give_the_flows_of_a_new_compilation(
        steps in prop::collection::vec((0..1u16 << 10, 0..4usize, any::<bool>()), 3),
    ) {
        let mut before = split();
        let mut compiler = before.compile();
        for (features, missing, floats) in steps {
            let mut network = with_features(features | u16::from(floats) << 2);
            network.nodes.remove(&node_name(missing));
            if floats {
                float(&mut network);
            }
            for input in network.changes_since(&before) {
                compiler.apply(input);
            }
            compiler.compile();
            let new = network.compile();
            for node in network.nodes.keys() {
                prop_assert_eq!(dump(&compiler, node), dump(&new, node));
            }
            before = network;
        }
    }
}
