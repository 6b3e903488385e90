//! Load balancers: packets reach each endpoint and answers return, and a change compiles little.

use std::collections::BTreeSet;
use std::net::IpAddr;

use openflow_rs::Action;
use uuid::Uuid;
use weft_compiler::interpret::{Connections, Delivery, Outlet, interpret_among};
use weft_compiler::{Compilation, Compiler, FlowChange, GroupChange, Options};
use weft_expr::{Packet, Symbol};

use crate::network::{Network, Switches, dump, node_name};

/// Returns the switches `a`, `b` and `c` on a router. Each has a block and a port on both nodes:
/// `a1` is the port of `a` on node 1.
pub(crate) fn pods() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let router = network.router("r");
    for (number, name) in [(1, "a"), (2, "b"), (3, "c")] {
        let switch = network.switch(name);
        let port = network.join(router, switch, &format!("0a:58:00:00:00:0{number}"), []);
        let row = network.router_ports.get_mut(&port).expect("just made");
        row.networks = (1..=2)
            .flat_map(|node| {
                let block = node * 8;
                [
                    format!("10.{number}.0.{block}/29"),
                    format!("fd00:{number}::{block:x}/125"),
                ]
            })
            .collect();
        for node in 1..=2u8 {
            let host = node * 8 + 1;
            let addresses = format!(
                "0a:58:0a:0{number}:00:{host:02x} 10.{number}.0.{host} fd00:{number}::{host:x}"
            );
            let ofport = u16::from(number * 10 + node);
            network.port(
                switch,
                &format!("{name}{node}"),
                &addresses,
                node.into(),
                ofport,
            );
        }
    }
    network
}

/// Adds the group `all` with these load balancers to the switches `a` and `b`.
pub(crate) fn group(network: &mut Network, balancers: &[Uuid]) -> Uuid {
    let group = network.balancer_group("all", balancers);
    for name in ["a", "b"] {
        let switch = network.switch_named(name);
        let row = network.switches.get_mut(&switch).expect("a switch");
        row.load_balancer_group = vec![group];
    }
    group
}

/// Returns the network of [`pods`] with a service at 10.96.0.1:80 and [fd96::1]:80, for TCP and
/// UDP. Its endpoints are `a1` and `b2`.
pub(crate) fn service() -> (Network, [Uuid; 2]) {
    let mut network = pods();
    let vips = [
        ("10.96.0.1:80", "10.1.0.9:8080,10.2.0.17:8080"),
        ("[fd96::1]:80", "[fd00:1::9]:8080,[fd00:2::11]:8080"),
    ];
    let balancers = [
        network.balancer("svc-tcp", "tcp", &vips),
        network.balancer("svc-udp", "udp", &vips),
    ];
    group(&mut network, &balancers);
    (network, balancers)
}

/// Address and port.
pub(crate) type Side = (IpAddr, u16);

pub(crate) fn side(address: &str, port: u16) -> Side {
    (address.parse().expect("an address"), port)
}

/// Returns a packet from a port to its gateway. `mac` contains the numbers of the switch and of the
/// host.
pub(crate) fn packet(mac: (u8, u8), protocol: u8, from: Side, to: Side) -> Packet {
    let mut packet = Packet::new();
    let (switch, host) = mac;
    packet.set(Symbol::EthSrc, [0x0a, 0x58, 0x0a, switch, 0, host]);
    packet.set(Symbol::EthDst, [0x0a, 0x58, 0, 0, 0, switch]);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, protocol);
    let (eth_type, addresses) = match from.0 {
        IpAddr::V4(_) => (0x0800u16, (Symbol::Ip4Src, Symbol::Ip4Dst)),
        IpAddr::V6(_) => (0x86dd, (Symbol::Ip6Src, Symbol::Ip6Dst)),
    };
    let ports = match protocol {
        6 => (Symbol::TcpSrc, Symbol::TcpDst),
        _ => (Symbol::UdpSrc, Symbol::UdpDst),
    };
    packet.set(Symbol::EthType, eth_type);
    packet.set(addresses.0, from.0);
    packet.set(addresses.1, to.0);
    packet.set(ports.0, from.1);
    packet.set(ports.1, to.1);
    packet
}

/// Sends a packet from a port. Returns port, source and destination of each delivery as text, and
/// the connections afterwards.
pub(crate) fn send(
    compiler: &Compiler,
    port: &str,
    packet: &Packet,
    connections: Connections,
) -> (BTreeSet<String>, Connections) {
    let view = compiler.view();
    let Some((datapath, Outlet::Bound(node))) = view.find_port(port) else {
        panic!("{port} is not bound to a node")
    };
    let outcome = interpret_among(&view, &node, datapath, port, packet, connections);
    assert!(!outcome.is_cut, "{}", outcome.trace);
    let texts = outcome.deliveries.iter().map(text).collect();
    (texts, outcome.connections)
}

fn text(delivery: &Delivery) -> String {
    let packet = &delivery.packet;
    let address = |v4, v6| match packet.get(Symbol::EthType) {
        0x0800 => std::net::Ipv4Addr::from_bits(packet.get(v4) as u32).to_string(),
        _ => format!("[{}]", std::net::Ipv6Addr::from_bits(packet.get(v6))),
    };
    let port = |tcp, udp| match packet.get(Symbol::IpProto) {
        6 => packet.get(tcp),
        _ => packet.get(udp),
    };
    format!(
        "{}: {}:{} > {}:{}",
        delivery.port,
        address(Symbol::Ip4Src, Symbol::Ip6Src),
        port(Symbol::TcpSrc, Symbol::UdpSrc),
        address(Symbol::Ip4Dst, Symbol::Ip6Dst),
        port(Symbol::TcpDst, Symbol::UdpDst),
    )
}

/// Returns the options with and without the plain path.
pub(crate) fn both_paths() -> [Options; 2] {
    [true, false].map(|plain_path| Options {
        plain_path,
        ..Options::default()
    })
}

#[test]
fn a_connection_reaches_each_endpoint_and_answers_come_from_the_service() {
    let (network, _) = service();
    for options in both_paths() {
        let (compiler, _) = network.compile_with(options);
        for protocol in [6, 17] {
            // The client is on the node of one endpoint, and on the switch of the other.
            let to_service = packet(
                (2, 9),
                protocol,
                side("10.2.0.9", 1234),
                side("10.96.0.1", 80),
            );
            let (found, known) = send(&compiler, "b1", &to_service, Connections::default());
            let expected = [
                "a1: 10.2.0.9:1234 > 10.1.0.9:8080",
                "b2: 10.2.0.9:1234 > 10.2.0.17:8080",
            ];
            assert_eq!(found, expected.map(str::to_owned).into());
            for (port, mac, endpoint) in [("a1", (1, 9), "10.1.0.9"), ("b2", (2, 17), "10.2.0.17")]
            {
                let (from, to) = (side(endpoint, 8080), side("10.2.0.9", 1234));
                let answer = packet(mac, protocol, from, to);
                let (found, _) = send(&compiler, port, &answer, known.clone());
                let expected = "b1: 10.96.0.1:80 > 10.2.0.9:1234".to_owned();
                assert_eq!(found, [expected].into(), "from {port}");
                // Without a connection to the service, the endpoint answers with its own address.
                let (found, _) = send(&compiler, port, &answer, Connections::default());
                let expected = format!("b1: {endpoint}:8080 > 10.2.0.9:1234");
                assert_eq!(found, [expected].into(), "from {port}");
            }
        }
        let to_service = packet((2, 9), 6, side("fd00:2::9", 1234), side("fd96::1", 80));
        let (found, known) = send(&compiler, "b1", &to_service, Connections::default());
        let expected = [
            "a1: [fd00:2::9]:1234 > [fd00:1::9]:8080",
            "b2: [fd00:2::9]:1234 > [fd00:2::11]:8080",
        ];
        assert_eq!(found, expected.map(str::to_owned).into());
        let answer = packet(
            (2, 17),
            6,
            side("fd00:2::11", 8080),
            side("fd00:2::9", 1234),
        );
        let (found, _) = send(&compiler, "b2", &answer, known);
        let expected = "b1: [fd96::1]:80 > [fd00:2::9]:1234".to_owned();
        assert_eq!(found, [expected].into());
    }
}

#[test]
fn packets_are_dropped_without_load_balancers_or_without_endpoints() {
    let (mut network, _) = service();
    let empty = network.balancer("empty", "tcp", &[("10.96.0.2:80", "")]);
    let group = network.balancer_groups.values_mut().next().expect("one");
    group.load_balancer.push(empty);
    let compiler = network.compile();
    let nothing = BTreeSet::new();
    for (port, mac, from, to) in [
        ("c2", (3, 17), "10.3.0.17", side("10.96.0.1", 80)),
        ("b1", (2, 9), "10.2.0.9", side("10.96.0.2", 80)),
        ("b1", (2, 9), "10.2.0.9", side("10.96.0.1", 81)),
    ] {
        let to_service = packet(mac, 6, side(from, 1234), to);
        let found = send(&compiler, port, &to_service, Connections::default()).0;
        // A packet to an unused port looks like an answer in a hairpin connection, so it may return
        // to its sender.
        let own: BTreeSet<String> = found
            .into_iter()
            .filter(|text| !text.starts_with(port))
            .collect();
        assert_eq!(own, nothing);
    }
}

#[test]
fn a_virtual_address_without_a_port_gets_the_ports_that_no_other_service_has() {
    let mut network = pods();
    let all = network.balancer("all", "tcp", &[("10.96.0.1", "10.1.0.9")]);
    let one = network.balancer("one", "tcp", &[("10.96.0.1:80", "10.2.0.17:8080")]);
    group(&mut network, &[all, one]);
    let compiler = network.compile();
    for (protocol, port, expected) in [
        (6, 80, "b2: 10.2.0.9:1234 > 10.2.0.17:8080"),
        (6, 81, "a1: 10.2.0.9:1234 > 10.1.0.9:81"),
        (17, 80, "a1: 10.2.0.9:1234 > 10.1.0.9:80"),
    ] {
        let to_service = packet(
            (2, 9),
            protocol,
            side("10.2.0.9", 1234),
            side("10.96.0.1", port),
        );
        let (found, _) = send(&compiler, "b1", &to_service, Connections::default());
        assert_eq!(found, [expected.to_owned()].into());
    }
}

/// Compiles `network`, changes it to `changed`, and returns the compilation of the change.
fn change(network: &Network, changed: &Network) -> Compilation {
    let mut compiler = network.compile();
    let changes = changed.changes_since(network);
    changes
        .into_iter()
        .for_each(|change| compiler.apply(change));
    compiler.compile()
}

#[test]
fn adding_an_endpoint_compiles_its_load_balancer_and_changes_one_group_on_each_node() {
    let (network, [tcp, _]) = service();
    let mut changed = network.clone();
    let row = changed.balancers.get_mut(&tcp).expect("a row");
    let endpoints = row.vips.get_mut("10.96.0.1:80").expect("an address");
    endpoints.push_str(",10.2.0.9:8080");
    let compilation = change(&network, &changed);
    assert_eq!(compilation.statistics.units_compiled, 1);
    assert_eq!(compilation.changed.len(), 2);
    for delta in compilation.changed.values() {
        assert_eq!((delta.flows.len(), delta.groups.len()), (0, 1), "{delta:?}");
    }
}

#[test]
fn with_session_affinity_a_client_keeps_its_endpoint_while_that_exists() {
    let (mut network, balancers) = service();
    for balancer in balancers {
        let row = network.balancers.get_mut(&balancer).expect("a row");
        row.options.insert("affinity_timeout".into(), "300".into());
    }
    let serve = |network: &Network, endpoints: &str| {
        let mut network = network.clone();
        for balancer in balancers {
            let row = network.balancers.get_mut(&balancer).expect("a row");
            row.vips.insert("10.96.0.1:80".into(), endpoints.into());
        }
        network.compile()
    };
    let connect = |compiler: &Compiler, port, known: &Connections| {
        let (from, to) = (side("10.2.0.9", port), side("10.96.0.1", 80));
        let (found, known) = send(compiler, "b1", &packet((2, 9), 6, from, to), known.clone());
        let pods = found.iter().filter_map(|text| text.split_once(':'));
        (pods.map(|(pod, _)| pod.to_owned()).collect(), known)
    };
    let (one, both) = ("10.1.0.9:8080", "10.1.0.9:8080,10.2.0.17:8080");
    let nothing = Connections::default();
    let (found, known): (Vec<String>, _) = connect(&serve(&network, one), 1, &nothing);
    assert_eq!(found, ["a1"]);
    assert_eq!(connect(&serve(&network, both), 2, &known).0, ["a1"]);
    assert_eq!(connect(&serve(&network, both), 2, &nothing).0, ["a1", "b2"]);
    // Before the switch knows a client, its connections choose by its address, and so the same
    // endpoint.
    let groups = dump(&serve(&network, both), &node_name(1));
    assert!(groups.contains(",fields=ip_src,"), "{groups}");
    let other = serve(&network, "10.2.0.17:8080");
    assert_eq!(connect(&other, 2, &known).0, ["b2"]);
    // With session affinity, an endpoint has a flow and a bucket.
    let mut changed = network.clone();
    let row = changed.balancers.get_mut(&balancers[0]).expect("a row");
    row.vips.insert("10.96.0.1:80".into(), one.into());
    for delta in change(&network, &changed).changed.values() {
        assert_eq!((delta.flows.len(), delta.groups.len()), (1, 1), "{delta:?}");
    }
}

#[test]
fn adding_a_service_to_a_group_compiles_only_that_service() {
    let (network, _) = service();
    let mut changed = network.clone();
    let other = changed.balancer("other", "tcp", &[("10.96.0.7:80", "10.1.0.9:80")]);
    let group = changed.balancer_groups.values_mut().next().expect("one");
    group.load_balancer.push(other);
    let compilation = change(&network, &changed);
    assert_eq!(compilation.statistics.units_compiled, 1);
    for delta in compilation.changed.values() {
        let is_put = |change: &FlowChange| matches!(change, FlowChange::Put(_));
        assert!(delta.flows.iter().all(is_put), "{delta:?}");
        // The flows track packets, select an endpoint, drop other packets to the address, and
        // return answers in a hairpin.
        assert_eq!((delta.flows.len(), delta.groups.len()), (4, 1), "{delta:?}");
    }
}

#[test]
fn a_node_without_ports_of_its_switches_has_no_flows_of_a_load_balancer() {
    let (mut network, _) = service();
    let before = network.compile();
    network.node(3);
    let alone = network.switch("alone");
    network.port(alone, "d3", "0a:58:0a:04:00:09 10.4.0.9", 3, 1);
    let compiler = network.compile();
    let state = compiler.desired(&node_name(3)).expect("a node");
    let is_balancing = |id: &u32| *id >= weft_compiler::pipeline::FIRST_BALANCER_GROUP;
    assert!(!state.groups().keys().any(is_balancing));
    let text = dump(&compiler, &node_name(3));
    assert!(!text.contains("nw_dst=10.96.0.1"), "{text}");
    let other = before.desired(&node_name(1)).expect("a node");
    assert!(other.groups().keys().any(is_balancing));
}

#[test]
fn switches_with_the_same_group_of_load_balancers_share_its_flows() {
    let (network, _) = service();
    let text = dump(&network.compile(), &node_name(1));
    let track = format!("resubmit(,{})", weft_compiler::pipeline::table::REQUEST);
    let tracked = text
        .lines()
        .filter(|line| line.contains("nw_dst=10.96.0.1 ") && line.contains(&track));
    assert_eq!(tracked.count(), 1, "{text}");
}

/// Gives a load balancer the hairpin addresses of northd's rows, and these options.
fn as_of_northd(network: &mut Network, balancer: Uuid, options: &[(&str, &str)]) -> Uuid {
    let row = network.balancers.get_mut(&balancer).expect("a row");
    let hairpin = [("hairpin_snat_ip", "169.254.77.4 fd69:77::4")];
    for (key, value) in hairpin.iter().chain(options) {
        row.options.insert((*key).to_owned(), (*value).to_owned());
    }
    balancer
}

/// Returns a network in which each switch has another set of load balancers, and the same with a
/// row for the networks of Services, which `a` and `b` list.
fn without_and_with_network_row() -> [Network; 2] {
    let mut network = pods();
    let both = "10.1.0.9:8080,10.2.0.17:8080";
    type Options<'a> = &'a [(&'a str, &'a str)];
    let rows: [(&str, &str, &str, Options<'_>); 10] = [
        ("ab", "10.96.0.1:80", both, &[]),
        ("a", "10.96.0.1:81", both, &[]),
        ("b", "10.96.0.1", "10.3.0.9", &[]),
        ("abc", "10.96.0.2:80", both, &[]),
        ("ab", "10.96.0.3:80", both, &[("affinity_timeout", "9")]),
        ("ab", "10.96.0.4:80", both, &[("hairpin_snat_ip", "")]),
        ("ab", "10.96.0.5:80", "", &[("reject", "true")]),
        ("ab", "10.96.0.6:80", both, &[("weft-node:n1", "10.1.0.9")]),
        ("ab", "192.0.2.1:80", both, &[]),
        ("c", "10.96.0.7:80", both, &[]),
    ];
    let list = |network: &mut Network, switches: &str, row| {
        for name in switches.chars() {
            let switch = network.switch_named(&name.to_string());
            let switch = network.switches.get_mut(&switch).expect("a switch");
            switch.load_balancer.push(row);
        }
    };
    for (switches, vip, endpoints, options) in rows {
        let row = network.balancer(vip, "tcp", &[(vip, endpoints)]);
        as_of_northd(&mut network, row, options);
        list(&mut network, switches, row);
    }
    let mut with = network.clone();
    let row = with.balancer("networks", "tcp", &[]);
    as_of_northd(&mut with, row, &[("weft-service-networks", "10.96.0.0/12")]);
    list(&mut with, "ab", row);
    [network, with]
}

#[test]
fn the_row_of_service_networks_changes_the_fate_of_no_packet() {
    let compilers = without_and_with_network_row().map(|network| network.compile());
    let clients = [(1, 9), (1, 17), (2, 9), (2, 17), (3, 9)];
    let addresses = (1..=8).map(|host| format!("10.96.0.{host}"));
    let mut delivered = 0;
    for address in addresses.chain(["192.0.2.1".to_owned()]) {
        for (name, (switch, host)) in ["a1", "a2", "b1", "b2", "c1"].into_iter().zip(clients) {
            for port in 80..=82 {
                let from = side(&format!("10.{switch}.0.{host}"), 1234);
                let packet = packet((switch, host), 6, from, side(&address, port));
                let sent = |compiler| send(compiler, name, &packet, Connections::default()).0;
                let [without, with] = compilers.each_ref().map(sent);
                assert_eq!(without, with, "{name} to {address}:{port}");
                delivered += with.len();
            }
        }
    }
    assert!(delivered > 50, "{delivered}");
}

#[test]
fn with_the_row_of_service_networks_all_its_switches_share_one_flow_for_a_service() {
    let count = |network: &Network, address: &str| {
        let text = dump(&network.compile(), &node_name(1));
        let of_address = format!("nw_dst={address}");
        let words = text.split([' ', ',']);
        words.filter(|word| *word == of_address).count()
    };
    let networks = without_and_with_network_row();
    // An address outside the networks is still tracked in each set, and `c` has flows of its own.
    for (address, expected) in [
        ("10.96.0.5", [4, 1]),
        ("192.0.2.1", [4, 3]),
        ("10.96.0.2", [6, 3]),
    ] {
        let found = networks.each_ref().map(|network| count(network, address));
        assert_eq!(found, expected, "{address}");
    }
}

#[test]
fn three_hundred_endpoints_are_distributed_to_groups_that_fit_into_a_dump() {
    let mut network = pods();
    let endpoints = |count: u32| {
        let endpoint = |number: u32| format!("10.1.{}.{}:80", number / 250, number % 250 + 1);
        (0..count).map(endpoint).collect::<Vec<_>>().join(",")
    };
    let many = network.balancer("many", "tcp", &[("10.96.0.1:80", &endpoints(300))]);
    group(&mut network, &[many]);
    let compiler = network.compile();
    let state = compiler.desired(&node_name(1)).expect("a node");
    let groups = state.groups().values().map(|group| group.group());
    let groups: Vec<_> = groups
        .filter(|group| group.id >= weft_compiler::pipeline::FIRST_BALANCER_GROUP)
        .collect();
    let is_top = |group: &&openflow_rs::Group| {
        let mut actions = group.buckets.iter().flat_map(|bucket| &bucket.actions);
        actions.any(|action| matches!(action, Action::Group(_)))
    };
    let top: Vec<_> = groups.iter().filter(is_top).collect();
    assert_eq!(top.len(), 1);
    let below: usize = groups
        .iter()
        .filter(|group| !is_top(group))
        .map(|group| group.buckets.len())
        .sum();
    assert_eq!((top[0].buckets.len(), below), (4, 300));
    assert!(groups.iter().all(|group| group.buckets.len() <= 256));
    // Another endpoint changes only the group that it belongs to.
    let mut changed = network.clone();
    let row = changed.balancers.get_mut(&many).expect("a row");
    row.vips.insert("10.96.0.1:80".to_owned(), endpoints(301));
    let compilation = change(&network, &changed);
    for delta in compilation.changed.values() {
        assert_eq!((delta.flows.len(), delta.groups.len()), (0, 1));
        let GroupChange::Put(group) = &delta.groups[0] else {
            panic!("{delta:?}")
        };
        let old = state.groups().get(&group.id).expect("a group");
        let buckets = |group: &weft_compiler::CompiledGroup| -> BTreeSet<_> {
            group.group().buckets.into_iter().collect()
        };
        let (new, old) = (buckets(group), buckets(old));
        assert!(old.is_subset(&new) && new.len() == old.len() + 1);
    }
}

#[test]
fn the_first_of_two_load_balancers_gets_their_common_address_and_the_other_is_reported() {
    let mut network = pods();
    let rows = [
        network.balancer("x", "tcp", &[("10.96.0.1:80", "10.1.0.9:80")]),
        network.balancer("y", "tcp", &[("10.96.0.1:80", "10.2.0.17:80")]),
    ];
    group(&mut network, &rows);
    let (compiler, _) = network.compile_with(Options::default());
    let (first, second) = if rows[0] < rows[1] {
        ("x", "y")
    } else {
        ("y", "x")
    };
    let messages: Vec<String> = compiler.diagnostics().map(ToString::to_string).collect();
    let [message] = messages.as_slice() else {
        panic!("{messages:?}")
    };
    let expected = format!("10.96.0.1:80/tcp already belongs to load balancer {first:?}");
    assert!(
        message.contains(&expected) && message.starts_with(&format!("Load_Balancer {second} ")),
        "{message}"
    );
    // Without the first load balancer, the other gets the address.
    let mut changed = network.clone();
    changed.balancers.remove(rows.iter().min().expect("two"));
    let mut compiler = network.compile();
    let mut switches = Switches::default();
    changed
        .changes_since(&network)
        .into_iter()
        .for_each(|change| compiler.apply(change));
    drop(compiler.compile());
    assert_eq!(compiler.diagnostics().count(), 0);
    switches.apply(&changed.compile_with(Options::default()).1);
    assert_eq!(
        dump(&compiler, &node_name(1)),
        dump(&changed.compile(), &node_name(1))
    );
}

#[test]
fn invalid_parts_of_a_load_balancer_are_reported_and_the_rest_works() {
    for (protocol, vip, endpoints, problem) in [
        (
            "tcp",
            "10.96.0.300:80",
            "10.1.0.9:80",
            "this is not an address",
        ),
        ("tcp", "10.96.0.1:0", "10.1.0.9:80", "port 0 is invalid"),
        (
            "tcp",
            "0.0.0.0:80",
            "10.1.0.9:80",
            "is not a unicast address",
        ),
        (
            "tcp",
            "10.96.0.1:80",
            "10.2.0.17:80,[fd00::1]:80",
            "one of the two addresses is IPv4",
        ),
        (
            "udp",
            "10.96.0.1:80",
            "10.2.0.17:80,10.1.0.9:0",
            "port 0 is invalid",
        ),
        (
            "tcp",
            "10.96.0.1:80",
            "10.2.0.17:80,10.1.0.9",
            "it has no port",
        ),
        ("tcp", "10.96.0.1", "10.2.0.17,10.1.0.9:80", "it has a port"),
        (
            "tcp",
            "10.96.0.1:80",
            "10.2.0.17:80,10.2.0.17:80",
            "is listed twice",
        ),
        (
            "tcp",
            "10.96.0.1:80",
            "10.2.0.17:80,x",
            "this is not an address",
        ),
    ] {
        let mut network = pods();
        let good = ("10.96.0.9:80", "10.2.0.17:80");
        let row = network.balancer("lb", protocol, &[(vip, endpoints), good]);
        group(&mut network, &[row]);
        let compiler = network.compile();
        let messages: Vec<String> = compiler.diagnostics().map(ToString::to_string).collect();
        assert_eq!(messages.len(), 1, "{messages:?}");
        let message = &messages[0];
        assert!(
            message.starts_with("Load_Balancer lb (") && message.contains(" vips: "),
            "{message}"
        );
        assert!(
            message.contains(problem) && message.contains(&format!("{vip:?}")),
            "{message}"
        );
        let number = if protocol == "udp" { 17 } else { 6 };
        let to_service = packet(
            (2, 9),
            number,
            side("10.2.0.9", 1234),
            side("10.96.0.9", 80),
        );
        let (found, _) = send(&compiler, "b1", &to_service, Connections::default());
        let expected = "b2: 10.2.0.9:1234 > 10.2.0.17:80".to_owned();
        assert_eq!(found, [expected].into());
    }
}

#[test]
fn a_service_without_endpoints_refuses_clients_if_reject_is_set() {
    let mut network = pods();
    let row = network.balancer("empty", "tcp", &[("10.96.0.2:80", "")]);
    let rejects = ("reject".to_owned(), "true".to_owned());
    let options = &mut network.balancers.get_mut(&row).expect("a row").options;
    options.extend([rejects]);
    group(&mut network, &[row]);
    let to_service = packet((2, 9), 6, side("10.2.0.9", 1234), side("10.96.0.2", 80));
    let (found, _) = send(
        &network.compile(),
        "b1",
        &to_service,
        Connections::default(),
    );
    let expected = "b1: 10.96.0.2:80 > 10.2.0.9:1234".to_owned();
    assert_eq!(found, [expected].into());
}

/// Checks which endpoints a client on node 1 and a client on node 2 reach, with these options of
/// the load balancer. Node 2 is in zone `z`.
#[track_caller]
fn check_placed(options: &[(&str, &str)], on_first: &[&str], on_second: &[&str]) {
    let (mut network, balancers) = service();
    for balancer in balancers {
        let row = network.balancers.get_mut(&balancer).expect("a row");
        let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        row.options.extend(options.iter().map(pair));
    }
    let switch = network.switch("hosts");
    let host = network.port(switch, "host2", "0a:58:64:40:00:02 100.64.0.2", 2, 99);
    let row = network.ports.get_mut(&host).expect("just made");
    row.options = [("weft-host".to_owned(), "true".to_owned())].into();
    let ids = [("weft-node", "n2"), ("weft-zone", "z")];
    row.external_ids = ids
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
    let compiler = network.compile();
    for (port, mac, from, expected) in [
        ("b1", (2, 9), "10.2.0.9", on_first),
        ("a2", (1, 17), "10.1.0.17", on_second),
    ] {
        let to_service = packet(mac, 6, side(from, 1234), side("10.96.0.1", 80));
        let (found, _) = send(&compiler, port, &to_service, Connections::default());
        let names: Vec<&str> = found
            .iter()
            .filter_map(|text| text.split(':').next())
            .collect();
        assert_eq!(names, expected, "{port} with {options:?}");
    }
}

#[test]
fn a_node_uses_the_endpoints_of_its_list_or_of_its_zones_or_all() {
    let all: &[&str] = &["a1", "b2"];
    check_placed(&[], all, all);
    let own = ("weft-node:n1", "10.1.0.9 fd00:1::9");
    check_placed(&[own], &["a1"], all);
    check_placed(&[own, ("weft-local", "true")], &["a1"], &[]);
    let other = ("weft-node:n1", "10.1.0.99");
    check_placed(&[other], all, all);
    check_placed(&[other, ("weft-local", "true")], &[], &[]);
    check_placed(&[("weft-zone:z", "10.2.0.17")], all, &["b2"]);
    check_placed(&[own, ("weft-zone:z", "10.1.0.9")], &["a1"], &["a1"]);
}

#[test]
fn only_clients_in_the_source_ranges_reach_an_endpoint() {
    let all: &[&str] = &["a1", "b2"];
    let ranges = |text| ("weft-source-ranges", text);
    check_placed(&[ranges("10.0.0.0/8")], all, all);
    check_placed(&[ranges("10.2.0.8/29 192.0.2.0/24 fd00::/8")], all, &[]);
    check_placed(&[ranges("10.1.0.0/16 nonsense")], &[], all);
    check_placed(&[ranges("::/0")], &[], &[]);
    check_placed(&[ranges("")], &[], &[]);
    let second = ranges("10.1.0.17/32");
    check_placed(&[second, ("affinity_timeout", "9")], &[], all);
    let own = ("weft-node:n1", "10.1.0.9");
    check_placed(&[second, own], &[], all);
    let (local, insiders) = (("weft-local", "true"), ("weft-insiders", "10.0.0.0/8"));
    check_placed(&[second, own, local, insiders], &[], all);
    let insiders = ("weft-insiders", "10.1.0.16/29");
    check_placed(&[ranges("0.0.0.0/0"), own, local, insiders], &["a1"], all);
}

#[test]
fn a_client_outside_the_source_ranges_does_not_reach_the_load_balancer_of_all_ports() {
    for mut network in without_and_with_network_row() {
        let mut rows = network.balancers.values_mut();
        let row = rows.find(|it| it.name == "10.96.0.1:80").expect("a row");
        let ranges = ("weft-source-ranges".to_owned(), "10.1.0.0/16".to_owned());
        row.options.extend([ranges]);
        let compiler = network.compile();
        let reached = |port| {
            let packet = packet((2, 9), 6, side("10.2.0.9", 1234), side("10.96.0.1", port));
            send(&compiler, "b1", &packet, Connections::default())
                .0
                .len()
        };
        assert_eq!((reached(80), reached(82)), (0, 1));
    }
}

#[test]
fn a_port_that_may_send_from_any_address_reaches_services_too() {
    let (mut network, _) = service();
    for row in network.ports.values_mut() {
        row.port_security.clear();
    }
    let to_service = packet((2, 9), 6, side("10.2.0.9", 1234), side("10.96.0.1", 80));
    let (found, _) = send(
        &network.compile(),
        "b1",
        &to_service,
        Connections::default(),
    );
    assert_eq!(found.len(), 2, "{found:?}");
}
