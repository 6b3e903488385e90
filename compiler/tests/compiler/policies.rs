//! Access control: what a change of its rows compiles, and which nodes it changes.

use std::collections::BTreeMap;

use openflow_rs::CtFlush;
use uuid::Uuid;
use weft_compiler::internal::compile_updates;
use weft_compiler::{Compilation, Compiler, NodeName};
use weft_schema::internal::http::TICKET;

use crate::network::{Network, dump, node_name};

/// Changes one of a few groups, sets and rules, for the property test.
pub(crate) fn police(
    network: &mut Network,
    what: u8,
    switch: Option<Uuid>,
    (a, b, c): (u8, u8, u8),
) {
    let pick = |keys: Vec<Uuid>, number: u8| {
        let at = usize::from(number).checked_rem(keys.len())?;
        keys.get(at).copied()
    };
    let rule = pick(network.acls.keys().copied().collect(), a);
    match (what, rule) {
        (0, _) => {
            let port = pick(network.ports.keys().copied().collect(), b);
            let group = network.group(&format!("g{}", a % 3), &[]);
            let ports = &mut network.groups.get_mut(&group).expect("a group").ports;
            match ports.iter().position(|listed| Some(*listed) == port) {
                Some(at) => drop(ports.remove(at)),
                None => ports.extend(port),
            }
        }
        (1 | 2, _) => {
            let (direction, text) = MATCHES[usize::from(b) % MATCHES.len()];
            let action = ["allow-related", "drop", "reject", "pass", "allow-stateless"];
            let rule = network.rule(direction, text, action[usize::from(c % 5)]);
            let row = network.acls.get_mut(&rule).expect("just made");
            row.priority = i64::from(a % 3);
            row.tier = i64::from(c % 2);
            let is_after = direction == "from-lport" && a % 2 == 0;
            row.options
                .insert("apply-after-lb".to_owned(), is_after.to_string());
            let group = network.group(&format!("g{}", a % 3), &[]);
            let lists = match switch.filter(|_| c % 3 == 0) {
                Some(switch) => &mut network.switches.get_mut(&switch).expect("picked").acls,
                None => &mut network.groups.get_mut(&group).expect("a group").acls,
            };
            if !lists.contains(&rule) {
                lists.push(rule);
            }
        }
        (3, Some(rule)) => {
            network.acls.remove(&rule);
            let groups = network.groups.values_mut().map(|row| &mut row.acls);
            let lists = groups.chain(network.switches.values_mut().map(|row| &mut row.acls));
            lists.for_each(|acls| acls.retain(|listed| *listed != rule));
        }
        _ => {
            let addresses = ["10.0.0.0/30", "10.1.0.3", "10.2.0.0/16", "fd00:1::3"];
            let count = usize::from(b % 5);
            network.address_set("s0", &addresses[..count]);
            if c % 4 == 0 {
                let group = pick(network.groups.keys().copied().collect(), a);
                group.map(|group| network.groups.remove(&group));
            }
        }
    }
}

const MATCHES: [(&str, &str); 13] = [
    ("to-lport", "outport == @g0 && ip4.src == $g1_ip4"),
    ("to-lport", "outport == @g0 && ip"),
    (
        "to-lport",
        "outport == @g1 && (ip4.src == $g0_ip4 || ip6.src == $g0_ip6) && (tcp || udp.dst >= 1000)",
    ),
    (
        "to-lport",
        "outport == @g2 && ip4.src == {$s0, $g1_ip4} && ip4.src != 10.1.0.0/24",
    ),
    (
        "from-lport",
        "inport == @g1 && ip4.dst == {$s0, 10.1.0.0/24} && tcp.dst == {80, 443}",
    ),
    ("from-lport", "inport == @g2 && ip"),
    ("to-lport", "udp.dst == 53"),
    ("to-lport", "outport == \"p3\" && ip4"),
    ("to-lport", "ip4.src == $missing"),
    ("to-lport", "inport == @g1 && ip4.dst == {$s0, 10.1.0.0/24}"),
    (
        "to-lport",
        "outport == @g0 && (inport == @g2 || ip4.src == $g1_ip4)",
    ),
    ("to-lport", "outport == @g0 && !is_chassis_resident(\"p1\")"),
    ("from-lport", "is_chassis_resident(\"p2\") && tcp"),
];

/// Three nodes. `db` has a port on n1, `api` one on each, and 20 rules of `db` name `api`.
fn shop() -> Network {
    let mut network = Network::default();
    (1..=3).for_each(|number| network.node(number));
    let switch = network.switch("shop");
    let db = network.port(switch, "db", "0a:58:0a:00:00:02 10.0.0.2", 1, 1);
    let api = [(1, 2), (2, 1), (3, 1)].map(|(node, ofport)| add_api(&mut network, node, ofport));
    network.group("db", &[db]);
    network.group("api", &api);
    for port in 0..20 {
        let text = format!(
            "outport == @db && ip4.src == $api_ip4 && tcp.dst == {}",
            1000 + port
        );
        let rule = network.rule("to-lport", &text, "allow-related");
        network.list_rule("db", rule);
    }
    let rule = network.rule("to-lport", "outport == @db && ip", "drop");
    network.acls.get_mut(&rule).expect("a rule").priority = 0;
    network.list_rule("db", rule);
    network
}

/// Adds a port of `api` on a node, without adding it to the group.
fn add_api(network: &mut Network, node: usize, ofport: u16) -> Uuid {
    let switch = network.switch_named("shop");
    let (name, host) = (
        format!("api{node}-{ofport}"),
        node * 10 + usize::from(ofport),
    );
    let addresses = format!("0a:58:0a:00:00:{host:02x} 10.0.0.{host}");
    network.port(switch, &name, &addresses, node, ofport)
}

/// Applies what differs between two networks.
pub(crate) fn follow(compiler: &mut Compiler, before: &Network, after: &Network) -> Compilation {
    let changes = after.changes_since(before);
    changes
        .into_iter()
        .for_each(|change| compiler.apply(change));
    compiler.compile()
}

/// Like [`follow`]. Returns the connections to flush, for each node that has some.
fn inherited(
    compiler: &mut Compiler,
    before: &Network,
    after: &Network,
) -> BTreeMap<NodeName, Vec<CtFlush>> {
    after
        .changes_since(before)
        .into_iter()
        .for_each(|it| compiler.apply(it));
    let flushes = compile_updates(compiler)
        .1
        .into_iter()
        .map(|it| (it.0, it.1.inherited));
    flushes.filter(|it| !it.1.is_empty()).collect()
}

fn lines_about(compiler: &Compiler, node: &NodeName, text: &str) -> usize {
    let flows = dump(compiler, node);
    flows.lines().filter(|line| line.contains(text)).count()
}

#[test]
fn a_member_more_is_one_flow_on_each_node_that_uses_the_set() {
    let mut network = shop();
    let mut compiler = network.compile();
    assert_eq!(compiler.diagnostics().count(), 0);
    let before = network.clone();
    // The port exists already, so only the group changes.
    let new = add_api(&mut network, 2, 7);
    follow(&mut compiler, &before, &network);
    let before = network.clone();
    let group = network.group("api", &[]);
    network
        .groups
        .get_mut(&group)
        .expect("a group")
        .ports
        .push(new);
    let compilation = follow(&mut compiler, &before, &network);
    let nodes: Vec<_> = compilation.changed.keys().cloned().collect();
    assert_eq!(nodes, [node_name(1)], "only n1 has a port of db");
    let statistics = compilation.statistics;
    assert!(statistics.units_compiled <= 2, "{statistics:?}");
    // 20 rules share the flow of the member.
    assert_eq!(
        lines_about(
            &compiler,
            &node_name(1),
            "nw_src=10.0.0.27 actions=conjunction"
        ),
        1
    );
}

#[test]
fn a_rule_changes_only_nodes_that_have_a_port_of_its_group() {
    let mut network = shop();
    let mut compiler = network.compile();
    let before = network.clone();
    let rule = network.rule(
        "to-lport",
        "outport == @db && udp.dst == 53",
        "allow-related",
    );
    network.list_rule("db", rule);
    let compilation = follow(&mut compiler, &before, &network);
    let nodes: Vec<_> = compilation.changed.keys().cloned().collect();
    assert_eq!(nodes, [node_name(1)]);
}

#[test]
fn a_condition_on_the_node_gives_the_rule_flows_there_alone() {
    let nodes = |condition: &str| -> Vec<usize> {
        let mut network = shop();
        let text = format!("outport == @api && {condition} && tcp.dst == 7777");
        let rule = network.rule("to-lport", &text, "drop");
        network.list_rule("api", rule);
        let compiler = network.compile();
        assert_eq!(compiler.diagnostics().next(), None);
        let has_rule = |node: &usize| lines_about(&compiler, &node_name(*node), "tp_dst=7777") > 0;
        (1..=3).filter(has_rule).collect()
    };
    assert_eq!(nodes("is_chassis_resident(\"db\")"), [1]);
    assert_eq!(nodes("!is_chassis_resident(\"db\")"), [2, 3]);
    assert!(nodes("is_chassis_resident(\"nobody\")").is_empty());
}

#[test]
fn ports_without_rules_have_no_flow_of_access_control() {
    let mut network = shop();
    let with = network.compile();
    let flows = |compiler: &Compiler, node| dump(compiler, &node_name(node));
    let (two, three) = (flows(&with, 2), flows(&with, 3));
    network.acls.clear();
    network.groups.values_mut().for_each(|row| row.acls.clear());
    let without = network.compile();
    assert_eq!((two, three), (flows(&without, 2), flows(&without, 3)));
}

#[test]
fn a_rule_with_too_many_alternatives_is_reported_and_denies_everything() {
    let mut network = shop();
    let names: Vec<String> = (0..1_100).map(|number| format!("\"p{number}\"")).collect();
    let ports = names.join(", ");
    let text = format!(
        "outport == {{{ports}}} && ip4.src == {{10.0.0.0/9, 10.192.0.0/10}} && tcp.dst == {{80, 443}}"
    );
    let rule = network.rule("to-lport", &text, "drop");
    network.list_rule("db", rule);
    let compiler = network.compile();
    let messages: Vec<String> = compiler
        .diagnostics()
        .map(|it| it.message.clone())
        .collect();
    let [message] = &messages[..] else {
        panic!("{messages:?}");
    };
    assert!(message.contains("more than 1024 alternatives"), "{message}");
    assert!(message.contains("denies everything"), "{message}");
}

#[test]
fn a_long_list_of_networks_takes_its_flows_once_for_all_ports_of_a_node() {
    let mut network = shop();
    let ports = [3, 4, 5].map(|ofport| add_api(&mut network, 1, ofport));
    network.group("web", &ports);
    let except = Vec::from_iter((0..=249).map(|number| format!("11.{number}.7.1"))).join(", ");
    let block = format!("(ip4.src == 11.0.0.0/8 && ip4.src != {{{except}}})");
    for rest in [
        format!("{block} && ip"),
        format!("{block} && tcp.dst == 80"),
        format!("({block} || ip6.src == $api_ip6) && tcp.dst == {{80, 443, 8080}}"),
    ] {
        let mut network = network.clone();
        let rule = network.rule(
            "to-lport",
            &format!("outport == @web && {rest}"),
            "allow-related",
        );
        network.list_rule("web", rule);
        let compiler = network.compile();
        assert_eq!(compiler.diagnostics().next(), None);
        assert_eq!(
            lines_about(&compiler, &node_name(1), "nw_src=11."),
            250 * 16 + 2
        );
    }
}

#[test]
fn members_and_ports_that_match_no_packet_are_reported() {
    let mut network = shop();
    network.address_set(
        "set",
        &["10.0.0.1", "0a:00:00:00:00:01", "10.0.0.1/33", "junk"],
    );
    let port = add_api(&mut network, 2, 7);
    network.ports.get_mut(&port).expect("a port").kind = "router".to_owned();
    for text in [
        r#"outport == "api2-7""#,
        r#"outport == @db && inport == "api2-7""#,
    ] {
        let rule = network.rule("to-lport", text, "drop");
        network.list_rule("db", rule);
    }
    let compiler = network.compile();
    let count = |text| {
        compiler
            .diagnostics()
            .filter(|it| it.message.contains(text))
            .count()
    };
    let texts = [
        r#""10.0.0.1/33" matches no packet, like 1 more"#,
        "is the port to a router",
    ];
    assert_eq!(texts.map(count), [1, 2]);
}

#[test]
fn only_an_address_of_another_port_is_flushed_and_only_in_its_own_domain() {
    let mut network = shop();
    let other = network.switch("other");
    let stranger = network.port(other, "stranger", "0a:58:0a:00:00:02 10.0.0.2", 1, 9);
    network.group("strangers", &[stranger]);
    let rule = network.rule("to-lport", "outport == @strangers && ip", "drop");
    network.list_rule("strangers", rule);
    let mut port = add_api(&mut network, 2, 7);
    let mut compiler = network.compile();
    for (name, count) in [("api2-7", 0), ("heir", 2)] {
        let before = network.clone();
        network.remove_port(port);
        assert!(inherited(&mut compiler, &before, &network).is_empty());
        let (before, shop) = (network.clone(), network.switch_named("shop"));
        port = network.port(shop, name, "0a:58:0a:00:00:1b 10.0.0.27", 3, 7);
        let mut flushes = inherited(&mut compiler, &before, &network);
        let of_db = flushes.remove(&node_name(1)).unwrap_or_default();
        assert_eq!((of_db.len(), flushes.len()), (count, 0), "{name}");
        for flush in of_db {
            let address = flush.original.source.or(flush.reply.source);
            assert_eq!(
                (flush.zone, address),
                (Some(1), Some([10, 0, 0, 27].into()))
            );
        }
    }
}

#[test]
fn the_legs_of_a_removed_port_are_flushed_even_if_its_http_rules_have_gone_before() {
    let mut network = shop();
    let (router, switch) = (network.router("r"), network.switch_named("shop"));
    network.join(router, switch, "0a:58:0a:00:00:01", ["10.0.0.1/24"]);
    let (web, plain) = (add_api(&mut network, 2, 7), add_api(&mut network, 2, 8));
    let group = network.group("web", &[web]);
    let rule = network.rule("to-lport", "outport == @web && tcp.dst == 80", "drop");
    let ids = &mut network.acls.get_mut(&rule).expect("a rule").external_ids;
    ids.insert(TICKET.to_owned(), (1u32 << 31).to_string());
    network.list_rule("web", rule);
    let mut compiler = network.compile();

    let before = network.clone();
    network.groups.remove(&group);
    network.acls.remove(&rule);
    network.remove_port(plain);
    assert!(inherited(&mut compiler, &before, &network).is_empty());

    let before = network.clone();
    network.remove_port(web);
    let flushes = inherited(&mut compiler, &before, &network);
    assert_eq!(Vec::from_iter(flushes.keys()), [&node_name(2)]);
    let selected = |it: &CtFlush| (it.zone, it.original.source, it.reply.source);
    let address = Some([10, 0, 0, 27].into());
    let as_server = [65_004, 65_005, 7].map(|zone| (Some(zone), None, address));
    let as_client = [65_006, 65_007, 7].map(|zone| (Some(zone), address, None));
    assert_eq!(
        Vec::from_iter(flushes.values().flatten().map(selected)),
        [as_server, as_client].concat()
    );
}
