//! The number of flows of covered ports.

use weft_schema::internal::cover;
use weft_schema::keys;

use crate::network::{Network, dump, node_name};

/// Returns the number of flows of a node with this many pods, to which these rules apply.
fn flows(pods: u8, rules: &[(&str, &str)]) -> usize {
    let mut network = Network::default();
    network.node(1);
    let switch = network.switch("shop");
    let ports = Vec::from_iter((1..=pods).map(|number| {
        let addresses = format!("02:00:00:00:00:{number:02x} 10.244.1.{number}");
        let name = format!("pod{number}");
        network.port(switch, &name, &addresses, 1, number.into())
    }));
    for row in network.ports.values_mut() {
        row.options.insert(cover::OPTION.into(), "true".into());
        (row.external_ids).insert(keys::GATEWAYS.into(), "10.244.1.254".into());
    }
    network.group("all", &ports);
    for (direction, matches) in rules {
        let rule = network.rule(direction, matches, "allow-related");
        network.list_rule("all", rule);
    }
    dump(&network.compile(), &node_name(1)).lines().count()
}

#[test]
fn a_further_pod_takes_few_flows() {
    let receiving = ("to-lport", "outport == @all && ip4");
    let further = |rules: &[_]| flows(3, rules) - flows(2, rules);
    assert_eq!([further(&[]), further(&[receiving])], [11, 16]);
}
