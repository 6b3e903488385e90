//! Connections per second with and without the record of connections: in steady traffic, and beside
//! a pod that sweeps the ports of another one. Must run in a sandbox.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::net::TcpSocket;
use weft_compiler::internal::Pattern;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::pod::Pod;
use weft_fabric::probe::Family;
use weft_ovsdb::{Connection, Operation, Row};
use weft_schema::Table as _;
use weft_schema::internal::RECORD;
use weft_schema::nb::NbGlobal;

use crate::connections::{await_answer, connections};
use crate::report::{Report, median};
use crate::running::{PATIENCE, Running, northbound};

/// Measures each of the four combinations in this many turns, and reports the medians.
pub(crate) async fn measure(weft: &Path, turns: u32, report: &mut Report) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    report.title(&format!(
        "Answered TCP connections with and without the record, between pods on two nodes ({:?} datapath)",
        fabric.datapath()
    ))?;
    // With this option northd creates the row of `NB_Global`.
    let running = Running::start(weft, &fabric, MANIFESTS, &["--encryption=none"], None)?;
    let pods = running.pods(4).await?;
    let pod = |name| pods.iter().find(|pod| pod.name() == name).context(name);
    let address = |name| pod(name)?.address(Family::Ipv4).context("an IPv4 address");
    let (client, sweeper) = (pod("bench/client")?, pod("bench/sweeper")?);
    let (server, swept) = (
        SocketAddr::new(address("bench/server")?, 80),
        address("bench/swept")?,
    );
    await_answer(client, server).await?;
    let nb = northbound()?;
    // Without and with the record: the rates in steady traffic, and those beside a sweep.
    let mut rates: [[Vec<f64>; 2]; 2] = Default::default();
    let mut sweeps = Vec::new();
    for _ in 0..turns {
        for (is_on, [steady, beside]) in [false, true].into_iter().zip(&mut rates) {
            switch(&nb, &fabric, is_on).await?;
            // The pair gets its entry meanwhile.
            connections(client, server).await;
            steady.push(connections(client, server).await);
            // Each turn starts without entries, so it includes the time until the sweep is folded.
            let (began, mut ports) = (Instant::now(), 0);
            beside.push(tokio::select! {
                rate = connections(client, server) => rate,
                ended = sweep(sweeper, swept, &mut ports) => return ended,
            });
            sweeps.push(f64::from(ports) / began.elapsed().as_secs_f64());
        }
    }
    let [without, with] = rates.map(|rates| rates.map(median));
    for ((name, without), with) in ["steady", "beside a sweep"].iter().zip(without).zip(with) {
        let share = with / without * 100.0;
        report.line(
            &format!("{name}, without"),
            format_args!("{without:.0} a second"),
        )?;
        report.line(
            &format!("{name}, with"),
            format_args!("{with:.0} a second, {share:.1} %"),
        )?;
    }
    report.line(
        "the sweep",
        format_args!("{:.0} ports a second", median(sweeps)),
    )?;
    running.stop().await;
    Ok(())
}

/// Switches the record on or off, and waits until all nodes have followed.
async fn switch(nb: &Connection, fabric: &Fabric, is_on: bool) -> Result<()> {
    let word = if is_on { "on" } else { "off" };
    let options = BTreeMap::from([(RECORD.to_owned(), word.to_owned())]);
    let wanted = NbGlobal {
        options,
        ..NbGlobal::default()
    };
    let mut row = Row::default();
    for change in wanted.changes_from(&NbGlobal::default()) {
        row.set(change.column, change.new);
    }
    let update = Operation::Update {
        table: NbGlobal::NAME.into(),
        conditions: Vec::new(),
        row,
    };
    nb.transact(vec![update]).await?;
    let (deadline, table) = (
        Instant::now() + PATIENCE,
        format!("table={}", Pattern::TABLE),
    );
    for node in fabric.nodes() {
        while node
            .ofctl(&["dump-flows", "%", &table])
            .await?
            .contains("actions=")
            != is_on
        {
            ensure!(
                Instant::now() < deadline,
                "{} does not follow the setting",
                node.name()
            );
        }
    }
    Ok(())
}

/// Sends a SYN to one port after the other, at most 500 a second. Ends only with an error.
async fn sweep(from: &Pod, to: IpAddr, sent: &mut u32) -> Result<()> {
    let mut ticks = tokio::time::interval(Duration::from_millis(2));
    for port in (1_000..=u16::MAX).cycle() {
        ticks.tick().await;
        let socket = from.netns().run(TcpSocket::new_v4)??;
        let connect = socket.connect(SocketAddr::new(to, port));
        let _not_awaited = tokio::time::timeout(Duration::ZERO, connect).await;
        *sent += 1;
    }
    Ok(())
}

const MANIFESTS: &str = "\
kind: Namespace
metadata: {name: bench}
---
kind: Pod
metadata: {name: client, namespace: bench, labels: {app: client}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: sweeper, namespace: bench, labels: {app: sweeper}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: server, namespace: bench}
spec: {nodeName: n2, containers: []}
---
kind: Pod
metadata: {name: swept, namespace: bench}
spec: {nodeName: n2, containers: []}
";
