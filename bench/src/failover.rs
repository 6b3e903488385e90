//! The time for which a client cannot reach an address after its holder has fallen silent, at the
//! default interval, while the remaining switches take 100,000 flows.
//!
//! The clock runs from the cut until a new TCP connection is established. Must run in a sandbox.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::{
    Client, POOLS, await_watches, remove_flows, set_silent, set_up_host, write_flows,
};

use crate::report::Report;
use crate::running::Running;

/// Measures failovers among three nodes.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let fabric = Arc::new(Fabric::start(&FabricConfig::default(), |_| {}).await?);
    report.title(&format!(
        "Failovers of a LoadBalancer address, {ROUNDS} each ({:?} datapath)",
        fabric.datapath()
    ))?;
    let options = ["--hosts", &format!("--load-balancer-pool={POOLS}")];
    let running = Running::start(weft, &fabric, MANIFESTS, &options, None)?;
    running.pods(3).await?;
    try_join_all(fabric.nodes().iter().map(|node| set_up_host(node, POOLS))).await?;
    let client = Client::start(&fabric).await?;
    let loads = [
        ("idle switches", (0, 1)),
        ("100,000 flows, 1,000 in a bundle", (100_000, 1_000)),
        ("100,000 flows in one bundle", (100_000, 100_000)),
    ];
    for (name, flows) in loads {
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            times.push(fail_over(&fabric, &client, flows).await?);
        }
        report.worst(name, times)?;
    }
    running.stop().await;
    Ok(())
}

/// Cuts the holder off while the other nodes take this many flows in bundles of this size, and
/// connects it again.
async fn fail_over(
    fabric: &Fabric,
    client: &Client,
    (flows, each): (u32, u32),
) -> Result<Duration> {
    let target: SocketAddr = TARGET.parse()?;
    await_watches(fabric).await?;
    client.forget_neighbours()?;
    client.await_connection(target).await?;
    let holder = client.holder(fabric, target.ip())?;
    let others = fabric
        .nodes()
        .iter()
        .filter(|it| it.name() != holder.name());
    let writing = try_join_all(others.map(|node| write_flows(node, flows, each)));
    let outage = async {
        set_silent(fabric, holder.name(), true)?;
        client.await_connection(target).await
    };
    let (_, took) = tokio::try_join!(biased; writing, outage)?;
    set_silent(fabric, holder.name(), false)?;
    try_join_all(fabric.nodes().iter().map(|node| remove_flows(node))).await?;
    Ok(took)
}

const MANIFESTS: &str = include_str!("../../examples/edge/shop.yaml");
/// The address that the Service of these manifests asks for.
const TARGET: &str = "172.30.0.225:80";
const ROUNDS: usize = 20;
