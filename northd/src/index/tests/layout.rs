//! The layout of a new cluster: namespaces share the blocks of a node, and floods stay on it.

use super::*;

fn shared(cidr: &str, records: Records) -> Index {
    let config = Config {
        cluster_cidrs: vec![cidr.parse().unwrap()],
        records,
        ..Config::default()
    };
    let features = Features::of_new_cluster();
    let mut index = Index::with(config, features, Vec::new()).unwrap();
    index.set_nodes(["n1", "n2"]);
    index
}

/// Translates, and confirms all notes. Returns these.
fn settle(index: &mut Index) -> Vec<Note> {
    let notes = index.translate().notes;
    notes.iter().for_each(|note| index.noted(note));
    index.translate();
    notes
}

/// The networks of a namespace's router port, and whether it has host routes.
fn gateways(index: &Index, namespace: &str) -> (String, bool) {
    let uuid = RowId::<LogicalRouterPort>::derived(namespace).uuid();
    let Some(NbRow::LogicalRouterPort(port)) = index.rows().get(&uuid) else {
        return (String::new(), false);
    };
    let networks = Vec::from_iter(port.networks.iter().cloned()).join(" ");
    (networks, port.options.contains_key("weft-host-routes"))
}

fn stored(namespace: &str, name: &str, address: &str) -> Object {
    let value = format!(r#"{{"address":"{address}","uid":"uid-{namespace}-{name}"}}"#);
    pod(namespace, name, "n1", &[(ALLOCATION, &value)])
}

#[test]
fn the_network_of_kubeadm_holds_250_pods_of_as_many_namespaces_on_each_of_250_nodes() {
    let mut index = shared("10.244.0.0/16", Records::Rows);
    let nodes = Vec::from_iter((0..250).map(|number| format!("n{number}")));
    index.set_nodes(nodes.iter().map(String::as_str));
    for number in 0..250 {
        for node in &nodes {
            index.apply(pod(&format!("ns{number}"), node, node, &[]));
        }
    }
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    assert_eq!(ports(&index).len(), 62_500);
}

#[test]
fn the_first_pod_of_a_namespace_on_a_node_changes_only_its_port_and_its_switch() {
    let mut index = shared("10.128.0.0/14", Records::Rows);
    index.apply(pod("office", "app", "n2", &[]));
    index.apply(pod("shop", "db", "n1", &[]));
    index.translate();
    index.apply(pod("shop", "web", "n2", &[]));
    assert!(index.take_nodes().is_some());
    assert_eq!(index.translate().changes.len(), 2);
    assert_eq!(index.take_nodes(), None, "a pod lists no nodes");
    let expected = [
        "office_app: 10.128.0.1/32",
        "shop_db: 10.128.1.1/32",
        "shop_web: 10.128.0.2/32",
    ];
    assert_eq!(ports(&index), expected);
    assert_eq!(gateways(&index, "shop"), ("169.254.77.1/32".into(), true));
}

#[test]
fn a_node_takes_another_block_when_its_own_is_full_and_never_uses_the_edges() {
    let mut index = shared("10.128.0.0/14", Records::Rows);
    for number in 0..255 {
        index.apply(pod("shop", &format!("p{number:03}"), "n1", &[]));
    }
    index.translate();
    let ports = ports(&index);
    assert_eq!(ports[0], "shop_p000: 10.128.0.1/32");
    let last = ["shop_p253: 10.128.0.254/32", "shop_p254: 10.128.1.1/32"];
    assert_eq!(ports[253..], last);
}

#[test]
fn running_pods_keep_their_block_and_it_returns_to_the_node_after_them() {
    // Aggregates are /28 here.
    let mut index = shared("10.0.0.0/24", Records::Annotations);
    index.apply(stored("shop", "old", "10.0.0.1/29"));
    index.apply(pod("shop", "new", "n1", &[]));
    let notes = settle(&mut index);
    assert!(notes[0].value.contains("10.0.0.8/32"), "{notes:?}");
    assert_eq!(
        ports(&index),
        ["shop_new: 10.0.0.8/32", "shop_old: 10.0.0.1/32"]
    );
    assert_eq!(
        gateways(&index, "shop"),
        ("10.0.0.0/29 169.254.77.1/32".into(), true)
    );

    index.delete(&ObjectRef::pod("shop", "old"));
    for number in 0..13 {
        index.apply(pod("office", &format!("p{number}"), "n1", &[]));
    }
    settle(&mut index);
    assert_eq!(gateways(&index, "shop"), ("169.254.77.1/32".into(), true));
    assert_eq!(
        (ports(&index).len(), index.addresses.given_to_nodes()),
        (14, 16)
    );
}

#[test]
fn single_addresses_stay_when_new_pods_get_blocks_again() {
    let mut index = leader_of_one_node();
    index.apply(stored("shop", "single", "10.128.0.3/32"));
    index.apply(pod("shop", "new", "n1", &[]));
    settle(&mut index);
    assert_eq!(
        ports(&index),
        ["shop_new: 10.128.0.9/32", "shop_single: 10.128.0.3/32"]
    );
    assert_eq!(
        gateways(&index, "shop"),
        ("10.128.0.8/29 169.254.77.1/32".into(), true)
    );
}

#[test]
fn pods_that_have_outlived_a_removal_keep_their_addresses_and_find_their_gateway() {
    for (of_office, expected) in [
        ("10.128.0.9", "10.128.0.0/29 169.254.77.1/32"),
        ("10.128.0.2", "169.254.77.1/32"),
        ("10.128.0.8", "169.254.77.1/32"),
    ] {
        let mut index = shared("10.128.0.0/14", Records::Annotations);
        for (namespace, address) in [("office", of_office), ("shop", "10.128.0.1")] {
            let Object::Pod(mut pod) = pod(namespace, "app", "n1", &[]) else {
                unreachable!("a pod");
            };
            pod.addresses.push(address.parse().unwrap());
            index.apply(Object::Pod(pod));
        }
        settle(&mut index);
        let office = format!("office_app: {of_office}/32");
        assert_eq!(ports(&index), [&*office, "shop_app: 10.128.0.1/32"]);
        assert_eq!(gateways(&index, "shop"), (expected.into(), true));
    }
}

#[test]
fn a_pod_can_ask_for_any_free_address_of_its_node() {
    let mut index = shared("10.128.0.0/14", Records::Rows);
    for (namespace, address) in [
        ("a", "10.128.5.8"),
        ("b", "10.128.5.8"),
        ("c", "10.128.5.255"),
    ] {
        index.apply(pod(namespace, "app", "n1", &[(ADDRESSES, address)]));
    }
    index.translate();
    assert_eq!(ports(&index), ["a_app: 10.128.5.8/32"]);
    let messages = messages(&index);
    assert!(
        messages[0].contains("in use by a pod of another namespace"),
        "{messages:?}"
    );
    assert!(
        messages[1].contains("the first or the last of its block 10.128.5.0/24"),
        "{messages:?}"
    );
}

#[test]
fn floods_cross_nodes_only_in_namespaces_that_ask_or_have_subnets() {
    let of_ovn = "k8s.ovn.org/multicast-enabled";
    for (annotations, is_local) in [
        (&[][..], true),
        (&[(MULTICAST, "true")], false),
        (&[(of_ovn, "true")], false),
        (&[(of_ovn, "true"), (MULTICAST, "false")], true),
        (&[(SUBNETS, "10.7.0.0/24")], false),
    ] {
        let mut index = shared("10.128.0.0/14", Records::Rows);
        index.apply(namespace("shop", annotations));
        index.translate();
        let uuid = RowId::<LogicalSwitch>::derived("shop").uuid();
        let NbRow::LogicalSwitch(switch) = &index.rows()[&uuid] else {
            unreachable!("a switch");
        };
        assert_eq!(
            switch.external_ids.contains_key("weft-multicast"),
            is_local,
            "{annotations:?}"
        );
    }
}
