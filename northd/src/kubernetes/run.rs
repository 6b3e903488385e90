//! The task that keeps a northbound database in line with an API server.
//!
//! It wakes up for changes of objects, written notes and events of the database. Each time it translates what has changed, and submits
//! what is missing. Changes that arrive together are one step.
//!
//! Must not: interpret objects or rows.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt as _;
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use weft_ovsdb::Connection;
use weft_untrusted::ProblemQueue;

use super::events::{self, Change};
use super::listing::Listing;
use super::notes::Notes;
use super::revision::Revision;
use super::watch::{KINDS, changes};
use crate::diagnostic::Diagnostic;
use crate::index::{self, ConfigError, Index};
use crate::inquiry::{self, Inquiries};
use crate::keeper::{DatabaseError, Keeper};
use crate::problem_log::{held_back, publish};

/// Configuration of [`run_kubernetes`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses and names of the cluster. `derive_endpoints`, `service_cidrs` and `records` are ignored, because they follow from the use of an API
    /// server.
    pub index: index::Config,
    /// Receives `true` once the database holds the rows of all objects. A reader that takes an empty database for complete
    /// would treat every pod as deleted.
    pub synchronized: Option<watch::Sender<bool>>,
    /// Receives the nodes, each with its host's own addresses, whenever they change.
    pub nodes: Option<watch::Sender<BTreeMap<Arc<str>, Vec<IpAddr>>>>,
    /// Receives a line for each problem of an object, whenever they change. At most a hundred, then their number.
    pub problems: Option<watch::Sender<Vec<String>>>,
    /// True if this replica leads. Only the leader assigns addresses and writes to the API server. The other replicas derive the same rows from what it wrote.
    pub leads: watch::Receiver<bool>,
    /// Whether `NB_Global.nb_cfg` is set to the revision of the API server that the rows correspond to. Only for a database that no other program writes to.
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

/// Keeps the northbound database in line with the API server, until cancelled. Waits for an API server that cannot be reached.
///
/// # Errors
/// At the start: the configuration or the database cannot be used. Later: the database's connection is closed for good.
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
    mut inquiries: Inquiries,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let index = index::Config {
        derive_endpoints: false,
        service_cidrs: Vec::new(),
        ..config.index
    };
    let mut keeper = tokio::select! {
        () = cancel.cancelled() => return Ok(()),
        keeper = Keeper::new(nb.clone(), config.synchronized) => keeper?,
    };
    let mut revision = match config.says_revision {
        true => tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            revision = Revision::begin(&client, &nb) => Some(revision.map_err(DatabaseError::from)?),
        },
        false => None,
    };
    let mut leads = config.leads;
    // If the channel is full, the problem gets no Event. The log has it.
    let (events, published) = mpsc::channel(EVENTS);
    let run = async {
        loop {
            let is_leader = *leads.borrow_and_update();
            let records = match is_leader {
                true => index::Records::Annotations,
                false => index::Records::Others,
            };
            let index = Index::new(index::Config {
                records,
                ..index.clone()
            })?;
            let mut task = Task {
                index,
                is_leader,
                listing: Listing::new(KINDS),
                notes: Notes::new(client.clone(), events.clone()),
                keeper,
                nodes: config.nodes.clone(),
                problem_lines: config.problems.clone(),
                events: events.clone(),
                has_compared: false,
                revision,
                problems: ProblemQueue::default().shared_by(Diagnostic::namespace),
            };
            task.run(client.clone(), &mut leads, &mut inquiries).await?;
            // After a change of leadership a new index lists all objects again. The connection to the database stays, with the rows that it has.
            (keeper, revision) = (task.keeper, task.revision);
        }
    };
    tokio::select! {
        () = cancel.cancelled() => Ok(()),
        () = events::publish(client.clone(), published) => Ok(()),
        result = run => result,
    }
}

struct Task {
    index: Index,
    is_leader: bool,
    listing: Listing,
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

impl Task {
    /// Runs until this replica becomes the leader or stops being it.
    async fn run(
        &mut self,
        client: kube::Client,
        leads: &mut watch::Receiver<bool>,
        inquiries: &mut Inquiries,
    ) -> Result<(), Error> {
        let mut changes = changes(&client).ready_chunks(TOGETHER);
        loop {
            tokio::select! {
                Ok(()) = leads.changed() => return Ok(()),
                wake = self.keeper.next() => self.keeper.observe(wake?, self.index.rows()),
                notes = self.notes.next() => notes.iter().for_each(|note| self.index.noted(note)),
                () = held_back(&self.problems) => self.report_problems(),
                Some(inquiry) = inquiries.recv() => {
                    inquiry(&self.index, &Vec::from_iter(self.index.diagnostics()));
                    continue;
                }
                Some(changes) = changes.next() => {
                    for (revision, change) in changes {
                        self.listing.apply(&mut self.index, change);
                        if let Some(known) = &mut self.revision {
                            known.reach(revision);
                        }
                    }
                }
            }
            if self.keeper.is_known() && self.listing.is_complete() {
                self.translate();
                self.report_problems();
                if !std::mem::replace(&mut self.has_compared, true) {
                    // Rows of objects that were deleted before this index started are not among its changes.
                    self.keeper.suspect_all(self.index.rows());
                }
                let revision = self.revision.as_ref().map(Revision::operations);
                let rows = self.index.rows();
                if self.keeper.submit(rows, revision.unwrap_or_default()).await
                    && let Some(revision) = &mut self.revision
                {
                    revision.written();
                }
            }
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

    fn translate(&mut self) {
        let translation = self.index.translate();
        if !translation.changes.is_empty() {
            debug!(
                rows = translation.changes.len(),
                "API server: rows to change"
            );
        }
        self.keeper
            .suspect(translation.changes.iter().map(|change| change.uuid));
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
        if let Some(sender) = &self.nodes {
            let nodes = self.index.nodes();
            sender.send_if_modified(|known| {
                let is_changed = *known != nodes;
                *known = nodes;
                is_changed
            });
        }
    }
}

/// Number of changes that are translated in one step if they have arrived already.
const TOGETHER: usize = 1024;
/// Capacity of the channel of problems that wait for their Event.
const EVENTS: usize = 256;
