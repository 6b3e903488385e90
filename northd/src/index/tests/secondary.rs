//! Secondary networks: the interfaces that pods ask for, and their ports.

use weft_schema::keys;

use super::*;
use crate::index::objects::annotations::{NETWORK_STATUS, NETWORKS};

fn network(name: &str, config: &str) -> Object {
    Object::Network(Box::new(NetworkDefinition {
        metadata: metadata("office", name, &[]),
        spec: NetworkConfig {
            config: config.to_owned(),
        },
    }))
}

const BLUE: &str =
    r#"{"cniVersion":"1.1.0","plugins":[{"type":"weft-cni","subnets":["10.9.0.0/24"]}]}"#;

#[test]
fn a_pod_has_a_port_on_each_network_that_it_asks_for_and_its_first_port_names_them() {
    let mut index = index(&["10.128.0.0/14"], &["n1"]);
    index.apply(network("blue", BLUE));
    let asks = [(NETWORKS, "office/blue, office/blue@b1")];
    index.apply(pod("shop", "web", "n1", &asks));
    index.translate();
    let further = |index: &Index| {
        let mut rows = index.rows().values().filter_map(|row| match row {
            NbRow::LogicalSwitchPort(row) if row.name == "shop_web" => Some(row),
            _ => None,
        });
        let row = rows.next().expect("the pod's first port");
        row.external_ids.get(keys::SECONDARY).cloned()
    };
    let named = "b1=shop_web_b1 net1=shop_web_net1";
    assert_eq!(further(&index).as_deref(), Some(named));
    let its = |index: &Index| {
        let mut all = ports(index);
        all.retain(|port| port.starts_with("shop_web_"));
        all
    };
    assert_eq!(
        its(&index),
        ["shop_web_b1: 10.9.0.2/24", "shop_web_net1: 10.9.0.3/24"]
    );
    // The pod first gives up one of its networks, and is then deleted.
    index.apply(pod("shop", "web", "n1", &[(NETWORKS, "office/blue")]));
    index.translate();
    assert_eq!(its(&index), ["shop_web_net1: 10.9.0.3/24"]);
    index.delete(&ObjectRef::pod("shop", "web"));
    index.delete(&ObjectRef::network("office", "blue"));
    index.translate();
    assert_eq!(index.rows().len(), 0, "{:#?}", index.rows());
}

#[test]
fn a_problem_is_reported_on_the_pod_or_the_network_and_the_first_interface_exists() {
    for (networks, config, said) in [
        (
            "office/red",
            BLUE,
            "Pod shop/web: metadata.annotations[k8s.v1.cni.cncf.io/networks]: net1: there is no NetworkAttachmentDefinition office/red of type weft-cni",
        ),
        (
            "office/blue@eth0",
            BLUE,
            "Pod shop/web: metadata.annotations[k8s.v1.cni.cncf.io/networks]: \"eth0\" cannot be the name of a secondary interface; write blue@net1",
        ),
        (
            "office/blue",
            r#"{"type":"weft-cni"}"#,
            "NetworkAttachmentDefinition office/blue: spec.config: subnets is missing; write \"subnets\": \"10.9.0.0/24\"",
        ),
        (
            "office/blue",
            r#"{"type":"weft-cni","subnets":"10.9.0.1/24"}"#,
            "NetworkAttachmentDefinition office/blue: spec.config: 10.9.0.1/24 has bits set after the prefix; write 10.9.0.0/24",
        ),
        (
            "office/blue, office/blue",
            r#"{"type":"weft-cni","subnets":"10.9.0.0/30"}"#,
            "Pod shop/web: metadata.annotations[k8s.v1.cni.cncf.io/networks]: net2: NetworkAttachmentDefinition office/blue has no free address: 10.9.0.0/30 is used up; give it a larger subnet with \"subnets\" in its spec.config",
        ),
    ] {
        let mut index = index(&["10.128.0.0/14"], &["n1"]);
        index.apply(network("blue", config));
        index.apply(pod("shop", "web", "n1", &[(NETWORKS, networks)]));
        index.translate();
        assert_eq!(messages(&index), [said]);
        assert!(
            ports(&index)
                .iter()
                .any(|port| port.starts_with("shop_web:"))
        );
    }
}

#[test]
fn an_entry_with_an_impossible_network_is_reported_and_the_others_get_ports() {
    let mut index = index(&["10.128.0.0/14"], &["n1"]);
    index.apply(network("blue", BLUE));
    let networks = "office/blue, office/blue/red, office/_tenant@b2, office/blue@b3";
    index.apply(pod("shop", "web", "n1", &[(NETWORKS, networks)]));
    index.translate();
    let secondary: Vec<String> = ports(&index)
        .into_iter()
        .filter(|port| port.starts_with("shop_web_"))
        .collect();
    assert_eq!(
        secondary,
        ["shop_web_b3: 10.9.0.2/24", "shop_web_net1: 10.9.0.3/24"]
    );
    let refused = |interface: &str, network: &str| {
        format!(
            "Pod shop/web: metadata.annotations[k8s.v1.cni.cncf.io/networks]: {interface}: \"{network}\" cannot be the name of a NetworkAttachmentDefinition; write NAME or NAMESPACE/NAME"
        )
    };
    assert_eq!(
        messages(&index),
        [
            refused("net2", "office/blue/red"),
            refused("b2", "office/_tenant")
        ]
    );
    // A corrected entry gets its port, and its problem is resolved.
    let networks = "office/blue, office/blue, office/_tenant@b2, office/blue@b3";
    index.apply(pod("shop", "web", "n1", &[(NETWORKS, networks)]));
    let resolved = index.translate().resolved;
    assert_eq!(resolved.len(), 1, "{resolved:?}");
    assert!(ports(&index).contains(&"shop_web_net2: 10.9.0.4/24".to_owned()));
}

#[test]
fn weft_ignores_networks_of_other_plugins() {
    let mut index = index(&["10.128.0.0/14"], &["n1"]);
    index.apply(network("blue", r#"{"type":"macvlan","master":"eth1"}"#));
    index.apply(pod("shop", "web", "n1", &[(NETWORKS, "office/blue")]));
    index.translate();
    assert_eq!(messages(&index), [""; 0]);
    let is_told = |index: &Index| {
        let rows = index.rows().values();
        let mut ids = rows.filter_map(NbRow::external_ids);
        ids.any(|ids| ids.contains_key(keys::SECONDARY))
    };
    assert!(!is_told(&index));
    // weft provides the network now, and the pod gets a port there. Then the interface moves to
    // another network.
    for (name, networks) in [("blue", "office/blue"), ("red", "office/red@net1")] {
        index.apply(network(name, BLUE));
        index.apply(pod("shop", "web", "n1", &[(NETWORKS, networks)]));
        index.translate();
        assert!(is_told(&index));
        let port = "shop_web_net1: 10.9.0.2/24".to_owned();
        assert!(ports(&index).contains(&port), "{:?}", ports(&index));
    }
    // With a list that cannot be read, the pod keeps its interfaces.
    index.apply(pod("shop", "web", "n1", &[(NETWORKS, "[{")]));
    index.translate();
    assert_eq!((messages(&index).len(), ports(&index).len()), (1, 2));
}

#[test]
fn a_key_without_effect_is_reported_unless_the_network_is_another_plugins() {
    for (keys, expected) in [
        (r#""portMappings": [{"hostPort": 80}]"#, "use a hostPort"),
        (r#""cni-args": {"a": 1}"#, "\"cni-args\" is ignored"),
        (r#""bandwidth": {"ingressRate": -1}"#, "numbers of bits"),
        (
            r#""default-route": ["10.9.0.1", "10.9.0.2"]"#,
            "at most one",
        ),
        (r#""default-route": ["192.0.2.1"]"#, "not in a subnet"),
        (
            r#""default-route": []}, {"name": "blue", "default-route": []"#,
            "an earlier entry",
        ),
    ] {
        for (config, count) in [(BLUE, 1), (r#"{"type":"macvlan"}"#, 0)] {
            let mut index = index(&["10.128.0.0/14"], &["n1"]);
            let list = format!(r#"[{{"name": "blue", {keys}}}]"#);
            index.apply(pod("office", "web", "n1", &[(NETWORKS, &list)]));
            index.translate();
            index.apply(network("blue", config));
            index.translate();
            let found = messages(&index);
            assert_eq!(found.len(), count, "{keys}: {found:?}");
            assert!(found.iter().all(|it| it.contains(expected)), "{found:?}");
            index.delete(&ObjectRef::pod("office", "web"));
            index.translate();
            assert_eq!(messages(&index), [""; 0]);
        }
    }
}

#[test]
fn the_status_is_written_unless_it_has_the_pods_addresses_already() {
    let mut index = leader_of_one_node();
    index.apply(network("blue", BLUE));
    let web = |status| {
        pod(
            "office",
            "web",
            "n1",
            &[(NETWORKS, "blue"), (NETWORK_STATUS, status)],
        )
    };
    index.apply(web(r#"[{"name": "copied", "ips": ["10.9.0.77"]}]"#));
    for note in index.translate().notes {
        index.noted(&note);
    }
    let notes = index.translate().notes;
    assert_eq!((notes.len(), &*notes[0].key), (1, NETWORK_STATUS));
    let expected = serde_json::json!([
        {"name": "weft", "interface": "eth0", "ips": ["10.128.0.1"], "mac": "0a:58:0a:80:00:01", "default": true},
        {"name": "office/blue", "interface": "net1", "ips": ["10.9.0.2"], "mac": "0a:58:0a:09:00:02", "default": false},
    ]);
    assert_eq!(serde_json::from_str(&notes[0].value).ok(), Some(expected));
    let of_multus = r#"[{"ips": ["10.128.0.1"], "dns": {}}, {"ips": ["10.9.0.2"]}]"#;
    for status in [&*notes[0].value, of_multus] {
        index.apply(web(status));
        assert_eq!(index.translate().notes, []);
    }
}
