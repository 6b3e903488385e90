//! Checks and evaluates conditions on rows (RFC 7047 §5.1).
//!
//! Must not: evaluate a condition that was not checked against the schema.

use std::borrow::Cow;
use std::sync::LazyLock;

use uuid::Uuid;

use crate::database::{Defaults, KeptRow, Layout, Refusal, StoredRow, Table};
use crate::operation::{Condition, Function};
use crate::row::Row;
use crate::schema::{BaseType, ColumnType};
use crate::value::{AtomType, Datum};

/// Refuses a condition on an unknown column, and a relation or value that the column's type does
/// not allow.
pub(crate) fn check(table: &Table, condition: &Condition) -> Result<(), Refusal> {
    if matches!(condition.function, Function::True | Function::False) {
        return Ok(());
    }
    let kind = column_type(table, &condition.column)?;
    let (mut min, mut max) = (kind.min, kind.max);
    match condition.function {
        Function::Less | Function::LessOrEqual | Function::Greater | Function::GreaterOrEqual => {
            let numeric = matches!(kind.key.atom, AtomType::Integer | AtomType::Real);
            if kind.is_map() || kind.max != Some(1) || !numeric {
                return Err(Refusal::syntax(format!(
                    "Type mismatch: \"{}\" operator may not be applied to column {} of table {}, which holds no single \
                     number.",
                    condition.function.name(),
                    condition.column,
                    table.name
                )));
            }
            min = 1;
        }
        Function::Includes | Function::Excludes => (min, max) = (0, None),
        _ => {}
    }
    let len = condition.value.len();
    let enough = u64::try_from(len).is_ok_and(|len| len >= u64::from(min));
    let fits = max.is_none_or(|max| u32::try_from(len).is_ok_and(|len| len <= max));
    let problem = match kind.check_kinds(&condition.value) {
        Err(misfit) => misfit.to_string(),
        Ok(()) if !(enough && fits) => format!("{len} elements are not a value of the column"),
        Ok(()) => return Ok(()),
    };
    Err(Refusal::syntax(format!(
        "Condition on column {} of table {}: {problem}",
        condition.column, table.name
    )))
}

/// The type of a column, `_uuid` and `_version` included.
pub(crate) fn column_type<'a>(table: &'a Table, column: &str) -> Result<&'a ColumnType, Refusal> {
    static UUID: LazyLock<ColumnType> = LazyLock::new(|| ColumnType::scalar(BaseType::uuid()));
    if column == "_uuid" || column == "_version" {
        return Ok(&UUID);
    }
    let schema = table
        .schema
        .column(column)
        .ok_or_else(|| Refusal::unknown_column(table, column))?;
    Ok(&schema.kind)
}

/// Returns whether a checked condition holds for a row.
pub(crate) fn matches(
    table: &Layout,
    uuid: Uuid,
    stored: &StoredRow,
    condition: &Condition,
) -> bool {
    let value = column_value(&table.defaults, uuid, stored, &condition.column);
    accepts(condition, &value)
}

/// Returns whether all checked conditions hold for a row. Unpacks only their columns.
pub(super) fn all_match(
    table: &Table,
    uuid: Uuid,
    row: &KeptRow,
    conditions: &[Condition],
) -> bool {
    static NO_COLUMNS: LazyLock<Row> = LazyLock::new(Row::new);
    let mut runs = conditions.chunk_by(|one, other| one.column == other.column);
    runs.all(|run| {
        let column = run.first().map_or("", |it| &it.column);
        let value = match column {
            "_uuid" => Some(Cow::Owned(Datum::scalar(uuid))),
            _ => row.column(table.rows.flag(), column),
        };
        let value = (value.as_deref()).unwrap_or_else(|| table.value(&NO_COLUMNS, column));
        run.iter().all(|it| accepts(it, value))
    })
}

fn accepts(condition: &Condition, value: &Datum) -> bool {
    let order = || match (value.as_atom(), condition.value.as_atom()) {
        (Some(value), Some(limit)) => Some(value.cmp(limit)),
        // An absent optional number is neither less nor greater than any number.
        _ => None,
    };
    match condition.function {
        Function::True => true,
        Function::False => false,
        Function::Equal => equal(value, &condition.value),
        Function::NotEqual => !equal(value, &condition.value),
        Function::Less => order().is_some_and(std::cmp::Ordering::is_lt),
        Function::LessOrEqual => order().is_some_and(std::cmp::Ordering::is_le),
        Function::Greater => order().is_some_and(std::cmp::Ordering::is_gt),
        Function::GreaterOrEqual => order().is_some_and(std::cmp::Ordering::is_ge),
        Function::Includes => match (value, &condition.value) {
            (Datum::Set(value), Datum::Set(part)) => part.is_subset(value),
            (Datum::Map(value), Datum::Map(part)) => {
                part.iter().all(|(k, v)| value.get(k) == Some(v))
            }
            (_, part) => part.is_empty(),
        },
        Function::Excludes => match (value, &condition.value) {
            (Datum::Set(value), Datum::Set(part)) => part.is_disjoint(value),
            (Datum::Map(value), Datum::Map(part)) => {
                !part.iter().any(|(k, v)| value.get(k) == Some(v))
            }
            _ => true,
        },
    }
}

/// The value of a column, `_uuid` and `_version` included.
pub(crate) fn column_value<'a>(
    defaults: &'a Defaults,
    uuid: Uuid,
    stored: &'a StoredRow,
    column: &str,
) -> Cow<'a, Datum> {
    match column {
        "_uuid" => Cow::Owned(Datum::scalar(uuid)),
        "_version" => Cow::Owned(Datum::scalar(stored.version)),
        column => Cow::Borrowed(defaults.value(&stored.row, column)),
    }
}

/// The row's identity, if the conditions require one.
pub(crate) fn uuid_asked_for(conditions: &[Condition]) -> Option<Uuid> {
    let equal = conditions
        .iter()
        .find(|c| &*c.column == "_uuid" && c.function == Function::Equal)?;
    equal.value.as_uuid()
}

/// An empty set equals an empty map.
fn equal(a: &Datum, b: &Datum) -> bool {
    a == b || (a.is_empty() && b.is_empty())
}
