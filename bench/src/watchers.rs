//! The cost of one gateway that holds 1,000 egress addresses, while all other nodes watch it.
//!
//! Every node has a real switch, and a pod with an egress address of its own. Must run in a
//! sandbox.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::{await_alive, set_up_host, watches};
use weft_fabric::node::Node;
use weft_fabric::switch::{flows, tunnel_counters};

use crate::process;
use crate::report::Report;
use crate::running::{Running, write_manifests};

/// Measures the gateway's switch before and after the addresses are added.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let config = FabricConfig {
        nodes: NODES,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    let (gateway, watchers) = fabric.nodes().split_first().context("no node")?;
    report.title(&format!(
        "A gateway with {ADDRESSES} egress addresses and {} watchers ({:?} datapath)",
        watchers.len(),
        fabric.datapath()
    ))?;
    let manifests = GATEWAY.to_owned() + &String::from_iter((2..=NODES).map(pod));
    let running = Running::start(weft, &fabric, &manifests, &["--hosts"], None)?;
    running.pods(watchers.len()).await?;
    set_up_host(gateway, NETWORK).await?;
    for node in watchers {
        set_up_host(node, NETWORK).await?;
    }
    report.line("without addresses", load(gateway).await?)?;

    write_manifests("egress", &String::from_iter((1..=ADDRESSES).map(egress_ip)))?;
    for node in watchers {
        await_alive(node, 1).await?;
    }
    let before = state_changes(watchers).await?;
    report.line("with them", load(gateway).await?)?;
    let alarms = state_changes(watchers).await?.saturating_sub(before);
    report.line("changes of a watch's verdict meanwhile", alarms)?;
    running.stop().await;
    Ok(())
}

/// Describes the work of a switch during [`PERIOD`].
async fn load(node: &Node) -> Result<String> {
    let socket = tokio::net::UnixStream::connect(node.openflow()).await?;
    let pid = socket
        .peer_cred()?
        .pid()
        .context("no process")?
        .try_into()?;
    drop(socket);
    let (packets, cpu) = (tunnel_counters(node).await?, process::cpu(pid)?);
    let begin = Instant::now();
    tokio::time::sleep(PERIOD).await;
    let cpu = process::cpu(pid)?.saturating_sub(cpu);
    let packets = tunnel_counters(node).await?.since(packets).rx_packets;
    let seconds = begin.elapsed().as_secs_f64();
    Ok(format!(
        "{} flows, {:.0} packets a second from tunnels, {:.3} cores",
        flows(node).await?.len(),
        packets as f64 / seconds,
        cpu.as_secs_f64() / seconds
    ))
}

/// Returns how often the watches of these nodes have come up or gone down.
async fn state_changes(nodes: &[Arc<Node>]) -> Result<u64> {
    let mut sum = 0;
    for node in nodes {
        for status in watches(node, "bfd_status").await? {
            let count = status
                .split(' ')
                .find_map(|it| it.strip_prefix("flap_count="));
            sum += count.with_context(|| status.clone())?.parse::<u64>()?;
        }
    }
    Ok(sum)
}

fn pod(number: u8) -> String {
    format!(
        "---
apiVersion: v1
kind: Pod
metadata: {{name: p{number}, labels: {{source: a{number}}}}}
spec: {{nodeName: n{number}, containers: [{{name: main, image: none}}]}}
"
    )
}

fn egress_ip(number: u32) -> String {
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 0).to_bits() + number);
    format!(
        "---
apiVersion: k8s.ovn.org/v1
kind: EgressIP
metadata: {{name: a{number}}}
spec: {{egressIPs: [{address}], namespaceSelector: {{}}, podSelector: {{matchLabels: {{source: a{number}}}}}}}
"
    )
}

const GATEWAY: &str = "apiVersion: v1
kind: Node
metadata: {name: n1, labels: {k8s.ovn.org/egress-assignable: ''}}
";
const NETWORK: &str = "198.18.0.0/22";
const ADDRESSES: u32 = 1_000;
/// The most that a fabric has.
const NODES: u8 = 200;
const PERIOD: Duration = Duration::from_secs(20);
