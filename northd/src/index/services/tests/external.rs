//! Addresses from outside the cluster: which ones a Service can have, and how they appear in its
//! status.

mod announce;
mod bgp;
mod kept;
mod pools;
mod source_ranges;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use weft_schema::internal::kinds::KindId;
use weft_schema::internal::settings::{Features, Setting, Values};

use super::*;
use crate::index::{Note, Resource};

const POOL: &str = "203.0.113.0/28";
const EXTERNAL: &str = "198.51.100.0/24";

/// A cluster with an API server, hosts, and these networks for external addresses.
fn cluster(pools: &[&str], external: &[&str]) -> Index {
    let networks = |texts: &[&str]| {
        let texts = texts.iter();
        texts.map(|it| it.parse().expect("a network")).collect()
    };
    with(Config {
        hosts: Some(HostConfig::default()),
        load_balancer_pool: networks(pools),
        external_cidrs: networks(external),
        service_cidrs: Vec::new(),
        records: Records::Annotations,
        ..Config::default()
    })
}

/// Like [`cluster`], as a new cluster with this value of `loadBalancerPools`. It announces
/// addresses.
fn announcing(pools: &str) -> Index {
    let mut values = Values {
        features: Features::of_new_cluster(),
        ..Values::default()
    };
    let setting = Setting::find("loadBalancerPools").unwrap();
    setting.read(&mut values, pools).unwrap();
    let config = Config {
        hosts: Some(HostConfig::default()),
        load_balancer_pool: values.load_balancer_pools,
        external_cidrs: vec![EXTERNAL.parse().unwrap()],
        service_cidrs: Vec::new(),
        reserved_cidrs: vec!["10.96.0.0/16".parse().unwrap()],
        records: Records::Annotations,
        ..Config::default()
    };
    let mut index = Index::with(config, values.features, Vec::new()).unwrap();
    for number in 1..=3 {
        index.apply(node(
            &format!("n{number}"),
            "a",
            &format!("192.0.2.{number}"),
        ));
    }
    index
}

/// An object of MetalLB's in its namespace, unless `metadata` names another.
fn metallb(kind: &str, metadata: Value, spec: Value) -> Resource {
    let mut all = json!({"namespace": "metallb-system"});
    merge(&mut all, metadata);
    let metadata = serde_json::from_value(all).unwrap();
    let Some(KindId::Custom(kind)) = KindId::named(kind) else {
        panic!("{kind} is no custom resource");
    };
    Resource::custom(kind, metadata, spec)
}

fn pool(name: &str, spec: Value) -> Resource {
    metallb("IPAddressPool", json!({"name": name}), spec)
}

fn advertisement(name: &str, spec: Value) -> Resource {
    metallb("L2Advertisement", json!({"name": name}), spec)
}

/// A Service `shop/NAME` of type `LoadBalancer`, created in this year.
fn balancer(name: &str, year: u32, more: Value) -> Value {
    let mut spec = json!({"type": "LoadBalancer", "clusterIP": format!("10.96.0.{}", year - 2000),
        "ports": [{"port": 80}]});
    merge(&mut spec, more);
    json!({"kind": "Service", "apiVersion": "v1", "spec": spec, "metadata": {"namespace": "shop",
        "name": name, "uid": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z")}})
}

fn annotated(mut service: Value, addresses: &str) -> Value {
    service["metadata"]["annotations"] = json!({"weft.dev/load-balancer-ip": addresses});
    service
}

fn with_entries(mut service: Value, entries: Value) -> Value {
    service["status"]["loadBalancer"]["ingress"] = entries;
    service
}

/// Applies a Service, and writes its status as weft does, until nothing is left to write.
#[track_caller]
fn settle(index: &mut Index, service: &mut Value) {
    settle_at(0, index, service);
}

/// Like [`settle`], at a time in seconds.
#[track_caller]
fn settle_at(second: i64, index: &mut Index, service: &mut Value) {
    for _ in 0..3 {
        index.apply(object(service.clone()));
        let notes = index.translate().notes.into_iter();
        let notes: Vec<Note> = notes.filter(|note| note.key == INGRESS).collect();
        let [note] = notes.as_slice() else {
            assert_eq!(notes, []);
            return;
        };
        index.noted(note);
        let read: core::Service = serde_json::from_value(service.clone()).unwrap();
        let now = Time(Timestamp::from_second(second).unwrap());
        let status = status_with(&read, &ingress::read(&note.value), now);
        service["status"] = serde_json::to_value(status).unwrap();
    }
    panic!("the status never settles: {service}");
}

/// Addresses with port 80 that a Service is served at, without its cluster address.
fn served(index: &Index, name: &str) -> Vec<String> {
    let all = vips(index).into_iter();
    let own = all.filter_map(|vip| {
        let vip = vip.strip_prefix(&format!("shop/{name}:tcp "))?.to_owned();
        Some(vip.split(":80 ").next()?.to_owned())
    });
    own.filter(|address| !address.starts_with("10.96.0."))
        .collect()
}

/// The entries in a status: address, or host name.
fn shown(service: &Value) -> Vec<&str> {
    let entries = service["status"]["loadBalancer"]["ingress"].as_array();
    let entries = entries.into_iter().flatten();
    let shown = entries.filter_map(|it| it["ip"].as_str().or(it["hostname"].as_str()));
    shown.collect()
}

#[test]
fn a_service_can_only_name_addresses_that_are_set_aside_for_services() {
    // An address on the internet, a cluster address that no Service has yet, and a node's own.
    for address in ["203.0.113.200", "10.97.0.10", "192.0.2.1"] {
        let service = balancer("web", 2010, json!({"allocateLoadBalancerNodePorts": false}));
        let mut by_field = service.clone();
        by_field["spec"]["loadBalancerIP"] = json!(address);
        let mut external = service.clone();
        external["spec"]["type"] = json!("ClusterIP");
        external["spec"]["externalIPs"] = json!([address]);
        for (service, field) in [
            (by_field, "spec.loadBalancerIP"),
            (
                annotated(service, address),
                "metadata.annotations[weft.dev/load-balancer-ip]",
            ),
            (external, "spec.externalIPs[0]"),
        ] {
            let mut index = cluster(&[POOL], &[EXTERNAL]);
            check_refused(
                &mut index,
                object(service),
                &["shop/web:tcp 10.96.0.10:80 = "],
                &format!(
                    "Service shop/web: {field}: {address} is refused: Services can only name addresses of loadBalancerPools and externalCIDRs; to allow it, add its network to externalCIDRs (--external-cidr), unless nodes have addresses there"
                ),
            );
        }
    }
    for address in ["203.0.113.7", "198.51.100.7"] {
        let mut index = cluster(&[POOL], &[EXTERNAL]);
        let named = balancer("web", 2010, json!({"loadBalancerIP": address}));
        index.apply(object(named));
        index.translate();
        assert_eq!(messages(&index), [""; 0]);
        assert_eq!(served(&index, "web"), [address]);
    }
}

#[test]
fn an_address_for_cluster_addresses_is_refused_even_in_an_external_network() {
    let mut index = with(Config {
        hosts: Some(HostConfig::default()),
        external_cidrs: vec!["10.97.0.0/16".parse().unwrap()],
        reserved_cidrs: ["10.96.0.0/16", "10.97.0.0/16"]
            .map(|it| it.parse().unwrap())
            .into(),
        service_cidrs: Vec::new(),
        ..Config::default()
    });
    check_refused(
        &mut index,
        simple("web", json!({"externalIPs": ["10.97.0.10"]})),
        &["shop/web:tcp 10.96.0.10:80 = "],
        "Service shop/web: spec.externalIPs[0]: 10.97.0.10 is refused: it is in 10.97.0.0/16, which is for cluster addresses; choose one of loadBalancerPools or externalCIDRs",
    );
}

#[test]
fn a_cluster_address_wins_against_an_older_service_that_claims_it_in_any_order() {
    let address = "198.51.100.10";
    // The claimant uses another port too: all ports belong to the cluster address.
    let ports = json!([{"port": 80}, {"port": 81}]);
    let claims = json!({"type": "ClusterIP", "externalIPs": [address], "ports": ports});
    let mut given = balancer("given", 2011, json!({"type": "ClusterIP"}));
    given["spec"]["clusterIP"] = json!(address);
    let status = json!([{"ip": address}]);
    for claimant in [
        balancer("old", 2001, claims),
        annotated(balancer("old", 2001, json!({})), address),
        with_entries(balancer("old", 2001, json!({})), status),
    ] {
        for order in [[&claimant, &given], [&given, &claimant]] {
            let mut index = cluster(&[], &[EXTERNAL]);
            for service in order {
                index.apply(object(service.clone()));
                index.translate();
            }
            let of_address = vips(&index).into_iter();
            let of_address: Vec<String> = of_address.filter(|it| it.contains(address)).collect();
            assert_eq!(
                of_address,
                [format!("shop/given:tcp {address}:80 = ")],
                "{order:?}"
            );
            let [told] = messages(&index).try_into().expect("one message");
            let why =
                format!("{address} is the cluster address of Service shop/given; choose another");
            assert!(
                told.starts_with("Service shop/old: ") && told.ends_with(&why),
                "{told}"
            );
            // Once the cluster address is gone, the other Service has it.
            index.delete(&ObjectRef::service("shop", "given"));
            index.translate();
            assert!(served(&index, "old").contains(&address.to_owned()));
        }
    }
}

#[test]
fn an_address_in_the_status_of_a_service_cannot_be_taken_by_an_older_one() {
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let mut allocated = balancer("allocated", 2012, json!({}));
    settle(&mut index, &mut allocated);
    let own = served(&index, "allocated");
    let from_another = json!([{"ip": "198.51.100.7"}]);
    let mut given = with_entries(balancer("given", 2013, json!({})), from_another);
    settle(&mut index, &mut given);
    let wanted = json!({"externalIPs": [own[0], "198.51.100.7"], "type": "ClusterIP"});
    index.apply(object(balancer("old", 2001, wanted)));
    index.translate();
    assert_eq!(messages(&index).len(), 2, "{:?}", messages(&index));
    assert_eq!(served(&index, "allocated"), own);
    assert_eq!(served(&index, "given"), ["198.51.100.7"]);
    assert_eq!(served(&index, "old"), [""; 0]);
}

#[test]
fn a_named_address_that_a_service_has_cannot_be_taken_by_an_older_one() {
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let mut web = annotated(balancer("web", 2012, json!({})), "198.51.100.7");
    settle(&mut index, &mut web);
    let wanted = json!({"externalIPs": ["198.51.100.7"], "type": "ClusterIP"});
    index.apply(object(balancer("old", 2001, wanted)));
    index.translate();
    assert_eq!(served(&index, "web"), ["198.51.100.7"]);
    assert_eq!(served(&index, "old"), [""; 0]);
    let mut replaced = with_entries(web, json!([{"ip": "192.0.2.77"}]));
    settle(&mut index, &mut replaced);
    assert_eq!(served(&index, "old"), [""; 0]);
}

#[test]
fn an_older_service_that_shares_an_address_cannot_move_to_the_port_of_another() {
    let web = balancer("web", 2012, json!({}));
    let given = with_entries(web.clone(), json!([{"ip": "198.51.100.7"}]));
    let named = annotated(web.clone(), "198.51.100.7");
    for (mut web, second) in [(web, 10), (given, 0), (named, 11)] {
        let mut index = cluster(&[POOL], &[EXTERNAL]);
        settle_at(10, &mut index, &mut web);
        let own = served(&index, "web");
        let sharing = json!({"loadBalancerIP": own[0], "ports": [{"port": 81}]});
        let mut old = balancer("old", 2001, sharing);
        settle_at(second, &mut index, &mut old);
        assert_eq!(shown(&old), own, "a free port of the address");
        if web["status"]["conditions"].is_array() {
            // weft fills the list again, and the Service stays the first.
            web = with_entries(web, json!([]));
            settle_at(20, &mut index, &mut web);
        }
        old["spec"]["ports"] = json!([{"port": 80}, {"port": 81}]);
        settle_at(30, &mut index, &mut old);
        let mut restarted = cluster(&[POOL], &[EXTERNAL]);
        settle_at(40, &mut restarted, &mut old);
        settle_at(40, &mut restarted, &mut web);
        for index in [index, restarted] {
            assert_eq!(served(&index, "web"), own, "{web}");
            let [told] = messages(&index).try_into().expect("one message");
            assert!(told.contains("is served by Service shop/web"), "{told}");
        }
    }
}

#[test]
fn a_named_address_is_left_to_the_proxy_that_another_controller_reports_there() {
    let named = json!({"loadBalancerIP": "198.51.100.7"});
    let proxy = json!([{"ip": "198.51.100.7", "ipMode": "Proxy"}]);
    for pools in [&[][..], &[POOL]] {
        let mut index = cluster(pools, &[EXTERNAL]);
        let mut web = balancer("web", 2010, named.clone());
        settle(&mut index, &mut web);
        let mut web = with_entries(web, proxy.clone());
        settle(&mut index, &mut web);
        assert_eq!(served(&index, "web"), [""; 0]);
        assert_eq!(web["status"]["loadBalancer"]["ingress"], proxy);
        settle(&mut index, &mut balancer("old", 2001, named.clone()));
        assert_eq!(served(&index, "old"), [""; 0]);
    }
}

#[test]
fn a_service_that_gets_another_address_stays_the_first_at_its_earlier_one() {
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let mut web = annotated(balancer("web", 2012, json!({})), "198.51.100.7");
    settle_at(10, &mut index, &mut web);
    let sharing = balancer("old", 2001, json!({"ports": [{"port": 81}]}));
    let mut old = annotated(sharing, "198.51.100.7,198.51.100.8");
    settle_at(20, &mut index, &mut old);
    let mut web = annotated(web, "198.51.100.7,198.51.100.8");
    settle_at(30, &mut index, &mut web);
    old["spec"]["ports"] = json!([{"port": 80}, {"port": 81}]);
    index.apply(object(old));
    index.translate();
    assert_eq!(served(&index, "web"), ["198.51.100.7"]);
    assert!(served(&index, "old").contains(&"198.51.100.8".to_owned()));
}

#[test]
fn services_that_wait_for_an_address_are_translated_only_when_one_is_released() {
    let mut index = cluster(&["203.0.113.0/30"], &[EXTERNAL]);
    for number in 1..=20 {
        let name = format!("web-{number}");
        index.apply(object(balancer(&name, 2000 + number, json!({}))));
        index.translate();
    }
    assert_eq!(messages(&index).len(), 18);
    let before = draft::DRAFTS.get();
    let external = json!({"type": "ClusterIP", "externalIPs": ["198.51.100.7"]});
    index.apply(object(balancer("other", 2100, external)));
    index.translate();
    index.delete(&ObjectRef::service("shop", "other"));
    index.translate();
    assert_eq!(draft::DRAFTS.get(), before + 1);
    index.delete(&ObjectRef::service("shop", "web-1"));
    index.translate();
    assert_eq!(messages(&index).len(), 17);
    index.apply(object(balancer(
        "web-2",
        2002,
        json!({"type": "ClusterIP"}),
    )));
    index.translate();
    assert_eq!(messages(&index).len(), 16);
}

#[test]
fn addresses_of_other_controllers_are_served_wherever_they_are_and_stay_in_the_status() {
    let entries = json!([{"ip": "192.0.2.77", "ipMode": "VIP"}, {"hostname": "lb.example.org"},
        {"ip": "192.0.2.78", "ipMode": "Proxy"}]);
    let others = ["192.0.2.77", "lb.example.org", "192.0.2.78"];
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let service = balancer("web", 2010, json!({}));
    let mut service = with_entries(service, entries.clone());
    let before = service.clone();
    settle(&mut index, &mut service);
    assert_eq!(service, before);
    assert_eq!(served(&index, "web"), ["192.0.2.77"]);
    assert_eq!(messages(&index), [""; 0]);
    // Addresses of weft's own are added, replaced and removed, and the others stay.
    for (named, own) in [
        (Some("198.51.100.7"), vec!["198.51.100.7"]),
        (
            Some("198.51.100.8,198.51.100.7"),
            vec!["198.51.100.7", "198.51.100.8"],
        ),
        (Some("203.0.113.200"), vec![]),
        (Some("198.51.100.9"), vec!["198.51.100.9"]),
        (None, vec![]),
    ] {
        match named {
            Some(named) => service = annotated(service, named),
            None => service["metadata"]["annotations"] = json!({}),
        }
        settle(&mut index, &mut service);
        assert_eq!(shown(&service), [&others[..], &own].concat());
    }
    assert_eq!(service["status"]["loadBalancer"]["ingress"], entries);
}

#[test]
fn a_controller_that_replaces_wefts_entry_is_not_fought() {
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let service = balancer("web", 2010, json!({}));
    let mut service = annotated(service, "198.51.100.7");
    settle(&mut index, &mut service);
    assert_eq!(shown(&service), ["198.51.100.7"]);
    let mut replaced = with_entries(service.clone(), json!([{"ip": "192.0.2.77"}]));
    let before = replaced.clone();
    settle(&mut index, &mut replaced);
    assert_eq!(replaced, before);
    // An empty list is filled again.
    let mut emptied = with_entries(service, json!([]));
    settle(&mut index, &mut emptied);
    assert_eq!(shown(&emptied), ["198.51.100.7"]);
}

#[test]
fn an_address_that_an_earlier_version_wrote_for_a_claim_is_removed() {
    let owned = |address: &str| {
        let service = balancer("web", 2010, json!({"loadBalancerIP": address}));
        let mut service = with_entries(service, json!([{"ip": address, "ipMode": "VIP"}]));
        service["metadata"]["managedFields"] = json!([{"manager": "weft", "operation": "Apply",
            "subresource": "status", "fieldsType": "FieldsV1",
            "fieldsV1": {"f:status": {"f:loadBalancer": {"f:ingress": {}}}}}]);
        service
    };
    for pools in [&[][..], &[POOL]] {
        let mut index = cluster(pools, &[EXTERNAL]);
        let mut claimed = owned("203.0.113.200");
        settle(&mut index, &mut claimed);
        assert_eq!(shown(&claimed), [""; 0]);
        assert_eq!(served(&index, "web"), [""; 0]);
        // Addresses that a Service can have stay where they are.
        let mut permitted = owned("198.51.100.7");
        let before = permitted.clone();
        settle(&mut index, &mut permitted);
        assert_eq!(permitted, before);
        assert_eq!(served(&index, "web"), ["198.51.100.7"]);
    }
}

#[test]
fn weft_serves_its_own_class_always_and_services_without_a_class_if_it_has_a_pool() {
    let of_class = |class: Option<&str>, more: Value| {
        let mut service = balancer("web", 2010, more);
        service["spec"]["loadBalancerClass"] = json!(class);
        service
    };
    let named = json!({"loadBalancerIP": "198.51.100.7"});
    let (none, pool): (&[&str], &[&str]) = (&[], &[POOL]);
    for (pools, class, more, serves, shows) in [
        (pool, Some(LOAD_BALANCER_CLASS), json!({}), true, true),
        (pool, None, json!({}), true, true),
        (none, None, json!({}), false, false),
        (none, Some(LOAD_BALANCER_CLASS), named.clone(), true, true),
        // The address is for Services, so weft serves it. The cluster's load balancer writes the
        // status.
        (none, None, named.clone(), true, false),
        (pool, Some("example.org/other"), json!({}), false, false),
        (pool, Some("example.org/other"), named, false, false),
    ] {
        let mut index = cluster(pools, &[EXTERNAL]);
        let mut service = of_class(class, more);
        settle(&mut index, &mut service);
        let case = format!("{pools:?} {service}");
        assert_eq!(!served(&index, "web").is_empty(), serves, "{case}");
        assert_eq!(!shown(&service).is_empty(), shows, "{case}");
    }
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    let service = of_class(Some("example.org/other"), json!({}));
    index.apply(object(annotated(service, "198.51.100.7")));
    index.translate();
    assert_eq!(
        messages(&index),
        [
            "Service shop/web: metadata.annotations[weft.dev/load-balancer-ip]: is ignored, because spec.loadBalancerClass names another load balancer; weft's class is weft.dev/load-balancer"
        ]
    );
    assert_eq!(served(&index, "web"), [""; 0]);
}

#[test]
fn a_service_that_names_an_invalid_address_keeps_the_one_from_the_pool() {
    for text in ["", "192.0.2.300", "0.0.0.0"] {
        let mut index = cluster(&[POOL], &[]);
        settle(
            &mut index,
            &mut annotated(balancer("web", 2010, json!({})), text),
        );
        let own = served(&index, "web");
        let wanted = json!({"externalIPs": [own[0]], "type": "ClusterIP"});
        index.apply(object(balancer("new", 2011, wanted)));
        index.translate();
        assert_eq!(
            (served(&index, "web"), served(&index, "new")),
            (own, Vec::new()),
            "{text:?}"
        );
    }
}

#[test]
fn the_address_of_a_node_from_another_controller_is_no_problem() {
    let mut index = announcing("");
    let web = with_entries(
        balancer("web", 2001, json!({})),
        json!([{"ip": "192.0.2.1"}]),
    );
    index.apply(object(web));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn a_cluster_address_that_nodes_do_not_route_is_reported() {
    let mut index = announcing("");
    index.apply(simple("web", json!({"clusterIP": "10.97.0.1"})));
    index.translate();
    assert!(
        messages(&index)
            .concat()
            .contains("add its network to serviceCIDRs")
    );
}
