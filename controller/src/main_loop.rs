//! The main loop of a controller, which owns its state, and its tasks.
//!
//! ```text
//!  nodes ──watch───────────────────────┐
//!  northbound ──Monitor::next──────────┤            ┌─▶ compile (own thread, one at a time) ──────┐
//!  node tasks ──mpsc(REPORTS)──────────┼─▶ Wake ─▶ Cluster ─▶ effects ─▶ mailboxes of the nodes   │
//!  write-back ──one future─────────────┤            └─▶ write-back                                │
//!  compiled ◀──────────────────────────┴──────────────────────────────────────────────────────────┘
//! ```
//!
//! [`Wake`] lists everything that can wake the loop. While a compilation runs, northbound events
//! stay in the monitor, which merges them. All other events are handled.
//!
//! `Cluster` decides, and the loop executes its effects, which `cluster/step.rs` describes. The
//! *write-back* is the transaction that updates the controller's northbound columns, such as `up`
//! and `hv_cfg`. If several controllers share the nodes, each node has one owner, which its
//! `charge` names. Only the owner writes to the node. The others read its database.
//!
//! At shutdown, the nodes' tasks end first, without changing a flow. Then the loop awaits the
//! write-back, for up to 2 s, and the compilation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use weft_compiler::internal::{
    MirrorTunnels, NodeUpdate, Update, Watches, apply_updates, compile_updates, whole_update,
};
use weft_compiler::{Compilation, Compiler, Diagnostic, NodeName};
use weft_inspect::Observer;
use weft_inspect::internal::{NextHops, begin_compilation};
use weft_ovsdb::{Connection, Monitor};
use weft_stream::Tls;
use weft_stream::internal::sleep_until;
use weft_untrusted::{ProblemQueue, ProblemReport};

use crate::chassis::Configuration;
use crate::cluster::{Attempt, Cluster, ClusterEffect, ClusterEvent, Now};
use crate::examination::Peers;
use crate::inspector::{Errand, QUERIES, Request};
use crate::mailbox::Instructions;
use crate::node::{NodeReport, NodeTasks, SessionSettings, Shared};
use crate::nodes::{NodeSpec, Nodes};
use crate::recording::Recorder;
use crate::refusals::Refusals;
use crate::southbound::Feed;
use crate::status::{NodeStatus, Status};
use crate::{Config, Error, northbound, status};

mod absences;
mod exams;
mod pace;
mod queries;
mod record;
mod reports;
mod watches;
mod worker;

/// Everything that can wake the loop.
enum Wake {
    Northbound(Option<weft_ovsdb::Event>),
    NorthboundReady,
    Nodes(Nodes),
    Node(NodeReport),
    Compiled(Result<Box<Compiled>, String>),
    Written(Result<(), String>),
    /// The latest `nb_cfg` that the nodes of all other controllers have acknowledged.
    Others(i64),
    Paused(bool),
    Inheritance(BTreeSet<NodeName>),
    Errand(Errand),
    Deadline,
    Cancelled,
}

/// Sources of events, other than the nodes' tasks and the loop's own work.
struct Sources {
    monitor: Monitor,
    nodes: watch::Receiver<Nodes>,
    /// Completes when the northbound database is filled.
    ready: Option<BoxFuture<'static, ()>>,
    others: Option<watch::Receiver<i64>>,
    paused: watch::Receiver<bool>,
    inheritance: watch::Receiver<BTreeSet<NodeName>>,
    requests: mpsc::Receiver<Errand>,
}

struct Compiled {
    compiler: Compiler,
    compilation: Compilation,
    updates: BTreeMap<NodeName, NodeUpdate>,
    took: Duration,
}

/// Runs until cancelled.
pub(crate) async fn run(
    config: Config,
    northbound: Connection,
    status: watch::Sender<Status>,
    mut requests: mpsc::Receiver<Errand>,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let recorder = match &config.record {
        None => None,
        Some(path) => Some(Recorder::create(path).map_err(|source| Error::Record {
            path: path.clone(),
            source,
        })?),
    };
    let status_server = match config.status_socket.clone() {
        Some(path) => {
            let (seen, cancel) = (status.subscribe(), cancel.child_token());
            let problems = config.problems.clone();
            let serving =
                async move { (status::serve_all(&path, seen, problems, cancel).await, path) };
            Some(tokio::spawn(serving))
        }
        None => None,
    };
    let monitor = tokio::select! {
        () = cancel.cancelled() => return Ok(()),
        () = queries::answer_without_database(&mut requests) => return Ok(()),
        monitor = monitor(&northbound) => monitor?,
    };
    let ready = config.northbound_ready.clone();
    let sources = Sources {
        monitor,
        nodes: config.nodes.clone(),
        ready: ready.map(|ready| wait_until_filled(ready, northbound.clone()).boxed()),
        others: config.others.as_ref().map(|others| others.theirs.clone()),
        paused: (config.paused.clone()).unwrap_or_else(|| watch::channel(false).1),
        inheritance: (config.inheritance.clone())
            .unwrap_or_else(|| watch::channel(BTreeSet::new()).1),
        requests,
    };
    let mut main = Main::new(&config, northbound, status, recorder);
    let mut outcome = main.serve(sources, &cancel).await;
    main.shut_down().await;
    if let (Some(recorder), Some(path)) = (main.recorder.take(), config.record)
        && let Err(source) = recorder.finish().await
    {
        outcome = outcome.and(Err(Error::Record { path, source }));
    }
    if let Some(server) = status_server {
        // The server ends by itself if the controller was cancelled.
        if !cancel.is_cancelled() && !server.is_finished() {
            server.abort();
        }
        if let Ok((Err(source), path)) = server.await {
            return outcome.and(Err(Error::StatusSocket { path, source }));
        }
    }
    outcome
}

/// Starts a monitor of the northbound database. Waits as long as the database is unreachable.
async fn monitor(northbound: &Connection) -> Result<Monitor, Error> {
    loop {
        let monitor = async {
            let schema = northbound.schema().await.map_err(Error::Northbound)?;
            let tables = northbound::monitored(&schema)?;
            let monitor = northbound.monitor(tables).await;
            monitor.map_err(Error::Northbound)
        };
        match monitor.await {
            // Retries at once, because a timeout has already taken a while.
            Err(Error::Northbound(error @ weft_ovsdb::Error::Timeout { .. })) => {
                tracing::warn!(%error, "northbound database is not reachable; trying again");
            }
            outcome => return outcome,
        }
    }
}

/// Waits until the northbound database is filled, and its monitor has received all rows.
async fn wait_until_filled(mut ready: watch::Receiver<bool>, northbound: Connection) {
    // If the sender was dropped, nothing more is written.
    let _dropped = ready.wait_for(|ready| *ready).await.map(drop);
    // The answer to an empty transaction arrives after all earlier changes. After a disconnect, the
    // monitor reads all rows again.
    let _answered = northbound.transact(Vec::new()).await;
}

struct Main {
    cluster: Cluster,
    /// Time of the last [`ClusterEvent::Tick`]. A deadline after it is still due, even if it has
    /// passed while the loop was busy.
    ticked_at: Instant,
    northbound: Connection,
    /// `None` while it compiles.
    compiler: Option<Box<Compiler>>,
    compiling: Option<JoinHandle<Compiled>>,
    worker: worker::Worker,
    writing: Option<BoxFuture<'static, Result<(), String>>>,
    /// Result of the last write-back, until its changes have arrived by the monitor.
    written: Option<Result<(), String>>,
    nodes: BTreeMap<NodeName, NodeTasks>,
    /// Nodes with new tasks that have not received the compiled flows yet, because a compilation
    /// runs.
    unseeded: Vec<NodeName>,
    /// For each node, its *watches*: ports that use BFD to see whether a gateway node or a next hop
    /// is alive. A node without any has no entry.
    watches: BTreeMap<NodeName, Arc<Watches>>,
    absences: absences::Absences,
    pace: pace::Pace,
    /// The tunnels of mirrors, for the nodes that have any.
    mirrors: BTreeMap<NodeName, Arc<MirrorTunnels>>,
    /// The nodes that get probes, which test whether encrypted tunnels work.
    peers: watch::Sender<Arc<Peers>>,
    shared: Shared,
    refusals: Refusals,
    /// Problems of northbound rows that the compiler has found.
    problems: ProblemQueue<Diagnostic>,
    /// Reports of refused flows that arrived during a compilation, and later acknowledgements of
    /// the same nodes. Only the compiler knows the owners of flows. Bounded, because nodes get no
    /// new flows until the compilation has ended.
    deferred: Vec<NodeReport>,
    leaving: JoinSet<()>,
    /// Number of starts of nodes' tasks. Reports carry it, so those of stopped tasks are ignored.
    incarnations: u64,
    recorder: Option<Recorder>,
    pod_reports: Option<crate::node::PodReports>,
    probe: Duration,
    tls: Option<Tls>,
    reports: mpsc::Sender<NodeReport>,
    incoming: mpsc::Receiver<NodeReport>,
    status: watch::Sender<Status>,
    current: Status,
    /// Follows the loop's events, and answers queries from them.
    observer: Observer,
    /// Time from which a tally may start traces of denials again.
    traces_resume: Instant,
    /// Queries that need the compiler, and wait for the end of a compilation.
    waiting: Vec<Request>,
    /// Nodes with a status that may differ from the published one.
    touched: BTreeSet<NodeName>,
    /// Receives the latest `nb_cfg` that all nodes of this controller have acknowledged.
    others: Option<watch::Sender<i64>>,
    /// [`Config::paused`].
    is_paused: bool,
    /// [`Config::next_hops`].
    next_hops: Option<watch::Sender<Option<NextHops>>>,
    /// [`Config::southbound`].
    southbound: Option<Feed>,
}

impl Main {
    fn new(
        config: &Config,
        northbound: Connection,
        status: watch::Sender<Status>,
        recorder: Option<Recorder>,
    ) -> Main {
        // If it is full, the node's task waits, and stops reading from its peer.
        let (reports, incoming) = mpsc::channel(REPORTS);
        let mut cluster = Cluster::default();
        if config.northbound_ready.is_some() {
            cluster.hold();
        }
        let mut compiler = Box::new(Compiler::new(config.compiler));
        let southbound = config.southbound.clone();
        Main {
            southbound: southbound.map(|link| Feed::new(link, &mut compiler)),
            cluster,
            ticked_at: Instant::now(),
            northbound,
            compiler: Some(compiler),
            compiling: None,
            worker: worker::Worker::default(),
            writing: None,
            written: None,
            nodes: BTreeMap::new(),
            unseeded: Vec::new(),
            watches: BTreeMap::new(),
            absences: absences::Absences::default(),
            pace: pace::Pace::default(),
            mirrors: BTreeMap::new(),
            peers: watch::Sender::default(),
            shared: Shared::default(),
            refusals: Refusals::default(),
            problems: ProblemQueue::default(),
            deferred: Vec::new(),
            leaving: JoinSet::new(),
            incarnations: 0,
            recorder,
            pod_reports: config.pod_reports.clone(),
            probe: config.probe,
            tls: config.tls.clone(),
            reports,
            incoming,
            status,
            current: Status::default(),
            observer: Observer::default(),
            traces_resume: Instant::now(),
            waiting: Vec::new(),
            touched: BTreeSet::new(),
            others: config.others.as_ref().map(|others| others.own.clone()),
            is_paused: false,
            next_hops: config.next_hops.clone(),
        }
    }

    async fn serve(
        &mut self,
        mut sources: Sources,
        cancel: &CancellationToken,
    ) -> Result<(), Error> {
        self.is_paused = *sources.paused.borrow_and_update();
        let first = sources.nodes.borrow_and_update().clone();
        self.handle(ClusterEvent::Nodes(first));
        if let Some(others) = &mut sources.others {
            let first = *others.borrow_and_update();
            self.handle(ClusterEvent::Others(first));
        }
        loop {
            match self.wake(&mut sources, cancel).await {
                Wake::Cancelled => return Ok(()),
                Wake::Northbound(None) => return Err(Error::NorthboundClosed),
                Wake::Northbound(Some(event)) => self.take_northbound(event),
                Wake::NorthboundReady => {
                    sources.ready = None;
                    while let Some(event) = sources.monitor.told() {
                        self.take_northbound(event);
                    }
                    self.handle(ClusterEvent::Unhold);
                }
                Wake::Nodes(nodes) => self.handle(ClusterEvent::Nodes(nodes)),
                Wake::Node(report) => self.take_reports(report),
                Wake::Compiled(Ok(compiled)) => self.take_compilation(*compiled).await?,
                Wake::Errand(Errand::Query(request)) => self.answer(*request).await?,
                Wake::Errand(Errand::Access(access)) => access(&mut self.observer),
                Wake::Compiled(Err(panic)) => return Err(Error::Compiler(panic)),
                Wake::Written(outcome) => {
                    self.writing = None;
                    self.written = Some(outcome);
                }
                Wake::Others(reached) => self.handle(ClusterEvent::Others(reached)),
                Wake::Paused(is_paused) => self.pause(is_paused, &mut sources.nodes),
                Wake::Inheritance(names) => self.prepare(names, &mut sources.nodes),
                Wake::Deadline => self.handle(ClusterEvent::Tick),
            }
            self.take_written(&mut sources.monitor);
            let released = self.pace.release(Instant::now());
            (released.iter().filter_map(|it| self.nodes.get(it)))
                .for_each(|it| it.mail.flows.wake());
            self.log_problems();
            self.publish();
            self.publish_next_hops();
            self.report_absences();
        }
    }

    async fn wake(&mut self, sources: &mut Sources, cancel: &CancellationToken) -> Wake {
        let Sources {
            monitor,
            nodes,
            ready,
            others,
            paused,
            inheritance,
            requests,
        } = sources;
        let deadlines = [
            self.cluster.deadline(self.ticked_at),
            self.problems.due_at(),
            self.absences.due_at(),
            self.pace.due_at(),
        ];
        let deadline = deadlines.into_iter().flatten().min();
        let (is_compiling, is_writing) = (self.compiling.is_some(), self.writing.is_some());
        let is_awaited = ready.is_some();
        tokio::select! {
            () = cancel.cancelled() => Wake::Cancelled,
            event = monitor.next(), if self.cluster.takes_northbound() => Wake::Northbound(event),
            changed = nodes.changed() => match changed {
                Ok(()) => Wake::Nodes(nodes.borrow_and_update().clone()),
                // The sender is dropped only at shutdown.
                Err(_) => Wake::Cancelled,
            },
            Ok(()) = inheritance.changed() => Wake::Inheritance(inheritance.borrow_and_update().clone()),
            Ok(()) = paused.changed() => Wake::Paused(*paused.borrow_and_update()),
            report = self.incoming.recv() => match report {
                Some(report) => Wake::Node(report),
                None => Wake::Cancelled,
            },
            compiled = async { self.compiling.as_mut().expect("guarded").await }, if is_compiling => {
                self.compiling = None;
                Wake::Compiled(compiled.map(Box::new).map_err(|error| error.to_string()))
            }
            outcome = async { self.writing.as_mut().expect("guarded").await }, if is_writing => Wake::Written(outcome),
            () = async { ready.as_mut().expect("guarded").await }, if is_awaited => Wake::NorthboundReady,
            // An error means that the sender was dropped, at shutdown.
            Ok(reached) = async { match others {
                Some(others) => others.changed().await.map(|()| *others.borrow_and_update()),
                None => std::future::pending().await,
            } } => Wake::Others(reached),
            () = sleep_until(deadline) => Wake::Deadline,
            Some(errand) = requests.recv(), if self.waiting.len() < QUERIES => Wake::Errand(errand),
            Some(_ended) = self.leaving.join_next() => Wake::Deadline,
        }
    }

    fn take_northbound(&mut self, event: weft_ovsdb::Event) {
        if let weft_ovsdb::Event::Disconnected { reason } = &event {
            tracing::warn!(reason, "northbound database is not reachable; trying again");
            self.observer
                .set_source_trouble(Some(format!("northbound database: {reason}")));
        } else {
            self.observer.set_source_trouble(None);
        }
        if let Some(southbound) = &self.southbound {
            southbound.follow_up(&event);
        }
        self.handle(ClusterEvent::Northbound(event));
    }

    /// Reports the result of a write-back, after all of its changes were handled. Otherwise the
    /// next one would repeat them.
    fn take_written(&mut self, monitor: &mut Monitor) {
        while self.cluster.takes_northbound()
            && let Some(outcome) = self.written.take()
        {
            match monitor.told() {
                None => self.handle(ClusterEvent::Written(outcome)),
                Some(event) => {
                    self.written = Some(outcome);
                    self.take_northbound(event);
                }
            }
        }
    }

    fn handle(&mut self, event: ClusterEvent) {
        let now = now();
        if let ClusterEvent::Nodes(nodes) = &event {
            let nodes = nodes
                .iter()
                .map(|(name, spec)| (name.clone(), spec.charge.is_ours()));
            self.observer.set_nodes(nodes.collect(), now.epoch_ms);
        }
        if matches!(event, ClusterEvent::Tick) {
            self.ticked_at = now.instant;
        }
        let effects = self.cluster.step(event, now);
        self.execute(effects);
    }

    /// Ends the sessions with the nodes that this controller owns, or begins them again.
    fn pause(&mut self, is_paused: bool, nodes: &mut watch::Receiver<Nodes>) {
        if self.is_paused == is_paused {
            return;
        }
        // Another controller may have taken nodes over during the pause.
        let nodes = nodes.borrow_and_update().clone();
        self.handle(ClusterEvent::Nodes(nodes));
        self.is_paused = is_paused;
        self.handle(ClusterEvent::Restart);
    }

    fn prepare(&mut self, inheritance: BTreeSet<NodeName>, nodes: &mut watch::Receiver<Nodes>) {
        // The takeover comes first. Otherwise the flows that were compiled for it would be dropped.
        if nodes.has_changed().unwrap_or(false) {
            let nodes = nodes.borrow_and_update().clone();
            self.handle(ClusterEvent::Nodes(nodes));
        }
        self.handle(ClusterEvent::Inheritance(inheritance));
    }

    fn execute(&mut self, effects: Vec<ClusterEffect>) {
        for effect in effects {
            match effect {
                ClusterEffect::Start(node, spec) => self.start(node, &spec),
                ClusterEffect::Stop(node) => {
                    self.current.nodes.remove(node.as_str());
                    self.touched.insert(node.clone());
                    self.refusals.forget(&node);
                    if let Some(tasks) = self.nodes.remove(&node) {
                        self.leaving.spawn(tasks.stop());
                    }
                }
                ClusterEffect::Compile(inputs) => self.compile(inputs),
                ClusterEffect::Deliver(node, update, stale_zones, generation) => {
                    if let Some(generation) = generation {
                        self.observer.sent(&node, generation);
                        if self.nodes.get(&node).is_some_and(|it| !it.has_watches) {
                            self.send_watches(&node);
                        }
                    }
                    if let Some(tasks) = self.nodes.get(&node) {
                        let waits = stale_zones.is_empty() && self.pace.holds(&node, &update);
                        tasks.mail.flows.leave_quietly(|delivery| {
                            delivery.stale_zones.extend(stale_zones);
                            delivery.update(update, generation);
                        });
                        if !waits {
                            tasks.mail.flows.wake();
                        }
                    }
                }
                ClusterEffect::Answer(node, answers) => {
                    self.instruct(&node, |it| it.answers.extend(answers));
                }
                // Allows or stops writes to the node's database, which need a confirmed identity.
                ClusterEffect::Believe(node, is) => {
                    self.instruct(&node, |it| it.is_trusted = Some(is));
                }
                ClusterEffect::Localnets(node, localnets) => {
                    self.instruct(&node, |it| it.localnets = Some(localnets));
                }
                ClusterEffect::Dial(node, bridge) => {
                    if let Some(tasks) = self.nodes.get(&node) {
                        tasks.mail.flows.leave(|delivery| {
                            delivery.dial = true;
                            delivery.bridge = Some(bridge);
                        });
                    }
                }
                ClusterEffect::Peers(peers) => drop(self.peers.send_replace(Arc::new(peers))),
                // The node's part in switching encryption on or off: which step of that change it
                // records in its database, and whether it sends probes.
                ClusterEffect::Duty(duty) => {
                    if let Some(tasks) = self.nodes.get_mut(&duty.node) {
                        if duty.step.is_some() && tasks.step != duty.step {
                            tasks.step = duty.step;
                            tasks.mail.instructions.leave(|it| it.step = duty.step);
                        }
                        tasks.set_probing(duty.probes.then(|| self.peers.subscribe()));
                    }
                }
                ClusterEffect::VirtualParents(parents) => {
                    if let Some(southbound) = &self.southbound {
                        southbound.set_virtual_parents(parents);
                    }
                }
                ClusterEffect::Write(operations) => {
                    let northbound = self.northbound.clone();
                    let write = async move {
                        northbound
                            .transact(operations)
                            .await
                            .map(drop)
                            .map_err(|error| error.to_string())
                    };
                    self.writing = Some(write.boxed());
                }
            }
        }
    }

    /// Changes the instructions for a node's OVSDB task, if it has one.
    fn instruct(&self, node: &NodeName, change: impl FnOnce(&mut Instructions)) {
        if let Some(tasks) = self.nodes.get(node) {
            tasks.mail.instructions.leave(change);
        }
    }

    fn start(&mut self, node: NodeName, spec: &NodeSpec) {
        if self.is_paused && spec.charge.is_ours() {
            let paused = NodeStatus {
                trouble: "this replica has lost its Lease, and changes no node".to_owned(),
                ..NodeStatus::default()
            };
            self.current.nodes.insert(node.to_string(), paused);
            self.observer.set_reachable(&node, false, now().epoch_ms);
            self.touched.insert(node);
            return;
        }
        self.incarnations += 1;
        let mut configuration = Configuration::new(spec.encap_ip, spec.controller_target());
        // The term grows with each change of the controllers. A node refuses writes of older terms.
        configuration.term = spec.charge.term();
        // An offer lists a node's physical networks and options. The southbound view shows it, and
        // a controller that runs alone stores it for its next start (`cluster/memory.rs`).
        let reports_offers =
            self.southbound.is_some() || spec.charge == crate::nodes::Keeper::Alone;
        let tasks = NodeTasks::start(
            &node,
            self.incarnations,
            spec,
            configuration,
            self.reports.clone(),
            &SessionSettings {
                recorder: self.recorder.as_ref(),
                probe: self.probe,
                tls: self.tls.as_ref(),
                shared: &self.shared,
                reports_offers,
                pod_reports: self.pod_reports.as_ref(),
            },
        );
        self.nodes.insert(node.clone(), tasks);
        self.handle(ClusterEvent::Attempt(node.clone(), Attempt::Began));
        let fresh = NodeStatus {
            is_kept: spec.charge.is_ours(),
            ..NodeStatus::default()
        };
        self.current.nodes.insert(node.to_string(), fresh);
        self.touched.insert(node.clone());
        self.unseeded.push(node);
        self.seed();
    }

    /// Sends all compiled flows to newly started tasks, before any delta. Does nothing during a
    /// compilation, and is called again after it.
    fn seed(&mut self) {
        let Some(compiler) = &self.compiler else {
            return;
        };
        for node in self.unseeded.drain(..) {
            if let (Some(state), Some(tasks)) = (compiler.desired(&node), self.nodes.get(&node)) {
                tasks
                    .mail
                    .flows
                    .leave(|it| it.update(whole_update(state), None));
            }
        }
    }

    fn compile(&mut self, inputs: Vec<Update>) {
        let mut compiler = *self
            .compiler
            .take()
            .expect("there is one compilation at a time");
        begin_compilation(&mut self.observer, &inputs, now().epoch_ms);
        if let Some(southbound) = &mut self.southbound {
            southbound.compiling(&inputs);
        }
        let span = tracing::Span::current();
        self.compiling = Some(self.worker.spawn(move || {
            let _entered = span.entered();
            let started = Instant::now();
            apply_updates(&mut compiler, inputs);
            let (compilation, updates) = compile_updates(&mut compiler);
            Compiled {
                compiler,
                compilation,
                updates,
                took: started.elapsed(),
            }
        }));
    }

    async fn take_compilation(&mut self, compiled: Compiled) -> Result<(), Error> {
        let Compiled {
            mut compiler,
            compilation,
            updates,
            took,
        } = compiled;
        self.take_watches(&mut compiler);
        if let Some(southbound) = &mut self.southbound {
            southbound.compiled(&mut compiler);
        }
        self.compiler = Some(Box::new(compiler));
        self.observer.compiled(&compilation, took);
        self.answer_waiting().await?;
        for diagnostic in &compilation.diagnostics_removed {
            self.problems.resolve(diagnostic);
        }
        for diagnostic in compilation.diagnostics_added {
            self.problems.add(diagnostic);
        }
        let changed = updates.values();
        let changed =
            changed.map(|it| it.first_flows.len() + it.delta.flows.len() + it.delta.groups.len());
        let changed: usize = changed.sum();
        tracing::debug!(
            units = compilation.statistics.units_compiled,
            encoded = compilation.statistics.flows_encoded,
            nodes = updates.len(),
            changed,
            layered = updates.values().filter(|it| it.layers.is_some()).count(),
            took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
            "compiled"
        );
        // New tasks get the state after this compilation. Its delta, which follows, changes nothing
        // for them.
        self.seed();
        self.handle(ClusterEvent::Compiled(updates));
        for report in std::mem::take(&mut self.deferred) {
            self.take_report(report);
        }
        Ok(())
    }

    /// Logs changed problems of rows, as far as the limit allows. The others follow at
    /// [`ProblemQueue::due_at`].
    fn log_problems(&mut self) {
        while let Some(report) = self.problems.next_report(Instant::now()) {
            let ProblemReport {
                problem,
                is_resolved,
                withheld,
            } = report;
            let Diagnostic {
                table, uuid, name, ..
            } = &*problem;
            if is_resolved {
                tracing::info!(table, row = %uuid, %name, withheld, "resolved: {problem}");
            } else {
                tracing::warn!(table, row = %uuid, %name, withheld, "{problem}");
            }
        }
    }

    /// Publishes the state to the status, to other controllers and to the southbound view.
    fn publish(&mut self) {
        self.current.generation = self.cluster.generation();
        (self.current.ports_bound, self.current.ports_installed) = self.cluster.port_counts();
        let [compiled, own, all] = self.cluster.progress().map(Option::unwrap_or_default);
        (self.current.sb_cfg, self.current.hv_cfg) = (compiled, all);
        if let Some(others) = &self.others {
            others.send_if_modified(|last| std::mem::replace(last, own) != own);
        }
        let touched = std::mem::take(&mut self.touched);
        if let Some(southbound) = &mut self.southbound {
            // A holder is the live node that serves a gateway port or address, and candidates are
            // the nodes that may. The view starts only after each candidate was reached or failed.
            if let Some(holders) = weft_inspect::internal::take_router_holders(&mut self.observer) {
                southbound.set_holders(holders);
            }
            let mut candidates = weft_inspect::internal::candidates(&self.observer);
            let awaits_holders = || candidates.any(|it| self.cluster.is_pending(it));
            southbound.publish(&self.cluster, &touched, now(), awaits_holders);
        }
        for node in &touched {
            if let Some(status) = self.current.nodes.get_mut(node.as_str()) {
                status.explain_switch(self.cluster.is_pending(node));
            }
        }
        self.status
            .send_if_modified(|published| published.update(&self.current, &touched));
    }

    async fn shut_down(&mut self) {
        // Close the channel first, so that tasks do not wait for it.
        self.incoming.close();
        for tasks in std::mem::take(&mut self.nodes).into_values() {
            self.leaving.spawn(tasks.stop());
        }
        while self.leaving.join_next().await.is_some() {}
        if let Some(writing) = self.writing.take() {
            // The result does not matter, because the next start writes the same again.
            let _result_unused = tokio::time::timeout(WRITE_TIMEOUT, writing).await;
        }
        if let Some(compiling) = self.compiling.take() {
            let _result_unused = compiling.await;
        }
    }
}

fn now() -> Now {
    let epoch = UNIX_EPOCH.elapsed().unwrap_or_default();
    Now {
        instant: Instant::now(),
        epoch_ms: u64::try_from(epoch.as_millis()).unwrap_or(u64::MAX),
    }
}

/// Capacity of the channel from the nodes' tasks.
const REPORTS: usize = 256;
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
