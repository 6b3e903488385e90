//! The time for which a machine is silent after a live migration.
//!
//! The clock runs from the pause on the source until the first reply to a ping on the target. The
//! client is on a third node, behind a router, and pings every millisecond. Must run in a sandbox.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result};
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::Guest;

use crate::report::Report;
use crate::rows::{await_reply, launch, nbctl};
use crate::running::Running;

/// Moves a machine back and forth between two nodes.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let fabric = Arc::new(Fabric::start(&FabricConfig::default(), |_| {}).await?);
    let datapath = fabric.datapath();
    report.title(&format!("{ROUNDS} live migrations ({datapath:?} datapath)"))?;
    let running = Running::start(weft, &fabric, MANIFESTS, &[], None)?;
    let client = running.pods(1).await?.remove(0);
    nbctl(ROWS).await?;
    let mut source = Arc::new(launch(&fabric, "n1").await?);
    let guest = Guest::boot(Arc::clone(&source))?;
    let address = guest.pod().addresses().pop().context("no address")?;
    let mut times = Vec::new();
    for [from, to] in [["n1", "n2"], ["n2", "n1"]]
        .into_iter()
        .cycle()
        .take(ROUNDS)
    {
        let request = "lsp-set-options vm activation-strategy=rarp requested-chassis";
        nbctl(&format!("{request}={from},{to}")).await?;
        let target = Arc::new(launch(&fabric, to).await?);
        guest.prepare(&target)?;
        nbctl("sync").await?;
        await_reply(&client, address).await?;
        let paused = Instant::now();
        guest.migrate(from, to)?;
        tokio::try_join!(guest.announce(to), await_reply(&client, address))?;
        times.push(paused.elapsed());
        std::mem::replace(&mut source, target).stop().await?;
        nbctl(&format!("{request}={to}")).await?;
    }
    report.worst("silence", times)?;
    source.stop().await?;
    running.stop().await;
    Ok(())
}

const MANIFESTS: &str = "\
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: client}, spec: {nodeName: n3}}
";
/// A switch for the machine on the cluster's router, with an ACL that tracks its connections.
const ROWS: &str = r#"ls-add lan
    -- lrp-add cluster to-lan 0a:00:00:00:82:01 10.82.0.1/24
    -- lsp-add lan lan-up -- lsp-set-type lan-up router -- lsp-set-addresses lan-up router
    -- lsp-set-options lan-up router-port=to-lan
    -- lsp-add lan vm -- lsp-set-addresses vm fa:16:3e:00:00:09+10.82.0.9
    -- acl-add lan to-lport 1001 outport=="vm"&&icmp allow-related"#;
const ROUNDS: usize = 20;
