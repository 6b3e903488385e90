//! Work and memory that must not grow with the number of nodes: layers, and the groups of floods.

use std::collections::BTreeSet;
use std::sync::Arc;

use openflow_rs::Action;
use weft_compiler::internal::{compile_updates, whole_update};
use weft_compiler::{Compilation, Compiler, FlowChange, NodeState, Options};

use crate::network::{Network, node_name};

/// Adds a node with a block of its own in the switch `shop`, and one pod.
fn add_node(network: &mut Network, node: usize) {
    let [high, low] = u16::try_from(node).expect("a node").to_be_bytes();
    network.node(node);
    for row in network.router_ports.values_mut() {
        row.networks.insert(format!("10.{high}.{low}.0/29"));
    }
    let addresses = format!("0a:58:0a:{high:02x}:{low:02x}:01 10.{high}.{low}.1");
    let switch = network.switch_named("shop");
    network.port(switch, &format!("pod{node}"), &addresses, node, 1);
}

fn add_service(network: &mut Network, number: usize) {
    let vip = format!("10.96.0.{number}:80");
    let row = network.balancer(&vip, "tcp", &[(&vip, "10.0.1.1:80,10.0.2.1:80")]);
    for switch in network.switches.values_mut() {
        switch.load_balancer.push(row);
    }
}

fn cluster(nodes: usize, services: usize) -> Network {
    let mut network = Network::default();
    let (router, switch) = (network.router("cluster"), network.switch("shop"));
    network.join(router, switch, "0a:57:00:00:00:01", ["192.168.0.1/32"]);
    (1..=nodes).for_each(|node| add_node(&mut network, node));
    (0..services).for_each(|number| add_service(&mut network, number));
    network
}

fn keep_floods_on_their_node(network: &mut Network) {
    for switch in network.switches.values_mut() {
        (switch.external_ids).insert("weft-multicast".into(), "false".into());
    }
}

/// Compiles a change. Returns the result, and the number of nodes with changed layers.
fn follow(before: &Network, change: impl FnOnce(&mut Network)) -> (Compilation, usize) {
    let (mut compiler, mut after) = (Compiler::new(Options::default()), before.clone());
    let all = before.changes_since(&Network::default());
    all.into_iter().for_each(|input| compiler.apply(input));
    compile_updates(&mut compiler);
    change(&mut after);
    (after.changes_since(before).into_iter()).for_each(|input| compiler.apply(input));
    let (compilation, updates) = compile_updates(&mut compiler);
    let layered = updates.values().filter(|it| it.layers.is_some()).count();
    let changed = updates.into_iter().map(|(node, mut it)| {
        (it.delta.flows).extend(it.first_flows.into_iter().map(FlowChange::Put));
        (node, it.delta)
    });
    let changed = changed.collect();
    (
        Compilation {
            changed,
            ..compilation
        },
        layered,
    )
}

fn state(compiler: &Compiler, node: usize) -> &NodeState {
    compiler.desired(&node_name(node)).expect("a node")
}

#[test]
fn a_node_has_the_same_own_flows_among_any_number_of_nodes_and_services() {
    let counts = [(3, 1), (40, 60)].map(|(nodes, services)| {
        let compiler = cluster(nodes, services).compile();
        let own = whole_update(state(&compiler, 2));
        (
            own.first_flows.len(),
            own.delta.groups.len(),
            state(&compiler, 2).flow_count(),
        )
    });
    let [small, large] = counts;
    assert_eq!((small.0, small.1), (large.0, large.1), "{counts:?}");
    assert!(large.2 > small.2 + 200, "{counts:?}");
}

#[test]
fn a_node_has_the_same_layers_with_any_number_of_routers_on_one_switch() {
    let counts = [2, 20].map(|routers| {
        let mut network = cluster(2, 0);
        let switch = network.switch_named("shop");
        for number in 0..routers {
            let router = network.router(&format!("r{number}"));
            let (mac, own) = (
                format!("0a:57:00:00:01:{number:02}"),
                format!("10.9.{number}.1/24"),
            );
            network.join_as(&mac, (router, switch), &mac, [own.as_str()]);
            let inner = network.switch(&format!("s{number}"));
            network.join(router, inner, &mac, ["10.8.0.1/24"]);
        }
        whole_update(state(&network.compile(), 1))
            .layers
            .expect("all of them")
            .flows
            .len()
    });
    assert_eq!(counts[0], counts[1]);
}

#[test]
fn a_new_service_changes_no_own_flow_of_any_node() {
    let mut network = cluster(20, 3);
    let listed = network
        .switches
        .values_mut()
        .flat_map(|it| it.load_balancer.drain(..));
    let listed = Vec::from_iter(listed);
    let group = network.balancer_group("all", &listed);
    (network.switches.values_mut()).for_each(|it| it.load_balancer_group.push(group));
    let (compilation, layered) = follow(&network, |network| {
        let row = network.balancer("new", "tcp", &[("10.96.1.1:80", "10.0.1.1:80")]);
        let group = network.balancer_groups.get_mut(&group).expect("a group");
        group.load_balancer.push(row);
    });
    assert_eq!(layered, 20);
    assert!(compilation.changed.values().all(|delta| delta.is_empty()));
}

#[test]
fn a_new_node_encodes_the_same_flows_among_any_number_of_nodes_and_services() {
    let work = [(4, 1), (40, 60)].map(|(nodes, services)| {
        let (compilation, _) = follow(&cluster(nodes, services), |it| add_node(it, 41));
        compilation.statistics.flows_encoded
    });
    assert_eq!(work[0], work[1]);
}

#[test]
fn all_nodes_of_a_switch_share_one_group_for_floods() {
    let compiler = cluster(30, 0).compile();
    let groups = (1..=30).flat_map(|node| state(&compiler, node).groups().values());
    let groups = groups.filter(|group| group.group().buckets.len() == 30);
    let addresses = Vec::from_iter(groups.map(Arc::as_ptr));
    assert_eq!(
        (addresses.len(), BTreeSet::from_iter(&addresses).len()),
        (30, 1)
    );
}

#[test]
fn without_multicast_the_first_pod_of_a_switch_on_a_node_changes_no_own_flow_elsewhere() {
    let mut network = cluster(20, 0);
    keep_floods_on_their_node(&mut network);
    let (compilation, _) = follow(&network, |it| add_node(it, 21));
    let changed = compilation.changed.iter().filter(|(_, it)| !it.is_empty());
    assert!(changed.map(|(node, _)| node).eq([&node_name(21)]));
}

#[test]
fn a_switch_on_too_many_nodes_is_reported_and_no_flow_names_a_missing_group() {
    let mut network = Network::default();
    let switch = network.switch("shop");
    // The first node has two ports, so that it needs a group for its own floods.
    network.port(switch, "other", "02:00:00:00:ff:ff", 1, 2);
    for node in 1..=801 {
        network.node(node);
        let mac = format!("02:00:00:00:{:02x}:{:02x}", node / 256, node % 256);
        network.port(switch, &format!("pod{node}"), &mac, node, 1);
    }
    let mut compiler = Compiler::new(Options::default());
    let mut before = Network::default();
    let mut problems = |network: &Network| {
        let changes = network.changes_since(&std::mem::replace(&mut before, network.clone()));
        changes.into_iter().for_each(|input| compiler.apply(input));
        compile_updates(&mut compiler);
        let state = state(&compiler, 1);
        for action in state.flows().flat_map(|flow| flow.flow().actions) {
            assert!(!matches!(action, Action::Group(id) if !state.groups().contains_key(&id)));
        }
        let buckets = state.groups().values().map(|it| it.group().buckets.len());
        let messages = compiler.diagnostics().map(ToString::to_string);
        (buckets.max(), Vec::from_iter(messages).join("\n"))
    };
    let (buckets, messages) = problems(&network);
    assert!(
        buckets == Some(2) && messages.contains("more than 800 nodes"),
        "{messages}"
    );
    let last = *network.switches[&switch].ports.last().expect("a port");
    let mut smaller = network.clone();
    smaller.remove_port(last);
    assert_eq!(problems(&smaller), (Some(800), String::new()));
    keep_floods_on_their_node(&mut network);
    assert_eq!(problems(&network), (Some(2), String::new()));
}

#[test]
fn an_endpoint_keeps_the_shared_flows_and_a_new_address_does_not() {
    let (mut compiler, mut before) = (cluster(20, 1).compile(), cluster(20, 1));
    let endpoint: fn(&mut Network) = |network| {
        let rows = network.balancers.values_mut();
        rows.flat_map(|it| it.vips.values_mut())
            .for_each(|it| it.push_str(",10.0.3.1:80"));
    };
    let address: fn(&mut Network) = |network| {
        for row in network.balancers.values_mut() {
            row.vips.insert("10.96.0.9:80".into(), "10.0.1.1:80".into());
        }
    };
    for (change, keeps) in [(endpoint, true), (address, false)] {
        let mut after = before.clone();
        change(&mut after);
        (after.changes_since(&before).into_iter()).for_each(|input| compiler.apply(input));
        let (_, updates) = compile_updates(&mut compiler);
        let update = &updates[&node_name(10)];
        assert_eq!(
            (update.keeps_shared_flows, update.delta.is_empty()),
            (keeps, true)
        );
        before = after;
    }
}
