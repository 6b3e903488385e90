//! Assignments in annotations: a port exists only after its annotation, and addresses stay the same
//! after a restart.

use super::*;

fn remembering() -> Index {
    remembering_in(Records::Annotations)
}

fn remembering_in(records: Records) -> Index {
    let mut index = Index::new(Config {
        hosts: Some(HostConfig::default()),
        namespace_cidrs: vec!["10.7.0.0/16".parse().unwrap()],
        records,
        ..Config::default()
    })
    .unwrap();
    for name in ["n1", "n2"] {
        index.apply(node(name, &[]));
    }
    index.apply(namespace("shop", &[]));
    index
}

fn node(name: &str, annotations: &[(&str, &str)]) -> Object {
    Object::Node(Box::new(Node {
        metadata: metadata("", name, annotations),
        ..Node::default()
    }))
}

/// `KIND NAME: VALUE` of each note.
fn written(translation: &Translation) -> Vec<String> {
    let notes = translation.notes.iter();
    notes
        .map(|it| format!("{}: {}", it.object, it.value))
        .collect()
}

fn pod_ports(index: &Index) -> Vec<String> {
    let mut ports = ports(index);
    ports.retain(|port| !port.starts_with("_join"));
    ports
}

const WEB_0: &str = r#"{"address":"10.128.0.1/29","mac":"0a:58:0a:80:00:01","labels":"2de4b3be-950e-5cd2-a0b5-10b8fce4fdba","uid":"uid-shop-web-0"}"#;

#[test]
fn a_pod_has_a_port_once_its_address_is_stored() {
    let mut index = remembering();
    index.translate();
    index.apply(pod("shop", "web-0", "n1", &[]));
    let translation = index.translate();
    assert_eq!(written(&translation), [format!("Pod shop/web-0: {WEB_0}")]);
    assert_eq!(translation.notes[0].uid, "uid-shop-web-0");
    assert_eq!(pod_ports(&index), [""; 0]);

    index.noted(&translation.notes[0]);
    let translation = index.translate();
    assert_eq!(written(&translation), [""; 0]);
    let port = "shop_web-0: 10.128.0.1/32 fd77:6566:7400::a80:1/128";
    assert_eq!(pod_ports(&index), [port]);

    // An event that is older than the annotation, then the one with the annotation.
    index.apply(pod("shop", "web-0", "n1", &[]));
    assert_eq!(index.translate(), Translation::default());
    index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]));
    assert_eq!(index.translate(), Translation::default());
}

#[test]
fn after_a_restart_pods_have_their_stored_addresses() {
    // Without stored addresses, db would get the first one, because pods get theirs in the order of
    // their names.
    let db = r#"{"address":"10.128.0.2/29","uid":"uid-shop-db"}"#;
    let mut index = remembering();
    index.apply(pod("shop", "db", "n1", &[(ALLOCATION, db)]));
    index.apply(pod("shop", "new", "n1", &[]));
    index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]));
    let translation = index.translate();
    let new = r#"{"address":"10.128.0.3/29","mac":"0a:58:0a:80:00:03","labels":"2de4b3be-950e-5cd2-a0b5-10b8fce4fdba","uid":"uid-shop-new"}"#;
    let pods = written(&translation);
    let pods: Vec<&String> = pods.iter().filter(|it| it.starts_with("Pod")).collect();
    assert_eq!(pods, [&format!("Pod shop/new: {new}")]);
    assert_eq!(
        pod_ports(&index),
        [
            "shop_db: 10.128.0.2/32 fd77:6566:7400::a80:2/128",
            "shop_web-0: 10.128.0.1/32 fd77:6566:7400::a80:1/128",
        ]
    );
}

/// The identity of a port, and whether its pod's labels have changed since.
fn identity(index: &Index, name: &str) -> (Option<String>, bool) {
    let ids = index.rows().values().find_map(|row| match row {
        NbRow::LogicalSwitchPort(port) if port.name == name => Some(&port.external_ids),
        _ => None,
    });
    let ids = ids.expect("a port");
    (
        ids.get("weft-identity").cloned(),
        ids.contains_key("weft-relabelled"),
    )
}

#[test]
fn a_pod_keeps_its_identity_with_other_labels_and_cannot_take_that_of_another_namespace() {
    let relabelled = || {
        let Object::Pod(mut pod) = pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]) else {
            unreachable!("a pod");
        };
        pod.labels.insert("app".into(), "new".into());
        Object::Pod(pod)
    };
    let mut index = remembering();
    index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]));
    let old = r#"{"address":"10.128.0.2/29","uid":"uid-shop-old"}"#;
    index.apply(pod("shop", "old", "n1", &[(ALLOCATION, old)]));
    let copied = WEB_0
        .replace("shop", "office")
        .replace(".1/", ".9/")
        .replace(":01", ":09");
    index.apply(namespace("office", &[]));
    index.apply(pod("office", "web-0", "n1", &[(ALLOCATION, &copied)]));
    index.translate();
    let (first, is_relabelled) = identity(&index, "shop_web-0");
    assert!(first.is_some() && !is_relabelled);
    assert_eq!(identity(&index, "shop_old"), (None, false));
    assert_ne!(identity(&index, "office_web-0").0, first);
    for mut index in [index, remembering(), remembering_in(Records::Others)] {
        index.apply(relabelled());
        index.translate();
        assert_eq!(identity(&index, "shop_web-0"), (first.clone(), true));
    }
}

#[test]
fn an_annotation_of_another_pod_or_with_errors_is_ignored() {
    for text in [
        r#"{"address":"10.128.0.5/29","uid":"uid-of-the-original"}"#,
        r#"{"address":"10.128.0.5/x","uid":"uid-shop-web-0"}"#,
        r#"{"address":"","uid":"uid-shop-web-0"}"#,
        "10.128.0.5",
    ] {
        let mut index = remembering();
        index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, text)]));
        let translation = index.translate();
        let expected = format!("Pod shop/web-0: {WEB_0}");
        assert!(written(&translation).contains(&expected), "{text}");
    }
}

#[test]
fn pods_keep_their_network_until_none_of_them_is_left() {
    let mut index = remembering();
    let web = || pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]);
    index.apply(web());
    index.translate();
    let port = ["shop_web-0: 10.128.0.1/32 fd77:6566:7400::a80:1/128"];
    assert_eq!(pod_ports(&index), port);
    for (subnets, why) in [
        ("10.7.0.0/24", "takes effect once the namespace has no pods"),
        ("10.7.0.0/33", "is not a CIDR"),
    ] {
        index.apply(namespace("shop", &[(SUBNETS, subnets)]));
        index.translate();
        let told = messages(&index);
        assert!(told.len() == 1 && told[0].contains(why), "{told:?}");
        assert_eq!(pod_ports(&index), port);
    }
    // The same holds after a restart, and in a replica that does not lead.
    let other = || namespace("shop", &[(SUBNETS, "10.7.0.0/24")]);
    for records in [Records::Annotations, Records::Others] {
        let mut index = remembering_in(records);
        index.apply(other());
        index.apply(web());
        index.translate();
        assert_eq!(pod_ports(&index), port, "{records:?}");
    }
    index.apply(other());
    index.delete(&ObjectRef::pod("shop", "web-0"));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    index.apply(pod("shop", "web-1", "n1", &[]));
    let next = index.translate();
    let first = r#"{"address":"10.7.0.2","mac":"0a:58:0a:07:00:02","network":"cluster 10.7.0.0/24","uid":"uid-shop-web-1"}"#;
    assert_eq!(written(&next), [format!("Pod shop/web-1: {first}")]);

    // The pods also keep their network if nodes no longer route it, or if another namespace asks
    // for it. Annotations of earlier versions do not name the network.
    let before = r#"{"address":"10.7.0.2","uid":"uid-shop-web-1"}"#;
    for (subnets, allocation) in [("10.7.1.0/24", first), ("10.7.0.0/24", before)] {
        for records in [Records::Annotations, Records::Others] {
            let mut index = Index::new(Config {
                hosts: Some(HostConfig::default()),
                records,
                ..Config::default()
            });
            let index = index.as_mut().unwrap();
            index.apply(node("n1", &[]));
            index.apply(namespace("bakery", &[(SUBNETS, "10.7.0.0/24")]));
            index.apply(namespace("shop", &[(SUBNETS, subnets)]));
            index.apply(pod("shop", "web-1", "n1", &[(ALLOCATION, allocation)]));
            index.translate();
            assert_eq!(pod_ports(index), ["shop_web-1: 10.7.0.2/24"], "{records:?}");
        }
    }
}

#[test]
fn a_namespace_that_becomes_a_tenant_again_gets_its_addresses_back() {
    let mut index = remembering();
    let red = || namespace("shop", &[(ROUTER, "red")]);
    index.apply(red());
    let mut annotations: BTreeMap<&str, Vec<(String, String)>> = BTreeMap::new();
    for name in ["web-1", "web-0"] {
        index.apply(pod("shop", name, "n1", &[]));
        let notes = index.translate().notes;
        let notes = notes.iter().filter(|note| note.object.kind == "Pod");
        for note in notes {
            index.noted(note);
            let said = (note.key.to_string(), note.value.clone());
            annotations.entry(name).or_default().push(said);
        }
    }
    for records in [Records::Annotations, Records::Others] {
        let mut index = remembering_in(records);
        index.apply(red());
        for (name, said) in &annotations {
            let said: Vec<(&str, &str)> = said.iter().map(|(a, b)| (&**a, &**b)).collect();
            index.apply(pod("shop", name, "n1", &said));
        }
        index.translate();
        let ports = pod_ports(&index);
        assert_eq!(ports.len(), 4, "{ports:?}");
        index.apply(namespace("shop", &[]));
        index.translate();
        assert_eq!(pod_ports(&index).len(), 2);
        index.apply(red());
        index.translate();
        assert_eq!(pod_ports(&index), ports, "{records:?}");
    }
}

#[test]
fn annotations_of_an_earlier_version_are_read() {
    let mac = "02:00:00:00:00:05";
    let before = r#"{"address":"10.128.0.1/29","uid":"uid-shop-web-0"}"#;
    let web = || pod("shop", "web-0", "n1", &[(ALLOCATION, before), (MAC, mac)]);
    for records in [Records::Annotations, Records::Others] {
        let mut index = remembering_in(records);
        index.apply(web());
        let translation = index.translate();
        assert!(!written(&translation).iter().any(|it| it.starts_with("Pod")));
        let port = RowId::<LogicalSwitchPort>::derived("shop_web-0").uuid();
        let Some(NbRow::LogicalSwitchPort(port)) = index.rows().get(&port) else {
            panic!("{records:?}: no port");
        };
        assert!(
            port.addresses.iter().all(|it| it.starts_with(mac)),
            "{port:?}"
        );
    }
}

#[test]
fn a_pod_keeps_its_address_if_it_asks_for_another_later() {
    let mac = "02:00:00:00:00:05";
    let mut index = remembering();
    index.apply(pod("shop", "web-0", "n1", &[(MAC, mac)]));
    let notes = index.translate().notes;
    index.noted(&notes[0]);
    index.translate();
    let rows = index.rows().clone();
    let allocation = notes[0].value.as_str();
    for (annotation, wish, why) in [
        (MAC, "foo", "is not a MAC address"),
        (MAC, "02:00:00:00:00:06", "the pod has 02:00:00:00:00:05"),
        (ADDRESSES, "10.128.0.3", "the pod has 10.128.0.1"),
        (ADDRESSES, "10.128", "is not an IP address"),
    ] {
        let asks = || {
            let annotations = [(ALLOCATION, allocation), (annotation, wish)];
            pod("shop", "web-0", "n1", &annotations)
        };
        let mut after_a_restart = remembering();
        for index in [&mut index, &mut after_a_restart] {
            index.apply(asks());
            index.translate();
            let told = messages(index);
            assert!(told.len() == 1 && told[0].contains(why), "{told:?}");
            assert_eq!(*index.rows(), rows, "{wish}");
        }
    }
}

#[test]
fn a_host_keeps_the_address_that_its_node_has_stored() {
    let mut index = remembering();
    let translation = index.translate();
    let own = written(&translation);
    assert_eq!(own.len(), 2, "{own:?}");
    // The Node n2 has stored the address that n1 would get. This happens if both names have the
    // same hash and n2 was added first.
    let first = translation.notes[0].value.clone();
    let mut index = Index::new(Config {
        hosts: Some(HostConfig::default()),
        records: Records::Annotations,
        ..Config::default()
    })
    .unwrap();
    index.apply(node("n1", &[]));
    index.apply(node("n2", &[(HOST_ADDRESS, &first)]));
    index.translate();
    let port = ports(&index);
    let port = port.iter().find(|port| port.starts_with("_join_n2"));
    assert!(port.unwrap().contains(&format!("{first}/32")), "{port:?}");
}

#[test]
fn objects_that_are_not_on_a_list_are_removed() {
    let mut index = remembering();
    index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]));
    index.translate();
    let others = BTreeSet::from([ObjectRef::pod("shop", "db")]);
    index.retain("Namespace", &others);
    index.translate();
    assert_eq!(pod_ports(&index).len(), 1);
    index.retain("Pod", &others);
    index.translate();
    assert_eq!(pod_ports(&index), [""; 0]);
}

#[test]
fn another_replica_assigns_nothing_and_derives_the_same_rows_from_annotations() {
    let mut leader = remembering();
    leader.apply(pod("shop", "web-0", "n1", &[]));
    let notes = leader.translate().notes;
    notes.iter().for_each(|note| leader.noted(note));
    leader.translate();

    let mut other = Index::new(Config {
        hosts: Some(HostConfig::default()),
        records: Records::Others,
        ..Config::default()
    })
    .unwrap();
    for name in ["n1", "n2"] {
        other.apply(node(name, &[]));
    }
    other.apply(namespace("shop", &[]));
    other.apply(pod("shop", "web-0", "n1", &[]));
    assert_eq!(written(&other.translate()), [""; 0]);
    assert_eq!(ports(&other), [""; 0]);
    for note in &notes {
        let says = [(&*note.key, note.value.as_str())];
        other.apply(match note.object.kind.as_str() {
            "Node" => node(&note.object.name, &says),
            _ => pod("shop", &note.object.name, "n1", &says),
        });
    }
    assert_eq!(written(&other.translate()), [""; 0]);
    assert_eq!(other.rows(), leader.rows());

    // The leader assigns another address, as if the namespace had another network.
    let moved = r#"{"address":"10.128.0.5/29","uid":"uid-shop-web-0"}"#;
    other.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, moved)]));
    other.translate();
    let port = "shop_web-0: 10.128.0.5/32 fd77:6566:7400::a80:5/128";
    assert_eq!(pod_ports(&other), [port]);
}

#[test]
fn a_running_pod_without_an_annotation_keeps_the_address_in_its_status_if_it_can() {
    let mut index = leader_of_one_node();
    for (name, address) in [
        ("a", None),
        ("b", Some("10.128.7.1")),
        ("c", Some("10.128.7.21")),
        ("d", Some("192.0.2.1")),
    ] {
        let Object::Pod(mut pod) = pod("shop", name, "n1", &[]) else {
            unreachable!()
        };
        pod.addresses
            .extend(address.map(|it| it.parse::<IpAddr>().unwrap()));
        index.apply(Object::Pod(pod));
    }
    for note in index.translate().notes {
        index.noted(&note);
    }
    index.translate();
    assert_eq!(
        ports(&index),
        [
            "shop_a: 10.128.7.3/32",
            "shop_b: 10.128.7.1/32",
            "shop_c: 10.128.7.21/32",
            "shop_d: 10.128.7.2/32"
        ]
    );
}

#[test]
fn a_new_leader_assigns_what_is_missing_and_a_former_one_releases_what_is_not_stored() {
    let with_pods = |records| {
        let mut index = remembering_in(records);
        index.apply(pod("shop", "web-0", "n1", &[(ALLOCATION, WEB_0)]));
        index.apply(pod("shop", "new", "n1", &[]));
        index
    };
    let mut leader = with_pods(Records::Annotations);
    let notes = leader.translate().notes;
    let mut index = with_pods(Records::Others);
    index.translate();
    let followed = index.rows().clone();
    // No note is written in the first term, so the second has the same objects to write to.
    for _ in 0..2 {
        index.set_records(Records::Annotations);
        let objects = |notes: &[Note]| Vec::from_iter(notes.iter().map(|it| it.object.clone()));
        assert_eq!(objects(&index.translate().notes), objects(&notes));
        assert_eq!(ports(&index), ports(&leader));
        index.set_records(Records::Others);
        assert_eq!(written(&index.translate()), [""; 0]);
        assert_eq!(*index.rows(), followed);
    }
    // The next leader gives the address that this one had chosen for `new` to another pod.
    let taken = notes[0].value.replace("uid-shop-new", "uid-shop-other");
    index.apply(pod("shop", "other", "n1", &[(ALLOCATION, &taken)]));
    index.translate();
    let port = "shop_other: 10.128.0.2/32 fd77:6566:7400::a80:2/128";
    assert_eq!(pod_ports(&index)[0], port);
}
