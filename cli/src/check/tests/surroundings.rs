//! Platforms, webhooks and other load balancers.

use super::*;

/// Asserts whether the answer has a text.
#[track_caller]
fn check(change: Change, set: &str, part: &str, has_it: bool) {
    let text = answer(change, set).text(Layout::default());
    assert_eq!(text.contains(part), has_it, "{part}:\n{text}");
}

#[test]
fn the_traps_of_a_platform_are_named_only_there() {
    for (profile, part) in [
        ("talos", "nodeIP.validSubnets"),
        ("microk8s", "no-cert-reissue"),
        ("openshift", "security groups on AWS lack TCP 6640"),
        ("openshift", "copy the Role weft-dns"),
    ] {
        check(|_| (), &format!("profile={profile}"), part, true);
        check(|_| (), "", part, false);
    }
    let low: Change = |it| address(it, "InternalIP", "10.0.0.2");
    check(low, "profile=talos", "weft0 as that of n1.", true);
    let on_aws: Change = |it| it.nodes[0]["spec"]["providerID"] = json!("aws:///zone/i-1");
    check(on_aws, "", "HopLimit to 3", true);
}

#[test]
fn a_missing_dns_service_is_reported_by_the_name_that_the_profile_gives_it() {
    let of_openshift: Change = |it| {
        let service = json!({"metadata": {"namespace": "openshift-dns", "name": "dns-default"}});
        it.services = Some(vec![service]);
    };
    check(of_openshift, "profile=openshift", "no DNS Service", false);
    check(of_openshift, "profile=eks", "add the add-on coredns", true);
    check(
        of_openshift,
        "profile=rke2",
        "kube-system/rke2-coredns-rke2",
        true,
    );
}

#[test]
fn a_service_cidr_outside_the_value_is_a_problem() {
    let two: Change = |it| {
        let range = |network| json!({"metadata": {"name": "x"}, "spec": {"cidrs": [network]}});
        it.service_cidrs = vec![range("10.96.0.0/16"), range("10.97.0.0/16")];
    };
    check(
        two,
        "config.serviceCIDRs=10.96.0.0/16",
        "not route 10.97.0.0/16",
        true,
    );
    check(two, "", "not route", false);
}

#[test]
fn only_webhooks_that_fail_closed_for_wefts_pods_are_named() {
    let hooks: Change = |it| {
        let rules =
            |kind| json!([{"operations": ["CREATE"], "apiGroups": ["*"], "resources": [kind]}]);
        let except = |namespace| {
            json!({"matchExpressions": [
            {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [namespace]}]})
        };
        it.webhooks.push(json!({"webhooks": [
            {"name": "open", "rules": rules("pods"), "failurePolicy": "Ignore"},
            {"name": "other", "rules": rules("services")},
            {"name": "exempt", "rules": rules("*"), "namespaceSelector": except("weft-system")},
            {"name": "mesh", "rules": rules("pods"), "objectSelector": {"matchLabels": {"a": "b"}}},
            {"name": "locks", "rules": rules("leases")},
            {"name": "closed", "rules": rules("jobs"), "namespaceSelector": except("kube-system")},
        ]}));
    };
    check(hooks, "", "pods or Jobs: locks, closed.", true);
    check(hooks, "", "After a drain or a graceful shutdown", true);
}

#[test]
fn nodes_route_the_addresses_of_another_announcer() {
    let speaker: Change = |it| {
        daemon_set(it, "metallb-speaker", 2);
        it.pools
            .push(json!({"spec": {"addresses": ["192.0.2.240-192.0.2.243"]}}));
        let proxy = json!({"ip": "192.0.2.8", "ipMode": "Proxy"});
        let entries = json!([{"ip": "192.0.2.1"}, {"ip": "192.0.2.9"}, proxy]);
        it.services = Some(vec![
            json!({"status": {"loadBalancer": {"ingress": entries}}}),
        ]);
    };
    check(
        speaker,
        "",
        "config.externalCIDRs={192.0.2.9/32,192.0.2.240/30}",
        true,
    );
    check(
        speaker,
        "config.externalCIDRs=192.0.2.240/28",
        "Add 192.0.2.9/32 to",
        true,
    );
}

#[test]
fn programs_that_would_compete_for_addresses_or_routers_are_reported() {
    let speaker: Change = |it| daemon_set(it, "metallb-speaker", 2);
    check(
        speaker,
        "config.announce=layer2",
        "the same addresses",
        true,
    );
    check(
        |it| daemon_set(it, "frr-k8s-daemon", 2),
        "",
        "FRR runs",
        true,
    );
    let (pool, remedy) = (
        "config.loadBalancerPools=198.51.100.0/28",
        "--disable=servicelb",
    );
    check(|it| k3s(it, "server --disable traefik"), pool, remedy, true);
    check(|it| k3s(it, "server"), "", remedy, false);
    check(
        |it| k3s(it, "server --disable=a,servicelb --disable b"),
        pool,
        remedy,
        false,
    );
}

#[test]
fn each_confirmation_ends_with_its_condition() {
    fn pod(cluster: &mut Cluster, address: &str) {
        cluster.pods = vec![json!({"status": {"podIPs": [{"ip": address}]}})];
    }
    let (beside, old) = ("✓ migrateFrom", "config.migrateFrom=10.244.0.0/16");
    let rows: [(&str, &str, Change, Change); 7] = [
        ("✓ No problems", "", |_| (), |it| it.version.clear()),
        (
            "✓ No problems",
            "",
            |_| (),
            |it| it.gaps.push("pods".into()),
        ),
        (
            "✓ No problems",
            "",
            |_| (),
            |it| daemon_set(it, "kube-proxy", 2),
        ),
        ("✓ weft is installed", "", install, |_| ()),
        (
            beside,
            old,
            |it| pod(it, "10.244.0.5"),
            |it| pod(it, "10.7.0.5"),
        ),
        (beside, old, |it| pod(it, "10.244.0.5"), |_| ()),
        (beside, old, |it| pod(it, "10.244.0.5"), install),
    ];
    for (line, set, holds, fails) in rows {
        check(holds, set, line, true);
        check(fails, set, line, false);
    }
}

#[test]
fn only_a_refused_part_of_an_enforced_cilium_policy_stops_the_installation() {
    fn with(cluster: &mut Cluster, rule: Value) {
        let spec = json!({"endpointSelector": {}, "egress": [rule]});
        let metadata = json!({"name": "p", "namespace": "shop"});
        cluster.cilium = vec![
            json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "spec": spec}),
        ];
        cluster.cilium_settings =
            json!({"data": {"cluster-name": "east", "enable-policy": "always"}});
    }
    let named: Change = |it| with(it, json!({"toFQDNs": [{"matchName": "example.com"}]}));
    let refused: Change = |it| {
        with(
            it,
            json!({"toPorts": [{"ports": [{"port": "443"}], "serverNames": ["a"]}]}),
        )
    };
    let http: Change = |it| {
        let ports = json!([{"port": "80", "protocol": "TCP"}]);
        let rules = json!({"http": [{"method": "GET"}]});
        with(it, json!({"toPorts": [{"ports": ports, "rules": rules}]}))
    };
    let field = "CiliumNetworkPolicy shop/p: spec.egress[0].toPorts[0].serverNames";
    for (change, set, problems, part) in [
        (named, "", 0, "weft can enforce 1 Cilium policy object"),
        (named, "", 0, "--set config.clusterName=east"),
        (named, "", 0, "enable-policy: always"),
        (http, "", 0, "weft can enforce 1 Cilium policy object"),
        (refused, "", 1, field),
        (refused, "config.ciliumPolicies=report", 0, field),
    ] {
        check(change, set, part, true);
        assert_eq!(facts(&answer(change, set))["problems"], problems, "{part}");
    }
}
