//! The flows of each step of encryption.

use weft_compiler::Compiler;
use weft_compiler::internal::{Update, Uplinks, apply_update};
use weft_schema::internal::encryption::Step;
use weft_schema::keys;

use crate::holders::group;
use crate::network::{Network, dump, node_name};

/// Returns a network that uses tunnels for floods, switched and routed packets, and watches.
fn network() -> Network {
    let mut network = Network::default();
    let router = network.router("r");
    for (name, subnet) in [("a", 1), ("b", 2)] {
        let switch = network.switch(name);
        let (mac, gateway) = (
            format!("0a:00:00:00:0{subnet}:fe"),
            format!("10.0.{subnet}.254/24"),
        );
        network.join(router, switch, &mac, [&gateway]);
        for node in 1..=3 {
            network.node(node);
            let addresses = format!("0a:00:00:00:0{subnet}:0{node} 10.0.{subnet}.{node}");
            let port = network.port(switch, &format!("{name}{node}"), &addresses, node, subnet);
            let row = network.ports.get_mut(&port).expect("just added");
            row.options
                .extend((subnet == 2).then(|| (keys::HOST.into(), "true".into())));
        }
    }
    group(&mut network, "g", "192.0.2.7", &[1, 2]);
    network
}

fn compiler() -> Compiler {
    let mut compiler = network().compile();
    for node in 1..=3 {
        let uplinks = Uplinks::parse("192.0.2.0/24 02:00:00:00:00:01 connected");
        apply_update(&mut compiler, Update::Uplinks(node_name(node), uplinks));
    }
    compiler
}

fn take(compiler: &mut Compiler, step: Step) -> String {
    apply_update(compiler, Update::Encryption(step));
    compiler.compile();
    dump(compiler, &node_name(1))
}

fn count(flows: &str, parts: &[&str]) -> usize {
    let lines = flows.lines();
    lines
        .filter(|line| parts.iter().all(|it| line.contains(it)))
        .count()
}

#[test]
fn each_step_sends_and_accepts_the_packets_that_its_neighbours_need() {
    let mut compiler = compiler();
    let outputs = count(&take(&mut compiler, Step::Plain), &["output:65000"]);
    assert!(outputs > 4, "{outputs}");
    for (step, plain_outputs, accepts_plain, accepts_marked) in [
        (Step::Plain, outputs, 2, 0),
        (Step::Preparing, outputs, 2, 2),
        (Step::Sending, 0, 2, 2),
        (Step::Enforcing, 0, 0, 2),
    ] {
        let flows = take(&mut compiler, step);
        let send = ["watch_port:65001", "0x800/0x800->pkt_mark,output:65000"];
        let groups = usize::from(step != Step::Plain);
        assert_eq!(count(&flows, &send), groups, "{step:?}: {flows}");
        assert_eq!(count(&flows, &["output:65000"]), plain_outputs + groups);
        let marked = ["tun_src=", "pkt_mark=0x800/0x800", "0/0x800->pkt_mark"];
        assert_eq!(count(&flows, &marked), accepts_marked, "{step:?}: {flows}");
        assert_eq!(count(&flows, &["tun_src="]), accepts_plain + accepts_marked);
        let drops = count(&flows, &["pkt_mark=0/0x800", "drop"]);
        assert_eq!(drops, usize::from(step == Step::Enforcing));
    }
}

#[test]
fn the_flows_of_a_step_do_not_depend_on_earlier_steps() {
    let mut stepping = compiler();
    for step in Step::ALL.into_iter().chain(Step::ALL.into_iter().rev()) {
        assert_eq!(take(&mut stepping, step), take(&mut compiler(), step));
    }
    let mut never = compiler();
    never.compile();
    assert_eq!(dump(&stepping, &node_name(1)), dump(&never, &node_name(1)));
}
