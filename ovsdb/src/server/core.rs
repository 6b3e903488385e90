//! The state that all sessions of a server share: databases, locks, transactions that wait, and
//! pending messages of each session.
//!
//! A commit passes its *delta*, the changed rows before and after, shared, to every session that
//! watches the database, and wakes the session. The session turns it into its own updates once its
//! client reads. Deltas that pile up are merged into one, so a slow client takes at most the memory
//! of the rows that changed.
//!
//! With a database in a file, a transaction is answered once it is on disk (`saving.rs`). Other
//! clients see its changes at once.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::{Notify, oneshot, watch};
use uuid::Uuid;
use weft_stream::internal::{LastingProblems, PeerCertificate};

use crate::database::{Attempt, COMPARED_MAX, Context, Database, Delta, Output, Refusal, Rule};
use crate::framing::Limits;
use crate::mailbox::Mailbox;
use crate::monitor::Event;
use crate::operation::Operation;
use crate::server::answer::Results;
use crate::server::lock::{LockMode, Locks};
use crate::server::own;
use crate::server::saving::Saving;
use crate::server::update::Published;
use crate::watch::Watch;

/// Number of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SessionId(pub(crate) u64);

/// The shared state.
#[derive(Debug)]
pub(crate) struct Core {
    /// `_Server` is the last.
    pub(super) databases: Vec<Database>,
    server_id: Uuid,
    locks: Locks,
    sessions: HashMap<SessionId, Inbox>,
    blocked: Vec<Blocked>,
    local_monitors: Vec<LocalMonitor>,
    last_session: u64,
    /// Transactions that are not on disk yet, if a database is kept in a file.
    pub(super) saving: Option<Saving>,
    /// The reason why the server continues without its file.
    pub(super) abandoned_file: Option<LastingProblems>,
    pub(super) rules: Vec<Rule>,
    /// `None` allows all operations.
    pub(super) permission: Option<Permission>,
}

/// Returns the reason for which a client over the wire may not use an operation. It gets the
/// client's certificate if that is a *guest*: signed by a further CA that the listener accepts,
/// such as that of the nodes.
pub(super) type Permission =
    fn(&Operation, &Database, Option<&PeerCertificate>) -> Result<(), String>;

/// Pending messages of a session.
#[derive(Debug, Default)]
struct Inbox {
    wake: Arc<Notify>,
    /// Changes of each watched database.
    changes: HashMap<usize, VecDeque<Arc<Published>>>,
    notices: Vec<Notice>,
    /// Length of the rows in `notices`, as JSON.
    answer_bytes: usize,
    /// Locks of a session in this process.
    local_locks: HashMap<String, watch::Sender<bool>>,
}

/// A message for a session over the wire.
#[derive(Debug)]
pub(crate) enum Notice {
    Locked(String),
    Stolen(String),
    /// The results of a transaction that waited for a condition or for the disk.
    Completed {
        id: Value,
        results: Box<Results>,
    },
}

/// A transaction.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) session: SessionId,
    pub(crate) database: usize,
    pub(crate) operations: Vec<Operation>,
    /// Error of the next operation, if that could not be decoded.
    pub(crate) bad: Option<Refusal>,
    /// Number of operations in the request, including those that were not decoded.
    pub(crate) asked: usize,
    pub(crate) read_only: bool,
    /// Length of the request, which bounds the memory it takes while it waits.
    pub(crate) bytes: usize,
    pub(crate) reply: Reply,
}

/// Receiver of a transaction's outcome if it has to wait.
#[derive(Debug)]
pub(crate) enum Reply {
    Wire(Value),
    Local(oneshot::Sender<Outcome>),
}

/// Outcome of a transaction.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) outputs: Vec<Output>,
    /// Error of operation `outputs.len()`, or of the commit if that is the number of operations.
    pub(crate) refusal: Option<Refusal>,
}

/// A transaction with a `wait` that is not satisfied. It is retried whenever `table` changes.
#[derive(Debug)]
struct Blocked {
    request: Request,
    started: Instant,
    deadline: Option<Instant>,
    table: usize,
}

#[derive(Debug)]
struct LocalMonitor {
    database: usize,
    watch: Watch,
    mailbox: Weak<Mailbox>,
}

impl Core {
    const MAX_DELTAS: usize = 64;
    const MAX_BLOCKED_PER_SESSION: usize = 64;
    const MAX_BLOCKED_BYTES_PER_SESSION: usize = 32 << 20;
    /// Maximum length of the rows in an answer. A weft client reads no longer message.
    const MAX_ANSWER_BYTES: usize = Limits::REPLIES.bytes;
    /// Like [`COMPARED_MAX`], for each further attempt of a transaction that waits, because every
    /// commit can cause one.
    const MAX_COMPARED_AGAIN: usize = 200_000;

    pub(crate) fn new(mut databases: Vec<Database>) -> Core {
        databases.push(own::describe(databases.iter()));
        Core {
            databases,
            server_id: Uuid::new_v4(),
            locks: Locks::default(),
            sessions: HashMap::new(),
            blocked: Vec::new(),
            local_monitors: Vec::new(),
            last_session: 0,
            saving: None,
            abandoned_file: None,
            rules: Vec::new(),
            permission: None,
        }
    }

    pub(crate) fn server_id(&self) -> Uuid {
        self.server_id
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.databases
            .iter()
            .map(|database| database.schema().name.as_str())
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.names().position(|known| known == name)
    }

    /// The database with a number that [`Core::find`] returned.
    pub(crate) fn database(&self, id: usize) -> &Database {
        self.databases
            .get(id)
            .expect("database numbers come from find and databases stay")
    }

    pub(super) fn database_mut(&mut self, id: usize) -> Option<&mut Database> {
        self.databases.get_mut(id)
    }

    /// Opens a session. The notification wakes it when it has messages, or when its deadline has
    /// changed.
    pub(crate) fn open(&mut self) -> (SessionId, Arc<Notify>) {
        self.last_session = self.last_session.saturating_add(1);
        let (id, inbox) = (SessionId(self.last_session), Inbox::default());
        let wake = inbox.wake.clone();
        self.sessions.insert(id, inbox);
        (id, wake)
    }

    /// Closes a session: releases its locks and drops its waiting transactions.
    pub(crate) fn close(&mut self, session: SessionId) {
        self.sessions.remove(&session);
        self.blocked
            .retain(|blocked| blocked.request.session != session);
        for (name, holder) in self.locks.release_all(session) {
            self.notify_lock(holder, &name, true);
        }
    }

    /// Closes all monitors in this process.
    pub(crate) fn shut_down(&mut self) {
        self.local_monitors
            .drain(..)
            .filter_map(|monitor| monitor.mailbox.upgrade())
            .for_each(|m| m.close());
    }

    /// Carries out a transaction. Returns `None` if it has to wait; its [`Reply`] then receives the
    /// outcome.
    pub(crate) fn transact(&mut self, request: Request, now: Instant) -> Option<Outcome> {
        let own = self
            .blocked
            .iter()
            .filter(|blocked| blocked.request.session == request.session);
        let bytes = own.clone().fold(request.bytes, |sum, blocked| {
            sum.saturating_add(blocked.request.bytes)
        });
        // Beyond the limits, a wait that is not satisfied fails at once.
        let can_wait = own.count() < Self::MAX_BLOCKED_PER_SESSION
            && bytes <= Self::MAX_BLOCKED_BYTES_PER_SESSION;
        match self.attempt(&request, None, can_wait) {
            Attempt::Done { outputs, delta } => {
                let (database, outcome) = (request.database, Outcome::done(outputs));
                let settled = self.save(request, outcome, delta.as_ref());
                if let Some(delta) = delta {
                    self.publish(database, delta, now);
                }
                settled.map(|(_, outcome)| outcome)
            }
            Attempt::Failed { outputs, refusal } => Some(Outcome::failed(outputs, refusal)),
            Attempt::Blocked {
                timeout_ms, table, ..
            } => {
                let mut blocked = Blocked {
                    request,
                    started: now,
                    deadline: None,
                    table,
                };
                blocked.set_timeout(timeout_ms);
                self.blocked.push(blocked);
                None
            }
        }
    }

    /// True if a transaction of this session with this id waits or is being saved.
    pub(crate) fn is_waiting(&self, session: SessionId, id: &Value) -> bool {
        let saving = self.saving.as_ref();
        saving.is_some_and(|saving| saving.has(session, id))
            || self
                .blocked
                .iter()
                .any(|blocked| blocked.request.is(session, id))
    }

    /// Cancels a transaction that waits for a condition. Returns false if there is none with this
    /// id. A transaction that is being saved cannot be cancelled.
    pub(crate) fn cancel(&mut self, session: SessionId, id: &Value) -> bool {
        let before = self.blocked.len();
        self.blocked
            .retain(|blocked| !blocked.request.is(session, id));
        self.blocked.len() != before
    }

    /// Earliest deadline of a session's waiting transactions.
    pub(crate) fn deadline(&self, session: SessionId) -> Option<Instant> {
        self.blocked
            .iter()
            .filter(|blocked| blocked.request.session == session)
            .filter_map(|b| b.deadline)
            .min()
    }

    /// Ends waiting transactions that have timed out.
    pub(crate) fn expire(&mut self, now: Instant) {
        while let Some(at) = self
            .blocked
            .iter()
            .position(|blocked| blocked.deadline.is_some_and(|end| end <= now))
        {
            let blocked = self.blocked.swap_remove(at);
            let database = blocked.request.database;
            if let Some(delta) = self.retry(blocked, false, now) {
                self.publish(database, delta, now);
            }
        }
    }

    /// Attempts a waiting transaction again. Answers it if it ends, and else lets it wait again.
    /// Returns its changes, which the caller publishes.
    fn retry(&mut self, mut blocked: Blocked, can_wait: bool, now: Instant) -> Option<Arc<Delta>> {
        match self.attempt(&blocked.request, Some(blocked.elapsed_ms(now)), can_wait) {
            Attempt::Done { outputs, delta } => {
                let settled = self.save(blocked.request, Outcome::done(outputs), delta.as_ref());
                if let Some((request, outcome)) = settled {
                    self.complete(request, outcome);
                }
                delta
            }
            Attempt::Failed { outputs, refusal } => {
                self.complete(blocked.request, Outcome::failed(outputs, refusal));
                None
            }
            Attempt::Blocked {
                timeout_ms, table, ..
            } => {
                // Another `wait` of the transaction may block it now, with another timeout. Without
                // `can_wait` this is unreachable, and a deadline could make `expire` endless.
                let before = blocked.deadline;
                blocked.set_timeout(timeout_ms.filter(|_| can_wait));
                blocked.table = table;
                if blocked.deadline != before
                    && let Some(inbox) = self.sessions.get(&blocked.request.session)
                {
                    inbox.wake_up();
                }
                self.blocked.push(blocked);
                None
            }
        }
    }

    /// Requests a lock. Returns whether the session holds it now.
    pub(crate) fn lock(
        &mut self,
        session: SessionId,
        name: &str,
        mode: LockMode,
    ) -> Result<bool, String> {
        let (is_held, victim) = self.locks.request(session, name, mode)?;
        if let Some(victim) = victim {
            self.notify_lock(victim, name, false);
        }
        Ok(is_held)
    }

    /// Requests a lock for a session in this process.
    pub(crate) fn lock_locally(
        &mut self,
        session: SessionId,
        name: &str,
        mode: LockMode,
    ) -> Result<watch::Receiver<bool>, String> {
        let is_held = self.lock(session, name, mode)?;
        let (sender, receiver) = watch::channel(is_held);
        if let Some(inbox) = self.sessions.get_mut(&session) {
            inbox.local_locks.insert(name.to_owned(), sender);
        }
        Ok(receiver)
    }

    /// Releases a lock.
    pub(crate) fn unlock(&mut self, session: SessionId, name: &str) -> Result<(), String> {
        if let Some(holder) = self.locks.release(session, name)? {
            self.notify_lock(holder, name, true);
        }
        if let Some(sender) = self
            .sessions
            .get_mut(&session)
            .and_then(|inbox| inbox.local_locks.remove(name))
        {
            sender.send_replace(false);
        }
        Ok(())
    }

    /// Starts to collect the database's changes for the session.
    pub(crate) fn subscribe(&mut self, session: SessionId, database: usize) {
        if let Some(inbox) = self.sessions.get_mut(&session) {
            inbox.changes.entry(database).or_default();
        }
    }

    /// Stops collecting the database's changes for the session.
    pub(crate) fn unsubscribe(&mut self, session: SessionId, database: usize) {
        if let Some(inbox) = self.sessions.get_mut(&session) {
            inbox.changes.remove(&database);
        }
    }

    /// Takes the changes of the databases that the session watches.
    pub(crate) fn take_changes(&mut self, session: SessionId) -> Vec<(usize, Arc<Published>)> {
        let Some(inbox) = self.sessions.get_mut(&session) else {
            return Vec::new();
        };
        let mut changes = Vec::new();
        for (database, queue) in &mut inbox.changes {
            changes.extend(queue.drain(..).map(|change| (*database, change)));
        }
        changes
    }

    /// Takes the session's other messages.
    pub(crate) fn take_notices(&mut self, session: SessionId) -> Vec<Notice> {
        let Some(inbox) = self.sessions.get_mut(&session) else {
            return Vec::new();
        };
        inbox.answer_bytes = 0;
        std::mem::take(&mut inbox.notices)
    }

    /// Starts a monitor in this process: the snapshot is in the mailbox when this returns.
    pub(crate) fn monitor_locally(
        &mut self,
        database: usize,
        watch: Watch,
        mailbox: &Arc<Mailbox>,
    ) {
        mailbox.push(Event::Snapshot(watch.snapshot(self.database(database))));
        self.local_monitors.push(LocalMonitor {
            database,
            watch,
            mailbox: Arc::downgrade(mailbox),
        });
    }

    /// `elapsed_ms` is the time that the transaction has waited. `None` at its first attempt.
    fn attempt(&mut self, request: &Request, elapsed_ms: Option<u64>, can_wait: bool) -> Attempt {
        let locks = &self.locks;
        let holds = |name: &str| locks.holds(request.session, name);
        let database = self
            .databases
            .get_mut(request.database)
            .expect("database numbers come from find");
        // Only the server itself writes databases such as `_Server`.
        let is_own = database.schema().name.starts_with('_');
        let saving = self.saving.as_ref();
        let is_over = saving.is_some_and(|saving| saving.is_over(request.database));
        let read_only = request.read_only || is_own || is_over;
        // Rows for a caller in this process are shared with the database, and take little memory.
        let (answer_bytes_max, compared_max) = match request.reply {
            Reply::Local(_) => (usize::MAX, usize::MAX),
            Reply::Wire(_) => {
                let pending = self.sessions.get(&request.session);
                let pending = pending.map_or(0, |inbox| inbox.answer_bytes);
                let bytes = Self::MAX_ANSWER_BYTES.saturating_sub(pending);
                let compared = match elapsed_ms {
                    None => COMPARED_MAX,
                    Some(_) => Self::MAX_COMPARED_AGAIN,
                };
                (bytes, compared)
            }
        };
        let context = Context {
            answer_bytes_max,
            compared_max,
            elapsed_ms: elapsed_ms.unwrap_or_default(),
            holds_lock: Some(&holds),
            read_only,
            can_wait,
            rules: &self.rules,
        };
        database.attempt(&request.operations, request.bad.clone(), &context)
    }

    /// Passes a commit's changes to all monitors, then retries the transactions that wait for the
    /// changed tables. Their commits are published in turn.
    pub(super) fn publish(&mut self, database: usize, delta: Arc<Delta>, now: Instant) {
        let mut unpublished = VecDeque::from([delta]);
        while let Some(delta) = unpublished.pop_front() {
            self.distribute(database, &delta);
            let is_concerned = |blocked: &Blocked| {
                blocked.request.database == database
                    && delta.rows.iter().any(|row| row.table == blocked.table)
            };
            let concerned = Vec::from_iter(self.blocked.extract_if(.., |it| is_concerned(it)));
            for blocked in concerned {
                unpublished.extend(self.retry(blocked, true, now));
            }
        }
    }

    fn distribute(&mut self, database: usize, delta: &Arc<Delta>) {
        let published = Published::new(delta.clone());
        for inbox in self.sessions.values_mut() {
            let Some(queue) = inbox.changes.get_mut(&database) else {
                continue;
            };
            queue.push_back(published.clone());
            if queue.len() > Self::MAX_DELTAS {
                let merged = Delta::merge(queue.iter().map(|change| &change.delta));
                queue.clear();
                queue.extend(merged.map(Published::new));
            }
            inbox.wake.notify_one();
        }
        let databases = &self.databases;
        self.local_monitors.retain(|monitor| {
            let Some(mailbox) = monitor.mailbox.upgrade() else {
                return false;
            };
            if monitor.database == database
                && let Some(database) = databases.get(database)
            {
                let changes = monitor.watch.changes(database, delta);
                if !changes.is_empty() {
                    mailbox.push(Event::Changes(changes));
                }
            }
            true
        });
    }

    pub(super) fn complete(&mut self, request: Request, outcome: Outcome) {
        match request.reply {
            Reply::Local(sender) => drop(sender.send(outcome)),
            Reply::Wire(id) => {
                if let Some(inbox) = self.sessions.get_mut(&request.session) {
                    let bytes = outcome.answer_bytes();
                    inbox.answer_bytes = inbox.answer_bytes.saturating_add(bytes);
                }
                let results = Box::new(Results::new(outcome, request.asked));
                self.notice(request.session, Notice::Completed { id, results });
            }
        }
    }

    fn notify_lock(&mut self, session: SessionId, name: &str, is_held: bool) {
        let Some(inbox) = self.sessions.get(&session) else {
            return;
        };
        if let Some(sender) = inbox.local_locks.get(name) {
            sender.send_replace(is_held);
            return;
        }
        let notice = if is_held {
            Notice::Locked
        } else {
            Notice::Stolen
        };
        self.notice(session, notice(name.to_owned()));
    }

    fn notice(&mut self, session: SessionId, notice: Notice) {
        if let Some(inbox) = self.sessions.get_mut(&session) {
            // A session has a limited number of locks and waiting transactions. A lock can change
            // hands many times, so only the latest notice about it is kept.
            if let Notice::Locked(name) | Notice::Stolen(name) = &notice {
                inbox.notices.retain(
                    |old| !matches!(old, Notice::Locked(n) | Notice::Stolen(n) if n == name),
                );
            }
            inbox.notices.push(notice);
            inbox.wake.notify_one();
        }
    }
}

impl Request {
    fn is(&self, session: SessionId, id: &Value) -> bool {
        self.session == session && matches!(&self.reply, Reply::Wire(own) if own == id)
    }
}

impl Outcome {
    fn done(outputs: Vec<Output>) -> Outcome {
        Outcome {
            outputs,
            refusal: None,
        }
    }

    fn failed(outputs: Vec<Output>, refusal: Refusal) -> Outcome {
        Outcome {
            outputs,
            refusal: Some(refusal),
        }
    }

    /// Length of the selected rows as JSON, by estimate.
    pub(super) fn answer_bytes(&self) -> usize {
        let bytes = self.outputs.iter().map(|output| match output {
            Output::Rows { bytes, .. } => *bytes,
            _ => 0,
        });
        bytes.fold(0, usize::saturating_add)
    }
}

impl Inbox {
    /// Wakes the session's task, or each caller that waits in this process.
    fn wake_up(&self) {
        self.wake.notify_waiters();
        self.wake.notify_one();
    }
}

impl Blocked {
    /// Sets the deadline by a timeout, which counts from the first attempt. `None` means that there
    /// is none.
    fn set_timeout(&mut self, timeout_ms: Option<u64>) {
        self.deadline =
            timeout_ms.and_then(|ms| self.started.checked_add(Duration::from_millis(ms)));
    }

    fn elapsed_ms(&self, now: Instant) -> u64 {
        u64::try_from(now.saturating_duration_since(self.started).as_millis()).unwrap_or(u64::MAX)
    }
}
