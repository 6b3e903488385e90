//! Policies that ask for too many flows.

use super::*;

#[test]
fn the_largest_policies_allow_nothing_while_their_namespace_asks_for_too_many_flows() {
    let wide = |name, rules, exceptions| {
        let except = Vec::from_iter((0..exceptions).map(|it: u8| format!("2001:{it:x}::1/128")));
        let rule = json!({"from": [{"ipBlock": {"cidr": "::/0", "except": except}}]});
        policy(name, json!({"ingress": vec![rule; rules]}))
    };
    let allowing = |index: &mut Index| {
        index.translate();
        let rows = index.rows().values();
        rows.filter(|row| matches!(row, NbRow::Acl(acl) if acl.action != "drop"))
            .count()
    };
    let mut index = index();
    // 29 prefixes beside the shared ones, 96 for each exception, and the verdict.
    index.apply(wide("large", 40, 8));
    assert_eq!(allowing(&mut index), 40);
    index.apply(wide("smaller", 30, 8));
    assert_eq!(allowing(&mut index), 30);
    let found = messages(&index).join("\n");
    assert!(
        found.contains("shop/large") && found.contains("needs 31920 flows"),
        "{found}"
    );
    index.delete(&ObjectRef::network_policy("shop", "smaller"));
    assert_eq!((allowing(&mut index), messages(&index)), (40, Vec::new()));
    index.apply(wide("large", 100, 100));
    assert_eq!(allowing(&mut index), 0);
    let found = messages(&index);
    assert!(found[0].contains("the limit is 8000"), "{found:?}");
    assert!(
        found.len() == 33 && found[32].contains("68 more problems"),
        "{found:?}"
    );
}

#[test]
fn a_port_counts_for_both_address_families() {
    let mut index = index();
    let ports = Vec::from_iter((1..=4_200).map(|port| json!({"port": port})));
    index.apply(policy("ports", json!({"ingress": [{"ports": ports}]})));
    index.translate();
    assert!(messages(&index).concat().contains("needs 8401 flows"));
}

#[test]
fn the_numbers_of_a_named_port_count_towards_the_limit_of_their_own_namespace() {
    for direction in ["Ingress", "Egress"] {
        let mut index = index();
        let rules = vec![json!({"ports": [{"port": "http"}]}); 500];
        let spec = json!({"policyTypes": [direction], direction.to_lowercase(): rules});
        index.apply(policy("named", spec));
        let mut add_pods = |namespace| {
            (1..=35).for_each(|port| index.apply(pod(namespace, &format!("p{port}"), "x", port)));
            index.translate();
            messages(&index).concat()
        };
        assert_eq!(add_pods("office"), "");
        assert!(add_pods("shop").contains("allows nothing"), "{direction}");
        assert_eq!(acls(&index).len(), 1);
        for (namespace, port) in (1..=35).flat_map(|port| [("shop", port), ("office", port)]) {
            index.delete(&ObjectRef::pod(namespace, &format!("p{port}")));
        }
        index.translate();
        assert_eq!((messages(&index), acls(&index).len()), (Vec::new(), 2));
    }
}

#[test]
fn many_new_policies_do_not_displace_an_older_one() {
    let mut index = index();
    let mut add = |name: &str, year: u32, rules| {
        let Object::NetworkPolicy(mut policy) = policy(
            name,
            json!({"ingress": vec![json!({"ports": [{"port": 1, "endPort": 65_534}]}); rules]}),
        ) else {
            unreachable!()
        };
        policy.metadata.creation_timestamp =
            serde_json::from_value(json!(format!("{year}-01-01T00:00:00Z"))).unwrap();
        index.apply(Object::NetworkPolicy(policy));
    };
    add("oversized", 2019, 1_000);
    add("older", 2020, 200);
    (0..8).for_each(|number| add(&format!("new{number}"), 2021, 100));
    index.translate();
    let refused = index.diagnostics().map(|it| it.object.unwrap().name);
    assert_eq!(Vec::from_iter(refused), ["new6", "new7", "oversized"]);
}

#[test]
fn a_range_of_ports_counts_with_its_masks() {
    let mut index = index();
    let rule = |it: u16| json!({"ports": [{"port": 2 * it, "endPort": 2 * it + 1}]});
    index.apply(policy(
        "ranges",
        json!({"ingress": Vec::from_iter((1..=2_000).map(rule))}),
    ));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
}
