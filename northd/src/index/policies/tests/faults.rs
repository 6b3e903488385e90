//! Policies with errors: they fail closed, and only for the pods that they may select.

use super::*;

#[test]
fn what_cannot_be_read_fails_closed_and_is_named() {
    let db = json!({"matchLabels": {"app": "db"}});
    let from = |peer: Value| json!({"podSelector": db, "ingress": [{"from": [peer]}]});
    let outside = json!({"cidr": "10.0.0.0/8", "except": ["192.0.2.0/24"]});
    let unknown = json!([{"key": "app", "operator": "Near", "values": ["web"]}]);
    let cases = [
        (
            from(json!({"ipBlock": outside})),
            "NetworkPolicy shop/p: spec.ingress[0].from[0].ipBlock.except[0]",
        ),
        (
            from(json!({"podSelector": {"matchExpressions": unknown}})),
            "NetworkPolicy shop/p: spec.ingress[0].from[0].podSelector.matchExpressions[0]",
        ),
        (
            from(json!({})),
            "NetworkPolicy shop/p: spec.ingress[0].from[0]",
        ),
        (
            json!({"podSelector": db, "ingress": [{"ports": [{"port": 9, "endPort": 8}]}]}),
            "NetworkPolicy shop/p: spec.ingress[0].ports[0]",
        ),
    ];
    for (spec, expected) in cases {
        let mut index = index();
        index.apply(policy("p", spec.clone()));
        index.translate();
        let messages = messages(&index);
        assert!(
            messages.len() == 1 && messages[0].starts_with(expected),
            "{messages:?}"
        );
        // Nothing is allowed, and only these pods are affected.
        assert_eq!(
            acls(&index),
            ["2 1000 drop outport == @<shop: app=db> && ip"],
            "{spec}"
        );
    }
    // A policy of the cluster with too many changes of action denies the rest.
    let mut index = index();
    let all = json!({"namespaces": {}});
    let rules = (0..30).map(|number| {
        let action = if number % 2 == 0 { "Accept" } else { "Pass" };
        json!({"action": action, "from": [all]})
    });
    let ingress: Vec<Value> = rules.collect();
    let spec = json!({"subject": all, "tier": "Admin", "ingress": ingress});
    index.apply(of_cluster(PolicyKind::Cluster, "long", spec));
    index.translate();
    let denying = acls(&index).into_iter().find(|acl| acl.contains("drop"));
    assert!(denying.is_some_and(|acl| acl.starts_with("1 29976 drop")));
    assert_eq!(messages(&index).len(), 1);
}

#[test]
fn without_a_readable_subject_a_policy_only_denies() {
    let unknown = json!({"matchExpressions": [{"key": "app", "operator": "in", "values": ["db"]}]});
    let mut index = index();
    let spec = json!({"podSelector": unknown, "ingress": [{}]});
    index.apply(policy("p", spec));
    let all = json!({"namespaces": {}});
    let rule = |action| json!({"action": action, "from": [all]});
    let ingress = json!([rule("Accept"), rule("Deny"), rule("Pass")]);
    let spec = json!({"subject": {"namespaces": unknown}, "tier": "Admin", "ingress": ingress});
    index.apply(of_cluster(PolicyKind::Cluster, "p", spec));
    index.translate();
    assert_eq!(messages(&index).len(), 2);
    let acls = acls(&index);
    assert!(
        acls.len() == 2 && acls.iter().all(|acl| acl.contains(" drop ")),
        "{acls:?}"
    );
}

/// The only message about a policy, and its ACLs.
fn outcome(policy: Object) -> (String, Vec<String>) {
    let mut index = index();
    index.apply(policy);
    index.translate();
    let [message] = messages(&index).try_into().expect("one message");
    (message, acls(&index))
}

#[test]
fn the_valid_conditions_of_a_faulty_subject_still_limit_it() {
    let pods =
        json!({"matchLabels": {"app": "db"}, "matchExpressions": [{"key": "a", "operator": "in"}]});
    let (_, acls) = outcome(policy("p", json!({"podSelector": pods})));
    assert_eq!(acls, ["2 1000 drop outport == @<shop: app=db> && ip"]);
    let sales = json!({"matchLabels": {"team": "sales"}});
    for (pods, selected) in [
        (pods, "{team=sales}: app=db"),
        (json!(7), "{team=sales}: <all>"),
    ] {
        let subject = json!({"pods": {"namespaceSelector": sales, "podSelector": pods}});
        let rule = json!({"action": "Deny", "from": [{"namespaces": {}}]});
        let spec = json!({"tier": "Admin", "subject": subject, "ingress": [rule]});
        let (message, acls) = outcome(of_cluster(PolicyKind::Cluster, "p", spec));
        assert!(message.ends_with(selected), "{message}");
        assert!(
            acls.len() == 1 && acls[0].contains(&format!("@<{selected}>")),
            "{acls:?}"
        );
    }
}

#[test]
fn a_typing_error_of_an_administrator_opens_nothing_and_closes_only_the_subject() {
    let all = json!([{"namespaces": {}}]);
    let denying = |protocol| json!([{"action": "Deny", "from": all, "protocols": [protocol]}]);
    let misspelt = json!([{"action": "Accept", "from": [{"namespaces": {"matchLabel": {}}}]}]);
    // The key of `spec`, its value, the rest of the field in the message, and whether everything is
    // denied.
    for (key, value, field, denies) in [
        ("tier", json!("baseline"), "", false),
        ("priority", json!(5_000), "", false),
        (
            "ingress",
            misspelt,
            "[0].from[0].namespaces.matchLabel",
            false,
        ),
        (
            "ingress",
            json!([{"action": "Deny", "form": all}]),
            "[0].form",
            true,
        ),
        ("ingress", json!([{"action": "Pass"}]), "[0].from", true),
        ("ingress", json!({"action": "Deny"}), "", true),
        (
            "ingress",
            denying(json!({"tcp": {}, "udp": {}})),
            "[0].protocols[0]",
            true,
        ),
        (
            "ingress",
            denying(json!({"tcp": {"destinationPort": 80}})),
            "[0].protocols[0].tcp.destinationPort",
            true,
        ),
    ] {
        let subject = json!({"namespaces": {"matchLabels": {"a": "b"}}});
        let mut spec = json!({"tier": "Admin", "subject": subject, "ingress": [{"name": "all", "action": "Accept", "from": all}]});
        spec[key] = value;
        let (message, acls) = outcome(of_cluster(PolicyKind::Cluster, "p", spec));
        assert!(
            message.contains(&format!(" spec.{key}{field}: ")),
            "{message}"
        );
        let denial = denies.then_some("1 30000 drop outport == @<{a=b}: <all>> && ip");
        assert_eq!(acls, denial.as_slice(), "{message}");
    }
    let spec = json!({"subject": all[0], "ingres": denying(json!({"tcp": {}}))});
    let (message, acls) = outcome(of_cluster(PolicyKind::Admin, "p", spec));
    assert!(
        message.contains("spec.ingres: ") && acls.len() == 2,
        "{message} {acls:?}"
    );
}
