//! Rules with `domainNames`.

use weft_schema::internal::domain_name::{NAME, SERVERS};

use super::*;

fn dns(address: &str) -> Object {
    let service = json!({
        "metadata": {"namespace": "kube-system", "name": "kube-dns"},
        "spec": {"clusterIP": address, "ports": [{"port": 53, "protocol": "UDP"}]},
    });
    Object::Service(serde_json::from_value(service).unwrap())
}

fn with_rule(kind: PolicyKind, tier: &str, direction: &str, rule: Value) -> Index {
    let mut index = index();
    let spec =
        json!({"tier": tier, "priority": 0, "subject": {"namespaces": {}}, direction: [rule]});
    index.apply(of_cluster(kind, "p", spec));
    index.apply(dns("10.96.0.10"));
    index.translate();
    index
}

/// `NAME SERVERS` of every ACL with a domain name.
fn names(index: &Index) -> Vec<String> {
    let names = index.rows().values().filter_map(|row| match row {
        NbRow::Acl(row) => Some(format!(
            "{} {}",
            row.external_ids.get(NAME)?,
            row.external_ids[SERVERS]
        )),
        _ => None,
    });
    BTreeSet::from_iter(names).into_iter().collect()
}

#[test]
fn each_name_has_an_acl_that_allows_no_address_by_itself() {
    let to =
        json!([{"domainNames": ["Example.com.", "example.com"]}, {"networks": ["192.0.2.0/24"]}]);
    let protocols = json!([{"tcp": {"destinationPort": {"number": 443}}}]);
    let ports = json!([{"portNumber": {"protocol": "TCP", "port": 443}}]);
    for (kind, rule) in [
        (
            PolicyKind::Cluster,
            json!({"action": "Accept", "to": to, "protocols": protocols}),
        ),
        (
            PolicyKind::Admin,
            json!({"action": "Allow", "to": to, "ports": ports}),
        ),
    ] {
        let index = with_rule(kind, "Admin", "egress", rule);
        assert_eq!(messages(&index), [""; 0]);
        assert_eq!(names(&index), ["example.com 10.96.0.10"]);
        let start = "1 30000 allow-related inport == @<{<all>}: <all>> &&";
        assert_eq!(
            acls(&index),
            [
                format!("{start} ct_label.label == 0xcfbff0d1 && tcp.dst == 443"),
                format!("{start} ip4.dst == 192.0.2.0/24 && tcp.dst == 443"),
            ]
        );
    }
}

#[test]
fn the_acls_follow_the_dns_service_and_its_absence_is_reported() {
    let rule = json!({"action": "Accept", "to": [{"domainNames": ["*.a.b", "c.d"]}]});
    let mut index = with_rule(PolicyKind::Cluster, "Admin", "egress", rule);
    index.apply(dns("10.96.0.53"));
    index.translate();
    assert_eq!(names(&index), ["*.a.b 10.96.0.53", "c.d 10.96.0.53"]);
    index.delete(&ObjectRef::service("kube-system", "kube-dns"));
    index.translate();
    assert_eq!(names(&index), ["*.a.b ", "c.d "]);
    let messages = messages(&index);
    assert!(
        messages.len() == 1 && messages[0].contains("kube-system/kube-dns"),
        "{messages:?}"
    );
}

#[test]
fn names_where_the_api_has_none_fail_closed() {
    let named = json!([{"domainNames": ["a.b"]}]);
    let accept = |to: Value| json!({"action": "Accept", "to": to});
    let http = json!([{"destinationNamedPort": "http"}]);
    for (tier, direction, rule, expected) in [
        (
            "Admin",
            "egress",
            json!({"action": "Deny", "to": named}),
            "denies everything",
        ),
        (
            "Admin",
            "egress",
            json!({"action": "Pass", "to": named}),
            "denies everything",
        ),
        (
            "Admin",
            "ingress",
            json!({"action": "Accept", "from": named}),
            "only egress rules",
        ),
        (
            "Baseline",
            "egress",
            accept(named.clone()),
            "use the tier Admin",
        ),
        (
            "Admin",
            "egress",
            json!({"action": "Accept", "to": named, "protocols": http}),
            "no named ports",
        ),
        (
            "Admin",
            "egress",
            accept(json!([{"domainNames": ["a.b", "a*.b"]}])),
            "not a domain name",
        ),
        (
            "Admin",
            "egress",
            accept(json!([{"domainNames": ["a.b"], "nodes": {}}])),
            "exclude each other",
        ),
    ] {
        let index = with_rule(PolicyKind::Cluster, tier, direction, rule);
        let messages = messages(&index);
        assert!(
            messages.len() == 1 && messages[0].contains(expected),
            "{messages:?}"
        );
        let acls = acls(&index);
        assert!(acls.iter().all(|it| it.contains(" drop ")), "{acls:?}");
        assert_eq!(acls.len(), usize::from(expected == "denies everything"));
    }
}
