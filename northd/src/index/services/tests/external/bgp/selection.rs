//! Which routers get the route of a Service, and through which nodes.

use super::*;

#[test]
fn each_router_gets_next_hops_of_its_own_rack_whichever_object_selects_them() {
    for is_by_peer in [true, false] {
        let mut routers = Routers::with([]);
        for rack in 1..=12 {
            let name = format!("r{rack}");
            let mut of_peer = json!({"peerAddress": format!("192.0.2.{}", 200 + rack)});
            let mut of_rule = json!({"peers": [name]});
            merge(
                if is_by_peer {
                    &mut of_peer
                } else {
                    &mut of_rule
                },
                in_zone(&name),
            );
            routers.apply([peer(&name, of_peer), rule(&name, of_rule)]);
        }
        // A rack has as many nodes as its number. They join one at a time.
        for (rack, place) in (1..=12)
            .rev()
            .flat_map(|it| (1..=it).map(move |at| (it, at)))
        {
            let (name, address) = (format!("n{rack}-{place}"), format!("172.16.{rack}.{place}"));
            routers.apply([Resource::from_object(node(
                &name,
                &format!("r{rack}"),
                &address,
            ))]);
            let hops = &routers.routes[&format!("r{rack} 198.18.0.1/32")];
            assert_eq!(
                hops.matches(&format!("172.16.{rack}.")).count(),
                place.min(8)
            );
        }
        for row in routers.index.desired().values() {
            if let Row::HaChassisGroup(group) = row {
                assert!((2..=8).contains(&group.ha_chassis.len()), "{group:?}");
            }
        }
    }
}

#[test]
fn a_service_without_endpoints_has_no_route() {
    let mut routers = Routers::with([peer("core", json!({})), rule("all", Value::Null)]);
    routers.apply([Resource::from_object(endpoints("web", false))]);
    routers.check(&[]);
    routers.apply([Resource::from_object(endpoints("web", true))]);
    routers.check(&[THROUGH_ALL]);
}

#[test]
fn advertisements_apply_only_to_the_services_that_they_select() {
    let of = |tier| json!({"serviceSelectors": [{"matchLabels": {"tier": tier}}]});
    let mut preferred = of("gold");
    preferred["localPref"] = json!(7);
    let mut routers = Routers::with([
        peer("core", json!({})),
        rule("gold", preferred),
        rule("public", of("public")),
        advertisement("near", of("near")),
    ]);
    let gold = format!("{THROUGH_ALL} pref=7");
    for (tier, route) in [
        ("public", Some(THROUGH_ALL)),
        ("gold", Some(&gold)),
        ("near", None),
        ("", None),
    ] {
        let mut web = balancer("web", 2001, json!({"loadBalancerIP": "198.18.0.1"}));
        web["metadata"]["labels"] = json!({"tier": tier});
        routers.apply([Resource::from_object(object(web))]);
        routers.check(route.as_slice());
        let mut rows = routers.index.desired().values();
        assert_eq!(
            rows.any(|it| it.name().starts_with("_address:")),
            tier == "near"
        );
        let is_reported = messages(&routers.index)
            .concat()
            .contains("serviceSelectors");
        assert_eq!(is_reported, tier.is_empty());
    }
}

#[test]
fn a_session_has_its_local_as_number_and_its_bfd_reaches_the_set_up() {
    let mut routers = Routers::with([peer(
        "core",
        json!({"localASN": 65001, "bfdProfile": "fast"}),
    )]);
    assert_eq!(routers.table.sessions().unwrap()["core"].peer.my_asn, 65001);
    assert!(!routers.index.setup_needs().has_bfd);
    routers.apply([metallb("BFDProfile", json!({"name": "fast"}), json!({}))]);
    assert!(routers.index.setup_needs().has_bfd);
}
