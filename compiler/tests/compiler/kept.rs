//! Nodes that another controller keeps. This compiler only needs to know where their ports are.

use weft_compiler::{Input, Statistics};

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
