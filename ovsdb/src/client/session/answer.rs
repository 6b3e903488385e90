//! Handles the answers to a client session's requests. `Pending` names the request that was
//! answered.
//!
//! A refusal of a caller's request goes to that caller. An `Err` of these functions is the reason
//! to close the connection. A monitor's first answer updates its *replica*, the copy of the rows,
//! and becomes an event in its *mailbox*, the queue to the reader.

use std::sync::Arc;

use serde_json::{Value, json};
use tracing::{debug, warn};
use uuid::Uuid;

use crate::client::session::{Method, Pending, Session, schemas, transaction_id};
use crate::error::{Error, TransactionError};
use crate::json::{Json, Node};
use crate::monitor::Event;
use crate::notation;
use crate::operation::{Operation, OperationResult};
use crate::schema::DatabaseSchema;

type Answer<'a> = Result<Node<'a>, Value>;

impl Session {
    pub(super) fn answered(&mut self, pending: Pending, answer: Answer<'_>) -> Result<(), String> {
        match pending {
            Pending::Nothing => Ok(()),
            Pending::Role => {
                // A server without `_Server` has no clusters.
                self.check_role(answer.unwrap_or(Node::NULL))?;
                self.ask_for_schema();
                Ok(())
            }
            Pending::Schema => self.got_schema(answer),
            Pending::Databases => self.got_databases(answer),
            Pending::Monitor { id, method } => self.got_monitor(id, method, answer),
            Pending::Transact { operations, reply } => {
                let result = match answer {
                    Ok(results) => self.results(&operations, results),
                    Err(error) => Err(self.refused("transact", error)),
                };
                // The caller may have stopped waiting, here and below.
                let _ = reply.send(result);
                Ok(())
            }
            Pending::Lock { name, reply, .. } => {
                let held = self.locks.get(&name);
                match (&answer, held) {
                    (Ok(result), Some(held)) => {
                        let is_held = result
                            .get("locked")
                            .and_then(Json::as_bool)
                            .ok_or("lock: no \"locked\"")?;
                        held.send_replace(is_held);
                        if let Some(reply) = reply {
                            let _ = reply.send(Ok(held.subscribe()));
                        }
                    }
                    (Err(error), _) => {
                        self.locks.remove(&name);
                        match reply {
                            Some(reply) => drop(reply.send(Err(self.refused("lock", error)))),
                            None => {
                                warn!(%name, %error, "the server refuses the lock after a reconnect")
                            }
                        }
                    }
                    // The lock was released meanwhile.
                    (Ok(_), None) => {
                        if let Some(reply) = reply {
                            let _ = reply.send(Err(Error::Closed));
                        }
                    }
                }
                Ok(())
            }
            Pending::Unlock { reply } => {
                let result = answer
                    .map(|_| ())
                    .map_err(|error| self.refused("unlock", error));
                let _ = reply.send(result);
                Ok(())
            }
        }
    }

    fn got_schema(&mut self, answer: Answer<'_>) -> Result<(), String> {
        let json = match answer {
            Ok(json) => json,
            Err(error) => {
                // The server may get the database later, so the client keeps trying. Its callers
                // get an error at once.
                if error.to_string().contains("unknown database") {
                    self.send("list_dbs", &json!([]), Pending::Databases);
                    return Ok(());
                }
                for command in std::mem::take(&mut self.waiting) {
                    command.refuse(self.refused("get_schema", &error));
                }
                return Err(format!(
                    "the server refuses the schema of {}: {error}",
                    self.database
                ));
            }
        };
        self.adopt(schemas::shared(&json.to_value())?);
        Ok(())
    }

    /// Takes the server's schema, which makes the session ready.
    pub(super) fn adopt(&mut self, schema: Arc<DatabaseSchema>) {
        match &self.schema {
            Some(known) if *known == schema => {}
            known => {
                if known.is_some() {
                    // Differences do not apply to rows of another schema: request snapshots.
                    debug!("the schema has changed");
                    self.monitors
                        .values_mut()
                        .for_each(|monitor| monitor.last_id = Uuid::nil());
                }
                self.schema = Some(schema);
            }
        }
        self.resume();
    }

    /// Fails waiting commands, because the server has only the databases in this answer. Then ends
    /// the connection; the client connects again later.
    fn got_databases(&mut self, answer: Answer<'_>) -> Result<(), String> {
        let names = answer
            .ok()
            .and_then(Json::as_elements)
            .into_iter()
            .flatten();
        let mut found: Vec<String> = names
            .filter_map(|name| name.as_str().map(str::to_owned))
            .collect();
        found.sort();
        let error = || Error::OtherDatabases {
            remote: self.remote.to_string(),
            database: self.database.clone(),
            found: found.clone(),
        };
        for command in std::mem::take(&mut self.waiting) {
            command.refuse(error());
        }
        Err(error().to_string())
    }

    fn got_monitor(&mut self, id: u64, method: Method, answer: Answer<'_>) -> Result<(), String> {
        let Some(monitor) = self.monitors.get_mut(&id) else {
            return Ok(());
        };
        let Some(schema) = &self.schema else {
            return Err("a monitor before the schema".to_owned());
        };
        let result = match answer {
            Ok(result) => result,
            Err(error) => {
                // An older server lacks the newer methods, so the next older one is tried. Plain
                // `monitor` has no conditions.
                let is_unknown = error.to_string().contains("unknown method");
                let next = match method {
                    Method::Since if is_unknown => Some(Method::Conditional),
                    Method::Conditional if is_unknown => Some(Method::Plain),
                    _ => None,
                };
                let has_condition = monitor.tables.iter().any(|table| table.condition.is_some());
                if let Some(next) = next.filter(|next| *next != Method::Plain || !has_condition) {
                    self.method = next;
                    self.ask_for_monitor(id);
                    return Ok(());
                }
                return match monitor.reply.take() {
                    Some(reply) => {
                        self.monitors.remove(&id);
                        let _ = reply.send(Err(self.refused("monitor", error)));
                        Ok(())
                    }
                    None => Err(format!(
                        "the server refuses a monitor that it accepted before: {error}"
                    )),
                };
            }
        };
        let (is_continued, last_id, updates) = match method {
            Method::Since => {
                let parts = result.as_elements();
                let mut parts = parts.ok_or("monitor_cond_since: the result is not an array")?;
                let found = parts.next().and_then(Json::as_bool);
                let (Some(found), Some(last_id), Some(updates), None) =
                    (found, parts.next(), parts.next(), parts.next())
                else {
                    return Err("monitor_cond_since: not three results".to_owned());
                };
                (found, transaction_id(last_id)?, updates)
            }
            Method::Conditional | Method::Plain => (false, Uuid::nil(), result),
        };
        monitor.last_id = last_id;
        monitor.is_live = true;
        if is_continued {
            let changes = monitor.take_in(updates, schema)?;
            // Sent even without a change: it shows the reader that the connection is back.
            monitor.mailbox.push(Event::Changes(changes));
        } else {
            monitor.replica.clear();
            let mut rows = monitor.take_in(updates, schema)?;
            rows.retain(|change| change.row.is_some());
            monitor.mailbox.push(Event::Snapshot(rows));
        }
        if let Some(reply) = monitor.reply.take() {
            let _ = reply.send(Ok(monitor.mailbox.clone()));
        }
        Ok(())
    }

    fn results(
        &self,
        operations: &[Operation],
        results: Node<'_>,
    ) -> Result<Vec<OperationResult>, Error> {
        let protocol = |problem: String| Error::Protocol {
            remote: self.remote.to_string(),
            problem,
        };
        let results = results
            .as_elements()
            .map(Vec::from_iter)
            .ok_or_else(|| protocol("the result of transact is not an array".to_owned()))?;
        for (operation, result) in results.iter().enumerate() {
            if let Some(error) = result.get("error") {
                let text =
                    |it: Node<'_>| it.as_str().map_or_else(|| notation::clip(it), From::from);
                let details = result.get("details").map(text).unwrap_or_default();
                let error = text(error);
                return Err(TransactionError {
                    error,
                    details,
                    operation,
                }
                .into());
            }
        }
        if results.len() != operations.len() {
            return Err(protocol(format!(
                "{} results for {} operations",
                results.len(),
                operations.len()
            )));
        }
        let pairs = operations.iter().zip(results);
        pairs
            .map(|(operation, result)| self.result(operation, result).map_err(protocol))
            .collect()
    }

    fn result(&self, operation: &Operation, result: Node<'_>) -> Result<OperationResult, String> {
        let uuid = |value: Option<Node<'_>>| match notation::tagged(value?)? {
            ("uuid", uuid) => notation::uuid_from_str(uuid.as_str()?),
            _ => None,
        };
        let at = |what: &str| format!("the result of {} has no {what}", operation.name());
        match operation {
            Operation::Insert { .. } => uuid(result.get("uuid"))
                .map(OperationResult::Inserted)
                .ok_or_else(|| at("uuid")),
            Operation::Update { .. } | Operation::Mutate { .. } | Operation::Delete { .. } => {
                let count = result.get("count").and_then(Json::as_u64);
                count.map(OperationResult::Count).ok_or_else(|| at("count"))
            }
            Operation::Select { table, .. } => {
                let schema = self
                    .schema
                    .as_ref()
                    .and_then(|schema| schema.table(table))
                    .ok_or_else(|| at("table"))?;
                let rows = result
                    .get("rows")
                    .and_then(Json::as_elements)
                    .ok_or_else(|| at("rows"))?;
                let row = |row: Node<'_>| {
                    let uuid = uuid(row.get("_uuid")).ok_or_else(|| at("_uuid"))?;
                    Ok((uuid, crate::client::replica::decode(row, schema)?))
                };
                rows.map(row)
                    .collect::<Result<_, String>>()
                    .map(OperationResult::Rows)
            }
            Operation::Wait { .. }
            | Operation::Commit { .. }
            | Operation::Abort
            | Operation::Comment(_)
            | Operation::Assert { .. } => Ok(OperationResult::Empty),
        }
    }
}
