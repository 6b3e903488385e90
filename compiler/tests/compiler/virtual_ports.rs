//! Virtual ports: their parents answer for the address, and routers learn it only from these.

use crate::dhcp::messages;
use crate::localports::{Host, X, Y, arp, check, lan, udp};
use crate::network::{Network, dump, node_name, set};

const VIRTUAL: Host = "fa:16:3e:00:00:99 10.9.0.99";

/// Returns [`lan`] with the virtual port `vip`.
fn with_options(address: &str, parents: &str) -> Network {
    let (mut network, lan) = lan();
    // An interface that names the port does not get it.
    let port = network.loose_port(lan, "vip", VIRTUAL, 1, 8);
    let row = network.ports.get_mut(&port).expect("just made");
    row.kind = "virtual".to_owned();
    let options = [("virtual-ip", address), ("virtual-parents", parents)];
    row.options = options.map(|(key, it)| (key.into(), it.into())).into();
    network
}

#[test]
fn requests_for_a_virtual_address_reach_the_ports_and_its_own_mac_reaches_none() {
    let network = with_options("10.9.0.99", "y,z");
    let others = ["y on n2", "z on n3"];
    check(&network, ("x", 1), &arp(X, VIRTUAL), &others);
    check(&network, ("x", 1), &udp(X, VIRTUAL), &[]);
}

#[test]
fn each_existing_parent_of_a_virtual_port_has_its_own_learning_flows() {
    let flows = |address, parents, field: &str| {
        let dump = dump(&with_options(address, parents).compile(), &node_name(1));
        let about = || dump.lines().filter(|line| line.contains(field));
        let learning = about().filter(|line| line.contains("learn("));
        let ignoring = about().filter(|line| line.ends_with("actions=drop"));
        (learning.count(), ignoring.count())
    };
    // Requests and replies have a flow each.
    assert_eq!(flows("10.9.0.99", "y, z,gone", "arp_spa=10.9.0.99"), (4, 2));
    assert_eq!(flows("10.9.0.99", "", "arp_spa=10.9.0.99"), (0, 2));
    assert_eq!(flows("fd09::99", "y", "=fd09::99"), (3, 3));
}

#[test]
fn a_parent_may_list_the_address_of_its_virtual_port() {
    let mut network = with_options("10.9.0.99", "y");
    let mut ports = network.ports.values_mut();
    let parent = ports.find(|row| row.name == "y").expect("a port");
    parent.addresses = set([Y, "00:00:5e:00:01:01 10.9.0.99"]);
    assert_eq!(messages(&network.compile()), [""; 0]);
}

#[test]
fn a_virtual_port_with_a_malformed_address_is_reported() {
    for address in ["", "10.9.0.99/24", "224.0.0.18", "::"] {
        let found = messages(&with_options(address, "y").compile());
        let is_right = |it: &str| it.contains("vip") && it.contains("virtual-ip is missing");
        assert!(matches!(&found[..], [it] if is_right(it)), "{found:?}");
    }
}
