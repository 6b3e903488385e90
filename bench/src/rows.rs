//! Rows that a measurement writes by hand, and the machine on one of their ports.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::process::Command;
use weft_fabric::fabric::Fabric;
use weft_fabric::pod::{Pod, PodSpec};

use crate::running::{DIRECTORY, PATIENCE};

/// Sends a ping every millisecond until one is answered.
pub(crate) async fn await_reply(client: &Pod, address: IpAddr) -> Result<()> {
    let mut ticks = tokio::time::interval(Duration::from_millis(1));
    let mut pings = FuturesUnordered::new();
    let reply = async {
        loop {
            tokio::select! {
                _ = ticks.tick() => pings.push(client.ping(address)),
                Some(Some(_)) = pings.next() => break,
            }
        }
    };
    let reply = tokio::time::timeout(PATIENCE, reply).await;
    reply.with_context(|| format!("{address} does not reply"))
}

/// Attaches an interface for the port `vm`.
pub(crate) async fn launch(fabric: &Fabric, node: &str) -> Result<Pod> {
    let spec = PodSpec {
        name: "vm".to_owned(),
        port: "vm".to_owned(),
        uid: "vm".to_owned(),
        container_ports: Vec::new(),
    };
    Pod::start(fabric.node(node).context("no such node")?, spec, PATIENCE).await
}

/// Runs `ovn-nbctl`, and waits for all nodes. A `+` stands for a space within a word.
pub(crate) async fn nbctl(words: &str) -> Result<()> {
    let status = Command::new("ovn-nbctl")
        .arg(format!("--db=unix:{DIRECTORY}/nb.sock"))
        .args(["--wait=hv", "--timeout=60"])
        .args(words.split_whitespace().map(|word| word.replace('+', " ")))
        .status()
        .await
        .context("ovn-nbctl")?;
    ensure!(status.success(), "ovn-nbctl {words}: {status}");
    Ok(())
}
