//! Nodes that another controller keeps. This compiler only needs to know where their ports are.

use proptest::prelude::*;
use weft_compiler::{Compiler, Input, Options, Statistics};
use weft_schema::keys;

use crate::host_routes::{cluster, ipv4, ping};
use crate::incremental::{Step, apply, fewer_cases};
use crate::network::{Network, dump, node_name};

#[test]
fn a_node_of_another_controller_has_no_flows_here_until_this_one_keeps_it() {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let (lan, router) = (network.switch("lan"), network.router("r"));
    network.join(router, lan, "0a:58:00:00:00:01", ["10.0.0.1/24"]);
    network.port(lan, "red", "0a:58:0a:00:00:02 10.0.0.2", 1, 5);
    network.port(lan, "blue", "0a:58:0a:00:00:03 10.0.0.3", 2, 5);
    let [n1, n2] = [1, 2].map(node_name);
    let mut compiler = network.compile();
    let both = [&n1, &n2].map(|node| dump(&compiler, node));

    compiler.apply(Input::Kept(n2.clone(), false));
    let compilation = compiler.compile();
    assert!(compilation.changed.is_empty(), "no node changes");
    assert!(compiler.desired(&n2).is_none());
    assert_eq!(dump(&compiler, &n1), both[0]);

    compiler.apply(Input::Kept(n2.clone(), true));
    let compilation = compiler.compile();
    assert!(compilation.changed.keys().eq([&n2]));
    assert_eq!(dump(&compiler, &n2), both[1]);
}

/// Returns the work of taking over the last node, which has one port like all others.
fn takeover_among(nodes: u8) -> Statistics {
    let mut network = Network::default();
    let lan = network.switch("lan");
    for node in 1..=nodes {
        network.node(node.into());
        let addresses = format!("0a:58:0a:00:00:{node:02x} 10.0.0.{node}");
        network.port(lan, &format!("p{node}"), &addresses, node.into(), 5);
    }
    let (mut compiler, last) = (network.compile(), node_name(nodes.into()));
    compiler.apply(Input::Kept(last.clone(), false));
    compiler.compile();
    compiler.apply(Input::Kept(last, true));
    compiler.compile().statistics
}

#[test]
fn the_flows_of_a_node_are_encoded_only_by_its_owner() {
    let (few, many) = (takeover_among(3), takeover_among(30));
    assert!(few.flows_encoded > 0, "they were kept for a remote node");
    assert_eq!(few.units_compiled, 3, "the node, its port and its groups");
    assert_eq!(few, many);
}

/// Returns pods on three nodes. On the second, that of `ns0` is a next hop, and an ACL drops what
/// is sent to that of `ns2`.
fn pods(namespaces: u8) -> Network {
    let mut network = cluster(3, namespaces);
    for port in network.ports.values_mut() {
        (port.external_ids).insert(keys::OWNER.into(), keys::OWNER_NORTHD.into());
    }
    let router = *network.routers.keys().next().expect("a router");
    network.route(router, "192.0.2.0/24", &ipv4(0, 2).to_string());
    let closed = network.ports.values().find(|it| it.name == "ns2_2");
    network.group("closed", &[closed.expect("a port").uuid]);
    let rule = network.rule("to-lport", "outport == @closed && ip4", "drop");
    network.list_rule("closed", rule);
    network
}

/// Compiles as the controller that owns only the first `owned` of the three nodes.
fn compile_share(network: &Network, owned: usize) -> (Compiler, Statistics) {
    let mut compiler = Compiler::new(Options {
        keeps_logical_flows: false,
        ..Options::default()
    });
    let others = (owned + 1..=3).map(|node| Input::Kept(node_name(node), false));
    (others.chain(network.changes_since(&Network::default()))).for_each(|it| compiler.apply(it));
    let statistics = compiler.compile().statistics;
    (compiler, statistics)
}

#[test]
fn a_node_has_the_same_flows_whichever_other_nodes_its_controller_owns() {
    let network = pods(3);
    let [(mut share, _), (all, _)] = [1, 3].map(|owned| compile_share(&network, owned));
    let [n1, n2] = [1, 2].map(node_name);
    assert_eq!(dump(&share, &n1), dump(&all, &n1));
    for is_owned in [true, false, true] {
        share.apply(Input::Kept(n2.clone(), is_owned));
        assert!(!share.compile().changed.contains_key(&n1));
    }
    assert_eq!(dump(&share, &n2), dump(&all, &n2));
}

proptest! {
    #![proptest_config(fewer_cases())]

    // Fails if a port gets a flow for other nodes that `stays_on_its_node` does not know of.
    #[test]
    fn a_share_of_the_nodes_has_the_same_flows_after_any_changes(steps in prop::collection::vec(any::<Step>(), 1..25)) {
        let mut network = pods(3);
        let mut compilers = [1, 3].map(|owned| compile_share(&network, owned).0);
        for step in steps {
            let before = network.clone();
            apply(&mut network, step);
            for compiler in &mut compilers {
                network.changes_since(&before).into_iter().for_each(|it| compiler.apply(it));
                compiler.compile();
            }
        }
        for node in network.nodes.keys() {
            if *node != node_name(1) {
                compilers[0].apply(Input::Kept(node.clone(), true));
                compilers[0].compile();
            }
            prop_assert_eq!(dump(&compilers[0], node), dump(&compilers[1], node));
        }
    }
}

#[test]
fn a_pod_on_the_node_of_another_controller_has_no_unit_here() {
    let units = |namespaces, owned| compile_share(&pods(namespaces), owned).1.units_compiled;
    // The second node has a pod of each namespace.
    let of_second_node = |namespaces| units(namespaces, 2) - units(namespaces, 1);
    assert_eq!(of_second_node(13) - of_second_node(3), 10);
}

#[test]
fn a_trace_follows_a_packet_to_a_pod_on_the_node_of_another_controller() {
    let network = pods(3);
    let mut compilers = [1, 3].map(|owned| compile_share(&network, owned).0);
    let (switch, _) = network.compile().view().find_port("ns1_1").expect("a port");
    for (to, port, deliveries) in [
        (ipv4(1, 2), "ns1_2", 1),
        (ipv4(0, 3), "ns0_3", 1),
        (ipv4(2, 2), "ns2_2", 0),
        // The port security of the next hop drops it.
        ([192, 0, 2, 1].into(), "ns0_2", 0),
    ] {
        let packet = ping(to.into(), 64);
        let trace = |it: &mut Compiler| it.trace(&node_name(1), switch, "ns1_1", &packet);
        let [share, all] = compilers.each_mut().map(trace);
        let text = share.trace.to_string();
        assert!(text.contains(&format!("outport=\"{port}\") on")), "{text}");
        assert_eq!(share.deliveries.len(), deliveries, "{text}");
        assert_eq!(text, all.trace.to_string());
    }
}
