//! The conditions of a monitor for one table, of which one has to hold.
//!
//! Clients name the rows that they want with thousands of `==` conditions. These are looked up, so
//! their number costs a row nothing.
//!
//! Must not: get a condition that was not checked against the schema.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::database::{
    COMPARED_MAX, Layout, Refusal, StoredRow, Table, column_value, comparisons, matches,
};
use crate::operation::{Condition, Function};
use crate::value::Datum;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct AnyOf {
    /// The values of `==` conditions, by column.
    equal: BTreeMap<Arc<str>, BTreeSet<Datum>>,
    others: Vec<Condition>,
}

impl AnyOf {
    pub(super) fn new(conditions: Vec<Condition>) -> AnyOf {
        let mut any_of = AnyOf::default();
        for condition in conditions {
            // An empty set also equals an empty map.
            if condition.function == Function::Equal && !condition.value.is_empty() {
                let values = any_of.equal.entry(condition.column).or_default();
                values.insert(condition.value);
            } else {
                any_of.others.push(condition);
            }
        }
        any_of
    }

    /// Refuses conditions that would delay other clients, with the rows that the table has now or
    /// with each change.
    pub(super) fn check_effort(&self, table: &Table) -> Result<(), Refusal> {
        let of_rows = COMPARED_MAX.checked_div(table.rows.len());
        let most = of_rows.map_or(OTHERS_MAX, |most| most.min(OTHERS_MAX));
        if comparisons(&self.others) <= most {
            return Ok(());
        }
        let details = format!(
            "The conditions for table {} compare each row with more than {most} values. Name rows with \"==\", which has no such limit.",
            table.name
        );
        Err(Refusal::new("resources exhausted", details))
    }

    /// Returns whether a condition holds for a row.
    pub(super) fn holds(&self, table: &Layout, uuid: Uuid, stored: &StoredRow) -> bool {
        let mut equal = self.equal.iter();
        equal.any(|(column, values)| {
            values.contains(&*column_value(&table.defaults, uuid, stored, column))
        }) || self
            .others
            .iter()
            .any(|it| matches(table, uuid, stored, it))
    }

    /// Memory that the conditions take, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let others = self.others.iter().map(|condition| &condition.value);
        let values = self.equal.values().flatten().chain(others);
        values.fold(0, |sum, value| {
            sum.saturating_add(size_of::<Condition>())
                .saturating_add(value.heap_bytes())
        })
    }
}

/// Maximum number of values that conditions other than `==` compare a row with.
const OTHERS_MAX: usize = 1_000;
