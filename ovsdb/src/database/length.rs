//! Estimates how long rows are as JSON, without writing them. A row counts at least with the memory
//! that it takes until it is written.
//!
//! The estimate is exact but for numbers, characters that JSON escapes, and defaults: it counts the
//! default of a column also where a row has another value. A set of numbers or UUIDs takes a single
//! step, whatever its size.
//!
//! Must not: allocate for each row.

use std::sync::Arc;

use uuid::Uuid;

use crate::database::{KeptRow, Table};
use crate::value::{Atom, Datum};

/// Length, in bytes, of rows with these columns in an answer to a `select`. `None` means all
/// columns.
pub(super) fn of_rows(
    table: &Table,
    rows: &[(Uuid, KeptRow)],
    columns: Option<&[Arc<str>]>,
) -> usize {
    let is_selected = |column: &str| {
        columns.is_none_or(|columns| columns.iter().any(|selected| &**selected == column))
    };
    let own = ["_uuid", "_version"].map(|column| (column, UUID));
    let defaults = table.defaults.iter();
    let each = own
        .into_iter()
        .chain(defaults.map(|(column, default)| (&**column, of_datum(default))))
        .filter(|(column, _)| is_selected(column))
        .fold(BRACES, |sum, (column, value)| {
            sum.saturating_add(column.len())
                .saturating_add(PUNCTUATION)
                .saturating_add(value)
        })
        .max(size_of::<(Uuid, KeptRow)>());
    rows.iter().fold(0, |sum, (_, kept)| {
        let stored = kept.open(table.rows.flag());
        let columns = stored.row.iter().filter(|(column, _)| is_selected(column));
        columns
            .map(|(_, datum)| of_datum(datum))
            .fold(sum.saturating_add(each), usize::saturating_add)
    })
}

pub(super) fn of_datum(datum: &Datum) -> usize {
    match datum {
        Datum::Set(set) => match set.as_slice() {
            [atom] => of_atom(atom),
            atoms => of_atoms(atoms.len(), atoms.iter()).saturating_add(SET_OR_MAP),
        },
        Datum::Map(map) => {
            // `[key,value]`, of which one comma is counted with the key and the other with the
            // value.
            let brackets = map.len().saturating_mul(2);
            of_atoms(map.len(), map.keys())
                .saturating_add(of_atoms(map.len(), map.values()))
                .saturating_add(brackets)
                .saturating_add(SET_OR_MAP)
        }
    }
}

/// Length of atoms of the same type, each with a comma.
fn of_atoms<'a>(count: usize, mut atoms: impl Iterator<Item = &'a Atom>) -> usize {
    let with_comma = |atom| of_atom(atom).saturating_add(1);
    match atoms.next() {
        None => 0,
        Some(first @ Atom::String(_)) => atoms
            .map(with_comma)
            .fold(with_comma(first), usize::saturating_add),
        Some(first) => with_comma(first).saturating_mul(count),
    }
}

fn of_atom(atom: &Atom) -> usize {
    match atom {
        Atom::Integer(_) | Atom::Real(_) | Atom::Boolean(_) => NUMBER,
        Atom::String(text) => text.len().saturating_add(2),
        Atom::Uuid(_) => UUID,
    }
}

/// `{},`
const BRACES: usize = 3;
/// `"":,`
const PUNCTUATION: usize = 4;
/// `["set",[]]`
const SET_OR_MAP: usize = 10;
/// `["uuid","…"]`
const UUID: usize = 47;
const NUMBER: usize = 5;

#[cfg(all(test, feature = "io"))]
mod tests {
    use serde_json::{Value, json};

    use crate::fixture::Served;

    #[test]
    fn the_estimate_is_slightly_above_the_length_of_the_text() {
        let mut zoo = Served::new();
        let animals: Vec<Value> = (0..100)
            .map(|n| json!(["named-uuid", format!("a{n}")]))
            .collect();
        let cages: Vec<Value> = animals
            .iter()
            .enumerate()
            .map(|(n, a)| json!([n, a]))
            .collect();
        let mut operations: Vec<Value> = (0..100)
            .map(|n| json!({"op": "insert", "table": "Animal", "row": {}, "uuid-name": format!("a{n}")}))
            .collect();
        let row = json!({"name": "x".repeat(500), "animals": ["set", animals], "cages": ["map", cages],
            "words": ["set", ["a", "b"]], "notes": ["map", [["key", "value"], ["other", "x"]]], "rating": 0.5});
        operations.push(json!({"op": "insert", "table": "Zoo", "row": row}));
        operations.push(json!({"op": "insert", "table": "Zoo", "row": {}}));
        zoo.transact(json!(operations));
        for columns in [
            None,
            Some(json!(["name", "cages", "size"])),
            Some(json!(["_uuid"])),
        ] {
            let mut select = json!({"op": "select", "table": "Zoo", "where": []});
            if let Some(columns) = &columns {
                select["columns"] = columns.clone();
            }
            let text = zoo.transact(json!([select]))[0]["rows"].to_string().len();
            let database = zoo.core.database(0);
            let table = database.table(database.table_id("Zoo").expect("a table"));
            let rows: Vec<_> = table
                .rows
                .kept()
                .iter()
                .map(|(uuid, row)| (*uuid, row.clone()))
                .collect();
            let columns = columns.map(|columns| {
                let names = columns.as_array().expect("a list").iter();
                let names = names.map(|name| name.as_str().expect("a name").into());
                names.collect::<Vec<_>>()
            });
            let estimate = super::of_rows(table, &rows, columns.as_deref());
            assert!(
                (text..text + text / 10 + 10).contains(&estimate),
                "{columns:?}: {estimate} for {text} bytes"
            );
        }
    }

    #[test]
    fn a_row_without_columns_counts_with_its_memory() {
        let mut zoo = Served::new();
        let insert = json!({"op": "insert", "table": "Zoo", "row": {}});
        zoo.transact(json!([insert, insert]));
        let database = zoo.core.database(0);
        let table = database.table(database.table_id("Zoo").expect("a table"));
        let rows = table
            .rows
            .kept()
            .iter()
            .map(|(uuid, row)| (*uuid, row.clone()));
        let rows: Vec<_> = rows.collect();
        let memory = std::mem::size_of_val(&*rows);
        assert!(super::of_rows(table, &rows, Some(&[])) >= memory);
    }
}
