//! `QoS` rows and the rate options of ports: marks, meters, their nodes, and bad rows.

use weft_compiler::internal::interpret;
use weft_compiler::{Compiler, MeterChange, Options};
use weft_expr::Symbol;
use weft_schema::nb::Qos;

use crate::balancers::both_paths;
use crate::network::node_name;
use crate::rules::{Rules, dumps, messages, routed, run};

pub(crate) fn rule(rules: &Rules, direction: &str, priority: i64, matches: &str) -> Qos {
    Qos {
        uuid: rules.unused(),
        priority,
        direction: direction.to_owned(),
        match_expression: matches.to_owned(),
        ..Qos::default()
    }
}

/// Adds a rule to a switch.
pub(crate) fn list(rules: &mut Rules, switch: &str, row: &Qos) {
    let uuid = rules.put(row);
    rules.switch(switch).qos_rules.push(uuid);
}

fn mark(rules: &mut Rules, switch: &str, (direction, matches): (&str, &str), dscp: i64) {
    let mut row = rule(rules, direction, dscp, matches);
    row.action.insert("dscp".to_owned(), dscp);
    list(rules, switch, &row);
}

/// Returns the DSCP with which a packet from `a1` arrives.
fn dscp(compiler: &Compiler, to: &str, port: u16) -> u128 {
    let outcome = run(compiler, "a1", &routed("a1", to, port));
    let delivery = outcome.deliveries.first();
    let delivery = delivery.unwrap_or_else(|| panic!("{}", outcome.trace));
    delivery.packet.get(Symbol::IpDscp)
}

/// Returns rate and burst of the meters of QoS on both nodes.
fn meters(compiler: &Compiler) -> [Vec<(u32, u32)>; 2] {
    [1, 2].map(node_name).map(|node| {
        let meters = compiler.desired(&node).expect("a node").meters();
        let meters = meters.filter(|it| weft_compiler::internal::is_bandwidth_meter(it.meter.id));
        Vec::from_iter(meters.map(|it| (it.meter.bands[0].rate, it.meter.bands[0].burst)))
    })
}

#[test]
fn the_highest_rule_of_each_direction_marks_a_packet_at_any_kind_of_port() {
    let mut rules = Rules::new();
    let member = rules.port("a1").uuid;
    rules.network.group("web", &[member]);
    for (switch, direction, matches, dscp) in [
        ("a", FROM, "inport == @web", 1),
        ("a", FROM, "ip4.src == $web_ip4 && udp.dst == 2", 2),
        ("a", TO, "outport == \"rtr-a\" && udp.dst == 3", 3),
        ("b", FROM, "inport == \"rtr-b\" && udp.dst == 4", 4),
        ("b", TO, "outport == \"b2\" && udp.dst == 5", 5),
        ("b", TO, "udp.dst == 6 && is_chassis_resident(\"c1\")", 6),
    ] {
        mark(&mut rules, switch, (direction, matches), dscp);
    }
    for options in both_paths() {
        let compiler = rules.compile_with(options);
        assert_eq!(messages(&compiler), "");
        let marks = |to| [1, 2, 3, 4, 5, 6].map(|port| dscp(&compiler, to, port));
        assert_eq!(marks("10.2.0.17"), [1, 2, 3, 4, 5, 1]);
        assert_eq!(marks("fd00:2::9"), [1, 1, 3, 4, 1, 6]);
    }
}

#[test]
fn the_limit_of_a_port_is_one_flow_and_one_meter_on_its_node() {
    let none = Rules::new();
    let mut rules = none.clone();
    let mut row = rule(&rules, FROM, 1, "inport == \"a1\"");
    row.bandwidth.insert("rate".to_owned(), 500);
    list(&mut rules, "a", &row);
    let mut compiler = none.compile();
    let before = dumps(&compiler);
    let changed = rules.update(&mut compiler, &none).changed;
    let flows = Vec::from_iter(
        changed
            .iter()
            .map(|(node, it)| (node.as_str(), it.flows.len())),
    );
    assert_eq!(flows, [("n1", 1)]);
    assert_eq!(meters(&compiler), [vec![(500, 500)], vec![]]);

    let mut faster = rules.clone();
    row.bandwidth = [("rate".to_owned(), 900), ("burst".to_owned(), 70)].into();
    faster.put(&row);
    let changed = faster.update(&mut compiler, &rules).changed;
    let changes = Vec::from_iter(changed.values().flat_map(|it| &it.meters));
    assert!(matches!(changes[..], [MeterChange::Put(_)]), "{changes:?}");
    assert_eq!(meters(&compiler), [vec![(900, 70)], vec![]]);
    none.update(&mut compiler, &faster);
    assert_eq!(dumps(&compiler), before);
}

#[test]
fn a_trace_of_a_controller_names_rules_and_the_rate_of_a_port() {
    let mut rules = Rules::new();
    let mut row = rule(&rules, TO, 7, "udp");
    row.action.insert("mark".to_owned(), 9);
    row.bandwidth.insert("rate".to_owned(), 30);
    list(&mut rules, "b", &row);
    let options = [("qos_max_rate", "8001"), ("qos_burst", "64000")];
    rules.port("a1").options = options.map(|(key, it)| (key.into(), it.into())).into();
    let mut compiler = rules.compile_with(Options {
        keeps_logical_flows: false,
        ..Options::default()
    });
    assert!(meters(&compiler)[0].contains(&(9, 64)));
    let switch = weft_compiler::logical_flow::DatapathRef::switch(rules.switch("a").uuid);
    let packet = routed("a1", "10.2.0.17", 9);
    let outcome = interpret(&compiler.excerpt(), &node_name(1), switch, "a1", &packet);
    let trace = outcome.trace.to_string();
    for part in [
        "ls_in_qos: ",
        "qos_max_rate of a1, at most 9 kbit/s",
        "QoS rule with priority 7, mark 9, at most 30 kbit/s",
    ] {
        assert!(trace.contains(part), "{trace}");
    }
}

#[test]
fn a_bad_rule_or_option_is_reported_and_harms_no_other() {
    let mut rules = Rules::new();
    mark(&mut rules, "a", (FROM, "inport == \"a1\""), 1);
    mark(&mut rules, "a", (FROM, "ip"), 64);
    mark(&mut rules, "a", (FROM, "outport == \"a2\""), 2);
    mark(&mut rules, "a", (FROM, "ip4.dst == $gone"), 3);
    mark(&mut rules, "a", (FROM, "inport == \"a9\""), 5);
    let mut row = rule(&rules, FROM, 4, "ip");
    row.bandwidth.insert("burst".to_owned(), 1);
    list(&mut rules, "a", &row);
    rules.port("a1").options = [("qos_max_rate".into(), "-1".into())].into();
    let compiler = rules.compile();
    let messages = messages(&compiler);
    for part in [
        "dscp=64",
        "only in to-lport",
        "gone",
        "no port is named \"a9\"",
        "no rate",
        "qos_max_rate=\"-1\"",
    ] {
        assert!(messages.contains(part), "{part}: {messages}");
    }
    assert_eq!(dscp(&compiler, "10.2.0.17", 9), 1);
}

const FROM: &str = "from-lport";
const TO: &str = "to-lport";
