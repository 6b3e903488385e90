//! Cilium's kinds: their rows, their faults, and the objects that they name. The verdicts of
//! Cilium's engine are compared in `weft-preview`.

use std::path::Path;

use weft_schema::internal::settings::Features;

use super::*;
use crate::index::HostConfig;
use crate::internal::read_manifests;

/// Returns a cluster with hosts, the pod `shop/web`, and these objects.
pub(super) fn cluster_with(features: Features, text: &str) -> Index {
    let config = Config {
        hosts: Some(HostConfig::default()),
        ..Config::default()
    };
    let mut index = Index::with(config, features, Vec::new()).unwrap();
    apply(&mut index, &node(1));
    index.apply(pod("shop", "web", "web", 8080));
    apply(&mut index, text);
    index
}

pub(super) fn cluster(spec: &str) -> Index {
    cluster_with(Features::of_new_cluster(), &cilium(spec))
}

/// Applies manifests, and returns the number of ACL rows that change.
pub(super) fn apply(index: &mut Index, text: &str) -> usize {
    let (inventory, problems) = read_manifests(&[(Path::new("f").into(), text.into())], "shop");
    assert_eq!(problems, []);
    (inventory.objects.into_iter()).for_each(|it| index.apply_resource(it));
    let changes = index.translate().changes.into_iter();
    let rows = changes.filter_map(|it| it.new.or(it.old));
    rows.filter(|it| matches!(it, NbRow::Acl(_))).count()
}

pub(super) fn cilium(spec: &str) -> String {
    format!(
        "{{kind: CiliumNetworkPolicy, metadata: {{name: p}}, spec: {{endpointSelector: {{}}, {spec}}}}}"
    )
}

fn node(number: u8) -> String {
    format!(
        "{{kind: Node, metadata: {{name: n{number}}}, status: {{addresses: [{{type: InternalIP, address: 192.0.2.{number}}}]}}}}"
    )
}

/// Returns the ACLs of tier 2, without the condition on the policy's own pods.
pub(super) fn rules(index: &Index) -> Vec<String> {
    let all = acls(index).into_iter();
    let own = |it: &str| {
        it.replace("inport == @<shop: <all>> && ", "")
            .replace("outport == @<shop: <all>> && ", "")
    };
    all.filter_map(|it| it.strip_prefix("2 ").map(own))
        .collect()
}

#[test]
fn rules_become_acls_that_no_new_pod_or_node_changes() {
    let mut index = cluster(
        "ingress: [{fromEntities: [remote-node], icmps: [{fields: [{type: Timestamp}, {type: 0, family: IPv6}]}]}],
         egress: [{toEndpoints: [{matchLabels: {app: web}}]}, {toEntities: [cluster]}],
         egressDeny: [{toCIDR: [198.51.100.7]}]",
    );
    assert_eq!(messages(&index), [""; 0]);
    assert_eq!(
        rules(&index),
        [
            "1001 allow-related (ip4.dst == $<shop: app=web>_ip4 || ip6.dst == $<shop: app=web>_ip6) && ip",
            "1001 allow-related reg0[25] == 0 && ip",
            "1001 allow-related reg0[24] && (icmp4.type == 13 || icmp6)",
            "1003 drop ip4.dst == 198.51.100.7 && reg0[25] && ip",
        ]
    );
    assert!(acls(&index).contains(&"3 1000 drop inport == @<shop: <all>> && ip".to_owned()));
    index.apply(pod("shop", "second", "web", 8080));
    assert_eq!(apply(&mut index, &node(2)), 0);
    index.delete(&ObjectRef::new("CiliumNetworkPolicy", "shop", "p"));
    index.translate();
    assert_eq!((acls(&index), groups(&index).len()), (Vec::new(), 0));
}

#[test]
fn names_of_dns_queries_need_the_controller_unless_one_of_them_is_a_star() {
    let with = |names: &str| {
        let index = cluster(&format!(
            "egress: [{{toPorts: [{{ports: [{{port: '53', protocol: UDP}}], rules: {{dns: [{names}]}}}}]}}]"
        ));
        assert_eq!(messages(&index), [""; 0]);
        rules(&index)
    };
    assert_eq!(
        with("{matchName: a.example}, {matchPattern: '*'}"),
        ["1001 allow-related udp.dst == 53"]
    );
    let ticket = weft_schema::internal::cilium::ticket("a.example");
    let allowed = format!(
        "903 allow-related udp.dst == 53 && udp && {}",
        weft_expr::Symbol::Reg9.is(ticket)
    );
    assert_eq!(
        with("{matchName: A.example.}"),
        ["902 drop udp.dst == 53 && udp", &allowed]
    );
}

#[test]
fn without_the_setting_a_policy_has_no_rows_and_is_reported() {
    let index = cluster_with(Features::default(), &cilium("ingress: [{}]"));
    assert_eq!(acls(&index), [""; 0]);
    let [message] = &messages(&index)[..] else {
        panic!()
    };
    assert!(
        message.contains("--set ciliumPolicies=enforce"),
        "{message}"
    );
}

#[test]
fn a_part_that_weft_does_not_serve_fails_closed_and_names_its_field() {
    let port = |more: &str| {
        format!("egress: [{{toPorts: [{{ports: [{{port: '80', protocol: TCP}}], {more}}}]}}]")
    };
    let (refused, everything) = (Some("901 drop tcp.dst == 80"), Some("1003 drop ip"));
    for (spec, field, expected) in [
        (
            &*port("serverNames: [a.example]"),
            "egress[0].toPorts[0].serverNames",
            refused,
        ),
        (
            &port("rules: {kafka: [{topic: a}]}"),
            "toPorts[0].rules.kafka",
            refused,
        ),
        (
            &port("rules: {dns: [{matchNames: a.example}]}"),
            "toPorts[0].rules.dns[0].matchNames",
            None,
        ),
        (&port("rule: {http: [{}]}"), "toPorts[0].rule", None),
        (
            "egress: [{toPorts: [{ports: [{port: '80', protocol: TCP}]}], authentication: {mode: required}}]",
            "authentication",
            refused,
        ),
        (
            "egress: [{toGroups: [{aws: {}}]}]",
            "egress[0].toGroups",
            None,
        ),
        (
            "egress: [{toEntities: [all], fromEntities: [all]}]",
            "egress[0].fromEntities",
            None,
        ),
        (
            "egress: [{toPorts: [{ports: [{port: '0', protocol: VRRP}]}]}]",
            "ports[0].protocol",
            None,
        ),
        (
            "egress: [{toFQDNs: [{matchPattern: '(a|b).example'}]}]",
            "toFQDNs[0]",
            None,
        ),
        (
            "egres: [{toEntities: [all]}], enableDefaultDeny: {egress: false}",
            "spec.egres",
            None,
        ),
        (
            "egressdeny: {toEntities: [world]}",
            "spec.egressdeny",
            everything,
        ),
        (
            "egress: [{toFQDNs: [{matchName: a.example}], toPorts: [{ports: [{port: '80', protocol: TCP}], serverNames: [a]}]}]",
            "serverNames",
            Some("901 drop reg0[25] && tcp.dst == 80"),
        ),
        (
            "egressDeny: [{toEntities: [moon]}]",
            "egressDeny[0].toEntities[0]",
            everything,
        ),
        (
            "egressDeny: [{toCIDR: [10.0.0.0/33]}]",
            "egressDeny[0].toCIDR[0]",
            Some("1003 drop reg0[25] && ip"),
        ),
        (
            "egressDeny: {toEntities: [world]}",
            "spec.egressDeny",
            everything,
        ),
    ] {
        let index = cluster(spec);
        let problems = messages(&index);
        assert!(
            matches!(&problems[..], [it] if it.contains(&format!("{field}: "))),
            "{problems:?}"
        );
        assert_eq!(rules(&index), Vec::from_iter(expected), "{spec}");
        assert!(
            acls(&index)
                .iter()
                .any(|it| it.starts_with("3 1000 drop inport")),
            "{spec}"
        );
    }
}

#[test]
fn an_object_that_has_no_effect_is_reported() {
    for (object, part, acls_count) in [
        (
            "kind: CiliumCIDRGroup, externalCIDRs: [192.0.2.0/24]",
            "spec.externalCIDRs: is missing",
            0,
        ),
        (
            "kind: CiliumNetworkPolicy, spec: {}",
            "spec: has no rules",
            0,
        ),
        (
            "kind: CiliumNetworkPolicy, spec: {endpointSelector: {matchLabels: {io.cilium.k8s.policy.cluster: east}}, egress: [{}]}",
            "can match no pod",
            0,
        ),
        (
            "kind: CiliumNetworkPolicy, spec: {endpointSelector: {ingress: [{}]}}",
            "it allows nothing",
            2,
        ),
        (
            "kind: CiliumNetworkPolicy, spec: [{endpointSelector: {}, ingress: [{}]}]",
            "it allows nothing",
            2,
        ),
    ] {
        let text = format!("{{metadata: {{name: p}}, {object}}}");
        let index = cluster_with(Features::of_new_cluster(), &text);
        let problems = messages(&index);
        assert!(
            matches!(&problems[..], [it] if it.contains(part)),
            "{problems:?}"
        );
        assert_eq!(acls(&index).len(), acls_count, "{object}");
    }
}

#[test]
fn a_rule_follows_the_objects_that_it_names_and_no_others() {
    let group = |name: &str, network: &str| {
        format!(
            "{{kind: CiliumCIDRGroup, metadata: {{name: {name}}}, spec: {{externalCIDRs: [{network}]}}}}"
        )
    };
    let slice = |namespace: &str, name: &str, address: &str| {
        format!(
            "{{kind: EndpointSlice, metadata: {{name: {name}, namespace: {namespace}, labels: {{kubernetes.io/service-name: {name}}}}}, addressType: IPv4, endpoints: [{{addresses: [{address}]}}]}}"
        )
    };
    let service = |selector: &str| {
        format!(
            "{{kind: Service, metadata: {{name: far}}, spec: {{clusterIP: None, selector: {{{selector}}}}}}}"
        )
    };
    let mut index = cluster(
        "egress: [{toCIDRSet: [{cidrGroupRef: a}]}, {toServices: [{k8sService: {serviceName: far}}]}, {toEntities: [kube-apiserver]}]",
    );
    assert_eq!(rules(&index), [""; 0]);
    for (change, changed, part) in [
        (group("a", "198.51.100.0/24"), 1, "198.51.100.0/24"),
        (group("b", "203.0.113.0/24"), 0, "198.51.100.0/24"),
        (group("a", "198.51.100.9"), 1, "198.51.100.9"),
        (slice("shop", "far", "203.0.113.5"), 0, ""),
        (service(""), 1, "203.0.113.5"),
        (slice("shop", "far", "203.0.113.6"), 1, "203.0.113.6"),
        (service("app: web"), 1, "app=web"),
        (
            slice("default", "kubernetes", "192.0.2.2"),
            1,
            "ip4.dst == 192.0.2.2",
        ),
        (node(2), 1, "{100.64.135.26, 192.0.2.2}"),
    ] {
        assert_eq!(apply(&mut index, &change), changed, "{change}");
        assert!(rules(&index).concat().contains(part), "{:?}", rules(&index));
    }
    assert_eq!(messages(&index), [""; 0]);
    apply(&mut index, &group("a", "everything"));
    assert_eq!((rules(&index).len(), messages(&index).len()), (2, 2));
    index.delete(&ObjectRef::new("CiliumCIDRGroup", "", "a"));
    index.translate();
    assert_eq!((rules(&index).len(), messages(&index).len()), (2, 0));
}

#[test]
fn rules_beyond_the_limits_fail_closed() {
    let networks = |count: u32| {
        let all =
            (0..count).map(|it| std::net::Ipv4Addr::from_bits(0xc612_0000 + 2 * it).to_string());
        Vec::from_iter(all).join(", ")
    };
    let searches = ["{k8sService: {serviceName: a}}"; 251].join(", ");
    for (rule, part) in [
        (
            format!("toCIDR: [{}]", networks(4001)),
            "more than 4000 peers",
        ),
        (
            format!(
                "toCIDRSet: [{{cidr: 0.0.0.0/0, except: [{}]}}]",
                networks(251)
            ),
            "more than 250 networks",
        ),
        (
            format!("toServices: [{searches}]"),
            "beyond the 250 searches",
        ),
    ] {
        let index = cluster(&format!("egress: [{{{rule}}}], egressDeny: [{{{rule}}}]"));
        assert!(
            messages(&index).iter().all(|it| it.contains(part)),
            "{:?}",
            messages(&index)
        );
        let class = if rule.starts_with("toCIDR") {
            "reg0[25] && "
        } else {
            ""
        };
        assert_eq!(rules(&index), [format!("1003 drop {class}ip")]);
    }
    let index = cluster(&format!("egress: [{{toCIDR: [{}]}}]", networks(4000)));
    assert_eq!((messages(&index), rules(&index).len()), (Vec::new(), 1));
}

#[test]
fn pods_with_equal_labels_and_other_accounts_have_other_identities() {
    let pods = ["a", "b", "c"].into_iter().zip(["one", "one", "two"]).map(|(name, account)| {
        format!("{{kind: Pod, metadata: {{name: {name}, uid: {name}}}, spec: {{nodeName: n1, serviceAccountName: {account}}}}}")
    });
    let index = cluster_with(
        Features::of_new_cluster(),
        &Vec::from_iter(pods).join("\n---\n"),
    );
    let [a, b, c] = ["shop_a", "shop_b", "shop_c"].map(|name| {
        index.rows().values().find_map(|row| match row {
            NbRow::LogicalSwitchPort(it) if it.name == name => it.external_ids.get(keys::IDENTITY),
            _ => None,
        })
    });
    assert!(
        a.is_some() && a == b && c.is_some() && a != c,
        "{a:?} {b:?} {c:?}"
    );
}

#[test]
fn each_unserved_field_of_an_entry_is_named() {
    let entry = "{ports: [{port: '443'}], terminatingTLS: {a: b}, originatingTLS: {a: b}}";
    let found = messages(&cluster(&format!("egress: [{{toPorts: [{entry}]}}]")));
    for field in ["terminatingTLS", "originatingTLS"] {
        assert!(found.iter().any(|it| it.contains(field)), "{found:?}");
    }
}
