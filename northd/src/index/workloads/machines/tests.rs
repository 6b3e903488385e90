//! The port of a machine while its launchers come and go.

use serde_json::{from_value, json};
use weft_schema::internal::kinds::CustomKind;
use weft_schema::nb::LogicalSwitchPort;

use super::*;
use crate::diagnostic::ObjectRef;
use crate::index::{Config, Index, Object, Resource, Row};

fn index(records: Records, subnets: Option<&str>) -> Index {
    let config = Config {
        records,
        ..Config::default()
    };
    let mut index = Index::new(config).unwrap();
    index.set_nodes(["n1", "n2", "n3"]);
    let annotations = BTreeMap::from_iter(subnets.map(|it| (SUBNETS, it)));
    let namespace = json!({"metadata": {"name": "shop", "annotations": annotations}});
    index.apply(Object::Namespace(from_value(namespace).unwrap()));
    index
}

/// A launcher of the machine `db`, created in this minute.
fn launcher(name: &str, node: &str, minute: u8) -> Pod {
    let pod = json!({
        "metadata": {
            "namespace": "shop", "name": name, "uid": format!("uid-{name}"),
            "creationTimestamp": format!("2026-01-01T00:{minute:02}:00Z"),
            "labels": {"kubevirt.io": "virt-launcher"},
            "annotations": {"kubevirt.io/domain": "db", MIGRATES: ""},
        },
        "spec": {"nodeName": node, "containers": []},
    });
    from_value::<k8s_openapi::api::core::v1::Pod>(pod)
        .unwrap()
        .into()
}

fn apply(index: &mut Index, pod: Pod) {
    index.apply(Object::Pod(Box::new(pod)));
}

/// Translates until all notes are written, and returns them.
fn settle(index: &mut Index) -> Vec<Note> {
    let mut written = Vec::new();
    for _ in 0..3 {
        let notes = index.translate().notes;
        notes.iter().for_each(|note| index.noted(note));
        written.extend(notes);
    }
    assert_eq!(index.translate().notes, []);
    written
}

fn port(index: &Index) -> Option<LogicalSwitchPort> {
    index.desired().values().find_map(|row| match row {
        Row::LogicalSwitchPort(port) if port.name == "shop_VM-db" => Some(port.view()),
        _ => None,
    })
}

/// Returns the addresses and the values of the options of the machine's port.
fn shown(index: &Index) -> String {
    let port = port(index).expect("a port");
    let address = &port.external_ids["weft-addresses"];
    let options = Vec::from_iter(port.options.values().map(String::as_str));
    format!("{address}: {}", options.join("; "))
}

#[test]
fn the_port_has_the_mac_of_a_bridged_guest_whichever_object_comes_first() {
    let (own, derived) = ("02:00:00:00:00:0a ", "0a:58:");
    for (binding, mac, expected, problems) in [
        ("bridge", json!("02:00:00:00:00:0A"), own, 0),
        ("bridge", json!("02-00-00-00-00-0a"), own, 0),
        ("bridge", json!("0200.0000.000a"), own, 0),
        ("bridge", json!(""), derived, 0),
        ("masquerade", json!("02:00:00:00:00:0a"), derived, 0),
        ("bridge", json!("01:00:5e:00:00:01"), derived, 1),
        ("bridge", json!(7), derived, 1),
    ] {
        let spec = json!({
            "domain": {"devices": {"interfaces": [
                {"name": "other", "macAddress": "02:00:00:00:00:0b"},
                {"name": "main", "macAddress": mac, binding: {}},
            ]}},
            "networks": [{"name": "other", "multus": {}}, {"name": "main", "pod": {}}],
        });
        let metadata = from_value(json!({"namespace": "shop", "name": "db"})).unwrap();
        let kind = CustomKind::VirtualMachineInstance;
        let instance = Resource::custom(kind, metadata, spec);
        let pod = Resource::Pod(Box::new(launcher("a", "n1", 1)));
        for inputs in [[&instance, &pod], [&pod, &instance]] {
            let mut index = index(Records::Annotations, Some(SUBNET));
            for input in inputs {
                index.apply_resource(input.clone());
            }
            settle(&mut index);
            let allowed = port(&index).unwrap().port_security.pop_first().unwrap();
            assert!(allowed.starts_with(expected), "{mac}: {allowed}");
            assert_eq!(index.diagnostics().count(), problems, "{mac}");
        }
    }
}

#[test]
fn a_machine_keeps_its_port_and_address_through_migrations_and_a_restart() {
    for records in [Records::Rows, Records::Annotations] {
        let mut index = index(records, Some(SUBNET));
        apply(&mut index, launcher("z", "n2", 1));
        settle(&mut index);
        assert_eq!(shown(&index), "10.7.0.2/24: n2; shop_z");
        let first = port(&index).unwrap().clone();

        // The first migration fails.
        apply(&mut index, launcher("b", "n3", 2));
        settle(&mut index);
        assert_eq!(shown(&index), "10.7.0.2/24: rarp; n2,n3; shop_z shop_b");
        let mut failed = launcher("b", "n3", 2);
        failed.is_terminating = true;
        apply(&mut index, failed);
        apply(&mut index, launcher("a", "n1", 3));
        settle(&mut index);
        assert_eq!(shown(&index), "10.7.0.2/24: rarp; n2,n1; shop_z shop_a");

        index.delete(&ObjectRef::pod("shop", "b"));
        let mut source = launcher("z", "n2", 1);
        source.has_ended = true;
        apply(&mut index, source);
        // The row changes in one step, and is not removed in between.
        index.translate();
        assert_eq!(shown(&index), "10.7.0.2/24: n1; shop_a");

        for name in ["z", "a"] {
            index.delete(&ObjectRef::pod("shop", name));
        }
        settle(&mut index);
        let is_left = |row: &Row| matches!(row, Row::DhcpOptions(_));
        assert!(port(&index).is_none() && !index.desired().values().any(is_left));
        apply(&mut index, launcher("z", "n2", 9));
        settle(&mut index);
        assert_eq!(port(&index).as_ref(), Some(&first));
        assert_eq!(index.diagnostics().count(), 0);
    }
}

#[test]
fn a_target_attaches_once_it_has_stored_the_address_that_other_replicas_read() {
    let mut leader = index(Records::Annotations, Some(SUBNET));
    let mut other = launcher("other", "n1", 0);
    other.annotations.clear();
    apply(&mut leader, other);
    settle(&mut leader);
    apply(&mut leader, launcher("a", "n1", 1));
    settle(&mut leader);
    let mut target = launcher("b", "n2", 2);
    apply(&mut leader, target.clone());
    let [note] = &leader.translate().notes[..] else {
        panic!("one note");
    };
    assert_eq!((&*note.object.name, &*note.uid), ("b", "uid-b"));
    assert_eq!(shown(&leader), "10.7.0.3/24: n1; shop_a");

    target
        .annotations
        .insert(note.key.to_string(), note.value.clone());
    for records in [Records::Annotations, Records::Others] {
        let mut index = index(records, Some(SUBNET));
        apply(&mut index, target.clone());
        assert_eq!(index.translate().notes, []);
        assert_eq!(shown(&index), "10.7.0.3/24: n2; shop_b");
        index.retain("Pod", &BTreeSet::new());
        index.translate();
        assert!(port(&index).is_none());
    }
}

#[test]
fn without_a_subnet_the_target_is_refused_with_the_remedy() {
    let mut index = index(Records::Rows, None);
    apply(&mut index, launcher("a", "n1", 1));
    apply(&mut index, launcher("b", "n2", 2));
    settle(&mut index);
    assert!(shown(&index).ends_with(": n1; shop_a"), "{}", shown(&index));
    let messages = Vec::from_iter(index.diagnostics().map(|it| it.to_string()));
    let is_told = |it: &String| it.contains("shop/b") && it.contains("weft.dev/subnets");
    assert!(matches!(&messages[..], [it] if is_told(it)), "{messages:?}");
}

#[test]
fn a_launcher_that_does_not_ask_to_migrate_is_an_ordinary_pod() {
    let metadata = json!({
        "labels": {"kubevirt.io": "virt-launcher"}, "annotations": {"kubevirt.io/domain": "db"},
    });
    assert_eq!(
        crate::index::workloads::kubevirt::describe(&from_value(metadata).unwrap()),
        [("kubevirt.io/domain".to_owned(), "db".to_owned())]
    );
    let mut index = index(Records::Rows, Some(SUBNET));
    let mut pod = launcher("a", "n1", 1);
    apply(&mut index, pod.clone());
    settle(&mut index);
    pod.annotations.clear();
    apply(&mut index, pod);
    settle(&mut index);
    assert!(port(&index).is_none());
    assert!(index.desired().values().any(|row| row.name() == "shop_a"));
}

const SUBNET: &str = "10.7.0.0/24";
