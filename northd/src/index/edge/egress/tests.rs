//! EgressIP objects: their rows, their pods, and bad input.

use k8s_openapi::api::core::v1 as core;
use serde_json::{Value, json};
use weft_schema::internal::settings::Features;
use weft_schema::keys;

use super::*;
use crate::index::{Config, HostConfig, Index, Object, Resource};

fn typed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("a valid object")
}

fn node(number: u8, is_assignable: bool) -> Object {
    let label = if is_assignable { ASSIGNABLE } else { "other" };
    Object::Node(typed(json!({
        "metadata": {"name": format!("n{number}"), "labels": {label: ""}},
        "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}]},
    })))
}

fn pod(name: &str, app: &str) -> Object {
    let pod: core::Pod = typed(json!({
        "metadata": {"name": name, "namespace": "shop", "uid": name, "labels": {"app": app}},
        "spec": {"nodeName": "n3", "containers": []},
    }));
    pod.into()
}

fn namespace(team: &str) -> Object {
    let metadata = json!({"name": "shop", "labels": {"team": team}});
    Object::Namespace(typed(json!({"metadata": metadata})))
}

/// Returns an object that was created in this year.
fn object(name: &str, year: u16, spec: Value) -> Resource {
    let created = format!("{year}-01-01T00:00:00Z");
    let metadata = typed(json!({"name": name, "creationTimestamp": created}));
    Resource::custom(CustomKind::EgressIP, metadata, spec)
}

fn for_app(app: &str, addresses: &[&str]) -> Value {
    json!({
        "egressIPs": addresses,
        "namespaceSelector": {"matchLabels": {"team": "sales"}},
        "podSelector": {"matchLabels": {"app": app}},
    })
}

/// Returns a cluster with the assignable nodes n1 and n2, the pods `web` and `db`, and the object
/// `fixed` for `web`.
fn cluster() -> Index {
    cluster_with(Features::of_new_cluster())
}

fn cluster_with(features: Features) -> Index {
    let config = Config {
        hosts: Some(HostConfig::default()),
        load_balancer_pool: vec!["203.0.113.0/28".parse().unwrap()],
        external_cidrs: vec!["198.51.100.0/24".parse().unwrap()],
        ..Config::default()
    };
    let mut index = Index::with(config, features, Vec::new()).unwrap();
    (1..=3).for_each(|number| index.apply(node(number, number < 3)));
    for object in [namespace("sales"), pod("web", "web"), pod("db", "db")] {
        index.apply(object);
    }
    index.step();
    index.apply_resource(object("fixed", 2020, for_app("web", &ADDRESSES)));
    index.step();
    index
}

/// Describes the rows of egress addresses. Checks that the router lists exactly its rows.
fn rows(index: &Index) -> Vec<String> {
    let all = index.desired();
    let names = |uuids: &[Uuid]| {
        let names = BTreeSet::from_iter(uuids.iter().map(|it| all[it].name()));
        Vec::from_iter(names).join(" ")
    };
    let (mut listed, mut existing) = (BTreeSet::new(), BTreeSet::new());
    let mut lines = Vec::new();
    for row in all.values() {
        match row {
            Row::LogicalRouter(it) => listed.extend(it.policies.iter().chain(&it.nat).copied()),
            Row::PortGroup(it) => {
                lines.push(format!(
                    "{}: {}",
                    it.external_ids.get(EGRESS_IP).unwrap(),
                    names(&it.ports)
                ));
            }
            Row::HaChassisGroup(it) => {
                let address = &it.external_ids[keys::ADDRESSES];
                lines.push(format!("{address} on {}", names(&it.ha_chassis)));
            }
            Row::LogicalRouterPolicy(it) => {
                existing.insert(it.uuid);
                lines.push(match it.action.as_str() {
                    "allow" => format!("allow {}", it.match_expression),
                    _ => format!("reroute {:?}", it.nexthops),
                });
            }
            Row::Nat(it) => {
                existing.insert(it.uuid);
                lines.push(format!("snat {} {}", it.logical_ip, it.external_ip));
            }
            _ => {}
        }
    }
    assert_eq!(listed, existing);
    lines.sort();
    lines
}

#[track_caller]
fn check(index: &Index, lines: &[&str], message: &[&str]) {
    let found = rows(index);
    for line in lines {
        assert!(found.iter().any(|it| it == line), "{line:?}: {found:#?}");
    }
    let messages = Vec::from_iter(index.diagnostics().map(|it| it.to_string()));
    assert_eq!(messages.len(), message.len().min(1), "{messages:?}");
    let is_said = message.iter().all(|part| messages[0].contains(part));
    assert!(is_said, "{message:?}: {messages:?}");
}

#[test]
fn an_object_becomes_a_group_policies_translations_and_candidates_and_leaves_nothing() {
    let mut index = cluster();
    let expected = [
        "192.0.2.77 on n1 n2",
        "2001:db8::77 on n1 n2",
        "allow ip4.dst == {$weft_host_addresses}",
        "allow ip4.dst == {$weft_tunnel_addresses}",
        "allow ip4.dst == {10.96.0.0/16, 169.254.0.0/16, 192.0.2.1/32, 192.0.2.2/31}",
        "allow ip6.dst == {$weft_host_addresses}",
        "allow ip6.dst == {$weft_tunnel_addresses}",
        "allow ip6.dst == {fd00:ec2::/32, fd77:6566:7400:3::/112}",
        "fixed: shop_web",
        r#"reroute {"192.0.2.77"}"#,
        r#"reroute {"2001:db8::77"}"#,
        "snat 0.0.0.0/0 192.0.2.77",
        "snat ::/0 2001:db8::77",
    ];
    assert_eq!(rows(&index), expected);
    check(&index, &[], &[]);
    let routed = Vec::from_iter(index.external_networks().iter().map(IpNet::addr));
    assert_eq!(routed, ADDRESSES.map(|it| it.parse::<IpAddr>().unwrap()));
    index.delete(&ObjectRef::new(KIND, "", "fixed"));
    index.step();
    assert_eq!((rows(&index), index.external_networks()), (vec![], vec![]));
}

#[test]
fn exceptions_for_a_whole_family_are_reported() {
    for (networks, message) in [
        (&["0.0.0.0/0"][..], &["no packet gets 192.0.2.77"][..]),
        (&["::/1", "8000::/1"], &["2001:db8::77", "covers ::/0"]),
        (&["0.0.0.0/1"], &[]),
    ] {
        let features = Features {
            egress_exceptions: networks.iter().map(|it| it.parse().unwrap()).collect(),
            ..Features::of_new_cluster()
        };
        check(&cluster_with(features), &["fixed: shop_web"], message);
    }
}

#[test]
fn a_misspelt_selector_is_reported_and_selects_no_pod() {
    let mut index = cluster();
    let spec = json!({"egressIPs": ADDRESSES, "namespaceSelector": {}, "podSelectors": {}});
    index.apply_resource(object("fixed", 2020, spec));
    index.step();
    check(&index, &[], &["spec.podSelectors", "write podSelector"]);
    assert_eq!(rows(&index), [""; 0]);
}

#[test]
fn a_change_of_labels_changes_only_the_group_and_the_pods_own_port() {
    let mut index = cluster();
    for (object, members) in [
        (pod("db", "web"), "fixed: shop_db shop_web"),
        (pod("web", "old"), "fixed: shop_db"),
        (namespace("other"), "fixed: "),
        (namespace("sales"), "fixed: shop_db"),
    ] {
        index.apply(object);
        let changes = index.step().changes.into_iter().filter_map(|it| it.new);
        let mut tables = Vec::from_iter(changes.map(|it| it.table()));
        tables.retain(|it| *it != "Logical_Switch_Port");
        assert_eq!(tables, ["Port_Group"]);
        check(&index, &[members], &[]);
    }
    index.delete(&ObjectRef::pod("shop", "db"));
    index.apply(pod("new", "web"));
    index.step();
    check(&index, &["fixed: shop_new"], &[]);
}

#[test]
fn the_older_object_keeps_an_address_and_a_pod_until_it_is_deleted() {
    for (app, address, message) in [
        ("db", "192.0.2.77", "EgressIP fixed has it"),
        ("web", "192.0.2.78", "pod shop/web, because EgressIP fixed"),
    ] {
        let mut index = cluster();
        index.apply_resource(object("a-newer", 2021, for_app(app, &[address])));
        index.step();
        check(&index, &["fixed: shop_web"], &["a-newer", message]);
        assert!(!rows(&index).contains(&format!("a-newer: shop_{app}")));
        index.delete(&ObjectRef::new(KIND, "", "fixed"));
        index.step();
        let (group, candidates) = (
            format!("a-newer: shop_{app}"),
            format!("{address} on n1 n2"),
        );
        check(&index, &[&group, &candidates], &[]);
    }
}

#[test]
fn a_bad_address_is_reported_and_the_others_of_its_object_stay() {
    for (address, reason) in [
        ("10.128.0.9", "clusterCIDRs"),
        ("100.64.0.9", "joinCIDRs"),
        ("203.0.113.3", "loadBalancerPools"),
        ("198.51.100.3", "externalCIDRs"),
        ("192.0.2.3", "node n3 has it"),
        ("169.254.77.2", "one host"),
        ("192.0.2.0/24", "one host"),
    ] {
        let mut index = cluster();
        let spec = for_app("db", &["192.0.2.78", address]);
        index.apply_resource(object("second", 2021, spec));
        index.step();
        let lines = ["second: shop_db", r#"reroute {"192.0.2.78"}"#];
        check(&index, &lines, &["spec.egressIPs[1]", address, reason]);
        assert_eq!(index.external_networks().len(), 3);
    }
}

#[test]
fn an_object_with_a_bad_selector_selects_nothing() {
    let wrong = json!({"matchExpressions": [{"key": "app", "operator": "Is"}]});
    for (field, value) in [
        ("namespaceSelector", Value::Null),
        ("podSelector", wrong),
        ("podSelector", json!("db")),
    ] {
        let mut index = cluster();
        let before = rows(&index);
        let mut spec = for_app("db", &["192.0.2.78"]);
        spec[field] = value;
        index.apply_resource(object("second", 2019, spec));
        index.step();
        assert_eq!(rows(&index), before);
        check(&index, &[], &[field, "the whole object is ignored"]);
    }
}

#[test]
fn the_policy_stays_when_the_last_candidate_goes_and_a_new_node_takes_its_own_address() {
    let mut index = cluster();
    index.apply(node(1, false));
    index.step();
    check(&index, &["192.0.2.77 on n2"], &[]);
    index.delete(&ObjectRef::node("n2"));
    index.step();
    let policy = r#"reroute {"192.0.2.77"}"#;
    let unheld = "192.0.2.77 on ";
    check(&index, &[policy, unheld], &["no node can hold", ASSIGNABLE]);
    assert!(!rows(&index).iter().any(|it| it.contains(" on n")));
    index.apply(node(77, true));
    index.step();
    check(&index, &["2001:db8::77 on n77"], &["node n77 has it"]);
    assert!(!rows(&index).iter().any(|it| it == policy));
}

#[test]
fn an_object_has_no_effect_unless_weft_announces_addresses() {
    let index = cluster_with(Features::default());
    assert_eq!((rows(&index), index.external_networks()), (vec![], vec![]));
    let reasons = index
        .diagnostics()
        .map(|it| it.message.contains("announce"));
    assert_eq!(Vec::from_iter(reasons), [true, true]);
}

const ADDRESSES: [&str; 2] = ["192.0.2.77", "2001:db8::77"];
