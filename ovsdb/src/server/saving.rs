//! Transactions that wait for the disk. They are answered once written, and undone if they cannot
//! be written.
//!
//! ```text
//! Core: commit in memory, send updates ─▶ unsaved: request and outcome wait here
//!                          └─ delta ─▶ Backlog ─▶ writer thread: all pending deltas, one write, one fsync
//!                                                   │ saved(n): the first n are answered
//!                                                   │ not_saved: all are undone, newest first, and refused
//! ```
//!
//! While one fsync runs, the next group gathers. Only clients that wait for an answer notice how
//! slow the disk is. Monitors see an undone transaction as another change.
//!
//! The writer is a thread, not a task: the disk would block an async worker. Lock order: core, then
//! backlog.
//!
//! The *core* is the server's state behind a mutex (`server/core.rs`). A *delta* is the rows that a
//! transaction changed. The log is *broken* if an error has left the file's content unknown.
//!
//! Must not: hold the core while the disk works.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::Instant;

use serde_json::Value;
use tracing::{error, info, warn};
use weft_stream::internal::LastingProblems;

use crate::database::{Delta, Refusal, Snapshot};
use crate::server::core::{Core, Outcome, Reply, Request, SessionId};
use crate::storage::log::{Log, NotSaved};

/// The transactions of a database that are not on disk yet.
#[derive(Debug)]
pub(super) struct Saving {
    database: usize,
    /// Oldest first. The writer has taken the deltas of the first ones; the rest are in the
    /// backlog.
    unsaved: VecDeque<Unsaved>,
    /// Unsaved transactions of each session.
    loads: HashMap<SessionId, Load>,
    backlog: Arc<Backlog>,
    /// True once the writer has ended. The database is read-only then.
    is_over: bool,
}

/// Unsaved transactions of one session.
#[derive(Debug, Default)]
struct Load {
    /// Request ids, oldest first. `None` for a request from this process.
    ids: VecDeque<Option<Value>>,
    bytes: usize,
}

#[derive(Debug)]
struct Unsaved {
    request: Request,
    outcome: Outcome,
    delta: Arc<Delta>,
    /// Length of the request and of its answer.
    bytes: usize,
}

/// Deltas for the writer. Bounded, because a session may have a limited number of unsaved
/// transactions ([`Core::is_behind`]), and callers in this process wait for each answer.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    state: Mutex<State>,
    arrived: Condvar,
}

#[derive(Debug, Default)]
struct State {
    deltas: Vec<Arc<Delta>>,
    is_closed: bool,
}

/// What happens to transactions that cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnWriteError {
    /// They are undone and refused.
    Refuse,
    /// They succeed, and the file is no longer written. Each start derives the rows again.
    GiveUp,
}

/// The thread that writes the file.
#[derive(Debug)]
pub(super) struct Writer {
    backlog: Arc<Backlog>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Core {
    /// Starts to collect a database's changes for its file.
    pub(super) fn keep(&mut self, database: usize) -> Arc<Backlog> {
        let backlog = Arc::new(Backlog::default());
        self.saving = Some(Saving {
            database,
            unsaved: VecDeque::new(),
            loads: HashMap::new(),
            backlog: backlog.clone(),
            is_over: false,
        });
        backlog
    }

    /// Keeps a committed transaction until it is saved. Returns it at once, for the caller to
    /// answer, if it changed no row or its database has no file.
    pub(super) fn save(
        &mut self,
        request: Request,
        outcome: Outcome,
        delta: Option<&Arc<Delta>>,
    ) -> Option<(Request, Outcome)> {
        let saving = self.saving.as_mut();
        let saving = saving.filter(|saving| saving.database == request.database);
        let (Some(saving), Some(delta)) = (saving, delta) else {
            return Some((request, outcome));
        };
        saving.backlog.push(delta.clone());
        let load = saving.loads.entry(request.session).or_default();
        let bytes = request.bytes.saturating_add(outcome.answer_bytes());
        load.bytes = load.bytes.saturating_add(bytes);
        load.ids.push_back(match &request.reply {
            Reply::Wire(id) => Some(id.clone()),
            Reply::Local(_) => None,
        });
        saving.unsaved.push_back(Unsaved {
            request,
            outcome,
            delta: delta.clone(),
            bytes,
        });
        None
    }

    /// True if a session has reached the limit on unsaved transactions and must not send more.
    pub(super) fn is_behind(&self, session: SessionId) -> bool {
        let saving = self.saving.as_ref();
        saving
            .and_then(|saving| saving.loads.get(&session))
            .is_some_and(|load| load.ids.len() >= MAX_UNSAVED || load.bytes >= MAX_UNSAVED_BYTES)
    }

    /// Answers the oldest `count` transactions, which are on disk.
    fn saved(&mut self, count: usize) {
        let Some(saving) = &mut self.saving else {
            return;
        };
        for unsaved in saving.take(count) {
            self.complete(unsaved.request, unsaved.outcome);
        }
    }

    /// Answers all unsaved transactions, and ends the writer.
    fn stop_saving(&mut self, reason: LastingProblems) {
        self.abandoned_file = Some(reason);
        self.saved(usize::MAX);
        if let Some(saving) = self.saving.take() {
            saving.backlog.take();
        }
    }

    /// Undoes and refuses all unsaved transactions, because they cannot be written.
    fn not_saved(&mut self, reason: &str, now: Instant) {
        let Some(saving) = &mut self.saving else {
            return;
        };
        let database = saving.database;
        saving.backlog.take();
        let unsaved = saving.take(usize::MAX);
        let done = Delta::merge(unsaved.iter().map(|unsaved| &unsaved.delta));
        let undone = self
            .database_mut(database)
            .zip(done)
            .and_then(|(database, done)| database.revert(&done));
        for Unsaved {
            request,
            mut outcome,
            ..
        } in unsaved
        {
            outcome.refusal = Some(Refusal::new("I/O error", reason.to_owned()));
            self.complete(request, outcome);
        }
        if let Some(undone) = undone {
            self.publish(database, undone, now);
        }
    }

    /// Takes what a rewrite of the file needs: all current rows, the backlog, and the number of
    /// unsaved transactions. The rows include the changes in the backlog.
    fn gather(&mut self) -> Option<(Snapshot, Vec<Arc<Delta>>, usize)> {
        let saving = self.saving.as_ref()?;
        let (deltas, count) = (saving.backlog.take(), saving.unsaved.len());
        Some((self.database(saving.database).snapshot(), deltas, count))
    }
}

impl Saving {
    /// True if the database is read-only because its writer has ended.
    pub(super) fn is_over(&self, database: usize) -> bool {
        self.is_over && self.database == database
    }

    /// True if the session has an unsaved transaction with this id.
    pub(super) fn has(&self, session: SessionId, id: &Value) -> bool {
        self.loads
            .get(&session)
            .is_some_and(|load| load.ids.iter().any(|own| own.as_ref() == Some(id)))
    }

    /// Takes the oldest `count` transactions.
    fn take(&mut self, count: usize) -> Vec<Unsaved> {
        let count = count.min(self.unsaved.len());
        let taken: Vec<Unsaved> = self.unsaved.drain(..count).collect();
        for unsaved in &taken {
            let session = unsaved.request.session;
            let Some(load) = self.loads.get_mut(&session) else {
                continue;
            };
            load.ids.pop_front();
            load.bytes = load.bytes.saturating_sub(unsaved.bytes);
            if load.ids.is_empty() {
                self.loads.remove(&session);
            }
        }
        taken
    }
}

impl Drop for Saving {
    fn drop(&mut self) {
        self.backlog.close();
    }
}

impl Backlog {
    fn push(&self, delta: Arc<Delta>) {
        self.lock().deltas.push(delta);
        self.arrived.notify_one();
    }

    fn take(&self) -> Vec<Arc<Delta>> {
        std::mem::take(&mut self.lock().deltas)
    }

    fn close(&self) {
        self.lock().is_closed = true;
        self.arrived.notify_one();
    }

    /// Waits for deltas. Returns `None` once the backlog is closed and empty.
    fn next(&self) -> Option<Vec<Arc<Delta>>> {
        let state = self.arrived.wait_while(self.lock(), |state| {
            state.deltas.is_empty() && !state.is_closed
        });
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        let deltas = std::mem::take(&mut state.deltas);
        (!deltas.is_empty()).then_some(deltas)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Every change is a single step.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Starts the thread, which writes the commits of a core.
    pub(super) fn start(
        log: Log,
        core: &Arc<Mutex<Core>>,
        backlog: Arc<Backlog>,
        on_error: OnWriteError,
    ) -> io::Result<Writer> {
        let work = Work {
            on_error,
            write_problem: LastingProblems::of(log.path().display()),
            size_problem: LastingProblems::of(log.path().display()),
            log,
            core: Arc::downgrade(core),
        };
        let deltas = backlog.clone();
        let thread = std::thread::Builder::new()
            .name("database log".to_owned())
            .spawn(move || work.run(&deltas))?;
        Ok(Writer {
            backlog,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Writes all pending changes, then ends the thread.
    pub(super) fn end(&self) {
        self.backlog.close();
        let thread = self.thread.lock();
        let thread = thread.unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            // An error means that the thread panicked, and the panic has been printed.
            let _ = thread.join();
        }
    }
}

/// State of the writer thread.
struct Work {
    log: Log,
    on_error: OnWriteError,
    /// Weak, so that the thread does not keep an unused server alive.
    core: Weak<Mutex<Core>>,
    /// Why the last transactions were refused.
    write_problem: LastingProblems,
    /// Why the last compaction failed.
    size_problem: LastingProblems,
}

impl Work {
    fn run(mut self, backlog: &Backlog) {
        while let Some(deltas) = backlog.next() {
            self.write(&deltas);
            if self.log.has_grown() {
                self.compact();
            }
        }
        if self.log.is_broken() {
            self.recover();
        }
    }

    fn write(&mut self, deltas: &[Arc<Delta>]) {
        self.write_problem.clear();
        if self.log.is_broken() {
            return self.recover();
        }
        match self.log.append(deltas) {
            Ok(()) => drop(self.with_core(|core| core.saved(deltas.len()))),
            Err(NotSaved { .. }) if self.log.is_broken() => self.recover(),
            Err(NotSaved { saved, error }) => {
                self.with_core(|core| core.saved(saved));
                self.refuse(&error);
            }
        }
    }

    /// Rewrites the file: after an error its content is unknown.
    fn recover(&mut self) {
        let Some((rows, _, count)) = self.with_core(Core::gather).flatten() else {
            return;
        };
        match self.log.rewrite(&rows, "rewritten after an error") {
            Ok(()) => {
                warn!(file = %self.log.path().display(), "rewrote the file after an error");
                self.with_core(|core| core.saved(count));
            }
            Err(error) => {
                // Otherwise a restart would read the transactions that are refused now.
                if let Err(error) = self.log.drop_unsaved() {
                    warn!(file = %self.log.path().display(), %error, "the file may hold refused transactions until it can be rewritten");
                }
                self.refuse(&error);
            }
        }
    }

    fn compact(&mut self) {
        let Some((rows, deltas, count)) = self.with_core(Core::gather).flatten() else {
            return;
        };
        match self.log.rewrite(&rows, "compacted") {
            Ok(()) => {
                info!(file = %self.log.path().display(), "compacted the file");
                self.size_problem.clear();
                self.with_core(|core| core.saved(count));
            }
            Err(error) => {
                warn!(file = %self.log.path().display(), %error, "cannot compact the file, which keeps growing");
                let message = format!("cannot be compacted, so it keeps growing: {error}");
                self.size_problem.set([message]);
                self.log.put_off_compaction();
                if !deltas.is_empty() {
                    self.write(&deltas);
                }
            }
        }
    }

    fn refuse(&self, problem: &io::Error) {
        let path = self.log.path().display();
        if self.on_error == OnWriteError::GiveUp {
            warn!(file = %path, error = %problem, "continuing without the file, because it cannot be written");
            let message = format!("is not written any more: {problem}; repair that, and restart");
            // The problem outlasts this thread.
            let lasting = LastingProblems::of(&path);
            lasting.set([message]);
            self.with_core(|core| core.stop_saving(lasting));
            return;
        }
        error!(file = %path, error = %problem, "refusing transactions, because they cannot be written");
        let message = format!("the last transaction could not be written: {problem}");
        self.write_problem.set([message]);
        let reason = match problem.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => format!(
                "{path}: {problem}: the transaction cannot be written to the database file and is undone; free \
                 space on its file system and try again"
            ),
            _ => format!(
                "{path}: {problem}: the transaction cannot be written to the database file and is undone"
            ),
        };
        self.with_core(|core| core.not_saved(&reason, Instant::now()));
    }

    fn with_core<T>(&self, act: impl FnOnce(&mut Core) -> T) -> Option<T> {
        let core = self.core.upgrade()?;
        let mut core = core.lock().unwrap_or_else(PoisonError::into_inner);
        Some(act(&mut core))
    }
}

impl Drop for Work {
    /// Refuses unsaved and later transactions, also after a panic of the thread: nothing will write
    /// them.
    fn drop(&mut self) {
        let reason = format!("{}: the file is closed", self.log.path().display());
        self.with_core(|core| {
            if let Some(saving) = &mut core.saving {
                saving.is_over = true;
            }
            core.not_saved(&reason, Instant::now());
        });
    }
}

/// Unsaved transactions, and bytes of them and their answers, after which the server stops reading
/// from a client until the disk catches up.
const MAX_UNSAVED: usize = 1024;
const MAX_UNSAVED_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests;
