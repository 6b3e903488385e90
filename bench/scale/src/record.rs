//! The step `record`: the cost of a record in which all pods keep connecting.
//!
//! Each pod receives connections from all pods of the application that its policy admits. With 100
//! pods, a node has 500 entries and a namespace 20 lines.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::time::sleep;

use crate::churn::LONG_REST;
use crate::cluster::Cluster;
use crate::objects;
use crate::table::{Column, Figure, quantile};
use crate::workload::{namespace_name, peer_of};

pub(crate) async fn measure(cluster: &Cluster<'_>, column: &mut Column) -> Result<()> {
    if cluster.replicas.count() != 1 {
        cluster.replace_replicas(1).await?;
    }
    cluster.progress.begin("record, without connections");
    let (empty_cores, empty_memory) = use_of_a_period(cluster).await?;
    cluster.progress.begin("record, first connections");
    let flows = || anyhow::Ok(cluster.sample()?.total(|it| it.flows as u64));
    let (before, pairs) = (flows()?, connect(cluster).await?);
    while flows()? < before + pairs {
        let entries = flows()?.saturating_sub(before);
        cluster
            .progress
            .note(format!("{entries} of {pairs} entries"));
        sleep(LONG_REST).await;
    }
    cluster.progress.begin("record, steady connections");
    let (cores, memory) = use_of_a_period(cluster).await?;
    let (namespace, mut times) = (namespace_name(0), Vec::new());
    let command = ["connections", "-n", &namespace];
    for _ in 0..QUERIES {
        let began = Instant::now();
        let answer = cluster.replicas.ask(&command).await?;
        times.push(began.elapsed().as_secs_f64());
        ensure!(answer.contains("tcp:8080"), "weft connections: {answer}");
    }
    let figures = [
        (Figure::RecordEntries, pairs as f64),
        (Figure::RecordMemory, (memory / empty_memory - 1.0) * 100.0),
        (Figure::RecordProcessor, (cores - empty_cores) * 100.0),
        (Figure::RecordQuery, quantile(&mut times, 0.5) * 1e3),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

/// Returns the busy cores while every switch is read once, and the resident MiB afterwards.
async fn use_of_a_period(cluster: &Cluster<'_>) -> Result<(f64, f64)> {
    let before = cluster.sample()?;
    sleep(READING_PERIOD).await;
    let cores = cluster.sample()?.cores_since(&before);
    Ok((cores, cluster.replicas.memory()?.resident as f64))
}

/// Reports a connection for each pair of pods, and returns their number.
async fn connect(cluster: &Cluster<'_>) -> Result<u64> {
    let (pods, mut addresses) = (cluster.workload.schedule(), Vec::<Ipv4Addr>::new());
    for pod in &pods {
        let object = cluster.api.get(&objects::pod_path(pod)).await?;
        let address = objects::allocated_address(&object);
        addresses.push(address.context("a pod has no address")?.parse()?);
    }
    let mut pairs = 0;
    // Such a round has one pod of each node.
    for round in pods.chunks(cluster.workload.nodes) {
        for pod in round {
            let to = SocketAddrV4::new(addresses[pod.number], 8080);
            let clients = cluster
                .workload
                .pods_of(pod.namespace, peer_of(pod.application));
            for from in &addresses[clients] {
                cluster.nodes[pod.node].receive_connection(&pod.interface(), *from, to)?;
                pairs += 1;
            }
        }
        sleep(ROUND).await;
    }
    Ok(pairs)
}

/// Interval at which weft reads the entries of each switch.
const READING_PERIOD: Duration = Duration::from_secs(60);
/// Pause after five reports of each node, which keeps them well below the rate of its meter.
const ROUND: Duration = Duration::from_millis(200);
const QUERIES: usize = 9;
