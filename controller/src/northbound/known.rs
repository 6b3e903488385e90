//! The rows that the monitor has sent, as the database has them.
//!
//! Invariant: a table without rows is not listed.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::{Row, RowChange};

use crate::maps::SetOrRemove as _;

/// Table and UUID.
pub(super) type RowKey = (Arc<str>, Uuid);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Known(BTreeMap<Arc<str>, HashMap<Uuid, Arc<Row>>>);

impl Known {
    /// Returns the row that a change would replace.
    pub(super) fn get(&self, change: &RowChange) -> Option<&Arc<Row>> {
        self.0.get(&change.table)?.get(&change.uuid)
    }

    /// Applies a change. Returns the row before it.
    pub(super) fn apply(&mut self, change: &RowChange) -> Option<Arc<Row>> {
        let rows = self.0.entry(Arc::clone(&change.table)).or_default();
        let old = rows.set_or_remove(change.uuid, change.row.clone());
        if rows.is_empty() {
            self.0.remove(&change.table);
        }
        old
    }

    /// Returns the tables that have rows.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.keys()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = RowKey> {
        let tables = self.0.iter();
        tables.flat_map(|(table, rows)| rows.keys().map(move |uuid| (Arc::clone(table), *uuid)))
    }
}
