//! The direct path: which packets leave the tunnels, what that costs, and bad rows.

use weft_compiler::Compiler;
use weft_compiler::internal::{
    Event, Trace, Update, Uplinks, apply_update, interpret, sends_directly,
};
use weft_compiler::interpret::{Connections, Outlet};
use weft_expr::Action;
use weft_schema::internal::direct::NETWORKS;
use weft_schema::internal::encryption::Step;

use crate::balancers::{packet, send, side};
use crate::hosts::hosts;
use crate::network::{Network, dump, node_name};
use crate::policies::follow;

/// Gives a router port the option with these networks.
pub(crate) fn enable(network: &mut Network, port: &str, networks: &str) {
    let mut rows = network.router_ports.values_mut();
    let options = &mut rows.find(|it| it.name == port).expect("a port").options;
    options.insert(NETWORKS.to_owned(), networks.to_owned());
}

/// The network of [`hosts`]. In IPv4, only the switch `a` may use the direct path.
fn cluster() -> Network {
    let mut network = hosts();
    enable(&mut network, "lrp-join", "10.0.0.0/15 fd00::/30");
    network
}

fn compile(network: &Network, uplinks: [&str; 2]) -> Compiler {
    let mut compiler = network.compile();
    apply_update(&mut compiler, Update::TunnelMtu(Some(1438)));
    for (node, text) in (1..).zip(uplinks) {
        let uplinks = Update::Uplinks(node_name(node), Uplinks::parse(text));
        apply_update(&mut compiler, uplinks);
    }
    compiler.compile();
    compiler
}

/// Sends a packet from `a1`. Returns whether it is sent directly or measured, and its deliveries.
fn way(compiler: &Compiler, to: &str) -> (String, Vec<String>) {
    fn collect(trace: &Trace, steps: &mut String) {
        for (event, below) in &trace.events {
            if let Event::Matched { flow, .. } = event {
                let checks = |it: &Action| matches!(it, Action::CheckLarger { .. });
                *steps += if sends_directly(flow) { "direct" } else { "" };
                *steps += if flow.actions.iter().any(checks) {
                    "limited"
                } else {
                    ""
                };
            }
            collect(below, steps);
        }
    }
    let from = if to.contains(':') {
        "fd00:1::9"
    } else {
        "10.1.0.9"
    };
    let packet = packet((1, 9), 6, side(from, 5000), side(to, 80));
    let view = compiler.view();
    let Some((datapath, Outlet::Bound(node))) = view.find_port("a1") else {
        panic!("a1 is not bound")
    };
    let mut steps = String::new();
    collect(
        &interpret(&view, &node, datapath, "a1", &packet).trace,
        &mut steps,
    );
    let (deliveries, _) = send(compiler, "a1", &packet, Connections::default());
    (steps, Vec::from_iter(deliveries))
}

#[test]
fn a_packet_takes_the_direct_path_or_is_limited_to_the_tunnel_and_reaches_the_same_port() {
    let routed = format!("{APART},0.0.0.0/0 02:00:00:00:00:01 gateway");
    let tunnelled = hosts().compile();
    for (uplinks, to, expected) in [
        ([N1, N2], "10.1.0.17", "direct"),
        ([N1, N2], "fd00:2::11", "direct"),
        // A pod of the same node.
        ([N1, N2], "fd00:2::9", ""),
        // A pod outside the networks, a host, and the outside.
        ([N1, N2], "10.3.0.17", "limited"),
        ([N1, N2], "100.64.0.3", "limited"),
        ([N1, N2], "203.0.113.9", "limited"),
        ([N1, ""], "10.1.0.17", "limited"),
        (["", N2], "10.1.0.17", "limited"),
        ([APART, N2], "10.1.0.17", "limited"),
        ([&routed, N2], "10.1.0.17", "direct"),
        ([&routed, N2], "fd00:2::11", "limited"),
    ] {
        let compiler = compile(&cluster(), uplinks);
        assert_eq!(compiler.diagnostics().next(), None);
        let (steps, deliveries) = way(&compiler, to);
        assert_eq!(steps, expected, "to {to} with {uplinks:?}");
        assert_eq!(deliveries.len(), 1, "to {to} with {uplinks:?}");
        assert_eq!(deliveries, way(&tunnelled, to).1);
    }
}

#[test]
fn a_node_accepts_only_packets_within_the_networks_and_routes_none_of_them() {
    let flows = dump(&compile(&cluster(), [N1, N2]), &node_name(1));
    let accepted = Vec::from_iter(flows.lines().filter(|it| it.contains("in_port=65002")));
    assert_eq!(accepted.len(), 2, "{accepted:#?}");
    for both in [
        "nw_src=10.0.0.0/15,nw_dst=10.0.0.0/15 ",
        "ipv6_src=fd00::/30,ipv6_dst=fd00::/30 ",
    ] {
        let fits = |it: &&str| it.contains(both) && it.ends_with("resubmit(,96)");
        assert!(accepted.iter().any(fits), "{accepted:#?}");
    }
}

#[test]
fn without_the_option_uplinks_change_no_flow() {
    let dumps = |compiler: &Compiler| [1, 2].map(|node| dump(compiler, &node_name(node)));
    let (before, after) = (hosts(), cluster());
    let mut compiler = compile(&before, [N1, N2]);
    assert_eq!(dumps(&compiler), dumps(&before.compile()));
    follow(&mut compiler, &before, &after);
    assert_eq!(dumps(&compiler), dumps(&compile(&after, [N1, N2])));
    follow(&mut compiler, &after, &before);
    assert_eq!(dumps(&compiler), dumps(&before.compile()));
}

#[test]
fn an_option_that_cannot_have_its_effect_is_reported() {
    type Change = fn(&mut Network);
    let changes: [(&str, Change); 3] = [
        ("has it too", |it| enable(it, "lrp-a", "10.0.0.0/15")),
        ("is no network", |it| {
            enable(it, "lrp-join", "10.0.0.0/15 all")
        }),
        ("not on the plain path", |it| {
            let row = it.router_ports.values_mut().next().expect("a port");
            row.options.insert("gateway_mtu".into(), "1400".into());
        }),
    ];
    for (expected, change) in changes {
        let mut network = cluster();
        change(&mut network);
        let compiler = compile(&network, [N1, N2]);
        let found = Vec::from_iter(compiler.diagnostics().map(ToString::to_string));
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        assert_eq!(way(&compiler, "10.1.0.17").1.len(), 1, "{expected}");
    }
}

#[test]
fn with_encryption_no_packet_takes_the_direct_path() {
    let mut compiler = compile(&cluster(), [N1, N2]);
    apply_update(&mut compiler, Update::Encryption(Step::Enforcing));
    compiler.compile();
    let found = Vec::from_iter(compiler.diagnostics().map(ToString::to_string));
    assert!(
        found.len() == 1 && found[0].contains("encrypted"),
        "{found:?}"
    );
    assert!(!dump(&compiler, &node_name(1)).contains("65002"));
    assert_eq!(way(&compiler, "10.1.0.17").1.len(), 1);
}

const N1: &str = "172.30.0.0/24 02:00:00:00:00:01 neighbours";
const N2: &str = "172.30.0.0/24 02:00:00:00:00:02 neighbours";
/// The first node, in a subnet without the second.
const APART: &str = "172.30.0.1/32 02:00:00:00:00:01 neighbours";
