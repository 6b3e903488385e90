//! The nodes that may announce each load balancer address.

use super::*;
use crate::index::Row;

const ADDRESS: &str = "203.0.113.7";
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The candidates of each address, the preferred one first.
fn groups(index: &Index) -> BTreeMap<String, Vec<String>> {
    let rows = index.desired();
    let groups = rows.values().filter_map(|row| {
        let Row::HaChassisGroup(group) = row else {
            return None;
        };
        let members = group.ha_chassis.iter().map(|member| match &rows[member] {
            Row::HaChassis(it) => (-it.priority, it.chassis_name.clone()),
            other => panic!("{other:?}"),
        });
        let members = BTreeMap::from_iter(members).into_values().collect();
        Some((group.external_ids[keys::ADDRESSES].clone(), members))
    });
    let groups: BTreeMap<String, Vec<String>> = groups.collect();
    let chassis = rows.values().filter(|it| matches!(it, Row::HaChassis(_)));
    assert_eq!(chassis.count(), groups.values().flatten().count());
    groups
}

/// Applies objects, and returns the candidates of [`ADDRESS`] by name.
fn candidates(index: &mut Index, objects: impl IntoIterator<Item = Object>) -> String {
    objects.into_iter().for_each(|it| index.apply(it));
    index.translate();
    let mut nodes = groups(index).remove(ADDRESS).unwrap_or_default();
    nodes.sort();
    nodes.join(" ")
}

/// A Service at [`ADDRESS`] for the pods with `app: NAME`. Its port is its year.
fn exposed(name: &str, year: u32, policy: &str) -> Object {
    let spec = json!({"loadBalancerIP": ADDRESS, "externalTrafficPolicy": policy,
        "selector": {"app": name}, "ports": [{"port": year}]});
    object(balancer(name, year, spec))
}

fn endpoints(service: &str, year: u32, nodes: &[u8]) -> Object {
    let endpoint =
        |it| json!({"addresses": [format!("10.128.{it}.1")], "nodeName": format!("n{it}")});
    object(json!({"kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"namespace": "shop", "name": service,
            "labels": {"kubernetes.io/service-name": service}},
        "ports": [{"name": "", "port": year, "protocol": "TCP"}],
        "endpoints": Vec::from_iter(nodes.iter().map(endpoint))}))
}

/// Node `nNUMBER` with these further fields of its metadata.
fn worker(number: u8, metadata: Value, ready: &str) -> Object {
    let mut node = json!({"kind": "Node", "metadata": {"name": format!("n{number}")}, "status": {
        "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}],
        "conditions": [{"type": "Ready", "status": ready}]}});
    merge(&mut node["metadata"], metadata);
    object(node)
}

#[test]
fn an_announced_address_is_a_group_of_at_most_three_nodes() {
    let mut index = announcing(POOL);
    (4..=9).for_each(|number| index.apply(worker(number, json!({}), "True")));
    index.apply(exposed("web", 2010, "Cluster"));
    index.translate();
    assert_eq!(groups(&index)[ADDRESS].len(), 3);
    let mut rows = index.desired().values();
    let group = rows.find(|it| it.name() == "_address:203.0.113.7").unwrap();
    let expected = json!({"weft-owner": "northd", "weft-addresses": ADDRESS,
        "namespace": "shop", "service": "web", "weft-watch-interval": "200",
        "weft-spares": "n3 n8 n6 n4 n9 n5"});
    let Row::HaChassisGroup(group) = group else {
        panic!("{group:?}");
    };
    assert_eq!(json!(group.external_ids), expected);
    index.delete(&ObjectRef::service("shop", "web"));
    assert_eq!(candidates(&mut index, []), "");
}

#[test]
fn only_load_balancer_addresses_of_wefts_own_are_announced() {
    let web = |spec| balancer("web", 2010, spec);
    let given = |service| with_entries(service, json!([{"ip": ADDRESS}]));
    for (service, count) in [
        (web(json!({})), 1),
        (given(web(json!({}))), 1),
        (given(web(json!({"loadBalancerClass": "example.org/x"}))), 0),
        (
            web(json!({"type": "ClusterIP", "externalIPs": [ADDRESS]})),
            0,
        ),
        (web(json!({"loadBalancerIP": "198.51.100.7"})), 0),
    ] {
        for (mut index, count) in [
            (announcing(POOL), count),
            (cluster(&[POOL], &[EXTERNAL]), 0),
        ] {
            settle(&mut index, &mut service.clone());
            assert_eq!(groups(&index).len(), count, "{service}");
        }
    }
    let mut index = announcing(POOL);
    let tenant = object(json!({"kind": "Namespace",
        "metadata": {"name": "shop", "annotations": {"weft.dev/router": "red"}}}));
    assert_eq!(
        candidates(&mut index, [exposed("web", 2010, "Cluster"), tenant]),
        ""
    );
}

#[test]
fn excluded_and_deleted_nodes_are_no_candidates_and_the_last_one_that_goes_is_reported() {
    let mut index = announcing(POOL);
    let web = exposed("web", 2010, "Cluster");
    assert_eq!(candidates(&mut index, [web]), "n1 n2 n3");
    let excluded = worker(1, json!({"labels": {EXCLUDED: ""}}), "True");
    assert_eq!(candidates(&mut index, [excluded]), "n2 n3");
    let deleted = worker(
        2,
        json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}),
        "True",
    );
    assert_eq!(candidates(&mut index, [deleted]), "n3");
    index.delete(&ObjectRef::node("n3"));
    assert_eq!(candidates(&mut index, []), "");
    let [message] = messages(&index).try_into().expect("one message");
    let expected = "Service shop/web: spec.type: no node may announce 203.0.113.7; ";
    assert!(message.starts_with(expected), "{message}");
    assert_eq!(candidates(&mut index, [worker(1, json!({}), "True")]), "n1");
    assert_eq!(messages(&index), [""; 0]);
}

#[test]
fn nodes_that_are_not_ready_come_last() {
    let mut index = announcing(POOL);
    candidates(&mut index, [exposed("web", 2010, "Cluster")]);
    let before = groups(&index)[ADDRESS].clone();
    let holder: u8 = before[0][1..].parse().unwrap();
    candidates(&mut index, [worker(holder, json!({}), "Unknown")]);
    assert_eq!(
        groups(&index)[ADDRESS],
        [&before[1..], &before[..1]].concat()
    );
    let replaced = candidates(&mut index, [worker(4, json!({}), "True")]);
    assert!(!replaced.contains(&before[0]), "{replaced}");
}

#[test]
fn the_address_of_a_node_is_not_announced() {
    let mut index = announcing(POOL);
    candidates(&mut index, [exposed("web", 2010, "Cluster")]);
    assert_eq!(candidates(&mut index, [node("n4", "a", ADDRESS)]), "");
    let expected =
        "Node n4: status.addresses: 203.0.113.7 is in 203.0.113.0/28 of loadBalancerPools";
    assert!(messages(&index).concat().contains(expected));
    index.delete(&ObjectRef::node("n4"));
    assert_eq!(candidates(&mut index, []), "n1 n2 n3");
}

#[test]
fn with_the_policy_local_a_candidate_has_endpoints_of_all_services_that_any_node_can_serve() {
    let mut index = announcing(POOL);
    assert_eq!(candidates(&mut index, [exposed("web", 2010, "Local")]), "");
    assert!(
        messages(&index)
            .concat()
            .contains("no node has an endpoint")
    );
    assert_eq!(
        candidates(&mut index, [endpoints("web", 2010, &[1, 2])]),
        "n1 n2"
    );
    let db = [exposed("db", 2011, "Local"), endpoints("db", 2011, &[2, 3])];
    assert_eq!(candidates(&mut index, db), "n2");
    assert_eq!(messages(&index), [""; 0]);
    assert_eq!(
        candidates(&mut index, [endpoints("db", 2011, &[3])]),
        "n1 n2"
    );
    let [message] = messages(&index).try_into().expect("one message");
    let expected = "Service shop/db: spec.externalTrafficPolicy: Local: Service shop/web has";
    assert!(message.starts_with(expected), "{message}");
    assert_eq!(candidates(&mut index, [endpoints("web", 2010, &[])]), "n3");
    let others = [endpoints("db", 2011, &[]), exposed("dns", 2012, "Cluster")];
    assert_eq!(candidates(&mut index, others), "n1 n2 n3");
}

#[test]
fn the_advertisements_of_a_pool_select_its_nodes() {
    let mut index = announcing("");
    let metadata = json!({"name": "lan", "labels": {"site": "east"}});
    index.apply_resource(metallb(
        "IPAddressPool",
        metadata,
        json!({"addresses": [POOL]}),
    ));
    let rack = |number: u8| json!({"rack": number.to_string()});
    let nodes = [1, 2].map(|number| worker(number, json!({"labels": rack(number)}), "True"));
    let web = exposed("web", 2010, "Cluster");
    assert_eq!(candidates(&mut index, nodes.into_iter().chain([web])), "");
    let on = |number| json!([{"matchLabels": rack(number)}]);
    let at = |site| json!([{"matchLabels": {"site": site}}]);
    for (name, spec, expected) in [
        ("a", json!({"ipAddressPoolSelectors": at("west")}), ""),
        (
            "b",
            json!({"ipAddressPools": ["lan"], "nodeSelectors": on(1)}),
            "n1",
        ),
        (
            "c",
            json!({"ipAddressPoolSelectors": at("east"), "nodeSelectors": on(2)}),
            "n1 n2",
        ),
        ("d", json!({}), "n1 n2 n3"),
    ] {
        index.apply_resource(advertisement(name, spec));
        assert_eq!(candidates(&mut index, []), expected, "{name}");
    }
}

#[tokio::test]
async fn the_database_gets_the_groups_and_loses_them_again() {
    use weft_ovsdb::{Connection, Database, Server};
    use weft_schema::nb;

    let server = Server::new(vec![Database::new(nb::database_schema())]);
    let features = weft_schema::internal::settings::Features::default();
    let connect =
        || crate::keeper::Keeper::new(Connection::local(&server, nb::DATABASE), None, &features);
    let mut index = announcing(POOL);
    let excluded = worker(1, json!({"labels": {EXCLUDED: ""}}), "True");
    for object in [
        exposed("web", 2010, "Cluster"),
        excluded,
        exposed("web", 2010, "Local"),
    ] {
        index.apply(object);
        index.translate();
        // A new keeper finds nothing to write after the first.
        for is_complete in [false, true] {
            let (mut keeper, rows) = (connect().await.unwrap(), index.desired());
            let snapshot = keeper.next().await.unwrap();
            keeper.observe(snapshot, rows);
            let plan = keeper.northbound.plan(rows);
            assert_eq!(plan.operations.is_empty(), is_complete, "{plan:?}");
            assert!(keeper.submit(rows, Vec::new()).await);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_groups_after_any_changes_are_those_of_a_new_index(
        steps in prop::collection::vec((1..9_u8, 0..8_u8), 1..20),
    ) {
        let others = (2020..2024).map(|year| {
            let spec = json!({"loadBalancerIP": format!("203.0.113.{}", year - 2019)});
            object(balancer(&format!("web-{year}"), year, spec))
        });
        let mut objects = BTreeMap::from_iter(others.map(|it| (it.reference(), it)));
        let start = |objects: &BTreeMap<ObjectRef, Object>| {
            let mut index = announcing(POOL);
            (1..=3).for_each(|number| index.delete(&ObjectRef::node(&format!("n{number}"))));
            candidates(&mut index, objects.values().cloned());
            index
        };
        let mut index = start(&objects);
        for (number, action) in steps {
            let object = match action {
                0..=2 => worker(number, json!({}), "True"),
                3 => worker(number, json!({}), "False"),
                4 => worker(number, json!({"labels": {EXCLUDED: ""}}), "True"),
                5 => exposed("web", 2010, if number > 2 { "Local" } else { "Cluster" }),
                6 => exposed("db", 2011, "Cluster"),
                _ => endpoints("web", 2010, &[number, number + 1]),
            };
            if objects.get(&object.reference()) == Some(&object) {
                objects.remove(&object.reference());
                index.delete(&object.reference());
            } else {
                objects.insert(object.reference(), object.clone());
                index.apply(object);
            }
            index.translate();
            let fresh = start(&objects);
            prop_assert_eq!(groups(&index), groups(&fresh));
            prop_assert_eq!(messages(&index), messages(&fresh));
        }
    }
}

#[test]
fn an_address_that_loses_its_last_candidate_keeps_an_empty_group_for_the_alert() {
    let mut index = announcing(POOL);
    index.apply(exposed("web", 2010, "Cluster"));
    for node in ["n1", "n2", "n3"] {
        index.delete(&ObjectRef::node(node));
        index.translate();
    }
    assert!(groups(&index)[ADDRESS].is_empty());
}
