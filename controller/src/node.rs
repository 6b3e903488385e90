//! The two tasks of a node, which convert bytes to events and effects to bytes.
//!
//! ```text
//!              ┌ Mailbox<Instructions> ─▶ ovsdb task    (chassis.rs) ◀─▶ ovsdb-server  ┐
//!  main loop ──┤                                                                       ├──▶ reports ──▶ main loop
//!              └ Mailbox<Delivery> ─────▶ openflow task (session.rs) ◀─▶ ovs-vswitchd  ┘    mpsc, bounded
//! ```
//!
//! The main loop never waits for a node, because mailboxes merge their contents. If the channel of
//! reports is full, a node's tasks wait and stop reading from their peers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;
use weft_compiler::NodeName;
use weft_compiler::internal::Uplinks;
use weft_inspect::internal::{DroppedRequests, Fault};
use weft_inspect::snapshot::{Counters, Traffic};
use weft_schema::health_check::Endpoint;
use weft_schema::internal::encryption::Step;
use weft_stream::internal::sleep_until;
use weft_stream::{PeerName, Tls, TlsClient};
use weft_untrusted::Allowance;

use crate::chassis::{Configuration, Facts, Offer, Readiness};
use crate::cluster::Link;
use crate::examination::{Hearing, Peers, Prober};
use crate::mailbox::{Delivery, Instructions, Mailbox};
use crate::nodes::NodeSpec;
use crate::ports::ClaimChanges;
use crate::record::{ProxyReports, Readers, Resolved, Tally};
use crate::recording::{Recorder, Side, Track};
use crate::session::ledger::Counts;
use crate::session::{KnownEntries, Refusal, Totals};
use crate::status::HostStatus;
use crate::taps::Orders;

mod openflow;
mod ovsdb;
mod turns;
mod writer;

/// State that the OpenFlow sessions of a controller share.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    turns: Arc<turns::Turns>,
    known: Arc<KnownEntries>,
    /// Limits the log lines about bundles. One changed endpoint causes a bundle for every node.
    bundle_lines: Arc<Mutex<Allowance>>,
}

impl Shared {
    fn is_bundle_logged(&self, now: Instant) -> bool {
        let lines = self.bundle_lines.lock();
        lines.unwrap_or_else(PoisonError::into_inner).take(1, now)
    }
}

impl Default for Shared {
    fn default() -> Shared {
        let lines = Allowance::new(BUNDLE_LINES_OF_ALL, Duration::from_secs(1));
        Shared {
            turns: Arc::default(),
            known: Arc::default(),
            bundle_lines: Arc::new(Mutex::new(lines)),
        }
    }
}

/// The mailboxes of a node's tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mailboxes {
    pub(crate) flows: Arc<Mailbox<Delivery>>,
    pub(crate) instructions: Arc<Mailbox<Instructions>>,
    pub(crate) traffic: Arc<Mailbox<TrafficRequests>>,
    /// Requests of commands that examine the switch (`taps.rs`).
    pub(crate) orders: Arc<Mailbox<Orders>>,
    readers: Arc<Mailbox<Readers>>,
}

/// Reports of a node's tasks to the main loop.
#[derive(Debug)]
pub(crate) enum Report {
    /// The state of the node's Open vSwitch, and the changes of its *claims*: the interfaces that
    /// name a logical switch port. The facts themselves list no claims.
    Facts(Arc<Facts>, ClaimChanges),
    OvsdbConnected(bool),
    /// Why the node's database cannot be reached. Empty once it can.
    Trouble(String),
    /// What is wrong in the node's database now.
    Faults(Vec<Fault>),
    /// The entries of the host's table of connections, and their limit.
    Connections(Option<[u64; 2]>),
    /// The networks for which the host passes ARP and neighbour discovery to the switch. Sent
    /// before the facts of the same rows.
    Uplinks(Option<Uplinks>),
    /// For each gateway node or next hop that the switch watches by BFD: whether it is alive.
    Verdicts(BTreeMap<NodeName, bool>),
    /// The switch had taken this gateway for dead, and sees it again.
    Recovered(NodeName),
    /// What the node's database shows about encryption. Sent before the facts of the same rows.
    Readiness(Readiness),
    /// The node's physical networks and options. Sent before the facts of the same rows, and only
    /// if `reports_offers` is set.
    Offer(Offer),
    /// What the encrypted probes of other nodes have shown.
    Hearing(Hearing),
    /// The OpenFlow session came up or went down.
    Link(Link),
    /// The switch answers, and waits for its first read. Sent once until the link is up.
    Queued,
    /// The switch is connected, but has not answered for this time. `None` once it does.
    Silent(Option<Duration>),
    /// The switch has the flows of all compilations up to this number.
    Acknowledged(u64),
    /// All flows and groups that the switch refuses. Sent before the acknowledgement of the others.
    Refused(Vec<Refusal>),
    /// Endpoints that are now online (`true`) or offline.
    Endpoints(Vec<(Endpoint, bool)>),
    /// Virtual ports, each with the parent that has announced its address.
    VirtualParents(Vec<(uuid::Uuid, uuid::Uuid)>),
    /// What a probe of the node's host has shown.
    Host(HostStatus),
    /// The counters of the switch, every few probe intervals.
    Counters(Counters, DroppedRequests),
    /// New counts of connections (`record.rs`), and the queries that have waited for them.
    Record(Tally, Readers),
    /// The names that pods have resolved. Sent before the counts of their connections.
    Resolved(Vec<Resolved>),
    /// New counts of requests.
    Requests(ProxyReports),
    /// Number of flows that another program had changed.
    Repaired(usize),
    Progress {
        flows: Counts,
        groups: Counts,
        totals: Totals,
    },
}

/// A report, and the node that it is about. `incarnation` distinguishes the node's current tasks
/// from earlier ones.
#[derive(Debug)]
pub(crate) struct NodeReport {
    pub(crate) node: NodeName,
    pub(crate) incarnation: u64,
    pub(crate) report: Report,
}

/// Settings of the sessions with all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionSettings<'a> {
    pub(crate) recorder: Option<&'a Recorder>,
    pub(crate) probe: Duration,
    /// Certificates for nodes that are reached over `ssl:`. Each node's certificate must contain
    /// its name.
    pub(crate) tls: Option<&'a Tls>,
    pub(crate) shared: &'a Shared,
    /// True if the tasks send [`Report::Offer`].
    pub(crate) reports_offers: bool,
    pub(crate) pod_reports: Option<&'a PodReports>,
}

/// The way to northd for what nodes report about the pods of another pod network.
pub(crate) type PodReports = mpsc::Sender<Vec<weft_schema::internal::cover::Reported>>;

/// OpenFlow ports, each with the receiver of its counters.
type TrafficRequests = Vec<(u32, oneshot::Sender<Traffic>)>;

/// The running tasks of a node.
#[derive(Debug)]
pub(crate) struct NodeTasks {
    pub(crate) incarnation: u64,
    pub(crate) mail: Mailboxes,
    pub(crate) tls: Option<TlsClient>,
    /// True once the OVSDB task has got a list of watches.
    pub(crate) has_watches: bool,
    /// The last step of encryption that the OVSDB task has got.
    pub(crate) step: Option<Step>,
    reporter: Reporter,
    /// Ends the task that sends encrypted probes. `None` while there is none.
    probing: Option<CancellationToken>,
    tasks: JoinSet<()>,
}

impl NodeTasks {
    /// Starts both tasks. For a node that another controller owns, starts only the OVSDB task.
    pub(crate) fn start(
        node: &NodeName,
        incarnation: u64,
        spec: &NodeSpec,
        configuration: Configuration,
        reports: mpsc::Sender<NodeReport>,
        settings: &SessionSettings<'_>,
    ) -> NodeTasks {
        // With TLS, the name is always valid: otherwise the nodes file would have been refused.
        let name = PeerName::new(node.as_str()).ok();
        let tls = settings.tls.zip(name).map(|(tls, name)| tls.to(name));
        let mail = Mailboxes::default();
        let reporter = Reporter {
            node: node.clone(),
            incarnation,
            reports,
            cancel: CancellationToken::new(),
        };
        let of_task = |side| TaskSettings {
            reporter: reporter.clone(),
            track: (settings.recorder).map(|it| it.track(node, incarnation, side)),
            probe: settings.probe,
            tls: tls.clone(),
        };
        let mut tasks = JoinSet::new();
        let span = tracing::info_span!("ovsdb", %node);
        let mut chassis = ovsdb::Task::new(
            spec.ovsdb.clone(),
            configuration,
            mail.instructions.clone(),
            of_task(Side::Ovsdb),
        );
        chassis.reports_offers = settings.reports_offers;
        chassis.pod_reports = settings.pod_reports.cloned();
        tasks.spawn(Box::new(chassis).run().instrument(span));
        if spec.charge.is_ours() {
            let span = tracing::info_span!("openflow", %node);
            let session = openflow::Task::new(
                spec.clone(),
                mail.clone(),
                settings.shared.clone(),
                of_task(Side::Openflow),
            );
            tasks.spawn(Box::new(session).run().instrument(span));
        }
        NodeTasks {
            incarnation,
            mail,
            tls,
            has_watches: false,
            step: None,
            reporter,
            probing: None,
            tasks,
        }
    }

    /// Requests the current counters of the node's record of connections. The result completes once
    /// the main loop has applied them. While the switch does not answer, it does not complete.
    pub(crate) fn read_record(&self) -> oneshot::Receiver<()> {
        let (reader, read) = oneshot::channel();
        self.mail.readers.leave(|readers| {
            readers.retain(|it| !it.is_closed());
            readers.push(reader);
        });
        read
    }

    /// Starts a third task, which sends encrypted probes to these peers, unless it runs. `None`
    /// ends it.
    pub(crate) fn set_probing(&mut self, peers: Option<watch::Receiver<Arc<Peers>>>) {
        let Some(peers) = peers else {
            if let Some(probing) = self.probing.take() {
                probing.cancel();
            }
            return;
        };
        if self.probing.is_some() {
            return;
        }
        // Earlier tasks of this kind have ended.
        while self.tasks.try_join_next().is_some() {}
        let reporter = self.reporter.clone();
        let mut prober = Prober::new(reporter.node.clone(), self.mail.orders.clone(), peers);
        let cancel = self.probing.insert(reporter.cancel.child_token()).clone();
        self.tasks.spawn(async move {
            while let Some(hearing) = cancel.run_until_cancelled(prober.next()).await {
                reporter.report(Report::Hearing(hearing)).await;
            }
        });
    }

    /// Ends all tasks and waits for them. The flows stay installed.
    pub(crate) async fn stop(mut self) {
        self.reporter.cancel.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "a node's task panicked; please report this");
            }
        }
    }
}

/// Settings that both tasks of a node have.
struct TaskSettings {
    reporter: Reporter,
    /// Where the task records its events. `None` if sessions are not recorded.
    track: Option<Track>,
    /// Idle time after which the connection is probed.
    probe: Duration,
    /// Certificates for a node that is reached over `ssl:`.
    tls: Option<TlsClient>,
}

/// Sends a node's reports.
#[derive(Clone, Debug)]
struct Reporter {
    node: NodeName,
    incarnation: u64,
    /// If it is full, the task waits. The main loop reads reports without waiting for anything
    /// else.
    reports: mpsc::Sender<NodeReport>,
    cancel: CancellationToken,
}

impl Reporter {
    async fn report(&self, report: Report) {
        let report = NodeReport {
            node: self.node.clone(),
            incarnation: self.incarnation,
            report,
        };
        tokio::select! {
            () = self.cancel.cancelled() => {}
            // The channel is closed only when the main loop ends, which cancels this task too.
            _sent = self.reports.send(report) => {}
        }
    }
}

/// Number of log lines about the bundles of all nodes in a second.
const BUNDLE_LINES_OF_ALL: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tasks_of_a_node_fit_their_budget() {
        fn size<T, F>(_run: impl Fn(Box<T>) -> F) -> [usize; 2] {
            [size_of::<T>(), size_of::<F>()]
        }
        let bytes = [size(ovsdb::Task::run), size(openflow::Task::run)];
        assert!(
            bytes.as_flattened().iter().sum::<usize>() <= 11_800,
            "{bytes:?}"
        );
    }
}
