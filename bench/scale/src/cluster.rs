//! A measured cluster: the actions of its kubelets, and the conditions that steps wait for.
//!
//! No wait has a deadline of its own. The guard ends the whole cluster at its time limit.

use std::cell::Cell;
use std::net::SocketAddrV4;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::time::sleep;
use weft_simulator::{Activity, Attachment, Node, Simulator};
use weft_stream::OVSDB_PORT;

use crate::api::Api;
use crate::guard::Progress;
use crate::objects;
use crate::replicas::{NAMES, Replicas};
use crate::workload::{Pod, Workload, node_address, node_name};

pub(crate) struct Cluster<'a> {
    pub(crate) workload: Workload,
    pub(crate) api: &'a Api,
    pub(crate) replicas: &'a Replicas,
    pub(crate) progress: &'a Progress,
    /// The nodes by their number, including those that steps have added.
    pub(crate) nodes: Vec<Node>,
    simulator: &'a Simulator,
    next_pod: Cell<usize>,
}

/// The totals of weft and of all nodes at one moment.
pub(crate) struct Sample {
    pub(crate) at: Instant,
    /// Processor time of the running replicas since their start.
    pub(crate) processor_time: Duration,
    pub(crate) nodes: Vec<Activity>,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(
        workload: Workload,
        api: &'a Api,
        simulator: &'a Simulator,
        replicas: &'a Replicas,
        progress: &'a Progress,
    ) -> Cluster<'a> {
        Cluster {
            workload,
            api,
            replicas,
            progress,
            nodes: Vec::new(),
            simulator,
            next_pod: Cell::new(workload.pods),
        }
    }

    /// Starts the next node with the interfaces of its host and of its pods. Creates no object.
    pub(crate) async fn boot_node(&mut self, mut interfaces: Vec<Attachment>) -> Result<()> {
        let number = self.nodes.len();
        let name = node_name(number);
        let address = SocketAddrV4::new(node_address(number), OVSDB_PORT);
        let node = self.simulator.add_node(&name, address).await?;
        if self.workload.is_policy_only {
            node.set_policy_only().await?;
        } else {
            interfaces.insert(0, Attachment::new("weft0", &format!("_join_{name}"), None));
        }
        node.attach(&interfaces).await?;
        self.nodes.push(node);
        Ok(())
    }

    /// Returns a pod with a new number.
    pub(crate) fn new_pod(&self, namespace: usize, application: usize, node: usize) -> Pod {
        Pod {
            number: self.next_pod.replace(self.next_pod.get() + 1),
            namespace,
            application,
            node,
        }
    }

    /// Creates a pod and attaches it at once. Returns when its node has acknowledged its flows,
    /// with the time that this took.
    pub(crate) async fn start_pod(&self, pod: &Pod) -> Result<Duration> {
        let (object, began) = (objects::pod(pod), Instant::now());
        let uid = self.api.create(object).await?;
        let mut installed = self.nodes[pod.node]
            .attach(&[attachment(&self.workload, pod, &uid)])
            .await?;
        let installed = installed.pop().context("one receiver for each interface")?;
        Ok(installed.await? - began)
    }

    /// Reports a started pod as running.
    pub(crate) async fn report_running(&self, pod: &Pod) -> Result<()> {
        let path = objects::pod_path(pod);
        loop {
            let address = match self.workload.is_policy_only {
                true => Some(pod.other_address().to_string()),
                false => objects::allocated_address(&self.api.get(&path).await?),
            };
            if let Some(address) = address {
                let status = objects::running(pod, &address);
                return self.api.patch_status(&path, status).await;
            }
            sleep(POLL_PERIOD).await;
        }
    }

    pub(crate) async fn remove_pod(&self, pod: &Pod) -> Result<()> {
        self.nodes[pod.node].detach(&pod.interface()).await?;
        self.api.delete(&objects::pod_path(pod)).await
    }

    /// Stops all replicas, and waits until every node has noticed it.
    pub(crate) async fn stop_replicas(&self) -> Result<()> {
        self.replicas.stop().await?;
        while self.nodes.iter().any(|node| node.activity().is_served) {
            sleep(POLL_PERIOD).await;
        }
        Ok(())
    }

    /// Replaces the running replicas by this many new ones, and waits until they share the nodes.
    pub(crate) async fn replace_replicas(&self, count: usize) -> Result<()> {
        self.stop_replicas().await?;
        self.replicas.start(count)?;
        // First, because the Lease has the list of the previous replicas until a new one leads.
        self.await_served().await;
        let all = NAMES[..count].join(",");
        loop {
            let lease = self.api.get(objects::LEASE).await?;
            if lease["metadata"]["annotations"]["weft.dev/replicas"] == *all {
                return self.settle(LEASE_ROUND).await.map(drop);
            }
            self.progress.note("the replicas are joining".to_owned());
            sleep(POLL_PERIOD).await;
        }
    }

    /// Waits until a replica serves each node, and all interfaces are installed.
    pub(crate) async fn await_served(&self) {
        loop {
            let served = self.nodes.iter().filter(|it| it.activity().is_served);
            let (served, all) = (served.count(), self.nodes.len());
            let waiting: usize = self.nodes.iter().map(Node::waiting).sum();
            let detail = format!("{served} of {all} nodes are served, {waiting} interfaces wait");
            self.progress.note(detail);
            if served == all && waiting == 0 {
                return;
            }
            sleep(POLL_PERIOD).await;
        }
    }

    /// Waits until all nodes are served and weft has rested for `window`. Returns the sample from
    /// the beginning of the rest.
    ///
    /// Probes and audits never end, so weft rests if no switch changes and it computes little. If
    /// it keeps computing without any change, the wait ends too, and that time is included.
    pub(crate) async fn settle(&self, window: Duration) -> Result<Sample> {
        let little = 0.05 + self.nodes.len() as f64 / 10_000.0;
        let mut unchanged = Duration::ZERO;
        loop {
            self.await_served().await;
            let before = self.sample()?;
            sleep(window).await;
            let after = self.sample()?;
            let events = |sample: &Sample| sample.total(|it| it.changes + it.connections);
            if events(&before) != events(&after) || after.nodes.iter().any(|it| !it.is_served) {
                unchanged = Duration::ZERO;
                continue;
            }
            unchanged += window;
            if after.cores_since(&before) < little || unchanged >= UNCHANGED_MAX {
                return Ok(before);
            }
        }
    }

    pub(crate) fn sample(&self) -> Result<Sample> {
        Ok(Sample {
            at: Instant::now(),
            processor_time: self.replicas.processor_time()?,
            nodes: self.nodes.iter().map(Node::activity).collect(),
        })
    }
}

impl Sample {
    pub(crate) fn total(&self, count: impl Fn(&Activity) -> u64) -> u64 {
        self.nodes.iter().map(count).sum()
    }

    /// Returns how many cores weft has kept busy since an earlier sample, on average.
    pub(crate) fn cores_since(&self, before: &Sample) -> f64 {
        (self.processor_time - before.processor_time).div_duration_f64(self.at - before.at)
    }

    /// Returns the processor seconds since an earlier sample, less those of `idle_cores`.
    pub(crate) fn work_since(&self, before: &Sample, idle_cores: f64) -> f64 {
        let used = (self.processor_time - before.processor_time).as_secs_f64();
        (used - idle_cores * (self.at - before.at).as_secs_f64()).max(0.0)
    }

    /// Returns the number of nodes with a change of flows or groups since an earlier sample.
    pub(crate) fn touched_since(&self, before: &Sample) -> usize {
        let is_touched = |node: &&Activity| node.changed_at > Some(before.at);
        self.nodes.iter().filter(is_touched).count()
    }
}

pub(crate) fn attachment(workload: &Workload, pod: &Pod, uid: &str) -> Attachment {
    let attachment = Attachment::new(&pod.interface(), &pod.port(), Some(uid));
    if !workload.is_policy_only {
        return attachment;
    }
    let (address, [.., a, b, c]) = (pod.other_address(), pod.other_address().octets());
    let mac = format!("02:00:00:{a:02x}:{b:02x}:{c:02x}");
    attachment.reporting(format!("1767225600000 {mac} {address} 10.128.0.1"))
}

pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Longer than the pause between two rounds in which a replica reads the Leases.
const LEASE_ROUND: Duration = Duration::from_secs(3);
const UNCHANGED_MAX: Duration = Duration::from_secs(20);
