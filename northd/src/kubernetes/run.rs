//! The task that keeps a northbound database in line with an API server.
//!
//! It wakes up for changes of objects, written notes and events of the database. Each time it
//! translates what has changed, and submits what is missing. Changes that arrive together are one
//! step. The *index* translates objects into rows, and the *keeper* writes them to the database. A
//! *note* is an annotation or a status that the leader writes to an object, such as a pod's
//! address.
//!
//! ```text
//!  follows ─gets the Lease─▶ catches up (`catch_up`) ─▶ leads ─loses the Lease─▶ follows
//! ```

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use futures::{Stream, StreamExt as _};
use ipnet::IpNet;
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use weft_ovsdb::Connection;
use weft_schema::internal::cover::Reported;
use weft_schema::internal::kinds::Kind;
use weft_schema::internal::settings::{Features, ProxyNeeds, SetupNeeds};
use weft_untrusted::ProblemQueue;

use super::catch_up::{CatchUp, Progress};
use super::events::{self, Change};
use super::listing::{Listing, Revised};
use super::notes::Notes;
use super::revision::Revision;
use super::watch::changes;
use crate::diagnostic::Diagnostic;
use crate::index::edge::bgp::RouteTable;
use crate::index::{self, ConfigError, Index};
use crate::inquiry::{self, Inquiries, Inquiry};
use crate::keeper::{self, DatabaseError, Keeper};
use crate::problem_log::{held_back, publish, send_if_new};
use crate::reports::Reports;

/// Configuration of [`run_kubernetes`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses and names of the cluster. `derive_endpoints`, `service_cidrs` and `records` are
    /// ignored, because they follow from the use of an API server.
    pub index: index::Config,
    /// Receives `true` once the database holds the rows of all objects. A reader that takes an
    /// empty database for complete would treat every pod as deleted.
    pub synchronized: Option<watch::Sender<bool>>,
    /// Receives the nodes, each with its host's own addresses, whenever they change.
    pub nodes: Option<watch::Sender<BTreeMap<Arc<str>, Vec<IpAddr>>>>,
    /// Receives a line for each problem of an object, whenever they change. At most a hundred, then
    /// their number.
    pub problems: Option<watch::Sender<Vec<String>>>,
    /// True if this replica leads. Only the leader assigns addresses and writes to the API server.
    /// The other replicas derive the same rows from what it wrote.
    pub leads: watch::Receiver<bool>,
    /// Whether `NB_Global.nb_cfg` is set to the revision of the API server that the rows correspond
    /// to. Only for a database that no other program writes to.
    pub says_revision: bool,
}

/// Why northd cannot start or continue.
#[derive(Debug, Error)]
pub enum Error {
    /// The configuration cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The database cannot be kept.
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// Keeps the northbound database in line with the API server, until cancelled. Waits for an API
/// server that cannot be reached.
///
/// # Errors
/// At the start: the configuration or the database cannot be used. Later: the database's connection
/// is closed for good.
pub async fn run_kubernetes(
    config: Config,
    client: kube::Client,
    nb: Connection,
    cancel: CancellationToken,
) -> Result<(), Error> {
    run_kubernetes_with(config, client, nb, inquiry::none(), cancel).await
}

/// Like [`run_kubernetes`], and answers inquiries.
///
/// # Errors
/// See [`run_kubernetes`].
pub async fn run_kubernetes_with(
    config: Config,
    client: kube::Client,
    nb: Connection,
    inquiries: Inquiries,
    cancel: CancellationToken,
) -> Result<(), Error> {
    run_replica(config, Replica::default(), client, nb, inquiries, cancel).await
}

/// The replica that northd is a part of.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// Namespace and name of the replica's pod. Without one, a new leader lists all objects again.
    pub pod: Option<(String, String)>,
    /// Networks of the pods of another pod network that weft replaces; empty without a migration.
    /// They overlap no network of weft's pods and hosts.
    pub migrate_from: Vec<IpNet>,
    /// The settings that northd reads as they are.
    pub features: Features,
    /// Receives what objects such as pools require of the nodes, whenever that changes.
    pub external: Option<watch::Sender<Option<SetupNeeds>>>,
    /// The table in which northd keeps the sessions and routes of BGP.
    pub routes: Option<watch::Sender<RouteTable>>,
    /// Receives the HTTP rules whenever they change. It has `None` until all objects are read.
    pub proxy: Option<watch::Sender<Option<ProxyNeeds>>>,
    /// What nodes report about the pods of another pod network.
    pub reports: Reports,
}

/// Like [`run_kubernetes_with`], as a part of this replica.
///
/// # Errors
/// See [`run_kubernetes`].
pub async fn run_replica(
    config: Config,
    replica: Replica,
    client: kube::Client,
    nb: Connection,
    mut inquiries: Inquiries,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let index = index::Config {
        derive_endpoints: false,
        service_cidrs: Vec::new(),
        ..config.index
    };
    let keeper = tokio::select! {
        () = cancel.cancelled() => return Ok(()),
        keeper = Keeper::new(nb.clone(), config.synchronized, &replica.features) => keeper?,
    };
    let revision = match config.says_revision {
        true => tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            revision = Revision::begin(&client, &nb) => Some(revision.map_err(DatabaseError::from)?),
        },
        false => None,
    };
    let mut leads = config.leads;
    // If the channel is full, the problem gets no Event. The log has it.
    let (events, published) = mpsc::channel(EVENTS);
    let is_leader = *leads.borrow_and_update();
    let records = records_of(is_leader);
    let (index, features) = (index::Config { records, ..index }, replica.features);
    let mut index = Index::with(index, features.clone(), replica.migrate_from)?;
    if let Some((namespace, _)) = &replica.pod {
        index.set_own_namespace(namespace);
    }
    let mut task = Task {
        index,
        is_leader,
        catch_up: CatchUp::new(client.clone(), replica.pod),
        listing: listing(&features),
        features,
        external: replica.external,
        routes: replica.routes,
        proxy: replica.proxy,
        reports: replica.reports,
        notes: Notes::new(client.clone(), events.clone()),
        keeper,
        nodes: config.nodes,
        problem_lines: config.problems,
        events,
        has_compared: false,
        revision,
        problems: ProblemQueue::default().shared_by(Diagnostic::namespace),
    };
    let run = task.run(client.clone(), &mut leads, &mut inquiries);
    tokio::select! {
        () = cancel.cancelled() => Ok(()),
        () = events::publish(client.clone(), published) => Ok(()),
        result = run => result,
    }
}

/// Returns a listing that waits for all kinds that configure the network.
fn listing(features: &Features) -> Listing {
    let kinds = Kind::enforced().filter(|kind| kind.is_watched(features));
    Listing::new(kinds.map(|kind| kind.name))
}

/// Returns how the index gets addresses. The leader assigns them and stores them in annotations.
/// Other replicas only read those.
fn records_of(is_leader: bool) -> index::Records {
    match is_leader {
        true => index::Records::Annotations,
        false => index::Records::Others,
    }
}

struct Task {
    index: Index,
    /// True if this replica has the Lease, and has caught up with the previous leader.
    is_leader: bool,
    catch_up: CatchUp,
    listing: Listing,
    features: Features,
    /// [`Replica::external`].
    external: Option<watch::Sender<Option<SetupNeeds>>>,
    routes: Option<watch::Sender<RouteTable>>,
    proxy: Option<watch::Sender<Option<ProxyNeeds>>>,
    reports: Reports,
    notes: Notes,
    keeper: Keeper,
    nodes: Option<watch::Sender<BTreeMap<Arc<str>, Vec<IpAddr>>>>,
    problem_lines: Option<watch::Sender<Vec<String>>>,
    events: mpsc::Sender<Change>,
    /// True if all rows in the database were compared with those of this index.
    has_compared: bool,
    revision: Option<Revision>,
    problems: ProblemQueue<Diagnostic>,
}

/// Everything that can wake the task.
enum Wake {
    /// This replica has the Lease now, or has lost it.
    Leads(bool),
    CatchUp(Progress),
    Database(keeper::Wake),
    Written(Vec<index::Note>),
    Reported(Vec<Reported>),
    /// Problems that were held back are due.
    Problems,
    Inquiry(Inquiry),
    Changes(Vec<Revised>),
}

impl Task {
    /// Runs until the database's connection is closed.
    async fn run(
        &mut self,
        client: kube::Client,
        leads: &mut watch::Receiver<bool>,
        inquiries: &mut Inquiries,
    ) -> Result<(), Error> {
        let mut changes = changes(&client, &self.features).ready_chunks(TOGETHER);
        loop {
            let wake = tokio::select! {
                // The Lease comes first, so that no note is written after it was lost.
                biased;
                Ok(()) = leads.changed() => Wake::Leads(*leads.borrow_and_update()),
                wake = self.wake(&mut changes, inquiries) => wake?,
            };
            match wake {
                Wake::Leads(leads) => {
                    // Even if it leads again, another replica may have led in between.
                    self.stop_leading(&client);
                    if leads {
                        self.catch_up.begin();
                    }
                }
                Wake::CatchUp(Progress::Marked) => {}
                Wake::CatchUp(Progress::Failed) => {
                    changes = super::watch::changes(&client, &self.features).ready_chunks(TOGETHER);
                    self.listing = listing(&self.features);
                    self.start_leading();
                }
                Wake::Database(wake) => self.keeper.observe(wake, self.index.desired()),
                Wake::Written(notes) => notes.iter().for_each(|note| self.index.noted(note)),
                Wake::Reported(all) => all.into_iter().for_each(|it| self.index.hear(it)),
                Wake::Problems => self.report_problems(),
                Wake::Inquiry(inquiry) => {
                    inquiry(&self.index, &Vec::from_iter(self.index.diagnostics()));
                    continue;
                }
                Wake::Changes(changes) => self.apply(changes),
            }
            // A list is not ordered by revision. So it shows that this replica has caught up only
            // when it is complete.
            if !self.listing.is_listing("Pod") && self.catch_up.take_done() {
                self.start_leading();
            }
            if self.keeper.northbound.is_known() && self.listing.is_complete() {
                self.translate();
                self.report_problems();
                if !std::mem::replace(&mut self.has_compared, true) {
                    // Rows of objects that were deleted before this index started are not among its
                    // changes.
                    self.keeper.northbound.mark_all_dirty(self.index.desired());
                }
                let revision = self.revision.as_ref().map(Revision::operations);
                let rows = self.index.desired();
                if self.keeper.submit(rows, revision.unwrap_or_default()).await
                    && let Some(revision) = &mut self.revision
                {
                    revision.written();
                }
            }
        }
    }

    /// Waits for anything but the Lease. Cancel-safe.
    async fn wake(
        &mut self,
        changes: &mut (impl Stream<Item = Vec<Revised>> + Unpin),
        inquiries: &mut Inquiries,
    ) -> Result<Wake, Error> {
        Ok(tokio::select! {
            progress = self.catch_up.next() => Wake::CatchUp(progress),
            wake = self.keeper.next() => Wake::Database(wake?),
            notes = self.notes.next() => Wake::Written(notes),
            reported = self.reports.next() => Wake::Reported(reported),
            () = held_back(&self.problems) => Wake::Problems,
            Some(inquiry) = inquiries.recv() => Wake::Inquiry(inquiry),
            Some(changes) = changes.next() => Wake::Changes(changes),
        })
    }

    fn apply(&mut self, changes: Vec<Revised>) {
        for (revision, change) in changes {
            if change.is_of_pod() {
                self.catch_up.reach(revision);
            }
            self.listing.apply(&mut self.index, change);
            if let Some(known) = &mut self.revision {
                known.reach(revision);
            }
        }
    }

    fn start_leading(&mut self) {
        self.is_leader = true;
        self.index.set_records(records_of(true));
        // The previous leader may have ended before it published their Events.
        self.problems = ProblemQueue::default().shared_by(Diagnostic::namespace);
        for problem in self.index.diagnostics() {
            self.problems.add(problem);
        }
    }

    /// Abandons all writes, also those that have begun.
    fn stop_leading(&mut self, client: &kube::Client) {
        self.catch_up.cancel();
        if std::mem::take(&mut self.is_leader) {
            self.index.set_records(records_of(false));
            self.notes = Notes::new(client.clone(), self.events.clone());
            let _ = self.events.try_send(Change::Withdrawn);
        }
    }

    /// Logs changed problems, as far as the limit allows, and sends the new ones as Events.
    fn report_problems(&mut self) {
        while let Some(report) = self.problems.next_report(Instant::now()) {
            let (problem, withheld) = (&report.problem, report.withheld);
            if report.is_resolved {
                info!(withheld, "resolved: {problem}");
                continue;
            }
            warn!(withheld, "{problem}");
            if self.is_leader {
                let problem = Diagnostic::clone(problem);
                let _ = self.events.try_send(Change::Reported(problem));
            }
        }
    }

    /// Translates the pending changes, and passes on the results: rows, notes, problems, nodes,
    /// routes and HTTP rules.
    fn translate(&mut self) {
        let translation = self.index.step();
        let rows = translation.changes.len();
        if rows > 0 {
            debug!(rows, "API server: rows to change");
        }
        let changed = translation.changes.iter().map(|change| change.uuid);
        self.keeper.northbound.mark_dirty(changed);
        if self.is_leader {
            for note in translation.notes {
                self.notes.want(note);
            }
        }
        if let Some(lines) = &self.problem_lines
            && !(translation.reported.is_empty() && translation.resolved.is_empty())
        {
            publish(lines, self.index.diagnostics());
        }
        for problem in translation.resolved {
            // At once, because its Event may not be published yet.
            if self.problems.resolve(&problem) && self.is_leader {
                let _ = self.events.try_send(Change::Resolved(problem));
            }
        }
        for problem in translation.reported {
            let again = self.is_leader.then(|| problem.clone());
            // Its Event may have been dropped when it was resolved.
            if self.problems.add(problem)
                && let Some(problem) = again
            {
                let _ = self.events.try_send(Change::Reported(problem));
            }
        }
        if let Some(sender) = &self.nodes
            && let Some(nodes) = self.index.take_nodes()
        {
            send_if_new(sender, nodes);
        }
        if let Some(sender) = &self.external {
            send_if_new(sender, Some(self.index.setup_needs()));
        }
        if let Some(sender) = &self.routes {
            sender.send_if_modified(|table| self.index.update_routes(table));
        }
        if let Some(sender) = &self.proxy {
            sender.send_if_modified(|needs| self.index.update_proxy_needs(needs));
        }
    }
}

/// Number of changes that are translated in one step if they have arrived already.
const TOGETHER: usize = 1024;
/// Capacity of the channel of problems that wait for their Event.
const EVENTS: usize = 256;

#[cfg(test)]
mod tests;
