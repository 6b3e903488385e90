//! A monitor's copy of the rows, kept current by the server's updates (RFC 7047 §4.1.6,
//! ovsdb-server(7) §4.1.14).
//!
//! The copy shares its rows with the reader. A reader that keeps little of each row can ask for
//! [whole rows](Updates::WholeRows), which need no copy.
//!
//! Must not: trust an update. One that does not fit the copy is an error, not a panic.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher as _;
use std::io;
use std::sync::Arc;

use uuid::Uuid;

use crate::json::Json;
use crate::notation;
use crate::row::{Row, RowChange};
use crate::schema::{DatabaseSchema, TableSchema};

/// The rows that a monitor shows.
#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) updates: Updates,
    /// Empty with [`Updates::WholeRows`].
    rows: BTreeMap<Arc<str>, HashMap<Uuid, Arc<Row>>>,
    /// Bytes of JSON of each row, by a hash of its table and UUID. The hash has a random key, so a
    /// server cannot aim at a collision. Empty if `rows` is enough and there is no limit.
    sizes: HashMap<[u8; 8], u32>,
    /// The sum of `sizes`.
    bytes: usize,
    /// Most bytes of JSON that the rows may take. `None` means no limit.
    bytes_max: Option<usize>,
}

/// What a monitor asks the server to send for a changed row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Updates {
    /// Its differences. The client keeps a copy of each row, to which it applies them.
    #[default]
    Differences,
    /// All its columns. The client keeps only the size of each row.
    WholeRows,
}

impl Replica {
    /// An empty copy with a limit on its size, in bytes of JSON.
    pub(super) fn new(updates: Updates, bytes_max: Option<usize>) -> Replica {
        Replica {
            updates,
            bytes_max,
            ..Replica::default()
        }
    }

    /// Removes all rows.
    pub(super) fn clear(&mut self) {
        *self = Replica::new(self.updates, self.bytes_max);
    }

    /// Applies `<table-updates>` of either notation, and returns the rows that changed, sorted by
    /// table and UUID.
    pub(super) fn apply<'a>(
        &mut self,
        updates: impl Json<'a>,
        schema: &DatabaseSchema,
    ) -> Result<Vec<RowChange>, String> {
        let (mut changes, mut seen) = (Vec::new(), BTreeSet::new());
        for (name, rows) in updates.as_members().ok_or("updates are not an object")? {
            let (name, table) = schema
                .tables
                .get_key_value(name)
                .ok_or_else(|| format!("update of unknown table {name}"))?;
            for (uuid, update) in rows
                .as_members()
                .ok_or_else(|| format!("update of table {name} is not an object"))?
            {
                let uuid = notation::uuid_from_str(uuid)
                    .ok_or_else(|| format!("{uuid:?} is not a UUID"))?;
                let at =
                    |problem: String| format!("update of row {uuid} of table {name}: {problem}");
                // Each repetition would cost a copy of the row, and the limit counts only the last.
                if !seen.insert((uuid, name)) {
                    return Err(at("the message has two of them".to_owned()));
                }
                let row = match change(update)
                    .ok_or_else(|| at("neither old nor new".to_owned()))?
                {
                    Change::Put(row) => Some(decode(row, table).map_err(at)?),
                    Change::Difference(difference) => {
                        let old = self.rows.get(name).and_then(|it| it.get(&uuid));
                        let old = old.ok_or_else(|| at("modifies an unknown row".to_owned()))?;
                        Some(apply_difference(Row::clone(old), difference, table).map_err(at)?)
                    }
                    Change::Delete => None,
                };
                let row = row.map(Arc::new);
                let has_changed = match self.updates {
                    Updates::Differences => {
                        if self.bytes_max.is_some() {
                            self.count(name, uuid, row.as_deref())?;
                        }
                        let rows = self.rows.entry(Arc::clone(name)).or_default();
                        match &row {
                            Some(row) => rows.insert(uuid, Arc::clone(row)).as_ref() != Some(row),
                            None => rows.remove(&uuid).is_some(),
                        }
                    }
                    Updates::WholeRows => self.count(name, uuid, row.as_deref())? || row.is_some(),
                };
                if has_changed {
                    changes.push(RowChange {
                        table: name.clone(),
                        uuid,
                        row,
                    });
                }
            }
        }
        changes.sort_by(|one, other| (&one.table, one.uuid).cmp(&(&other.table, other.uuid)));
        Ok(changes)
    }

    /// Notes the size of a row. Returns whether the row has existed.
    ///
    /// # Errors
    /// If all rows together exceed the limit.
    fn count(&mut self, table: &Arc<str>, uuid: Uuid, row: Option<&Row>) -> Result<bool, String> {
        let new = row.map(size_of_json);
        let key = self.sizes.hasher().hash_one((table, uuid)).to_le_bytes();
        let old = match new {
            Some(new) => self.sizes.insert(key, new),
            None => self.sizes.remove(&key),
        };
        let bytes = |size: Option<u32>| size.map_or(0, |it| it.try_into().unwrap_or(usize::MAX));
        self.bytes = (self.bytes.saturating_sub(bytes(old))).saturating_add(bytes(new));
        match self.bytes_max.filter(|most| self.bytes > *most) {
            Some(most) => Err(format!(
                "the rows take more than {most} bytes; the last one is in table {table}"
            )),
            None => Ok(old.is_some()),
        }
    }
}

/// Returns the bytes of JSON of a row and its UUID.
fn size_of_json(row: &Row) -> u32 {
    let mut json = Counter(uuid::fmt::Hyphenated::LENGTH);
    serde_json::to_writer(&mut json, row).expect("a row has string keys");
    json.0.try_into().unwrap_or(u32::MAX)
}

/// A writer that only counts bytes.
struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.saturating_add(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

enum Change<J> {
    Put(J),
    Difference(J),
    Delete,
}

fn change<'a, J: Json<'a>>(update: J) -> Option<Change<J>> {
    let put = ["new", "initial", "insert"]
        .into_iter()
        .find_map(|key| update.get(key));
    if let Some(row) = put.filter(|row| !row.is_null()) {
        return Some(Change::Put(row));
    }
    if let Some(difference) = update.get("modify") {
        return Some(Change::Difference(difference));
    }
    (update.get("delete").is_some() || update.get("old").is_some()).then_some(Change::Delete)
}

pub(super) fn decode<'a>(value: impl Json<'a>, table: &TableSchema) -> Result<Row, String> {
    let mut row = notation::row_from_json(value, table, None).map_err(|error| error.to_string())?;
    row.remove_defaults(table);
    Ok(row)
}

fn apply_difference<'a>(
    mut row: Row,
    difference: impl Json<'a>,
    table: &TableSchema,
) -> Result<Row, String> {
    let difference =
        notation::row_from_json(difference, table, None).map_err(|error| error.to_string())?;
    for (column, change) in &difference {
        let Some(schema) = table.column(column) else {
            continue;
        };
        let new = match row.get(column) {
            _ if !schema.kind.is_composite() => change.clone(),
            Some(old) => old.with_difference(change),
            None => schema.kind.default_datum().with_difference(change),
        };
        row.set(column.clone(), new);
    }
    row.remove_defaults(table);
    Ok(row)
}

#[cfg(test)]
mod tests;
