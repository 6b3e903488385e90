//! Connections and datagrams per second between pods on two nodes: directly, through a Service and
//! through a policy.
//!
//! This sends real packets, which needs network namespaces. So the program starts itself again in a
//! sandbox, as `weft demo` does.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::task::JoinSet;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, ask};
use weft_fabric::responder::Transport;

use crate::report::{Report, median};
use crate::running::{PATIENCE, Running};

/// Measures the connections. Must run in a sandbox.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    report.title(&format!(
        "Answered TCP connections and UDP datagrams, {CLIENTS} at a time, between pods on two nodes ({:?} datapath)",
        fabric.datapath()
    ))?;
    let running = Running::start(weft, &fabric, MANIFESTS, &[], None)?;
    let pods = running.pods(4).await?;
    let pod = |name| {
        let found = pods.iter().find(|pod| pod.name() == name);
        found.cloned().with_context(|| format!("no pod {name}"))
    };
    // Two clients, so that the connection tracking entries of one path do not affect the other.
    let (straight, through) = (pod("bench/straight")?, pod("bench/through")?);
    let server = pod("bench/server")?;
    let address = server.address(Family::Ipv4).context("an IPv4 address")?;
    let direct = SocketAddr::new(address, 80);
    let service = SERVICE.parse()?;
    let guarded = pod("bench/guarded")?.address(Family::Ipv4);
    let guarded = SocketAddr::new(guarded.context("an IPv4 address")?, 80);
    let ways = [
        ("direct", &straight, direct),
        ("through a Service", &through, service),
        ("through a policy", &straight, guarded),
    ];
    for (_, client, target) in ways {
        await_answer(client, target).await?;
    }
    for transport in [Transport::Tcp, Transport::Udp] {
        // The paths take turns, so that other load on the machine affects all.
        let mut rates = ways.map(|_| Vec::new());
        for _ in 0..TURNS {
            for ((_, client, target), rates) in ways.iter().zip(&mut rates) {
                rates.push(match transport {
                    Transport::Tcp => connections(client, *target).await,
                    Transport::Udp => datagrams(client, *target).await?,
                });
            }
        }
        let rates = rates.map(median);
        for ((name, ..), rate) in ways.iter().zip(rates) {
            let share = rate / rates[0] * 100.0;
            report.line(
                &format!("{transport:?}, {name}"),
                format_args!("{rate:.0} a second, {share:.0} %"),
            )?;
        }
    }
    running.stop().await;
    Ok(())
}

/// Waits until a target answers a connection.
pub(crate) async fn await_answer(client: &Pod, target: SocketAddr) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while ask(client, target, Transport::Tcp).await.is_none() {
        if Instant::now() > deadline {
            bail!("{target} does not answer");
        }
    }
    Ok(())
}

/// Measures the answered connections per second.
pub(crate) async fn connections(client: &Arc<Pod>, target: SocketAddr) -> f64 {
    let begin = Instant::now();
    let mut asking = JoinSet::new();
    for _ in 0..CLIENTS {
        let client = Arc::clone(client);
        asking.spawn(async move {
            let mut answered = 0_u32;
            while begin.elapsed() < TURN {
                answered += u32::from(ask(&client, target, Transport::Tcp).await.is_some());
            }
            answered
        });
    }
    let answered: u32 = asking.join_all().await.into_iter().sum();
    f64::from(answered) / begin.elapsed().as_secs_f64()
}

/// Measures the answered datagrams per second of one connection.
async fn datagrams(client: &Pod, target: SocketAddr) -> Result<f64> {
    let socket = client
        .netns()
        .run(|| std::net::UdpSocket::bind("0.0.0.0:0"))??;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UdpSocket::from_std(socket)?;
    socket.connect(target).await?;
    let (begin, mut answered) = (Instant::now(), 0_u32);
    let exchange = async {
        for _ in 1..CLIENTS {
            socket.send(b"request").await?;
        }
        while begin.elapsed() < TURN {
            socket.send(b"request").await?;
            socket.recv(&mut [0; 64]).await?;
            answered += 1;
        }
        std::io::Result::Ok(())
    };
    let exchanged = tokio::time::timeout(PATIENCE, exchange).await;
    exchanged.with_context(|| format!("{target} does not answer"))??;
    Ok(f64::from(answered) / begin.elapsed().as_secs_f64())
}

const CLIENTS: usize = 8;
const TURNS: usize = 5;
const TURN: Duration = Duration::from_secs(2);
const SERVICE: &str = "10.96.0.80:80";
const MANIFESTS: &str = "\
apiVersion: v1
kind: Namespace
metadata: {name: bench}
---
apiVersion: v1
kind: Pod
metadata: {name: straight, namespace: bench}
spec: {nodeName: n1, containers: []}
---
apiVersion: v1
kind: Pod
metadata: {name: through, namespace: bench}
spec: {nodeName: n1, containers: []}
---
apiVersion: v1
kind: Pod
metadata: {name: server, namespace: bench, labels: {app: server}}
spec: {nodeName: n2, containers: []}
---
apiVersion: v1
kind: Service
metadata: {name: server, namespace: bench}
spec: {clusterIP: 10.96.0.80, selector: {app: server}, ports: [{name: tcp, port: 80}, {name: udp, port: 80, protocol: UDP}]}
---
apiVersion: v1
kind: Pod
metadata: {name: guarded, namespace: bench, labels: {app: guarded}}
spec: {nodeName: n2, containers: []}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: guarded, namespace: bench}
spec:
  podSelector: {matchLabels: {app: guarded}}
  ingress: [{from: [{podSelector: {}}], ports: [{port: 80}, {port: 80, protocol: UDP}]}]
";
