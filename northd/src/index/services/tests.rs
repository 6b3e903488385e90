//! Services: their rows, their problems, and how few rows a change affects.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::{Value, json};
use weft_schema::keys;
use weft_schema::service::Placement;

use uuid::Uuid;
use weft_schema::RowId;
use weft_schema::nb::{LoadBalancer, LoadBalancerGroup};

use super::*;
use crate::index::{Config, HostConfig, Index, NbRow, Object, Records, RowDelta};

mod claims;
mod external;
mod tenants;

/// An object of its kind from JSON, as the API server would send it.
fn object(value: Value) -> Object {
    fn read<T: serde::de::DeserializeOwned>(value: Value) -> Box<T> {
        Box::new(serde_json::from_value(value).unwrap())
    }
    match value["kind"].as_str().unwrap() {
        "Namespace" => Object::Namespace(read(value)),
        "Pod" => (*read::<core::Pod>(value)).into(),
        "Node" => Object::Node(read(value)),
        "Service" => Object::Service(read(value)),
        "EndpointSlice" => Object::EndpointSlice(read(value)),
        other => unreachable!("{other}"),
    }
}

/// `spec` of a Service `shop/NAME`.
fn service(name: &str, spec: Value) -> Object {
    object(json!({"kind": "Service", "apiVersion": "v1", "spec": spec,
        "metadata": {"namespace": "shop", "name": name}}))
}

/// A Service with one port, and these fields more.
fn simple(name: &str, more: Value) -> Object {
    let mut spec = json!({
        "clusterIP": "10.96.0.10",
        "selector": {"app": "web"},
        "ports": [{"port": 80, "targetPort": 8080}],
    });
    merge(&mut spec, more);
    service(name, spec)
}

fn merge(into: &mut Value, more: Value) {
    for (key, value) in more.as_object().unwrap() {
        into[key] = value.clone();
    }
}

/// Pod `shop/NAME` of `app: web` on a node, with these top-level fields more.
fn pod(name: &str, node: &str, more: Value) -> Object {
    let mut pod = json!({
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {"namespace": "shop", "name": name, "uid": name, "labels": {"app": "web"}},
        "spec": {"nodeName": node, "containers": [
            {"name": "main", "ports": [{"name": "http", "containerPort": 8000}]},
        ]},
    });
    for (key, value) in more.as_object().unwrap() {
        merge(&mut pod[key], value.clone());
    }
    object(pod)
}

fn node(name: &str, zone: &str, address: &str) -> Object {
    object(json!({"kind": "Node", "apiVersion": "v1",
        "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone}},
        "status": {"addresses": [{"type": "InternalIP", "address": address}]}}))
}

fn not_ready(terminating: bool) -> Value {
    let metadata = match terminating {
        true => json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        false => json!({}),
    };
    let status = if terminating { "True" } else { "False" };
    json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": status}]}})
}

fn with(config: Config) -> Index {
    let mut index = Index::new(config).unwrap();
    for (name, zone, address) in [
        ("n1", "a", "192.0.2.1"),
        ("n2", "a", "192.0.2.2"),
        ("n3", "b", "192.0.2.3"),
    ] {
        index.apply(node(name, zone, address));
    }
    index
}

fn without_hosts() -> Index {
    with(Config::default())
}

fn with_hosts() -> Index {
    with(Config {
        hosts: Some(HostConfig::default()),
        namespace_cidrs: vec!["10.7.0.0/16".parse().expect("a network")],
        external_cidrs: vec!["198.51.100.0/24".parse().unwrap()],
        ..Config::default()
    })
}

/// Pods web-1 on n1 (10.128.0.1), web-2 on n2 (10.128.1.1), web-3 on n3 (10.128.2.1).
fn apply_pods(index: &mut Index) {
    for (name, node) in [("web-1", "n1"), ("web-2", "n2"), ("web-3", "n3")] {
        index.apply(pod(name, node, json!({})));
    }
    index.translate();
}

/// The load balancers of Services.
fn balancers(index: &Index) -> BTreeMap<String, LoadBalancer> {
    let is_of_service = |row: &LoadBalancer| row.external_ids.contains_key(keys::SERVICE);
    let rows = index.rows().values().filter_map(|row| match row {
        NbRow::LoadBalancer(row) if is_of_service(row) => Some((row.name.clone(), (**row).clone())),
        _ => None,
    });
    rows.collect()
}

/// `NAME VIP = ENDPOINTS` of every row.
fn vips(index: &Index) -> Vec<String> {
    balancers(index)
        .iter()
        .flat_map(|(name, row)| {
            let vips = row.vips.iter();
            vips.map(move |(vip, endpoints)| format!("{name} {vip} = {endpoints}"))
        })
        .collect()
}

fn group_id(name: &str) -> Uuid {
    RowId::<LoadBalancerGroup>::derived(name).uuid()
}

fn group(index: &Index, name: &str) -> Vec<String> {
    let NbRow::LoadBalancerGroup(row) = &index.rows()[&group_id(name)] else {
        unreachable!()
    };
    let names = row.load_balancer.iter();
    let mut names: Vec<String> = names
        .map(|row| index.rows()[row].name().to_owned())
        .collect();
    names.sort();
    // Only the groups of the cluster's router have the network row.
    let count = names.len();
    names.retain(|name| name != "_service-networks");
    assert_eq!(
        count - names.len(),
        usize::from(name.starts_with("cluster"))
    );
    names
}

fn messages(index: &Index) -> Vec<String> {
    index.diagnostics().map(|it| it.to_string()).collect()
}

#[track_caller]
fn check(index: &mut Index, service: Object, expected: &[&str]) {
    index.apply(service);
    index.translate();
    assert_eq!(messages(index), [""; 0]);
    assert_eq!(vips(index), expected);
}

/// Checks that the Service has these virtual addresses, and one problem.
#[track_caller]
fn check_refused(index: &mut Index, service: Object, expected: &[&str], message: &str) {
    index.apply(service);
    index.translate();
    assert_eq!(messages(index), [message]);
    assert_eq!(vips(index), expected);
}

#[test]
fn a_service_is_a_load_balancer_in_the_group_of_its_router() {
    let mut index = without_hosts();
    apply_pods(&mut index);
    check(
        &mut index,
        simple("web", json!({})),
        &["shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080,10.128.1.1:8080,10.128.2.1:8080"],
    );
    let row = &balancers(&index)["shop/web:tcp"];
    assert_eq!(
        row.uuid,
        RowId::<LoadBalancer>::derived("shop/web:tcp").uuid()
    );
    assert_eq!(row.protocol.as_deref(), Some("tcp"));
    let map = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect()
    };
    let hairpin = ("hairpin_snat_ip", "169.254.77.4 fd69:77::4");
    assert_eq!(row.options, map(&[("reject", "true"), hairpin]));
    let owner = [
        ("namespace", "shop"),
        ("service", "web"),
        ("weft-owner", "northd"),
    ];
    assert_eq!(row.external_ids, map(&owner));
    assert_eq!(group(&index, "cluster"), ["shop/web:tcp"]);
    let switches: Vec<_> = index
        .rows()
        .values()
        .filter_map(|row| match row {
            NbRow::LogicalSwitch(row) => Some((row.name.as_str(), row.load_balancer_group.clone())),
            _ => None,
        })
        .collect();
    assert_eq!(switches, [("shop", vec![group_id("cluster")])]);

    index.delete(&ObjectRef::service("shop", "web"));
    let gone = index.translate().changes;
    assert_eq!(gone.len(), 4, "both rows, group and switch: {gone:?}");
    assert_eq!(vips(&index), [""; 0]);
}

#[test]
fn ports_of_one_protocol_share_a_row_and_a_named_one_is_each_pods_own() {
    let mut index = without_hosts();
    apply_pods(&mut index);
    let sidecar = json!({"spec": {
        "containers": [],
        "initContainers": [{"name": "s", "restartPolicy": "Always",
            "ports": [{"name": "http", "containerPort": 9000}]}],
    }});
    index.apply(pod("web-4", "n1", sidecar));
    let ports = json!([
        {"name": "web", "port": 80, "targetPort": "http"},
        {"name": "admin", "port": 81},
        {"name": "dns", "port": 53, "protocol": "UDP", "targetPort": 5353},
        {"name": "sigtran", "port": 2905, "protocol": "SCTP"},
        {"name": "nobody", "port": 99, "targetPort": "none"},
    ]);
    check(
        &mut index,
        simple("web", json!({"ports": ports})),
        &[
            "shop/web:sctp 10.96.0.10:2905 = 10.128.0.1:2905,10.128.0.2:2905,10.128.1.1:2905,10.128.2.1:2905",
            "shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8000,10.128.0.2:9000,10.128.1.1:8000,10.128.2.1:8000",
            "shop/web:tcp 10.96.0.10:81 = 10.128.0.1:81,10.128.0.2:81,10.128.1.1:81,10.128.2.1:81",
            "shop/web:tcp 10.96.0.10:99 = ",
            "shop/web:udp 10.96.0.10:53 = 10.128.0.1:5353,10.128.0.2:5353,10.128.1.1:5353,10.128.2.1:5353",
        ],
    );
}

#[test]
fn headless_services_and_external_names_have_no_rows() {
    let mut index = without_hosts();
    apply_pods(&mut index);
    check(&mut index, simple("web", json!({"clusterIP": "None"})), &[]);
    let name = json!({"type": "ExternalName", "externalName": "example.org"});
    check(&mut index, simple("web", name), &[]);
    // A Service that becomes headless loses its rows.
    check(
        &mut index,
        simple("web", json!({"selector": {"app": "none"}})),
        &["shop/web:tcp 10.96.0.10:80 = "],
    );
    check(&mut index, simple("web", json!({"clusterIP": "None"})), &[]);
}

#[test]
fn services_that_another_program_serves_have_no_rows() {
    for label in ["headless", "service-proxy-name"] {
        let mut index = without_hosts();
        apply_pods(&mut index);
        let mut service = simple("web", json!({"selector": {"app": "none"}}));
        check(
            &mut index,
            service.clone(),
            &["shop/web:tcp 10.96.0.10:80 = "],
        );
        let Object::Service(labelled) = &mut service else {
            unreachable!()
        };
        let label = format!("service.kubernetes.io/{label}");
        labelled.metadata.labels = Some([(label, String::new())].into());
        check(&mut index, service, &[]);
    }
}

#[test]
fn both_families_have_their_own_endpoints() {
    let mut index = without_hosts();
    index.apply(pod("web-1", "n1", json!({})));
    check(
        &mut index,
        simple(
            "web",
            json!({"clusterIPs": ["10.96.0.10", "fd77:6566:7400:3::a"]}),
        ),
        &[
            "shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080",
            "shop/web:tcp [fd77:6566:7400:3::a]:80 = [fd77:6566:7400::a80:1]:8080",
        ],
    );
}

#[test]
fn node_ports_are_virtual_addresses_for_hosts_alone() {
    let mut index = with_hosts();
    index.apply(pod("web-1", "n1", json!({})));
    let ports = json!([{"port": 80, "targetPort": 8080, "nodePort": 30080}]);
    let dual = json!({"type": "NodePort", "ports": ports, "ipFamilyPolicy": "PreferDualStack"});
    check(
        &mut index,
        simple("web", dual),
        &[
            "shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080",
            "shop/web:tcp@hosts 169.254.77.2:30080 = 10.128.0.1:8080",
            "shop/web:tcp@hosts [fd69:77::2]:30080 = [fd77:6566:7400::a80:1]:8080",
        ],
    );
    assert_eq!(group(&index, "cluster"), ["shop/web:tcp"]);
    let both = ["shop/web:tcp", "shop/web:tcp@hosts"];
    assert_eq!(group(&index, "cluster_hosts"), both);
    let hosts = &balancers(&index)["shop/web:tcp@hosts"];
    assert!(!hosts.options.contains_key("skip_snat"));
    // Without hosts, no client can use node ports.
    let cluster = ["shop/web:tcp 10.96.0.10:80 = "];
    check_refused(
        &mut without_hosts(),
        simple("web", json!({"type": "NodePort"})),
        &cluster,
        "Service shop/web: spec.type: node ports are not served without hosts; enable them (weft run --hosts)",
    );
    let other = json!({"type": "NodePort", "externalIPs": ["198.51.100.7"]});
    let vips = [cluster[0], "shop/web:tcp 198.51.100.7:80 = "];
    check(&mut without_hosts(), simple("web", other), &vips);
}

#[test]
fn health_checks_report_which_nodes_have_endpoints() {
    let mut index = with_hosts();
    apply_pods(&mut index);
    let ports = json!([{"port": 80, "targetPort": 8080, "nodePort": 30080}]);
    let local = json!({"type": "LoadBalancer", "loadBalancerIP": "198.51.100.7", "ports": ports,
        "externalTrafficPolicy": "Local", "healthCheckNodePort": 31000});
    index.apply(simple("web", local));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    let rows = balancers(&index);
    let health = &rows["shop/web:tcp@health"];
    let answering = health.vips["169.254.77.2:31000"].split(',');
    let (placement, _) = Placement::of(&health.options);
    assert!(placement.is_local);
    assert_eq!(answering.clone().count(), placement.nodes.len());
    assert!(answering.clone().count() > 1);
    assert!(answering.clone().all(|it| it.ends_with(":10256")));
    assert!(!placement.nodes.contains_key("n4"), "n4 has no endpoint");
    assert_eq!(group(&index, "cluster_hosts").len(), 3);

    // Only a ready pod on the host's network switches its node to count addresses.
    for (is_on_host, ready, endpoint) in [
        (false, "True", "192.0.2.1"),
        (true, "False", "192.0.2.1"),
        (true, "True", "169.254.78.1"),
    ] {
        let responder = json!({"spec": {"hostNetwork": is_on_host},
            "metadata": {"labels": {}, "annotations": {"weft.dev/health-checks": "true"}},
            "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        index.apply(pod("health", "n1", responder));
        index.translate();
        let options = &balancers(&index)["shop/web:tcp@health"].options;
        assert_eq!(options["weft-node:n1"], endpoint);
    }
    index.delete(&ObjectRef::pod("shop", "health"));
    index.translate();
    assert_eq!(balancers(&index), rows);
    assert!(index.rows().values().all(|it| it.name() != "_node-health"));
}

#[test]
fn with_a_local_policy_hosts_use_the_nodes_own_endpoints_and_pods_use_all() {
    let mut index = with_hosts();
    apply_pods(&mut index);
    let ports = json!([{"port": 80, "targetPort": 8080, "nodePort": 30080}]);
    let local = json!({"type": "NodePort", "ports": ports, "externalIPs": ["198.51.100.7"],
        "externalTrafficPolicy": "Local"});
    let all = "10.128.0.1:8080,10.128.1.1:8080,10.128.2.1:8080";
    check(
        &mut index,
        simple("web", local),
        &[
            &format!("shop/web:tcp 10.96.0.10:80 = {all}"),
            &format!("shop/web:tcp@hosts 169.254.77.2:30080 = {all}"),
            &format!("shop/web:tcp@hosts 198.51.100.7:80 = {all}"),
            &format!("shop/web:tcp@pods 198.51.100.7:80 = {all}"),
        ],
    );
    assert_eq!(
        group(&index, "cluster"),
        ["shop/web:tcp", "shop/web:tcp@pods"]
    );
    let of_hosts = ["shop/web:tcp", "shop/web:tcp@hosts"];
    assert_eq!(group(&index, "cluster_hosts"), of_hosts);
    let rows = balancers(&index);
    let hosts = &rows["shop/web:tcp@hosts"].options;
    assert_eq!(hosts["skip_snat"], "true");
    let (placement, _) = Placement::of(hosts);
    let endpoints: Vec<IpAddr> = ["10.128.0.1", "10.128.1.1"]
        .map(|it| it.parse().unwrap())
        .into();
    let chosen = |node| placement.choose(node, None, &endpoints, |address| *address);
    assert_eq!(chosen("n2"), [endpoints[1]]);
    assert_eq!(chosen("n4"), [] as [IpAddr; 0]);
    // The hosts themselves are not outside.
    assert!(
        placement
            .insiders
            .contains(&"100.64.0.0/16".parse().unwrap())
    );
    for row in ["shop/web:tcp", "shop/web:tcp@pods"] {
        assert!(Placement::of(&rows[row].options).0.is_everywhere(), "{row}");
    }
}

#[test]
fn with_a_local_policy_what_is_ending_is_for_those_outside_where_a_node_has_no_other() {
    let mut index = with_hosts();
    index.apply(simple(
        "web",
        json!({"type": "NodePort", "externalTrafficPolicy": "Local"}),
    ));
    let endpoint = |address: &str, node: &str, ready: bool| {
        json!({"addresses": [address], "nodeName": node,
            "conditions": {"ready": ready, "serving": true, "terminating": !ready}})
    };
    index.apply(object(json!({"kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"namespace": "shop", "name": "web-x", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
        "endpoints": [endpoint("10.128.0.1", "n1", true), endpoint("10.128.1.1", "n2", false)]})));
    index.translate();
    let rows = balancers(&index);
    let (placement, _) = Placement::of(&rows["shop/web:tcp@hosts"].options);
    let ending: IpAddr = "10.128.1.1".parse().unwrap();
    assert_eq!(placement.leaving, [ending].into());
    assert_eq!(placement.nodes["n2"], [ending].into());
}

#[test]
fn an_internal_policy_is_about_cluster_addresses_alone() {
    let mut index = with_hosts();
    index.apply(pod("web-1", "n1", json!({})));
    let local = json!({"internalTrafficPolicy": "Local", "externalIPs": ["198.51.100.7"]});
    check(
        &mut index,
        simple("web", local),
        &[
            "shop/web:tcp 198.51.100.7:80 = 10.128.0.1:8080",
            "shop/web:tcp@local 10.96.0.10:80 = 10.128.0.1:8080",
        ],
    );
    let local = &balancers(&index)["shop/web:tcp@local"].options;
    assert_eq!(local["weft-node:n1"], "10.128.0.1");
    assert!(local.contains_key("weft-local") && !local.contains_key("skip_snat"));
}

#[test]
fn a_service_has_the_addresses_of_its_status_and_those_that_it_names_or_else_one_of_the_pool() {
    let mut index = with(Config {
        load_balancer_pool: vec!["203.0.113.0/28".parse().unwrap()],
        ..Config::default()
    });
    let base = json!({"kind": "Service", "apiVersion": "v1",
        "metadata": {"namespace": "shop", "name": "web"},
        "spec": {"type": "LoadBalancer", "clusterIP": "10.96.0.10", "ports": [{"port": 80}]}});
    let mut steps = Vec::new();
    steps.push((base.clone(), vec![]));
    let mut next = base;
    next["status"] = json!({"loadBalancer": {"ingress": [
        {"ip": "198.51.100.3"}, {"ip": "198.51.100.9", "ipMode": "Proxy"}]}});
    let given = "198.51.100.3:80";
    steps.push((next.clone(), vec![given]));
    next["spec"]["loadBalancerIP"] = json!("198.51.100.2");
    steps.push((next.clone(), vec!["198.51.100.2:80", given]));
    next["metadata"]["annotations"] = json!({"weft.dev/load-balancer-ip": "198.51.100.1"});
    steps.push((next.clone(), vec!["198.51.100.1:80", given]));
    for (service, expected) in steps {
        index.apply(object(service));
        index.translate();
        assert_eq!(messages(&index), [""; 0]);
        let row = &balancers(&index)["shop/web:tcp"];
        let external: Vec<&String> = row
            .vips
            .keys()
            .filter(|vip| *vip != "10.96.0.10:80")
            .collect();
        match expected.is_empty() {
            false => assert_eq!(external, expected),
            true => assert!(external[0].starts_with("203.0.113."), "{external:?}"),
        }
    }
    // Another load balancer serves this class. It has not assigned an address yet, and needs node
    // ports.
    next["metadata"]["annotations"] = json!(null);
    next["spec"]["loadBalancerIP"] = json!(null);
    next["spec"]["loadBalancerClass"] = json!("example.org/x");
    next["status"] = json!({});
    check_refused(
        &mut index,
        object(next),
        &["shop/web:tcp 10.96.0.10:80 = "],
        "Service shop/web: spec.type: node ports are not served without hosts; enable them (weft run --hosts)",
    );
}

#[test]
fn a_client_keeps_its_endpoint_for_as_long_as_it_says() {
    let mut index = without_hosts();
    let affinity = json!({"sessionAffinity": "ClientIP"});
    check(
        &mut index,
        simple("web", affinity.clone()),
        &["shop/web:tcp 10.96.0.10:80 = "],
    );
    let timeout =
        |index: &Index| balancers(index)["shop/web:tcp"].options["affinity_timeout"].clone();
    assert_eq!(timeout(&index), "10800");
    let mut long = affinity;
    long["sessionAffinityConfig"] = json!({"clientIP": {"timeoutSeconds": 86400}});
    check_refused(
        &mut index,
        simple("web", long),
        &["shop/web:tcp 10.96.0.10:80 = "],
        "Service shop/web: spec.sessionAffinityConfig.clientIP.timeoutSeconds: 86400: a client keeps its endpoint for at most 65535 seconds, so this value is used",
    );
    assert_eq!(timeout(&index), "65535");
}

#[test]
fn endpoints_that_end_serve_until_another_is_ready() {
    let mut index = without_hosts();
    index.apply(pod("web-1", "n1", not_ready(true)));
    index.apply(pod("web-2", "n2", not_ready(false)));
    check(
        &mut index,
        simple("web", json!({})),
        &["shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080"],
    );
    check(
        &mut index,
        pod("web-2", "n2", json!({})),
        &["shop/web:tcp 10.96.0.10:80 = 10.128.1.1:8080"],
    );
    // On its own node it serves on.
    check(
        &mut index,
        simple("web", json!({"internalTrafficPolicy": "Local"})),
        &["shop/web:tcp@local 10.96.0.10:80 = 10.128.0.1:8080,10.128.1.1:8080"],
    );
    check(
        &mut index,
        simple("web", json!({"publishNotReadyAddresses": true})),
        &["shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080,10.128.1.1:8080"],
    );
    check(
        &mut index,
        pod("web-2", "n2", json!({"status": {"phase": "Failed"}})),
        &["shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080"],
    );
}

#[test]
fn a_pod_on_the_hosts_network_is_an_endpoint_at_its_nodes_address() {
    let mut index = with_hosts();
    index.apply(pod("web-1", "n1", json!({"spec": {"hostNetwork": true}})));
    index.apply(pod("web-2", "n2", json!({})));
    check(
        &mut index,
        simple("web", json!({"internalTrafficPolicy": "Local"})),
        &["shop/web:tcp@local 10.96.0.10:80 = 10.128.0.1:8080,192.0.2.1:8080"],
    );
    let options = &balancers(&index)["shop/web:tcp@local"].options;
    assert_eq!(options["weft-node:n1"], "192.0.2.1");
    // The node moves.
    check(
        &mut index,
        node("n1", "a", "192.0.2.9"),
        &["shop/web:tcp@local 10.96.0.10:80 = 10.128.0.1:8080,192.0.2.9:8080"],
    );
    // A reset removes all objects that it does not contain.
    index.reset(vec![node("n1", "a", "192.0.2.9")], Vec::new());
    index.translate();
    assert_eq!(vips(&index), [""; 0]);
    index.apply(simple("web", json!({})));
    index.translate();
    assert_eq!(vips(&index), ["shop/web:tcp 10.96.0.10:80 = "]);
}

fn slice(name: &str, family: &str, endpoints: Value) -> Object {
    object(
        json!({"kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
        "metadata": {"namespace": "shop", "name": name,
            "labels": {"kubernetes.io/service-name": "db"}},
        "addressType": family,
        "ports": [{"name": "", "port": 5432, "protocol": "TCP"}],
        "endpoints": endpoints}),
    )
}

fn db(more: Value) -> Object {
    let mut spec = json!({"clusterIP": "10.96.0.20", "ports": [{"port": 5432}]});
    merge(&mut spec, more);
    service("db", spec)
}

#[test]
fn slices_say_which_endpoints_a_service_without_selector_has() {
    let mut index = with_hosts();
    let endpoints = json!([
        {"addresses": ["192.0.2.200"], "nodeName": "n1"},
        {"addresses": ["192.0.2.201"], "conditions": {"ready": false}},
        {"addresses": ["192.0.2.202"], "conditions": {"ready": false, "serving": true, "terminating": true}},
    ]);
    index.apply(slice("db-1", "IPv4", endpoints));
    check(
        &mut index,
        db(json!({})),
        &["shop/db:tcp 10.96.0.20:5432 = 192.0.2.200:5432"],
    );
    // The same endpoint in two slices is one.
    let more = json!([{"addresses": ["192.0.2.200"]}, {"addresses": ["192.0.2.203"]}]);
    check(
        &mut index,
        slice("db-2", "IPv4", more),
        &["shop/db:tcp 10.96.0.20:5432 = 192.0.2.200:5432,192.0.2.203:5432"],
    );
    index.delete(&ObjectRef::endpoint_slice("shop", "db-2"));
    index.delete(&ObjectRef::endpoint_slice("shop", "db-1"));
    index.translate();
    assert_eq!(vips(&index), ["shop/db:tcp 10.96.0.20:5432 = "]);
}

#[test]
fn hints_count_when_every_ready_endpoint_has_one() {
    let mut index = with_hosts();
    let hint = |address: &str, zone: &str| json!({"addresses": [address], "hints": {"forZones": [{"name": zone}]}});
    index.apply(slice(
        "db-1",
        "IPv4",
        json!([hint("192.0.2.7", "a"), hint("192.0.2.8", "b")]),
    ));
    let vips = ["shop/db:tcp 10.96.0.20:5432 = 192.0.2.7:5432,192.0.2.8:5432"];
    check(&mut index, db(json!({})), &vips);
    let options = |index: &Index| balancers(index)["shop/db:tcp"].options.clone();
    assert_eq!(options(&index)["weft-zone:a"], "192.0.2.7");
    assert_eq!(options(&index)["weft-zone:b"], "192.0.2.8");
    let one_without = json!([hint("192.0.2.7", "a"), {"addresses": ["192.0.2.8"]}]);
    check(&mut index, slice("db-1", "IPv4", one_without), &vips);
    assert!(Placement::of(&options(&index)).0.is_everywhere());
}

#[test]
fn traffic_distribution_prefers_the_zone_or_the_node() {
    let mut index = with_hosts();
    apply_pods(&mut index);
    let all = ["shop/web:tcp 10.96.0.10:80 = 10.128.0.1:8080,10.128.1.1:8080,10.128.2.1:8080"];
    check(
        &mut index,
        simple("web", json!({"trafficDistribution": "PreferClose"})),
        &all,
    );
    let options = |index: &Index| balancers(index)["shop/web:tcp"].options.clone();
    assert_eq!(options(&index)["weft-zone:a"], "10.128.0.1 10.128.1.1");
    assert_eq!(options(&index)["weft-zone:b"], "10.128.2.1");
    check(
        &mut index,
        simple("web", json!({"trafficDistribution": "PreferSameNode"})),
        &all,
    );
    assert_eq!(options(&index)["weft-node:n2"], "10.128.1.1");
    assert!(!options(&index).contains_key("weft-local"));
    // The node moves to another zone.
    check(&mut index, node("n2", "b", "192.0.2.2"), &all);
    assert_eq!(options(&index)["weft-zone:b"], "10.128.1.1 10.128.2.1");
}

#[test]
fn a_tenants_service_is_in_its_own_group_and_has_no_node_ports() {
    let mut index = with_hosts();
    index.apply(object(json!({"kind": "Namespace", "apiVersion": "v1",
        "metadata": {"name": "shop", "annotations":
            {"weft.dev/router": "red", "weft.dev/subnets": "10.0.0.0/24"}}})));
    index.apply(pod("web-1", "n1", json!({})));
    check_refused(
        &mut index,
        simple("web", json!({"type": "NodePort"})),
        &["shop/web:tcp 10.96.0.10:80 = 10.0.0.2:8080"],
        "Service shop/web: spec.type: node ports are not served: namespace shop is on router red, which no host is on",
    );
    assert_eq!(group(&index, "red"), ["shop/web:tcp"]);
    assert!(!index.rows().contains_key(&group_id("cluster")));
    // A tenant has no route to addresses outside the cluster.
    let outside = json!([{"addresses": ["192.0.2.7"]}, {"addresses": ["192.0.2.8"]}]);
    index.delete(&ObjectRef::service("shop", "web"));
    index.apply(slice("db-1", "IPv4", outside));
    check_refused(
        &mut index,
        db(json!({})),
        &["shop/db:tcp 10.96.0.20:5432 = "],
        "Service shop/db: spec.selector: endpoint 192.0.2.7 and 1 more: not in any network that router red reaches; left out",
    );
    // Back on the cluster's router the rows move.
    index.delete(&ObjectRef::namespace("shop"));
    index.translate();
    assert_eq!(group(&index, "cluster"), ["shop/db:tcp"]);
    assert!(!index.rows().contains_key(&group_id("red")));
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn a_port_of_a_hand_written_slice_that_fits_no_port_of_the_service_is_reported() {
    for (name, protocol, writer, count) in [
        ("", "TCP", "", 0),
        ("sql", "TCP", "", 1),
        ("", "UDP", "", 1),
        ("sql", "TCP", "endpointslice-controller.k8s.io", 0),
    ] {
        let mut index = with_hosts();
        index.apply(simple("db", json!({})));
        let labels = json!({"kubernetes.io/service-name": "db", "endpointslice.kubernetes.io/managed-by": writer});
        index.apply(object(
            json!({"kind": "EndpointSlice", "addressType": "IPv4", "endpoints": [],
            "metadata": {"namespace": "shop", "name": "db-1", "labels": labels},
            "ports": [{"name": name, "protocol": protocol, "port": 5432}]}),
        ));
        index.translate();
        let found = messages(&index);
        let expected = format!("db-1: ports: the name \"{name}\" fits no {protocol} port");
        assert_eq!(found.len(), count, "{found:?}");
        assert!(found.iter().all(|it| it.contains(&expected)), "{found:?}");
    }
}

#[test]
fn an_endpoint_has_only_its_first_address_and_serves_unless_its_slice_says_no() {
    let mut index = with_hosts();
    index.apply(object(json!({"kind": "EndpointSlice", "addressType": "IPv4", "ports": [{"port": 80}],
        "metadata": {"namespace": "shop", "name": "a", "labels": {"kubernetes.io/service-name": "web"}},
        "endpoints": [{"addresses": ["192.0.2.8", "192.0.2.9"],
            "conditions": {"ready": false, "terminating": true}}]})));
    let expected = ["shop/web:tcp 10.96.0.10:80 = 192.0.2.8:80"];
    check(&mut index, simple("web", json!({})), &expected);
}

#[test]
fn a_setting_names_the_service_of_the_dns() {
    let features = weft_schema::internal::settings::Features {
        dns_service: ("shop".to_owned(), "names".to_owned()),
        ..Default::default()
    };
    let mut index = Index::with(Config::default(), features, Vec::new()).unwrap();
    index.apply(simple("names", json!({})));
    index.translate();
    assert_eq!(index.services.dns(), [IpAddr::from([10, 96, 0, 10])]);
}
