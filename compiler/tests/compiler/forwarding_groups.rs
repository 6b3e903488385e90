//! Forwarding groups: the ports that get their packets, and bad rows.

use weft_schema::nb::ForwardingGroup;

use crate::network::set;
use crate::rules::{Rules, messages, receivers, routed, run};

/// Adds a group of `b1` and `b2` to their switch.
pub(crate) fn add(rules: &mut Rules, address: &str, mac: &str) -> ForwardingGroup {
    let row = ForwardingGroup {
        uuid: rules.unused(),
        vip: address.to_owned(),
        vmac: mac.to_owned(),
        child_port: set(["b1", "b2"]),
        ..ForwardingGroup::default()
    };
    let uuid = rules.put(&row);
    rules.switch("b").forwarding_groups.push(uuid);
    row
}

#[test]
fn packets_to_a_group_reach_its_bound_ports_whatever_bad_groups_there_are() {
    let mut rules = Rules::new();
    for port in ["b1", "b2"] {
        rules.port(port).port_security.clear();
    }
    let mut row = add(&mut rules, "10.2.0.12", "0a:00:00:00:00:01");
    row.child_port.insert("a1".to_owned());
    row.liveness = true;
    rules.put(&row);
    let bad = [
        ("10.2.0.12", "0a:00:00:00:00:02", "group has 10.2.0.12"),
        ("10.2.0.9", "0a:00:00:00:00:03", "group has 10.2.0.9"),
        (
            "10.2.0.13",
            "0a:00:00:00:00:01",
            "group has 0a:00:00:00:00:01",
        ),
        ("fd00::1", "0a:00:00:00:00:04", "no IPv4 address"),
        ("10.2.0.14", "ff:ff:ff:ff:ff:ff", "no unicast MAC"),
    ];
    for (address, mac, _) in bad {
        add(&mut rules, address, mac);
    }
    let messages = messages(&rules.compile());
    for part in bad
        .map(|it| it.2)
        .iter()
        .chain(&["\"a1\" is left out", "liveness"])
    {
        assert!(messages.contains(part), "{part}: {messages}");
    }
    let reached = |rules: &Rules, to| receivers(&run(&rules.compile(), "a1", &routed("a1", to, 9)));
    assert_eq!(reached(&rules, "10.2.0.12"), "b1 b2");
    assert_eq!(reached(&rules, "10.2.0.9"), "b1");
    rules.network.bindings.remove("b1");
    assert_eq!(reached(&rules, "10.2.0.12"), "b2");
}
