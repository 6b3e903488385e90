//! Very many policies: from objects to rows, and to the flows of one node. No socket and no
//! file is involved.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use weft_compiler::internal::{Update, apply_updates};
use weft_compiler::{Compilation, Compiler, NodeName};
use weft_northd::index::{Config, Index, Object};
use weft_northd::internal::{Resource, apply, read_manifests, translate};
use weft_schema::internal::RowUpdate;
use weft_schema::keys;

use crate::compile::OPTIONS;
use crate::inputs::{self, Nodes};
use crate::process;
use crate::report::{Report, milliseconds};

/// Pods of each namespace in [`small_namespace`], and workloads in [`chain`].
const APPS: u32 = 4;
/// Policies of each namespace.
const POLICIES: u32 = 3;
/// Pods of each node.
const ON_NODE: u32 = 100;
/// Pods of each workload, where peers are counted.
const REPLICAS: u32 = 10;

/// The kind of the measured policies. Each needs a process of its own, which has no freed memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// NetworkPolicy.
    Kubernetes,
    /// CiliumNetworkPolicy.
    Cilium,
}

/// Measures this many policies, then pods that are added one by one.
pub(crate) fn from_scratch(
    (kind, policies): (Kind, u32),
    rounds: u32,
    report: &mut Report,
) -> Result<()> {
    let namespaces = policies.div_ceil(POLICIES);
    let pods = namespaces * APPS;
    let prefix = if kind == Kind::Cilium { "Cilium" } else { "" };
    report.title(&format!(
        "{policies} {prefix}NetworkPolicies for {pods} pods in {namespaces} namespaces"
    ))?;
    let resident = || process::memory_kib(std::process::id()).map(|(now, _)| now / 1024);
    let before = resident()?;
    let mut index = index(pods / ON_NODE + 1)?;
    let mut to_rows = std::time::Duration::ZERO;
    // Objects arrive one by one, as from a watch. Otherwise the index would reuse their memory
    // unnoticed.
    for namespace in 0..namespaces {
        let (objects, of_cilium) = small_namespace(namespace, kind)?;
        let begin = Instant::now();
        objects.into_iter().for_each(|object| index.apply(object));
        of_cilium.into_iter().for_each(|it| apply(&mut index, it));
        to_rows += begin.elapsed();
    }
    let begin = Instant::now();
    let changes = translate(&mut index);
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
        format_args!("{grown} MiB, {for_rows} of them for northd and its rows"),
    )?;
    // The pods join namespaces that are on the node already.
    let near = namespaces.min(ON_NODE / APPS);
    let mut times = Vec::new();
    for round in 0..rounds {
        let new = pod(round % near, APPS + round / near, round % 2, 0)?;
        let begin = Instant::now();
        index.apply(new);
        let compilation = node.compile(translate(&mut index))?;
        times.push(begin.elapsed());
        ensure!(!compilation.changed.is_empty(), "the pod has no flows");
    }
    report.times("one pod more, to flows", times)
}

/// Counts the flows of a node whose pods accept workloads on other nodes, with identities and
/// without.
pub(crate) fn peers(report: &mut Report) -> Result<()> {
    report.title(&format!(
        "{ON_NODE} pods on a node, each of which accepts {REPLICAS} pods on other nodes"
    ))?;
    let pods = APPS * REPLICAS;
    let mut index = index(pods)?;
    for namespace in 0..ON_NODE {
        let objects = chain(namespace, pods)?;
        objects.into_iter().for_each(|object| index.apply(object));
    }
    let mut changes = translate(&mut index);
    for name in ["flows with identities", "flows without"] {
        let mut node = FirstNode::new()?;
        node.compile(changes.clone())?;
        report.line(name, node.flows()?)?;
        for change in &mut changes {
            if let RowUpdate::LogicalSwitchPort(_, Some(row)) = change {
                std::sync::Arc::make_mut(row)
                    .external_ids
                    .remove(keys::IDENTITY);
            }
        }
    }
    Ok(())
}

fn index(nodes: u32) -> Result<Index> {
    let mut index = inputs::index(Config::default())?;
    let nodes: Vec<String> = (0..nodes).map(|number| format!("n{number}")).collect();
    index.set_nodes(nodes.iter().map(String::as_str));
    Ok(index)
}

fn read<T: serde::de::DeserializeOwned>(value: Value) -> Result<T> {
    Ok(serde_json::from_value(value)?)
}

fn pod(namespace: u32, number: u32, app: u32, node: u32) -> Result<Object> {
    let pod: k8s_openapi::api::core::v1::Pod = read(json!({
        "metadata": {
            "namespace": format!("ns{namespace}"),
            "name": format!("pod{number}"),
            "uid": format!("{namespace}-{number}"),
            "labels": {"app": format!("app{app}")},
        },
        "spec": {"nodeName": format!("n{node}"), "containers": []},
    }))?;
    Ok(pod.into())
}

/// A namespace as in Antrea's published measurement: two workloads with two pods each. Each accepts
/// itself, and a third policy denies the rest.
fn small_namespace(namespace: u32, kind: Kind) -> Result<(Vec<Object>, Vec<Resource>)> {
    let node = namespace * APPS / ON_NODE;
    let pods = (0..APPS).map(|number| pod(namespace, number, number % 2, node));
    if kind == Kind::Kubernetes {
        let specs = [json!({"podSelector": {}}), accepts(0, 0), accepts(1, 1)];
        return Ok((objects(namespace, pods, specs)?, Vec::new()));
    }
    let own = [0, 1].map(|number| {
        let app = json!({"matchLabels": {"app": format!("app{number}")}});
        let ports = json!([{"ports": [{"port": "80", "protocol": "TCP"}]}]);
        json!({"endpointSelector": app, "ingress": [{"fromEndpoints": [app], "toPorts": ports}]})
    });
    let specs = [json!({"endpointSelector": {}, "ingress": [{}]})]
        .into_iter()
        .chain(own);
    let files = specs.enumerate().map(|(number, spec)| {
        let metadata = json!({"name": format!("policy{number}")});
        let policy = json!({"kind": "CiliumNetworkPolicy", "metadata": metadata, "spec": spec});
        (Path::new("policy").into(), policy.to_string())
    });
    let (policies, problems) = read_manifests(&Vec::from_iter(files), &format!("ns{namespace}"));
    ensure!(problems.is_empty(), "{problems:?}");
    Ok((objects(namespace, pods, [])?, policies.objects))
}

/// A namespace with each pod on another node. Each workload but the last accepts the next one.
fn chain(namespace: u32, pods: u32) -> Result<Vec<Object>> {
    let pods = (0..pods).map(|number| pod(namespace, number, number % APPS, number));
    objects(
        namespace,
        pods,
        (0..POLICIES).map(|app| accepts(app, app + 1)),
    )
}

/// The specification of a policy by which one workload accepts another.
fn accepts(server: u32, client: u32) -> Value {
    let app = |number: u32| json!({"matchLabels": {"app": format!("app{number}")}});
    let rule = json!({"from": [{"podSelector": app(client)}], "ports": [{"port": 80}]});
    json!({"podSelector": app(server), "ingress": [rule]})
}

fn objects(
    namespace: u32,
    pods: impl Iterator<Item = Result<Object>>,
    specs: impl IntoIterator<Item = Value>,
) -> Result<Vec<Object>> {
    let name = format!("ns{namespace}");
    let first = read(json!({"metadata": {"name": name}})).map(Object::Namespace);
    let policies = specs.into_iter().enumerate().map(|(number, spec)| {
        let metadata = json!({"namespace": name, "name": format!("policy{number}")});
        read(json!({"metadata": metadata, "spec": spec})).map(Object::NetworkPolicy)
    });
    std::iter::once(first).chain(pods).chain(policies).collect()
}

/// A compiler that knows all rows, and one node with its pods.
struct FirstNode {
    compiler: Compiler,
    nodes: Nodes,
}

impl FirstNode {
    const NAME: &str = "n0";

    fn new() -> Result<Self> {
        let (mut compiler, mut nodes) = (Compiler::new(OPTIONS), Nodes::default());
        compiler.apply(nodes.add(Self::NAME)?);
        Ok(Self { compiler, nodes })
    }

    /// Compiles changes in which all ports are new.
    fn compile(&mut self, changes: Vec<RowUpdate>) -> Result<Compilation> {
        for change in &changes {
            if let RowUpdate::LogicalSwitchPort(_, Some(port)) = change
                && let Some(node) = port.options.get(keys::REQUESTED_CHASSIS)
                && let Some(binding) = self.nodes.attach(&port.name, node)?
            {
                self.compiler.apply(binding);
            }
        }
        let rows = changes.into_iter().map(Update::Nb);
        apply_updates(&mut self.compiler, rows.collect());
        Ok(self.compiler.compile())
    }

    fn flows(&self) -> Result<usize> {
        let state = self.compiler.desired(&NodeName::from(Self::NAME));
        Ok(state.context("a node")?.flow_count())
    }
}
