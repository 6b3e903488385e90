//! ACLs as ovn-kubernetes and Neutron write them: weft compiles each without a message, and it
//! decides the packets that OVN describes.
//!
//! ```text
//!   net (10.0.0.0/24, fd00::/64): db, web, mgmt on n1; api, any on n2 ─── router ─── join: out, on n1, with the default routes
//! ```
//!
//! Each ACL gets a counterpart of priority 0 with the opposite verdict for all other packets. So
//! each packet shows whether the ACL applies to it.

mod packet;
mod real_switch;
mod rows;

use weft_compiler::interpret::{Outlet, interpret};
use weft_compiler::pipeline::{Punt, meter::meter_of_rate};
use weft_compiler::{Compilation, Compiler, Input};
use weft_expr::Mac;
use weft_schema::nb::{Meter, MeterBand};

use crate::network::{Network, node_name};
use crate::policies::follow;
use packet::Sent;
use rows::Row;

/// Ports of the switch `net`: name, last byte of the addresses, and node. The number of a port's
/// interface is its place in the list.
const PORTS: [(&str, u8, usize); 5] = [
    ("db", 2, 1),
    ("api", 3, 2),
    ("web", 4, 1),
    ("mgmt", 9, 1),
    ("any", 10, 2),
];

/// MAC address of the port `out`.
const OUTSIDE: Mac = Mac([0x0a, 0x58, 0x64, 0x40, 0, 2]);

/// Returns the network with its ports on this many nodes.
fn network(nodes: usize) -> Network {
    let mut network = Network::default();
    (1..=nodes).for_each(|node| network.node(node));
    let (net, join) = (network.switch("net"), network.switch("join"));
    let router = network.router("router");
    for (switch, mac, networks) in [
        (net, "0a:58:00:00:00:01", ["10.0.0.1/24", "fd00::1/64"]),
        (join, "0a:58:00:00:00:02", ["100.64.0.1/16", "fd64::1/64"]),
    ] {
        network.join(router, switch, mac, networks);
    }
    network.loose_port(join, "out", &format!("{OUTSIDE} 100.64.0.2 fd64::2"), 1, 6);
    network.route(router, "0.0.0.0/0", "100.64.0.2");
    network.route(router, "::/0", "fd64::2");
    for ((name, low, node), ofport) in PORTS.into_iter().zip(1..) {
        let addresses = format!("0a:58:0a:00:00:{low:02x} 10.0.0.{low} fd00::{low:x}");
        match name {
            "any" => network.loose_port(net, name, &addresses, node.min(nodes), ofport),
            _ => network.port(net, name, &addresses, node.min(nodes), ofport),
        };
    }
    for (name, ports) in rows::GROUPS {
        let of_name = |port: &&str| {
            let mut rows = network.ports.values();
            rows.find(|row| row.name == **port).expect("a port").uuid
        };
        let ports: Vec<_> = ports.iter().map(of_name).collect();
        network.group(name, &ports);
    }
    for (name, addresses) in rows::ADDRESS_SETS {
        network.address_set(name, addresses);
    }
    network
}

/// Adds an ACL to a port group, or to a switch.
fn add(network: &mut Network, owner: &str, acl: &str, name: &str) {
    let words: Vec<&str> = acl.splitn(5, ' ').collect();
    let [direction, priority, tier, action, matches] = words[..] else {
        panic!("{acl}: not an ACL");
    };
    let is_after = direction == "after-lb";
    let direction = if is_after { "from-lport" } else { direction };
    let rule = network.rule(direction, matches, action);
    let row = network.acls.get_mut(&rule).expect("just made");
    row.priority = priority.parse().expect("a priority");
    row.tier = tier.parse().expect("a tier");
    row.name = Some(name.chars().take(63).collect());
    row.external_ids = [("k8s.ovn.org/id".to_owned(), name.to_owned())].into();
    if is_after {
        row.options = [("apply-after-lb".to_owned(), "true".to_owned())].into();
    }
    row.log = true;
    row.severity = Some("info".to_owned());
    row.label = 0xfedc_ba98;
    match owner.strip_prefix('@') {
        Some(group) => network.list_rule(group, rule),
        None => {
            let switch = network.switch_named(owner);
            let row = network.switches.get_mut(&switch).expect("a switch");
            row.acls.push(rule);
        }
    }
}

/// What happens to a packet.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Verdict {
    Delivered,
    /// The sender gets an answer that refuses the packet.
    Refused,
    Dropped,
}

/// An ACL in a network, and what it means for packets.
struct Case {
    network: Network,
    /// Verdict on the packet that the ACL decides.
    decided: Verdict,
    /// Verdict on all other packets.
    ignored: Verdict,
}

impl Case {
    fn new(base: &Network, [name, acl, ..]: &Row) -> Case {
        let (owner, acl) = acl.split_once(' ').expect("an owner");
        let words: Vec<&str> = acl.split(' ').collect();
        let [direction, _, tier, action, ..] = words[..] else {
            panic!("{acl}: not an ACL");
        };
        let (decided, ignored) = match action {
            "drop" => (Verdict::Dropped, Verdict::Delivered),
            "reject" => (Verdict::Refused, Verdict::Delivered),
            _ => (Verdict::Delivered, Verdict::Dropped),
        };
        let mut network = base.clone();
        add(&mut network, owner, acl, name);
        if ignored == Verdict::Dropped {
            // Weft asks ACLs about the sender before those about the receiver, and a packet has to
            // pass both.
            let is_about_sender = direction == "to-lport" && !acl.contains("outport");
            let rest = match acl.split_once("inport == ") {
                Some((_, ports)) if is_about_sender => {
                    let ports = ports.split([' ', ')']).next().expect("a port");
                    format!("{direction} 0 {tier} drop inport == {ports}")
                }
                _ => format!("{direction} 0 {tier} drop 1"),
            };
            add(&mut network, owner, &rest, "rest");
        }
        Case {
            network,
            decided,
            ignored,
        }
    }
}

/// Runs the flows.
trait Datapath {
    /// Applies what a compilation has changed.
    fn apply(&mut self, _changes: &Compilation) {}
    /// Sends packets. Returns the verdict on each, and its path.
    fn send(&self, compiler: &Compiler, packets: [&str; 2]) -> [(Verdict, String); 2];
}

/// Runs the logical flows.
struct Interpreter;

impl Datapath for Interpreter {
    fn send(&self, compiler: &Compiler, packets: [&str; 2]) -> [(Verdict, String); 2] {
        let view = compiler.view();
        packets.map(|text| {
            let Sent { from, to, packet } = packet::parse(text);
            let Some((switch, Outlet::Bound(node))) = view.find_port(from) else {
                panic!("{from} is not bound to a node")
            };
            let outcome = interpret(&view, &node, switch, from, &packet);
            let reaches = |port: &str| outcome.deliveries.iter().any(|it| &*it.port == port);
            let verdict = match (reaches(to), reaches(from)) {
                (true, _) => Verdict::Delivered,
                (false, true) => Verdict::Refused,
                (false, false) => Verdict::Dropped,
            };
            (verdict, outcome.trace.to_string())
        })
    }
}

/// Checks that every ACL compiles without a message, and that its packets get the expected
/// verdicts.
fn check(mut datapath: impl Datapath, base: &Network, rows: &[Row]) {
    let mut compiler = Network::default().compile();
    datapath.apply(&follow(&mut compiler, &Network::default(), base));
    let (mut faults, mut traces) = (Vec::new(), Vec::new());
    for row in rows {
        let case = Case::new(base, row);
        datapath.apply(&follow(&mut compiler, base, &case.network));
        let [name, acl, decided, ignored] = *row;
        let messages = compiler.diagnostics().map(|it| it.message.clone());
        faults.extend(messages.map(|message| format!("{name}: {acl}: {message}")));
        let packets = [decided, ignored];
        let expected = [case.decided, case.ignored];
        let verdicts = datapath.send(&compiler, packets).into_iter();
        for ((packet, expected), (found, trace)) in packets.iter().zip(expected).zip(verdicts) {
            if found != expected {
                faults.push(format!(
                    "{name}: {acl}: {packet}: {found:?}, not {expected:?}"
                ));
                traces.push(trace);
            }
        }
        datapath.apply(&follow(&mut compiler, &case.network, base));
    }
    let trace = traces.first().map_or("", String::as_str);
    assert!(faults.is_empty(), "{}\n\n{trace}", faults.join("\n"));
}

#[test]
fn acls_of_ovn_kubernetes_decide_what_ovn_describes() {
    check(Interpreter, &network(2), rows::OVN_KUBERNETES);
}

#[test]
fn acls_of_neutron_decide_what_ovn_describes() {
    check(Interpreter, &network(2), rows::NEUTRON);
}

#[test]
fn acls_of_router_ports_are_accepted() {
    let mut network = network(1);
    for (acl, name) in rows::ROUTER_PORTS.iter().zip(["egress", "ingress"]) {
        add(&mut network, "@clusterRtrPortGroup", acl, name);
    }
    let compiler = network.compile();
    assert_eq!(compiler.diagnostics().next(), None);
}

#[test]
fn a_meter_limits_the_reports_of_an_acl() {
    let meters = |is_logged, unit: Option<&str>| -> Vec<u32> {
        let mut network = network(1);
        let acl = "to-lport 1000 0 drop outport == @policy";
        add(&mut network, "@policy", acl, "deny");
        let row = network.acls.values_mut().next().expect("just made");
        // ovn-kubernetes sets the meter of every ACL, also of those that log nothing.
        row.meter = Some("acl-logging".to_owned());
        row.log = is_logged;
        let mut compiler = network.compile();
        assert_eq!(compiler.diagnostics().next(), None);
        if let Some(unit) = unit {
            let (band, meter) = (uuid::Uuid::from_u128(1), uuid::Uuid::from_u128(2));
            let band = MeterBand {
                uuid: band,
                action: "drop".to_owned(),
                rate: 20,
                ..MeterBand::default()
            };
            let meter = Meter {
                uuid: meter,
                name: "acl-logging".to_owned(),
                unit: unit.to_owned(),
                bands: vec![band.uuid],
                ..Meter::default()
            };
            compiler.apply(Input::Nb(band.into()));
            compiler.apply(Input::Nb(meter.into()));
            compiler.compile();
        }
        let node = compiler.desired(&node_name(1)).expect("a node");
        let of_logs = |id: &u32| *id == Punt::Log.meter() || *id > 1_000;
        node.meters()
            .map(|meter| meter.meter.id)
            .filter(of_logs)
            .collect()
    };
    let usual = Punt::Log.meter();
    assert_eq!(meters(false, Some("pktps")), Vec::<u32>::new());
    assert_eq!(meters(true, None), [usual]);
    assert_eq!(meters(true, Some("kbps")), [usual]);
    assert_eq!(meters(true, Some("pktps")), [meter_of_rate(20)]);
}
