//! Whole rows as JSON: the initial rows of a monitor, the rows that new conditions show or hide,
//! and those of a `select`.
//!
//! Rows are collected while the database is at hand, and written later without it.
//!
//! Must not: read the database.

use std::sync::Arc;

use serde::ser::{Serialize, SerializeMap, Serializer};
use uuid::Uuid;

use crate::database::{Defaults, Flag, KeptRow, StoredRow, Table, column_value};
use crate::jsonrpc::write;
use crate::server::outbox::Pieces;

/// The `<table-updates>` of whole rows.
#[derive(Debug)]
pub(crate) struct RowUpdates {
    /// The member that holds a row: `new`, `initial` or `insert`.
    key: &'static str,
    /// True if columns with their default are left out.
    is_sparse: bool,
    tables: std::vec::IntoIter<TableRows>,
    /// The table that is being written.
    open: Option<TableRows>,
    /// Text before the next table or row.
    separator: &'static [u8],
}

/// Rows of one table.
#[derive(Debug)]
pub(super) struct TableRows {
    name: Arc<str>,
    defaults: Defaults,
    flag: Flag,
    columns: Vec<Arc<str>>,
    /// `None` for a row that is no longer shown.
    rows: std::vec::IntoIter<(Uuid, Option<KeptRow>)>,
}

impl RowUpdates {
    pub(super) fn new(
        key: &'static str,
        is_sparse: bool,
        tables: impl Iterator<Item = TableRows>,
    ) -> RowUpdates {
        let tables = tables.filter(|table| table.rows.len() > 0);
        RowUpdates {
            key,
            is_sparse,
            tables: tables.collect::<Vec<_>>().into_iter(),
            open: None,
            separator: b"{",
        }
    }

    /// True if there is no row.
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.len() == 0
    }
}

impl TableRows {
    pub(super) fn new(
        table: &Table,
        columns: Vec<Arc<str>>,
        rows: Vec<(Uuid, Option<KeptRow>)>,
    ) -> TableRows {
        TableRows {
            name: table.name.clone(),
            defaults: table.defaults.clone(),
            flag: table.rows.flag().clone(),
            columns,
            rows: rows.into_iter(),
        }
    }
}

impl Pieces for RowUpdates {
    fn write_next(&mut self, out: &mut Vec<u8>) -> bool {
        if let Some(table) = &mut self.open {
            if let Some((uuid, stored)) = table.rows.next() {
                write(out, self.separator, &uuid);
                match &stored.map(|it| it.open(&table.flag)) {
                    None => out.extend_from_slice(b":{\"delete\":null}"),
                    Some(stored) => {
                        write(out, b":{", self.key);
                        let row = Columns {
                            defaults: &table.defaults,
                            uuid,
                            stored,
                            columns: &table.columns,
                            is_sparse: self.is_sparse,
                        };
                        write(out, b":", &row);
                        out.push(b'}');
                    }
                }
                self.separator = b",";
                return true;
            }
            out.push(b'}');
        }
        self.open = self.tables.next();
        match &self.open {
            Some(table) => {
                write(out, self.separator, &*table.name);
                out.extend_from_slice(b":{");
                self.separator = b"";
                true
            }
            None => {
                // Without any table, the object is still to be opened.
                let end: &[u8] = if self.separator == b"{" { b"{}" } else { b"}" };
                out.extend_from_slice(end);
                false
            }
        }
    }
}

/// Columns of a row: all requested ones, or (sparse) only those that differ from their default.
pub(crate) struct Columns<'a> {
    pub(crate) defaults: &'a Defaults,
    pub(crate) uuid: Uuid,
    pub(crate) stored: &'a StoredRow,
    pub(crate) columns: &'a [Arc<str>],
    pub(crate) is_sparse: bool,
}

impl Serialize for Columns<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        for column in self.columns {
            if !self.is_sparse || column.starts_with('_') || self.stored.row.get(column).is_some() {
                object.serialize_entry(
                    &**column,
                    &*column_value(self.defaults, self.uuid, self.stored, column),
                )?;
            }
        }
        object.end()
    }
}
