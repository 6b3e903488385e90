//! The tables, columns and conditions of a monitor. Turns changes into its updates, for the wire
//! (update, update2, update3) and in process.
//!
//! A `Watch` is that selection, by the number of each table. A `Delta` has the rows that
//! transactions changed, before and after. A watch *shows* a row if one of its conditions holds for
//! it.

mod any_of;
mod rows;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::Value;
use uuid::Uuid;

use crate::database::{
    Database, Delta, KeptRow, Layout, Refusal, RowDelta, StoredRow, Table, check_condition,
};
use crate::jsonrpc::write;
use crate::monitor::MonitorTable;
use crate::operation::Condition;
use crate::operation::json::columns_from_json;
use crate::row::{Row, RowChange};
use crate::value::Datum;

use any_of::AnyOf;
use rows::TableRows;
pub(crate) use rows::{Columns, RowUpdates};

/// The notation of a monitor's updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notation {
    /// Old and new rows (RFC 7047 §4.1.6).
    Update,
    /// Differences (ovsdb-server(7) §4.1.14).
    Update2,
    /// Differences, and the identity of the transaction (ovsdb-server(7) §4.1.16).
    Update3,
}

impl Notation {
    /// True for updates with the differences of rows, which all have the same `<table-updates>`.
    pub(crate) fn has_differences(self) -> bool {
        self != Notation::Update
    }
}

/// Tables, columns and conditions of a monitor.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Watch {
    tables: BTreeMap<usize, TableWatch>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct TableWatch {
    /// Watched columns for each kind of change. `None` if the client does not watch that kind.
    initial: Option<Vec<Arc<str>>>,
    insert: Option<Vec<Arc<str>>>,
    delete: Option<Vec<Arc<str>>>,
    modify: Option<Vec<Arc<str>>>,
    /// True if all columns are watched, so that events can share rows with the database. Always
    /// false for a monitor over the wire, which has no use for it.
    is_whole: bool,
    /// Watches rows for which any of these conditions holds. `None` means all rows.
    condition: Option<AnyOf>,
}

/// A change as it appears in one watch. A row that starts to match the condition is inserted; one
/// that stops is deleted.
enum Seen<'a> {
    Insert(&'a StoredRow),
    Delete(&'a StoredRow),
    Modify(&'a StoredRow, &'a StoredRow),
}

impl Watch {
    /// Creates a watch from a typed request.
    pub(crate) fn new(database: &Database, tables: &[MonitorTable]) -> Result<Watch, Refusal> {
        let mut watch = Watch::default();
        for request in tables {
            let (id, table) = find(database, &request.table)?;
            let columns = match &request.columns {
                None => table.schema.columns.keys().cloned().collect(),
                Some(columns) => {
                    for column in columns {
                        if !table.schema.columns.contains_key(column) {
                            return Err(Refusal::unknown_column(table, column));
                        }
                    }
                    columns.clone()
                }
            };
            request
                .condition
                .iter()
                .flatten()
                .try_for_each(|condition| check_condition(table, condition))?;
            let is_whole = table
                .schema
                .columns
                .keys()
                .all(|column| columns.contains(column));
            let of = Some(columns);
            watch.tables.insert(
                id,
                TableWatch {
                    initial: of.clone(),
                    insert: of.clone(),
                    delete: of.clone(),
                    modify: of,
                    is_whole,
                    condition: request.condition.clone().map(AnyOf::new),
                },
            );
        }
        Ok(watch)
    }

    /// Creates a watch from a `<monitor-requests>` object. Accepts `where` only if
    /// `has_conditions`.
    pub(crate) fn from_json(
        database: &Database,
        requests: &Value,
        has_conditions: bool,
    ) -> Result<Watch, Refusal> {
        let requests = requests
            .as_object()
            .ok_or_else(|| syntax("monitor-requests must be object".to_owned()))?;
        let mut watch = Watch::default();
        for (name, requests) in requests {
            let (id, table) = find(database, name)?;
            let mut of_table = TableWatch::default();
            let single = std::slice::from_ref(requests);
            for request in requests.as_array().map_or(single, Vec::as_slice) {
                of_table.add(table, request, has_conditions)?;
            }
            watch.tables.insert(id, of_table);
        }
        Ok(watch)
    }

    /// A watch with other conditions, from a `<monitor-cond-update-requests>` object.
    pub(crate) fn with_conditions(
        &self,
        database: &Database,
        requests: &Value,
    ) -> Result<Watch, Refusal> {
        let requests = requests
            .as_object()
            .ok_or_else(|| syntax("monitor-cond-change-requests must be object".to_owned()))?;
        let mut watch = self.clone();
        for (name, requests) in requests {
            let (id, table) = find(database, name)?;
            let Some(of_table) = watch.tables.get_mut(&id) else {
                return Err(syntax(format!("no table named {name} in monitor session")));
            };
            let requests = requests.as_array().ok_or_else(|| {
                syntax(format!(
                    "table {name}: not a monitor-cond-change JSON array"
                ))
            })?;
            for request in requests {
                if request.get("columns").is_some() {
                    return Err(syntax("changing columns is unsupported".to_owned()));
                }
                of_table.condition = request
                    .get("where")
                    .map_or(Ok(None), |c| condition(table, c))?;
            }
        }
        Ok(watch)
    }

    /// Memory that the conditions take.
    pub(crate) fn condition_bytes(&self) -> usize {
        let conditions = self.tables.values().flat_map(|table| &table.condition);
        conditions.map(AnyOf::bytes).fold(0, usize::saturating_add)
    }

    /// `<table-updates>` of everything watched.
    pub(crate) fn initial(&self, database: &Database, notation: Notation) -> RowUpdates {
        let (key, is_sparse) = match notation {
            Notation::Update => ("new", false),
            Notation::Update2 | Notation::Update3 => ("initial", true),
        };
        let tables = self.tables.iter().filter_map(|(id, of_table)| {
            let (table, columns) = (database.table(*id), of_table.initial.clone()?);
            let rows = table.rows.kept().iter();
            let shown = rows.filter(|(uuid, kept)| {
                of_table.condition.is_none()
                    || of_table.shows(table, **uuid, &kept.open(table.rows.flag()))
            });
            let rows = shown.map(|(uuid, kept)| (*uuid, Some(kept.clone())));
            Some(TableRows::new(table, columns, rows.collect()))
        });
        RowUpdates::new(key, is_sparse, tables)
    }

    /// Writes `<table-updates>` of a change. Writes nothing if this watch does not show the change.
    pub(crate) fn write_changes(&self, delta: &Delta, notation: Notation, out: &mut Vec<u8>) {
        let start = out.len();
        let mut updates = Updates::new(out);
        for change in &delta.rows {
            let Some(of_table) = self.tables.get(&change.table) else {
                continue;
            };
            let table = &change.layout;
            match (of_table.see(table, change), notation.has_differences()) {
                (Some(seen), false) => of_table.write_update(table, change, &seen, &mut updates),
                (Some(seen), true) => of_table.write_update2(table, change, &seen, &mut updates),
                (None, _) => {}
            }
        }
        if updates.is_empty() {
            out.truncate(start);
        } else {
            updates.finish();
        }
    }

    /// `<table-updates>` of the rows that new conditions show or hide, as insertions and deletions.
    pub(crate) fn compare(&self, new: &Watch, database: &Database) -> RowUpdates {
        let tables = self.tables.iter().filter_map(|(id, of_table)| {
            let (table, new) = (database.table(*id), new.tables.get(id)?);
            if of_table.condition == new.condition {
                return None;
            }
            let change = |(uuid, kept): (&Uuid, &KeptRow)| {
                let stored = &kept.open(table.rows.flag());
                let was_shown = of_table.shows(table, *uuid, stored);
                match (was_shown, new.shows(table, *uuid, stored)) {
                    (false, true) if new.insert.is_some() => Some((*uuid, Some(kept.clone()))),
                    (true, false) if new.delete.is_some() => Some((*uuid, None)),
                    _ => None,
                }
            };
            let rows = table.rows.kept().iter().filter_map(change).collect();
            let columns = new.insert.clone().unwrap_or_default();
            Some(TableRows::new(table, columns, rows))
        });
        RowUpdates::new("insert", true, tables)
    }

    /// All watched rows, for a reader in this process.
    pub(crate) fn snapshot(&self, database: &Database) -> Vec<RowChange> {
        let mut rows = Vec::new();
        for (id, of_table) in &self.tables {
            let table = database.table(*id);
            let shown = table
                .rows
                .iter()
                .filter(|(uuid, stored)| of_table.shows(table, **uuid, stored));
            rows.extend(shown.map(|(uuid, stored)| of_table.put(table, *uuid, &stored)));
        }
        rows
    }

    /// Changes to watched rows, for a reader in this process.
    pub(crate) fn changes(&self, database: &Database, delta: &Delta) -> Vec<RowChange> {
        let changes = delta.rows.iter().filter_map(|change| {
            let of_table = self.tables.get(&change.table)?;
            let table = database.table(change.table);
            Some(match of_table.see(table, change)? {
                Seen::Insert(new) => of_table.put(table, change.uuid, new),
                Seen::Delete(_) => RowChange {
                    table: table.name.clone(),
                    uuid: change.uuid,
                    row: None,
                },
                Seen::Modify(_, new) => {
                    let difference = change.difference();
                    let columns = of_table.modify.as_ref()?;
                    if !columns
                        .iter()
                        .any(|column| difference.get(column).is_some())
                    {
                        return None;
                    }
                    of_table.put(table, change.uuid, new)
                }
            })
        });
        changes.collect()
    }
}

impl TableWatch {
    fn add(&mut self, table: &Table, request: &Value, has_conditions: bool) -> Result<(), Refusal> {
        let object = request.as_object().ok_or_else(|| {
            syntax(format!(
                "table {}: a monitor request is not an object",
                table.name
            ))
        })?;
        let known = |key: &&String| {
            matches!(key.as_str(), "columns" | "select")
                || (has_conditions && key.as_str() == "where")
        };
        if let Some(key) = object.keys().find(|key| !known(key)) {
            return Err(syntax(format!(
                "table {}: unknown member {key:?} of a monitor request",
                table.name
            )));
        }
        let columns = match object.get("columns") {
            None => table.schema.columns.keys().cloned().collect(),
            Some(Value::Array(names)) => columns_from_json(names, &table.schema)?,
            Some(_) => return Err(syntax("array of column names expected".to_owned())),
        };
        let select = |kind: &str| match object.get("select").map(|select| select.get(kind)) {
            None | Some(None) => Ok(true),
            Some(Some(Value::Bool(wanted))) => Ok(*wanted),
            Some(Some(_)) => Err(syntax(format!(
                "table {}: select {kind} is not a boolean",
                table.name
            ))),
        };
        for (kind, slot) in [
            ("initial", &mut self.initial),
            ("insert", &mut self.insert),
            ("delete", &mut self.delete),
            ("modify", &mut self.modify),
        ] {
            if !select(kind)? {
                continue;
            }
            let slot = slot.get_or_insert_with(Vec::new);
            for column in &columns {
                if slot.contains(column) {
                    return Err(syntax(format!("column {column} mentioned more than once")));
                }
                slot.push(column.clone());
            }
        }
        if let Some(any_of) = object.get("where") {
            self.condition = condition(table, any_of)?;
        }
        Ok(())
    }

    fn shows(&self, table: &Layout, uuid: Uuid, stored: &StoredRow) -> bool {
        self.condition
            .as_ref()
            .is_none_or(|any_of| any_of.holds(table, uuid, stored))
    }

    fn see<'a>(&self, table: &Layout, change: &'a RowDelta) -> Option<Seen<'a>> {
        let shown = |stored: &'a Option<StoredRow>| {
            stored
                .as_ref()
                .filter(|s| self.shows(table, change.uuid, s))
        };
        match (shown(&change.old), shown(&change.new)) {
            (None, None) => None,
            (None, Some(new)) => Some(Seen::Insert(new)),
            (Some(old), None) => Some(Seen::Delete(old)),
            (Some(old), Some(new)) => Some(Seen::Modify(old, new)),
        }
    }

    fn put(&self, table: &Layout, uuid: Uuid, stored: &StoredRow) -> RowChange {
        let columns = self.modify.as_deref().unwrap_or_default();
        let is_watched = |column: &str| columns.iter().any(|it| &**it == column);
        let mut row = stored.row.clone();
        if !self.is_whole && !row.iter().all(|(column, _)| is_watched(column)) {
            Arc::make_mut(&mut row).retain(|column, _| is_watched(column));
        }
        RowChange {
            table: table.name.clone(),
            uuid,
            row: Some(row),
        }
    }

    fn write_update(
        &self,
        table: &Layout,
        change: &RowDelta,
        seen: &Seen<'_>,
        updates: &mut Updates<'_>,
    ) {
        let uuid = change.uuid;
        let full = |stored, columns| Columns {
            defaults: &table.defaults,
            uuid,
            stored,
            columns,
            is_sparse: false,
        };
        match seen {
            Seen::Insert(new) => {
                if let Some(columns) = &self.insert {
                    updates.row(table, uuid, &[("new", &full(new, columns))]);
                }
            }
            Seen::Delete(old) => {
                if let Some(columns) = &self.delete {
                    updates.row(table, uuid, &[("old", &full(old, columns))]);
                }
            }
            Seen::Modify(old, new) => {
                let Some(columns) = &self.modify else { return };
                let changed = changed_columns(change, columns);
                if !changed.is_empty() {
                    updates.row(
                        table,
                        uuid,
                        &[("old", &full(old, &changed)), ("new", &full(new, columns))],
                    );
                }
            }
        }
    }

    fn write_update2(
        &self,
        table: &Layout,
        change: &RowDelta,
        seen: &Seen<'_>,
        updates: &mut Updates<'_>,
    ) {
        let uuid = change.uuid;
        match seen {
            Seen::Insert(new) => {
                if let Some(columns) = &self.insert {
                    let row = Columns {
                        defaults: &table.defaults,
                        uuid,
                        stored: new,
                        columns,
                        is_sparse: true,
                    };
                    updates.row(table, uuid, &[("insert", &row)]);
                }
            }
            Seen::Delete(_) => {
                if self.delete.is_some() {
                    updates.row(table, uuid, &[("delete", &())]);
                }
            }
            Seen::Modify(_, new) => {
                let Some(columns) = &self.modify else { return };
                let changed = changed_columns(change, columns);
                if !changed.is_empty() {
                    let row = Difference {
                        difference: change.difference(),
                        new,
                        columns: &changed,
                    };
                    updates.row(table, uuid, &[("modify", &row)]);
                }
            }
        }
    }
}

fn changed_columns(change: &RowDelta, columns: &[Arc<str>]) -> Vec<Arc<str>> {
    let difference = change.difference();
    let is_changed = |column: &&Arc<str>| difference.get(column).is_some();
    let mut changed = Vec::from_iter(columns.iter().filter(is_changed).cloned());
    // Every change sets a new version, so the version alone does not make an update.
    if !changed.is_empty() {
        changed.extend(columns.iter().filter(|it| &***it == "_version").cloned());
    }
    changed
}

/// A JSON value that a row update holds.
trait Part {
    fn write(&self, out: &mut Vec<u8>, before: &[u8]);
}

impl<T: Serialize> Part for T {
    fn write(&self, out: &mut Vec<u8>, before: &[u8]) {
        write(out, before, self);
    }
}

struct Difference<'a> {
    difference: &'a Row,
    new: &'a StoredRow,
    columns: &'a [Arc<str>],
}

impl Serialize for Difference<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        for column in self.columns {
            if &**column == "_version" {
                object.serialize_entry("_version", &Datum::scalar(self.new.version))?;
            } else if let Some(datum) = self.difference.get(column) {
                object.serialize_entry(&**column, datum)?;
            }
        }
        object.end()
    }
}

/// Writes `{table: {uuid: {…}}}`; rows of a table come together.
struct Updates<'a> {
    out: &'a mut Vec<u8>,
    table: Option<Arc<str>>,
}

impl<'a> Updates<'a> {
    fn new(out: &'a mut Vec<u8>) -> Updates<'a> {
        out.push(b'{');
        Updates { out, table: None }
    }

    fn is_empty(&self) -> bool {
        self.table.is_none()
    }

    fn row(&mut self, table: &Layout, uuid: Uuid, parts: &[(&str, &dyn Part)]) {
        #[cfg(test)]
        WRITTEN.set(WRITTEN.get() + 1);
        if self.table.as_ref() == Some(&table.name) {
            self.out.push(b',');
        } else {
            let before: &[u8] = if self.table.is_some() { b"}," } else { b"" };
            write(self.out, before, &*table.name);
            self.out.extend_from_slice(b":{");
            self.table = Some(table.name.clone());
        }
        write(self.out, b"", &uuid);
        let mut before: &[u8] = b":{";
        for (key, part) in parts {
            write(self.out, before, key);
            part.write(self.out, b":");
            before = b",";
        }
        self.out.push(b'}');
    }

    fn finish(self) {
        if self.table.is_some() {
            self.out.push(b'}');
        }
        self.out.push(b'}');
    }
}

/// An empty list means every row, as does a list with `true` in it.
fn condition(table: &Table, any_of: &Value) -> Result<Option<AnyOf>, Refusal> {
    let any_of = any_of
        .as_array()
        .ok_or_else(|| syntax("\"where\" is not an array of conditions".to_owned()))?;
    let mut conditions = Vec::with_capacity(any_of.len());
    for condition in any_of {
        let condition = Condition::from_json(condition, &table.schema, None)?;
        check_condition(table, &condition)?;
        conditions.push(condition);
    }
    if conditions.is_empty() {
        return Ok(None);
    }
    let any_of = AnyOf::new(conditions);
    any_of.check_effort(table)?;
    Ok(Some(any_of))
}

fn find<'a>(database: &'a Database, name: &str) -> Result<(usize, &'a Table), Refusal> {
    let id = database
        .table_id(name)
        .ok_or_else(|| syntax(format!("no table named {name}")))?;
    Ok((id, database.table(id)))
}

fn syntax(details: String) -> Refusal {
    Refusal::syntax(details)
}

#[cfg(test)]
thread_local! {
    /// Number of changed rows that this thread has written as JSON.
    pub(crate) static WRITTEN: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
