//! The measured steps, in their order. Each begins and ends with weft at rest.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::time::sleep;

use crate::arguments::{Arguments, Step};
use crate::churn::{self, Churn, LONG_REST};
use crate::cluster::{Cluster, POLL_PERIOD, Sample};
use crate::table::{Column, Figure, quantile};
use crate::workload::{APPLICATIONS, peer_of};
use crate::{objects, record};

pub(crate) async fn measure(
    cluster: &mut Cluster<'_>,
    arguments: &Arguments,
    column: &mut Column,
) -> Result<()> {
    start(cluster, column).await?;
    if arguments.wants(Step::Restart) {
        restart(cluster, column).await?;
    }
    if arguments.wants(Step::Record) {
        record::measure(cluster, column).await?;
    }
    let changes = [
        Step::Node,
        Step::Pod,
        Step::Churn,
        Step::Reconnect,
        Step::Faults,
    ];
    if changes.into_iter().any(|step| arguments.wants(step)) {
        change(cluster, arguments, column).await?;
    }
    if arguments.wants(Step::Takeover) {
        take_over(cluster, column).await?;
    }
    Ok(())
}

async fn start(cluster: &Cluster<'_>, column: &mut Column) -> Result<()> {
    cluster.progress.begin("start");
    let (before, after) = run_one_process(cluster).await?;
    let flows = after.nodes.iter().map(|node| node.flows).max();
    let sent = after.total(|it| it.received_bytes) - before.total(|it| it.received_bytes);
    let figures = [
        (Figure::StartProcessor, after.processor_time.as_secs_f64()),
        (Figure::StartElapsed, (after.at - before.at).as_secs_f64()),
        (Figure::StartMemory, cluster.replicas.memory()?.peak as f64),
        (Figure::StartSent, sent as f64 / 1e6),
        (Figure::Flows, flows.unwrap_or(0) as f64),
        (Figure::Refusals, after.total(|node| node.refusals) as f64),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

async fn restart(cluster: &Cluster<'_>, column: &mut Column) -> Result<()> {
    cluster.progress.begin("restart");
    cluster.stop_replicas().await?;
    let (before, after) = run_one_process(cluster).await?;
    let read = after.total(|it| it.sent_bytes) - before.total(|it| it.sent_bytes);
    let memory = cluster.replicas.memory()?;
    let figures = [
        (Figure::RestartProcessor, after.processor_time.as_secs_f64()),
        (Figure::RestartElapsed, (after.at - before.at).as_secs_f64()),
        (Figure::RestartMemory, memory.peak as f64),
        (Figure::RestartRead, read as f64 / 1e6),
        (Figure::RestartTouched, after.touched_since(&before) as f64),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

/// Starts one replica. Returns the samples from before, and from when it has finished.
async fn run_one_process(cluster: &Cluster<'_>) -> Result<(Sample, Sample)> {
    let before = cluster.sample()?;
    cluster.replicas.start(1)?;
    Ok((before, cluster.settle(LONG_REST).await?))
}

/// Runs the steps that change a running cluster.
async fn change(
    cluster: &mut Cluster<'_>,
    arguments: &Arguments,
    column: &mut Column,
) -> Result<()> {
    let count = usize::from(arguments.replicas);
    if count != cluster.replicas.count() {
        let step = format!("starting {count} replicas");
        cluster.progress.begin(&step);
        cluster.replace_replicas(count).await?;
    }
    cluster.progress.begin("idle");
    let before = cluster.sample()?;
    sleep(PROBE_PERIOD).await;
    let idle_cores = cluster.sample()?.cores_since(&before);
    column.record([(Figure::Idle, idle_cores * 100.0)], cluster.progress);
    let (rounds, term) = (arguments.rounds.into(), lease_term(cluster).await?);
    if arguments.wants(Step::Node) {
        add_nodes(cluster, rounds, idle_cores, column).await?;
    }
    if arguments.wants(Step::Pod) {
        add_pods(cluster, rounds, column).await?;
    }
    let churn = Churn {
        cluster,
        rate: arguments.churn_rate,
        duration: Duration::from_secs(arguments.churn_seconds.into()),
    };
    if arguments.wants(Step::Churn) {
        churn::undisturbed(&churn, idle_cores, column).await?;
    }
    if arguments.wants(Step::Reconnect) {
        churn::while_nodes_connect(&churn, column).await?;
    }
    if arguments.wants(Step::Faults) {
        churn::among_faulty_nodes(&churn, column).await?;
    }
    let has_changed = lease_term(cluster).await? != term;
    let figure = (Figure::LeaseLost, f64::from(u8::from(has_changed)));
    column.record([figure], cluster.progress);
    Ok(())
}

async fn add_nodes(
    cluster: &mut Cluster<'_>,
    rounds: usize,
    idle_cores: f64,
    column: &mut Column,
) -> Result<()> {
    cluster.progress.begin("one node more");
    let (mut work, mut elapsed) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let number = cluster.nodes.len();
        cluster.boot_node(Vec::new()).await?;
        let before = cluster.sample()?;
        let node = objects::node(&cluster.workload, number);
        cluster.api.create(node).await?;
        let pod = cluster.new_pod(0, APPLICATIONS, number);
        cluster.start_pod(&pod).await?;
        let after = cluster.settle(SHORT_REST).await?;
        let last = after.nodes.iter().filter_map(|it| it.changed_at).max();
        elapsed.push((last.unwrap_or(after.at) - before.at).as_secs_f64());
        work.push(after.work_since(&before, idle_cores));
    }
    let figures = [
        (Figure::NodeProcessor, quantile(&mut work, 0.5) * 1e3),
        (Figure::NodeElapsed, quantile(&mut elapsed, 0.5) * 1e3),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

async fn add_pods(cluster: &Cluster<'_>, rounds: usize, column: &mut Column) -> Result<()> {
    cluster.progress.begin("one pod more");
    let (workload, nodes) = (cluster.workload, cluster.nodes.len());
    let scheduled = workload.schedule().into_iter();
    let mut taken: HashSet<_> = scheduled.map(|it| (it.namespace, it.node)).collect();
    taken.extend((workload.nodes..nodes).map(|added| (0, added)));
    // The first policy of each namespace admits this peer.
    let kinds = [
        (Figure::PodTouched, APPLICATIONS),
        (Figure::PeerTouched, peer_of(0)),
    ];
    for (figure, application) in kinds {
        let mut touched = None;
        for round in 1..=rounds {
            let namespace = round % workload.namespaces();
            let new_node = (0..nodes).find(|node| taken.insert((namespace, *node)));
            // In a small cluster, a namespace may be on all nodes. Then no pod is its first one.
            let any_node = (figure == Figure::PeerTouched).then_some(round % nodes);
            let Some(node) = new_node.or(any_node) else {
                continue;
            };
            let pod = cluster.new_pod(namespace, application, node);
            let before = cluster.sample()?;
            cluster.start_pod(&pod).await?;
            cluster.report_running(&pod).await?;
            let after = cluster.settle(SHORT_REST).await?;
            touched = touched.max(Some(after.touched_since(&before)));
        }
        column.record(touched.map(|it| (figure, it as f64)), cluster.progress);
    }
    Ok(())
}

/// Kills the leader of three replicas, and starts a pod on one of its nodes.
async fn take_over(cluster: &Cluster<'_>, column: &mut Column) -> Result<()> {
    cluster.progress.begin("starting 3 replicas");
    cluster.replace_replicas(3).await?;
    let memory = cluster.replicas.memory()?.peak as f64;
    let alone = column.get(Figure::StartMemory).unwrap_or(memory);
    let figures = [
        (Figure::ReplicaMemory, memory),
        (Figure::ReplicaShare, memory / alone * 100.0),
    ];
    column.record(figures, cluster.progress);

    cluster.progress.begin("takeover");
    let lease = cluster.api.get(objects::LEASE).await?;
    let leader = lease["spec"]["holderIdentity"].as_str();
    let killed = Instant::now();
    cluster.replicas.kill(leader.context("no replica leads")?)?;
    // The last one by name, so that the pod gains nothing from the order of nodes.
    let orphan = || {
        cluster
            .nodes
            .iter()
            .rposition(|it| !it.activity().is_served)
    };
    // The nodes notice the death one by one. In a small cluster, the leader may have no node.
    let mut seen = None;
    while (seen.is_none() || seen != orphan()) && killed.elapsed() < LONG_REST {
        seen = orphan();
        sleep(POLL_PERIOD).await;
    }
    let pod = cluster.new_pod(0, APPLICATIONS, orphan().unwrap_or(0));
    cluster.start_pod(&pod).await?;
    let until_pod = killed.elapsed();
    cluster.await_served().await;
    let figures = [
        (Figure::TakeoverPod, until_pod.as_secs_f64()),
        (Figure::TakeoverNodes, killed.elapsed().as_secs_f64()),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

/// Returns the term, which changes whenever a replica joins or loses its Lease.
async fn lease_term(cluster: &Cluster<'_>) -> Result<String> {
    let lease = cluster.api.get(objects::LEASE).await?;
    let term = lease["metadata"]["annotations"]["weft.dev/term"].as_str();
    Ok(term.context("the Lease has no term")?.to_owned())
}

/// Rest that ends a single change.
const SHORT_REST: Duration = Duration::from_millis(500);
/// Interval at which weft probes each host and reads each switch's counters.
const PROBE_PERIOD: Duration = Duration::from_secs(15);
