//! Policies of routers without egress addresses: actions, chains, next hops, and bad rows.

use weft_compiler::Compiler;
use weft_expr::Symbol;
use weft_schema::nb::LogicalRouterPolicy;

use crate::rules::{Rules, dumps, messages, receivers, routed, run};

/// Adds a policy to the router. `action` is followed by the chain or the next hops.
pub(crate) fn add(
    rules: &mut Rules,
    (chain, priority): (&str, i64),
    matches: &str,
    action: &str,
) -> LogicalRouterPolicy {
    let mut words = action.split(' ').map(str::to_owned);
    let row = LogicalRouterPolicy {
        uuid: rules.unused(),
        priority,
        match_expression: matches.to_owned(),
        action: words.next().expect("an action"),
        chain: Some(chain.to_owned()),
        jump_chain: words.clone().next(),
        nexthops: words.collect(),
        ..LogicalRouterPolicy::default()
    };
    let uuid = rules.put(&row);
    let router = rules.network.routers.values_mut().next();
    router.expect("a router").policies.push(uuid);
    row
}

/// Returns a network in which the ports of `c` accept packets to any address.
fn with_next_hops() -> Rules {
    let mut rules = Rules::new();
    for port in ["c1", "c2"] {
        rules.port(port).port_security.clear();
    }
    rules
}

fn reached(compiler: &Compiler, from: &str, to: &str, port: u16) -> String {
    let outcome = run(compiler, from, &routed(from, to, port));
    assert!(!outcome.is_cut, "{}", outcome.trace);
    receivers(&outcome)
}

#[test]
fn the_highest_policy_allows_drops_or_reroutes_on_any_router() {
    let mut rules = with_next_hops();
    let member = rules.port("a2").uuid;
    rules.network.group("second", &[member]);
    for (priority, matches, action) in [
        (0, "inport == \"lrp-a\" && outport == \"lrp-b\"", "drop"),
        (1, "udp.dst == 1", "allow"),
        (2, "udp.dst == 2", "reroute 10.3.0.17"),
        (3, "udp.dst == 3", "reroute 10.3.0.9 10.3.0.17"),
        (4, "udp.dst == {2, 3}", "reroute fd00:3::9"),
        (32767, "ip4.src == $second_ip4", "reroute 10.3.0.9"),
    ] {
        add(&mut rules, ("", priority), matches, action);
    }
    for chassis in ["", "n2"] {
        let router = rules.network.routers.values_mut().next().expect("one");
        router.options.insert("chassis".into(), chassis.into());
        let compiler = rules.compile();
        assert_eq!(messages(&compiler), "");
        let found = |to| [0, 1, 2, 3].map(|port| reached(&compiler, "a1", to, port));
        assert_eq!(found("10.2.0.17"), ["", "b2", "c2", "c1 c2"]);
        assert_eq!(found("fd00:2::11"), ["", "b2", "c1", "c1"]);
        assert_eq!(reached(&compiler, "a2", "10.2.0.17", 1), "c1");
        assert_eq!(reached(&compiler, "b1", "10.1.0.9", 0), "a1");
        let outcome = run(&compiler, "a1", &routed("a1", "10.2.0.17", 3));
        let ttls = Vec::from_iter(
            outcome
                .deliveries
                .iter()
                .map(|it| it.packet.get(Symbol::IpTtl)),
        );
        assert_eq!(ttls, [63, 63]);
        let trace = outcome.trace.to_string();
        assert!(
            trace.contains("rerouted to 10.3.0.17 or 10.3.0.9") && trace.contains("lr_in_policy: "),
            "{trace}"
        );
    }
}

#[test]
fn a_jump_never_returns_and_a_loop_drops_only_its_own_packets() {
    let mut rules = with_next_hops();
    for (place, matches, action) in [
        (("", 9), "udp.dst < 10", "jump one"),
        (("", 8), "1", "drop"),
        (("one", 99), "udp.dst == {1, 10}", "reroute 10.3.0.9"),
        (("one", 5), "udp.dst >= 3", "jump two"),
        (("two", 7), "udp.dst == 3", "drop"),
        (("two", 6), "udp.dst == 4", "allow"),
        (("two", 5), "udp.dst == {4, 5}", "jump nothing"),
        (("two", 4), "udp.dst == 6", "jump one"),
    ] {
        add(&mut rules, place, matches, action);
    }
    let compiler = rules.compile();
    let found = [1, 2, 3, 4, 5, 10].map(|port| reached(&compiler, "a1", "10.2.0.17", port));
    assert_eq!(found, ["c1", "b2", "", "b2", "b2", ""]);
    assert!(run(&compiler, "a1", &routed("a1", "10.2.0.17", 6)).is_cut);
}

#[test]
fn a_policy_marks_packets_and_may_name_the_port_of_its_next_hop() {
    let mut rules = with_next_hops();
    let mut row = add(&mut rules, ("", 1), "ip4", "reroute 192.0.2.1");
    rules
        .network
        .mac_binding("lrp-c", "192.0.2.1", "0a:58:0a:03:00:09");
    assert!(messages(&rules.compile()).contains("192.0.2.1 is in no network"));
    let mut ports = rules.network.router_ports.values();
    row.output_port = ports.find(|it| it.name == "lrp-c").map(|it| it.uuid);
    row.options.insert("pkt_mark".into(), "77".into());
    rules.put(&row);
    let outcome = run(&rules.compile(), "a1", &routed("a1", "10.2.0.17", 9));
    let found = outcome.deliveries.iter();
    let found = Vec::from_iter(found.map(|it| (&*it.port, it.packet.get(Symbol::PktMark))));
    assert_eq!(found, [("c1", 77)], "{}", outcome.trace);
}

#[test]
fn bad_policies_and_a_bare_allow_change_no_flow() {
    let mut rules = Rules::new();
    add(&mut rules, ("", 1), "udp", "allow");
    let expected = [
        ("reroute", "no next hop"),
        ("reroute 10.3.0.9 fd00:3::9", "both families"),
        ("reroute 10.3.0.9 x", "\"x\" is no address"),
        ("reroute 10.3.0.8", "own address"),
        ("jump", "names no chain"),
    ];
    for (action, _) in expected {
        add(&mut rules, ("", 2), "ip", action);
    }
    let compiler = rules.compile();
    let messages = messages(&compiler);
    for (_, part) in expected {
        assert!(messages.contains(part), "{part}: {messages}");
    }
    assert_eq!(dumps(&compiler), dumps(&Rules::new().compile()));
}

#[test]
fn a_policy_with_an_unknown_port_or_chain_is_reported() {
    let mut rules = Rules::new();
    add(&mut rules, ("", 1), "inport == \"lrp-x\"", "jump second");
    let found = messages(&rules.compile());
    for part in ["no port is named \"lrp-x\"", "jump_chain: no policy"] {
        assert!(found.contains(part), "{part}: {found}");
    }
    add(&mut rules, ("second", 1), "udp", "drop");
    let found = messages(&rules.compile());
    assert!(!found.contains("jump_chain"), "{found}");
}
