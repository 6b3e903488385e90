//! Beside another pod network: reports of nodes become annotations, and then ports.

use super::*;

fn beside() -> Index {
    let config = Config {
        records: Records::Annotations,
        ..Config::default()
    };
    let features = Features {
        is_policy_only: true,
        ..Features::default()
    };
    let mut index = Index::with(config, features, Vec::new()).unwrap();
    index.set_nodes(["n1", "n2"]);
    index.apply(namespace("shop", &[]));
    index.apply(pod("shop", "a", "n1", &[]));
    index.apply(pod("shop", "b", "n2", &[]));
    index
}

/// Lets a node report 10.244.1.2 for a pod. Stores and returns the resulting annotations.
fn report(index: &mut Index, (node, pod, uid): (&str, &str, &str), time: u64) -> Vec<String> {
    let report = format!("{time} 02:00:00:00:00:0{time} 10.244.1.2 10.244.1.1");
    index.hear(Reported {
        node: node.into(),
        port: format!("shop_{pod}").into(),
        report: Some((uid.into(), Arc::new(report.parse().unwrap()))),
    });
    let notes = index.translate().notes;
    notes.iter().for_each(|it| index.noted(it));
    index.translate();
    notes.into_iter().map(|it| it.value).collect()
}

fn holds(index: &Index, pod: &str) -> bool {
    let held = (index.addresses.reports).addresses_of(&PodId::new("shop", pod));
    !held.is_empty()
}

#[test]
fn only_the_report_of_a_pods_own_node_and_uid_is_stored() {
    let mut index = beside();
    assert_eq!(report(&mut index, ("n2", "a", "uid-shop-a"), 1), [""; 0]);
    assert_eq!(report(&mut index, ("n1", "a", "uid-earlier"), 1), [""; 0]);
    assert!(!holds(&index, "a"));
    assert_eq!(
        report(&mut index, ("n1", "a", "uid-shop-a"), 1),
        ["uid-shop-a 1 02:00:00:00:00:01 10.244.1.2 10.244.1.1"]
    );
    assert!(holds(&index, "a"));
}

#[test]
fn a_stored_report_is_stored_again_after_an_edit_unless_its_node_has_withdrawn_it() {
    let mut index = beside();
    let stored = report(&mut index, ("n1", "a", "uid-shop-a"), 2);
    let edited = [(
        cover::ANNOTATION,
        "uid-shop-a 1 02:00:00:00:00:01 10.244.1.9",
    )];
    index.apply(pod("shop", "a", "n1", &edited));
    let notes = index.translate().notes;
    assert_eq!(Vec::from_iter(notes.iter().map(|it| &*it.value)), stored);
    index.noted(&notes[0]);
    index.translate();
    index.hear(Reported {
        node: "n1".into(),
        port: "shop_a".into(),
        report: None,
    });
    index.apply(pod("shop", "a", "n1", &edited));
    assert_eq!(index.translate().notes, []);
}

#[test]
fn a_copied_annotation_gives_a_pod_no_address() {
    let mut index = beside();
    let stored = report(&mut index, ("n1", "a", "uid-shop-a"), 1);
    index.apply(pod("shop", "b", "n2", &[(cover::ANNOTATION, &stored[0])]));
    index.translate();
    assert!(holds(&index, "a") && !holds(&index, "b"));
}

#[test]
fn of_two_pods_with_one_address_the_later_one_holds_it_until_it_ends() {
    let mut index = beside();
    report(&mut index, ("n2", "b", "uid-shop-b"), 2);
    report(&mut index, ("n1", "a", "uid-shop-a"), 1);
    assert!(!holds(&index, "a") && holds(&index, "b"));
    let problems = messages(&index).concat();
    assert!(
        problems.contains("n2 has reported 10.244.1.2"),
        "{problems}"
    );
    index.delete_pod(&PodId::new("shop", "b"));
    index.translate();
    assert!(holds(&index, "a"));
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn a_load_balancer_is_left_to_other_programs_without_a_warning() {
    let mut index = beside();
    let service = serde_json::json!({
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"type": "LoadBalancer", "clusterIP": "10.96.0.5", "externalIPs": ["192.0.2.1"], "ports": [{"port": 80}]},
    });
    index.apply(Object::Service(serde_json::from_value(service).unwrap()));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn an_annotation_of_the_full_mode_is_refused_by_name_while_it_exists() {
    let mut index = beside();
    index.apply(namespace("shop", &[("weft.dev/router", "own")]));
    index.translate();
    let problems = messages(&index).concat();
    assert!(problems.contains("weft.dev/router") && problems.contains("needs mode: full"));
    index.apply(namespace("shop", &[]));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
}
