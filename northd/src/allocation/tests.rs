//! Allocation: which addresses and tags ports get, and which they keep.

use std::sync::Arc;

use super::*;

/// A switch with an `other_config`, and ports on it by name with their `addresses`.
fn rows(other_config: &[(&str, &str)], ports: &[(&str, &[&str])]) -> Allocation {
    let mut allocation = Allocation::default();
    let mut changes = Vec::new();
    let id = |name: &str| Uuid::new_v5(&Uuid::NAMESPACE_OID, name.as_bytes());
    let change = |table: &str, uuid, row| RowChange {
        table: Arc::from(table),
        uuid,
        row: Some(Arc::new(row)),
    };
    let switch = LogicalSwitch {
        uuid: id("switch"),
        name: "lan".to_owned(),
        ports: ports.iter().map(|(name, _)| id(name)).collect(),
        other_config: other_config
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect(),
        ..LogicalSwitch::default()
    };
    changes.push(change(LogicalSwitch::NAME, switch.uuid, switch.to_row()));
    for (name, addresses) in ports {
        let port = LogicalSwitchPort {
            uuid: id(name),
            name: (*name).to_owned(),
            addresses: addresses.iter().map(|text| (*text).to_owned()).collect(),
            ..LogicalSwitchPort::default()
        };
        changes.push(change(LogicalSwitchPort::NAME, port.uuid, port.to_row()));
    }
    allocation.observe(Event::Snapshot(changes));
    allocation
}

fn ports(allocation: &Allocation) -> Vec<LogicalSwitchPort> {
    let uuids = allocation.ports.keys();
    uuids.map(|uuid| allocation.port(*uuid).unwrap()).collect()
}

/// Adds or replaces a port.
fn put(allocation: &mut Allocation, port: &LogicalSwitchPort) {
    allocation.observe(Event::Changes(vec![RowChange {
        table: LogicalSwitchPort::NAME.into(),
        uuid: port.uuid,
        row: Some(Arc::new(port.to_row())),
    }]));
}

/// The `dynamic_addresses` of each port after the plan, and the problems.
fn outcome(allocation: &mut Allocation) -> (BTreeMap<String, String>, BTreeSet<String>) {
    let complaints = allocation.plan().complaints;
    settle(allocation);
    let has = |port: &LogicalSwitchPort| Some((port.name.clone(), port.dynamic_addresses.clone()?));
    (
        ports(allocation).iter().filter_map(has).collect(),
        complaints,
    )
}

/// Applies the plan, and checks that a second one is empty.
fn settle(allocation: &mut Allocation) {
    for operation in allocation.plan().operations {
        let Operation::Update {
            conditions, row, ..
        } = operation
        else {
            panic!("{operation:?}")
        };
        let mut ports = allocation.ports.iter_mut();
        let port = ports.find(|(uuid, _)| conditions == [weft_ovsdb::Condition::uuid(**uuid)]);
        let port = Arc::make_mut(port.expect("a port of the switch").1);
        for (column, value) in &row {
            port.set(column.clone(), value.clone());
        }
    }
    assert_eq!(allocation.plan().operations, [], "a second plan");
}

#[test]
fn ports_get_the_lowest_free_addresses_and_macs_that_contain_them() {
    let mut allocation = rows(
        &[
            ("subnet", "10.0.0.0/28"),
            ("exclude_ips", "10.0.0.2 10.0.0.4..10.0.0.12"),
            ("ipv6_prefix", "fd00:1::/64"),
        ],
        &[
            ("a", &["0a:00:00:00:00:01 10.0.0.3"]),
            ("b", &["dynamic"]),
            ("c", &["unknown", "0a:00:00:00:00:09 dynamic"]),
        ],
    );
    let (addresses, complaints) = outcome(&mut allocation);
    assert_eq!(complaints, BTreeSet::new());
    let values: BTreeSet<&str> = addresses.values().map(String::as_str).collect();
    let of = |last: u8| {
        addresses
            .values()
            .any(|text| text.contains(&format!("10.0.0.{last} ")))
    };
    assert!(of(13) && of(14), "{values:?}");
    assert!(addresses["b"].starts_with("0a:58:0a:00:00:0"), "{values:?}");
    assert!(
        addresses["b"].ends_with(" fd00:1::858:aff:fe00:d")
            || addresses["b"].ends_with(" fd00:1::858:aff:fe00:e")
    );
    assert!(addresses["c"].starts_with("0a:00:00:00:00:09 10.0.0.1"));
    assert!(addresses["c"].ends_with(" fd00:1::800:ff:fe00:9"));
}

#[test]
fn a_port_keeps_its_addresses_while_they_fit() {
    let mut allocation = rows(
        &[("subnet", "10.0.0.0/24")],
        &[("a", &["dynamic"]), ("b", &["dynamic"])],
    );
    let (before, _) = outcome(&mut allocation);
    // Another port gets b's address as a fixed one: b gets another address, a keeps its own.
    let taken = before["b"].split(' ').nth(1).unwrap().to_owned();
    let a = Uuid::new_v5(&Uuid::NAMESPACE_OID, b"c");
    put(
        &mut allocation,
        &LogicalSwitchPort {
            uuid: a,
            name: "c".to_owned(),
            addresses: BTreeSet::from([format!("0a:00:00:00:00:01 {taken}")]),
            ..LogicalSwitchPort::default()
        },
    );
    for switch in allocation.switches.values_mut() {
        switch.ports.push(a);
    }
    let (after, _) = outcome(&mut allocation);
    assert_eq!(after["a"], before["a"]);
    assert_ne!(after["b"], before["b"]);
    // A port that no longer asks for an address loses it.
    for mut port in ports(&allocation) {
        port.addresses.remove("dynamic");
        put(&mut allocation, &port);
    }
    assert_eq!(outcome(&mut allocation).0, BTreeMap::new());
}

#[test]
fn a_full_subnet_and_bad_settings_are_reported() {
    let mut allocation = rows(
        &[("subnet", "10.0.0.0/30"), ("exclude_ips", "ten")],
        &[("a", &["dynamic"]), ("b", &["dynamic"])],
    );
    let (addresses, complaints) = outcome(&mut allocation);
    assert_eq!(addresses.len(), 1);
    let complaints: Vec<String> = complaints.into_iter().collect();
    assert!(
        complaints[0]
            .ends_with(r#"exclude_ips: "ten" is not an IPv4 address or range; write one such as 10.0.0.2..10.0.0.9"#),
        "{complaints:?}"
    );
    assert!(
        complaints[1].ends_with(r#"addresses: switch "lan" has no address of 10.0.0.0/30 left"#),
        "{complaints:?}"
    );
    let mut allocation = rows(&[("mac_only", "True")], &[("a", &["dynamic"])]);
    let (addresses, _) = outcome(&mut allocation);
    assert!(
        addresses["a"].starts_with("0e:") && addresses["a"].len() == 17,
        "{addresses:?}"
    );
    let mut allocation = rows(&[], &[("a", &["dynamic 10.9.0.9"]), ("b", &["dynamic"])]);
    let (addresses, _) = outcome(&mut allocation);
    assert_eq!(
        addresses,
        BTreeMap::from([("a".to_owned(), "0a:58:0a:09:00:09 10.9.0.9".to_owned())])
    );
}

#[test]
fn nested_ports_get_the_tag_they_ask_for_or_the_lowest_free_one() {
    let mut allocation = rows(&[], &[("a", &[]), ("b", &[]), ("c", &[]), ("d", &[])]);
    for mut port in ports(&allocation) {
        port.tag_request = Some(if port.name == "a" { 1 } else { 0 });
        port.parent_name = (port.name != "d").then(|| "vm".to_owned());
        put(&mut allocation, &port);
    }
    settle(&mut allocation);
    let mut tags: Vec<(String, Option<i64>)> = ports(&allocation)
        .iter()
        .map(|port| (port.name.clone(), port.tag))
        .collect();
    tags.sort();
    assert_eq!(tags[0].1, Some(1));
    assert_eq!(
        BTreeSet::from([tags[1].1, tags[2].1]),
        BTreeSet::from([Some(2), Some(3)])
    );
    assert_eq!(tags[3].1, None, "a port without a parent gets no tag");
}

#[test]
fn a_tag_that_a_user_wrote_stays_unique_and_a_localnet_port_gets_the_one_it_requests() {
    let mut allocation = rows(&[], &[("a", &[]), ("b", &[]), ("ln", &[])]);
    for mut port in ports(&allocation) {
        match port.name.as_str() {
            "a" => port.tag = Some(1),
            "b" => port.tag_request = Some(0),
            _ => {
                port.kind = "localnet".to_owned();
                port.tag_request = Some(1);
            }
        }
        port.parent_name = (port.name != "ln").then(|| "vm".to_owned());
        put(&mut allocation, &port);
    }
    settle(&mut allocation);
    let ports = ports(&allocation);
    let tags: BTreeMap<&str, Option<i64>> = ports
        .iter()
        .map(|port| (port.name.as_str(), port.tag))
        .collect();
    assert_eq!(
        tags,
        BTreeMap::from([("a", Some(1)), ("b", Some(2)), ("ln", Some(1))])
    );
}

#[test]
fn a_subnet_wins_over_mac_only_and_addresses_with_a_length_count_as_used() {
    let mut allocation = rows(
        &[("mac_only", "true"), ("subnet", "10.0.0.0/24")],
        &[
            ("a", &["dynamic"]),
            ("b", &["0a:00:00:00:00:02 10.0.0.2/24"]),
        ],
    );
    assert_eq!(
        outcome(&mut allocation).0["a"],
        "0a:58:0a:00:00:03 10.0.0.3"
    );
}
