//! Mirrors: which packets are copied, what nodes need for that, and bad rows.

use weft_compiler::Compiler;
use weft_compiler::internal::take_holder_changes;
use weft_schema::internal::mirror::tunnel_plug;
use weft_schema::nb::{Mirror, MirrorRule};

use crate::rules::{Rules, dumps, messages, receivers, routed, run};

/// Gives a port a mirror for both directions, named like its sink. Later rules take precedence.
pub(crate) fn add(
    rules: &mut Rules,
    port: &str,
    (kind, sink): (&str, &str),
    of: &[(&str, &str)],
) -> Mirror {
    let rows = of.iter().zip(0..).map(|((matches, action), priority)| {
        rules.put(&MirrorRule {
            uuid: rules.unused(),
            match_expression: (*matches).to_owned(),
            action: (*action).to_owned(),
            priority,
        })
    });
    let mirror_rules = rows.collect();
    let row = Mirror {
        uuid: rules.unused(),
        name: sink.to_owned(),
        filter: "both".to_owned(),
        sink: sink.to_owned(),
        kind: kind.to_owned(),
        mirror_rules,
        ..Mirror::default()
    };
    let uuid = rules.put(&row);
    rules.port(port).mirror_rules.push(uuid);
    row
}

/// Returns the mirrors that copy a packet.
fn copies(compiler: &Compiler, from: &str, to: &str, port: u16) -> String {
    let outcome = run(compiler, from, &routed(from, to, port));
    assert_ne!(receivers(&outcome), "", "{}", outcome.trace);
    let trace = outcome.trace.to_string();
    let names = trace.split("copied by mirror ").skip(1);
    Vec::from_iter(names.map(|it| &it[..2])).join(" ")
}

#[test]
fn each_mirror_of_a_port_copies_by_its_own_direction_and_rules() {
    let mut rules = Rules::new();
    add(
        &mut rules,
        "a1",
        ("lport", "c1"),
        &[("udp.dst < 3", "skip"), ("udp.dst == 2", "mirror")],
    );
    let mut sent = add(&mut rules, "a1", ("lport", "c2"), &[]);
    sent.filter = "from-lport".to_owned();
    rules.put(&sent);
    let compiler = rules.compile();
    assert_eq!(messages(&compiler), "");
    let found = |from, to| [1, 2, 3].map(|port| copies(&compiler, from, to, port));
    assert_eq!(found("a1", "10.2.0.17"), ["c2", "c1 c2", "c1 c2"]);
    assert_eq!(found("b2", "10.1.0.9"), ["", "c1", "c1"]);
    assert_eq!(found("b2", "10.1.0.17"), ["", "", ""]);
}

#[test]
fn only_the_node_of_a_port_gets_a_tunnel_and_copies_once_it_exists() {
    let none = Rules::new();
    let mut rules = none.clone();
    add(&mut rules, "a1", ("erspan", "2001:db8::1"), &[]);
    let mut compiler = rules.compile();
    let tunnels = |compiler: &mut Compiler| {
        let changes = take_holder_changes(compiler).mirrors.into_iter();
        let first =
            |it: &weft_compiler::internal::MirrorTunnels| it.first().map(ToString::to_string);
        Vec::from_iter(changes.map(|(node, it)| (node.to_string(), it.and_then(|it| first(&it)))))
    };
    let name = "weft-mirror-ip6erspan-2001:db8::1-0";
    assert_eq!(
        tunnels(&mut compiler),
        [("n1".to_owned(), Some(name.to_owned()))]
    );
    assert_eq!(copies(&compiler, "a1", "10.2.0.9", 9), "");
    let mut plugged = rules.clone();
    plugged.network.plug(1, &tunnel_plug(name), 77);
    plugged.update(&mut compiler, &rules);
    assert!(dumps(&compiler)[0].contains("output:77"));
    none.update(&mut compiler, &plugged);
    assert_eq!(tunnels(&mut compiler), [("n1".to_owned(), None)]);
    assert_eq!(dumps(&compiler), dumps(&none.compile()));
}

#[test]
fn a_bad_mirror_copies_nothing_and_harms_no_other() {
    let mut rules = Rules::new();
    add(&mut rules, "a1", ("lport", "c1"), &[("ip5", "skip")]);
    add(&mut rules, "a1", ("lport", "gone"), &[]);
    add(&mut rules, "a1", ("gre", "flow"), &[]);
    let mut row = add(&mut rules, "a1", ("erspan", "192.0.2.1"), &[]);
    row.index = 1024;
    rules.put(&row);
    for _ in 0..8 {
        add(&mut rules, "a1", ("lport", "c2"), &[]);
    }
    let compiler = rules.compile();
    let messages = messages(&compiler);
    for part in [
        "ip5",
        "named \"gone\"",
        "no address",
        "0 and 1023",
        "only 7",
    ] {
        assert!(messages.contains(part), "{part}: {messages}");
    }
    assert_eq!(copies(&compiler, "a1", "10.2.0.9", 9), ["c2"; 7].join(" "));
}
