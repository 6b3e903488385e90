//! VXLAN: which nodes are accepted, and the rows that need more than it carries.

use weft_compiler::Compiler;
use weft_compiler::internal::{Update, Uplinks, apply_update};
use weft_schema::internal::encryption::Step;
use weft_schema::internal::vxlan::{ENTRY, OPTION};

use crate::hosts::hosts;
use crate::network::{Network, dump, node_name};
use crate::policies::follow;

fn with_vxlan(mut network: Network) -> Network {
    let row = network.router_ports.values_mut().next().expect("a port");
    row.options.insert(OPTION.to_owned(), "true".to_owned());
    network
}

fn set_up(compiler: &mut Compiler, uplinks: [Option<Uplinks>; 2]) {
    for (node, uplinks) in (1..).zip(uplinks) {
        apply_update(compiler, Update::Uplinks(node_name(node), uplinks));
    }
    compiler.compile();
}

fn messages(compiler: &Compiler) -> Vec<String> {
    compiler.diagnostics().map(ToString::to_string).collect()
}

#[test]
fn a_node_that_is_set_up_for_another_tunnel_exchanges_no_packets_and_is_reported() {
    let vxlan = || Uplinks::parse(ENTRY);
    for (network, uplinks, problem) in [
        (with_vxlan(hosts()), [vxlan(), vxlan()], None),
        (with_vxlan(hosts()), [vxlan(), Some(Uplinks::Unknown)], None),
        (
            with_vxlan(hosts()),
            [vxlan(), None],
            Some("it is not set up"),
        ),
        (hosts(), [None, vxlan()], Some("it is set up")),
    ] {
        let mut compiler = network.compile();
        set_up(&mut compiler, uplinks);
        let [n1, n2] = [1, 2].map(|node| dump(&compiler, &node_name(node)));
        let is_cut_off = problem.is_some();
        assert_eq!(
            n1.contains("tun_src=172.30.0.2"),
            !is_cut_off,
            "{problem:?}"
        );
        assert_eq!(n2.contains("in_port=65000 actions=drop"), is_cut_off);
        let found = messages(&compiler);
        assert_eq!(found.len(), usize::from(is_cut_off), "{found:?}");
        assert!(problem.is_none_or(|it| found[0].contains(it)), "{found:?}");
    }
}

#[test]
fn vxlan_adds_three_flows_to_a_node_and_changes_no_other() {
    let (before, after) = (hosts(), with_vxlan(hosts()));
    let mut compiler = before.compile();
    let geneve = dump(&compiler, &node_name(1));
    follow(&mut compiler, &before, &after);
    set_up(&mut compiler, [1, 2].map(|_| Uplinks::parse(ENTRY)));
    let vxlan = dump(&compiler, &node_name(1));
    assert!(geneve.lines().all(|it| vxlan.contains(it)));
    assert_eq!(vxlan.lines().count(), geneve.lines().count() + 3);
    follow(&mut compiler, &after, &before);
    set_up(&mut compiler, [None, None]);
    assert_eq!(dump(&compiler, &node_name(1)), geneve);
}

#[test]
fn rows_that_need_the_option_of_geneve_are_refused_with_a_reason() {
    type Change = fn(&mut Network);
    let changes: [(&str, Change); 2] = [
        ("does not carry inport", |it| {
            let ports = it.switches[&it.switch_named("a")].ports.clone();
            it.group("all", &ports);
            let rule = it.rule("to-lport", r#"outport == "a2" && inport == "a1""#, "allow");
            it.list_rule("all", rule);
        }),
        ("does not learn hosts", |it| {
            it.loose_port(it.switch_named("a"), "vm", "unknown", 1, 77);
        }),
    ];
    for (expected, change) in changes {
        let mut network = hosts();
        change(&mut network);
        assert_eq!(messages(&network.compile()), [""; 0]);
        let mut compiler = with_vxlan(network).compile();
        set_up(&mut compiler, [1, 2].map(|_| Uplinks::parse(ENTRY)));
        let found = messages(&compiler);
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}

#[test]
fn with_encryption_no_packet_leaves_as_vxlan() {
    for (network, is_sent) in [(hosts(), true), (with_vxlan(hosts()), false)] {
        let mut compiler = network.compile();
        apply_update(&mut compiler, Update::Encryption(Step::Enforcing));
        compiler.compile();
        let flows = dump(&compiler, &node_name(1));
        assert_eq!(flows.contains("output:65000"), is_sent, "{flows}");
    }
}
