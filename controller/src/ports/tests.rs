//! Which claims get a port, and which are refused.

use super::*;

fn row(n: u128) -> Uuid {
    Uuid::from_u128(n)
}

fn claim(port: &str, interface: &str, ofport: u16) -> Claim {
    Claim {
        iface_id: port.into(),
        version: None,
        interface: interface.into(),
        ofport: Ofport::new(ofport).expect("a good port number"),
        enforced_mtu: None,
        is_installed: false,
    }
}

fn node(name: &str) -> NodeName {
    NodeName::from(name)
}

fn show(decisions: &Decisions) -> Vec<String> {
    let bindings = decisions.bindings.iter().map(|(port, bound)| match bound {
        Some(bound) => format!(
            "{port} -> {} {} {}",
            bound.node,
            bound.interface,
            bound.ofport.get()
        ),
        None => format!("{port} -> none"),
    });
    bindings
        .chain(decisions.refusals.iter().map(ToString::to_string))
        .collect()
}

#[test]
fn a_port_is_bound_once_its_claim_and_its_row_exist_in_either_order() {
    for terms_first in [true, false] {
        let mut ports = Ports::default();
        let claims = BTreeMap::from([(row(1), claim("p", "veth0", 5))]);
        if terms_first {
            ports.set_terms(&"p".into(), Some(Terms::default()));
            assert!(show(&ports.settle()).is_empty());
            ports.set_claims(&node("n1"), &claims);
        } else {
            ports.set_claims(&node("n1"), &claims);
            assert!(show(&ports.settle()).is_empty());
            ports.set_terms(&"p".into(), Some(Terms::default()));
        }
        assert_eq!(show(&ports.settle()), ["p -> n1 veth0 5"]);
        ports.set_claims(
            &node("n1"),
            &BTreeMap::from([(row(1), claim("p", "veth0", 7))]),
        );
        assert_eq!(
            show(&ports.settle()),
            ["p -> n1 veth0 7"],
            "the port number has changed"
        );
        ports.set_claims(
            &node("n1"),
            &BTreeMap::from([(row(1), claim("p", "eth9", 7))]),
        );
        assert_eq!(
            show(&ports.settle()),
            ["p -> n1 eth9 7"],
            "the interface's name has changed"
        );
        ports.set_claims(&node("n1"), &BTreeMap::new());
        assert_eq!(show(&ports.settle()), ["p -> none"]);
    }
}

#[test]
fn a_second_claim_is_refused_until_the_first_one_ends() {
    let mut ports = Ports::default();
    ports.set_terms(&"p".into(), Some(Terms::default()));
    ports.set_claims(
        &node("n2"),
        &BTreeMap::from([(row(2), claim("p", "veth2", 2))]),
    );
    assert_eq!(show(&ports.settle()), ["p -> n2 veth2 2"]);
    ports.set_claims(
        &node("n1"),
        &BTreeMap::from([(row(1), claim("p", "veth1", 1))]),
    );
    let refusal = "interface veth1 of node n1 claims port p, which interface veth2 of node n2 holds; delete one of the two";
    assert_eq!(show(&ports.settle()), [refusal]);
    ports.set_claims(
        &node("n1"),
        &BTreeMap::from([(row(1), claim("p", "veth1", 3))]),
    );
    assert!(
        show(&ports.settle()).is_empty(),
        "a known refusal is not returned again"
    );
    ports.set_claims(&node("n2"), &BTreeMap::new());
    assert_eq!(show(&ports.settle()), ["p -> n1 veth1 3"]);
}

#[test]
fn after_a_restart_the_previous_holder_keeps_its_port_in_any_order_of_reports() {
    let had = Claim {
        is_installed: true,
        ..claim("p", "veth1", 1)
    };
    for order in [["n1", "n2"], ["n2", "n1"]] {
        let mut ports = Ports::default();
        ports.set_terms(&"p".into(), Some(Terms::default()));
        for name in order {
            let claim = match name {
                "n1" => had.clone(),
                _ => claim("p", "fake", 2),
            };
            ports.set_claims(&node(name), &BTreeMap::from([(row(1), claim)]));
            ports.settle();
        }
        let holder = ports.holder("p").expect("two interfaces claim it");
        assert_eq!(holder.node, node("n1"), "{order:?}");
    }
}

#[test]
fn two_interfaces_of_one_node_cannot_share_a_port() {
    let mut ports = Ports::default();
    ports.set_terms(&"p".into(), Some(Terms::default()));
    let both = BTreeMap::from([(row(1), claim("p", "a", 1)), (row(2), claim("p", "b", 2))]);
    ports.set_claims(&node("n1"), &both);
    assert_eq!(
        show(&ports.settle()),
        [
            "p -> n1 a 1",
            "interface b of node n1 claims port p, which interface a of node n1 holds; delete one of the two"
        ]
    );
}

#[test]
fn a_port_with_a_requested_chassis_is_refused_to_other_nodes() {
    let mut ports = Ports::default();
    ports.set_terms(
        &"p".into(),
        Some(Terms {
            requested_chassis: Some("n2".into()),
            version: None,
        }),
    );
    ports.set_claims(
        &node("n1"),
        &BTreeMap::from([(row(1), claim("p", "veth1", 1))]),
    );
    let refusal = "interface veth1 of node n1 claims port p, which options:requested-chassis reserves for node n2";
    assert_eq!(show(&ports.settle()), [refusal]);
    ports.set_claims(
        &node("n2"),
        &BTreeMap::from([(row(2), claim("p", "veth2", 2))]),
    );
    assert_eq!(show(&ports.settle()), ["p -> n2 veth2 2"]);
    ports.set_terms(
        &"p".into(),
        Some(Terms {
            requested_chassis: Some("n1".into()),
            version: None,
        }),
    );
    assert_eq!(
        show(&ports.settle()),
        [
            "p -> n1 veth1 1",
            "interface veth2 of node n2 claims port p, which options:requested-chassis reserves for node n1"
        ]
    );
}

#[test]
fn an_interface_of_another_incarnation_is_not_bound() {
    let mut ports = Ports::default();
    ports.set_terms(
        &"p".into(),
        Some(Terms {
            requested_chassis: None,
            version: Some("uid-2".into()),
        }),
    );
    let mut old = claim("p", "veth1", 1);
    ports.set_claims(&node("n1"), &BTreeMap::from([(row(1), old.clone())]));
    assert!(show(&ports.settle())[0].contains("has no external_ids:iface-id-ver"));
    old.version = Some("uid-1".into());
    let mut new = claim("p", "veth2", 2);
    new.version = Some("uid-2".into());
    ports.set_claims(&node("n1"), &BTreeMap::from([(row(1), old), (row(2), new)]));
    let shown = show(&ports.settle());
    assert_eq!(shown[0], "p -> n1 veth2 2");
    assert!(
        shown[1].contains("reserves for uid-2; the interface has uid-1"),
        "{shown:?}"
    );
}

#[test]
fn a_deleted_port_has_no_holder_and_no_refusals() {
    let mut ports = Ports::default();
    ports.set_terms(&"p".into(), Some(Terms::default()));
    ports.set_claims(&node("n1"), &BTreeMap::from([(row(1), claim("p", "a", 1))]));
    ports.settle();
    ports.set_terms(&"p".into(), None);
    assert_eq!(show(&ports.settle()), ["p -> none"]);
    assert_eq!(ports.bindings().count(), 0);
    ports.set_claims(&node("n1"), &BTreeMap::new());
    ports.settle();
    assert!(ports.table.iter().next().is_none() && ports.nodes.is_empty());
}

#[test]
fn the_second_requested_node_has_the_target_until_the_first_has_no_interface() {
    let mut ports = Ports::default();
    let terms = Terms {
        requested_chassis: Some("n2,n1".into()),
        version: None,
    };
    ports.set_terms(&"p".into(), Some(terms));
    let mut step = |name: &str, interfaces: &[&str]| {
        let claims = (1..).zip(interfaces);
        let claims = claims.map(|(number, it)| (row(number), claim("p", it, 5)));
        ports.set_claims(&node(name), &claims.collect());
        let mut lines = show(&ports.settle());
        for target in ports.take_targets().into_values() {
            lines.push(format!(
                "target {:?}",
                target.as_ref().map(|it| &it.interface)
            ));
        }
        lines.join("; ")
    };
    assert_eq!(step("n1", &["a"]), "p -> n1 a 5");
    assert_eq!(step("n2", &["b"]), r#"p -> n2 b 5; target Some("a")"#);
    assert!(step("n3", &["c"]).ends_with("reserves for node n2,n1"));
    assert!(step("n1", &["a", "d"]).contains("which interface a of node n1 holds"));
    assert_eq!(step("n2", &[]), "p -> n1 a 5; target None");
}

#[test]
fn an_alias_claims_its_port_unless_another_port_has_that_name() {
    let mut ports = Ports::default();
    let claims = BTreeMap::from([(row(1), claim("pod", "veth0", 5))]);
    ports.set_claims(&node("n1"), &claims);
    ports.set_terms(&"vm".into(), Some(Terms::default()));
    assert!(show(&ports.settle()).is_empty());
    ports.set_aliases(&"vm".into(), vec!["pod".into()]);
    assert_eq!(show(&ports.settle()), ["vm -> n1 veth0 5"]);
    ports.set_terms(&"pod".into(), Some(Terms::default()));
    assert_eq!(show(&ports.settle()), ["pod -> n1 veth0 5", "vm -> none"]);
    ports.set_terms(&"pod".into(), None);
    assert_eq!(show(&ports.settle()), ["pod -> none", "vm -> n1 veth0 5"]);
    ports.set_aliases(&"vm".into(), Vec::new());
    assert_eq!(show(&ports.settle()), ["vm -> none"]);
}
