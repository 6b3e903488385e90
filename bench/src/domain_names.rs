//! What a rule with `domainNames` adds to a DNS answer, and to the first packet after it.
//!
//! Two pods on one node ask dnsmasq on another. Only one of them has the rule. In each round the
//! name has a new address, so the controller has to write a flow.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use weft_e2e::internal::{DNS_ADDRESSES, DNS_MANIFESTS, Dnsmasq, dns_query};
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, ask};
use weft_fabric::responder::Transport;

use crate::report::Report;
use crate::running::{PATIENCE, Running};

/// Measures the delays. Must run in a sandbox.
pub(crate) async fn measure(weft: &Path, rounds: u32, report: &mut Report) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    let datapath = fabric.datapath();
    report.title(&format!(
        "DNS answers with a new address, and the first connection to it ({datapath:?} datapath)"
    ))?;
    let running = Running::start(
        weft,
        &fabric,
        &format!("{MANIFESTS}{DNS_MANIFESTS}"),
        &[],
        None,
    )?;
    let pods = running.pods(4).await?;
    let pod = |name| {
        let found = pods.iter().find(|pod| pod.name() == name);
        found.cloned().with_context(|| format!("no pod {name}"))
    };
    let clients = [
        ("without a rule", pod("bench/plain")?),
        ("with the rule", pod("bench/named")?),
    ];
    let server = pod("bench/server")?
        .address(Family::Ipv4)
        .context("an IPv4 address")?;
    let options = [
        "--synth-domain=new.example,198.18.0.0/15".to_owned(),
        format!("--host-record=server.new.example,{server},0"),
    ];
    let _dnsmasq = Dnsmasq::start(&*pod("kube-system/dns")?, &options)?;
    let deadline = Instant::now() + PATIENCE;
    for (_, client) in &clients {
        while let Err(error) = connection(client, (server, 80).into()).await {
            ensure!(Instant::now() < deadline, error);
        }
    }

    let mut times = [Vec::new(), Vec::new()];
    // Slowly enough for the controller to write each address at once.
    let mut ticks = tokio::time::interval(Duration::from_millis(500));
    for round in 0..rounds {
        ticks.tick().await;
        let address = Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 1).to_bits() + round);
        let name = format!("{}.new.example", address.to_string().replace('.', "-"));
        for ((_, client), times) in clients.iter().zip(&mut times) {
            times.push(answer(client, &name).await?);
        }
    }
    for ((name, _), times) in clients.iter().zip(&mut times) {
        report.times(&format!("answer, {name}"), std::mem::take(times))?;
    }
    // The server has only one address, so each round waits until that has expired.
    let mut ticks = tokio::time::interval(Duration::from_secs(7));
    ticks.reset();
    for _ in 0..rounds.div_ceil(20) {
        ticks.tick().await;
        for ((_, client), times) in clients.iter().zip(&mut times) {
            times.push(connection(client, (server, 80).into()).await?);
        }
    }
    for ((name, _), times) in clients.iter().zip(times) {
        report.times(&format!("first connection, {name}"), times)?;
    }
    running.stop().await;
    Ok(())
}

/// Measures the time from a query to its answer.
async fn answer(client: &Pod, name: &str) -> Result<Duration> {
    let socket = client
        .netns()
        .run(|| std::net::UdpSocket::bind("0.0.0.0:0"))??;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UdpSocket::from_std(socket)?;
    socket.connect(DNS_ADDRESSES[0]).await?;
    let (query, begin) = (dns_query(name, Family::Ipv4), Instant::now());
    socket.send(&query).await?;
    let length = tokio::time::timeout(Duration::from_secs(2), socket.recv(&mut [0; 512])).await;
    ensure!(
        length.context("no DNS answer")?? > query.len(),
        "{name} has no address"
    );
    Ok(begin.elapsed())
}

/// Resolves the server's name. Measures the time from that answer to the server's own.
async fn connection(client: &Pod, server: SocketAddr) -> Result<Duration> {
    answer(client, "server.new.example").await?;
    let begin = Instant::now();
    let answered = ask(client, server, Transport::Tcp).await;
    answered.with_context(|| format!("{} does not reach {server}", client.name()))?;
    Ok(begin.elapsed())
}

const MANIFESTS: &str = "\
kind: Pod
metadata: {name: plain, namespace: bench}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: named, namespace: bench, labels: {app: named}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: server, namespace: bench}
spec: {nodeName: n2, containers: []}
---
kind: Pod
metadata: {name: dns, namespace: kube-system, labels: {app: dns}}
spec: {nodeName: n2, containers: []}
---
kind: ClusterNetworkPolicy
metadata: {name: names}
spec:
  tier: Admin
  priority: 10
  subject: {pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: named}}}}
  egress:
  - action: Accept
    to:
    - pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: dns}}}
    - domainNames: ['*.new.example']
  - action: Deny
    to: [{networks: [0.0.0.0/0]}]
---
";
