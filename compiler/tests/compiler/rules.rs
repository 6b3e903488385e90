//! Networks with rows in extra tables, such as `QoS`, and properties that hold for all such rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use uuid::Uuid;
use weft_compiler::internal::{Outcome, Update, apply_update, interpret};
use weft_compiler::interpret::Outlet;
use weft_compiler::{Compilation, Compiler, Options};
use weft_expr::Packet;
use weft_ovsdb::{Row, RowChange};
use weft_schema::Table;
use weft_schema::internal::RowUpdate;
use weft_schema::nb::{LogicalSwitch, LogicalSwitchPort};

use crate::balancers::{both_paths, packet, pods, side};
use crate::network::{Network, dump, node_name};
use crate::plain::fewer_cases;

/// The network of [`pods`], and more rows.
#[derive(Clone, Default)]
pub(crate) struct Rules {
    pub(crate) network: Network,
    rows: BTreeMap<Uuid, (&'static str, Arc<Row>)>,
}

impl Rules {
    pub(crate) fn new() -> Rules {
        let (network, rows) = (pods(), BTreeMap::new());
        Rules { network, rows }
    }

    /// Returns a UUID that no row has.
    pub(crate) fn unused(&self) -> Uuid {
        let last = self.rows.keys().next_back();
        Uuid::from_u128(last.map_or(0, Uuid::as_u128) + 1)
    }

    /// Adds or replaces a row.
    pub(crate) fn put<T: Table>(&mut self, row: &T) -> Uuid {
        self.rows
            .insert(row.uuid(), (T::NAME, Arc::new(row.to_row())));
        row.uuid()
    }

    pub(crate) fn switch(&mut self, name: &str) -> &mut LogicalSwitch {
        let mut rows = self.network.switches.values_mut();
        rows.find(|row| row.name == name).expect("a switch")
    }

    pub(crate) fn port(&mut self, name: &str) -> &mut LogicalSwitchPort {
        let mut rows = self.network.ports.values_mut();
        rows.find(|row| row.name == name).expect("a port")
    }

    /// Gives a compiler the changes since `before`.
    pub(crate) fn update(&self, compiler: &mut Compiler, before: &Rules) -> Compilation {
        let inputs = self.network.changes_since(&before.network).into_iter();
        inputs.for_each(|input| compiler.apply(input));
        for (uuid, (table, _)) in before.rows.iter().chain(&self.rows) {
            if before.rows.get(uuid) != self.rows.get(uuid) {
                let change = RowChange {
                    table: (*table).into(),
                    uuid: *uuid,
                    row: self.rows.get(uuid).map(|(_, row)| Arc::clone(row)),
                };
                let change = RowUpdate::from_row_change(&change).expect("it is served");
                apply_update(compiler, Update::Nb(change.expect("it is valid")));
            }
        }
        compiler.compile()
    }

    pub(crate) fn compile_with(&self, options: Options) -> Compiler {
        let mut compiler = Compiler::new(options);
        self.update(&mut compiler, &Rules::default());
        compiler
    }

    pub(crate) fn compile(&self) -> Compiler {
        self.compile_with(Options::default())
    }
}

/// Returns a UDP packet from a port of [`pods`], such as `a1`, through its router.
pub(crate) fn routed(from: &str, to: &str, port: u16) -> Packet {
    let [switch, node] = from.as_bytes() else {
        panic!("{from} is no pod")
    };
    let (switch, host) = (switch - b'a' + 1, (node - b'0') * 8 + 1);
    let source = match to.contains(':') {
        true => format!("fd00:{switch}::{host:x}"),
        false => format!("10.{switch}.0.{host}"),
    };
    packet((switch, host), 17, side(&source, 5000), side(to, port))
}

pub(crate) fn run(compiler: &Compiler, from: &str, packet: &Packet) -> Outcome {
    let view = compiler.view();
    let Some((datapath, Outlet::Bound(node))) = view.find_port(from) else {
        panic!("{from} is not bound to a node")
    };
    interpret(&view, &node, datapath, from, packet)
}

/// Returns the ports that get the packet, separated by spaces.
pub(crate) fn receivers(outcome: &Outcome) -> String {
    let ports = BTreeSet::from_iter(outcome.deliveries.iter().map(|it| &*it.port));
    Vec::from_iter(ports).join(" ")
}

pub(crate) fn messages(compiler: &Compiler) -> String {
    Vec::from_iter(compiler.diagnostics().map(ToString::to_string)).join("\n")
}

/// Returns the flows, groups and meters of both nodes.
pub(crate) fn dumps(compiler: &Compiler) -> [String; 2] {
    [1, 2].map(node_name).map(|node| {
        let meters = compiler.desired(&node).expect("a node").meters();
        let meters = Vec::from_iter(meters.map(|it| &it.meter));
        format!("{}{meters:?}", dump(compiler, &node))
    })
}

fn apply(rules: &mut Rules, (what, a, b): (u8, u8, u8)) {
    let pick = |from: &[&'static str], number: u8| from[usize::from(number) % from.len()];
    // Rules of equal priority may contradict each other.
    let priority = i64::try_from(rules.unused().as_u128()).expect("few rows");
    match what % 10 {
        0 | 1 => {
            let (direction, matches) = QOS[usize::from(a) % QOS.len()];
            let mut row = crate::qos::rule(rules, direction, priority, matches);
            row.action.insert("dscp".to_owned(), i64::from(b % 64));
            row.bandwidth.insert("rate".to_owned(), i64::from(b) + 1);
            crate::qos::list(rules, pick(&["a", "b"], b), &row);
        }
        2 | 3 => {
            let matches = ["ip4.dst == 10.2.0.0/16", "inport == \"lrp-a\"", "udp"];
            let actions = ["allow", "drop", "jump x", "reroute 10.3.0.9 10.3.0.17"];
            let chain = ["", "x"][usize::from(a % 5 == 0 && b % 4 != 2)];
            let (matches, action) = (pick(&matches, a), pick(&actions, b));
            crate::router_policies::add(rules, (chain, priority), matches, action);
        }
        4 => {
            let options = &mut rules.port(pick(&PORTS, a)).options;
            options.insert(
                "qos_max_rate".to_owned(),
                (u32::from(b % 3) * 1000).to_string(),
            );
        }
        5 => {
            let binding = rules.network.bindings.get_mut(pick(&PORTS, a));
            binding.expect("bound").node = node_name(usize::from(b % 2) + 1);
        }
        6 => {
            let (kind, sink) =
                [("lport", "c1"), ("lport", "a2"), ("gre", "192.0.2.1")][usize::from(b % 3)];
            crate::mirrors::add(rules, pick(&PORTS, a), (kind, sink), &[("udp", "skip")]);
        }
        7 => {
            let address = format!("10.2.0.1{}", a % 2);
            crate::forwarding_groups::add(rules, &address, &format!("0a:00:00:00:00:0{}", b % 2));
        }
        _ => {
            let Some(uuid) = rules.rows.keys().nth(usize::from(a % 4)).copied() else {
                return;
            };
            for switch in rules.network.switches.values_mut() {
                switch.qos_rules.retain(|it| *it != uuid);
                switch.forwarding_groups.retain(|it| *it != uuid);
            }
            for router in rules.network.routers.values_mut() {
                router.policies.retain(|it| *it != uuid);
            }
            rules.rows.remove(&uuid);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..fewer_cases() })]

    #[test]
    fn changed_rules_equal_a_new_compilation_and_both_paths_agree(
        steps in prop::collection::vec(any::<(u8, u8, u8)>(), 1..10),
    ) {
        let mut rules = Rules::new();
        let mut compiler = rules.compile();
        for step in steps {
            let before = rules.clone();
            apply(&mut rules, step);
            rules.update(&mut compiler, &before);
        }
        let [plain, general] = both_paths().map(|options| rules.compile_with(options));
        prop_assert_eq!(dumps(&compiler), dumps(&plain));
        for (from, to) in [("a1", "10.2.0.17"), ("b1", "10.1.0.9"), ("c2", "fd00:2::9")] {
            let packet = routed(from, to, 9);
            let (one, other) = (run(&plain, from, &packet), run(&general, from, &packet));
            prop_assert_eq!(one.deliveries, other.deliveries, "{}\n{}", one.trace, other.trace);
        }
    }
}

const PORTS: [&str; 4] = ["a1", "a2", "b1", "b2"];
const QOS: [(&str, &str); 7] = [
    ("from-lport", "inport == {\"a1\", \"b1\"}"),
    ("from-lport", "inport == \"rtr-b\""),
    ("from-lport", "udp"),
    ("to-lport", "outport == \"b2\""),
    ("to-lport", "outport == \"rtr-a\""),
    ("to-lport", "inport == \"rtr-b\""),
    ("to-lport", "ip && is_chassis_resident(\"a1\")"),
];
