//! ACLs that allow a domain name: which nodes pay for them, and what a trace makes of them.

use std::collections::BTreeMap;

use weft_compiler::internal::{Clause, Directive, trace_domain_names};
use weft_compiler::{Compiler, Options};
use weft_schema::internal::domain_name::{NAME, Pattern, SERVERS};

use crate::network::{Network, directives, dump, node_name};
use crate::policies::follow;

/// The port `web` on n1 and the port `db` on n2. Both may send nothing.
fn shop() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|number| network.node(number));
    let switch = network.switch("shop");
    let web = network.port(switch, "web", "0a:58:0a:00:00:02 10.0.0.2", 1, 1);
    let db = network.port(switch, "db", "0a:58:0a:00:00:03 10.0.0.3", 2, 1);
    network.group("web", &[web]);
    network.group("all", &[web, db]);
    add(&mut network, "all", "inport == @all && ip", "drop").priority = 0;
    network
}

/// Adds an ACL after load balancing to a group.
fn add<'a>(
    network: &'a mut Network,
    group: &str,
    matches: &str,
    action: &str,
) -> &'a mut weft_schema::nb::Acl {
    let rule = network.rule("from-lport", matches, action);
    network.list_rule(group, rule);
    let row = network.acls.get_mut(&rule).expect("just made");
    row.options
        .insert("apply-after-lb".to_owned(), "true".to_owned());
    row
}

/// Lets `web` reach a name on these ports.
fn allow(network: &mut Network, name: &str, ports: &str) {
    let label = Pattern::parse(name).expect("a name").label();
    let matches = format!("inport == @web && ct_label.label == {label} && {ports}");
    let row = add(network, "web", &matches, "allow-related");
    row.label = label.into();
    let keys = [(NAME, name), (SERVERS, "10.96.0.10 fd00::a")];
    row.external_ids
        .extend(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
}

fn rules(compiler: &Compiler) -> Vec<(Pattern, Clause)> {
    let listings = directives(compiler, 1).filter_map(|it| match it {
        Directive::Domains(it) => Some(it),
        _ => None,
    });
    listings.flat_map(|it| it.rules).collect()
}

#[test]
fn only_the_node_of_a_port_with_a_name_has_flows_for_it_and_they_leave_with_the_rule() {
    let plain = shop();
    let mut compiler = plain.compile();
    let dumps = |compiler: &Compiler| [1, 2].map(|node| dump(compiler, &node_name(node)));
    let before = dumps(&compiler);
    for text in ["pause", "tp_src=53", "meter:"] {
        assert!(!before[0].contains(text), "{text}");
    }
    let mut named = plain.clone();
    allow(&mut named, "example.com", "tcp.dst == 443");
    follow(&mut compiler, &plain, &named);
    assert_eq!(compiler.diagnostics().count(), 0);
    let after = dumps(&compiler);
    assert_eq!(after[1], before[1]);
    // Nine for the port, and five for the name in both families and its label. The port is
    // stateful now, and has lost the six for invalid packets.
    assert_eq!(after[0].lines().count() - before[0].lines().count(), 15 - 6);
    for (text, count) in [("pause", 2), ("tp_src=53", 4)] {
        assert_eq!(after[0].matches(text).count(), count, "{text}");
    }
    follow(&mut compiler, &named, &plain);
    assert_eq!(dumps(&compiler), before);
}

#[test]
fn the_listed_clause_of_each_name_is_the_one_that_its_label_meets() {
    let mut network = shop();
    for number in 0..150 {
        let ports = ["ip", "tcp.dst == 443", "(udp || tcp.dst == {80, 443})"];
        allow(
            &mut network,
            &format!("*.n{number}.example"),
            ports[number % 3],
        );
    }
    let compiler = network.compile();
    let (flows, rules) = (dump(&compiler, &node_name(1)), rules(&compiler));
    assert!(rules.len() >= 150, "{}", rules.len());
    for (pattern, Clause { priority, id, n }) in rules {
        let parts = [
            format!("priority={priority},"),
            format!("ct_label={:#x}", pattern.label()),
            format!("conjunction({id},{n}/{n})"),
        ];
        let has_all = |flow: &str| parts.iter().all(|part| flow.contains(part));
        assert!(flows.lines().any(has_all), "{parts:?}");
    }
}

#[test]
fn a_trace_passes_only_with_a_name_whose_rule_has_the_port_and_precedes_the_denial() {
    let mut network = shop();
    allow(&mut network, "a.example", "tcp.dst == 443");
    allow(&mut network, "b.example", "tcp.dst == {25, 80, 443}");
    add(
        &mut network,
        "web",
        "inport == @web && tcp.dst == 25",
        "drop",
    )
    .priority = 2000;
    let (mut compiler, _) = network.compile_with(Options::default());
    let (switch, _) = compiler.topology().find_port("web").expect("a port");
    for (port, expected) in [
        (443, "a.example b.example"),
        (80, "b.example"),
        (25, ""),
        (22, ""),
    ] {
        let mut packet = weft_expr::Packet::default();
        use weft_expr::Symbol::*;
        for (symbol, value) in [
            (EthSrc, 0x0a58_0a00_0002_u128),
            (EthDst, 0x0a58_0a00_0003),
            (EthType, 0x0800),
            (Ip4Src, 0x0a00_0002),
            (Ip4Dst, 0x0a00_0003),
            (IpTtl, 64),
            (IpProto, 6),
            (TcpDst, port),
        ] {
            packet.set(symbol, value);
        }
        let node = node_name(1);
        assert_eq!(
            compiler
                .trace(&node, switch, "web", &packet)
                .deliveries
                .len(),
            0
        );
        let traced = trace_domain_names(
            &mut compiler,
            BTreeMap::new(),
            (&node, switch, "web"),
            &packet,
            &[],
        );
        let passing = traced.iter().filter(|(_, it)| !it.deliveries.is_empty());
        assert_eq!(
            Vec::from_iter(passing.map(|(name, _)| name.to_string())).join(" "),
            expected
        );
    }
}
