//! Very many NetworkPolicies: from objects to rows, and to the flows of one node. No socket and no file is involved.
//!
//! Must not: start a process.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, Compilation, Compiler, Input, Node, NodeName, Ofport};
use weft_northd::index::{Config, Index, NbRow, Object, RowDelta};
use weft_schema::{keys, nb::Change};

use crate::compile::OPTIONS;
use crate::process;
use crate::report::{Report, milliseconds};

/// Workloads of each namespace. Each has its own label.
const APPS: u32 = 4;
/// Policies of each namespace.
const POLICIES: u32 = 3;
/// Pods of each node.
const ON_NODE: u32 = 100;
/// Pods of each workload, where peers are counted.
const REPLICAS: u32 = 10;

/// Measures this many policies, then pods that are added one by one.
pub fn from_scratch(policies: u32, rounds: u32, report: &mut Report) -> Result<()> {
    let namespaces = policies.div_ceil(POLICIES);
    let pods = namespaces * APPS;
    report.title(&format!(
        "{policies} NetworkPolicies for {pods} pods in {namespaces} namespaces"
    ))?;
    let resident = || process::memory_kib(std::process::id()).map(|(now, _)| now / 1024);
    let before = resident()?;
    let mut index = index(pods / ON_NODE + 1)?;
    let mut to_rows = std::time::Duration::ZERO;
    // Objects arrive one by one, as from a watch. Otherwise the index would reuse their memory unnoticed.
    for namespace in 0..namespaces {
        let objects = objects(namespace, APPS, |_| namespace * APPS / ON_NODE)?;
        let begin = Instant::now();
        objects.into_iter().for_each(|object| index.apply(object));
        to_rows += begin.elapsed();
    }
    let begin = Instant::now();
    let changes = index.translate().changes;
    report.line("objects to rows", milliseconds(to_rows + begin.elapsed()))?;
    let for_rows = resident()?.saturating_sub(before);
    let mut node = FirstNode::new()?;
    let begin = Instant::now();
    node.compile(changes)?;
    let (time, flows) = (milliseconds(begin.elapsed()), node.flows()?);
    report.line(
        "rows to the flows of one node",
        format_args!("{time}, {flows} flows"),
    )?;
    let grown = resident()?.saturating_sub(before);
    report.line(
        "memory",
        format_args!("{grown} MiB, {for_rows} of them for the rows"),
    )?;
    // The pods join namespaces that are on the node already.
    let near = namespaces.min(ON_NODE / APPS);
    let mut times = Vec::new();
    for round in 0..rounds {
        let new = pod(round % near, APPS + round / near, 0)?;
        let begin = Instant::now();
        index.apply(new);
        let compilation = node.compile(index.translate().changes)?;
        times.push(begin.elapsed());
        ensure!(!compilation.changed.is_empty(), "the pod has no flows");
    }
    report.times("one pod more, to flows", times)
}

/// Counts the flows of a node whose pods accept workloads on other nodes, with identities and without.
pub fn peers(report: &mut Report) -> Result<()> {
    report.title(&format!(
        "{ON_NODE} pods on a node, each of which accepts {REPLICAS} pods on other nodes"
    ))?;
    let pods = APPS * REPLICAS;
    let mut index = index(pods)?;
    for namespace in 0..ON_NODE {
        let objects = objects(namespace, pods, |number| number)?;
        objects.into_iter().for_each(|object| index.apply(object));
    }
    let mut changes = index.translate().changes;
    for name in ["flows with identities", "flows without"] {
        let mut node = FirstNode::new()?;
        node.compile(changes.clone())?;
        report.line(name, node.flows()?)?;
        for change in &mut changes {
            if let Some(NbRow::LogicalSwitchPort(row)) = &mut change.new {
                std::sync::Arc::make_mut(row)
                    .external_ids
                    .remove(keys::IDENTITY);
            }
        }
    }
    Ok(())
}

fn index(nodes: u32) -> Result<Index> {
    let mut index = Index::new(Config::default())?;
    let nodes: Vec<String> = (0..nodes).map(|number| format!("n{number}")).collect();
    index.set_nodes(nodes.iter().map(String::as_str));
    Ok(index)
}

fn read<T: serde::de::DeserializeOwned>(value: Value) -> Result<T> {
    Ok(serde_json::from_value(value)?)
}

fn pod(namespace: u32, number: u32, node: u32) -> Result<Object> {
    let pod: k8s_openapi::api::core::v1::Pod = read(json!({
        "metadata": {
            "namespace": format!("ns{namespace}"),
            "name": format!("pod{number}"),
            "uid": format!("{namespace}-{number}"),
            "labels": {"app": format!("app{}", number % APPS)},
        },
        "spec": {"nodeName": format!("n{node}"), "containers": []},
    }))?;
    Ok(pod.into())
}

/// A namespace with its pods and policies. Each workload but the last accepts the next one.
fn objects(namespace: u32, pods: u32, node_of: impl Fn(u32) -> u32) -> Result<Vec<Object>> {
    let name = format!("ns{namespace}");
    let mut objects = vec![Object::Namespace(read(
        json!({"metadata": {"name": name}}),
    )?)];
    for number in 0..pods {
        objects.push(pod(namespace, number, node_of(number))?);
    }
    for number in 0..POLICIES {
        let app = |number: u32| json!({"matchLabels": {"app": format!("app{number}")}});
        let from = json!([{"podSelector": app(number + 1)}]);
        let rule = json!({"from": from, "ports": [{"port": 80}]});
        objects.push(Object::NetworkPolicy(read(json!({
            "metadata": {"namespace": name, "name": format!("policy{number}")},
            "spec": {"podSelector": app(number), "ingress": [rule]},
        }))?));
    }
    Ok(objects)
}

/// A compiler that knows all rows, and one node with its pods.
struct FirstNode {
    compiler: Compiler,
    ports: u16,
}

impl FirstNode {
    const NAME: &str = "n0";

    fn new() -> Result<Self> {
        let node = Node {
            encap_ip: [192, 0, 2, 1].into(),
            tunnel_ofport: Ofport::new(TUNNEL_OFPORT).context("the tunnel's port")?,
        };
        let mut compiler = Compiler::new(OPTIONS);
        compiler.apply(Input::Node(Self::NAME.into(), Some(node)));
        Ok(Self { compiler, ports: 0 })
    }

    fn compile(&mut self, changes: Vec<RowDelta>) -> Result<Compilation> {
        for row in changes.into_iter().filter_map(|change| change.new) {
            let uuid = row.uuid();
            let change = match row {
                NbRow::LogicalSwitch(row) => Change::LogicalSwitch(uuid, Some(row)),
                NbRow::LogicalSwitchPort(row) => {
                    let chassis = row.options.get(keys::REQUESTED_CHASSIS);
                    if chassis.is_some_and(|name| name == Self::NAME) {
                        self.bind(&row.name)?;
                    }
                    Change::LogicalSwitchPort(uuid, Some(row))
                }
                NbRow::LogicalRouter(row) => Change::LogicalRouter(uuid, Some(row)),
                NbRow::LogicalRouterPort(row) => Change::LogicalRouterPort(uuid, Some(row)),
                NbRow::PortGroup(row) => Change::PortGroup(uuid, Some(row)),
                NbRow::Acl(row) => Change::Acl(uuid, Some(row)),
                _ => continue,
            };
            self.compiler.apply(Input::Nb(change));
        }
        Ok(self.compiler.compile())
    }

    fn bind(&mut self, port: &str) -> Result<()> {
        self.ports += 1;
        let binding = Binding {
            node: Self::NAME.into(),
            ofport: Ofport::new(self.ports).context("a port number")?,
            enforced_mtu: None,
        };
        self.compiler
            .apply(Input::Binding(port.into(), Some(binding)));
        Ok(())
    }

    fn flows(&self) -> Result<usize> {
        let state = self.compiler.desired(&NodeName::from(Self::NAME));
        Ok(state.context("a node")?.flow_count())
    }
}
