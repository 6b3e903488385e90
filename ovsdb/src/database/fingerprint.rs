//! Identities of transactions that follow from the rows, for a *derived* database: one that each
//! process computes again from other data.
//!
//! A client that reconnects names its last transaction. If a new process has had the same rows, it
//! knows that identity, and the client receives no row again. A process that starts with the file
//! of the last one has had its rows, so the client receives only what has changed since then.
//!
//! A *counter* is an integer column that may have moved on between two processes, such as a
//! timestamp. An identity has two sums of hashes:
//!
//! ```text
//!   96 bits: all rows without their counters │ 32 bits: the counters
//! ```
//!
//! If only the first sum matches, the client receives all counters. An update of a single value
//! does not depend on the old one, so that is exact.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::database::{Database, Delta, History, RowDelta, StoredRow};
use crate::row::Row;
use crate::schema::DatabaseSchema;
use crate::value::Datum;

/// The counters of a database, each as table and column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fingerprint(&'static [(&'static str, &'static str)]);

/// Creates an empty database whose transactions are named by its content. Each of the `counters` is
/// a table and a column with one integer.
pub fn derived(
    schema: DatabaseSchema,
    counters: &'static [(&'static str, &'static str)],
) -> Database {
    Database {
        // Not zero, which stands for a client without rows.
        last_id: Uuid::new_v5(&Uuid::nil(), schema.to_json().to_string().as_bytes()),
        fingerprint: Some(Fingerprint(counters)),
        ..Database::new(schema)
    }
}

/// Like [`derived`], for a database that starts with the rows of an earlier process. Its history
/// has to hold all that has changed between the two.
pub(crate) fn continued(
    schema: DatabaseSchema,
    counters: &'static [(&'static str, &'static str)],
) -> Database {
    Database {
        history: History::long(),
        ..derived(schema, counters)
    }
}

impl Fingerprint {
    /// Returns the identity that follows `id` when these rows change.
    pub(super) fn after(self, id: Uuid, rows: &[RowDelta]) -> Uuid {
        let sum = |mask: u128, of_counters: bool| {
            let sum = rows.iter().fold(id.as_u128() & mask, |sum, row| {
                let hash = |it| self.hash(row, it, of_counters) & mask;
                let [old, new] = [&row.old, &row.new].map(|it| it.as_ref().map_or(0, hash));
                sum.wrapping_sub(old).wrapping_add(new)
            });
            sum & mask
        };
        Uuid::from_u128(sum(!COUNTERS, false) | sum(COUNTERS, true))
    }

    /// Returns the changes for a client whose rows this database has had, but with other counters.
    pub(super) fn missed(self, database: &Database, id: Uuid) -> Option<Arc<Delta>> {
        let is_alike = |known: Uuid| (known.as_u128() ^ id.as_u128()) & !COUNTERS == 0;
        let missed = database.history.since(is_alike, database.last_id)?;
        let mut old = BTreeMap::new();
        for table in self.0.iter().filter_map(|it| database.table_id(it.0)) {
            let rows = database.table(table).rows.iter();
            old.extend(rows.map(|(uuid, row)| ((table, *uuid), Some(row))));
        }
        let changed = missed.rows.iter();
        old.extend(changed.map(|it| ((it.table, it.uuid), it.old.clone())));
        let rows = old.into_iter().map(|(key, old)| {
            let table = database.table(key.0);
            let old = old.map(|it| self.with_unknown_counters(&table.name, &it));
            let new = table.rows.get(&key.1);
            RowDelta::new(key, table.layout.clone(), old, new)
        });
        Some(Delta::merged(missed.id, rows.collect()))
    }

    /// Returns the hash of a row's counters, or of its other columns.
    fn hash(self, of: &RowDelta, stored: &StoredRow, of_counters: bool) -> u128 {
        let table = &of.layout;
        let is_hashed = |column: &&Arc<str>| {
            self.counters(&table.name).any(|it| it == &***column) == of_counters
        };
        let columns = table.schema.columns.keys().filter(is_hashed);
        let values: Vec<&Datum> = columns.map(|it| table.value(&stored.row, it)).collect();
        let text = serde_json::to_vec(&values).unwrap_or_default();
        Uuid::new_v5(&of.uuid, &text).as_u128()
    }

    /// Returns the row with placeholders as counters, so that the difference to the current row has
    /// them all.
    fn with_unknown_counters(self, table: &str, stored: &StoredRow) -> StoredRow {
        let forget = |row: Row, column| row.with(column, i64::MIN);
        let row = self.counters(table).fold(Row::clone(&stored.row), forget);
        StoredRow::new(row, stored.version)
    }

    fn counters(self, table: &str) -> impl Iterator<Item = &'static str> {
        self.0.iter().filter(move |it| it.0 == table).map(|it| it.1)
    }
}

/// The bits of an identity that follow from the counters.
const COUNTERS: u128 = 0xffff_ffff;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::operation::Operation;

    /// Returns a database with one row, which has had these names and times.
    fn after(states: &[(&str, i64)]) -> Database {
        let columns = json!({"name": {"type": "string"}, "time": {"type": "integer"}});
        let schema =
            json!({"name": "D", "version": "1.0.0", "tables": {"T": {"columns": columns}}});
        let mut database = derived(
            DatabaseSchema::from_json(&schema).unwrap(),
            &[("T", "time")],
        );
        let insert = Operation::Insert {
            table: "T".into(),
            uuid: Some(Uuid::max()),
            row: Row::new(),
        };
        let updates = states.iter().map(|(name, time)| Operation::Update {
            table: "T".into(),
            conditions: Vec::new(),
            row: Row::new().with("name", *name).with("time", *time),
        });
        for operation in [insert].into_iter().chain(updates) {
            database.transact(&[operation]).unwrap();
        }
        database
    }

    #[test]
    fn a_client_of_an_earlier_process_receives_only_what_may_differ() {
        let known = after(&[("x", 1), ("a", 5)]).last_id();
        for (states, expected) in [
            (&[("a", 5)][..], Some("")),
            (&[("a", 5), ("b", 5)], Some("name")),
            (&[("a", 0)], Some("time")),
            (&[("a", 6), ("b", 6)], Some("name time")),
            (&[("b", 5)], None),
        ] {
            let columns = after(states).missed(known).map(|missed| {
                let changes = missed.rows.iter().flat_map(|it| it.difference().iter());
                Vec::from_iter(changes.map(|it| &**it.0)).join(" ")
            });
            assert_eq!(columns.as_deref(), expected, "{states:?}");
        }
        assert!(after(&[]).missed(Uuid::nil()).is_none());
    }
}
