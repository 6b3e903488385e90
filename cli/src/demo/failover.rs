//! `--failover`: a client on the nodes' network keeps reaching a Service, although the node that
//! announces its address is cut off.
//!
//! The *holder* is the node that announces the address. *Watches* are the ports by which nodes see
//! that another is alive (`docs/design/edge.md`).
//!
//! Must not: tell the client or the other nodes about the cut.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use ipnet::IpNet;
use weft_fabric::fabric::Fabric;
use weft_fabric::internal::{Client, POOLS, await_watches, set_silent, set_up_host};

use super::process::WeftRun;
use super::progress::Progress;
use super::report::Failover;
use super::services;
use crate::arguments::Demo;

/// Returns the further options of `weft run`.
pub(super) fn options(demo: &Demo) -> Vec<String> {
    let pool = format!("--load-balancer-pool={POOLS}");
    let interval = demo
        .watch_interval
        .map(|ms| format!("--watch-interval={ms}"));
    let all = ["--hosts".to_owned(), pool].into_iter().chain(interval);
    all.filter(|_| demo.failover).collect()
}

/// Cuts the holder of the first address off, waits for the next one, and restores the network.
pub(super) async fn show(fabric: &Fabric, weft: &WeftRun, progress: Progress) -> Result<Failover> {
    ensure!(
        fabric.nodes().len() > 1,
        "--failover needs a second node; raise --nodes"
    );
    let (service, address) = first_balancer(weft).await?;
    progress.heading("an address that survives its node");
    try_join_all(fabric.nodes().iter().map(|node| set_up_host(node, POOLS))).await?;
    let client = Client::start(fabric).await?;
    weft.settle().await?;
    await_watches(fabric).await?;
    client.await_connection(address).await?;
    let before = client.holder(fabric, address.ip())?.name().to_owned();
    progress.line(format_args!(
        "  a client on the nodes' network reaches {service} at {address} through {before}"
    ));

    set_silent(fabric, &before, true)?;
    progress.line(format_args!("  the network drops all packets of {before}"));
    let took = client.await_connection(address).await;
    let took = took.with_context(|| format!("{service} may have no endpoint on another node"))?;
    let after = client.holder(fabric, address.ip())?.name().to_owned();
    let took_ms = took.as_millis();
    progress.line(format_args!(
        "  after {took_ms} ms the client reaches it through {after}"
    ));

    set_silent(fabric, &before, false)?;
    await_watches(fabric).await?;
    Ok(Failover {
        service,
        address,
        before,
        after,
        took_ms,
    })
}

/// Returns the first Service with a TCP port at an address of the pools.
async fn first_balancer(weft: &WeftRun) -> Result<(String, SocketAddr)> {
    let pools: Vec<IpNet> = POOLS.split(',').flat_map(str::parse).collect();
    let is_in_pool = |vip: &SocketAddr| pools.iter().any(|pool| pool.contains(&vip.ip()));
    let mut all = services::addresses(weft.northbound()).await?.into_iter();
    let first = all.find_map(|((service, protocol, _), vips)| {
        let vip = vips.into_iter().find(is_in_pool)?;
        (protocol == "tcp").then_some((service, vip))
    });
    first.context("--failover needs a Service of type LoadBalancer with a TCP port; try --manifests examples/edge")
}
