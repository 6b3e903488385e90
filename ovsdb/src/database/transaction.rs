//! Carries out operations one after the other. Changes rows in place, and keeps the old ones for a
//! rollback.
//!
//! Must not: leave a change behind when it is dropped without a commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::database::effort::Effort;
use crate::database::{
    Database, Defaults, Delta, Flag, KeptRow, RowKey, Rule, StoredRow, Table, condition, length,
    mutation, next_id,
};
use crate::error::TransactionError;
use crate::operation::{Condition, Mutation, Operation, OperationResult, Until};
use crate::row::Row;
use crate::value::Datum;

/// Result of an attempt to carry out a transaction.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// The transaction is committed. `delta` has the changed rows, if there are any.
    Done {
        outputs: Vec<Output>,
        delta: Option<Arc<Delta>>,
    },
    /// The transaction is undone. The operation after the last output failed, or the commit if
    /// there is an output for each.
    Failed {
        outputs: Vec<Output>,
        refusal: Refusal,
    },
    /// The transaction is undone for now: a `wait` is not satisfied, and its time is not up.
    Blocked {
        /// Index of the `wait`.
        operation: usize,
        /// Shortest timeout of the waits up to this one, counted from the first attempt.
        timeout_ms: Option<u64>,
        /// Table that the `wait` reads.
        table: usize,
    },
}

/// Output of an operation.
#[derive(Debug)]
pub(crate) enum Output {
    Inserted(Uuid),
    Count(u64),
    /// Rows of a `select`, with everything that is needed to write them later.
    Rows {
        /// Complete rows.
        rows: Vec<(Uuid, KeptRow)>,
        flag: Flag,
        /// The requested columns. `None` means all.
        columns: Option<Vec<Arc<str>>>,
        /// Defaults of the table's columns.
        defaults: Defaults,
        /// Length of the rows as JSON, by estimate.
        bytes: usize,
    },
    Empty,
}

/// Error of an operation or a commit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Refusal {
    /// Standard name of the error.
    pub(crate) error: &'static str,
    /// Description for users.
    pub(crate) details: String,
}

/// Circumstances of an attempt.
pub(crate) struct Context<'a> {
    /// Maximum length of all selected rows as JSON. Beyond it, a `select` is refused.
    pub(crate) answer_bytes_max: usize,
    /// Maximum number of values that the operations compare. Beyond it, an operation is refused.
    pub(crate) compared_max: usize,
    /// Milliseconds since the first attempt.
    pub(crate) elapsed_ms: u64,
    /// Returns whether the client holds a lock. `None` if it holds none.
    pub(crate) holds_lock: Option<&'a dyn Fn(&str) -> bool>,
    /// True if operations that change rows are refused.
    pub(crate) read_only: bool,
    /// True if the transaction can be retried, so that a `wait` need not fail at once.
    pub(crate) can_wait: bool,
    /// Constraints beyond the schema.
    pub(crate) rules: &'a [Rule],
}

impl Default for Context<'_> {
    /// A caller that holds no lock, does not wait, and may do everything else.
    fn default() -> Self {
        Context {
            answer_bytes_max: usize::MAX,
            compared_max: usize::MAX,
            elapsed_ms: 0,
            holds_lock: None,
            read_only: false,
            can_wait: false,
            rules: &[],
        }
    }
}

enum Stop {
    Refused(Refusal),
    /// The selected rows are longer than [`Context::answer_bytes_max`].
    AnswerTooLong,
    /// A `wait` on this table is not satisfied, and its time is not up.
    Wait {
        table: usize,
    },
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

/// A transaction under way.
pub(super) struct Transaction<'d> {
    pub(super) database: &'d mut Database,
    /// The touched rows as they were before the transaction.
    pub(super) before: BTreeMap<RowKey, Option<StoredRow>>,
    pub(super) comments: Vec<String>,
    /// Length of all selected rows as JSON, by estimate.
    answer_bytes: usize,
    effort: Effort,
    pub(super) id: Uuid,
    pub(super) is_committed: bool,
}

impl Database {
    /// Carries out operations. If `bad` is given, it is the error of the next operation, so that
    /// the transaction fails.
    pub(crate) fn attempt(
        &mut self,
        operations: &[Operation],
        bad: Option<Refusal>,
        context: &Context<'_>,
    ) -> Attempt {
        let mut transaction = Transaction::new(self);
        transaction.effort = Effort::new(context.compared_max);
        let mut outputs = Vec::with_capacity(operations.len());
        let mut timeout_ms: Option<u64> = None;
        for (index, operation) in operations.iter().enumerate() {
            if let Operation::Wait {
                timeout_ms: Some(timeout),
                ..
            } = operation
            {
                timeout_ms = Some(timeout_ms.map_or(*timeout, |least| least.min(*timeout)));
            }
            match transaction.execute(operation, context) {
                Ok(output) => outputs.push(output),
                Err(Stop::Refused(refusal)) => return Attempt::Failed { outputs, refusal },
                Err(Stop::AnswerTooLong) => {
                    // Without this, the refusal would come at the end of an answer of nearly the
                    // maximum length.
                    let rows = |output: &&mut Output| matches!(output, Output::Rows { .. });
                    let selected = outputs.iter_mut().filter(rows);
                    selected.for_each(|output| *output = Output::Empty);
                    let refusal = Refusal::answer_too_long(context.answer_bytes_max);
                    return Attempt::Failed { outputs, refusal };
                }
                Err(Stop::Wait { table }) => {
                    return Attempt::Blocked {
                        operation: index,
                        timeout_ms,
                        table,
                    };
                }
            }
        }
        let mut rules = context.rules.iter();
        let bad = bad.or_else(|| rules.find_map(|rule| transaction.check_rule(rule).err()));
        if let Some(refusal) = bad {
            return Attempt::Failed { outputs, refusal };
        }
        match transaction.commit() {
            Ok(delta) => Attempt::Done { outputs, delta },
            Err(refusal) => Attempt::Failed { outputs, refusal },
        }
    }
}

impl<'d> Transaction<'d> {
    pub(super) fn new(database: &'d mut Database) -> Transaction<'d> {
        let id = next_id(database.last_id);
        Transaction {
            database,
            before: BTreeMap::new(),
            comments: Vec::new(),
            answer_bytes: 0,
            effort: Effort::new(usize::MAX),
            id,
            is_committed: false,
        }
    }

    fn execute(&mut self, operation: &Operation, context: &Context<'_>) -> Result<Output, Stop> {
        let table = match operation.table() {
            None => None,
            Some(name) => {
                let id = self.database.table_id(name);
                Some(id.ok_or_else(|| Refusal::syntax(format!("No table named {name}.")))?)
            }
        };
        if context.read_only && !operation.is_read_only() {
            return Err(Refusal::new(
                "not allowed",
                format!(
                    "{} operation not allowed when database server is in read only mode",
                    operation.name()
                ),
            )
            .into());
        }
        let table = table.unwrap_or_default();
        match operation {
            Operation::Insert { uuid, row, .. } => Ok(self.insert(table, *uuid, row)?),
            Operation::Select {
                conditions,
                columns,
                ..
            } => {
                self.check_columns(table, columns.as_deref())?;
                let rows = self.select(table, conditions)?;
                let schema = self.database.table(table);
                let bytes = length::of_rows(schema, &rows, columns.as_deref());
                self.answer_bytes = self.answer_bytes.saturating_add(bytes);
                if self.answer_bytes > context.answer_bytes_max {
                    return Err(Stop::AnswerTooLong);
                }
                Ok(Output::Rows {
                    rows,
                    flag: schema.rows.flag().clone(),
                    columns: columns.clone(),
                    defaults: schema.defaults.clone(),
                    bytes,
                })
            }
            Operation::Update {
                conditions, row, ..
            } => Ok(self.update(table, conditions, row)?),
            Operation::Mutate {
                conditions,
                mutations,
                ..
            } => Ok(self.mutate(table, conditions, mutations)?),
            Operation::Delete { conditions, .. } => {
                let uuids = self.find(table, conditions)?;
                let count = count(uuids.len());
                uuids
                    .into_iter()
                    .for_each(|uuid| self.write((table, uuid), None));
                Ok(Output::Count(count))
            }
            Operation::Wait {
                conditions,
                columns,
                until,
                rows,
                timeout_ms,
                ..
            } => {
                self.check_columns(table, columns.as_deref())?;
                for row in rows {
                    self.check_kinds(table, row)?;
                }
                let is_equal = self.is_as_expected(table, conditions, columns.as_deref(), rows)?;
                if is_equal == (*until == Until::Equal) {
                    return Ok(Output::Empty);
                }
                let is_over = timeout_ms.is_some_and(|timeout| context.elapsed_ms >= timeout);
                if context.can_wait && !is_over {
                    return Err(Stop::Wait { table });
                }
                let details = if context.elapsed_ms > 0 {
                    format!("\"wait\" timed out after {} ms", context.elapsed_ms)
                } else {
                    "\"where\" clause test failed".to_owned()
                };
                Err(Refusal::new("timed out", details).into())
            }
            Operation::Commit { .. } => Ok(Output::Empty),
            Operation::Abort => {
                Err(Refusal::new("aborted", "aborted by request".to_owned()).into())
            }
            Operation::Comment(comment) => {
                self.comments.push(comment.clone());
                Ok(Output::Empty)
            }
            Operation::Assert { lock } => match context.holds_lock {
                Some(holds) if holds(lock) => Ok(Output::Empty),
                _ => {
                    Err(Refusal::new("not owner", format!("Asserted lock {lock} not held.")).into())
                }
            },
        }
    }

    fn insert(&mut self, table: usize, uuid: Option<Uuid>, row: &Row) -> Result<Output, Refusal> {
        let schema = self.database.table(table);
        let uuid = uuid.unwrap_or_else(Uuid::new_v4);
        if schema.rows.contains_key(&uuid) || self.before.contains_key(&(table, uuid)) {
            let details = "This UUID would duplicate a UUID already present within the table or deleted within the \
                           same transaction.";
            return Err(Refusal::new("duplicate uuid", details.to_owned()));
        }
        self.check_values(table, row)?;
        let mut row = row.clone();
        schema.normalize(&mut row);
        // The commit refuses a default that references no row.
        if let Some((column, problem)) = schema.missing(&row) {
            return Err(Refusal::constraint(format!(
                "Column {column} of table {} is not given and may not have its default: {problem}",
                schema.name
            )));
        }
        schema.complete(&mut row);
        self.write((table, uuid), Some(row));
        Ok(Output::Inserted(uuid))
    }

    fn update(
        &mut self,
        table: usize,
        conditions: &[Condition],
        row: &Row,
    ) -> Result<Output, Refusal> {
        self.check_values(table, row)?;
        let schema = self.database.table(table);
        for (column, _) in row {
            if schema
                .schema
                .column(column)
                .is_some_and(|column| !column.mutable)
            {
                return Err(Refusal::constraint(format!(
                    "Cannot update immutable column {column} in table {}.",
                    schema.name
                )));
            }
        }
        let values = row.iter().map(|(_, value)| value);
        self.rewrite(table, conditions, values, |schema, old, _| {
            let mut new = old.updated(row);
            schema.normalize(&mut new);
            Ok(new)
        })
    }

    fn mutate(
        &mut self,
        table: usize,
        conditions: &[Condition],
        mutations: &[Mutation],
    ) -> Result<Output, Refusal> {
        let schema = self.database.table(table);
        mutations
            .iter()
            .try_for_each(|m| mutation::check(schema, m))?;
        let values = mutations.iter().map(|it| &it.value);
        self.rewrite(table, conditions, values, |schema, old, effort| {
            mutation::apply(schema, old, mutations, effort)
        })
    }

    /// Replaces each row that meets the conditions with the result of `change`. `values` are those
    /// that it writes into every row, which count as effort.
    fn rewrite<'a>(
        &mut self,
        table: usize,
        conditions: &[Condition],
        values: impl Iterator<Item = &'a Datum>,
        change: impl Fn(&Table, &Row, &Effort) -> Result<Row, Refusal>,
    ) -> Result<Output, Refusal> {
        let uuids = self.find(table, conditions)?;
        self.effort.copy(uuids.len())?;
        self.effort.repeat(uuids.len(), values)?;
        let count = count(uuids.len());
        for uuid in uuids {
            let schema = self.database.table(table);
            let Some(stored) = schema.rows.get(&uuid) else {
                continue;
            };
            let new = change(schema, &stored.row, &self.effort)?;
            if new != *stored.row {
                self.before.entry((table, uuid)).or_insert(Some(stored));
                self.write((table, uuid), Some(new));
            }
        }
        Ok(Output::Count(count))
    }

    fn select(
        &self,
        table: usize,
        conditions: &[Condition],
    ) -> Result<Vec<(Uuid, KeptRow)>, Refusal> {
        let uuids = self.find(table, conditions)?;
        let rows = self.database.table(table).rows.kept();
        Ok(uuids
            .into_iter()
            .filter_map(|uuid| Some((uuid, rows.get(&uuid)?.clone())))
            .collect())
    }

    /// Returns whether the matching rows equal the expected ones, as sets and in these columns.
    fn is_as_expected(
        &self,
        table: usize,
        conditions: &[Condition],
        columns: Option<&[Arc<str>]>,
        expected: &[Row],
    ) -> Result<bool, Refusal> {
        let found = self.find(table, conditions)?;
        let schema = self.database.table(table);
        let columns: Vec<&str> = match columns {
            Some(columns) => {
                Vec::from_iter(BTreeSet::from_iter(columns.iter().map(|column| &**column)))
            }
            None => schema
                .schema
                .columns
                .keys()
                .map(|column| &**column)
                .collect(),
        };
        let values = |row: &Row, uuid: Uuid, version: Uuid| -> Vec<Datum> {
            let value = |column: &&str| match *column {
                "_uuid" => Datum::scalar(uuid),
                "_version" => Datum::scalar(version),
                // An empty set given for a map column means the empty map.
                column => match schema.value(row, column) {
                    datum if datum.is_empty() => Datum::empty(),
                    datum => datum.clone(),
                },
            };
            columns.iter().map(value).collect()
        };
        self.effort.copy(expected.len())?;
        let expected: BTreeSet<Vec<Datum>> = expected
            .iter()
            .map(|row| values(row, Uuid::nil(), Uuid::nil()))
            .collect();
        let mut seen = BTreeSet::new();
        for (uuid, stored) in found
            .iter()
            .filter_map(|it| Some((it, schema.rows.get(it)?)))
        {
            let row = values(&stored.row, *uuid, stored.version);
            if !expected.contains(&row) {
                return Ok(false);
            }
            self.effort.copy(1)?;
            row.iter().try_for_each(|it| self.effort.pass_over(it))?;
            seen.insert(row);
        }
        Ok(seen.len() == expected.len())
    }

    fn find(&self, table: usize, conditions: &[Condition]) -> Result<Vec<Uuid>, Refusal> {
        let schema = self.database.table(table);
        conditions
            .iter()
            .try_for_each(|c| condition::check(schema, c))?;
        let touched = self
            .before
            .range((table, Uuid::nil())..=(table, Uuid::max()))
            .map(|(key, _)| key.1);
        self.database.find(table, conditions, touched, &self.effort)
    }

    /// Writes a row, or deletes it.
    pub(super) fn write(&mut self, key: RowKey, row: Option<Row>) {
        #[cfg(test)]
        WRITES.set(WRITES.get() + 1);
        let id = self.id;
        let rows = &mut self.database.table_mut(key.0).rows;
        let old = rows.set(key.1, row.map(|it| StoredRow::new(it, id)));
        let old = || old.map(|it| it.open(rows.flag()));
        self.before.entry(key).or_insert_with(old);
    }

    fn check_columns(&self, table: usize, columns: Option<&[Arc<str>]>) -> Result<(), Refusal> {
        let schema = self.database.table(table);
        columns
            .unwrap_or_default()
            .iter()
            .try_for_each(|column| condition::column_type(schema, column).map(|_| ()))
    }

    fn check_kinds(&self, table: usize, row: &Row) -> Result<(), Refusal> {
        let schema = self.database.table(table);
        row.iter().try_for_each(|(column, datum)| {
            let kind = condition::column_type(schema, column)?;
            kind.check_kinds(datum).map_err(|misfit| {
                Refusal::syntax(format!(
                    "Column {column} of table {}: {misfit}",
                    schema.name
                ))
            })
        })
    }

    fn check_values(&self, table: usize, row: &Row) -> Result<(), Refusal> {
        self.check_kinds(table, row)?;
        let schema = self.database.table(table);
        row.iter().try_for_each(|(column, datum)| {
            let kind = &schema
                .schema
                .column(column)
                .ok_or_else(|| Refusal::unknown_column(schema, column))?
                .kind;
            kind.check(datum).map_err(|misfit| {
                Refusal::constraint(format!(
                    "Column {column} of table {}: {misfit}",
                    schema.name
                ))
            })
        })
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.is_committed {
            return;
        }
        for ((table, uuid), before) in std::mem::take(&mut self.before) {
            self.database.table_mut(table).rows.set(uuid, before);
        }
    }
}

impl Output {
    /// The result for a caller: rows have only the requested columns.
    pub(crate) fn into_result(self) -> OperationResult {
        match self {
            Output::Inserted(uuid) => OperationResult::Inserted(uuid),
            Output::Count(count) => OperationResult::Count(count),
            Output::Empty => OperationResult::Empty,
            Output::Rows {
                rows,
                flag,
                columns,
                ..
            } => OperationResult::Rows(
                rows.into_iter()
                    .map(|(uuid, kept)| (uuid, project(&kept.open(&flag).row, columns.as_deref())))
                    .collect(),
            ),
        }
    }
}

/// The row with only these columns.
fn project(row: &Row, columns: Option<&[Arc<str>]>) -> Row {
    match columns {
        None => row.clone(),
        Some(columns) => {
            let mut projected = Row::with_capacity(columns.len().min(row.len()));
            for (column, datum) in columns.iter().filter_map(|it| Some((it, row.get(it)?))) {
                projected.set(column.clone(), datum.clone());
            }
            projected
        }
    }
}

impl Refusal {
    pub(crate) fn new(error: &'static str, details: String) -> Refusal {
        Refusal { error, details }
    }

    /// Returns the error for a caller. `operation` is the index of the operation that failed.
    pub(crate) fn at(self, operation: usize) -> TransactionError {
        TransactionError {
            error: self.error.to_owned(),
            details: self.details,
            operation,
        }
    }

    fn answer_too_long(bytes_max: usize) -> Refusal {
        let details = format!(
            "The selected rows are longer than {} MiB as JSON, the limit for an answer. Select fewer rows or columns, or use \
             several transactions.",
            bytes_max >> 20
        );
        Refusal::new("resources exhausted", details)
    }

    pub(crate) fn constraint(details: String) -> Refusal {
        Refusal::new("constraint violation", details)
    }

    pub(crate) fn integrity(details: String) -> Refusal {
        Refusal::new("referential integrity violation", details)
    }

    pub(crate) fn syntax(details: String) -> Refusal {
        Refusal::new("syntax error", details)
    }

    pub(crate) fn unknown_column(table: &Table, column: &str) -> Refusal {
        Refusal::new(
            "unknown column",
            format!("No column {column} in table {}.", table.name),
        )
    }
}

fn count(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

#[cfg(test)]
thread_local! {
    /// Number of rows that this thread has written or deleted, to measure the work of a
    /// transaction.
    pub(super) static WRITES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::schema;

    #[test]
    fn the_work_of_a_transaction_is_limited() {
        let mut database = Database::new(schema());
        let insert = |row| Operation::Insert {
            table: "Zoo".into(),
            uuid: Some(Uuid::from_u128(row)),
            row: Row::new(),
        };
        let inserts: Vec<Operation> = (1..=100).map(insert).collect();
        database.transact(&inserts).expect("valid");
        let context = Context {
            compared_max: 1000,
            ..Context::default()
        };
        let mut attempt = |conditions: Vec<Condition>, count| {
            let select = Operation::Select {
                table: "Zoo".into(),
                conditions,
                columns: Some(Vec::new()),
            };
            match database.attempt(&vec![select; count], None, &context) {
                Attempt::Failed { refusal, .. } => Some(refusal.error),
                _ => None,
            }
        };
        assert_eq!(attempt(Vec::new(), 10), None);
        assert_eq!(attempt(Vec::new(), 11), Some("resources exhausted"));
        let one = vec![Condition::uuid(Uuid::from_u128(7))];
        assert_eq!(attempt(one, 1000), None, "a row that is named by its UUID");
        let others = |count| {
            let function = crate::operation::Function::NotEqual;
            vec![
                Condition {
                    function,
                    ..Condition::uuid(Uuid::nil())
                };
                count
            ]
        };
        assert_eq!(attempt(others(10), 1), None);
        assert_eq!(attempt(others(11), 1), Some("resources exhausted"));
        let context = Context {
            compared_max: 8000,
            ..context
        };
        let wait = |until, rows| Operation::Wait {
            table: "Zoo".into(),
            conditions: Vec::new(),
            columns: Some(vec!["name".into()]),
            until,
            rows,
            timeout_ms: Some(0),
        };
        let update = Operation::Update {
            table: "Zoo".into(),
            conditions: Vec::new(),
            row: Row::new(),
        };
        let mutate = Operation::Mutate {
            table: "Zoo".into(),
            conditions: Vec::new(),
            mutations: Vec::new(),
        };
        for (operation, most) in [
            // The first row decides.
            (wait(Until::NotEqual, Vec::new()), 80),
            (wait(Until::Equal, vec![Row::new()]), 1),
            (update, 1),
            (mutate, 1),
        ] {
            for count in [most, most + 1] {
                let attempt = database.attempt(&vec![operation.clone(); count], None, &context);
                let is_done = matches!(attempt, Attempt::Done { .. });
                assert_eq!(is_done, count == most, "{count} times {operation:?}");
            }
        }
        for (bytes, is_refused) in [(300_000, false), (400_000, true)] {
            let update = Operation::Update {
                table: "Zoo".into(),
                conditions: Vec::new(),
                row: Row::new().with("name", &*"x".repeat(bytes)),
            };
            let attempt = database.attempt(&[update], None, &context);
            assert_eq!(matches!(attempt, Attempt::Failed { .. }), is_refused);
        }
    }
}
