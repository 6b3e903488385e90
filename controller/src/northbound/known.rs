//! The rows that the monitor has sent, in the types that the compiler holds.
//!
//! Invariant: a table without rows is not listed.
//! Must not: keep a [`Row`](weft_ovsdb::Row). A database in this process does not keep it either.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::RowChange;
use weft_schema::internal::{KeyedSet, RowUpdate};

/// Table and UUID.
pub(super) type RowKey = (Arc<str>, Uuid);

/// See the [module](self). An invalid row is listed as its deletion.
#[derive(Debug, Default)]
pub(super) struct Known(BTreeMap<Arc<str>, KeyedSet<Uuid, RowUpdate>>);

impl Known {
    /// Returns whether a change replaces a row.
    pub(super) fn contains(&self, change: &RowChange) -> bool {
        let rows = self.0.get(&change.table);
        rows.is_some_and(|it| it.contains_key(&change.uuid))
    }

    /// Applies a change, of which `typed` is the conversion. Returns false if it changes nothing.
    pub(super) fn apply(&mut self, change: &RowChange, typed: &RowUpdate) -> bool {
        let rows = self.0.entry(Arc::clone(&change.table)).or_default();
        let is_news = match change.row {
            Some(_) if rows.get(&change.uuid) == Some(typed) => false,
            Some(_) => {
                rows.insert(typed.clone());
                true
            }
            None => rows.remove(&change.uuid).is_some(),
        };
        if rows.values().len() == 0 {
            self.0.remove(&change.table);
        }
        is_news
    }

    /// Returns the tables that have rows.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.keys()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = RowKey> {
        let tables = self.0.iter();
        tables.flat_map(|(table, rows)| rows.values().map(|it| (Arc::clone(table), it.uuid())))
    }
}
