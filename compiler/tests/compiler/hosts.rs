//! Services for a node's host, and for clients beyond it: which source an endpoint sees, and that
//! every answer reaches the client.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use uuid::Uuid;
use weft_compiler::host_probe::HostProbe;
use weft_compiler::interpret::{Connections, interpret_among};
use weft_compiler::{Compiler, Options};
use weft_expr::{Field, Packet, Symbol};
use weft_schema::service;

use crate::balancers::{Side, both_paths, packet, pods, send, side};
use crate::network::{Network, dump, node_name, set};

/// Returns the network of [`pods`] with another switch for the hosts of the nodes, `h1` and `h2`,
/// and default routes through them.
pub(crate) fn hosts() -> Network {
    let mut network = pods();
    let router = *network.routers.keys().next().expect("one");
    let join = network.switch("join");
    let networks = ["100.64.0.1/16", "fd64::1/64"];
    network.join(router, join, "0a:58:00:00:00:63", networks);
    for prefix in ["10.0.0.0/14", "fd00::/24"] {
        network.route(router, prefix, "discard");
    }
    for node in 1..=2u16 {
        let (low, number) = (node + 1, usize::from(node));
        let mac = format!("0a:58:64:40:00:0{low}");
        let (name, addresses) = (
            format!("h{node}"),
            format!("{mac} 100.64.0.{low} fd64::{low}"),
        );
        let port = network.loose_port(join, &name, &addresses, number, 100 + node);
        let row = network.ports.get_mut(&port).expect("just made");
        row.port_security = set([&mac]);
        row.options = [("weft-host".to_owned(), "true".to_owned())].into();
        for (all, hop) in [
            ("0.0.0.0/0", format!("100.64.0.{low}")),
            ("::/0", format!("fd64::{low}")),
        ] {
            let route = network.route(router, all, &hop);
            network.only_on(route, number);
        }
    }
    network
}

/// Adds a service for the hosts at 10.96.0.1 and fd96::1, with these options.
fn serve(network: &mut Network, endpoints: [&str; 2], options: &[(&str, &str)]) -> Uuid {
    let [ipv4, ipv6] = endpoints;
    let vips = [("10.96.0.1:80", ipv4), ("[fd96::1]:80", ipv6)];
    let row = network.balancer("svc", "tcp", &vips);
    let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let balancer = network.balancers.get_mut(&row).expect("just made");
    balancer.options = options.iter().map(pair).collect();
    // northd sets this option too. With it, a packet to a virtual address cannot be mistaken for an
    // answer in a hairpin connection.
    let hairpin = "169.254.77.4 fd69:77::4".to_owned();
    balancer
        .options
        .insert("hairpin_snat_ip".to_owned(), hairpin);
    let group = network.balancer_group("hosts", &[row]);
    let join = network.switch_named("join");
    let switch = network.switches.get_mut(&join).expect("a switch");
    switch.load_balancer_group = vec![group];
    row
}

/// Returns a packet that a node's host sends into `weft0`.
fn from_host(node: u8, from: Side, to: Side) -> Packet {
    let mut packet = packet((0, 0), 6, from, to);
    packet.set(Symbol::EthSrc, [0x0a, 0x58, 0x64, 0x40, 0, node + 1]);
    packet.set(Symbol::EthDst, [0x0a, 0x58, 0, 0, 0, 0x63]);
    packet
}

#[test]
fn a_hosts_node_alone_sends_the_answers_to_probes_to_the_controller() {
    let mut network = hosts();
    for row in network.ports.values_mut() {
        // The option has no effect on a pod's port.
        let probes = "30000-32767 10.3.255.255 fd00::ffff".to_owned();
        row.options.insert("weft-host-probes".to_owned(), probes);
    }
    let compiler = network.compile();
    for (node, low) in [(1, 2u8), (2, 3)] {
        let flows = compiler.desired(&node_name(node)).expect("a node").flows();
        let actions = flows.flat_map(|flow| flow.flow().actions);
        let userdata = actions.filter_map(|action| match action {
            openflow_rs::Action::Controller(controller) => Some(controller.userdata),
            _ => None,
        });
        let userdata: Vec<_> = userdata.filter(|it| HostProbe::is_answer(it)).collect();
        assert_eq!(userdata.len(), 4, "two for each family");
        let mut found: Vec<_> = userdata
            .iter()
            .filter_map(|it| HostProbe::decode(it))
            .map(|probe| (probe.source.to_string(), probe.host.to_string()))
            .collect();
        found.sort();
        let expected = [
            ("10.3.255.255", format!("100.64.0.{low}")),
            ("fd00::ffff", format!("fd64::{low}")),
        ];
        assert_eq!(
            found,
            expected.map(|(source, host)| (source.to_owned(), host))
        );
    }
}

fn texts<const N: usize>(texts: [&str; N]) -> BTreeSet<String> {
    texts.map(str::to_owned).into()
}

/// Checks that an answer from `port` is delivered as `by`. `known` contains the connections.
fn answered(compiler: &Compiler, port: &str, answer: &Packet, known: &Connections, by: &str) {
    let (found, _) = send(compiler, port, answer, known.clone());
    assert_eq!(found, texts([by]), "{port} answers");
}

#[test]
fn every_endpoint_sees_the_hosts_address_and_every_answer_reaches_the_client() {
    let mut network = hosts();
    let endpoints = [
        "10.1.0.9:8080,10.2.0.17:8080",
        "[fd00:1::9]:8080,[fd00:2::11]:8080",
    ];
    serve(&mut network, endpoints, &[]);
    for options in both_paths() {
        let (compiler, _) = network.compile_with(options);
        let service = side("10.96.0.1", 80);
        for client in ["198.51.100.9", "100.64.0.2", "172.30.0.1"] {
            let to_service = from_host(1, side(client, 5000), service);
            let (found, known) = send(&compiler, "h1", &to_service, Connections::default());
            let expected = [
                "a1: 100.64.0.2:5000 > 10.1.0.9:8080",
                "b2: 100.64.0.2:5000 > 10.2.0.17:8080",
            ];
            assert_eq!(found, texts(expected), "{client}");
            let back = format!("h1: 10.96.0.1:80 > {client}:5000");
            for (port, mac, own) in [("a1", (1, 9), "10.1.0.9"), ("b2", (2, 17), "10.2.0.17")] {
                let answer = packet(mac, 6, side(own, 8080), side("100.64.0.2", 5000));
                answered(&compiler, port, &answer, &known, &back);
            }
        }
        let client = side("2001:db8::9", 5000);
        let to_service = from_host(2, client, side("fd96::1", 80));
        let (found, known) = send(&compiler, "h2", &to_service, Connections::default());
        let expected = [
            "a1: [fd64::3]:5000 > [fd00:1::9]:8080",
            "b2: [fd64::3]:5000 > [fd00:2::11]:8080",
        ];
        assert_eq!(found, texts(expected));
        let answer = packet((1, 9), 6, side("fd00:1::9", 8080), side("fd64::3", 5000));
        let back = "h2: [fd96::1]:80 > [2001:db8::9]:5000";
        answered(&compiler, "a1", &answer, &known, back);
    }
}

#[test]
fn a_service_with_skip_snat_keeps_the_source() {
    let mut network = hosts();
    let endpoints = [
        "10.1.0.9:8080,10.2.0.17:8080",
        "[fd00:1::9]:8080,[fd00:2::11]:8080",
    ];
    let local = [
        ("skip_snat", "true"),
        ("weft-local", "true"),
        ("weft-node:n1", "10.1.0.9 fd00:1::9"),
    ];
    serve(&mut network, endpoints, &local);
    for options in both_paths() {
        let (compiler, _) = network.compile_with(options);
        let (client, service) = (side("198.51.100.9", 5000), side("10.96.0.1", 80));
        let to_service = from_host(1, client, service);
        let (found, known) = send(&compiler, "h1", &to_service, Connections::default());
        assert_eq!(found, texts(["a1: 198.51.100.9:5000 > 10.1.0.9:8080"]));
        let answer = packet((1, 9), 6, side("10.1.0.9", 8080), client);
        let back = "h1: 10.96.0.1:80 > 198.51.100.9:5000";
        answered(&compiler, "a1", &answer, &known, back);
        // The other node has no endpoint.
        let to_service = from_host(2, client, service);
        let (found, _) = send(&compiler, "h2", &to_service, Connections::default());
        assert_eq!(found, texts([]));
    }
}

#[test]
fn packets_to_an_external_endpoint_leave_through_the_host_and_may_keep_the_clients_address() {
    for is_kept in [false, true] {
        let mut network = hosts();
        let skips = [("skip_snat", "true")];
        let endpoints = ["172.30.0.1:6443", "[2001:db8::1]:6443"];
        let options = if is_kept { &skips[..] } else { &[] };
        serve(&mut network, endpoints, options);
        for options in both_paths() {
            let (compiler, _) = network.compile_with(options);
            for (client, vip, masquerade, own) in [
                ("100.64.0.2", "10.96.0.1", "169.254.77.3", "172.30.0.1"),
                ("198.51.100.9", "10.96.0.1", "169.254.77.3", "172.30.0.1"),
                ("2001:db8:7::9", "fd96::1", "fd69:77::3", "2001:db8::1"),
            ] {
                // The host would refuse a packet from its own address.
                let is_shown = is_kept && client != "100.64.0.2";
                let sees = if is_shown { client } else { masquerade };
                let to_service = from_host(1, side(client, 5000), side(vip, 80));
                let (found, known) = send(&compiler, "h1", &to_service, Connections::default());
                let text = |from: Side, to: Side| {
                    let socket = |(address, port)| std::net::SocketAddr::new(address, port);
                    format!("h1: {} > {}", socket(from), socket(to))
                };
                let expected = text(side(sees, 5000), side(own, 6443));
                assert_eq!(found, [expected].into(), "{client}, kept: {is_kept}");
                let mut answer = from_host(1, side(own, 6443), side(sees, 5000));
                if is_shown {
                    answer.set(Symbol::EthDst, service::ANSWERS_MAC);
                }
                let back = text(side(vip, 80), side(client, 5000));
                answered(&compiler, "h1", &answer, &known, &back);
            }
        }
    }
}

#[test]
fn packets_to_unused_virtual_addresses_do_not_loop() {
    let mut network = hosts();
    serve(&mut network, ["10.1.0.9:8080", "[fd00:1::9]:8080"], &[]);
    let compiler = network.compile();
    for to in [side("10.96.0.1", 81), side("10.96.0.2", 80)] {
        for client in ["198.51.100.9", "100.64.0.2"] {
            let packet = from_host(1, side(client, 5000), to);
            let (found, _) = send(&compiler, "h1", &packet, Connections::default());
            assert_eq!(found, texts([]), "{client} to {to:?}");
        }
    }
}

#[test]
fn a_host_needs_the_same_few_flows_for_any_number_of_services() {
    let count = |network: &Network| {
        let (compiler, _) = network.compile_with(Options::default());
        let flows = dump(&compiler, &node_name(1));
        let has = |line: &&str| line.contains("zone=6553");
        (flows.lines().filter(has).count(), flows)
    };
    let mut network = hosts();
    let row = serve(&mut network, ["10.1.0.9:8080", "[fd00:1::9]:8080"], &[]);
    let (one, flows) = count(&network);
    assert!(!flows.contains("nat(src=100.64.0.3"), "{flows}");
    assert!(flows.contains("nat(src=100.64.0.2"), "{flows}");
    let balancer = network.balancers.get_mut(&row).expect("a row");
    for low in 2..50 {
        let vip = (format!("10.96.0.{low}:80"), "10.1.0.9:8080".to_owned());
        balancer.vips.extend([vip]);
    }
    assert_eq!((one, count(&network).0), (10, 10));
}

#[test]
fn one_flow_finds_the_mac_and_answers_for_the_ipv4_address_of_another_nodes_host() {
    let options = |derived_ports| Options {
        derived_ports,
        ..Options::default()
    };
    let flows = [true, false].map(|is_derived| {
        let (compiler, _) = hosts().compile_with(options(is_derived));
        let flows = dump(&compiler, &node_name(1));
        let texts = [
            "arp_tpa=100.64.0.3",
            "dl_dst=0a:58:64:40:00:03",
            "reg7=0x64400003",
        ];
        texts.map(|text| flows.lines().filter(|it| it.contains(text)).count())
    });
    assert_eq!(flows, [[0, 0, 1], [1, 1, 0]]);
}

#[test]
fn a_host_gets_an_arp_reply_for_another_host_and_none_for_an_unused_address() {
    let (compiler, _) = hosts().compile_with(Options::default());
    let view = compiler.view();
    let (join, _) = view.find_port("h1").expect("a port");
    let own = [0x0a, 0x58, 0x64, 0x40, 0, 2];
    for (low, expected) in [(2, None), (3, Some(0x0a58_6440_0003)), (4, None)] {
        let mut request = Packet::default();
        request.set(Symbol::EthType, 0x0806_u16);
        request.set(Symbol::EthSrc, own);
        request.set(Symbol::EthDst, [0xff; 6]);
        request.set(Symbol::ArpOp, 1_u16);
        request.set(Symbol::ArpSha, own);
        request.set(Symbol::ArpSpa, Ipv4Addr::new(100, 64, 0, 2));
        request.set(Symbol::ArpTpa, Ipv4Addr::new(100, 64, 0, low));
        let known = Connections::default();
        let outcome = interpret_among(&view, &node_name(1), join, "h1", &request, known);
        let mut packets = outcome.deliveries.iter().map(|it| &it.packet);
        let reply = packets.find(|it| it.get(Symbol::ArpOp) == 2);
        assert_eq!(reply.map(|it| it.get(Symbol::ArpSha)), expected, "{low}");
    }
}

#[test]
fn a_port_with_peers_can_communicate_only_with_them() {
    let mut network = hosts();
    let row = serve(&mut network, ["10.2.0.17:80", "[fd00:2::11]:80"], &[]);
    let group = network.balancer_group("pods", &[row]);
    let switch = network.switch_named("a");
    let switch = network.switches.get_mut(&switch).expect("a switch");
    switch.load_balancer_group = vec![group];
    let a1 = network.ports.values_mut().find(|port| port.name == "a1");
    let peers = "100.64.0.2/32 10.96.0.1/32 fd64::2/128 fd96::1/128";
    let options = [
        ("weft-peers", peers),
        ("weft-askers", "100.64.0.2/32 fd64::2/128"),
    ];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
    a1.expect("a port").options.extend(options);
    for options in both_paths() {
        let (compiler, _) = network.compile_with(options);
        let nothing = Connections::default;
        for (own, host1, host2, pod, vip) in [
            (
                "10.1.0.9",
                "100.64.0.2",
                "100.64.0.3",
                "10.2.0.17",
                "10.96.0.1",
            ),
            ("fd00:1::9", "fd64::2", "fd64::3", "fd00:2::11", "fd96::1"),
        ] {
            let [own, host1, host2, pod, vip] =
                [own, host1, host2, pod, vip].map(|address| side(address, 80));
            let reaches = |port: &str, packet: &Packet| {
                let (found, _) = send(&compiler, port, packet, nothing());
                !found.is_empty()
            };
            let from = |to| packet((1, 9), 6, own, to);
            // The host of its node can connect to the port and gets answers. The port cannot
            // connect to the host.
            assert!(reaches("h1", &from_host(1, host1, own)));
            for (flags, is_answer) in [(0x02, false), (0x12, true), (0x18, true), (0x04, true)] {
                let mut packet = from(host1);
                packet.set_field(Field::TcpFlags, flags);
                assert_eq!(reaches("a1", &packet), is_answer, "{flags:#x}");
            }
            for (port, is_answer) in [(53, false), (30_080, false), (32_768, true), (60_999, true)]
            {
                let packet = packet((1, 9), 17, own, (host1.0, port));
                assert_eq!(reaches("a1", &packet), is_answer, "to {port}");
            }
            // No other host, pod or external address is a peer.
            assert!(!reaches("h2", &from_host(2, host2, own)));
            assert!(!reaches("a1", &from(host2)));
            assert!(!reaches("b2", &packet((2, 17), 6, pod, own)));
            assert!(!reaches("a1", &from(pod)));
            assert!(!reaches("a1", &from(side("198.51.100.9", 80))));
            // The port can connect to the service, and the endpoint's answer is delivered.
            let (found, known) = send(&compiler, "a1", &from(vip), nothing());
            assert_eq!(found.len(), 1, "{found:?}");
            let (found, _) = send(&compiler, "b2", &packet((2, 17), 6, pod, own), known);
            assert_eq!(found.len(), 1, "{found:?}");
        }
    }
}
