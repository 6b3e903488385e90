//! Limits for the work of one transaction, during which all other clients wait. Work is counted
//! before it is done, in comparisons of one value.
//!
//! Must not: count what the size of the request limits already.

use std::cell::Cell;

use crate::database::{Refusal, length};
use crate::operation::{Condition, Function};
use crate::value::Datum;

/// The work of a transaction so far.
pub(super) struct Effort {
    /// `usize::MAX` switches all limits off.
    compared_max: usize,
    compared: Cell<usize>,
    repeated_bytes: Cell<usize>,
}

impl Effort {
    pub(super) fn new(compared_max: usize) -> Effort {
        Effort {
            compared_max,
            compared: Cell::new(0),
            repeated_bytes: Cell::new(0),
        }
    }

    /// Counts the comparison of rows with conditions.
    pub(super) fn compare(&self, rows: usize, conditions: &[Condition]) -> Result<(), Refusal> {
        self.step(rows.saturating_mul(comparisons(conditions).max(1)))
    }

    /// Counts rows that an operation copies.
    pub(super) fn copy(&self, rows: usize) -> Result<(), Refusal> {
        self.step(rows.saturating_mul(COPY))
    }

    /// Counts a pass over all elements of a value. Eight elements count as one comparison.
    pub(super) fn pass_over(&self, value: &Datum) -> Result<(), Refusal> {
        self.step((value.len() >> 3).max(1))
    }

    /// Counts values that one operation writes to several rows.
    pub(super) fn repeat<'a>(
        &self,
        rows: usize,
        values: impl Iterator<Item = &'a Datum>,
    ) -> Result<(), Refusal> {
        if rows < 2 || self.compared_max == usize::MAX {
            return Ok(());
        }
        let bytes = rows.saturating_mul(values.map(length::of_datum).sum());
        if add(&self.repeated_bytes, bytes) <= REPEATED_BYTES_MAX {
            return Ok(());
        }
        let details = format!(
            "The operations of this transaction write more than {} MiB as JSON. Change fewer rows, or use several transactions.",
            REPEATED_BYTES_MAX >> 20
        );
        Err(Refusal::new("resources exhausted", details))
    }

    fn step(&self, steps: usize) -> Result<(), Refusal> {
        if add(&self.compared, steps) <= self.compared_max {
            return Ok(());
        }
        let details = format!(
            "The operations of this transaction compare more than {} values. Name rows by \"_uuid\" or by the columns of an \
             index, or use several transactions.",
            self.compared_max
        );
        Err(Refusal::new("resources exhausted", details))
    }
}

/// Number of values that these conditions compare for one row.
pub(crate) fn comparisons(conditions: &[Condition]) -> usize {
    let steps = conditions.iter().map(|condition| match condition.function {
        Function::Includes | Function::Excludes => condition.value.len().max(1),
        _ => 1,
    });
    steps.sum()
}

fn add(sum: &Cell<usize>, more: usize) -> usize {
    sum.update(|sum| sum.saturating_add(more));
    sum.get()
}

/// Maximum number of values that a request compares: 500 conditions for all rows of a table with
/// 100,000. This takes a second or two, in which all other clients wait.
pub(crate) const COMPARED_MAX: usize = 50_000_000;
/// Cost of a row's copy, in comparisons.
const COPY: usize = 50;
/// As much as the largest request can write row by row.
const REPEATED_BYTES_MAX: usize = 32 << 20;
