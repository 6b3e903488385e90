//! The classes of peers, for the ACLs of Cilium's policies: what their flows cost.

use weft_schema::internal::cilium::{NODE_ADDRESSES, POD_NETWORKS, RULE};

use crate::hosts::hosts;
use crate::network::{Network, dump, node_name};
use crate::policies::follow;

/// Gives the host of a node these addresses.
fn set_addresses(network: &mut Network, host: &str, addresses: &str) {
    let row = network.ports.values_mut().find(|it| it.name == host);
    let options = &mut row.expect("a host").options;
    options.insert(NODE_ADDRESSES.to_owned(), addresses.to_owned());
}

/// Adds a rule for all pods that allows a port from the world.
fn allow_world(network: &mut Network, port: u16) {
    let text = format!("outport == @all && reg0[25] == 1 && tcp.dst == {port}");
    let rule = network.rule("to-lport", &text, "allow-related");
    let row = network.acls.get_mut(&rule).expect("a rule");
    row.external_ids
        .insert(RULE.to_owned(), "ingress[0]".to_owned());
    row.tier = 2;
    network.list_rule("all", rule);
}

#[test]
fn an_address_of_a_node_costs_two_flows_and_none_without_a_rule_about_classes() {
    let mut network = hosts();
    let pods = network
        .ports
        .iter()
        .filter(|it| it.1.kind.is_empty() && !it.1.options.contains_key("weft-host"));
    let pods = Vec::from_iter(pods.map(|it| *it.0));
    network.group("all", &pods);
    let mut compiler = network.compile();
    let plain = dump(&compiler, &node_name(1));
    let mut step = |change: &dyn Fn(&mut Network)| {
        let before = network.clone();
        change(&mut network);
        follow(&mut compiler, &before, &network);
        let flows = dump(&compiler, &node_name(1));
        assert_eq!(flows, dump(&network.compile(), &node_name(1)));
        flows
    };
    let with_options = step(&|network| {
        let mut ports = network.router_ports.values_mut();
        let row = ports.find(|it| it.networks.contains("100.64.0.1/16"));
        let options = &mut row.expect("the hosts' port").options;
        options.insert(POD_NETWORKS.to_owned(), "10.0.0.0/14".to_owned());
        set_addresses(network, "h2", "192.0.2.2");
    });
    assert_eq!(with_options, plain);
    let count =
        |flows: &str, address: &str| flows.lines().filter(|it| it.contains(address)).count();
    let flows = step(&|network| (80..90).for_each(|port| allow_world(network, port)));
    assert_eq!(count(&flows, "192.0.2.2"), 2, "{flows}");
    // Two nodes may claim one address. It stays known until both have given it up.
    step(&|network| set_addresses(network, "h1", "192.0.2.2"));
    let flows = step(&|network| set_addresses(network, "h1", "192.0.2.1"));
    assert_eq!(count(&flows, "192.0.2.2"), 2, "{flows}");
    let flows = step(&|network| {
        network.acls.clear();
        network.groups.values_mut().for_each(|it| it.acls.clear());
    });
    assert_eq!(flows, plain);
}
