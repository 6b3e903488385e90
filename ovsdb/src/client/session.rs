//! The client's side of a session, as a state machine: commands, messages and time in; bytes,
//! answers and events out.
//!
//! ```text
//! connected ─▶ get_schema ─▶ ready: requests locks and monitors again, sends the commands that waited
//! ```
//!
//! A session with a cluster first asks the member whether it is the leader.
//!
//! After a reconnect a monitor requests only the changes since the last transaction it knows. Its
//! reader gets a snapshot if the server no longer has them. With an older server, which has no
//! `monitor_cond_since`, the session uses `monitor_cond` or, if that is missing too, `monitor`. A
//! monitor with conditions needs one of the first two, and one of whole rows the last.
//!
//! A monitor's *replica* is its copy of the rows (`client/replica.rs`), and its *mailbox* queues
//! events for the reader. If the session has the only reference to a mailbox, the reader is gone.

mod answer;
mod keep_alive;
mod schemas;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::ser::{Serialize, SerializeSeq as _, Serializer};
use serde_json::{Value, json};
use tokio::sync::{oneshot, watch};
use tracing::debug;
use uuid::Uuid;
use weft_untrusted::Allowance;

use crate::client::leader::{self, Leader};
use crate::client::replica::{Replica, Updates};
use crate::error::Error;
use crate::json::{Json as _, Node};
use crate::jsonrpc::{self, Received};
use crate::mailbox::Mailbox;
use crate::monitor::{Event, MonitorTable};
use crate::operation::{Operation, OperationResult};
use crate::row::RowChange;
use crate::schema::DatabaseSchema;
use crate::server::lock::LockMode;

use keep_alive::KeepAlive;

type ReplyTo<T> = oneshot::Sender<Result<T, Error>>;

/// A request of a handle.
#[derive(Debug)]
pub(super) enum Command {
    Schema {
        reply: ReplyTo<Arc<DatabaseSchema>>,
    },
    Transact {
        operations: Vec<Operation>,
        reply: ReplyTo<Vec<OperationResult>>,
    },
    Monitor {
        tables: Vec<MonitorTable>,
        updates: Updates,
        reply: ReplyTo<Arc<Mailbox>>,
    },
    Lock {
        name: String,
        mode: LockMode,
        reply: ReplyTo<watch::Receiver<bool>>,
    },
    Unlock {
        name: String,
        reply: ReplyTo<()>,
    },
    /// Whether the server's machine is known to be reachable.
    Vouch(bool),
}

/// A session with a server, across connections.
#[derive(Debug)]
pub(super) struct Session {
    remote: Arc<str>,
    database: String,
    replica_bytes_max: Option<usize>,
    /// `None` unless the session follows the leader of a cluster.
    leader: Option<Leader>,
    state: State,
    schema: Option<Arc<DatabaseSchema>>,
    /// Commands that wait until the session is ready.
    waiting: VecDeque<Command>,
    /// Requests sent and not answered, by id.
    pending: BTreeMap<u64, Pending>,
    /// Boxed, because most sessions have one monitor, and a tree allocates space for eleven.
    monitors: BTreeMap<u64, Box<MonitorState>>,
    locks: BTreeMap<String, watch::Sender<bool>>,
    method: Method,
    next_id: u64,
    out: Vec<u8>,
    keep_alive: KeepAlive,
    /// Time in which the schema must arrive, and each message after its first part.
    message_time: Duration,
    connected_at: Instant,
    /// When the first part of an incomplete message arrived.
    message_began: Option<Instant>,
    /// Bytes of answers to the server's requests.
    answers: Allowance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Down,
    /// Connected, waiting for the schema.
    Greeting,
    Ready,
}

/// The best monitor request that the server knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Since,
    Conditional,
    Plain,
}

/// A request sent and not answered.
#[derive(Debug)]
enum Pending {
    /// The member's role in its cluster.
    Role,
    Schema,
    /// The names of the server's databases, for the error message: the wanted one is not among
    /// them.
    Databases,
    Transact {
        operations: Vec<Operation>,
        reply: ReplyTo<Vec<OperationResult>>,
    },
    Monitor {
        id: u64,
        method: Method,
    },
    Lock {
        name: String,
        mode: LockMode,
        reply: Option<ReplyTo<watch::Receiver<bool>>>,
    },
    Unlock {
        reply: ReplyTo<()>,
    },
    /// The answer is not used.
    Nothing,
}

#[derive(Debug)]
struct MonitorState {
    tables: Vec<MonitorTable>,
    replica: Replica,
    /// The last transaction that the replica includes. Nil if unknown: the next connection then
    /// gets a snapshot.
    last_id: Uuid,
    mailbox: Arc<Mailbox>,
    /// Receives the mailbox with the first answer; `None` afterwards.
    reply: Option<ReplyTo<Arc<Mailbox>>>,
    /// True once the server has answered on this connection.
    is_live: bool,
}

impl Session {
    const MAX_WAITING: usize = 256;

    pub(super) fn new(remote: Arc<str>, database: &str, probe: Duration) -> Session {
        Session {
            remote,
            database: database.to_owned(),
            replica_bytes_max: None,
            leader: None,
            state: State::Down,
            schema: None,
            waiting: VecDeque::new(),
            pending: BTreeMap::new(),
            monitors: BTreeMap::new(),
            locks: BTreeMap::new(),
            method: Method::Since,
            next_id: 1,
            out: Vec::new(),
            keep_alive: KeepAlive::new(probe, Instant::now()),
            message_time: MESSAGE_TIME,
            connected_at: Instant::now(),
            message_began: None,
            answers: Allowance::new(ANSWERS_MAX, ANSWERS_PERIOD),
        }
    }

    /// Sets the time in which the schema must arrive, and each message after its first part.
    pub(super) fn bound_messages(&mut self, time: Duration) {
        self.message_time = time;
    }

    /// Sets the most bytes of JSON that a monitor's rows may take. A connection with more is
    /// closed.
    pub(super) fn bound_replicas(&mut self, bytes_max: Option<usize>) {
        self.replica_bytes_max = bytes_max;
    }

    /// Makes the session refuse every member of a cluster except its leader.
    pub(super) fn follow_leader(&mut self) {
        self.leader = Some(Leader::default());
    }

    pub(super) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.state == State::Ready
    }

    /// False while many commands wait for a connection or many requests for an answer. Further
    /// commands then stay in the channel, so that callers wait.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.len() < Self::MAX_WAITING && self.pending.len() < Self::MAX_WAITING
    }

    /// When [`Session::tick`] is due.
    pub(super) fn deadline(&self) -> Instant {
        self.keep_alive.deadline(self.is_idle())
    }

    /// True if the server owes nothing until [`Session::deadline`].
    pub(super) fn is_resting(&self) -> bool {
        self.is_idle() && !self.keep_alive.is_probing()
    }

    fn is_idle(&self) -> bool {
        self.is_ready() && self.pending.is_empty() && self.message_began.is_none()
    }

    /// Starts the session on a new connection.
    pub(super) fn connected(&mut self, now: Instant) {
        self.state = State::Greeting;
        self.method = Method::Since;
        self.out.clear();
        self.note_message(now);
        self.connected_at = now;
        match self.leader {
            Some(_) => self.send("monitor", &Leader::request(), Pending::Role),
            None => self.ask_for_schema(),
        }
    }

    fn ask_for_schema(&mut self) {
        self.send("get_schema", &json!([self.database]), Pending::Schema);
    }

    /// # Errors
    /// If these rows of `_Server` show that the member must not be used.
    fn check_role(&mut self, updates: Node<'_>) -> Result<(), String> {
        let Some(leader) = &mut self.leader else {
            return Ok(());
        };
        let updates = updates.to_value();
        Ok(leader.check(&self.database, &updates, self.keep_alive.heard_at())?)
    }

    /// Ends the session on a lost connection.
    pub(super) fn disconnected(&mut self, reason: &str) {
        let was_ready = self.state == State::Ready;
        self.state = State::Down;
        self.out.clear();
        // First, so that a reader knows the cause when its transaction fails.
        for monitor in self.monitors.values_mut() {
            monitor.is_live = false;
            if was_ready && monitor.reply.is_none() {
                monitor.mailbox.push(Event::Disconnected {
                    reason: reason.to_owned(),
                });
            }
        }
        for pending in std::mem::take(&mut self.pending).into_values() {
            let lost = || Error::Disconnected {
                remote: self.remote.to_string(),
                reason: reason.to_owned(),
            };
            match pending {
                Pending::Transact { reply, .. } => drop(reply.send(Err(lost()))),
                // The server released the lock when the connection ended.
                Pending::Unlock { reply } => drop(reply.send(Ok(()))),
                Pending::Lock {
                    name,
                    mode,
                    reply: Some(reply),
                } => {
                    self.locks.remove(&name);
                    self.waiting.push_back(Command::Lock { name, mode, reply });
                }
                Pending::Role
                | Pending::Schema
                | Pending::Databases
                | Pending::Monitor { .. }
                | Pending::Lock { .. }
                | Pending::Nothing => {}
            }
        }
        self.locks
            .values()
            .for_each(|held| _ = held.send_replace(false));
    }

    /// Closes all monitors: there will be no other connection.
    pub(super) fn closed(&mut self) {
        self.monitors
            .values()
            .for_each(|monitor| monitor.mailbox.close());
    }

    /// Sends a probe to a silent server, and cancels requests without a caller.
    ///
    /// # Errors
    /// If the server did not answer the probe. The caller closes the connection.
    pub(super) fn tick(&mut self, now: Instant) -> Result<(), String> {
        if self.keep_alive.needs_probe(now, self.is_idle())? {
            jsonrpc::write_request(&mut self.out, "echo", &json!([]), &json!("echo"));
        }
        self.drop_abandoned();
        Ok(())
    }

    /// Carries out a command, or keeps it until there is a connection.
    pub(super) fn command(&mut self, command: Command) {
        if self.state != State::Ready && !matches!(command, Command::Vouch(_)) {
            self.waiting.retain(|waiting| !waiting.is_abandoned());
            self.waiting.push_back(command);
            return;
        }
        if command.is_abandoned() {
            return;
        }
        match command {
            Command::Vouch(is_reachable) => self.keep_alive.is_vouched = is_reachable,
            Command::Schema { reply } => {
                if let Some(schema) = &self.schema {
                    // The caller may have stopped waiting, here and below.
                    let _ = reply.send(Ok(schema.clone()));
                }
            }
            Command::Transact { operations, reply } => {
                let id = self.take_id();
                let params = Transaction(&self.database, &operations);
                jsonrpc::write_request(&mut self.out, "transact", &params, &json!(id));
                self.pending
                    .insert(id, Pending::Transact { operations, reply });
            }
            Command::Monitor {
                tables,
                updates,
                reply,
            } => {
                if let Err(error) = self.check_names(&tables) {
                    let _ = reply.send(Err(error));
                    return;
                }
                let id = self.next_id;
                let monitor = MonitorState {
                    tables,
                    replica: Replica::new(updates, self.replica_bytes_max),
                    last_id: Uuid::nil(),
                    mailbox: Arc::default(),
                    reply: Some(reply),
                    is_live: false,
                };
                self.monitors.insert(id, Box::new(monitor));
                self.ask_for_monitor(id);
            }
            Command::Lock { name, mode, reply } => {
                if self.locks.contains_key(&name) {
                    let error = format!("this connection has requested lock {name} already");
                    let _ = reply.send(Err(self.refused("lock", error)));
                    return;
                }
                self.locks.insert(name.clone(), watch::channel(false).0);
                self.ask_for_lock(name, mode, Some(reply));
            }
            Command::Unlock { name, reply } => {
                if self.locks.remove(&name).is_none() {
                    let error = format!("this connection has not requested lock {name}");
                    let _ = reply.send(Err(self.refused("unlock", error)));
                    return;
                }
                self.send("unlock", &json!([name]), Pending::Unlock { reply });
            }
        }
    }

    /// Handles the text of a message from the server.
    ///
    /// # Errors
    /// If the server broke the protocol. The caller closes the connection.
    pub(super) fn receive_text(&mut self, text: &[u8], now: Instant) -> Result<(), String> {
        let awaited = match self.pending.first_key_value() {
            Some((id, Pending::Schema)) => Some(*id),
            _ => None,
        };
        if let Some(id) = awaited
            && let Some(schema) = schemas::recall(id, text)
        {
            self.note_message(now);
            self.pending.remove(&id);
            self.adopt(schema);
            return Ok(());
        }
        let tape = jsonrpc::tape_of(text).map_err(|error| error.to_string())?;
        let message = Received::of(&tape).map_err(|error| error.to_string())?;
        self.receive(message, now)?;
        if let (Some(id), State::Ready, Some(schema)) = (awaited, self.state, &self.schema) {
            schemas::remember(id, text, schema);
        }
        Ok(())
    }

    fn note_message(&mut self, now: Instant) {
        self.keep_alive.heard(now);
        self.message_began = None;
    }

    fn receive(&mut self, message: Received<'_>, now: Instant) -> Result<(), String> {
        self.note_message(now);
        self.handle(message, now)?;
        let waited = now.saturating_duration_since(self.connected_at);
        if self.state == State::Greeting && waited >= self.message_time {
            let limit = self.message_time.as_secs();
            return Err(format!(
                "the server did not send its schema within {limit} s"
            ));
        }
        Ok(())
    }

    fn handle(&mut self, message: Received<'_>, now: Instant) -> Result<(), String> {
        match message {
            Received::Request { method, params, id } => {
                let (before, id) = (self.out.len(), id.to_value());
                if method == "echo" {
                    jsonrpc::write_result(&mut self.out, &id, &params);
                } else {
                    jsonrpc::write_error(&mut self.out, &id, &"unknown method");
                }
                let length = self.out.len().saturating_sub(before);
                if self.answers.take(length, now) {
                    Ok(())
                } else {
                    Err(format!(
                        "the server sent requests with more than {ANSWERS_MAX} bytes of answers in {} s",
                        ANSWERS_PERIOD.as_secs()
                    ))
                }
            }
            Received::Notification { method, params } => self.notified(method, &params),
            Received::Response { id, result } => {
                match id.as_u64().and_then(|id| self.pending.remove(&id)) {
                    Some(pending) => self.answered(pending, result),
                    // The answer to a probe, or to a request that was cancelled.
                    None => Ok(()),
                }
            }
        }
    }

    /// Handles the arrival of a part of a message. The server is alive, but must complete the
    /// message in time.
    ///
    /// # Errors
    /// If the message takes too long. The caller closes the connection.
    pub(super) fn received_part(&mut self, now: Instant) -> Result<(), String> {
        let began = *self.message_began.get_or_insert(now);
        if now.saturating_duration_since(began) >= self.message_time {
            let limit = self.message_time.as_secs();
            return Err(format!("a message took more than {limit} s"));
        }
        self.keep_alive.heard(now);
        Ok(())
    }

    fn notified(&mut self, method: &str, params: &[Node<'_>]) -> Result<(), String> {
        let name = params.first().and_then(|it| it.as_str());
        match (method, params) {
            ("update", &[_, updates]) if name == Some(leader::MONITOR) => self.check_role(updates),
            ("update" | "update2", &[id, updates]) => self.updated(id, None, updates),
            ("update3", &[id, last_id, updates]) => self.updated(id, Some(last_id), updates),
            ("locked" | "stolen", [_]) if name.is_some() => {
                if let Some(held) = name.and_then(|it| self.locks.get(it)) {
                    held.send_replace(method == "locked");
                }
                Ok(())
            }
            ("update" | "update2" | "update3" | "locked" | "stolen", _) => {
                Err(format!("{method} with {} parameters", params.len()))
            }
            _ => {
                debug!(method, "ignoring an unknown notification");
                Ok(())
            }
        }
    }

    fn updated(
        &mut self,
        id: Node<'_>,
        last_id: Option<Node<'_>>,
        updates: Node<'_>,
    ) -> Result<(), String> {
        let Some(id) = id.as_u64() else { return Ok(()) };
        let (Some(monitor), Some(schema)) = (self.monitors.get_mut(&id), &self.schema) else {
            return Ok(());
        };
        if !monitor.is_live {
            return Err("an update before the monitor's first answer".to_owned());
        }
        let changes = monitor.take_in(updates, schema)?;
        monitor.last_id = last_id.map_or(Ok(Uuid::nil()), transaction_id)?;
        if !changes.is_empty() {
            monitor.mailbox.push(Event::Changes(changes));
        }
        if Arc::strong_count(&monitor.mailbox) == 1 {
            self.drop_abandoned();
        }
        Ok(())
    }

    /// Cancels monitors and requests that no caller waits for.
    fn drop_abandoned(&mut self) {
        if self.state != State::Ready {
            return;
        }
        let is_abandoned = |monitor: &MonitorState| match &monitor.reply {
            Some(reply) => reply.is_closed(),
            None => Arc::strong_count(&monitor.mailbox) == 1,
        };
        let ids = self
            .monitors
            .iter()
            .filter(|(_, monitor)| monitor.is_live && is_abandoned(monitor));
        for id in ids.map(|(id, _)| *id).collect::<Vec<u64>>() {
            self.monitors.remove(&id);
            self.send("monitor_cancel", &json!([id]), Pending::Nothing);
        }
        let ids = self
            .pending
            .iter()
            .filter(|(_, p)| matches!(p, Pending::Transact { reply, .. } if reply.is_closed()));
        for id in ids.map(|(id, _)| *id).collect::<Vec<u64>>() {
            self.pending.insert(id, Pending::Nothing);
            jsonrpc::write_request(&mut self.out, "cancel", &json!([id]), &Value::Null);
        }
    }

    /// Requests the locks and monitors of the last connection again, then carries out the commands
    /// that waited.
    fn resume(&mut self) {
        self.state = State::Ready;
        for name in self.locks.keys().cloned().collect::<Vec<String>>() {
            self.ask_for_lock(name, LockMode::Wait, None);
        }
        for id in self.monitors.keys().copied().collect::<Vec<u64>>() {
            self.ask_for_monitor(id);
        }
        for command in std::mem::take(&mut self.waiting) {
            self.command(command);
        }
    }

    /// Requests a lock. After a reconnect, no caller waits for the reply.
    fn ask_for_lock(
        &mut self,
        name: String,
        mode: LockMode,
        reply: Option<ReplyTo<watch::Receiver<bool>>>,
    ) {
        let params = json!([name]);
        self.send(mode.method(), &params, Pending::Lock { name, mode, reply });
    }

    fn ask_for_monitor(&mut self, id: u64) {
        let Some(monitor) = self.monitors.get(&id) else {
            return;
        };
        let method = match monitor.replica.updates {
            Updates::Differences => self.method,
            Updates::WholeRows => Method::Plain,
        };
        let mut requests = serde_json::Map::new();
        for table in &monitor.tables {
            let mut request = serde_json::Map::new();
            if let Some(columns) = &table.columns {
                request.insert(
                    "columns".to_owned(),
                    columns.iter().map(|column| json!(**column)).collect(),
                );
            }
            if let Some(any_of) = &table.condition {
                // An empty list would mean all rows.
                let any_of: Vec<Value> = match any_of.as_slice() {
                    [] => vec![json!(false)],
                    any_of => any_of.iter().map(|condition| condition.to_json()).collect(),
                };
                request.insert("where".to_owned(), any_of.into());
            }
            requests.insert(table.table.to_string(), json!([request]));
        }
        let (name, params) = match method {
            Method::Since => (
                "monitor_cond_since",
                json!([self.database, id, requests, monitor.last_id.to_string()]),
            ),
            Method::Conditional => ("monitor_cond", json!([self.database, id, requests])),
            Method::Plain => ("monitor", json!([self.database, id, requests])),
        };
        self.send(name, &params, Pending::Monitor { id, method });
    }

    fn check_names(&self, tables: &[MonitorTable]) -> Result<(), Error> {
        let Some(schema) = &self.schema else {
            return Ok(());
        };
        let unknown = |what| {
            Err(Error::UnknownName {
                database: self.database.clone(),
                what,
            })
        };
        for table in tables {
            let Some(table_schema) = schema.table(&table.table) else {
                return unknown(format!("table {}", table.table));
            };
            for column in table.columns.iter().flatten() {
                if table_schema.column(column).is_none() {
                    return unknown(format!("column {column} of table {}", table.table));
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, method: &str, params: &Value, pending: Pending) {
        let id = self.take_id();
        jsonrpc::write_request(&mut self.out, method, params, &json!(id));
        self.pending.insert(id, pending);
    }

    fn take_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id = id.saturating_add(1);
        id
    }

    fn refused(&self, method: &'static str, error: impl ToString) -> Error {
        Error::Refused {
            remote: self.remote.to_string(),
            method,
            error: error.to_string(),
        }
    }
}

impl Command {
    fn refuse(self, error: Error) {
        // The caller may have stopped waiting.
        match self {
            Command::Schema { reply } => drop(reply.send(Err(error))),
            Command::Transact { reply, .. } => drop(reply.send(Err(error))),
            Command::Monitor { reply, .. } => drop(reply.send(Err(error))),
            Command::Lock { reply, .. } => drop(reply.send(Err(error))),
            Command::Unlock { reply, .. } => drop(reply.send(Err(error))),
            Command::Vouch(_) => {}
        }
    }

    fn is_abandoned(&self) -> bool {
        match self {
            Command::Schema { reply } => reply.is_closed(),
            Command::Transact { reply, .. } => reply.is_closed(),
            Command::Monitor { reply, .. } => reply.is_closed(),
            Command::Lock { reply, .. } => reply.is_closed(),
            Command::Unlock { reply, .. } => reply.is_closed(),
            Command::Vouch(_) => false,
        }
    }
}

/// The parameters of `transact`: the name of the database, and the operations.
struct Transaction<'a>(&'a str, &'a [Operation]);

impl Serialize for Transaction<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut params = serializer.serialize_seq(None)?;
        params.serialize_element(self.0)?;
        for operation in self.1 {
            params.serialize_element(&operation.as_request())?;
        }
        params.end()
    }
}

fn transaction_id(value: Node<'_>) -> Result<Uuid, String> {
    let id = value.as_str().and_then(crate::notation::uuid_from_str);
    id.ok_or_else(|| format!("{} is not a transaction id", crate::notation::clip(value)))
}

impl MonitorState {
    /// # Errors
    /// If the updates do not fit the rows. Some may have been applied, so the next connection gets
    /// a snapshot.
    fn take_in(
        &mut self,
        updates: Node<'_>,
        schema: &DatabaseSchema,
    ) -> Result<Vec<RowChange>, String> {
        self.replica.apply(updates, schema).inspect_err(|_| {
            self.replica.clear();
            self.last_id = Uuid::nil();
        })
    }
}

/// Most bytes of answers to the server's requests in each [`ANSWERS_PERIOD`]. A server sends an
/// echo request every few seconds.
const ANSWERS_MAX: usize = 64 << 10;
const ANSWERS_PERIOD: Duration = Duration::from_secs(1);
/// Default of [`Session::bound_messages`].
const MESSAGE_TIME: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
