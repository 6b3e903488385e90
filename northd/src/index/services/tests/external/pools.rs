//! Pools from the configuration and from MetalLB's objects: which are accepted, and which address
//! each Service gets.

use super::*;

/// A cluster with these pools, and an advertisement for all of them.
fn with_pools(pools: impl IntoIterator<Item = Resource>) -> Index {
    let mut index = announcing("");
    index.apply_resource(advertisement("all", Value::Null));
    pools.into_iter().for_each(|it| index.apply_resource(it));
    index.translate();
    index
}

fn single(name: &str, address: &str, more: Value) -> Resource {
    let mut spec = json!({"addresses": [format!("{address}/32")]});
    merge(&mut spec, more);
    pool(name, spec)
}

fn with_annotations(mut service: Value, annotations: Value) -> Value {
    service["metadata"]["annotations"] = annotations;
    service
}

/// Adds Services until one gets no address. Returns the addresses of the others.
fn exhaust(index: &mut Index) -> Vec<String> {
    let addresses = (1..).map_while(|number| {
        let mut service = balancer(&format!("web-{number}"), 2000 + number, json!({}));
        settle(index, &mut service);
        shown(&service).pop().map(str::to_owned)
    });
    addresses.collect()
}

fn routed(index: &Index) -> String {
    Vec::from_iter(index.external_networks().iter().map(IpNet::to_string)).join(" ")
}

#[track_caller]
fn check_message(index: &Index, parts: &[&str]) {
    let [message] = messages(index).try_into().expect("one message");
    assert!(parts.iter().all(|it| message.contains(it)), "{message}");
}

#[test]
fn a_misspelt_selector_is_reported_and_selects_nothing() {
    for (spec, parts) in [
        (
            json!({"serviceSelectors": [{"matchLabel": {"app": "web"}}]}),
            ["spec.serviceSelectors[0]", "unknown field `matchLabel`"],
        ),
        (
            json!({"serviceSelector": [{"matchLabels": {"app": "web"}}]}),
            ["spec.serviceSelector", "write serviceSelectors"],
        ),
        (
            json!({"IPAdressPool": ["a"]}),
            ["spec.IPAdressPool", "write ipAddressPools"],
        ),
    ] {
        let mut index = announcing("");
        index.apply_resource(advertisement("some", spec));
        index.translate();
        check_message(&index, &parts);
        check_message(&index, &["object is ignored"]);
    }
}

#[test]
fn every_kind_is_ignored_with_a_misspelt_field_that_would_narrow_it() {
    let of_pool = json!({"addresses": ["198.18.0.0/28"]});
    let of_peer = json!({"myASN": 64512, "peerASN": 64513, "peerAddress": "192.0.2.254"});
    let of_all = json!({});
    for (kind, valid, path) in [
        ("IPAddressPool", &of_pool, "serviceAllocation"),
        ("IPAddressPool", &of_pool, "serviceAllocation.namespaces"),
        (
            "IPAddressPool",
            &of_pool,
            "serviceAllocation.namespaceSelectors",
        ),
        (
            "IPAddressPool",
            &of_pool,
            "serviceAllocation.serviceSelectors",
        ),
        ("L2Advertisement", &of_all, "ipAddressPoolSelectors"),
        ("L2Advertisement", &of_all, "nodeSelectors"),
        ("BGPAdvertisement", &of_all, "ipAddressPools"),
        ("BGPAdvertisement", &of_all, "ipAddressPoolSelectors"),
        ("BGPAdvertisement", &of_all, "nodeSelectors"),
        ("BGPAdvertisement", &of_all, "serviceSelectors"),
        ("BGPAdvertisement", &of_all, "peers"),
        ("BGPPeer", &of_peer, "nodeSelectors"),
    ] {
        let (mut spec, misspelt) = (valid.clone(), &path[..path.len() - 1]);
        let field = misspelt.split('.').fold(&mut spec, |it, key| &mut it[key]);
        *field = json!([]);
        let mut index = announcing("");
        index.apply_resource(metallb(kind, json!({"name": "some"}), spec));
        index.translate();
        let remedy = format!("write {}", path.rsplit('.').next().unwrap());
        check_message(&index, &[kind, misspelt, &remedy, "object is ignored"]);
    }
}

#[test]
fn the_configuration_has_several_pools_and_only_networks_spare_their_first_and_last_address() {
    let mut index = announcing("203.0.113.0/30,203.0.113.8-203.0.113.9,203.0.113.20/32");
    let mut found = exhaust(&mut index);
    found.sort();
    let expected = [1, 2, 20, 8, 9].map(|last| format!("203.0.113.{last}"));
    assert_eq!(found, expected);
    check_message(&index, &["web-6", "203.0.113.0/30", "is used up"]);
}

#[test]
fn a_pool_gives_all_its_addresses_unless_it_avoids_those_that_end_in_0_or_255() {
    for (avoids, count) in [(false, 4), (true, 2)] {
        let spec = json!({"addresses": ["198.18.0.254-198.18.1.1"], "avoidBuggyIPs": avoids});
        let mut index = with_pools([pool("lan", spec)]);
        let found = exhaust(&mut index);
        assert_eq!(found.len(), count, "{found:?}");
        assert_eq!(found.contains(&"198.18.1.0".to_owned()), !avoids);
        check_message(&index, &["the pool lan is used up"]);
        assert_eq!(routed(&index), "198.18.0.254/31 198.18.1.0/31");
        // The Service that waits gets a released address.
        index.delete(&ObjectRef::service("shop", "web-1"));
        index.translate();
        assert_eq!(messages(&index), [""; 0]);
    }
}

#[test]
fn reserved_pools_are_tried_by_priority_and_before_the_others() {
    let reserved = |allocation| json!({"serviceAllocation": allocation});
    let by_name = json!([{"matchLabels": {"kubernetes.io/metadata.name": "shop"}}]);
    let by_label = json!([{"matchLabels": {"app": "db"}}]);
    let mut index = with_pools([
        single("a", "198.18.0.4", json!({})),
        single("b", "198.18.0.3", reserved(json!({"namespaces": ["shop"]}))),
        single(
            "c",
            "198.18.0.2",
            reserved(json!({"priority": 20, "namespaceSelectors": by_name})),
        ),
        single("d", "198.18.0.1", reserved(json!({"priority": 10}))),
        single(
            "e",
            "198.18.0.5",
            reserved(json!({"namespaces": ["office"]})),
        ),
        single(
            "f",
            "198.18.0.6",
            reserved(json!({"serviceSelectors": by_label})),
        ),
        single("g", "198.18.0.7", json!({"autoAssign": false})),
    ]);
    let expected = [1, 2, 3, 4].map(|last| format!("198.18.0.{last}"));
    assert_eq!(exhaust(&mut index), expected);
    let mut db = balancer("db", 2100, json!({}));
    db["metadata"]["labels"] = json!({"app": "db"});
    settle(&mut index, &mut db);
    assert_eq!(shown(&db), ["198.18.0.6"]);
}

#[test]
fn a_service_names_its_pool_or_its_address_with_either_prefix() {
    for prefix in ["metallb.io", "metallb.universe.tf"] {
        let pool = format!("{prefix}/address-pool");
        let addresses = format!("{prefix}/loadBalancerIPs");
        let for_office = json!({"serviceAllocation": {"namespaces": ["office"]}});
        let mut index = with_pools([
            single("a", "198.18.0.1", json!({})),
            single("b", "198.18.0.2", json!({"autoAssign": false})),
            single("c", "198.18.0.3", for_office),
        ]);
        let mut web = balancer("web", 2010, json!({}));
        for (annotations, expected) in [
            (json!({}), Ok("198.18.0.1")),
            (json!({&pool: "b"}), Ok("198.18.0.2")),
            (json!({&addresses: "198.18.0.1"}), Ok("198.18.0.1")),
            (json!({&addresses: "198.18.0.2"}), Ok("198.18.0.2")),
            (json!({&pool: "c"}), Err("c is reserved for other Services")),
            (json!({&pool: "d"}), Err("no IPAddressPool d")),
            (json!({&addresses: "198.18.0.3"}), Err("c is reserved")),
            (json!({&addresses: "198.18.0.4"}), Err("is refused")),
            (
                json!({&pool: "a", &addresses: "198.18.0.2"}),
                Err("not in the pool a"),
            ),
        ] {
            web = with_annotations(web, annotations);
            settle(&mut index, &mut web);
            assert_eq!(shown(&web).pop(), expected.ok(), "{web}");
            match expected {
                Ok(_) => assert_eq!(messages(&index), [""; 0]),
                Err(part) => check_message(&index, &[prefix, part]),
            }
        }
        let external = json!({"type": "ClusterIP", "externalIPs": ["198.18.0.3"]});
        index.apply(object(balancer("web", 2010, external)));
        index.translate();
        check_message(&index, &["spec.externalIPs[0]", "c is reserved"]);
    }
}

#[test]
fn a_service_follows_pools_and_namespace_labels_that_change_after_it() {
    let mut index = with_pools([]);
    let mut web = balancer("web", 2010, json!({}));
    settle(&mut index, &mut web);
    let allocation = json!({"namespaceSelectors": [{"matchLabels": {"edge": "yes"}}]});
    let lan = single(
        "lan",
        "198.18.0.1",
        json!({"serviceAllocation": allocation}),
    );
    index.apply_resource(lan.clone());
    index.translate();
    check_message(&index, &["every pool is reserved for other Services"]);
    index.apply(object(
        json!({"kind": "Namespace", "metadata": {"name": "shop", "labels": {"edge": "yes"}}}),
    ));
    index.translate();
    assert_eq!(served(&index, "web"), ["198.18.0.1"]);
    settle(&mut index, &mut web);
    index.delete(&lan.reference());
    let notes = index.translate().notes;
    let removes = |note: &Note| note.key == INGRESS && note.value.is_empty();
    assert!(notes.iter().any(removes), "{notes:?}");
    assert_eq!((served(&index, "web"), routed(&index)), Default::default());
}

#[test]
fn a_dual_stack_service_prefers_a_pool_with_both_families() {
    let both = json!({"addresses": ["198.18.0.2/32", "2001:db8::2/128"]});
    let mut index = with_pools([single("a", "198.18.0.1", json!({})), pool("b", both)]);
    for (year, expected) in [
        (2010, &["198.18.0.2", "2001:db8::2"][..]),
        (2011, &["198.18.0.1"]),
    ] {
        let dual = json!({"ipFamilyPolicy": "PreferDualStack"});
        let mut web = balancer(&format!("web-{year}"), year, dual);
        settle(&mut index, &mut web);
        assert_eq!(shown(&web), expected);
    }
}

#[test]
fn services_share_an_address_of_a_pool_only_with_the_same_key() {
    let mut index = with_pools([pool("lan", json!({"addresses": ["198.18.0.0/24"]}))]);
    let service = |name, year, port, annotations| {
        let service = balancer(name, year, json!({"ports": [{"port": port}]}));
        with_annotations(service, annotations)
    };
    let key = json!({"metallb.io/allow-shared-ip": "dns"});
    let mut first = service("first", 2010, 80, key.clone());
    let mut second = service("second", 2011, 81, key.clone());
    let mut same_port = service("same-port", 2012, 80, key);
    for service in [&mut first, &mut second, &mut same_port] {
        settle(&mut index, service);
    }
    assert_eq!(messages(&index), [""; 0]);
    assert_eq!(shown(&first), shown(&second));
    assert!(shown(&same_port).len() == 1 && shown(&same_port) != shown(&first));

    let mut annotations = json!({"metallb.io/loadBalancerIPs": shown(&first)[0]});
    let mut older = service("older", 2001, 82, annotations.clone());
    settle_at(10, &mut index, &mut older);
    assert_eq!(shown(&older), [""; 0]);
    check_message(&index, &["shop/older", "belongs to Service shop/first"]);
    annotations["metallb.io/allow-shared-ip"] = json!("dns");
    let mut older = with_annotations(older, annotations);
    settle_at(10, &mut index, &mut older);
    assert_eq!(shown(&older), shown(&first));
}

#[test]
fn a_service_keeps_the_address_that_metallb_gave_it_and_can_change_it_later() {
    // MetalLB's addresses were in externalCIDRs while it ran.
    let mut index = with_pools([pool("lan", json!({"addresses": [EXTERNAL]}))]);
    let entries = json!([{"ip": "198.51.100.77", "ipMode": "VIP"}]);
    let given = with_entries(balancer("web", 2010, json!({})), entries.clone());
    let mut web = given.clone();
    settle(&mut index, &mut web);
    assert_eq!(web["status"]["loadBalancer"]["ingress"], entries);
    assert_eq!(web["status"]["conditions"][0]["message"], "198.51.100.77");
    let mut web = annotated(web, "198.51.100.78");
    settle(&mut index, &mut web);
    assert_eq!(shown(&web), ["198.51.100.78"]);
    assert_eq!(messages(&index), [""; 0]);

    let mut of_another = given;
    of_another["spec"]["loadBalancerClass"] = json!("example.org/other");
    let before = of_another.clone();
    settle(&mut index, &mut of_another);
    assert_eq!(of_another, before);
}

#[test]
fn without_announcements_the_objects_and_annotations_of_metallb_have_no_effect() {
    let mut index = cluster(&[POOL], &[EXTERNAL]);
    index.apply_resource(pool("lan", json!({"addresses": [EXTERNAL]})));
    let annotations = json!({"metallb.io/loadBalancerIPs": "198.51.100.7"});
    let mut web = with_annotations(balancer("web", 2010, json!({})), annotations);
    settle(&mut index, &mut web);
    assert!(shown(&web)[0].starts_with("203.0.113."), "{web}");
    check_message(&index, &["IPAddressPool", "announce (--announce) is none"]);
    assert_eq!(routed(&index), "");
}

#[test]
fn only_the_namespaces_of_metallb_and_of_weft_have_pools() {
    for (namespace, is_used) in [("network", true), ("weft-system", false), ("shop", false)] {
        let mut index = with_pools([]);
        index.set_own_namespace("network");
        let metadata = json!({"name": "lan", "namespace": namespace});
        let spec = json!({"addresses": ["198.18.0.0/24"]});
        index.apply_resource(metallb("IPAddressPool", metadata, spec));
        index.translate();
        assert_eq!(routed(&index).is_empty(), !is_used, "{namespace}");
        if !is_used {
            check_message(&index, &["move it to metallb-system or network"]);
        }
    }
}

#[test]
fn a_bad_range_is_reported_and_reaches_no_node_and_the_others_stay() {
    for (range, expected) in [
        ("10.128.7.0/24", "10.128.0.0/14 of clusterCIDRs"),
        ("10.96.0.5-10.96.0.9", "10.96.0.0/16 of serviceCIDRs"),
        ("100.64.0.0/10", "100.64.0.0/16 of joinCIDRs"),
        ("203.0.113.0/24", "of loadBalancerPools"),
        ("192.0.2.0/25", "contains 192.0.2.1 of node n1"),
        ("198.18.0.0/16", "of IPAddressPool metallb-system/old"),
        ("192.0.2.240/29", "of IPAddressPool metallb-system/new"),
        ("127.0.0.0/24", "no ordinary addresses"),
        ("192.0.2.9", "neither a network nor a range"),
    ] {
        let mut index = announcing(POOL);
        index.apply_resource(advertisement("all", json!({})));
        for (name, year, addresses) in [
            ("new", 2020, json!(["192.0.2.240/28", range])),
            ("old", 2010, json!(["198.18.0.0/24"])),
        ] {
            let created = format!("{year}-01-01T00:00:00Z");
            let metadata = json!({"name": name, "creationTimestamp": created});
            let spec = json!({"addresses": addresses});
            index.apply_resource(metallb("IPAddressPool", metadata, spec));
        }
        index.translate();
        check_message(&index, &["metallb-system/new: spec.addresses[1]", expected]);
        assert_eq!(routed(&index), "192.0.2.240/28 198.18.0.0/24", "{range}");
    }
}

#[test]
fn a_range_is_left_out_while_a_node_has_one_of_its_addresses() {
    let mut index = with_pools([single("lan", "192.0.2.4", json!({}))]);
    index.apply(node("n4", "a", "192.0.2.4"));
    index.translate();
    assert_eq!(routed(&index), "");
    index.delete(&ObjectRef::node("n4"));
    index.translate();
    assert_eq!(routed(&index), "192.0.2.4/32");
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn one_node_takes_only_its_own_address_out_of_a_range() {
    let mut index = with_pools([pool("lan", json!({"addresses": ["198.18.0.0/29"]}))]);
    index.apply(node("n4", "a", "198.18.0.6"));
    index.translate();
    assert_eq!(routed(&index), "198.18.0.0/30 198.18.0.4/31 198.18.0.7/32");
    check_message(&index, &["198.18.0.6 is left out, because node n4 has it"]);
}

#[test]
fn an_advertisement_for_an_unknown_pool_is_reported_until_the_pool_exists() {
    let mut index = with_pools([advertisement("lan", json!({"ipAddressPools": ["lan"]}))]);
    check_message(&index, &["spec.ipAddressPools", "no IPAddressPool \"lan\""]);
    index.apply_resource(single("lan", "198.18.0.1", json!({})));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn pools_have_a_limited_number_of_networks() {
    let addresses = Vec::from_iter((0..1025).map(|it| format!("2001:db8:{it:x}::/64")));
    let index = with_pools([pool("many", json!({"addresses": addresses}))]);
    assert_eq!(index.external_networks().len(), 1024);
    check_message(&index, &["spec.addresses[1024]", "more than 1024 networks"]);
}

#[test]
fn an_invalid_object_is_ignored_and_a_field_without_effect_is_reported() {
    let invalid = json!([{"matchExpressions": [{"key": "a", "operator": "Is"}]}]);
    let elsewhere = json!({"matchLabels": {"site": "elsewhere"}});
    let lan = |more| single("lan", "198.18.0.1", more);
    for (object, is_routed, expected) in [
        (
            lan(json!({"serviceAllocation": {"serviceSelectors": invalid}})),
            false,
            "spec.serviceAllocation.serviceSelectors[0].matchExpressions[0].operator: ",
        ),
        (lan(json!({"autoAssign": "no"})), false, "spec.autoAssign: "),
        (pool("lan", json!([])), false, "lan: spec: "),
        (pool("lan", json!({})), false, "spec.addresses: is empty"),
        (
            lan(json!({"autoassign": false})),
            true,
            "spec.autoassign: is unknown",
        ),
        (
            advertisement("all", json!({"interfaces": ["eth1"]})),
            true,
            "spec.interfaces: has no effect",
        ),
        (
            advertisement("all", json!({"ipAddressPoolSelectors": [elsewhere]})),
            true,
            "lan: no L2Advertisement or BGPAdvertisement selects it",
        ),
        (
            advertisement("all", json!({"ipAddressPools": ["lan", "other"]})),
            true,
            "spec.ipAddressPools: there is no IPAddressPool \"other\"",
        ),
    ] {
        let index = with_pools([lan(json!({})), object]);
        check_message(&index, &[expected]);
        assert_eq!(routed(&index).is_empty(), !is_routed, "{expected}");
    }
}

#[test]
fn pools_are_read_from_files() {
    let text = "
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan, namespace: metallb-system}
spec:
  addresses: [198.18.0.255-198.18.1.1]
  avoidBuggyIPs: true
  serviceAllocation: {priority: 1, namespaces: [shop]}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: lan, namespace: metallb-system}
";
    let mut manifests = crate::standalone::Manifests::default();
    let file = std::path::Path::new("a.yaml").into();
    manifests.update(&[(file, Some(Ok(text.to_owned())))].into());
    let (inputs, problems) = manifests.inputs();
    assert_eq!(problems, []);
    let mut index = announcing("");
    index.reset_resources(inputs.into_iter().map(|it| it.value).collect(), Vec::new());
    assert_eq!(exhaust(&mut index), ["198.18.1.1"]);
    check_message(&index, &["is used up"]);
}
