//! The changes of a transaction, merged changes of several, and a history of recent ones.
//!
//! Must not: hold more history than its budget.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use uuid::Uuid;

use crate::database::{Layout, RowKey, StoredRow};
use crate::row::Row;
use crate::value::{Atom, Datum};

/// The rows that one transaction, or several in a row, changed.
#[derive(Debug)]
pub(crate) struct Delta {
    /// The identity of the (last) transaction.
    pub(crate) id: Uuid,
    /// Ordered by table and UUID. Each row appears once, and its old and new versions differ.
    pub(crate) rows: Vec<RowDelta>,
    /// Texts of `comment` operations. Merged deltas have none.
    pub(crate) comments: Vec<String>,
}

/// A row before and after. `None` means that it did not exist.
#[derive(Debug)]
pub(crate) struct RowDelta {
    pub(crate) table: usize,
    pub(crate) layout: Arc<Layout>,
    pub(crate) uuid: Uuid,
    pub(crate) old: Option<StoredRow>,
    pub(crate) new: Option<StoredRow>,
    difference: OnceLock<Row>,
}

impl RowDelta {
    pub(crate) fn new(
        (table, uuid): RowKey,
        layout: Arc<Layout>,
        old: Option<StoredRow>,
        new: Option<StoredRow>,
    ) -> RowDelta {
        RowDelta {
            table,
            layout,
            uuid,
            old,
            new,
            difference: OnceLock::new(),
        }
    }

    /// Differences of the changed columns, in the form of an update2. Empty for a row that was
    /// inserted or deleted. Computed once for all monitors.
    pub(crate) fn difference(&self) -> &Row {
        self.difference
            .get_or_init(|| match (&self.old, &self.new) {
                (Some(old), Some(new)) => row_difference(&self.layout, &old.row, &new.row),
                _ => Row::new(),
            })
    }

    fn heap_bytes(&self) -> usize {
        // Only the old values of changed columns count: the current row holds the others anyway.
        let changed = self.difference().iter().map(|(column, difference)| {
            let old = self
                .old
                .as_ref()
                .and_then(|old| old.row.get(column))
                .map_or(0, Datum::heap_bytes);
            old.saturating_add(difference.heap_bytes())
                .saturating_add(80)
        });
        let whole = match (&self.old, &self.new) {
            (Some(old), None) => old.row.iter().fold(0usize, |n, (_, d)| {
                n.saturating_add(d.heap_bytes()).saturating_add(40)
            }),
            _ => 0,
        };
        // The table has no copy of an unpacked row, except for its texts.
        let both = self.old.iter().chain(&self.new);
        let unpacked = both
            .filter(|it| it.packed.is_some())
            .flat_map(|it| &*it.row);
        let unpacked = unpacked.map(|(_, it)| it.len().saturating_mul(size_of::<[Atom; 2]>()));
        changed.chain(unpacked).fold(
            whole.saturating_add(size_of::<RowDelta>()),
            usize::saturating_add,
        )
    }
}

fn row_difference(table: &Layout, old: &Row, new: &Row) -> Row {
    let mut difference = Row::new();
    let only_new = new.iter().filter(|(column, _)| old.get(column).is_none());
    for (column, _) in old.iter().chain(only_new) {
        let (before, after) = (table.value(old, column), table.value(new, column));
        if before == after {
            continue;
        }
        let composite = table
            .schema
            .column(column)
            .is_some_and(|schema| schema.kind.is_composite());
        difference.set(
            column.clone(),
            match (before, after) {
                (Datum::Set(before), Datum::Set(after)) if composite => {
                    Datum::Set(before.symmetric_difference(after))
                }
                (Datum::Map(before), Datum::Map(after)) if composite => {
                    Datum::Map(before.difference_to(after))
                }
                _ => after.clone(),
            },
        );
    }
    difference
}

impl Delta {
    /// Creates the changes of any number of transactions, up to the one with this identity.
    pub(crate) fn merged(id: Uuid, rows: Vec<RowDelta>) -> Arc<Delta> {
        let comments = Vec::new();
        Arc::new(Delta { id, rows, comments })
    }

    /// Merges deltas, oldest first: for each row its first old version and its last new one.
    pub(crate) fn merge<'a>(
        deltas: impl IntoIterator<Item = &'a Arc<Delta>>,
    ) -> Option<Arc<Delta>> {
        let mut id = None;
        // The first change of each row, and its last version.
        let mut rows: BTreeMap<RowKey, (&RowDelta, &Option<StoredRow>)> = BTreeMap::new();
        for delta in deltas {
            id = Some(delta.id);
            for row in &delta.rows {
                let merged = rows
                    .entry((row.table, row.uuid))
                    .or_insert_with(|| (row, &row.new));
                merged.1 = &row.new;
            }
        }
        let unlike = |(first, new): &(&RowDelta, &Option<StoredRow>)| match (&first.old, new) {
            (Some(old), Some(new)) => old.row != new.row,
            (None, None) => false,
            _ => true,
        };
        let rows = rows.into_iter().filter(|(_, change)| unlike(change));
        let rows = rows.map(|(key, (first, new))| {
            RowDelta::new(key, first.layout.clone(), first.old.clone(), new.clone())
        });
        Some(Delta::merged(id?, rows.collect()))
    }
}

/// Recent transactions, for clients that reconnect and request the changes they missed.
#[derive(Debug, Default)]
pub(crate) struct History {
    deltas: VecDeque<(Arc<Delta>, usize)>,
    bytes: usize,
    /// Identity of the transaction before the oldest delta.
    base: Option<Uuid>,
    /// Replaces [`History::MAX_BYTES`].
    max_bytes: Option<usize>,
}

impl History {
    const MAX_DELTAS: usize = 1000;
    const MAX_BYTES: usize = 1 << 20;

    /// Creates a history that has room for the changes of thousands of rows.
    pub(crate) fn long() -> History {
        History {
            max_bytes: Some(32 << 20),
            ..History::default()
        }
    }

    /// Adds a delta. `before` is the identity of the transaction before it.
    pub(crate) fn push(&mut self, before: Uuid, delta: &Arc<Delta>) {
        let bytes = delta.rows.iter().map(RowDelta::heap_bytes);
        let bytes = bytes.fold(0, usize::saturating_add);
        self.base.get_or_insert(before);
        self.deltas.push_back((delta.clone(), bytes));
        self.bytes = self.bytes.saturating_add(bytes);
        let max_bytes = self.max_bytes.unwrap_or(Self::MAX_BYTES);
        while self.deltas.len() > Self::MAX_DELTAS || self.bytes > max_bytes {
            let Some((delta, bytes)) = self.deltas.pop_front() else {
                break;
            };
            self.bytes = self.bytes.saturating_sub(bytes);
            self.base = Some(delta.id);
        }
    }

    /// All changes after the wanted transaction, merged. `None` if the history does not have it.
    /// `current` is the identity of the last transaction.
    pub(crate) fn since(
        &self,
        is_wanted: impl Fn(Uuid) -> bool,
        current: Uuid,
    ) -> Option<Arc<Delta>> {
        if is_wanted(current) {
            return Some(Delta::merged(current, Vec::new()));
        }
        let skip = match self
            .deltas
            .iter()
            .rposition(|(delta, _)| is_wanted(delta.id))
        {
            Some(at) => at.saturating_add(1),
            None if self.base.is_some_and(is_wanted) => 0,
            None => return None,
        };
        Delta::merge(self.deltas.iter().skip(skip).map(|(delta, _)| delta))
    }
}
