//! Egress addresses: which packets a policy reroutes, what that costs, and bad rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{Update, Uplinks, apply_update, trace_with_holders};
use weft_compiler::interpret::Connections;
use weft_compiler::logical_flow::DatapathRef;
use weft_compiler::{Compiler, Options};
use weft_ovsdb::RowChange;
use weft_schema::Table as _;
use weft_schema::internal::RowUpdate;
use weft_schema::nb::LogicalRouterPolicy;

use crate::balancers::{both_paths, packet, send, side};
use crate::network::{Network, dump, node_name};
use crate::{holders, hosts};

/// The network of [`hosts::hosts`] with an idle third node, and the policies of its router.
#[derive(Clone)]
struct Cluster {
    network: Network,
    router: Uuid,
    policies: Vec<LogicalRouterPolicy>,
}

impl Cluster {
    fn without_egress() -> Cluster {
        let mut network = hosts::hosts();
        network.node(3);
        let outside = [("10.96.0.1:80", "203.0.113.5:80")];
        let service = network.balancer("outside", "tcp", &outside);
        let switch = network.switch_named("a");
        let switch = network.switches.get_mut(&switch).expect("a switch");
        switch.load_balancer = vec![service];
        let router = *network.routers.keys().next().expect("one");
        let policies = Vec::new();
        Cluster {
            network,
            router,
            policies,
        }
    }

    /// Gives these ports an egress address of each family, with these candidates.
    fn new(ports: &[&str], candidates: &[usize]) -> Cluster {
        let mut cluster = Cluster::without_egress();
        let network = &mut cluster.network;
        let rows = network.ports.values();
        let rows = rows.filter(|it| ports.contains(&it.name.as_str()));
        let ports = Vec::from_iter(rows.map(|it| it.uuid));
        network.group("fixed", &ports);
        cluster.address("192.0.2.7", candidates);
        cluster.address("2001:db8::7", candidates);
        cluster.policy(100, "ip4.src == $fixed_ip4", "reroute", &["192.0.2.7"]);
        cluster.policy(100, "ip6.src == $fixed_ip6", "reroute", &["2001:db8::7"]);
        cluster
    }

    fn address(&mut self, address: &str, candidates: &[usize]) {
        let all = if address.contains(':') {
            "::/0"
        } else {
            "0.0.0.0/0"
        };
        holders::group(&mut self.network, address, address, candidates);
        self.network.nat(self.router, "snat", address, all);
    }

    fn policy(&mut self, priority: i64, matches: &str, action: &str, hops: &[&str]) {
        let uuid = Uuid::from_u128(self.policies.len() as u128 + 1);
        self.policies.push(LogicalRouterPolicy {
            uuid,
            priority,
            match_expression: matches.to_owned(),
            action: action.to_owned(),
            nexthops: hops.iter().map(|it| (*it).to_owned()).collect(),
            ..LogicalRouterPolicy::default()
        });
        let router = self.network.routers.get_mut(&self.router);
        router.expect("a router").policies.push(uuid);
    }

    fn compile_with(&self, options: Options) -> Compiler {
        let (mut compiler, _) = self.network.compile_with(options);
        for policy in &self.policies {
            let change = RowChange {
                table: LogicalRouterPolicy::NAME.into(),
                uuid: policy.uuid,
                row: Some(Arc::new(policy.to_row())),
            };
            let change = RowUpdate::from_row_change(&change).expect("it is served");
            apply_update(&mut compiler, Update::Nb(change.expect("it is valid")));
        }
        for node in 1..=2 {
            let uplinks = Uplinks::parse(UPLINKS);
            apply_update(&mut compiler, Update::Uplinks(node_name(node), uplinks));
        }
        compiler.compile();
        compiler
    }

    fn compile(&self) -> Compiler {
        self.compile_with(Options::default())
    }

    fn dumps(&self) -> [String; 3] {
        let compiler = self.compile();
        [1, 2, 3].map(|node| dump(&compiler, &node_name(node)))
    }
}

/// Sends a packet from `a1` or `b1`. Returns its deliveries.
fn sent(compiler: &Compiler, port: &str, to: &str) -> String {
    let switch = if port == "a1" { 1 } else { 2 };
    let from = match to.contains(':') {
        true => format!("fd00:{switch}::9"),
        false => format!("10.{switch}.0.9"),
    };
    let packet = packet((switch, 9), 6, side(&from, 5000), side(to, 80));
    let (found, _) = send(compiler, port, &packet, Connections::default());
    Vec::from_iter(found).join(", ")
}

fn messages(compiler: &Compiler) -> String {
    Vec::from_iter(compiler.diagnostics().map(ToString::to_string)).join("\n")
}

#[test]
fn only_packets_of_the_group_that_take_the_default_route_leave_through_the_holder() {
    let mut cluster = Cluster::new(&["a1"], &[2, 1]);
    let nodes = "ip4.dst == {198.51.100.1, $weft_tunnel_addresses}";
    cluster.policy(101, nodes, "allow", &[]);
    cluster.policy(99, "ip4.dst == 203.0.113.9", "allow", &[]);
    for options in both_paths() {
        let compiler = cluster.compile_with(options);
        assert_eq!(messages(&compiler), "");
        for (port, to, expected) in [
            ("a1", "203.0.113.9", "h2: 192.0.2.7:5000 > 203.0.113.9:80"),
            (
                "a1",
                "2001:db8:1::9",
                "h2: [2001:db8::7]:5000 > [2001:db8:1::9]:80",
            ),
            ("b1", "203.0.113.9", "h1: 10.2.0.9:5000 > 203.0.113.9:80"),
            ("a1", "198.51.100.1", "h1: 10.1.0.9:5000 > 198.51.100.1:80"),
            ("a1", "172.30.0.2", "h1: 10.1.0.9:5000 > 172.30.0.2:80"),
            ("a1", "10.96.0.1", "h1: 10.1.0.9:5000 > 203.0.113.5:80"),
            ("a1", "100.64.0.2", "h1: 10.1.0.9:5000 > 100.64.0.2:80"),
            ("a1", "10.2.0.17", "b2: 10.1.0.9:5000 > 10.2.0.17:80"),
        ] {
            assert_eq!(sent(&compiler, port, to), expected);
        }
    }
}

#[test]
fn a_trace_of_a_controller_leaves_through_the_current_holder() {
    let cluster = Cluster::new(&["a1"], &[2, 1]);
    let mut compiler = cluster.compile_with(Options {
        keeps_logical_flows: false,
        ..Options::default()
    });
    let packet = packet((1, 9), 6, side("10.1.0.9", 5000), side("203.0.113.9", 80));
    let (node, switch) = (node_name(1), cluster.network.switch_named("a"));
    for (holder, expected) in [(None, "h2"), (Some(1), "h1")] {
        let holder = holder.map(|it| ([192, 0, 2, 7].into(), node_name(it)));
        let entrance = (&node, DatapathRef::switch(switch), "a1");
        let holders = BTreeMap::from_iter(holder);
        let outcome = trace_with_holders(&mut compiler, holders, entrance, &packet, &[]);
        let ports = Vec::from_iter(outcome.deliveries.iter().map(|it| &*it.port));
        assert_eq!(ports, [expected], "{}", outcome.trace);
    }
}

#[test]
fn a_port_costs_two_flows_for_each_family_on_its_own_node_and_none_elsewhere() {
    let none = Cluster::without_egress().dumps();
    let empty = Cluster::new(&[], &[2]).dumps();
    let one = Cluster::new(&["a1"], &[2]).dumps();
    let two = Cluster::new(&["a1", "b1"], &[2]).dumps();
    assert_eq!((&empty[0], &two[2]), (&none[0], &none[2]));
    assert_eq!(two[1], empty[1]);
    let added = |before: &str, after: &str| {
        let lost = before.lines().find(|line| !after.contains(line));
        assert_eq!(lost, None, "the router stays on the plain path");
        after.lines().count() - before.lines().count()
    };
    let (port, shared, address, watch) = (2 * 2, 3, 2, 2);
    assert_eq!(
        added(&none[0], &one[0]),
        port + shared + 2 * address + watch
    );
    assert_eq!(added(&one[0], &two[0]), port);
    // IPv6 has one more flow for neighbour discovery.
    let (gateway, held, translated) = (4, 2 * 4 + 1, 2 * 5 + 1);
    assert_eq!(added(&none[1], &empty[1]), gateway + held + translated);
}

#[test]
fn a_new_member_changes_only_its_node_and_the_last_policy_leaves_nothing() {
    let (one, two) = (
        Cluster::new(&["a1"], &[2]),
        Cluster::new(&["a1", "b1"], &[2]),
    );
    let mut compiler = one.compile();
    let none = Cluster::without_egress();
    for (before, after, nodes) in [(&one, &two, 1), (&two, &none, 2)] {
        let inputs = after.network.changes_since(&before.network).into_iter();
        inputs.for_each(|input| compiler.apply(input));
        assert_eq!(compiler.compile().changed.len(), nodes);
        let dumps = [1, 2, 3].map(|node| dump(&compiler, &node_name(node)));
        assert_eq!(dumps, after.dumps());
    }
}

#[test]
fn a_port_uses_another_address_of_its_policy_or_none_but_never_that_of_its_node() {
    // The third node has no host.
    let mut cluster = Cluster::new(&["a1"], &[3]);
    assert_eq!(sent(&cluster.compile(), "a1", "203.0.113.9"), "");
    cluster.address("192.0.2.8", &[2]);
    cluster.policies[0].nexthops.insert("192.0.2.8".to_owned());
    let found = sent(&cluster.compile(), "a1", "203.0.113.9");
    assert_eq!(found, "h2: 192.0.2.8:5000 > 203.0.113.9:80");
}

#[test]
fn other_policies_take_their_place_among_those_of_egress_addresses_by_priority() {
    let mut cluster = Cluster::new(&["a1"], &[2]);
    cluster.policy(101, "ip4.dst == 203.0.113.8", "drop", &[]);
    cluster.policy(99, "ip4.dst == 203.0.113.0/24", "drop", &[]);
    let compiler = cluster.compile();
    assert_eq!(messages(&compiler), "");
    assert!(sent(&compiler, "a1", "203.0.113.9").starts_with("h2: 192.0.2.7"));
    for (port, to) in [
        ("a1", "203.0.113.8"),
        ("b1", "203.0.113.9"),
        ("a1", "10.96.0.1"),
    ] {
        assert_eq!(sent(&compiler, port, to), "", "{port} to {to}");
    }
}

#[test]
fn a_bad_policy_is_reported_and_harms_no_other() {
    let group = "ip4.src == $fixed_ip4";
    for (matches, action, hop, expected) in [
        (group, "jump", "", "names no chain"),
        (
            "ip4.src == 10.1.0.9",
            "reroute",
            "192.0.2.7",
            "in no network",
        ),
        (
            "ip4.src == $gone_ip4",
            "reroute",
            "192.0.2.7",
            "no port group",
        ),
        (group, "reroute", "2001:db8::7", "no address of the family"),
        ("ip4.dst == $gone", "allow", "", "gone"),
        ("ip5", "allow", "", "ip5"),
    ] {
        let mut cluster = Cluster::new(&["a1"], &[2]);
        cluster.policy(200, matches, action, &[hop]);
        let compiler = cluster.compile();
        let messages = messages(&compiler);
        assert!(messages.contains(expected), "{expected}: {messages}");
        assert!(sent(&compiler, "a1", "203.0.113.9").starts_with("h2: 192.0.2.7"));
    }
    let mut cluster = Cluster::new(&["a1"], &[2]);
    cluster.policy(1, group, "reroute", &["192.0.2.9"]);
    cluster.policies[0]
        .options
        .insert("pkt_mark".into(), "1".into());
    let messages = messages(&cluster.compile());
    for part in ["192.0.2.9 is not used", "pkt_mark has no effect"] {
        assert!(messages.contains(part), "{part}: {messages}");
    }
}

const UPLINKS: &str =
    "192.0.2.0/24 02:00:00:00:00:01 connected,2001:db8::/64 02:00:00:00:00:01 connected";
