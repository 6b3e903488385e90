//! Converts a database to the records of a log, and back (ovsdb(5), Standalone Format).
//!
//! ```text
//! delta ──▶ one record: a new row without defaults, the changed columns of a changed row, null for a deleted row
//! database ──▶ one record: all rows             record ──▶ replayed as a transaction, with all checks
//! ```
//!
//! Since Open vSwitch 2.15, a record with `_is_diff` holds differences for columns that may have
//! several elements. If such a column holds its default, Open vSwitch reads the difference as the
//! new value, so the new value is written. Ephemeral columns are in no record.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::Value;
use uuid::Uuid;

use crate::database::transaction::Transaction;
use crate::database::{Database, Delta, Refusal, StoredRow, Table};
use crate::notation;
use crate::row::Row;
use crate::schema::{ColumnSchema, DatabaseSchema, TableSchema};
use crate::value::Datum;

/// Error of a record that cannot be applied to the database.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ReplayError(String);

impl From<Refusal> for ReplayError {
    fn from(refusal: Refusal) -> ReplayError {
        ReplayError(format!("{}: {}", refusal.error, refusal.details))
    }
}

/// All rows of a database, so that they can be written while the database changes.
#[derive(Debug)]
pub(crate) struct Snapshot {
    schema: Arc<DatabaseSchema>,
    tables: Vec<(Arc<str>, Rows)>,
}

type Rows = Vec<(Uuid, Arc<Row>)>;

/// A database after a change of its schema.
#[derive(Debug)]
pub(crate) struct Converted {
    pub(crate) database: Database,
    /// Tables and columns with content that the new schema does not have.
    pub(crate) dropped: Vec<String>,
}

impl Database {
    /// The content of the record for a transaction. `None` if it changed only ephemeral columns.
    ///
    /// Reads only the schema, so that it also works on an empty database with the same schema.
    pub(crate) fn journal(&self, delta: &Delta, date_ms: i64) -> Option<Vec<u8>> {
        let mut tables: BTreeMap<&str, Changes<'_>> = BTreeMap::new();
        for change in &delta.rows {
            let table = self.table(change.table);
            let row = match (&change.old, &change.new) {
                (_, None) => RowRecord::Gone,
                (None, Some(new)) => RowRecord::Put(&table.schema, &new.row),
                (Some(old), Some(new)) => {
                    let changed = changed_columns(table, old, new, change.difference());
                    if changed.is_empty() {
                        continue;
                    }
                    RowRecord::Changed(changed)
                }
            };
            tables
                .entry(&table.name)
                .or_default()
                .0
                .push((change.uuid, row));
        }
        if tables.is_empty() {
            return None;
        }
        let comment = delta.comments.join("\n");
        Some(content(date_ms, &comment, IsDiff::Yes, tables.into_iter()))
    }

    /// All rows as they are now.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let rows = |table: &Table| {
            let rows = table.rows.iter();
            rows.map(|(uuid, stored)| (*uuid, stored.row.clone()))
                .collect()
        };
        Snapshot {
            schema: self.schema.clone(),
            tables: self
                .tables
                .iter()
                .map(|table| (table.name.clone(), rows(table)))
                .collect(),
        }
    }

    /// Applies a record.
    pub(crate) fn replay(&mut self, record: &Value) -> Result<(), ReplayError> {
        let object = record
            .as_object()
            .ok_or_else(|| ReplayError("the record is not a JSON object".to_owned()))?;
        let is_diff = object.get("_is_diff") == Some(&Value::Bool(true));
        let mut transaction = Transaction::new(self);
        for (name, rows) in object {
            let Some(table) = transaction.database.table_id(name) else {
                if name.starts_with('_') {
                    continue;
                }
                return Err(ReplayError(format!("there is no table {name}")));
            };
            let rows = rows
                .as_object()
                .ok_or_else(|| ReplayError(format!("table {name}: not an object of rows")))?;
            for (uuid, row) in rows {
                let at = |problem: String| ReplayError(format!("{name} row {uuid}: {problem}"));
                let uuid = notation::uuid_from_str(uuid).ok_or_else(|| at("no UUID".to_owned()))?;
                let key = (table, uuid);
                let stored = transaction.database.table(table).rows.get(&uuid);
                let row = match (row, stored) {
                    (Value::Null, None) => {
                        return Err(at("is deleted, but did not exist".to_owned()));
                    }
                    (Value::Null, Some(_)) => None,
                    (row, stored) => {
                        let table = transaction.database.table(table);
                        Some(replayed(table, stored, row, is_diff).map_err(at)?)
                    }
                };
                transaction.write(key, row);
            }
        }
        transaction.commit()?;
        Ok(())
    }

    /// Undoes the last transactions, given their merged changes. Returns the changes that this
    /// makes.
    pub(crate) fn revert(&mut self, done: &Delta) -> Option<Arc<Delta>> {
        let mut transaction = Transaction::new(self);
        for change in &done.rows {
            let old = change.old.as_ref().map(|old| (*old.row).clone());
            transaction.write((change.table, change.uuid), old);
        }
        // This restores an earlier state of the whole database, which passed all checks.
        transaction.commit().ok().flatten()
    }

    /// Copies the rows to an empty database with another schema. Removed columns are dropped. New
    /// columns hold their defaults, and so does a column that held its old default, if its new type
    /// does not allow that value.
    pub(crate) fn convert(&self, mut database: Database) -> Result<Converted, ReplayError> {
        let mut dropped = Vec::new();
        let mut transaction = Transaction::new(&mut database);
        for old in self.tables.iter().filter(|table| table.rows.len() > 0) {
            let Some(id) = transaction.database.table_id(&old.name) else {
                dropped.push(format!("table {} ({} rows)", old.name, old.rows.len()));
                continue;
            };
            let schema = transaction.database.table(id).schema.clone();
            for (name, column) in &old.schema.columns {
                let is_used = || old.rows.iter().any(|(_, it)| it.row.get(name).is_some());
                if schema.column(name).is_none() && !column.ephemeral && is_used() {
                    dropped.push(format!("column {name} of table {}", old.name));
                }
            }
            for (uuid, stored) in old.rows.iter() {
                let mut row = Row::new();
                for name in old.schema.columns.keys() {
                    let Some(column) = schema.column(name) else {
                        continue;
                    };
                    let datum = match old.value(&stored.row, name) {
                        datum if datum.is_empty() && column.kind.is_map() => Datum::empty_map(),
                        datum => datum.clone(),
                    };
                    match column.kind.check(&datum) {
                        Ok(()) => row.set(name.clone(), datum),
                        // The old default. The new one takes its place.
                        Err(_) if stored.row.get(name).is_none() => {}
                        Err(misfit) => {
                            return Err(ReplayError(format!(
                                "{} row {uuid} column {name}: {misfit}",
                                old.name
                            )));
                        }
                    }
                }
                transaction.database.table(id).normalize(&mut row);
                transaction.write((id, *uuid), Some(row));
            }
        }
        transaction.commit()?;
        Ok(Converted { database, dropped })
    }
}

impl Snapshot {
    /// The contents of the two records of a compact log: the schema, and all rows if there are any.
    pub(crate) fn journal(&self, date_ms: i64, comment: &str) -> (Vec<u8>, Option<Vec<u8>>) {
        let schema = self.schema.to_json().to_string().into_bytes();
        let tables = self.tables.iter().filter(|(_, rows)| !rows.is_empty());
        let tables = tables.filter_map(|(name, rows)| {
            let schema = self.schema.table(name)?;
            let rows = rows
                .iter()
                .map(|(uuid, row)| (*uuid, RowRecord::Put(schema, row)))
                .collect();
            Some((&**name, Changes(rows)))
        });
        let is_empty = self.tables.iter().all(|(_, rows)| rows.is_empty());
        let rows = (!is_empty).then(|| content(date_ms, comment, IsDiff::No, tables));
        (schema, rows)
    }
}

/// Applies a record's entry to a row; returns the new row.
fn replayed(
    table: &Table,
    stored: Option<StoredRow>,
    row: &Value,
    is_diff: bool,
) -> Result<Row, String> {
    let changes =
        notation::row_from_json(row, &table.schema, None).map_err(|error| error.to_string())?;
    let is_new = stored.is_none();
    let mut new = stored.map_or_else(Row::new, |stored| (*stored.row).clone());
    for (name, change) in &changes {
        let Some(column) = table.schema.column(name) else {
            continue;
        };
        let old = table.value(&new, name);
        let is_difference = is_diff && column.kind.is_composite() && !is_default(column, old);
        let datum = match is_difference {
            true => old.with_difference(change),
            false => change.clone(),
        };
        let kind = &column.kind;
        kind.check(&datum)
            .map_err(|misfit| format!("column {name}: {misfit}"))?;
        new.set(name.clone(), datum);
    }
    if is_new {
        table.complete(&mut new);
    }
    table.normalize(&mut new);
    Ok(new)
}

/// The entry of a changed row: for every persistent column its difference, or its new value if the
/// old one was the default.
fn changed_columns(table: &Table, old: &StoredRow, new: &StoredRow, difference: &Row) -> Row {
    let columns = difference.iter().filter_map(|(name, difference)| {
        let column = table
            .schema
            .column(name)
            .filter(|column| !column.ephemeral)?;
        let value = match is_default(column, table.value(&old.row, name)) {
            true => table.value(&new.row, name),
            false => difference,
        };
        Some((name.clone(), value.clone()))
    });
    columns.collect()
}

fn is_default(column: &ColumnSchema, datum: &Datum) -> bool {
    *datum == column.kind.default_datum()
}

enum IsDiff {
    Yes,
    No,
}

#[derive(Default)]
struct Changes<'a>(Vec<(Uuid, RowRecord<'a>)>);

enum RowRecord<'a> {
    Gone,
    Put(&'a TableSchema, &'a Row),
    Changed(Row),
}

fn content<'a>(
    date_ms: i64,
    comment: &str,
    is_diff: IsDiff,
    tables: impl Iterator<Item = (&'a str, Changes<'a>)>,
) -> Vec<u8> {
    let mut out = Vec::new();
    let mut serializer = serde_json::Serializer::new(&mut out);
    // Writing to memory does not fail, and every key is a string.
    let written = (&mut serializer)
        .serialize_map(None)
        .and_then(|mut record| {
            record.serialize_entry("_date", &date_ms)?;
            if let IsDiff::Yes = is_diff {
                record.serialize_entry("_is_diff", &true)?;
            }
            if !comment.is_empty() {
                record.serialize_entry("_comment", comment)?;
            }
            for (name, changes) in tables {
                record.serialize_entry(name, &changes)?;
            }
            record.end()
        });
    debug_assert!(written.is_ok(), "{written:?}");
    out
}

impl Serialize for Changes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(uuid, row)| (uuid, row)))
    }
}

impl Serialize for RowRecord<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            RowRecord::Gone => serializer.serialize_none(),
            RowRecord::Changed(row) => row.serialize(serializer),
            RowRecord::Put(schema, row) => {
                let mut object = serializer.serialize_map(None)?;
                for (name, datum) in row.iter() {
                    // Open vSwitch omits every default.
                    let lasts =
                        |column: &ColumnSchema| !column.ephemeral && !is_default(column, datum);
                    if schema.column(name).is_some_and(lasts) {
                        object.serialize_entry(&**name, datum)?;
                    }
                }
                object.end()
            }
        }
    }
}

#[cfg(all(test, feature = "io"))]
mod tests;
