//! Nodes on which a pod waits are served before the others.

use super::*;

/// Returns a cluster in which each node has one port. Only that of `n2` is not installed.
fn with_waiting_port(nodes: &[&str]) -> Bench {
    let mut bench = Bench::new(nodes);
    let (mut rows, claims) = numbered(1..4);
    rows.extend(network().into_iter().take(1));
    bench.rows(rows);
    for ((node, claim), host) in nodes.iter().zip(claims).zip(1..) {
        let (address, claims) = (format!("192.0.2.{host}"), BTreeMap::from([claim]));
        bench.reports_ports(node, Some(&address), claims, *node != "n2");
    }
    bench
}

#[test]
fn a_takeover_dials_the_node_of_a_waiting_port_first() {
    let names = ["n1", "n2", "n3"];
    let mut nodes = nodes_at(&names, "192.0.2");
    (nodes.values_mut()).for_each(|it| it.charge = Keeper::Since(4));
    for event in [ClusterEvent::Nodes(nodes), ClusterEvent::Restart] {
        let effects = with_waiting_port(&names).handle(event);
        let started = effects.iter().filter_map(|effect| match effect {
            ClusterEffect::Start(node, _) => Some(node.as_str()),
            _ => None,
        });
        assert_eq!(Vec::from_iter(started), ["n2", "n1", "n3"]);
    }
}

#[test]
fn the_node_of_a_new_port_gets_its_flows_first() {
    let names = ["n1", "n2", "n3"];
    let mut bench = with_waiting_port(&names);
    let updates = BTreeMap::from(names.map(|it| (it.into(), NodeUpdate::default())));
    let effects = bench.handle(ClusterEvent::Compiled(updates));
    let served = effects.iter().filter_map(|effect| match effect {
        ClusterEffect::Deliver(node, ..) => Some(node.as_str()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(served), ["n2", "n1", "n3"]);
}
