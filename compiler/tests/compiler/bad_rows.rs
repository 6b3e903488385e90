//! Bad rows: each is reported, and the rest of the network keeps its flows.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_compiler::{Compiler, Options};
use weft_schema::nb::LogicalRouter;

use crate::network::{Network, node_name, set};

/// Returns two switches on a router, each with a port on a node of its own.
fn good() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let (a, b, router) = (
        network.switch("a"),
        network.switch("b"),
        network.router("r"),
    );
    network.join(router, a, "0a:58:00:00:00:01", ["10.0.1.1/24"]);
    network.join(router, b, "0a:58:00:00:00:02", ["10.0.2.1/24"]);
    network.port(a, "red", "0a:58:0a:00:01:02 10.0.1.2", 1, 1);
    network.port(b, "blue", "0a:58:0a:00:02:02 10.0.2.2", 2, 1);
    network
}

fn messages(compiler: &Compiler) -> Vec<String> {
    let diagnostics = compiler.diagnostics();
    let text = |diagnostic: &weft_compiler::Diagnostic| {
        format!(
            "{} {} {}: {}",
            diagnostic.table, diagnostic.name, diagnostic.column, diagnostic.message
        )
    };
    diagnostics.map(text).collect()
}

/// Checks that a change to the good network is reported with exactly `message`, and that all its
/// flows remain.
#[track_caller]
fn check(damage: impl FnOnce(&mut Network), message: &str) {
    let network = good();
    let before = network.compile();
    assert_eq!(messages(&before), [""; 0]);
    let mut broken = network.clone();
    damage(&mut broken);
    let mut compiler = network.compile();
    broken
        .changes_since(&network)
        .into_iter()
        .for_each(|change| compiler.apply(change));
    let compilation = compiler.compile();
    assert_eq!(messages(&compiler), [message]);
    assert_eq!(compilation.diagnostics_added.len(), 1);
    for node in [1, 2].map(node_name) {
        let (old, new) = (
            before.desired(&node).expect("a node"),
            compiler.desired(&node).expect("a node"),
        );
        for flow in old.flows() {
            let kept = new
                .flow(flow.key())
                .unwrap_or_else(|| panic!("{node} lost {:?}", flow.flow()));
            assert_eq!(kept.flow(), flow.flow());
        }
    }
    // Once the rows are corrected, the problem is resolved.
    network
        .changes_since(&broken)
        .into_iter()
        .for_each(|change| compiler.apply(change));
    assert_eq!(compiler.compile().diagnostics_removed.len(), 1);
    assert_eq!(messages(&compiler), [""; 0]);
}

fn switch(network: &Network, name: &str) -> Uuid {
    network.switch_named(name)
}

#[test]
fn a_malformed_address_is_reported() {
    check(
        |network| {
            network.loose_port(
                switch(network, "a"),
                "bad",
                "0a:58:0a:00:01:03 10.0.1.300",
                1,
                9,
            );
        },
        r#"Logical_Switch_Port bad addresses: "10.0.1.300" in "0a:58:0a:00:01:03 10.0.1.300" is not an IP address, and is ignored with all that follows; write "MAC [IP]…""#,
    );
    check(
        |network| {
            network.loose_port(switch(network, "a"), "bad", "0a:58:0a:00:zz 10.0.1.3", 1, 9);
        },
        r#"Logical_Switch_Port bad addresses: "0a:58:0a:00:zz" is not an Ethernet address; write six hexadecimal bytes, such as 0a:58:0a:80:00:09"#,
    );
}

#[test]
fn a_nested_port_without_its_own_tag_is_reported() {
    check(
        |network| {
            let a = switch(network, "a");
            let port = network.nested_port(a, "bad", "0a:58:0a:00:01:03 10.0.1.3", "red", 3);
            network.ports.get_mut(&port).expect("just made").tag = None;
        },
        r#"Logical_Switch_Port bad tag: the port is ignored: it is nested in "red" and needs a tag from 1 to 4095"#,
    );
    check(
        |network| {
            let a = switch(network, "a");
            // The UUID of "bad" sorts after that of "good".
            network.nested_port(a, "good", "0a:58:0a:00:01:03 10.0.1.3", "red", 3);
            network.nested_port(a, "bad", "0a:58:0a:00:01:04 10.0.1.4", "red", 3);
        },
        r#"Logical_Switch_Port bad tag: tag 3 of "red" already belongs to port "good" and is ignored here; change one of the two"#,
    );
}

#[test]
fn a_malformed_port_security_lets_nothing_through() {
    let damage = |network: &mut Network| {
        let port = network.loose_port(
            switch(network, "a"),
            "bad",
            "0a:58:0a:00:01:03 10.0.1.3",
            1,
            9,
        );
        network
            .ports
            .get_mut(&port)
            .expect("just made")
            .port_security = set(["nonsense"]);
    };
    check(
        damage,
        r#"Logical_Switch_Port bad port_security: "nonsense" is not an Ethernet address; write six hexadecimal bytes, such as 0a:58:0a:80:00:09"#,
    );
    let mut network = good();
    damage(&mut network);
    let text = network.compile().view().lflow_list(None);
    assert!(
        !text.contains(r#"inport == "bad"), action=(next"#),
        "{text}"
    );
}

#[test]
fn an_address_that_is_in_use_is_reported_and_left_out() {
    check(
        |network| {
            network.port(
                switch(network, "b"),
                "later",
                "0a:58:0a:00:02:03 10.0.2.1",
                2,
                9,
            );
        },
        r#"Logical_Switch_Port later addresses: 10.0.2.1 already belongs to router port "lrp-b" and is ignored here; change one of the two"#,
    );
}

#[test]
fn only_one_of_two_ports_gets_their_common_mac_or_address() {
    for (addresses, what) in [
        ("0a:58:0a:00:01:02 10.0.1.9", "0a:58:0a:00:01:02"),
        ("0a:58:0a:00:01:09 10.0.1.2", "10.0.1.2"),
    ] {
        let mut network = good();
        network.port(switch(&network, "a"), "twin", addresses, 1, 9);
        let found = messages(&network.compile());
        let [message] = found.as_slice() else {
            panic!("{found:?}")
        };
        assert!(
            message.contains(&format!("{what} already belongs to port")),
            "{message}"
        );
    }
}

/// Adds a row with this name to the good network, which contradicts an existing row.
type Contradiction = fn(&mut Network, &str);

/// Adds a port to a switch that joins it to a router port.
fn join(network: &mut Network, switch_name: &str, name: &str, router_port: &str) {
    let switch = network.switch_named(switch_name);
    let port = network.loose_port(switch, name, "router", 0, 1);
    let row = network.ports.get_mut(&port).expect("just made");
    row.kind = "router".to_owned();
    row.options = BTreeMap::from([("router-port".to_owned(), router_port.to_owned())]);
}

/// This holds for every order of UUIDs. Otherwise users could take over an address by trying names
/// until the UUID of their row sorts first.
#[test]
fn in_a_running_network_an_existing_row_wins_against_a_new_one() {
    let contradictions: [(&str, Contradiction); 7] = [
        ("a MAC", |network, name| {
            let addresses = "0a:58:0a:00:01:02 10.0.1.9";
            network.port(switch(network, "a"), name, addresses, 1, 9);
        }),
        ("an address", |network, name| {
            let addresses = "0a:58:0a:00:01:09 10.0.1.2";
            network.port(switch(network, "a"), name, addresses, 1, 9);
        }),
        ("a gateway's address", |network, name| {
            let router = network.router("s");
            network.router_port(router, name, "0a:58:00:00:00:99", ["10.0.1.1/24"]);
            join(network, "a", "side", name);
        }),
        ("a network of one router", |network, name| {
            let router = network.router_ports.keys().next().copied();
            let lists = |row: &&LogicalRouter| router.is_some_and(|port| row.ports.contains(&port));
            let router = network.routers.values().find(lists).expect("r").uuid;
            network.router_port(router, name, "0a:58:00:00:00:99", ["10.0.1.9/24"]);
        }),
        ("a router port", |network, name| {
            join(network, "b", name, "lrp-a")
        }),
        ("a port of a switch", |network, name| {
            let other = network.switch(name);
            let red = network.ports.values().find(|row| row.name == "red");
            let red = red.expect("red").uuid;
            network.switches.get_mut(&other).expect("made").ports = vec![red];
        }),
        ("a port of a router", |network, name| {
            let port = network
                .router_ports
                .values()
                .find(|row| row.name == "lrp-a");
            let port = port.expect("lrp-a").uuid;
            let other = network.router(name);
            network.routers.get_mut(&other).expect("made").ports = vec![port];
        }),
    ];
    let options = Options {
        is_first_come: true,
        ..Options::default()
    };
    for (what, contradict) in contradictions {
        for number in 0..8 {
            let name = format!("later{number}");
            let network = good();
            let mut compiler = network.compile_with(options).0;
            let mut with = network.clone();
            contradict(&mut with, &name);
            for change in with.changes_since(&network) {
                compiler.apply(change);
            }
            compiler.compile();
            let found = messages(&compiler);
            let [message] = found.as_slice() else {
                panic!("{what}: {found:?}")
            };
            assert_eq!(message.split(' ').nth(1), Some(&*name), "{what}: {message}");
        }
    }
}

#[test]
fn an_unsupported_port_type_gets_one_warning_for_all_its_ports() {
    for (kind, why) in [
        ("vtep", "is not supported yet"),
        ("l2gateway", "is not supported yet"),
        ("remote", "is not supported yet"),
        ("patch", "is unknown"),
    ] {
        check(
            |network| {
                for number in 1..=3 {
                    let name = format!("odd{number}");
                    let port = network.loose_port(switch(network, "a"), &name, "unknown", 1, 9);
                    network.ports.get_mut(&port).expect("just made").kind = kind.to_owned();
                }
            },
            &format!(
                "Logical_Switch_Port  type: type {kind:?} {why}, so its ports are ignored; ovn-nbctl find Logical_Switch_Port type={kind} lists them"
            ),
        );
    }
}

#[test]
fn a_warning_about_a_port_type_does_not_change_with_its_ports() {
    let mut network = good();
    let mut compiler = network.compile();
    let mut changes_of_diagnostics = Vec::new();
    for number in 1..=4 {
        let before = network.clone();
        if number > 1 {
            let gone = format!("odd{}", number - 1);
            let gone = network.ports.values().find(|row| row.name == gone);
            network.remove_port(gone.expect("made before").uuid);
        }
        for name in [format!("odd{number}"), format!("more{number}")] {
            let port = network.loose_port(switch(&network, "a"), &name, "unknown", 0, 1);
            network.ports.get_mut(&port).expect("just made").kind = "vtep".to_owned();
        }
        let changes = network.changes_since(&before);
        changes
            .into_iter()
            .for_each(|change| compiler.apply(change));
        let compilation = compiler.compile();
        changes_of_diagnostics.push((
            compilation.diagnostics_added.len(),
            compilation.diagnostics_removed.len(),
        ));
    }
    assert_eq!(changes_of_diagnostics, [(1, 0), (0, 0), (0, 0), (0, 0)]);
}

#[test]
fn a_localnet_port_without_a_network_or_with_an_invalid_tag_is_reported() {
    let localnet = |options: &'static [(&str, &str)], tag: Option<i64>| {
        move |network: &mut Network| {
            let other = network.switch("other");
            let port = network.localnet(other, "ln", "physnet1", tag);
            let row = network.ports.get_mut(&port).expect("just made");
            row.options = options
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect();
        }
    };
    check(
        localnet(&[], None),
        "Logical_Switch_Port ln options: the port is ignored: options:network_name is missing; set it to the name of a physical network in the nodes' external_ids:ovn-bridge-mappings",
    );
    check(
        localnet(&[("network_name", "physnet1")], Some(4096)),
        "Logical_Switch_Port ln tag: the port is ignored: tag 4096 is out of range; use one from 1 to 4095",
    );
    check(
        localnet(
            &[("network_name", "physnet1"), ("ethtype", "0x9100")],
            Some(7),
        ),
        r#"Logical_Switch_Port ln options: options:ethtype="0x9100" is unknown, so 802.1q applies; write 802.1q or 802.1ad"#,
    );
}

#[test]
fn a_switch_port_without_its_router_port_is_reported() {
    let lost = |network: &mut Network, options: BTreeMap<String, String>| {
        let port = network.loose_port(switch(network, "a"), "lost", "router", 0, 1);
        let row = network.ports.get_mut(&port).expect("just made");
        (row.kind, row.options) = ("router".to_owned(), options);
    };
    check(
        |network| {
            lost(
                network,
                BTreeMap::from([("router-port".to_owned(), "none".to_owned())]),
            )
        },
        r#"Logical_Switch_Port lost options: the port is joined to no router: options:router-port names "none", which does not exist; create it, or correct the name"#,
    );
    check(
        |network| lost(network, BTreeMap::new()),
        "Logical_Switch_Port lost options: the port is joined to no router: options:router-port is missing; set it to the name of a router port",
    );
}

#[test]
fn an_invalid_router_port_is_reported() {
    let router = |network: &Network| *network.routers.keys().next().expect("a router");
    check(
        |network| {
            network.router_port(router(network), "lrp", "01:00:00:00:00:01", ["10.0.9.1/24"]);
        },
        "Logical_Router_Port lrp mac: 01:00:00:00:00:01 cannot be the MAC of a port; use a unicast MAC",
    );
    check(
        |network| {
            network.router_port(router(network), "lrp", "0a:58:00:00:00:09", ["10.0.9.1"]);
        },
        r#"Logical_Router_Port lrp networks: "10.0.9.1" is ignored; write a host's address with its prefix length, such as 10.0.0.1/24"#,
    );
    check(
        |network| {
            let port =
                network.router_port(router(network), "lrp", "0a:58:00:00:00:09", ["10.0.9.1/24"]);
            network.router_ports.get_mut(&port).expect("just made").peer =
                Some("missing".to_owned());
        },
        r#"Logical_Router_Port lrp peer: there is no other router port "missing"; create it, or correct the name"#,
    );
}

#[test]
fn only_one_of_two_switch_ports_is_joined_to_their_common_router_port() {
    let mut network = good();
    let first = network
        .ports
        .values()
        .find(|row| row.options.get("router-port").map(String::as_str) == Some("lrp-a"));
    let first = first.expect("joined").name.clone();
    join(&mut network, "b", "second", "lrp-a");
    let found = messages(&network.compile());
    let message = |name: &str, other: &str| {
        format!(
            "Logical_Switch_Port {name} options: the port is joined to no router: options:router-port names \"lrp-a\", which is \
             already joined to port {other:?}; remove one of the two ports"
        )
    };
    assert!(
        found == [message("second", &first)] || found == [message(&first, "second")],
        "{found:?}"
    );
}

#[test]
fn a_router_port_that_is_joined_to_a_switch_and_names_a_peer_is_reported() {
    check(
        |network| {
            let port = network
                .router_ports
                .values_mut()
                .find(|row| row.name == "lrp-a");
            port.expect("a port").peer = Some("lrp-b".to_owned());
        },
        "Logical_Router_Port lrp-a peer: \"lrp-b\" is ignored: the port is already joined to switch port \"rtr-a\"; remove the peer",
    );
}

/// A port or route that two rows list belongs to the row with the lower UUID. The other row is
/// reported.
#[test]
fn a_port_or_route_in_two_lists_belongs_to_one_row() {
    let mut network = good();
    let (a, b) = (switch(&network, "a"), switch(&network, "b"));
    let red = *network.switches[&a]
        .ports
        .iter()
        .find(|port| network.ports[*port].name == "red")
        .expect("red");
    let first = if a < b { "a" } else { "b" };
    let other = if a < b { "b" } else { "a" };
    network.switches.get_mut(&b).expect("b").ports.push(red);
    assert_eq!(
        messages(&network.compile()),
        [format!(
            "Logical_Switch {other} ports: port \"red\" already belongs to switch {first:?} and is ignored here; remove it from one of the two lists"
        )]
    );

    let mut network = good();
    let router = *network.routers.keys().next().expect("r");
    let second = network.router("s");
    let ports = network.routers[&router].ports.clone();
    let route = network.route(router, "10.9.0.0/16", "discard");
    let row = network.routers.get_mut(&second).expect("s");
    row.ports.clone_from(&ports);
    row.static_routes.push(route);
    let (first, other) = if router < second {
        ("r", "s")
    } else {
        ("s", "r")
    };
    let message = |column: &str, what: &str| {
        format!(
            "Logical_Router {other} {column}: {what} already belongs to router {first:?} and is ignored here; remove it from one of the two lists"
        )
    };
    assert_eq!(
        messages(&network.compile()),
        [
            message("ports", "port \"lrp-a\""),
            message("ports", "port \"lrp-b\""),
            message("static_routes", "the route for 10.9.0.0/16"),
        ]
    );
}

/// The other router port is reported.
#[test]
fn only_one_of_two_routers_on_a_switch_gets_their_common_mac_or_address() {
    for (mac, network_text, column, what) in [
        (
            "0a:58:00:00:00:01",
            "10.0.1.99/24",
            "mac",
            "0a:58:00:00:00:01",
        ),
        ("0a:58:00:00:00:99", "10.0.1.1/24", "networks", "10.0.1.1"),
    ] {
        let mut network = good();
        let second = network.router("s");
        let port = network.router_port(second, "lrp-s", mac, [network_text]);
        join(&mut network, "a", "a-lrp-s", "lrp-s");
        let first = network
            .router_ports
            .values()
            .find(|row| row.name == "lrp-a");
        let (winner, loser) = match first.expect("lrp-a").uuid < port {
            true => ("lrp-a", "lrp-s"),
            false => ("lrp-s", "lrp-a"),
        };
        let compiler = network.compile();
        assert_eq!(
            messages(&compiler),
            [format!(
                "Logical_Router_Port {loser} {column}: {what} already belongs to router port {winner:?} on this switch \
                 and is ignored here; change one of the two"
            )]
        );
        // There is one flow for the MAC or address, that of the first port.
        let view = compiler.view();
        let of_a = view
            .datapaths()
            .into_iter()
            .find(|(name, _)| &**name == "a");
        let text = view.lflow_list(of_a.map(|(_, datapath)| datapath));
        let answers = text
            .lines()
            .filter(|line| line.contains(&format!("arp.tpa == {what}")));
        let takers = text.lines().filter(|line| {
            line.contains("ls_in_l2_lkup")
                && line.contains(&format!("eth.dst == {what}"))
                && !line.contains("inport")
        });
        let count = match column {
            "mac" => takers.count(),
            _ => answers.count(),
        };
        assert_eq!(count, 1, "{text}");
    }
}

#[test]
fn one_network_on_two_ports_of_a_router_is_reported() {
    let mut network = good();
    let (c, router) = (
        network.switch("c"),
        *network.routers.keys().next().expect("a router"),
    );
    network.join(router, c, "0a:58:00:00:00:03", ["10.0.1.1/24"]);
    let found = messages(&network.compile());
    let [message] = found.as_slice() else {
        panic!("{found:?}")
    };
    assert!(
        message.contains("10.0.1.0/24 is already connected to this router by port"),
        "{message}"
    );
}

#[test]
fn invalid_routes_are_reported() {
    let router = |network: &Network| *network.routers.keys().next().expect("a router");
    let route = |prefix: &'static str, hop: &'static str| {
        move |network: &mut Network| {
            network.route(router(network), prefix, hop);
        }
    };
    let table = "Logical_Router_Static_Route";
    check(
        route("10.9.0.0/33", "10.0.1.2"),
        &format!(
            r#"{table}  ip_prefix: the route is ignored: "10.9.0.0/33" is not a prefix; write one such as 10.0.0.0/8"#
        ),
    );
    check(
        route("10.9.0.0/16", "somewhere"),
        &format!(
            r#"{table}  nexthop: the route is ignored: "somewhere" is neither an address nor "discard""#
        ),
    );
    check(
        route("10.9.0.0/16", "192.168.0.1"),
        &format!(
            "{table}  nexthop: the route is ignored: 192.168.0.1 is in no network of the router's ports; use the address of another host in such a network"
        ),
    );
    check(
        route("10.9.0.0/16", "10.0.1.1"),
        &format!(
            "{table}  nexthop: the route is ignored: 10.0.1.1 is the router's own address; use the address of another host in such a network"
        ),
    );
    check(
        route("10.9.0.0/16", "fd00::1"),
        &format!(
            "{table}  nexthop: the route is ignored: fd00::1 and the prefix 10.9.0.0/16 are of different families; use the same one"
        ),
    );
}

#[test]
fn a_gateway_port_without_a_known_node_is_reported() {
    check(
        |network| {
            let router = *network.routers.keys().next().expect("a router");
            let port = network.router_port(router, "gw", "0a:58:00:00:00:11", ["10.9.1.1/24"]);
            let row = network.router_ports.get_mut(&port).expect("just made");
            row.ha_chassis_group = Some(Uuid::from_u128(1));
        },
        "Logical_Router_Port gw ha_chassis_group: none of the listed nodes is known, so the router is on every node and translates nothing; correct the names",
    );
}

#[test]
fn a_disabled_port_has_no_flows() {
    let mut network = good();
    let port = *network
        .ports
        .iter()
        .find(|(_, row)| row.name == "red")
        .expect("a port")
        .0;
    network.ports.get_mut(&port).expect("a port").enabled = Some(false);
    for plain_path in [true, false] {
        let text = network
            .compile_with(Options {
                plain_path,
                ..Options::default()
            })
            .0
            .view()
            .lflow_list(None);
        assert!(
            !text.contains(r#""red""#) && !text.contains("0a:58:0a:00:01:02"),
            "{text}"
        );
    }
}
