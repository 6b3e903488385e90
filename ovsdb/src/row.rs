//! Rows: named columns and their values, without `_uuid` and `_version`.
//!
//! **A column that is absent holds its type's default** (an empty set or map; 0, "", false for a
//! mandatory scalar). Rows in the database, in monitors and in results leave out every column that
//! holds its default, so a sparse row takes little memory. Operations may name defaults explicitly:
//! in an update that is how a column is emptied.

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use crate::value::Datum;

/// Columns and their values, sorted by column name; an absent column holds its type's default.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Row {
    columns: Vec<(Arc<str>, Datum)>,
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The row's table.
    pub table: Arc<str>,
    /// The row.
    pub uuid: Uuid,
    /// The whole new row, with the monitored columns only. `None` if the row was deleted.
    pub row: Option<Arc<Row>>,
}

impl Row {
    /// A row of defaults.
    pub fn new() -> Row {
        Row::default()
    }

    /// An empty row with room for this number of columns.
    pub(crate) fn with_capacity(columns: usize) -> Row {
        Row {
            columns: Vec::with_capacity(columns),
        }
    }

    /// The value of a column. `None` if the column is absent, that is, holds its type's default.
    pub fn get(&self, column: &str) -> Option<&Datum> {
        // Faster than a binary search, because a name of another length is not even read.
        let mut columns = self.columns.iter();
        columns.find(|it| *it.0 == *column).map(|(_, datum)| datum)
    }

    /// Sets the value of a column.
    pub fn set(&mut self, column: impl Into<Arc<str>>, datum: impl Into<Datum>) {
        let (column, datum) = (column.into(), datum.into());
        // Columns mostly come in their order.
        let place = match self.columns.last() {
            Some((last, _)) if *last >= column => self.find(&column),
            _ => Err(self.len()),
        };
        match place {
            Ok(at) => {
                if let Some(slot) = self.columns.get_mut(at) {
                    slot.1 = datum;
                }
            }
            Err(at) => {
                self.columns.reserve_exact(1);
                self.columns.insert(at, (column, datum));
            }
        }
    }

    /// [`Row::set`], for building a row in one expression.
    #[must_use]
    pub fn with(mut self, column: impl Into<Arc<str>>, datum: impl Into<Datum>) -> Row {
        self.set(column, datum);
        self
    }

    /// Removes a column, which then holds its default.
    pub fn remove(&mut self, column: &str) -> Option<Datum> {
        let at = self.find(column).ok()?;
        Some(self.columns.remove(at).1)
    }

    /// The columns that are present, in order of name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Datum)> {
        self.columns.iter().map(|(column, datum)| (column, datum))
    }

    /// Number of columns that are present.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// True if no column is present.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Returns a copy in which the columns of `changes` have their new values.
    pub(crate) fn updated(&self, changes: &Row) -> Row {
        let added = changes.iter().filter(|(name, _)| self.get(name).is_none());
        let mut row = Row::with_capacity(self.len().saturating_add(added.count()));
        row.columns.extend_from_slice(&self.columns);
        for (column, datum) in changes {
            row.set(column.clone(), datum.clone());
        }
        row
    }

    /// Keeps only the columns for which `keep` returns true.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&str, &Datum) -> bool) {
        self.columns.retain(|(column, datum)| keep(column, datum));
        self.columns.shrink_to_fit();
    }

    /// Replaces the names of columns by the equal ones that `shared` returns, so that rows need no
    /// copies of them.
    pub(crate) fn share_names<'a>(&mut self, shared: impl Fn(&str) -> Option<&'a Arc<str>>) {
        for (name, _) in &mut self.columns {
            if let Some(shared) = shared(name) {
                name.clone_from(shared);
            }
        }
    }

    fn find(&self, column: &str) -> Result<usize, usize> {
        self.columns
            .binary_search_by(|(name, _)| (**name).cmp(column))
    }
}

impl<C: Into<Arc<str>>, D: Into<Datum>> FromIterator<(C, D)> for Row {
    fn from_iter<I: IntoIterator<Item = (C, D)>>(iter: I) -> Row {
        let iter = iter.into_iter();
        let mut row = Row::with_capacity(iter.size_hint().0);
        for (column, datum) in iter {
            row.set(column, datum);
        }
        row
    }
}

impl<'a> IntoIterator for &'a Row {
    type Item = &'a (Arc<str>, Datum);
    type IntoIter = std::slice::Iter<'a, (Arc<str>, Datum)>;

    fn into_iter(self) -> Self::IntoIter {
        self.columns.iter()
    }
}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
