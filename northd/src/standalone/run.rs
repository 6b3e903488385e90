//! The task that keeps a northbound database in line with a directory of manifests.
//!
//! It wakes up for changes of files and nodes, and for events of the database. Each time it
//! translates what has changed, and submits what is missing. The *index* translates objects into
//! rows, and the *keeper* writes them to the database.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use thiserror::Error;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use weft_files::{FolderWatch, Writers};
use weft_ovsdb::Connection;
use weft_schema::internal::settings::{Features, ProxyNeeds};
use weft_stream::LogLimit;
use weft_stream::internal::LastingProblems;
use weft_untrusted::ProblemQueue;

use super::files::{self, FilesError};
use super::{Manifests, Placement, Sourced, node};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::edge::bgp::RouteTable;
use crate::index::{self, ConfigError, Index, Resource};
use crate::inquiry::{self, Inquiries};
use crate::keeper::{DatabaseError, Keeper};
use crate::problem_log::{held_back, log, publish};
use crate::reports::Reports;

/// Configuration of [`run_standalone`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Directory of manifests.
    pub manifests: PathBuf,
    /// Addresses and names of the cluster.
    pub index: index::Config,
    /// Receives `true` once the database holds the rows of all manifests. A reader that takes an
    /// empty database for complete would treat every pod as deleted.
    pub synchronized: Option<watch::Sender<bool>>,
    /// Receives a line for each problem of an object, whenever they change. At most a hundred, then
    /// their number.
    pub problems: Option<watch::Sender<Vec<String>>>,
}

/// Why stand-alone northd cannot start or continue.
#[derive(Debug, Error)]
pub enum Error {
    /// The configuration cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The directory cannot be read or watched.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// The database cannot be kept.
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// Keeps the northbound database in line with the manifests, on these nodes, until cancelled.
///
/// # Errors
/// At the start: the directory, the configuration or the database cannot be used. Later: the
/// database's connection is closed for good.
pub async fn run_standalone(
    config: Config,
    nb: Connection,
    nodes: watch::Receiver<Vec<String>>,
    cancel: CancellationToken,
) -> Result<(), Error> {
    run_standalone_with(config, nb, nodes, inquiry::none(), cancel).await
}

/// Like [`run_standalone`], and answers inquiries.
///
/// # Errors
/// See [`run_standalone`].
pub async fn run_standalone_with(
    config: Config,
    nb: Connection,
    nodes: watch::Receiver<Vec<String>>,
    inquiries: Inquiries,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let (features, outputs) = (Features::default(), Outputs::default());
    run_from_files(config, features, outputs, nb, nodes, inquiries, cancel).await
}

/// The values that northd exchanges with other parts, besides rows.
#[derive(Clone, Debug, Default)]
pub struct Outputs {
    /// The sessions and routes of BGP.
    pub routes: Option<watch::Sender<RouteTable>>,
    /// The HTTP rules. It has `None` until the manifests are read.
    pub proxy: Option<watch::Sender<Option<ProxyNeeds>>>,
    /// What nodes report about the pods of another pod network.
    pub reports: Reports,
}

/// Like [`run_standalone_with`], with these features and further outputs.
///
/// # Errors
/// See [`run_standalone`].
pub async fn run_from_files(
    config: Config,
    features: Features,
    outputs: Outputs,
    nb: Connection,
    nodes: watch::Receiver<Vec<String>>,
    inquiries: Inquiries,
    cancel: CancellationToken,
) -> Result<(), Error> {
    // Watch before reading, so that a change in between is noticed.
    let watch = files::watch(&config.manifests)?;
    let index = Index::with(config.index, features.clone(), Vec::new())?;
    let mut manifests = Manifests::default();
    manifests.update(&files::read(&config.manifests, &watch.writers())?);
    let keeper = tokio::select! {
        () = cancel.cancelled() => return Ok(()),
        keeper = Keeper::new(nb, config.synchronized, &features) => keeper?,
    };
    let task = Task {
        index,
        directory: config.manifests,
        writers: watch.writers(),
        manifests,
        placement: Placement::default(),
        keeper,
        problems: ProblemQueue::default().shared_by(Diagnostic::namespace),
        problem_lines: config.problems,
        all_problems: Vec::new(),
        unreadable: LastingProblems::of("Manifests"),
        is_restored: false,
        is_stale: true,
        nodes,
        outputs,
    };
    tokio::select! {
        () = cancel.cancelled() => Ok(()),
        result = task.run(watch, inquiries) => result,
    }
}

struct Task {
    directory: PathBuf,
    writers: Writers,
    nodes: watch::Receiver<Vec<String>>,
    manifests: Manifests,
    placement: Placement,
    index: Index,
    outputs: Outputs,
    keeper: Keeper,
    problems: ProblemQueue<Diagnostic>,
    problem_lines: Option<watch::Sender<Vec<String>>>,
    /// Problems of objects and of files.
    all_problems: Vec<Diagnostic>,
    /// Why the directory cannot be read.
    unreadable: LastingProblems,
    /// True if the assignments of a previous run were read.
    is_restored: bool,
    /// True if manifests or nodes changed since the index was updated.
    is_stale: bool,
}

impl Task {
    async fn run(mut self, mut watch: FolderWatch, mut inquiries: Inquiries) -> Result<(), Error> {
        let mut has_nodes = true;
        loop {
            tokio::select! {
                wake = self.keeper.next() => self.keeper.observe(wake?, self.index.desired()),
                () = watch.changed() => self.read_files().await,
                reported = self.outputs.reports.next() => {
                    reported.into_iter().for_each(|it| self.index.hear(it));
                    self.is_stale = true;
                }
                () = held_back(&self.problems) => log(&mut self.problems),
                Some(inquiry) = inquiries.recv() => {
                    inquiry(&self.index, &self.all_problems);
                    continue;
                }
                changed = self.nodes.changed(), if has_nodes => match changed {
                    Ok(()) => self.is_stale = true,
                    // The sender is gone. The known nodes stay.
                    Err(_) => has_nodes = false,
                },
            }
            if !self.keeper.northbound.is_known() {
                continue;
            }
            if std::mem::take(&mut self.is_stale) {
                self.update_index();
            }
            self.keeper.submit(self.index.desired(), Vec::new()).await;
        }
    }

    /// Reads the manifests again. If the directory cannot be read, the last ones stay in force.
    async fn read_files(&mut self) {
        let (directory, writers) = (self.directory.clone(), self.writers.clone());
        match tokio::task::spawn_blocking(move || files::read(&directory, &writers)).await {
            Ok(Ok(files)) => {
                self.unreadable.clear();
                self.is_stale |= self.manifests.update(&files);
            }
            Ok(Err(error)) => {
                let message = format!("{error}; the last known manifests stay in force");
                self.unreadable.set([&message]);
                if let Some(permit) = UNREADABLE.permit(Instant::now()) {
                    let withheld = permit.withheld;
                    warn!(withheld, "{message}");
                }
            }
            Err(error) => {
                warn!("manifests cannot be read: {error}; the last known ones stay in force");
            }
        }
    }

    /// Brings the index up to date with manifests and nodes.
    fn update_index(&mut self) {
        // The first update reads the previous run's assignments from the rows, so that pods keep
        // their nodes and addresses.
        let records = match std::mem::replace(&mut self.is_restored, true) {
            true => Vec::new(),
            false => {
                let northbound = &self.keeper.northbound;
                self.index.restore_hosts(northbound.hosts());
                self.index.restore_identities(northbound.identities());
                self.index.restore_reports(northbound.reports());
                self.index.restore_services(northbound.balancers());
                northbound.records()
            }
        };
        self.placement.restore(&records);
        let nodes: BTreeSet<Arc<str>> = self
            .nodes
            .borrow_and_update()
            .iter()
            .map(|node| Arc::from(node.as_str()))
            .collect();
        let (mut sourced, mut problems) = self.manifests.inputs();
        let pods = sourced.iter_mut().filter_map(|it| match &mut it.value {
            Resource::Pod(pod) => Some(&mut **pod),
            _ => None,
        });
        self.placement.place_pods(pods, &nodes);
        let (mut objects, unknown) = node::settle(&mut sourced, &nodes);
        problems.extend(unknown);
        let mut files: BTreeMap<ObjectRef, Arc<Path>> = BTreeMap::new();
        for Sourced { file, value } in sourced {
            files.insert(value.reference(), file);
            objects.push(value);
        }
        self.index.set_nodes(nodes.iter().map(|node| &**node));
        self.index.reset_resources(objects, records);
        let translation = self.index.step();
        let rows = translation.changes.len();
        if rows > 0 {
            info!(rows, "manifests: rows to change");
        }
        let changed = translation.changes.iter().map(|change| change.uuid);
        self.keeper.northbound.mark_dirty(changed);
        if let Some(sender) = &self.outputs.routes {
            sender.send_if_modified(|table| self.index.update_routes(table));
        }
        if let Some(sender) = &self.outputs.proxy {
            sender.send_if_modified(|needs| self.index.update_proxy_needs(needs));
        }
        for mut problem in self.index.diagnostics() {
            let file = problem.object.as_deref().and_then(|it| files.get(it));
            problem.file = file.map(|file| file.to_path_buf());
            problems.push(problem);
        }
        if let Some(lines) = &self.problem_lines {
            publish(lines, problems.iter().cloned());
        }
        self.all_problems = problems.to_vec();
        self.problems.replace(problems.into_iter().collect());
        log(&mut self.problems);
    }
}

static UNREADABLE: LogLimit = LogLimit::new(10, Duration::from_secs(10));
