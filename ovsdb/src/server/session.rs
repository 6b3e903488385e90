//! A client's session over the wire, as a state machine: messages and time in, bytes out (RFC 7047
//! §4.1).
//!
//! Pending updates are written before any answer. So a client has seen a change before it gets the
//! answer to the request that made it, or to a later one.
//!
//! The *core* has the databases and locks that all sessions share (`server/core.rs`). It collects
//! changes and *notices*, about locks and delayed transactions, for each session. A `Watch` is the
//! tables, columns and conditions of a monitor.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use uuid::Uuid;
use weft_stream::internal::PeerCertificate;

use crate::database::Refusal;
use crate::jsonrpc::{self, Message};
use crate::notation;
use crate::operation::json::transaction_from_json;
use crate::schema::DatabaseSchema;
use crate::server::Access;
use crate::server::answer::Results;
use crate::server::core::{Core, Notice, Reply, Request, SessionId};
use crate::server::lock::LockMode;
use crate::server::outbox::{Outbox, Pieces};
use crate::server::update::{Published, Update};
use crate::storage::numbers;
use crate::watch::{Notation, Watch};

/// A client's session.
#[derive(Debug)]
pub(crate) struct Session {
    id: SessionId,
    access: Access,
    /// The client's certificate if it is a *guest*: signed by a further CA that the listener
    /// accepts, such as that of the nodes. A guest may take no lock.
    pub(super) guest: Option<PeerCertificate>,
    monitors: Vec<Monitor>,
    /// Messages for the client.
    out: Outbox,
    /// Silence after which the server sends an echo request. Twice as long ends the session. `None`
    /// never ends it.
    probe: Option<Duration>,
    last_heard: Instant,
    is_probed: bool,
    /// Length of the message being received.
    message_bytes: usize,
}

#[derive(Debug)]
struct Monitor {
    id: Value,
    database: usize,
    notation: Notation,
    watch: Arc<Watch>,
    /// Bounds the memory it takes: the length of the request that started it, or the size of its
    /// current conditions and id.
    bytes: usize,
}

/// Error of a request other than a transaction.
struct Refused(Value);

impl Session {
    const MAX_MONITORS: usize = 256;
    const MAX_MONITOR_BYTES: usize = 32 << 20;

    pub(crate) fn new(
        id: SessionId,
        access: Access,
        probe: Option<Duration>,
        now: Instant,
    ) -> Session {
        Session {
            id,
            access,
            guest: None,
            monitors: Vec::new(),
            out: Outbox::default(),
            probe,
            last_heard: now,
            is_probed: false,
            message_bytes: 0,
        }
    }

    /// Takes the next bytes to send. Empty if there are none left.
    pub(crate) fn next_output(&mut self) -> Vec<u8> {
        self.out.take()
    }

    /// Takes all bytes to send.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        let mut all = self.out.take();
        while !self.out.is_empty() {
            all.append(&mut self.out.take());
        }
        all
    }

    /// True if the output should be sent before the next message is handled.
    pub(crate) fn is_output_worth_sending(&self) -> bool {
        self.out.is_worth_sending()
    }

    /// Records that the client sent something.
    pub(crate) fn heard(&mut self, now: Instant) {
        self.last_heard = now;
        self.is_probed = false;
    }

    /// When [`Session::tick`] is due.
    pub(crate) fn deadline(&self, core: &Core) -> Option<Instant> {
        let probe = self.probe.and_then(|probe| {
            self.last_heard.checked_add(if self.is_probed {
                probe.saturating_mul(2)
            } else {
                probe
            })
        });
        probe.into_iter().chain(core.deadline(self.id)).min()
    }

    /// Ends waits that have timed out, and probes a silent client. Returns false if the client has
    /// been silent for too long.
    pub(crate) fn tick(&mut self, core: &mut Core, now: Instant) -> bool {
        core.expire(now);
        self.collect(core);
        let Some(probe) = self.probe else { return true };
        let silence = now.saturating_duration_since(self.last_heard);
        if silence >= probe.saturating_mul(2) && self.is_probed {
            return false;
        }
        if silence >= probe && !self.is_probed {
            self.is_probed = true;
            jsonrpc::write_request(self.out.text(), "echo", &json!([]), &json!("echo"));
        }
        true
    }

    /// Adds messages that other sessions caused: updates, then notices.
    pub(crate) fn collect(&mut self, core: &mut Core) {
        for (database, change) in core.take_changes(self.id) {
            let monitors = self.monitors.iter();
            for monitor in monitors.filter(|monitor| monitor.database == database) {
                self.out.push(monitor.update(&change));
            }
        }
        for notice in core.take_notices(self.id) {
            match notice {
                Notice::Locked(name) => {
                    jsonrpc::write_request(self.out.text(), "locked", &[name], &Value::Null)
                }
                Notice::Stolen(name) => {
                    jsonrpc::write_request(self.out.text(), "stolen", &[name], &Value::Null)
                }
                Notice::Completed { id, results } => write_results(&mut self.out, &id, *results),
            }
        }
    }

    /// Sets the length of the next message, which counts towards the limits on monitors and waits.
    pub(crate) fn announce(&mut self, bytes: usize) {
        self.message_bytes = bytes;
    }

    /// Handles a message from the client.
    pub(crate) fn receive(&mut self, core: &mut Core, message: Message, now: Instant) {
        match message {
            Message::Request { method, params, id } => {
                self.request(core, &method, &params, id, now)
            }
            Message::Notification { method, params } if method == "cancel" => {
                if let [id] = params.as_slice()
                    && core.cancel(self.id, id)
                {
                    self.collect(core);
                    jsonrpc::write_error(self.out.text(), id, &"canceled");
                }
            }
            // The answer to an echo request. `heard` has recorded that the client is alive.
            Message::Response { .. } | Message::Notification { .. } => {}
        }
    }

    fn request(
        &mut self,
        core: &mut Core,
        method: &str,
        params: &[Value],
        id: Value,
        now: Instant,
    ) {
        if method == "transact" {
            return self.transact(core, params, id, now);
        }
        self.collect(core);
        let result: Result<Value, Refused> = match method {
            "echo" => Ok(params.into()),
            "list_dbs" => Ok(core.names().collect()),
            "get_server_id" => Ok(json!(core.server_id())),
            "get_schema" => self
                .database(core, method, params)
                .map(|db| core.database(db).schema().to_json()),
            "convert" => self.convert(core, params),
            "monitor" | "monitor_cond" | "monitor_cond_since" => {
                // A monitor that starts writes its answer itself.
                let Err(error) = self.start_monitor(core, method, params, &id) else {
                    return;
                };
                Err(error)
            }
            "monitor_cond_change" => self.change_conditions(core, params),
            "monitor_cancel" => self.cancel_monitor(core, params),
            "lock" | "steal" if self.guest.is_some() => {
                let details = "this certificate may take no lock".to_owned();
                Err(refused(Refusal::new("not allowed", details)))
            }
            "lock" => self.lock(core, params, LockMode::Wait),
            "steal" => self.lock(core, params, LockMode::Steal),
            "unlock" => lock_name(params).and_then(|name| {
                core.unlock(self.id, name)
                    .map(|()| json!({}))
                    .map_err(|details| syntax(&details))
            }),
            // The list of databases does not change while a server runs.
            "set_db_change_aware" => match params {
                [Value::Bool(_)] => Ok(json!({})),
                _ => Err(syntax("set_db_change_aware takes one boolean")),
            },
            _ => Err(Refused(json!("unknown method"))),
        };
        match result {
            Ok(result) => jsonrpc::write_result(self.out.text(), &id, &result),
            Err(Refused(error)) => jsonrpc::write_error(self.out.text(), &id, &error),
        }
    }

    fn transact(&mut self, core: &mut Core, params: &[Value], id: Value, now: Instant) {
        let result = self.database(core, "transact", params);
        let (database, operations) = match (result, params) {
            (Ok(database), [_, operations @ ..]) => (database, operations),
            (Err(Refused(error)), _) => return self.refuse(core, &id, &error),
            (Ok(_), []) => return self.refuse(core, &id, &json!("no database")),
        };
        if core.is_waiting(self.id, &id) {
            return self.refuse(core, &id, &json!("duplicate request ID"));
        }
        let (mut decoded, mut bad) =
            transaction_from_json(operations, core.database(database).schema());
        if let Some(permission) = core.permission {
            let verdict = |it| permission(it, core.database(database), self.guest.as_ref());
            let mut verdicts = decoded.iter().map(verdict).enumerate();
            if let Some((index, reason)) = verdicts.find_map(|(at, it)| Some((at, it.err()?))) {
                decoded.truncate(index);
                bad = Some(Refusal::new("not allowed", reason));
            }
        }
        let request = Request {
            session: self.id,
            database,
            operations: decoded,
            bad,
            asked: operations.len(),
            read_only: self.access == Access::ReadOnly,
            bytes: self.message_bytes,
            reply: Reply::Wire(id.clone()),
        };
        let outcome = core.transact(request, now);
        self.collect(core);
        if let Some(outcome) = outcome {
            let results = Results::new(outcome, operations.len());
            write_results(&mut self.out, &id, results);
        }
    }

    /// Accepts a conversion (ovsdb-server(7), Schema Conversion) to the served schema, or to an
    /// older one whose columns are all served, and changes nothing. Another schema would break the
    /// clients in this process.
    fn convert(&self, core: &Core, params: &[Value]) -> Result<Value, Refused> {
        let served = core
            .database(self.database(core, "convert", params)?)
            .schema();
        let [_, wanted] = params else {
            return Err(syntax("convert takes a database name and a schema"));
        };
        let refuse = |error, details| Err(refused(Refusal::new(error, details)));
        if self.access == Access::ReadOnly {
            return refuse("not allowed", "this connection may only read".to_owned());
        }
        let wanted =
            DatabaseSchema::from_json(wanted).map_err(|error| syntax(&error.to_string()))?;
        let (name, version) = (&served.name, &served.version);
        let is_covered = numbers(&wanted.version) < numbers(version)
            && wanted.tables.iter().all(|(name, table)| {
                let (served, mut columns) = (served.table(name), table.columns.keys());
                served.is_some_and(|served| columns.all(|it| served.column(it).is_some()))
            });
        let change = match served.changes_in(&wanted).into_iter().next() {
            _ if wanted.name != *name => format!("is that of {}", wanted.name),
            _ if is_covered => return Ok(json!({})),
            Some(change) => change,
            None if wanted.version != *version => format!("has version {}", wanted.version),
            None => return Ok(json!({})),
        };
        let details = format!(
            "the new schema {change}, but {name} {version} is built into this server. Older clients need no conversion. \
             For another schema, upgrade the server, or serve the database with ovsdb-server"
        );
        refuse("not supported", details)
    }

    fn refuse(&mut self, core: &mut Core, id: &Value, error: &Value) {
        self.collect(core);
        jsonrpc::write_error(self.out.text(), id, error);
    }

    fn database(&self, core: &Core, method: &str, params: &[Value]) -> Result<usize, Refused> {
        let Some(Value::String(name)) = params.first() else {
            return Err(syntax(&format!(
                "{method} request's first parameter is not a database name"
            )));
        };
        core.find(name).ok_or_else(|| {
            let details = format!("{method} request specifies unknown database {name}");
            Refused(json!({"error": "unknown database", "details": details}))
        })
    }

    fn start_monitor(
        &mut self,
        core: &mut Core,
        method: &str,
        params: &[Value],
        request: &Value,
    ) -> Result<(), Refused> {
        let notation = match method {
            "monitor" => Notation::Update,
            "monitor_cond" => Notation::Update2,
            _ => Notation::Update3,
        };
        let number = self.database(core, method, params)?;
        let (id, requests, since) = match (notation, params) {
            (Notation::Update | Notation::Update2, [_, id, requests]) => (id, requests, None),
            (Notation::Update3, [_, id, requests, Value::String(since)]) => {
                let since = notation::uuid_from_str(since)
                    .ok_or_else(|| syntax("the last transaction id is not a UUID"))?;
                (id, requests, Some(since))
            }
            _ => return Err(syntax("invalid parameters")),
        };
        if self.monitors.iter().any(|monitor| monitor.id == *id) {
            return Err(syntax("duplicate monitor ID"));
        }
        if self.monitors.len() >= Self::MAX_MONITORS {
            return Err(syntax(&format!(
                "a client may have at most {} monitors",
                Self::MAX_MONITORS
            )));
        }
        if self.monitor_bytes().saturating_add(self.message_bytes) > Self::MAX_MONITOR_BYTES {
            return Err(syntax("the client's monitors are too large together"));
        }
        let database = core.database(number);
        let watch =
            Watch::from_json(database, requests, notation != Notation::Update).map_err(refused)?;
        jsonrpc::write_result_start(self.out.text(), request);
        // `monitor_cond_since` answers `[found, last id, updates]`. If the history has the client's
        // last transaction, the updates are only the changes since then. Otherwise they are all
        // rows.
        let missed = since.map(|since| database.missed(since));
        if let Some(missed) = &missed {
            let out = self.out.text();
            jsonrpc::write(out, b"[", &missed.is_some());
            jsonrpc::write(out, b",", &database.last_id());
            out.push(b',');
        }
        let watch = Arc::new(watch);
        let has_history = missed.is_some();
        match missed.flatten() {
            Some(missed) => self.out.push(Update {
                change: Published::new(missed),
                watch: watch.clone(),
                notation,
                start: Vec::new(),
                end: b"",
                otherwise: b"{}",
                open: None,
            }),
            None => self.out.push(watch.initial(database, notation)),
        }
        if has_history {
            self.out.text().push(b']');
        }
        self.out.text().extend_from_slice(jsonrpc::RESULT_END);
        self.monitors.push(Monitor {
            id: id.clone(),
            database: number,
            notation,
            watch,
            bytes: self.message_bytes,
        });
        core.subscribe(self.id, number);
        Ok(())
    }

    fn change_conditions(&mut self, core: &Core, params: &[Value]) -> Result<Value, Refused> {
        let [old_id, new_id, requests] = params else {
            return Err(syntax("invalid parameters"));
        };
        if old_id != new_id && self.monitors.iter().any(|monitor| monitor.id == *new_id) {
            return Err(syntax("duplicate monitor ID"));
        }
        let total = self.monitor_bytes();
        let Some(monitor) = self
            .monitors
            .iter_mut()
            .find(|monitor| monitor.id == *old_id)
        else {
            return Err(syntax("unknown monitor session"));
        };
        if monitor.notation == Notation::Update {
            return Err(syntax("the monitor has no conditions"));
        }
        let database = core.database(monitor.database);
        let watch = monitor
            .watch
            .with_conditions(database, requests)
            .map_err(refused)?;
        let bytes = watch
            .condition_bytes()
            .saturating_add(new_id.to_string().len());
        let others = total.saturating_sub(monitor.bytes);
        if others.saturating_add(bytes) > Self::MAX_MONITOR_BYTES {
            return Err(syntax("the client's monitors are too large together"));
        }
        let rows = monitor.watch.compare(&watch, database);
        monitor.watch = Arc::new(watch);
        monitor.bytes = bytes;
        monitor.id = new_id.clone();
        if !rows.is_empty() {
            monitor.write_update_start(database.last_id(), self.out.text());
            self.out.push(rows);
            self.out.text().extend_from_slice(UPDATE_END);
        }
        Ok(json!({}))
    }

    fn monitor_bytes(&self) -> usize {
        self.monitors
            .iter()
            .fold(0, |sum, monitor| sum.saturating_add(monitor.bytes))
    }

    fn cancel_monitor(&mut self, core: &mut Core, params: &[Value]) -> Result<Value, Refused> {
        let [id] = params else {
            return Err(Refused(json!("invalid parameters")));
        };
        let Some(at) = self.monitors.iter().position(|monitor| monitor.id == *id) else {
            return Err(Refused(json!("unknown monitor")));
        };
        let monitor = self.monitors.remove(at);
        if self
            .monitors
            .iter()
            .all(|other| other.database != monitor.database)
        {
            core.unsubscribe(self.id, monitor.database);
        }
        Ok(json!({}))
    }

    fn lock(
        &mut self,
        core: &mut Core,
        params: &[Value],
        mode: LockMode,
    ) -> Result<Value, Refused> {
        let name = lock_name(params)?;
        let is_held = core
            .lock(self.id, name, mode)
            .map_err(|details| syntax(&details))?;
        Ok(json!({ "locked": is_held }))
    }
}

impl Monitor {
    /// The update for a change, which is written later.
    fn update(&self, change: &Arc<Published>) -> Update {
        let mut start = Vec::new();
        self.write_update_start(change.delta.id, &mut start);
        Update {
            change: change.clone(),
            watch: self.watch.clone(),
            notation: self.notation,
            start,
            end: UPDATE_END,
            otherwise: b"",
            open: None,
        }
    }

    /// Writes an update up to its `<table-updates>`. [`UPDATE_END`] follows them. `last` is the
    /// identity of the last transaction in it.
    fn write_update_start(&self, last: Uuid, out: &mut Vec<u8>) {
        let method = match self.notation {
            Notation::Update => "update",
            Notation::Update2 => "update2",
            Notation::Update3 => "update3",
        };
        jsonrpc::write(out, b"{\"id\":null,\"method\":", method);
        jsonrpc::write(out, b",\"params\":[", &self.id);
        if self.notation == Notation::Update3 {
            jsonrpc::write(out, b",", &last);
        }
        out.push(b',');
    }
}

/// Writes the answer to a transaction.
fn write_results(out: &mut Outbox, id: &Value, mut results: Results) {
    jsonrpc::write_result_start(out.text(), id);
    if results.has_rows() {
        out.push(results);
    } else {
        while results.write_next(out.text()) {}
    }
    out.text().extend_from_slice(jsonrpc::RESULT_END);
}

fn lock_name(params: &[Value]) -> Result<&str, Refused> {
    match params {
        [Value::String(name)] if notation::is_identifier(name) && name.len() <= MAX_LOCK_NAME => {
            Ok(name)
        }
        _ => Err(syntax(
            "lock name must be an identifier, the only parameter",
        )),
    }
}

fn syntax(details: &str) -> Refused {
    Refused(json!({"error": "syntax error", "details": details}))
}

fn refused(refusal: Refusal) -> Refused {
    Refused(json!({"error": refusal.error, "details": refusal.details}))
}

/// The end of an update, after its `<table-updates>`.
const UPDATE_END: &[u8] = b"]}";
const MAX_LOCK_NAME: usize = 255;

#[cfg(test)]
mod tests;
