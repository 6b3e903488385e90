//! Pods that come and go at a fixed rate, and the time until each has its flows.
//!
//! The pods belong to the applications of the cluster, so policies select and admit them. They do
//! not become endpoints of Services.
//!
//! Must not: wait for one pod before it starts the next. A slow weft would then get less work.

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{interval, sleep};
use weft_simulator::{Behaviour, Node};

use crate::cluster::{Cluster, POLL_PERIOD};
use crate::table::{Column, Figure, quantile};
use crate::workload::{APPLICATIONS, Pod};

pub(crate) struct Churn<'a> {
    pub(crate) cluster: &'a Cluster<'a>,
    /// New pods in a second.
    pub(crate) rate: u32,
    pub(crate) duration: Duration,
}

pub(crate) async fn undisturbed(
    churn: &Churn<'_>,
    idle_cores: f64,
    column: &mut Column,
) -> Result<()> {
    let cluster = churn.cluster;
    cluster.progress.begin("churn");
    let before = cluster.sample()?;
    let mut times = churn.run(0, sleep(churn.duration)).await?;
    let after = cluster.settle(LONG_REST).await?;
    let work = after.work_since(&before, idle_cores) / times.len() as f64;
    let read = after.total(|it| it.sent_bytes) - before.total(|it| it.sent_bytes);
    let figures = [
        (Figure::ChurnMedian, quantile(&mut times, 0.5)),
        (Figure::ChurnTail, quantile(&mut times, 0.99)),
        (Figure::ChurnProcessor, work * 1e3),
        (Figure::ChurnRead, read as f64 / 1e6),
    ];
    column.record(figures, cluster.progress);
    Ok(())
}

/// Measures the pods of other nodes until the restarted nodes have their flows again.
pub(crate) async fn while_nodes_connect(churn: &Churn<'_>, column: &mut Column) -> Result<()> {
    let cluster = churn.cluster;
    cluster.progress.begin("churn while nodes connect");
    let restarted = &cluster.nodes[..(cluster.workload.nodes / 10).clamp(1, 100)];
    restart(restarted).await?;
    let are_served = async {
        while !restarted.iter().all(|node| node.activity().is_served) {
            sleep(POLL_PERIOD).await;
        }
    };
    let mut times = churn.run(restarted.len(), are_served).await?;
    let figure = (Figure::ReconnectTail, quantile(&mut times, 0.99));
    column.record([figure], cluster.progress);
    cluster.settle(LONG_REST).await.map(drop)
}

/// Measures the pods of healthy nodes while each kind of fault has a hundredth of the nodes.
pub(crate) async fn among_faulty_nodes(churn: &Churn<'_>, column: &mut Column) -> Result<()> {
    let cluster = churn.cluster;
    cluster.progress.begin("churn among faulty nodes");
    let count = FAULTS.len() * (cluster.workload.nodes / 100).max(1);
    let faulty = &cluster.nodes[..count.min(cluster.nodes.len() - 1)];
    for (node, fault) in faulty.iter().zip(FAULTS.iter().cycle()) {
        node.behave(*fault).await?;
    }
    let mut times = churn.run(faulty.len(), sleep(churn.duration)).await?;
    let figure = (Figure::FaultsTail, quantile(&mut times, 0.99));
    column.record([figure], cluster.progress);
    restart(faulty).await?;
    cluster.settle(LONG_REST).await.map(drop)
}

impl Churn<'_> {
    /// Starts pods on the nodes from `first_node` on, until `end`. Returns when all pods are gone,
    /// with the milliseconds that each has waited for its flows. There is at least one pod.
    async fn run(&self, first_node: usize, end: impl Future<Output = ()>) -> Result<Vec<f64>> {
        let (cluster, mut random) = (self.cluster, StdRng::seed_from_u64(2));
        let mut next_pod = || {
            let namespace = random.random_range(0..cluster.workload.namespaces());
            let application = random.random_range(0..APPLICATIONS);
            let node = random.random_range(first_node..cluster.nodes.len());
            self.live(cluster.new_pod(namespace, application, node))
        };
        let (mut ticks, mut end) = (interval(Duration::from_secs(1) / self.rate), pin!(end));
        let (mut living, mut times) = (FuturesUnordered::new(), Vec::new());
        ticks.tick().await;
        living.push(next_pod());
        loop {
            tokio::select! {
                () = &mut end => break,
                _ = ticks.tick() => living.push(next_pod()),
                Some(time) = living.next() => times.push(time?),
            }
            let (gone, here) = (times.len(), living.len());
            let detail = format!("{gone} pods have gone, {here} exist");
            cluster.progress.note(detail);
        }
        times.extend(living.try_collect::<Vec<f64>>().await?);
        Ok(times)
    }

    /// Runs a pod from its creation to its deletion. Returns the milliseconds until it had flows.
    async fn live(&self, pod: Pod) -> Result<f64> {
        let waited = self.cluster.start_pod(&pod).await?;
        self.cluster.report_running(&pod).await?;
        sleep(LIFETIME).await;
        self.cluster.remove_pod(&pod).await?;
        Ok(waited.as_secs_f64() * 1e3)
    }
}

/// Makes nodes lose their connections and their flows, and return at once.
async fn restart(nodes: &[Node]) -> Result<()> {
    for node in nodes {
        node.behave(Behaviour::Dead).await?;
        node.behave(Behaviour::Healthy).await?;
    }
    Ok(())
}

const LIFETIME: Duration = Duration::from_secs(2);
const FAULTS: [Behaviour; 4] = [
    Behaviour::Slow(Duration::from_secs(2)),
    Behaviour::Hung,
    Behaviour::Dead,
    Behaviour::Lying,
];

/// Rest that ends a start or another large change.
pub(crate) const LONG_REST: Duration = Duration::from_secs(2);
