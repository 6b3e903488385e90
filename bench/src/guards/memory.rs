//! Counts the heap that a further pod takes, from its object to the ledger of its node's session.
//!
//! The parts run on one thread, with the types of `weft run`. The sessions with the nodes'
//! databases and the controller's tables of ports are not among them.
//!
//! Must not: measure time, or raise a limit without a reason in the commit.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, thread};

use serde_json::{from_value, json};
use weft_compiler::internal::{Update, apply_updates, cell_counts, compile_updates};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, CompiledFlow, Compiler, Node, NodeName, Ofport};
use weft_controller::session::ledger::Ledger;
use weft_inspect::Observer;
use weft_northd::index::{Config, HostConfig, Object};
use weft_northd::internal::{Resource, Row, Trial};
use weft_ovsdb::{Connection, Database, Operation, RowChange, Server, internal::pack_rows};
use weft_schema::internal::settings::Features;
use weft_schema::internal::{RowUpdate, packings};
use weft_schema::{Table as _, keys, nb};

use super::{pod, policy_from, service};
use crate::compile::OPTIONS;

/// The live bytes and the allocations of each part.
#[derive(Default)]
struct Costs(BTreeMap<&'static str, [i64; 2]>);

#[test]
fn a_further_pod_takes_no_more_memory_and_allocations_than_its_budget() {
    // All tests of a process fill one table of shared rows. Its growth would be counted here.
    if env::var_os(ALONE).is_none() {
        let name = thread::current().name().unwrap().to_owned();
        let mut test = Command::new(env::current_exe().unwrap());
        let output = test.args(["--exact", &name]).env(ALONE, "1").output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(text.contains("ok. 1 passed"), "{text}");
    }
    // Bytes and allocations, about 5 % above the counts.
    let budgets = [
        ("northd", [2_240, 152]),
        ("rows", [225, 64]),
        ("observer", [755, 10]),
        ("compiler", [4_820, 306]),
        ("ledgers", [225, 1]),
    ];
    // Twice the size, so that hash tables are equally full.
    let [small, large] = [NAMESPACES, 2 * NAMESPACES].map(costs);
    let pods = i64::try_from(NAMESPACES * PODS).unwrap();
    let found = budgets.map(|(part, _)| {
        let more = |at: usize| (large.0[part][at] - small.0[part][at]) / pods;
        (part, [more(0), more(1)])
    });
    let mut pairs = found.iter().zip(budgets);
    let fits = pairs.all(|((_, found), (_, most))| found[0] <= most[0] && found[1] <= most[1]);
    assert!(
        fits,
        "bytes and allocations: {found:?}\nbudgets: {budgets:?}"
    );
}

#[test]
fn a_further_pod_takes_no_more_cells_than_its_budget() {
    // The same workloads with more pods, so that the cells of Services and policies do not count.
    let [few, many] = [PODS / 5, PODS].map(|pods| {
        let mut compiler = Compiler::new(OPTIONS);
        apply_updates(&mut compiler, store(&translate(1, pods).1).1);
        compile_updates(&mut compiler);
        cell_counts(&compiler)
    });
    let more = |(row, count): (&&'static str, &usize)| {
        let more = count.saturating_sub(*few.get(row).unwrap_or(&0));
        (more > 0).then_some((*row, more))
    };
    let more = BTreeMap::from_iter(many.iter().filter_map(more));
    let (cells, pods) = (more.values().sum::<usize>(), PODS - PODS / 5);
    assert!(cells <= CELLS_MAX * pods, "for {pods} pods: {more:?}");
}

/// Starts a cluster like that of `bench/scale`: each namespace has one pod on every node, and half
/// of its applications have a Service and a policy.
fn costs(namespaces: usize) -> Costs {
    let mut costs = Costs::default();
    let (_trial, rows) = costs.count("northd", || translate(namespaces, PODS));
    let (_database, inputs) = costs.count("rows", || store(&rows));
    let mut observer = Observer::default();
    costs.count("observer", || {
        weft_inspect::internal::begin_compilation(&mut observer, &inputs, 0);
    });
    let mut compiler = Compiler::new(OPTIONS);
    let (compilation, updates) = costs.count("compiler", || {
        apply_updates(&mut compiler, inputs.clone());
        compile_updates(&mut compiler)
    });
    assert_eq!(compilation.diagnostics_added, []);
    // A node copies the flows that it cannot take from its layers as they are.
    let layers = updates.values().flat_map(|it| &it.layers);
    let hidden = layers.map(|it| it.flows.iter().map(|it| it.hidden.len()).sum::<usize>());
    let hidden = hidden.max().unwrap();
    assert!(hidden <= HIDDEN_MAX, "a node hides {hidden} shared flows");
    observer.compiled(&compilation, Duration::ZERO);
    let ledgers = costs.count("ledgers", || {
        Vec::from_iter(updates.values().map(|it| fill(&it.first_flows)))
    });
    let flows = ledgers.iter().map(|it| it.counts().installed);
    assert!(
        flows.min() > Some(7 * namespaces),
        "every pod has its flows"
    );
    costs.count("compiler", || drop(updates));
    costs.count("rows", || drop(inputs));
    costs
}

impl Costs {
    fn count<T>(&mut self, part: &'static str, work: impl FnOnce() -> T) -> T {
        let mut result = None;
        let counted = allocation_counter::measure(|| result = Some(work()));
        let [bytes, allocations] = self.0.entry(part).or_default();
        *bytes += counted.bytes_current;
        *allocations += i64::try_from(counted.count_total).unwrap();
        result.unwrap()
    }
}

fn translate(namespaces: usize, pods: usize) -> (Trial, Vec<Row>) {
    let config = Config {
        cluster_cidrs: vec!["10.128.0.0/14".parse().unwrap()],
        hosts: Some(HostConfig::default()),
        ..Config::default()
    };
    let mut trial = Trial::new(config, Features::of_new_cluster()).unwrap();
    let mut apply = |object| {
        trial.apply(match object {
            Object::Pod(it) => Resource::Pod(it),
            Object::Node(it) => Resource::Node(it),
            Object::Namespace(it) => Resource::Namespace(it),
            Object::Service(it) => Resource::Service(it),
            Object::NetworkPolicy(it) => Resource::NetworkPolicy(it),
            other => panic!("{other:?}"),
        });
    };
    let named = |name| json!({"metadata": {"name": name}});
    for node in 0..PODS {
        apply(Object::Node(from_value(named(format!("n{node}"))).unwrap()));
    }
    for number in 0..namespaces {
        let namespace = from_value(named(format!("ns{number}")));
        apply(Object::Namespace(namespace.unwrap()));
        for index in 0..pods {
            let name = format!("app{}-6f8d97c5b4-{index:05}", index % APPS);
            apply(pod(number, &name, (number + index) % PODS));
        }
        for app in 0..APPS / 2 {
            let [app, peer] = [app, app + APPS / 2].map(|it| format!("app{it}"));
            apply(service(number, &app));
            apply(policy_from(number, &app, &peer));
        }
    }
    let (rows, problems) = trial.settle();
    assert_eq!(problems.first(), None);
    (trial, rows)
}

/// Writes the rows to a database. Returns it, and the compiler's inputs for its rows, for the nodes
/// and for the interfaces of all ports.
fn store(rows: &[Row]) -> (Server, Vec<Update>) {
    let server = Server::new(vec![Database::new(nb::database_schema())]);
    packings().iter().for_each(|it| pack_rows(&server, it));
    let insert = |row: &Row| {
        let RowChange { table, uuid, row } = row.to_change();
        let (uuid, row) = (Some(uuid), (*row.unwrap()).clone());
        Operation::Insert { table, uuid, row }
    };
    let connection = Connection::local(&server, nb::DATABASE);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let transact = |operations| runtime.block_on(connection.transact(operations)).unwrap();
    transact(Vec::from_iter(rows.iter().map(insert)));
    // The history has a limit in bytes, which only a small cluster stays below. This row ends it.
    let name = "x".repeat(2 << 20);
    let large = nb::AddressSet {
        uuid: uuid::Uuid::max(),
        name,
        ..Default::default()
    };
    transact(vec![large.insert()]);
    transact(vec![nb::AddressSet::delete(large.uuid)]);
    let mut inputs = Vec::from_iter((0..PODS).map(|number| {
        let node = Node {
            encap_ip: [172, 16, 0, u8::try_from(number).unwrap()].into(),
            tunnel_ofport: Ofport::new(TUNNEL_OFPORT).unwrap(),
        };
        Update::Node(format!("n{number}").into(), Some(node))
    }));
    for (ofport, row) in (100..).zip(rows) {
        let change = RowUpdate::from_row_change(&row.to_change());
        inputs.push(Update::Nb(change.unwrap().unwrap()));
        if let Row::LogicalSwitchPort(port) = row
            && let Some(node) = port.options.shared(keys::REQUESTED_CHASSIS)
        {
            let binding = Binding {
                node: NodeName::from(node.clone()),
                ofport: Ofport::new(ofport).unwrap(),
                enforced_mtu: None,
            };
            inputs.push(Update::Binding(port.name.shared(), Some(binding)));
        }
    }
    (server, inputs)
}

/// Returns the ledger of a switch that was empty, and has got these flows.
fn fill(flows: &[Arc<CompiledFlow>]) -> Ledger<CompiledFlow> {
    let mut ledger = Ledger::default();
    for flow in flows {
        ledger.want(flow.key(), Some(flow.clone()));
    }
    ledger.plan().iter().for_each(|it| ledger.applied(it));
    assert!(ledger.plan().is_empty());
    ledger
}

/// The variable that is set in the process that runs only this test.
const ALONE: &str = "WEFT_TEST_ALONE";
/// Most cells of the compiler's engine for a pod.
const CELLS_MAX: usize = 14;
/// Most keys that a node hides in all its layers together.
const HIDDEN_MAX: usize = 30;
/// Namespaces of the smaller cluster. With 8, the ports of pods and hosts would need a hash table
/// of the same size as in the larger one, and no such table would be counted.
const NAMESPACES: usize = 7;
/// Pods of each namespace, and nodes.
const PODS: usize = 100;
/// Applications of each namespace.
const APPS: usize = 20;
