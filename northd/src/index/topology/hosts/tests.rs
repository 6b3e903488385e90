//! Hosts: their rows and addresses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use weft_schema::internal::PortRow;
use weft_schema::keys;
use weft_schema::nb::LogicalSwitchPort;

use super::*;
use crate::index::{Config, HostConfig, Index, NbRow, Object};

fn index(nodes: &[&str], join: &[&str]) -> Index {
    let join_cidrs = join.iter().map(|cidr| cidr.parse().unwrap()).collect();
    let mut index = Index::new(Config {
        hosts: Some(HostConfig { join_cidrs }),
        ..Config::default()
    })
    .unwrap();
    index.set_nodes(nodes.iter().copied());
    index
}

fn hosts(index: &Index) -> BTreeMap<String, LogicalSwitchPort> {
    let ports = index.rows().values().filter_map(|row| match row {
        NbRow::LogicalSwitchPort(port) => Some((**port).clone()),
        _ => None,
    });
    ports
        .filter_map(|port| Some((port.external_ids.get(keys::NODE)?.clone(), port)))
        .collect()
}

const JOIN_CIDRS: [&str; 2] = ["100.64.0.0/16", "fd77:6566:7400:1::/64"];

#[test]
fn a_host_has_a_port_on_the_join_switch_and_is_the_default_route_of_its_nodes_pods() {
    let mut index = index(&["n1", "n2"], &JOIN_CIDRS);
    index.translate();
    let rows: BTreeMap<(&str, &str), &NbRow> = index
        .rows()
        .values()
        .map(|row| ((row.table(), row.name()), row))
        .collect();
    let NbRow::LogicalSwitch(switch) = rows[&("Logical_Switch", "_join")] else {
        unreachable!()
    };
    assert_eq!(switch.ports.len(), 3);
    let NbRow::LogicalRouterPort(router_port) = rows[&("Logical_Router_Port", "cluster_to__join")]
    else {
        unreachable!()
    };
    let networks = ["100.64.0.1/16", "fd77:6566:7400:1::1/64"].map(str::to_owned);
    assert_eq!(router_port.networks, networks.into());
    let NbRow::LogicalRouter(router) = rows[&("Logical_Router", "cluster")] else {
        unreachable!()
    };
    assert_eq!(router.ports, [router_port.uuid]);
    // Each node has a default route per family. Packets for unused addresses of the cluster are
    // discarded.
    let routes = router
        .static_routes
        .iter()
        .map(|route| &index.rows()[route]);
    let discarded: BTreeSet<&str> = routes
        .filter_map(|row| match row {
            NbRow::LogicalRouterStaticRoute(row) if row.nexthop == "discard" => {
                Some(&*row.ip_prefix)
            }
            _ => None,
        })
        .collect();
    assert_eq!(
        discarded,
        BTreeSet::from(["10.128.0.0/14", "fd77:6566:7400::/64"])
    );
    assert_eq!(router.static_routes.len(), 2 * 2 + 2);

    let host = &hosts(&index)["n1"];
    assert_eq!(host.name, "_join_n1");
    let probes = "30000-32767 10.131.255.255 fd77:6566:7400:0:ffff:ffff:ffff:ffff";
    let options = [
        ("requested-chassis", "n1"),
        ("weft-host", "true"),
        ("weft-host-probes", probes),
    ];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(host.options, options.into());
    let (address, _) = host.external_ids["weft-addresses"]
        .split_once("/32 ")
        .unwrap();
    let gateways = "100.64.0.1 fd77:6566:7400:1::1";
    assert_eq!(host.external_ids["weft-gateways"], gateways);
    for route in &router.static_routes {
        let NbRow::LogicalRouterStaticRoute(route) = &index.rows()[route] else {
            unreachable!()
        };
        if route.ip_prefix == "0.0.0.0/0" && route.options["weft-node"] == "n1" {
            assert_eq!(route.nexthop, address);
            assert_eq!(route.output_port.as_deref(), Some("cluster_to__join"));
        }
    }
    // Without nodes there is no switch.
    index.set_nodes([]);
    index.translate();
    assert_eq!(index.rows().len(), 0);
}

#[test]
fn a_hosts_address_follows_from_its_nodes_name_and_stays_after_other_nodes_go_and_after_a_restart()
{
    let names: Vec<String> = (0..200).map(|number| format!("node-{number}")).collect();
    let all: Vec<&str> = names.iter().map(String::as_str).collect();
    // The network is so small that many names have the same hash.
    let join = ["100.64.0.0/24"];
    let mut crowded = index(&all, &join);
    crowded.translate();
    let addresses = |index: &Index| -> BTreeMap<String, BTreeSet<String>> {
        let hosts = hosts(index).into_iter();
        hosts.map(|(node, port)| (node, port.addresses)).collect()
    };
    let before = addresses(&crowded);
    let distinct: BTreeSet<_> = before.values().collect();
    assert_eq!(distinct.len(), 200);

    // Half of the nodes are removed. The others keep their addresses, also after a restart, which
    // reads them from the rows.
    crowded.set_nodes(all.iter().copied().skip(100));
    crowded.translate();
    let mut restarted = index(&all[100..], &join);
    let rows = hosts(&crowded);
    restarted.restore_hosts(rows.values().filter_map(|it| record_of(&PortRow::of(it))));
    restarted.translate();
    for index in [&crowded, &restarted] {
        let now = addresses(index);
        assert_eq!(now.len(), 100);
        assert!(now.iter().all(|(node, address)| before[node] == *address));
    }

    // In a large network the address follows from the name alone.
    let mut one = index(&["node-7"], &JOIN_CIDRS);
    one.translate();
    let mut many = index(&all[..20], &JOIN_CIDRS);
    many.translate();
    assert_eq!(addresses(&one)["node-7"], addresses(&many)["node-7"]);
}

#[test]
fn a_full_join_network_is_reported_and_an_unusable_one_is_refused() {
    let names: Vec<String> = (0..14).map(|number| format!("n{number}")).collect();
    let all: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut index = index(&all, &["100.64.0.0/28"]);
    index.translate();
    let messages: Vec<String> = index.diagnostics().map(|it| it.to_string()).collect();
    assert_eq!(
        messages,
        [
            "Node n9: no address is left on the join network for its host; give a larger one (joinCIDRs, --join-cidr)"
        ]
    );
    assert_eq!(hosts(&index).len(), 13);
    for (join, message) in [
        (
            &["10.128.7.0/24"][..],
            "10.128.0.0/14 overlaps 10.128.7.0/24",
        ),
        (&["100.64.0.0/30"], "100.64.0.0/30: the prefix is too long"),
        (
            &["100.64.0.0/24", "100.65.0.0/24"],
            "100.65.0.0/24: a second network",
        ),
    ] {
        let join_cidrs = join.iter().map(|cidr| cidr.parse().unwrap()).collect();
        let refused = Index::new(Config {
            hosts: Some(HostConfig { join_cidrs }),
            ..Config::default()
        });
        let found = refused.unwrap_err().to_string();
        assert!(found.starts_with(message), "{found}");
    }
}

/// Returns an index as a replica in a cluster configures it.
fn of_api_server(cluster_cidr: &str) -> Index {
    Index::new(Config {
        cluster_cidrs: vec![cluster_cidr.parse().unwrap()],
        service_cidrs: Vec::new(),
        reserved_cidrs: vec!["10.96.0.0/12".parse().unwrap()],
        derive_endpoints: false,
        hosts: Some(HostConfig::default()),
        ..Config::default()
    })
    .unwrap()
}

/// Applies the Node `n1`, and returns all problems.
fn apply_node(index: &mut Index, pod_cidrs: &[&str], addresses: &[(&str, &str)]) -> Vec<String> {
    let addresses = addresses.iter();
    let addresses = addresses.map(|(kind, address)| json!({"type": kind, "address": address}));
    let node = json!({
        "metadata": {"name": "n1"},
        "spec": {"podCIDRs": pod_cidrs},
        "status": {"addresses": Vec::from_iter(addresses)},
    });
    index.apply(Object::Node(serde_json::from_value(node).unwrap()));
    index.translate();
    index.diagnostics().map(|it| it.to_string()).collect()
}

#[test]
fn a_node_has_its_external_addresses_in_each_family_without_an_internal_one() {
    let mut index = of_api_server("10.128.0.0/14");
    let (internal, external) = (("InternalIP", "192.0.2.1"), ("ExternalIP", "203.0.113.1"));
    for (addresses, expected) in [
        (&[("Hostname", "n1"), external][..], "203.0.113.1"),
        (&[external, internal], "192.0.2.1"),
        (&[("InternalIP", "none"), external], "203.0.113.1"),
        (
            &[("ExternalIP", "2001:db8::1"), external, internal],
            "192.0.2.1, 2001:db8::1",
        ),
    ] {
        assert_eq!(apply_node(&mut index, &[], addresses), [""; 0]);
        assert_eq!(display_list(&index.nodes()["n1"]), expected);
    }
}

#[test]
fn a_node_without_an_address_is_reported_until_it_has_one() {
    let mut index = of_api_server("10.128.0.0/14");
    let problems = apply_node(&mut index, &[], &[("Hostname", "n1")]);
    let expected = "Node n1: status.addresses: has no InternalIP and no ExternalIP";
    assert!(problems.concat().starts_with(expected), "{problems:?}");
    let problems = apply_node(&mut index, &[], &[("InternalIP", "192.0.2.1")]);
    assert_eq!(problems, [""; 0]);
}

#[test]
fn a_windows_node_is_left_out_and_reported() {
    let mut index = of_api_server("10.128.0.0/14");
    let info = k8s_openapi::api::core::v1::NodeSystemInfo {
        operating_system: "windows".to_owned(),
        ..Default::default()
    };
    let status =
        json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}], "nodeInfo": info});
    let node = json!({"metadata": {"name": "n1"}, "status": status});
    index.apply(Object::Node(serde_json::from_value(node).unwrap()));
    let problems = index.translate().reported;
    assert!(
        matches!(&problems[..], [only] if only.message.starts_with("is not linux")),
        "{problems:?}"
    );
    assert!(index.nodes()["n1"].is_empty());
}

#[test]
fn a_nodes_address_in_a_network_of_weft_is_reported_with_the_setting() {
    let mut index = of_api_server("10.128.0.0/14");
    for (address, network) in [
        ("100.64.3.4", "100.64.0.0/16 of joinCIDRs"),
        ("fd77:6566:7400:1::9", "fd77:6566:7400:1::/64 of joinCIDRs"),
        ("10.130.0.9", "10.128.0.0/14 of clusterCIDRs"),
        ("10.100.0.9", "10.96.0.0/12 of serviceCIDRs"),
    ] {
        let addresses = [("InternalIP", "192.0.2.1"), ("InternalIP", address)];
        let problems = apply_node(&mut index, &[], &addresses);
        let expected = format!("Node n1: status.addresses: {address} is in {network}");
        assert!(
            matches!(&problems[..], [only] if only.starts_with(&expected)),
            "{problems:?}"
        );
    }
}

#[test]
fn a_pod_cidr_is_a_problem_only_if_it_is_larger_than_the_cluster_cidr_around_it() {
    let mut index = of_api_server("fd00:10:244::/56");
    for (cidr, count) in [
        ("fd00:10:244::/64", 0),
        ("fd00:10:244:7::/64", 0),
        ("fd00:10:244::100/120", 0),
        ("fd00:10:245::/64", 0),
        ("fd00:10:244::/48", 1),
    ] {
        let problems = apply_node(&mut index, &[cidr], &[("InternalIP", "2001:db8::1")]);
        assert_eq!(problems.len(), count, "{cidr}: {problems:?}");
    }
}

#[test]
fn a_node_that_waits_for_its_cloud_controller_is_reported_with_both_remedies() {
    let mut index = of_api_server("10.128.0.0/14");
    let key = "node.cloudprovider.kubernetes.io/uninitialized";
    let node = json!({
        "metadata": {"name": "n1"},
        "spec": {"taints": [{"key": key, "effect": "NoSchedule"}]},
        "status": {"addresses": [{"type": "Hostname", "address": "n1"}]},
    });
    index.apply(Object::Node(serde_json::from_value(node).unwrap()));
    let problem = index.translate().reported.remove(0);
    let problem = format!("{}: {}", problem.field, problem.message);
    for part in ["kubernetes Service", "--node-ip", "KUBERNETES_SERVICE_HOST"] {
        assert!(problem.contains(part), "{problem}");
    }
    assert!(problem.len() <= 256, "an Event would cut it");
    let problems = apply_node(&mut index, &[], &[("InternalIP", "192.0.2.1")]);
    assert_eq!(problems, [""; 0]);
}
