//! Tenants where hosts take part: pods have an interface on both networks, and Services are on the
//! tenant's.

use super::*;

fn port(index: &Index, name: &str) -> Option<Arc<weft_schema::nb::LogicalSwitchPort>> {
    let mut rows = index.rows().values();
    rows.find_map(|row| match row {
        NbRow::LogicalSwitchPort(row) if row.name == name => Some(Arc::clone(row)),
        _ => None,
    })
}

fn namespace(annotations: Value) -> Object {
    object(json!({"kind": "Namespace", "metadata": {"name": "shop", "annotations": annotations}}))
}

/// The EndpointSlice that Kubernetes makes of `web-1`, with its address on the cluster's network.
fn slice(address: &str) -> Object {
    object(json!({"kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"namespace": "shop", "name": "web-x", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
        "endpoints": [{"addresses": [address], "nodeName": "n1",
            "targetRef": {"kind": "Pod", "namespace": "shop", "name": "web-1"}}]}))
}

#[test]
fn a_tenants_pod_has_the_host_and_dns_on_its_first_interface_and_all_else_on_the_next() {
    let mut index = with(Config {
        hosts: Some(HostConfig::default()),
        derive_endpoints: false,
        ..Config::default()
    });
    index.apply(namespace(
        json!({"weft.dev/router": "red", "weft.dev/subnets": "10.9.0.0/24"}),
    ));
    let wishes = json!({"metadata": {"annotations": {"weft.dev/addresses": "10.9.0.7"}}});
    index.apply(pod("web-1", "n1", wishes));
    index.translate();
    let first = port(&index, "shop_web-1").expect("eth0");
    let host = port(&index, "_join_n1").expect("the host's port");
    assert_eq!(
        first.options[keys::PEERS],
        host.external_ids[keys::ADDRESSES]
    );
    assert_eq!(
        first.external_ids[keys::SECONDARY],
        "tenant0=shop_web-1_tenant0"
    );
    let own = port(&index, "shop_web-1_tenant0").expect("the tenant's");
    assert_eq!(own.external_ids[keys::ADDRESSES], "10.9.0.7/24");
    assert!(!own.options.contains_key(keys::PEERS));

    // The cluster's DNS comes later, and so does a Service of the tenant's.
    let dns = json!({"kind": "Service", "metadata": {"namespace": "kube-system", "name": "kube-dns"},
        "spec": {"clusterIP": "10.96.0.10", "ports": [{"port": 53, "protocol": "UDP"}]}});
    index.apply(object(dns));
    index.apply(simple("web", json!({"clusterIP": "10.96.0.11"})));
    let known = first.external_ids[keys::ADDRESSES].split('/').next();
    index.apply(slice(known.expect("an address")));
    index.translate();
    let first = port(&index, "shop_web-1").expect("eth0");
    let peers = &first.options[keys::PEERS];
    assert!(
        peers.split(' ').any(|peer| peer == "10.96.0.10/32"),
        "{peers}"
    );
    let vips = |index: &Index| balancers(index)["shop/web:tcp"].vips.clone();
    assert_eq!(vips(&index)["10.96.0.11:80"], "10.9.0.7:8080");
    assert_eq!(messages(&index), [""; 0]);

    // The namespace is no tenant any more, and the address that its pod asks for does not exist.
    index.apply(namespace(json!({})));
    index.translate();
    assert_eq!(messages(&index).len(), 1, "{:?}", messages(&index));
    index.apply(pod("web-1", "n1", json!({})));
    index.translate();
    assert_eq!(port(&index, "shop_web-1_tenant0"), None);
    let first = port(&index, "shop_web-1").expect("eth0");
    assert!(!first.options.contains_key(keys::PEERS));
    let known = known.expect("an address");
    assert_eq!(vips(&index)["10.96.0.11:80"], format!("{known}:8080"));
    index.delete(&ObjectRef::pod("shop", "web-1"));
    index.delete(&ObjectRef::namespace("shop"));
    index.translate();
    let left = index
        .rows()
        .values()
        .filter(|row| row.name().contains("shop_"));
    assert_eq!(left.count(), 0);
}

#[test]
fn pods_of_a_tenant_with_invalid_annotations_keep_their_addresses() {
    let mut index = with(Config {
        hosts: Some(HostConfig::default()),
        records: Records::Annotations,
        ..Config::default()
    });
    let asks =
        |subnets: &str| namespace(json!({"weft.dev/router": "red", "weft.dev/subnets": subnets}));
    index.apply(asks("10.9.0.0/24"));
    index.apply(pod("web-1", "n1", json!({})));
    for note in index.translate().notes {
        index.noted(&note);
    }
    index.translate();
    let own = |index: &Index| port(index, "shop_web-1_tenant0").map(|port| port.addresses.clone());
    let first = |index: &Index| port(index, "shop_web-1").map(|port| port.addresses.clone());
    let before = (own(&index), first(&index));
    assert!(before.0.is_some() && before.1.is_some(), "{before:?}");
    for (wrong, why) in [
        ("10.9.0.0/33", "is not a CIDR"),
        (
            "10.128.0.0/24",
            "takes effect once the namespace has no pods",
        ),
        ("10.9.0.0/24", ""),
    ] {
        index.apply(asks(wrong));
        index.translate();
        let told = messages(&index);
        let is_told = told.iter().any(|it| it.contains(why));
        assert_eq!(is_told, !why.is_empty(), "{told:?}");
        assert_eq!((own(&index), first(&index)), before, "{wrong}");
    }
    // No pod has the network any more.
    index.apply(asks("10.128.0.0/24"));
    index.delete(&ObjectRef::pod("shop", "web-1"));
    index.translate();
    let told = messages(&index);
    let is_told = |it: &String| it.contains("overlaps the cluster CIDR");
    assert!(told.iter().any(is_told), "{told:?}");
}

#[test]
fn tenants_without_subnets_have_no_address_that_the_clusters_pods_have() {
    for (cluster, part) in [("10.128.0.0/14", "10.252."), ("10.240.0.0/12", "10.236.")] {
        let mut index = with(Config {
            cluster_cidrs: vec![cluster.parse().expect("a network")],
            hosts: Some(HostConfig::default()),
            ..Config::default()
        });
        index.apply(namespace(json!({"weft.dev/router": "red"})));
        index.apply(pod("web-1", "n1", json!({})));
        index.translate();
        let own = port(&index, "shop_web-1_tenant0").expect("the tenant's");
        assert!(
            own.external_ids[keys::ADDRESSES].starts_with(part),
            "{own:?}"
        );
    }
}

#[test]
fn a_pod_that_is_known_before_its_namespace_waits_for_it() {
    let mut index = with(Config {
        hosts: Some(HostConfig::default()),
        records: Records::Annotations,
        ..Config::default()
    });
    index.apply(pod("web-1", "n1", json!({})));
    assert_eq!(index.translate().notes.len(), 3, "of the hosts alone");
    index.apply(namespace(json!({"weft.dev/router": "red"})));
    let notes = index.translate().notes;
    let keys: Vec<&str> = notes.iter().map(|note| &*note.key).collect();
    assert_eq!(keys, ["weft.dev/allocation", "weft.dev/allocation.tenant0"]);
}

#[test]
fn a_tenants_router_has_a_route_to_the_shown_address_of_a_pod_while_it_exists() {
    let mut index = with_hosts();
    index.apply(namespace(
        json!({"weft.dev/router": "red", "weft.dev/subnets": "10.9.0.0/24"}),
    ));
    index.translate();
    let before = index.rows().clone();
    index.apply(pod("web-1", "n1", json!({})));
    index.translate();
    let listed = index.rows().values().find_map(|row| match row {
        NbRow::LogicalRouter(row) if row.name == "red" => Some(&row.static_routes),
        _ => None,
    });
    let routes = listed.unwrap().iter().map(|it| match &index.rows()[it] {
        NbRow::LogicalRouterStaticRoute(it) => format!("{} {}", it.ip_prefix, it.nexthop),
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(routes), ["10.128.0.1/32 10.9.0.2"]);
    index.delete(&ObjectRef::pod("shop", "web-1"));
    index.translate();
    assert_eq!(*index.rows(), before);
}

#[test]
fn a_missing_dns_service_is_reported_while_a_tenant_has_pods() {
    let system = |namespace: &str, name: &str| {
        object(
            json!({"kind": "Service", "metadata": {"namespace": namespace, "name": name},
            "spec": {"ports": [{"port": 53}]}}),
        )
    };
    let mut index = with_hosts();
    index.apply(namespace(json!({"weft.dev/router": "red"})));
    for (object, expected) in [
        (system("default", "kubernetes"), 0),
        (pod("web-1", "n1", json!({})), 1),
        (system("kube-system", "coredns"), 1),
        (system("kube-system", "kube-dns"), 0),
    ] {
        index.apply(object);
        index.translate();
        let all = messages(&index);
        let reports = all.iter().filter(|it| it.contains("dnsService"));
        assert_eq!(reports.count(), expected, "{all:?}");
    }
}
