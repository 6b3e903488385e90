//! The rows and the progress of a migration.

use proptest::prelude::*;
use serde_json::json;
use weft_schema::internal::settings::Features;

use super::*;
use crate::diagnostic::ObjectRef;
use crate::index::{Config, HostConfig, Index, NbRow, Object};

fn config() -> Config {
    Config {
        hosts: Some(HostConfig::default()),
        derive_endpoints: false,
        ..Config::default()
    }
}

/// An index with the old networks `10.244.0.0/16` and `fd00:10:244::/56`.
fn index(objects: impl IntoIterator<Item = Object>) -> Index {
    let old = ["10.244.0.0/16", "fd00:10:244::/56"].map(|it| it.parse().unwrap());
    let mut index = Index::with(config(), Features::default(), old.into()).unwrap();
    objects.into_iter().for_each(|it| index.apply(it));
    index.translate();
    index
}

/// The node `nNUMBER` with the blocks `10.244.NUMBER.0/24` and `fd00:10:244:NUMBER::/64`.
fn node(number: u8, label: &str, annotation: &str) -> Object {
    let blocks = [
        format!("10.244.{number}.0/24"),
        format!("fd00:10:244:{number}::/64"),
    ];
    let node = json!({
        "metadata": {
            "name": format!("n{number}"),
            "labels": {"weft.dev/network": label},
            "annotations": {"weft.dev/migration": annotation},
        },
        "spec": {"podCIDR": blocks[0], "podCIDRs": blocks},
        "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}]},
    });
    Object::Node(serde_json::from_value(node).unwrap())
}

/// The pod `shop/NAME` with the label `app=NAME`.
fn pod(name: &str, node: &str, addresses: &[&str]) -> Object {
    let addresses: Vec<_> = addresses.iter().map(|it| json!({"ip": it})).collect();
    let pod = json!({
        "metadata": {"namespace": "shop", "name": name, "uid": name, "labels": {"app": name}},
        "spec": {"nodeName": node, "containers": []},
        "status": {"podIPs": addresses},
    });
    serde_json::from_value::<core::Pod>(pod).unwrap().into()
}

/// A policy that lets the peer reach `shop/db`.
fn policy(peer: serde_json::Value) -> Object {
    let policy = json!({
        "metadata": {"namespace": "shop", "name": "db"},
        "spec": {"podSelector": {"matchLabels": {"app": "db"}}, "ingress": [{"from": [peer]}]},
    });
    Object::NetworkPolicy(serde_json::from_value(policy).unwrap())
}

/// Names of the ports of pods, old or not.
fn ports(index: &Index) -> Vec<&str> {
    let rows = index.rows().values();
    let ports =
        rows.filter(|row| matches!(row, NbRow::LogicalSwitchPort(it) if it.kind.is_empty()));
    let mut names: Vec<&str> = ports.map(NbRow::name).collect();
    names.retain(|name| !name.starts_with("_join"));
    names.sort_unstable();
    names
}

/// `PREFIX NODE` of each route of the router into the old network.
fn routes(index: &Index) -> Vec<String> {
    let listed = index.rows().values().find_map(|row| match row {
        NbRow::LogicalRouter(router) => Some(&router.static_routes),
        _ => None,
    });
    let routes = listed.unwrap().iter().filter_map(|uuid| {
        let NbRow::LogicalRouterStaticRoute(route) = &index.rows()[uuid] else {
            panic!("{uuid} is no route");
        };
        let hop = route.nexthop.parse().ok()?;
        let mut nodes = index.hosts.nodes().keys();
        let node = nodes.find(|node| index.hosts.addresses_of(node).contains(&hop))?;
        (!route.ip_prefix.ends_with("/0")).then(|| format!("{} {node}", route.ip_prefix))
    });
    BTreeSet::from_iter(routes).into_iter().collect()
}

/// Names of the ports in the groups that the allowing ACL names as sources.
fn admitted(index: &Index) -> BTreeSet<&str> {
    let rows = index.rows();
    let allowing = rows.values().find_map(|row| match row {
        NbRow::Acl(acl) if acl.action == "allow-related" => Some(&acl.match_expression),
        _ => None,
    });
    let groups = rows.values().filter_map(|row| match row {
        NbRow::PortGroup(group) => Some(group),
        _ => None,
    });
    let named = groups.filter(|it| allowing.unwrap().contains(&format!("${}_ip4", it.name)));
    let members = named.flat_map(|group| &group.ports);
    members.map(|port| rows[port].name()).collect()
}

#[test]
fn old_pods_are_routed_to_their_hosts_by_block_or_else_by_address() {
    let mut index = index([
        node(1, "", "old"),
        node(2, "", "old"),
        pod("in-block", "n1", &["10.244.1.5", "fd00:10:244:1::5"]),
        pod("elsewhere", "n2", &["10.244.1.6"]),
    ]);
    let of_nodes = [
        "10.244.1.0/24 n1",
        "10.244.2.0/24 n2",
        "fd00:10:244:1::/64 n1",
        "fd00:10:244:2::/64 n2",
    ];
    let mut all = of_nodes.to_vec();
    all.insert(1, "10.244.1.6/32 n2");
    assert_eq!(routes(&index), all);
    assert_eq!(ports(&index), ["_old_shop_elsewhere", "_old_shop_in-block"]);
    assert_eq!(Vec::from_iter(index.diagnostics()), []);
    index.delete(&ObjectRef::pod("shop", "elsewhere"));
    index.translate();
    assert_eq!(routes(&index), of_nodes);
}

#[test]
fn a_pod_gets_a_port_if_it_runs_on_weft_or_its_node_may_ask_for_one() {
    let pods = [
        pod("new", "n1", &[]),
        pod("old", "n1", &["10.244.1.5"]),
        pod("ours", "n1", &["10.128.0.2"]),
    ];
    let mut index = index(pods);
    let unmoved = ["_old_shop_old", "shop_ours"];
    let moved = ["_old_shop_old", "shop_new", "shop_old", "shop_ours"];
    for (label, annotation, expected) in [
        ("", "installing", &unmoved[..]),
        ("calico", "old", &unmoved),
        ("weft", "old", &moved),
        ("weft", "weft", &moved),
        ("", "weft", &moved),
        ("", "old", &unmoved),
    ] {
        index.apply(node(1, label, annotation));
        index.translate();
        assert_eq!(ports(&index), expected, "{label} {annotation}");
    }
}

#[test]
fn policies_know_old_pods_by_their_labels() {
    let mut index = index([
        node(1, "", "old"),
        node(2, "weft", "weft"),
        pod("db", "n2", &[]),
        pod("web", "n1", &[]),
        pod("other", "n1", &["10.244.1.6"]),
        policy(json!({"podSelector": {"matchLabels": {"app": "web"}}})),
    ]);
    assert_eq!(admitted(&index), [].into());
    index.apply(pod("web", "n1", &["10.244.1.5"]));
    let changes = index.translate().changes;
    assert_eq!(admitted(&index), ["_old_shop_web"].into());
    assert_eq!(changes.len(), 3, "its port, switch and group: {changes:?}");
    // The old network may contain more than pods, so "all pods" must not stand for all of it.
    index.apply(policy(json!({"namespaceSelector": {}})));
    index.translate();
    let all = ["_old_shop_other", "_old_shop_web", "shop_db"];
    assert_eq!(admitted(&index), all.into());
    index.delete(&ObjectRef::pod("shop", "web"));
    index.translate();
    assert_eq!(admitted(&index), ["_old_shop_other", "shop_db"].into());
}

#[test]
fn the_progress_names_the_next_step() {
    let mut index = index([node(1, "", ""), pod("agent", "n1", &["10.244.1.5"])]);
    for (object, expected) in [
        (node(2, "", "old"), "Move no node yet: the set-up of n1 has"),
        (node(1, "", "old"), "label node n1 weft.dev/network=weft"),
        (node(1, "weft", "old"), "Wait for the set-up of n1"),
        (node(1, "weft", "weft"), "kubectl delete pod -n shop agent"),
        (
            pod("agent", "n1", &["10.128.0.2"]),
            "nodes on weft: 1 of 2; pods on the old network: 0 of 1. Next",
        ),
        (node(2, "weft", "weft"), "Remove the old network"),
    ] {
        index.apply(object);
        let progress = index.migration.progress().unwrap();
        assert!(progress.contains(expected), "{progress}");
    }
    assert_eq!(Index::new(config()).unwrap().migration.progress(), None);
}

proptest! {
    #[test]
    fn routes_ports_and_groups_do_not_depend_on_the_history(
        steps in prop::collection::vec((0..4_u8, 1..3_u8, 0..4_usize), 0..30),
    ) {
        let fixed = [node(3, "", "old"), policy(json!({"podSelector": {}}))];
        let mut live = index(fixed.clone());
        let mut objects = BTreeMap::new();
        for (kind, number, variant) in steps {
            let object = match kind {
                0 => node(number, ["", "weft"][variant % 2], "old"),
                name => {
                    let addresses = [&[][..], &["10.244.1.5"], &["10.244.2.5"], &[]][variant];
                    pod(&format!("p{name}"), &format!("n{number}"), addresses)
                }
            };
            if variant == 3 {
                live.delete(&object.reference());
                objects.remove(&object.reference());
            } else {
                live.apply(object.clone());
                objects.insert(object.reference(), object);
            }
            live.translate();
        }
        let fresh = index(fixed.into_iter().chain(objects.into_values()));
        prop_assert_eq!(routes(&live), routes(&fresh));
        prop_assert_eq!(ports(&live), ports(&fresh));
        prop_assert_eq!(admitted(&live), admitted(&fresh));
    }
}
