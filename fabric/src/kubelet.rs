//! A kubelet: starts a pod on the node that its logical switch port requests.
//!
//! ```text
//! NB monitor ─rows─▶ one task: requested pods by port ─starts─▶ a task per start or stop ─report─▶ watch channel
//! ```
//!
//! Level, not edge: after every change the requested pods are compared with the running ones. A
//! failed start is retried with back-off, as a real kubelet does. If the UID or the addresses of a
//! port change, the pod is replaced, because a running pod cannot change its addresses.
//!
//! Beside another pod network, a port follows its pod. So the caller lists the pods instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use weft_ovsdb::{Connection, Event, MonitorTable, RowChange};
use weft_schema::internal::live_migration::IFACE_IDS;
use weft_schema::{Table, keys, nb::LogicalSwitchPort};

use crate::{
    fabric::Fabric,
    patience::scaled,
    pod::{Pod, PodSpec},
    responder::ContainerPort,
    runtime::{Runtime, Scheduled},
};

/// Returns the ports that the pod `namespace/name` declares.
pub type PortsOf = Arc<dyn Fn(&str) -> Vec<ContainerPort> + Send + Sync>;

/// State of a pod.
#[derive(Clone, Debug)]
pub enum PodState {
    /// It is being attached.
    Starting,
    /// It runs.
    Running(Arc<Pod>),
    /// The start failed with this error and will be retried.
    Failed(String),
    /// It is being removed.
    Stopping,
}

/// All pods by `namespace/name`.
pub type Pods = BTreeMap<String, PodState>;

/// A kubelet for all nodes of a fabric.
#[derive(Debug)]
pub struct Kubelet {
    pods: watch::Receiver<Pods>,
    cancel: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl Kubelet {
    /// Starts and stops pods according to the ports in a northbound database.
    #[must_use]
    pub fn start(fabric: Arc<Fabric>, nb: Connection, ports_of: PortsOf) -> Kubelet {
        let (kubelet, cancel) = (Loop::new(fabric, ports_of), CancellationToken::new());
        let pods = kubelet.report.subscribe();
        let task = tokio::spawn(kubelet.follow_ports(nb, cancel.clone()));
        Kubelet { pods, cancel, task }
    }

    /// The states of all pods, now and after every change.
    #[must_use]
    pub fn pods(&self) -> watch::Receiver<Pods> {
        self.pods.clone()
    }

    /// Waits until `is_wanted` returns true, then returns the running pods.
    ///
    /// # Errors
    /// When the time is over. The message has the state of every pod.
    pub async fn wait(
        &self,
        time: Duration,
        mut is_wanted: impl FnMut(&Pods) -> bool,
    ) -> anyhow::Result<Vec<Arc<Pod>>> {
        let mut pods = self.pods();
        let result = timeout(time, pods.wait_for(|pods| is_wanted(pods))).await;
        match result {
            Ok(pods) => Ok(running(&*pods.context("the kubelet has ended")?)),
            Err(_) => anyhow::bail!(
                "pods did not reach the expected state within {time:?}: {}",
                describe(&self.pods.borrow())
            ),
        }
    }

    /// Stops all pods, then the kubelet.
    pub async fn stop(self) {
        self.cancel.cancel();
        // A panic of the task was printed already.
        let _ = self.task.await;
    }
}

/// Returns a kubelet that starts and stops the pods of a list through a runtime.
#[doc(hidden)]
#[must_use]
pub fn start_beside(
    fabric: Arc<Fabric>,
    (list, runtime): (watch::Receiver<Vec<Scheduled>>, Runtime),
    ports_of: PortsOf,
) -> Kubelet {
    let (mut kubelet, cancel) = (Loop::new(fabric, ports_of), CancellationToken::new());
    kubelet.runtime = Some(runtime);
    let pods = kubelet.report.subscribe();
    let task = tokio::spawn(kubelet.follow_list(list, cancel.clone()));
    Kubelet { pods, cancel, task }
}

/// Returns the running pods.
#[must_use]
pub fn running(pods: &Pods) -> Vec<Arc<Pod>> {
    pods.values()
        .filter_map(|state| match state {
            PodState::Running(pod) => Some(Arc::clone(pod)),
            _ => None,
        })
        .collect()
}

fn describe(pods: &Pods) -> String {
    if pods.is_empty() {
        return "there are no pods".to_owned();
    }
    let one = |(name, state): (&String, &PodState)| match state {
        PodState::Starting => format!("{name} is being attached"),
        PodState::Running(pod) => format!("{name} runs on {}", pod.node().name()),
        PodState::Failed(error) => format!("{name} failed: {error}"),
        PodState::Stopping => format!("{name} is being removed"),
    };
    pods.iter().map(one).collect::<Vec<_>>().join("; ")
}

/// A pod that is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wanted {
    name: String,
    port: String,
    uid: String,
    node: String,
    addresses: BTreeSet<String>,
}

struct Entry {
    wanted: Wanted,
    state: PodState,
    failures: u32,
}

struct Loop {
    fabric: Arc<Fabric>,
    ports_of: PortsOf,
    /// `None` if weft is the pod network.
    runtime: Option<Runtime>,
    report: watch::Sender<Pods>,
    wanted: BTreeMap<Uuid, Wanted>,
    entries: BTreeMap<String, Entry>,
    work: JoinSet<(String, Done)>,
}

enum Done {
    Started(anyhow::Result<Arc<Pod>>),
    Stopped,
    /// The back-off is over.
    Rested,
}

impl Loop {
    fn new(fabric: Arc<Fabric>, ports_of: PortsOf) -> Loop {
        Loop {
            fabric,
            ports_of,
            runtime: None,
            report: watch::Sender::default(),
            wanted: BTreeMap::new(),
            entries: BTreeMap::new(),
            work: JoinSet::new(),
        }
    }

    async fn follow_list(
        mut self,
        mut list: watch::Receiver<Vec<Scheduled>>,
        cancel: CancellationToken,
    ) {
        let wanted = |(number, pod): (u128, &Scheduled)| {
            let (namespace, name) = pod.name.split_once('/')?;
            let wanted = Wanted {
                name: pod.name.clone(),
                port: keys::pod_port(namespace, name),
                uid: pod.uid.clone(),
                node: pod.node.clone(),
                addresses: pod.addresses.clone(),
            };
            Some((Uuid::from_u128(number), wanted))
        };
        list.mark_changed();
        loop {
            tokio::select! {
                () = cancel.cancelled() => break,
                Some(Ok((name, done))) = self.work.join_next() => self.done(&name, done),
                Ok(()) = list.changed() => {
                    self.wanted = (0..).zip(&*list.borrow()).filter_map(wanted).collect();
                }
            }
            self.reconcile();
        }
        self.stop_all().await;
    }

    async fn follow_ports(mut self, nb: Connection, cancel: CancellationToken) {
        let ports = || {
            MonitorTable::new(LogicalSwitchPort::NAME).columns([
                "name",
                "type",
                "addresses",
                "options",
                "external_ids",
            ])
        };
        let mut monitor = None;
        let mut replaces_all = false;
        loop {
            tokio::select! {
                () = cancel.cancelled() => break,
                Some(done) = self.work.join_next() => {
                    // After a panic the pod keeps its state; the panic was printed.
                    let Ok((name, done)) = done else { continue };
                    self.done(&name, done);
                }
                event = next(&mut monitor, &nb, ports) => match event {
                    Some(Event::Snapshot(rows)) => {
                        // A database without ports has just started. The pods stay until it has
                        // been filled.
                        replaces_all = rows.is_empty();
                        if !replaces_all {
                            self.wanted.clear();
                            self.note(&rows);
                        }
                    }
                    Some(Event::Changes(rows)) => {
                        if std::mem::take(&mut replaces_all) {
                            self.wanted.clear();
                        }
                        self.note(&rows);
                    }
                    // Pods keep running without a database.
                    Some(Event::Disconnected { .. }) | None => {}
                }
            }
            self.reconcile();
        }
        self.stop_all().await;
    }

    async fn stop_all(mut self) {
        self.wanted.clear();
        self.reconcile();
        while let Some(done) = self.work.join_next().await {
            if let Ok((name, done)) = done {
                self.done(&name, done);
                self.reconcile();
            }
        }
    }

    fn note(&mut self, rows: &[RowChange]) {
        for change in rows
            .iter()
            .filter(|change| &*change.table == LogicalSwitchPort::NAME)
        {
            let port = change
                .row
                .as_ref()
                .and_then(|row| LogicalSwitchPort::from_row(change.uuid, row).ok());
            match port.and_then(|port| self.wanted_by(&port)) {
                Some(wanted) => self.wanted.insert(change.uuid, wanted),
                None => self.wanted.remove(&change.uuid),
            };
        }
    }

    /// Returns the pod that a port requests, if the port names a pod and a node of this fabric.
    fn wanted_by(&self, port: &LogicalSwitchPort) -> Option<Wanted> {
        let id = |key: &str| port.external_ids.get(key).cloned();
        let node = port.options.get(keys::REQUESTED_CHASSIS)?;
        self.fabric.node(node)?;
        // The port of a virtual machine is not named after a pod.
        if port.options.contains_key(IFACE_IDS) {
            return None;
        }
        // Another pod network attaches this pod.
        if port
            .options
            .contains_key(weft_schema::internal::cover::OPTION)
        {
            return None;
        }
        // Secondary interfaces are attached together with the pod's first one.
        let pod = id(keys::POD).filter(|pod| !pod.contains('/'))?;
        Some(Wanted {
            name: format!("{}/{pod}", id(keys::NAMESPACE)?),
            port: port.name.clone(),
            uid: port
                .options
                .get(keys::IFACE_ID_VER)
                .cloned()
                .or_else(|| id(keys::UID))
                .unwrap_or_default(),
            node: node.clone(),
            addresses: port.addresses.iter().cloned().collect(),
        })
    }

    fn reconcile(&mut self) {
        let wanted: BTreeMap<String, Wanted> = self
            .wanted
            .values()
            .map(|wanted| (wanted.name.clone(), wanted.clone()))
            .collect();
        let names: Vec<String> = self.entries.keys().chain(wanted.keys()).cloned().collect();
        for name in names {
            self.reconcile_one(&name, wanted.get(&name));
        }
        let pods: Pods = self
            .entries
            .iter()
            .map(|(name, entry)| (name.clone(), entry.state.clone()))
            .collect();
        self.report.send_replace(pods);
    }

    fn reconcile_one(&mut self, name: &str, wanted: Option<&Wanted>) {
        match (self.entries.get_mut(name), wanted) {
            (None, Some(wanted)) => self.begin(wanted.clone(), 0),
            (Some(entry), wanted) if Some(&entry.wanted) != wanted => match &entry.state {
                PodState::Running(pod) => {
                    let (pod, name) = (Arc::clone(pod), name.to_owned());
                    entry.state = PodState::Stopping;
                    self.work.spawn(async move {
                        if let Err(error) = pod.stop().await {
                            tracing::warn!(pod = %name, error = %format!("{error:#}"), "pod not removed completely");
                        }
                        (name, Done::Stopped)
                    });
                }
                // `done` compares again once the running start or stop has ended.
                PodState::Starting | PodState::Stopping => {}
                PodState::Failed(_) => {
                    self.entries.remove(name);
                    if let Some(wanted) = wanted {
                        self.begin(wanted.clone(), 0);
                    }
                }
            },
            _ => {}
        }
    }

    fn begin(&mut self, wanted: Wanted, failures: u32) {
        let Some(node) = self.fabric.node(&wanted.node).cloned() else {
            return;
        };
        let spec = PodSpec {
            name: wanted.name.clone(),
            port: wanted.port.clone(),
            uid: wanted.uid.clone(),
            container_ports: (self.ports_of)(&wanted.name),
        };
        let name = wanted.name.clone();
        let sandbox = self.runtime.as_ref().map(|runtime| {
            runtime(Scheduled {
                name: name.clone(),
                uid: spec.uid.clone(),
                node: wanted.node.clone(),
                addresses: wanted.addresses.clone(),
            })
        });
        self.entries.insert(
            name.clone(),
            Entry {
                wanted,
                state: PodState::Starting,
                failures,
            },
        );
        self.work.spawn(async move {
            let pod = match sandbox {
                Some(sandbox) => sandbox.await.and_then(|it| Pod::run_in(&node, spec, it)),
                None => Pod::start(&node, spec, scaled(ATTACH_PATIENCE)).await,
            };
            (name, Done::Started(pod.map(Arc::new)))
        });
    }

    fn done(&mut self, name: &str, done: Done) {
        let Some(entry) = self.entries.get_mut(name) else {
            return;
        };
        match done {
            Done::Started(Ok(pod)) => {
                entry.failures = 0;
                entry.state = PodState::Running(pod);
            }
            Done::Started(Err(error)) => {
                tracing::warn!(pod = %name, error = %format!("{error:#}"), "pod not started; retrying");
                entry.state = PodState::Failed(format!("{error:#}"));
                entry.failures += 1;
                let (rest, name) = (
                    REST_FIRST.saturating_mul(1 << entry.failures.min(5)),
                    name.to_owned(),
                );
                self.work.spawn(async move {
                    tokio::time::sleep(rest).await;
                    (name, Done::Rested)
                });
            }
            Done::Stopped => {
                self.entries.remove(name);
            }
            Done::Rested => {
                if let PodState::Failed(_) = entry.state {
                    let (wanted, failures) = (entry.wanted.clone(), entry.failures);
                    if self.wanted.values().any(|other| *other == wanted) {
                        self.begin(wanted, failures);
                    } else {
                        self.entries.remove(name);
                    }
                }
            }
        }
    }
}

/// Returns the next event of the monitor. Opens the monitor first if there is none.
async fn next(
    monitor: &mut Option<weft_ovsdb::Monitor>,
    nb: &Connection,
    ports: impl Fn() -> MonitorTable,
) -> Option<Event> {
    if monitor.is_none() {
        match nb.monitor(vec![ports()]).await {
            Ok(opened) => *monitor = Some(opened),
            Err(error) => {
                tracing::debug!(%error, "northbound database not available yet");
                tokio::time::sleep(REST_FIRST).await;
                return None;
            }
        }
    }
    let event = monitor.as_mut()?.next().await;
    if event.is_none() {
        *monitor = None;
    }
    event
}

const ATTACH_PATIENCE: Duration = Duration::from_secs(20);
/// Base of the retry delay. The delay is twice this value after the first failure, and doubles with
/// each one, up to 32 times this value.
const REST_FIRST: Duration = Duration::from_millis(100);
