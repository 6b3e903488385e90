//! A monitor's copy of the rows, kept current by the server's updates (RFC 7047 §4.1.6,
//! ovsdb-server(7) §4.1.14).
//!
//! A copy with a limit is one of many, and its reader keeps little of each row. So it packs rows
//! of up to 64 KiB (`replica/packed.rs`). Other copies share their rows with the reader.
//!
//! Must not: trust an update. One that does not fit the copy is an error, not a panic.

mod packed;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;

use uuid::Uuid;

use crate::json::Json;
use crate::notation;
use crate::row::{Row, RowChange};
use crate::schema::{DatabaseSchema, TableSchema};

use packed::Words;

/// The rows that a monitor shows.
#[derive(Debug, Default)]
pub(super) struct Replica {
    tables: BTreeMap<Arc<str>, HashMap<Uuid, Stored>>,
    /// Most bytes of JSON that the rows may take. `None` means no limit.
    bytes_max: Option<usize>,
    /// Bytes of JSON that the rows take. Counted only if there is a limit.
    bytes: usize,
    words: Words,
}

/// A row of a [`Replica`].
#[derive(Debug, PartialEq)]
enum Stored {
    /// The row, and its bytes of JSON if they are counted.
    Shared(Arc<Row>, usize),
    /// The packed row, and its bytes of JSON.
    Packed(Box<[u8]>, u16),
}

impl Replica {
    /// An empty copy with a limit on its size, in bytes of JSON.
    pub(super) fn bounded(bytes_max: Option<usize>) -> Replica {
        Replica {
            bytes_max,
            ..Replica::default()
        }
    }

    /// Removes all rows.
    pub(super) fn clear(&mut self) {
        *self = Replica::bounded(self.bytes_max);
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
                let of_table = self.tables.entry(name.clone()).or_default();
                let row =
                    match change(update).ok_or_else(|| at("neither old nor new".to_owned()))? {
                        Change::Put(row) => Some(decode(row, table).map_err(at)?),
                        Change::Difference(difference) => {
                            let old = of_table.get(&uuid).ok_or_else(|| {
                                at("modifies a row that was never sent".to_owned())
                            })?;
                            let old = old.row(&self.words);
                            Some(apply_difference(old, difference, table).map_err(at)?)
                        }
                        Change::Delete => None,
                    };
                let row = row.map(Arc::new);
                let stored = row.as_ref().map(|row| match self.bytes_max {
                    Some(_) => Stored::counted(row, &mut self.words),
                    None => Stored::Shared(Arc::clone(row), 0),
                });
                let has_changed = of_table.get(&uuid) != stored.as_ref();
                let new = stored.as_ref().map_or(0, Stored::weight);
                let old = match stored {
                    Some(stored) => of_table.insert(uuid, stored),
                    None => of_table.remove(&uuid),
                };
                if let Some(most) = self.bytes_max {
                    let gone = old.as_ref().map_or(0, Stored::weight);
                    self.bytes = self.bytes.saturating_add(new).saturating_sub(gone);
                    if self.bytes > most {
                        return Err(format!(
                            "the rows take more than {most} bytes; the last one is in table {name}"
                        ));
                    }
                }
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
}

impl Stored {
    fn counted(row: &Arc<Row>, words: &mut Words) -> Stored {
        let mut json = Counter(0);
        serde_json::to_writer(&mut json, &**row).expect("a row has string keys");
        let short = u16::try_from(json.0).ok();
        let packed = short.and_then(|length| Some(Stored::Packed(words.pack(row)?, length)));
        packed.unwrap_or_else(|| Stored::Shared(Arc::clone(row), json.0))
    }

    fn row(&self, words: &Words) -> Row {
        match self {
            Stored::Shared(row, _) => Row::clone(row),
            Stored::Packed(bytes, _) => words.unpack(bytes).expect("these words have packed it"),
        }
    }

    /// Bytes of JSON of the row and its identity.
    fn weight(&self) -> usize {
        const UUID: usize = 36;
        match self {
            Stored::Shared(_, length) => length.saturating_add(UUID),
            Stored::Packed(_, length) => usize::from(*length).saturating_add(UUID),
        }
    }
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
