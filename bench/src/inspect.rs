//! The answers of commands, a page and a scrape in a very large cluster: from the query to the text, by way of JSON.
//!
//! Not included: the start of the command's process, kubectl, and northd's part.
//!
//! Must not: start a process.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{from_value, json};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, Compiler, Input, Node, NodeName, Ofport};
use weft_inspect::document::Layout;
use weft_inspect::page::{self, Source};
use weft_inspect::query::{Name, Packet, Trace};
use weft_inspect::snapshot::Counters;
use weft_inspect::{Answer, Exit, Observer, Query, Snapshot, metrics};
use weft_northd::index::{Config, Index, NbRow, Object};
use weft_schema::{keys, nb::Change};

use crate::compile::OPTIONS;
use crate::report::Report;

/// Measures a cluster of this many nodes.
pub async fn measure(nodes: u16, report: &mut Report) -> Result<()> {
    let pods = u32::from(nodes) * ON_NODE;
    report.title(&format!(
        "answers about {nodes} nodes, {pods} pods and {nodes} Services"
    ))?;
    let cluster = Cluster::new(nodes)?;
    let name = |text| Name::new(text, "ns0");
    let trace = |to| {
        let packet = Packet::Between {
            from: name("pod0"),
            to: name(to),
            probe: None,
            is_ipv4: None,
        };
        Query::Trace(Trace {
            packet,
            forms: Vec::new(),
        })
    };
    for (title, query) in [
        ("status", Query::Status),
        ("nodes", Query::Nodes),
        ("changes", Query::Changes(20, String::new())),
        ("pod", Query::Pod(name("pod0"))),
        ("trace to a pod", trace("ns1/pod99")),
        ("trace to a Service with 10 endpoints", trace("ns1/web:80")),
    ] {
        let command = async || {
            let answer = Answer::new(
                &query,
                &cluster.ask(&query).await.map_err(anyhow::Error::msg)?,
                0,
            );
            let text = answer.text(Layout::default());
            ensure!(answer.exit == Exit::Fine, "{title}: {text}");
            Ok(text)
        };
        time(title, command, report).await?;
    }
    time(
        "overview page",
        async || page::render("/", "", &cluster, 0).await.context("a page"),
        report,
    )
    .await?;
    let scrape = async || {
        Ok(metrics::encode(cluster.observer.answer(
            &Query::Metrics,
            None,
            0,
        )))
    };
    time("scrape", scrape, report).await
}

async fn time(
    title: &str,
    run: impl AsyncFn() -> Result<String>,
    report: &mut Report,
) -> Result<()> {
    let (mut times, mut bytes) = (Vec::new(), 0);
    for _ in 0..ROUNDS {
        let begin = Instant::now();
        bytes = run().await?.len();
        times.push(begin.elapsed());
    }
    report.times(&format!("{title}, {} kB", bytes.div_ceil(1000)), times)
}

struct Cluster {
    observer: Observer,
    compiler: RefCell<Compiler>,
}

impl Source for Cluster {
    async fn ask(&self, query: &Query) -> Result<Snapshot, String> {
        let snapshot = self
            .observer
            .answer(query, Some(&mut self.compiler.borrow_mut()), 0);
        let sent = serde_json::to_string(&snapshot).and_then(|line| serde_json::from_str(&line));
        sent.map_err(|error| error.to_string())
    }
}

impl Cluster {
    fn new(count: u16) -> Result<Cluster> {
        let nodes = Vec::from_iter((0..count).map(|number| NodeName::from(format!("n{number}"))));
        let mut inputs = rows(&nodes)?;
        let mut observer = Observer::default();
        observer.set_nodes(nodes.iter().map(|node| (node.clone(), true)).collect(), 0);
        let tunnel_ofport = Ofport::new(TUNNEL_OFPORT).context("the tunnel's port")?;
        for (node, number) in nodes.into_iter().zip(1u16..) {
            let [high, low] = number.to_be_bytes();
            observer.counted(&node, Counters::default(), 0);
            // No query reads the OpenFlow of a node, and it would take most of the memory.
            inputs.push(Input::Kept(node.clone(), false));
            inputs.push(Input::Node(
                node,
                Some(Node {
                    encap_ip: [172, 16, high, low].into(),
                    tunnel_ofport,
                }),
            ));
        }
        observer.compiling(&inputs, 0);
        let mut compiler = Compiler::new(OPTIONS);
        inputs.into_iter().for_each(|input| compiler.apply(input));
        observer.compiled(&compiler.compile(), Duration::ZERO);
        Ok(Cluster {
            observer,
            compiler: compiler.into(),
        })
    }
}

/// The rows and bindings of as many namespaces as nodes. Each has a Service, and its pods on 20 nodes.
fn rows(nodes: &[NodeName]) -> Result<Vec<Input>> {
    let mut index = Index::new(Config::default())?;
    index.set_nodes(nodes.iter().map(NodeName::as_str));
    for first in 0..nodes.len() {
        let namespace = format!("ns{first}");
        index.apply(Object::Namespace(from_value(
            json!({"metadata": {"name": namespace}}),
        )?));
        index.apply(Object::Service(from_value(json!({
            "metadata": {"namespace": namespace, "name": "web"},
            "spec": {"selector": {"app": "0"}, "ports": [{"port": 80}]},
        }))?));
        for number in 0..ON_NODE as usize {
            let pod: k8s_openapi::api::core::v1::Pod = from_value(json!({
                "metadata": {"namespace": namespace, "name": format!("pod{number}"), "labels": {"app": (number / 10).to_string()}},
                "spec": {"nodeName": nodes[(first + number % 20) % nodes.len()].as_str(), "containers": []},
            }))?;
            index.apply(pod.into());
        }
    }
    let (mut inputs, mut ofports) = (Vec::new(), std::collections::BTreeMap::new());
    for row in index
        .translate()
        .changes
        .into_iter()
        .filter_map(|change| change.new)
    {
        let uuid = row.uuid();
        let change = match row {
            NbRow::LogicalSwitchPort(row) => {
                if let Some(node) = row.options.get(keys::REQUESTED_CHASSIS) {
                    let last = ofports
                        .entry(node.clone())
                        .and_modify(|it| *it += 1)
                        .or_insert(1);
                    let ofport = Ofport::new(*last).context("a port number")?;
                    let binding = Binding {
                        node: node.as_str().into(),
                        ofport,
                        enforced_mtu: None,
                    };
                    inputs.push(Input::Binding(row.name.as_str().into(), Some(binding)));
                }
                Change::LogicalSwitchPort(uuid, Some(row))
            }
            NbRow::LogicalSwitch(row) => Change::LogicalSwitch(uuid, Some(row)),
            NbRow::LogicalRouter(row) => Change::LogicalRouter(uuid, Some(row)),
            NbRow::LogicalRouterPort(row) => Change::LogicalRouterPort(uuid, Some(row)),
            NbRow::LoadBalancer(row) => Change::LoadBalancer(uuid, Some(row)),
            NbRow::LoadBalancerGroup(row) => Change::LoadBalancerGroup(uuid, Some(row)),
            _ => continue,
        };
        inputs.push(Input::Nb(change));
    }
    Ok(inputs)
}

/// Pods of each node, and of each namespace.
const ON_NODE: u32 = 100;
const ROUNDS: usize = 5;
