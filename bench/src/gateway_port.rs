//! The time for which a machine cannot reach a physical network after the holder of its router has
//! died, at the default interval.
//!
//! The clock runs from the cut until the first reply to a ping. The machine is on n3, and the
//! candidates are n1 and n2. Must run in a sandbox.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, bail};
use weft_fabric::fabric::{Fabric, FabricConfig, SEGMENT_INTERFACE};
use weft_fabric::internal::{await_watches, set_silent};
use weft_fabric::node::Datapath;

use crate::report::Report;
use crate::rows::{await_reply, launch, nbctl};
use crate::running::Running;

/// Cuts the preferred candidate off both networks, again and again.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let fabric = Arc::new(Fabric::start(&FabricConfig::default(), |_| {}).await?);
    let datapath = fabric.datapath();
    report.title(&format!(
        "{ROUNDS} failovers of a gateway port ({datapath:?} datapath)"
    ))?;
    fabric.add_segment("seg", &["n1", "n2", "n3"]).await?;
    let [holder, standby, other] = fabric.nodes() else {
        bail!("three nodes are needed");
    };
    let kind = match datapath {
        Datapath::Kernel => "system",
        Datapath::Userspace => "netdev",
    };
    let bridge = format!(
        "add-br br-ex -- set Bridge br-ex datapath_type={kind} -- add-port br-ex {SEGMENT_INTERFACE} \
         -- set Open_vSwitch . external_ids:ovn-bridge-mappings=physnet1:br-ex"
    );
    for node in [holder, standby] {
        node.vsctl(&Vec::from_iter(bridge.split(' '))).await?;
    }
    let address = format!("{HOST}/24");
    let words = ["address", "add", &address, "dev", SEGMENT_INTERFACE];
    other.run("ip", &words).await?;
    let running = Running::start(weft, &fabric, MANIFESTS, &[], None)?;
    running.pods(1).await?;
    nbctl(ROWS).await?;
    let machine = launch(&fabric, other.name()).await?;
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        await_watches(&fabric).await?;
        await_reply(&machine, HOST.into()).await?;
        let cut = Instant::now();
        set_silent(&fabric, holder.name(), true)?;
        let drop_all = ["add-flow", "br-ex", "priority=9,actions=drop"];
        holder.run("ovs-ofctl", &drop_all).await?;
        await_reply(&machine, HOST.into()).await?;
        times.push(cut.elapsed());
        let restore = ["--strict", "del-flows", "br-ex", "priority=9"];
        holder.run("ovs-ofctl", &restore).await?;
        set_silent(&fabric, holder.name(), false)?;
    }
    report.worst("silence", times)?;
    machine.stop().await?;
    running.stop().await;
    Ok(())
}

/// The start of this pod shows that the database is there.
const MANIFESTS: &str = "\
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Pod, metadata: {namespace: shop, name: first}}
";
/// The host on the physical network.
const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 50);
const ROWS: &str = "ls-add lan -- ls-add public -- lr-add gw
    -- lrp-add gw to-lan 0a:00:00:00:82:01 10.82.0.1/24
    -- lsp-add lan lan-up -- lsp-set-type lan-up router -- lsp-set-addresses lan-up router
    -- lsp-set-options lan-up router-port=to-lan
    -- lsp-add lan vm -- lsp-set-addresses vm fa:16:3e:00:00:09+10.82.0.9
    -- lrp-add gw to-public 0a:00:00:00:82:02 192.0.2.1/24
    -- lsp-add public up -- lsp-set-type up router -- lsp-set-addresses up router
    -- lsp-set-options up router-port=to-public
    -- lsp-add public ln -- lsp-set-type ln localnet -- lsp-set-addresses ln unknown
    -- lsp-set-options ln network_name=physnet1
    -- lr-nat-add gw snat 192.0.2.1 10.82.0.0/24
    -- lrp-set-gateway-chassis to-public n1 20 -- lrp-set-gateway-chassis to-public n2 10";
const ROUNDS: usize = 20;
