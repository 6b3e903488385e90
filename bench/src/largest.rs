//! A real switch with the flows of a node of the largest cluster, beside one of a small cluster.
//!
//! Two nodes are real. The others never answer, so weft assumes that they have their pods. Each of
//! them has one, because a node's flows do not depend on the further pods of other nodes. weft ends
//! before connections are counted, since it would keep dialling. Must run in a sandbox.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::Node;
use weft_fabric::switch::{flows, groups};

use crate::connections::{await_answer, connections};
use crate::process;
use crate::report::{Report, median};
use crate::running::{PATIENCE, Running};

/// Measures the switch of the first node in both clusters.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    for (nodes, services) in [(10, 20), (5_000, 10_000)] {
        report.title(&format!(
            "A switch with {OWN_PODS} pods among {nodes} nodes and {services} Services ({:?} datapath)",
            fabric.datapath()
        ))?;
        measure_among(weft, &fabric, (nodes, services), report).await?;
    }
    Ok(())
}

async fn measure_among(
    weft: &Path,
    fabric: &Arc<Fabric>,
    (nodes, services): (u32, u32),
    report: &mut Report,
) -> Result<()> {
    let absent = 3..=nodes;
    let file = fabric.nodes_yaml() + &String::from_iter(absent.clone().map(absent_node));
    let mut manifests = SERVER.to_owned();
    manifests.extend((0..OWN_PODS).map(|it| pod(&format!("own{it}"), "own", 1)));
    let apps = (nodes / ENDPOINTS).max(1);
    manifests.extend(absent.map(|it| pod(&format!("p{it}"), &format!("a{}", it % apps), it)));
    manifests.extend((1..services).map(|it| service(it, it % apps)));
    let options = ["--hosts", "--cluster-cidr=10.128.0.0/10"];
    let mut running = Running::with_nodes(weft, fabric, &file, &manifests, &options, None)?;
    let pods = running.pods(usize::try_from(OWN_PODS + 1)?).await?;
    let client = pods.iter().find(|it| it.name() == "default/own0");
    let (client, target) = (client.context("no client")?, SERVICE.parse()?);
    await_answer(client, target).await?;

    let node = fabric.nodes().first().context("no node")?;
    let counts = [flows(node).await?.len(), groups(node).await?.len()];
    ensure!(counts[1] >= usize::try_from(services)?, "{counts:?}");
    report.line("flows and groups", format_args!("{counts:?}"))?;
    let (elapsed, cpu, pid) = refill(node, counts[0]).await?;
    fabric.restore_underlay(node).await?;
    let [elapsed, cpu] = [elapsed, cpu].map(|it| it.as_secs_f64());
    report.line(
        "from the switch's start to its flows",
        format_args!("{elapsed:.2} s, {cpu:.2} s of its processor time"),
    )?;
    await_answer(client, target).await?;
    running.end_weft().await?;

    let mut rates = Vec::new();
    for _ in 0..TURNS {
        rates.push(connections(client, target).await);
    }
    report.line(
        "connections through a Service",
        format_args!("{:.0} a second", median(rates)),
    )?;
    let (resident, _) = process::memory_kib(pid)?;
    report.line("resident memory", format_args!("{} MiB", resident / 1024))?;
    running.stop().await;
    Ok(())
}

/// Restarts a switch. Returns the time until it has this many flows again, its processor time, and
/// its process.
async fn refill(node: &Node, flows: usize) -> Result<(Duration, Duration, u32)> {
    node.stop_vswitchd().await?;
    let began = Instant::now();
    node.start_vswitchd().await?;
    let mut ticks = tokio::time::interval(POLL);
    loop {
        let text = node.ofctl(&["dump-aggregate", "%"]).await?;
        if weft_fabric::internal::flow_count(&text)? >= flows {
            let (elapsed, pid) = (began.elapsed(), process::behind(&node.openflow()).await?);
            return Ok((elapsed, process::cpu(pid)?, pid));
        }
        ensure!(
            began.elapsed() < PATIENCE,
            "the switch is not filled: {text}"
        );
        ticks.tick().await;
    }
}

/// Returns the entry of the nodes file for a node without a switch.
fn absent_node(number: u32) -> String {
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(198, 19, 0, 0).to_bits() + number);
    format!("- {{name: n{number}, ovsdb: 'unix:/run/none-{number}', encapIp: {address}}}\n")
}

fn pod(name: &str, app: &str, node: u32) -> String {
    format!(
        "---
kind: Pod
metadata: {{name: {name}, labels: {{app: {app}}}}}
spec: {{nodeName: n{node}, containers: []}}
"
    )
}

fn service(number: u32, app: u32) -> String {
    format!(
        "---
kind: Service
metadata: {{name: s{number}}}
spec: {{selector: {{app: a{app}}}, ports: [{{port: 80, targetPort: 8080}}]}}
"
    )
}

const SERVER: &str = "\
kind: Pod
metadata: {name: server, labels: {app: server}}
spec: {nodeName: n2, containers: []}
---
kind: Service
metadata: {name: server}
spec: {clusterIP: 10.96.0.80, selector: {app: server}, ports: [{port: 80}]}
---
kind: NetworkPolicy
metadata: {name: own}
spec:
  podSelector: {matchLabels: {app: own}}
  ingress: [{from: [{podSelector: {matchLabels: {app: a0}}}], ports: [{port: 80}]}]
";
const SERVICE: &str = "10.96.0.80:80";
/// A node's share of 150,000 pods among 5,000 nodes.
const OWN_PODS: u32 = 30;
/// Pods behind each Service.
const ENDPOINTS: u32 = 5;
const TURNS: usize = 5;
const POLL: Duration = Duration::from_millis(50);
