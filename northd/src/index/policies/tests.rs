//! The rows of policies, and how few of them a change affects.

mod cilium;
mod domain_names;
mod faults;
mod http;
mod limits;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use weft_expr::parse_match;
use weft_schema::{Table as _, keys, nb};

use super::*;
use crate::index::{Config, Index, NbRow, Object};

fn pod(namespace: &str, name: &str, app: &str, port: u16) -> Object {
    let pod = json!({
        "metadata": {"namespace": namespace, "name": name, "uid": name, "labels": {"app": app}},
        "spec": {"nodeName": "n1", "containers": [
            {"name": "main", "ports": [{"name": "http", "containerPort": port}]},
        ]},
    });
    let pod: k8s_openapi::api::core::v1::Pod = serde_json::from_value(pod).unwrap();
    pod.into()
}

/// The NetworkPolicy `shop/NAME`.
fn policy(name: &str, spec: Value) -> Object {
    let metadata = json!({"namespace": "shop", "name": name});
    let policy = json!({"metadata": metadata, "spec": spec});
    Object::NetworkPolicy(serde_json::from_value(policy).unwrap())
}

fn of_cluster(kind: PolicyKind, name: &str, spec: Value) -> Object {
    let metadata = serde_json::from_value(json!({"name": name})).unwrap();
    Object::ClusterPolicy(Box::new(ClusterPolicy {
        kind,
        metadata,
        spec,
    }))
}

/// Pods `shop/web`, `shop/db` and `office/web`, each with a label of its name.
fn index() -> Index {
    let mut index = Index::new(Config::default()).unwrap();
    index.set_nodes(["n1"]);
    for (namespace, name) in [("shop", "web"), ("shop", "db"), ("office", "web")] {
        index.apply(pod(namespace, name, name, 8080));
    }
    index.translate();
    index
}

fn groups(index: &Index) -> BTreeMap<&str, &nb::PortGroup> {
    let rows = index.rows().values().filter_map(|row| match row {
        NbRow::PortGroup(row) => Some((row.name.as_str(), &**row)),
        _ => None,
    });
    rows.collect()
}

/// `TIER PRIORITY ACTION MATCH` of every ACL. Each group appears as its selector, and as its named
/// port if it has one.
fn acls(index: &Index) -> Vec<String> {
    let groups = groups(index);
    let mut acls = BTreeSet::new();
    for row in index.rows().values() {
        let NbRow::Acl(row) = row else { continue };
        let mut text = row.match_expression.clone();
        for (name, group) in &groups {
            let port = group.external_ids.get(keys::PORT);
            let port = port.map_or(String::new(), |port| format!(" {port}"));
            let readable = format!("<{}{port}>", group.external_ids[keys::SELECTOR]);
            text = text.replace(name, &readable);
        }
        let (tier, priority, action) = (row.tier, row.priority, &row.action);
        acls.insert(format!("{tier} {priority} {action} {text}"));
    }
    acls.into_iter().collect()
}

fn messages(index: &Index) -> Vec<String> {
    index.diagnostics().map(|it| it.to_string()).collect()
}

/// Names of the pods in the group with this selector.
fn members(index: &Index, selector: &str) -> Vec<String> {
    let mut groups = groups(index).into_values();
    let group = groups.find(|group| group.external_ids[keys::SELECTOR] == selector);
    let ports = group.expect("a group").ports.iter();
    let mut names: Vec<String> = ports
        .map(|port| index.rows()[port].name().to_owned())
        .collect();
    names.sort();
    names
}

#[test]
fn a_rule_names_groups_of_pods_networks_and_ports() {
    let mut index = index();
    let peers = json!([
        {"podSelector": {"matchLabels": {"app": "web"}}},
        {"namespaceSelector": {"matchLabels": {"team": "x"}}},
        {"ipBlock": {"cidr": "198.51.100.0/24", "except": ["198.51.100.64/26"]}},
    ]);
    let ports = json!([{"port": 5432}, {"port": 6000, "endPort": 6010}, {"protocol": "UDP"}]);
    index.apply(policy(
        "db",
        json!({
            "podSelector": {"matchLabels": {"app": "db"}},
            "ingress": [{"from": peers, "ports": ports}],
            "policyTypes": ["Ingress", "Egress"],
        }),
    ));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    assert_eq!(
        acls(&index),
        [
            "2 1000 drop inport == @<shop: app=db> && ip",
            "2 1000 drop outport == @<shop: app=db> && ip",
            "2 1001 allow-related outport == @<shop: app=db> && (ip4.src == {$<{team=x}: <all>>_ip4, $<shop: app=web>_ip4} || (ip4.src == 198.51.100.0/24 && ip4.src != 198.51.100.64/26) || ip6.src == {$<{team=x}: <all>>_ip6, $<shop: app=web>_ip6}) && ((tcp.dst >= 6000 && tcp.dst <= 6010) || udp || tcp.dst == 5432)",
        ]
    );
    assert_eq!(members(&index, "shop: app=db"), ["shop_db"]);
    assert_eq!(members(&index, "shop: app=web"), ["shop_web"]);

    index.delete(&ObjectRef::network_policy("shop", "db"));
    index.translate();
    assert_eq!((acls(&index), groups(&index).len()), (Vec::new(), 0));
}

#[test]
fn a_match_equals_its_other_spelling_in_stored_rows() {
    let block = |cidr: &str, except: &[&str]| json!({"ipBlock": {"cidr": cidr, "except": except}});
    let plain = [
        "9.0.0.0/8",
        "::/0",
        "10.0.0.1/32",
        "9.0.0.0/8",
        "fd00::1/128",
    ];
    let range = json!({"protocol": "SCTP", "port": 7, "endPort": 9});
    for (rule, stored) in [
        (
            json!({"to": plain.map(|cidr| block(cidr, &[]))}),
            "(ip4.dst == {10.0.0.1/32, 9.0.0.0/8} || ip6.dst == {::/0, fd00::1/128}) && ip",
        ),
        (
            json!({"to": [block("0.0.0.0/0", &["10.0.0.1/32"])], "ports": [range]}),
            "(ip4.dst == 0.0.0.0/0 && ip4.dst != {10.0.0.1/32}) && (sctp.dst >= 7 && sctp.dst <= 9)",
        ),
        (
            json!({"ports": [{"protocol": "UDP", "port": 53}, {"port": 443}, {"port": 80}]}),
            "(tcp.dst == {80, 443} || udp.dst == 53)",
        ),
    ] {
        let mut index = index();
        let spec = json!({"policyTypes": ["Egress"], "egress": [rule]});
        index.apply(policy("p", spec));
        index.translate();
        let allowing = index.rows().values().find_map(|row| match row {
            NbRow::Acl(acl) if acl.action != "drop" => Some(&acl.match_expression),
            _ => None,
        });
        let group = groups(&index).into_keys().next().unwrap();
        let stored = parse_match(&format!("inport == @{group} && {stored}"));
        assert_eq!(parse_match(allowing.unwrap()).unwrap(), stored.unwrap());
    }
}

#[test]
fn a_pod_with_known_labels_changes_only_its_groups() {
    let mut index = index();
    for number in 0..100 {
        let from = json!([{"podSelector": {"matchLabels": {"app": "web"}}}]);
        let ports = json!([{"port": 1000 + number}]);
        let pods = json!({"matchLabels": {"app": "db"}});
        let spec = json!({"podSelector": pods, "ingress": [{"from": from, "ports": ports}]});
        index.apply(policy(&format!("p{number}"), spec));
    }
    index.translate();
    assert_eq!(groups(&index).len(), 2, "policies share groups");
    index.apply(pod("shop", "another", "web", 8080));
    let changes = index.translate().changes;
    let mut tables: Vec<&str> = changes
        .iter()
        .filter_map(|change| change.new.as_ref().map(NbRow::table))
        .collect();
    tables.sort_unstable();
    assert_eq!(
        tables,
        ["Logical_Switch", "Logical_Switch_Port", "Port_Group"]
    );
}

#[test]
fn a_named_port_is_the_number_that_each_pod_gives_it() {
    let mut index = index();
    index.apply(pod("shop", "old", "db", 9090));
    let ports = json!([{"port": "http"}]);
    let pods = json!({"matchLabels": {"app": "db"}});
    let rules = json!([{"ports": ports}]);
    index.apply(policy("db", json!({"podSelector": pods, "ingress": rules})));
    index.translate();
    assert_eq!(
        acls(&index),
        [
            "2 1000 drop outport == @<shop: app=db> && ip",
            "2 1001 allow-related outport == @<shop: app=db http=tcp/8080> && tcp.dst == 8080",
            "2 1001 allow-related outport == @<shop: app=db http=tcp/9090> && tcp.dst == 9090",
        ]
    );
    // A pod that changes its number joins the others with this number, and the last one takes its
    // rule along.
    index.apply(pod("shop", "db", "db", 9090));
    index.translate();
    assert_eq!(acls(&index).len(), 2);
    let mut groups = groups(&index).into_values();
    let named = groups.find(|group| group.external_ids.contains_key(keys::PORT));
    assert_eq!(named.map(|group| group.ports.len()), Some(2));
}

#[test]
fn a_named_port_of_an_egress_rule_is_looked_up_in_the_pods_within_its_blocks() {
    let mut index = index();
    let mut rows = index.rows().values();
    let excepted = rows.find_map(|row| match row {
        NbRow::LogicalSwitchPort(port) if port.name == "office_web" => {
            let addresses = port.addresses.iter().next()?;
            Some(format!("{}/32", addresses.split(' ').nth(1)?))
        }
        _ => None,
    });
    let excepted = excepted.unwrap();
    let to = json!([{"ipBlock": {"cidr": "10.0.0.0/8", "except": [excepted]}}]);
    let egress = json!([{"to": to, "ports": [{"port": "http"}]}]);
    let spec = json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": egress});
    index.apply(policy("out", spec));
    index.translate();
    index.apply(pod("office", "late", "web", 8080));
    index.translate();
    let acls = acls(&index);
    let end = format!("http=tcp/8080 in 10.0.0.0/8!{excepted}>_ip4 && tcp.dst == 8080");
    assert!(acls.len() == 2 && acls[1].ends_with(&end), "{acls:#?}");
    let mut groups = groups(&index).into_values();
    let named = groups.find(|group| group.external_ids.contains_key(keys::PORT));
    let ports = named.unwrap().ports.iter();
    let names: BTreeSet<&str> = ports.map(|port| index.rows()[port].name()).collect();
    assert_eq!(names, ["office_late", "shop_db", "shop_web"].into());
}

#[test]
fn a_rule_about_nodes_names_their_public_addresses_too() {
    let mut index = index();
    let addresses = json!([
        {"type": "InternalIP", "address": "192.168.0.2"},
        {"type": "ExternalIP", "address": "203.0.113.2"},
        {"type": "Hostname", "address": "n2"},
    ]);
    let node = json!({"metadata": {"name": "n2"}, "status": {"addresses": addresses}});
    index.apply(Object::Node(serde_json::from_value(node).unwrap()));
    let egress = json!([{"action": "Deny", "to": [{"nodes": {}}]}]);
    let spec = json!({"tier": "Admin", "subject": {"namespaces": {}}, "egress": egress});
    index.apply(of_cluster(PolicyKind::Cluster, "no-nodes", spec));
    index.translate();
    let acls = acls(&index).concat();
    assert!(acls.contains("192.168.0.2, 203.0.113.2}"), "{acls}");
}

#[test]
fn a_name_with_many_numbers_in_one_pod_takes_one_rule() {
    let mut index = index();
    let containers = (0..300).map(|number| {
        json!({"name": format!("c{number}"), "ports": [{"name": "http", "containerPort": 1000 + number}]})
    });
    let containers: Vec<Value> = containers.collect();
    let metadata =
        json!({"namespace": "shop", "name": "many", "uid": "many", "labels": {"app": "db"}});
    let pod = json!({"metadata": metadata, "spec": {"nodeName": "n1", "containers": containers}});
    let pod: k8s_openapi::api::core::v1::Pod = serde_json::from_value(pod).unwrap();
    index.apply(pod.into());
    let pods = json!({"matchLabels": {"app": "db"}});
    let rules = json!([{"ports": [{"port": "http"}]}]);
    index.apply(policy("db", json!({"podSelector": pods, "ingress": rules})));
    index.translate();
    let acls = acls(&index);
    // The other pod of the selector has one number. Neither pod gets the numbers of the other.
    assert_eq!(acls.len(), 3, "{acls:#?}");
    assert!(acls[1].contains("http=tcp/1000,1001,"), "{}", acls[1]);
    assert!(acls[1].ends_with("1298, 1299}"), "{}", acls[1]);
    assert!(
        acls[2].ends_with("http=tcp/8080> && tcp.dst == 8080"),
        "{}",
        acls[2]
    );
    assert_eq!(groups(&index).len(), 3);
}

#[test]
fn policies_of_the_cluster_apply_in_order_before_or_after_the_others() {
    let mut index = index();
    let all = json!({"namespaces": {}});
    let shop = json!({"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}}});
    let tcp = json!([{"tcp": {"destinationPort": {"number": 80}}}]);
    let ingress = json!([
        {"action": "Accept", "from": [shop], "protocols": tcp},
        {"action": "Pass", "from": [shop]},
        {"action": "Pass", "from": [all], "protocols": [{"udp": {}}]},
        {"action": "Deny", "from": [all]},
    ]);
    let spec = json!({"tier": "Admin", "priority": 2, "subject": all, "ingress": ingress});
    index.apply(of_cluster(PolicyKind::Cluster, "first", spec));
    let to = json!([{"networks": ["203.0.113.0/24"]}]);
    let ports = json!([{"portNumber": {"protocol": "TCP", "port": 25}}]);
    let egress = json!([{"action": "Deny", "to": to, "ports": ports}]);
    let spec = json!({"subject": all, "egress": egress});
    index.apply(of_cluster(PolicyKind::Baseline, "default", spec));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    let acls = acls(&index);
    let beginnings: Vec<String> = acls
        .iter()
        .map(|acl| acl.split(' ').take(3).collect::<Vec<_>>().join(" "))
        .collect();
    assert_eq!(
        beginnings,
        [
            "1 29948 drop",
            "1 29949 pass",
            "1 29949 pass",
            "1 29950 allow-related",
            "3 30000 drop"
        ]
    );
    let last = acls.last().unwrap();
    assert!(
        last.ends_with("ip4.dst == 203.0.113.0/24 && tcp.dst == 25"),
        "{last}"
    );
}

#[test]
fn a_name_can_stand_for_a_port_of_each_protocol() {
    let mut index = index();
    let container = json!({"name": "main", "ports": [
        {"name": "http", "containerPort": 8080, "protocol": "UDP"},
    ]});
    let metadata = json!({"namespace": "office", "name": "other", "uid": "other"});
    let spec = json!({"nodeName": "n1", "containers": [container]});
    let other = json!({"metadata": metadata, "spec": spec});
    let other: k8s_openapi::api::core::v1::Pod = serde_json::from_value(other).unwrap();
    index.apply(other.into());
    let all = json!({"namespaces": {}});
    let ports = json!([{"destinationNamedPort": "http"}]);
    let ingress = json!([{"action": "Deny", "from": [all], "protocols": ports}]);
    let spec = json!({"tier": "Admin", "subject": all, "ingress": ingress});
    index.apply(of_cluster(PolicyKind::Cluster, "closed", spec));
    index.translate();
    let acls = acls(&index);
    let ends = ["&& tcp.dst == 8080", "&& udp.dst == 8080"];
    let has = |end: &&str| acls.iter().any(|acl| acl.ends_with(end));
    assert!(acls.len() == 2 && ends.iter().all(has), "{acls:?}");
}

#[test]
fn equal_policies_and_restarts_change_no_row() {
    let pods = json!({"matchLabels": {"app": "db"}});
    let from = json!([{"podSelector": {}}]);
    let spec = json!({"podSelector": pods, "ingress": [{"from": from}]});
    let make = || {
        let mut index = index();
        index.apply(policy("p", spec.clone()));
        index.translate();
        index
    };
    let mut index = make();
    assert_eq!(index.rows(), make().rows());
    index.apply(policy("p", spec.clone()));
    assert!(index.translate().changes.is_empty());
}

#[test]
fn the_reader_of_a_database_shares_the_rows_of_the_index() {
    let mut index = index();
    index.apply(policy("shared", json!({})));
    let mut changes = index.translate().changes.into_iter();
    let written = changes.find_map(|change| match change.new {
        Some(NbRow::Acl(acl)) => Some(acl),
        _ => None,
    });
    let written = written.unwrap();
    let read = nb::Change::from_row_change(&weft_ovsdb::RowChange {
        table: nb::Acl::NAME.into(),
        uuid: written.uuid,
        row: Some(Arc::new(written.to_row())),
    });
    assert!(
        matches!(read, Some(Ok(nb::Change::Acl(_, Some(read)))) if Arc::ptr_eq(&read, &written))
    );
}
