//! Differences between two schemas, as sentences.

use std::collections::BTreeSet;

use crate::schema::{DatabaseSchema, TableSchema};

impl DatabaseSchema {
    /// Lists what `other` does to the tables of this schema, such as `adds column ACL.tier`. Empty
    /// if the tables are equal.
    pub fn changes_in(&self, other: &DatabaseSchema) -> Vec<String> {
        let mut changes = Vec::new();
        let tables: BTreeSet<_> = self.tables.keys().chain(other.tables.keys()).collect();
        for table in tables {
            let (old, new) = (self.table(table), other.table(table));
            let properties = |table: &TableSchema| {
                let indexes: BTreeSet<_> = table.indexes.iter().cloned().collect();
                (table.is_root, table.max_rows, indexes)
            };
            let change = verb(old.map(properties), new.map(properties));
            changes.extend(change.map(|verb| format!("{verb} table {table}")));
            let (Some(old), Some(new)) = (old, new) else {
                continue;
            };
            let columns: BTreeSet<_> = old.columns.keys().chain(new.columns.keys()).collect();
            for column in columns {
                let change = verb(old.column(column), new.column(column));
                changes.extend(change.map(|verb| format!("{verb} column {table}.{column}")));
            }
        }
        changes
    }
}

fn verb<T: PartialEq>(old: Option<T>, new: Option<T>) -> Option<&'static str> {
    match (old, new) {
        (None, Some(_)) => Some("adds"),
        (Some(_), None) => Some("removes"),
        (old, new) => (old != new).then_some("changes"),
    }
}
