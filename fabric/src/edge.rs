//! A client on the nodes' own network, which reaches addresses that nodes announce there.
//!
//! ```text
//! client 172.30.0.210 ── underlay ── n1, n2, …: one of them answers ARP for 172.30.0.224
//! ```
//!
//! Must not: give the client a route or a neighbour entry for such an address.

use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use ipnet::IpNet;
use tokio::net::TcpSocket;
use weft_cni::internal::set_up_host_for;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_schema::internal::settings::Encapsulation;

use crate::fabric::Fabric;
use crate::host::Networks;
use crate::node::{Node, UPLINK};
use crate::patience::{poll, scaled};

/// Networks of load balancers within the subnets of the underlay.
pub const POOLS: &str = "172.30.0.224/28,fd30::e0/124";

/// Connects the host of a node as `weft-cni setup --external-cidr=POOLS` does.
///
/// # Errors
/// The step that failed.
pub async fn set_up_host(node: &Node, pools: &str) -> Result<()> {
    set_up_host_in(node, pools, Encapsulation::Geneve).await
}

/// Like [`set_up_host`], with the option `--encapsulation`.
///
/// # Errors
/// The step that failed.
pub async fn set_up_host_in(node: &Node, pools: &str, kind: Encapsulation) -> Result<()> {
    let pools: Vec<IpNet> = pools.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let mut networks = Networks::default();
    networks.services.extend(&pools);
    let what = node.host_setup(&networks, scaled(PATIENCE));
    let tunnel = node.encapsulation();
    let made =
        (node.netns()).run_async(async move || set_up_host_for(&what, tunnel, pools, kind).await);
    let made = made.await?.map(drop);
    made.with_context(|| format!("node {}: host side", node.name()))
}

/// Makes the underlay drop all frames from and to a node, or carry them again. The node's link
/// stays up, so nothing tells the node or the others.
///
/// # Errors
/// If there is no such node.
pub fn set_silent(fabric: &Fabric, node: &str, is_silent: bool) -> Result<()> {
    let (disabled, forwarding) = ("0", "3");
    fabric.set_bridge_port(node, "state", if is_silent { disabled } else { forwarding })
}

/// Returns a column of all interfaces with which a node watches others, such as `bfd_status`.
///
/// # Errors
/// If the node's database does not answer.
pub async fn watches(node: &Node, column: &str) -> Result<Vec<String>> {
    let column = format!("--columns={column}");
    let words = ["--bare", &column, "find", "Interface", "bfd:enable=true"];
    let text = node.vsctl(&words).await?;
    let lines = text.lines().filter(|line| !line.is_empty());
    Ok(lines.map(str::to_owned).collect())
}

/// Waits until a node watches exactly this many others that it sees as alive.
///
/// # Errors
/// If that takes too long.
pub async fn await_alive(node: &Node, count: usize) -> Result<()> {
    poll(|| async {
        let all = watches(node, "bfd_status").await?;
        let alive = all.iter().filter(|it| it.contains("forwarding=true"));
        let name = node.name();
        Ok((alive.count() != count).then(|| format!("{name} should see {count} nodes: {all:#?}")))
    })
    .await
}

/// Waits until there are watches, and all of them are up at their interval.
///
/// # Errors
/// If that takes too long.
pub async fn await_watches(fabric: &Fabric) -> Result<()> {
    poll(|| async {
        let mut all = Vec::new();
        for node in fabric.nodes() {
            all.extend(watches(node, "name,bfd_status").await?);
        }
        let count = |text| all.iter().filter(|it| it.contains(text)).count();
        // Until a packet that says "up" has returned, a session expects only one a second.
        let settled = ["forwarding=true", "remote_state=up"].map(count);
        let is_done = !all.is_empty() && settled == [count("patch-watch"); 2];
        Ok((!is_done).then(|| format!("the nodes do not see each other: {all:#?}")))
    })
    .await
}

/// Adds this many flows to a table that weft does not use, in bundles of at most `each` flows.
///
/// # Errors
/// If the switch refuses them.
pub async fn write_flows(node: &Node, count: u32, each: u32) -> Result<()> {
    let flow = |number| format!("add table=200,reg0={number},actions=output:1\n");
    let file = node.directory().join("flows");
    for first in (0..count).step_by(each.try_into()?) {
        let numbers = first..count.min(first.saturating_add(each));
        std::fs::write(&file, String::from_iter(numbers.map(flow)))?;
        // In a guest, `ovs-ofctl` needs up to a millisecond for each flow.
        let limit = Duration::from_secs(10) + Duration::from_millis(each.into());
        let arguments = ["--bundle", "add-flows", "%", &file.to_string_lossy()];
        node.ofctl_within(limit, &arguments).await?;
    }
    Ok(())
}

/// Removes the flows of [`write_flows`].
///
/// # Errors
/// If the switch does not answer.
pub async fn remove_flows(node: &Node) -> Result<()> {
    node.ofctl(&["del-flows", "%", "table=200"]).await.map(drop)
}

/// See the [module](self).
#[derive(Debug)]
pub struct Client {
    /// Its network namespace.
    pub netns: Netns,
}

impl Client {
    /// Last byte of its addresses on the underlay.
    pub const NUMBER: u8 = 210;

    /// Adds the client to the underlay. It never doubts a neighbour entry by itself, so only an
    /// announcement moves it to another node.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub async fn start(fabric: &Fabric) -> Result<Client> {
        let netns = fabric.add_host("client", Client::NUMBER).await?;
        netns.run(|| {
            for family in ["ipv4", "ipv6"] {
                let folder = format!("/proc/sys/net/{family}/neigh/{UPLINK}");
                std::fs::write(format!("{folder}/base_reachable_time_ms"), "3600000")?;
                std::fs::write(format!("{folder}/delay_first_probe_time"), "3600")?;
            }
            // The nodes' userspace datapath computes no checksums.
            anyhow::Ok(disable_transmit_checksums(UPLINK)?)
        })??;
        Ok(Client { netns })
    }

    /// Returns the node to which the client sends packets for an address.
    ///
    /// # Errors
    /// If it has no neighbour entry with the MAC of a node.
    pub fn holder(&self, fabric: &Fabric, address: IpAddr) -> Result<Arc<Node>> {
        let entry = self.neighbours(&["show", &address.to_string()])?;
        let mut nodes = fabric.nodes().iter();
        let found = nodes.find(|node| entry.contains(&node.underlay_mac().to_string()));
        found
            .cloned()
            .with_context(|| format!("no node has {address}: {entry}"))
    }

    /// Removes all neighbour entries, as if they had expired.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn forget_neighbours(&self) -> Result<()> {
        self.neighbours(&["flush", "all"]).map(drop)
    }

    /// Begins a TCP connection every 10 ms, or less often on a slow machine. Returns the time until
    /// the first one is established.
    ///
    /// # Errors
    /// If none is established in time.
    pub async fn await_connection(&self, target: SocketAddr) -> Result<Duration> {
        let (begin, mut attempts) = (Instant::now(), FuturesUnordered::new());
        let mut ticks = tokio::time::interval(scaled(Duration::from_millis(10)));
        while begin.elapsed() < scaled(PATIENCE) {
            tokio::select! {
                Some(is_established) = attempts.next() => if is_established {
                    return Ok(begin.elapsed());
                },
                _ = ticks.tick() => {
                    let socket = self.netns.run(|| match target {
                        SocketAddr::V4(_) => TcpSocket::new_v4(),
                        SocketAddr::V6(_) => TcpSocket::new_v6(),
                    })??;
                    // The kernel would repeat the first packet after a second.
                    let attempt = tokio::time::timeout(Duration::from_millis(900), socket.connect(target));
                    attempts.push(async { matches!(attempt.await, Ok(Ok(_))) });
                }
            }
        }
        bail!("the client does not reach {target}")
    }

    fn neighbours(&self, words: &[&str]) -> Result<String> {
        let run = || Command::new("ip").arg("neighbour").args(words).output();
        let output = self.netns.run(run)??;
        ensure!(
            output.status.success(),
            "ip neighbour {words:?}: {output:?}"
        );
        Ok(String::from_utf8(output.stdout)?)
    }
}

const PATIENCE: Duration = Duration::from_secs(30);
