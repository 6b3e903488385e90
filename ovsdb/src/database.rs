//! The database: rows in memory and the transactions that change them (RFC 7047 §5.2).
//!
//! ```text
//! operations ─▶ Transaction: changes rows in place, and keeps the old ones for a rollback
//!                    │ commit: references, garbage, weak references, row limits, indexes
//!                    ▼
//!                  Delta: every row that changed, before and after ─▶ history, monitors
//! ```
//!
//! The cost of a transaction depends on the rows it touches, not on the size of the database: rows
//! are found by UUID or by a declared index where conditions allow, and references are counted as
//! they are added and removed.
//!
//! Invariants: between transactions every strong reference names a row, every non-root row has a
//! strong reference from another row, indexes are unique. A transaction that fails leaves no trace.

mod audit;
mod commit;
mod condition;
mod delta;
mod effort;
pub(crate) mod fingerprint;
mod journal;
mod length;
mod mutation;
pub(crate) mod rows;
mod rule;
mod table;
mod transaction;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use crate::error::TransactionError;
use crate::operation::{Condition, Operation, OperationResult};
use crate::row::Row;
use crate::schema::DatabaseSchema;

pub(crate) use condition::{check as check_condition, column_value, matches};
pub(crate) use delta::{Delta, History, RowDelta};
pub(crate) use effort::{COMPARED_MAX, comparisons};
pub(crate) use journal::{Converted, Snapshot};
pub(crate) use rows::{Flag, KeptRow, StoredRow};
pub(crate) use rule::Rule;
pub(crate) use table::{Defaults, Layout, Table};
pub(crate) use transaction::{Attempt, Context, Output, Refusal};

/// A database: a schema and its rows.
pub struct Database {
    schema: Arc<DatabaseSchema>,
    tables: Vec<Table>,
    names: BTreeMap<Arc<str>, usize>,
    /// The number of weak references, by the referenced row and the referencing one.
    weak: BTreeMap<(RowKey, RowKey), u32>,
    /// Identity of the last transaction: random in its upper half, a counter in its lower half.
    last_id: Uuid,
    history: History,
    /// If set, a transaction's identity is a hash of the rows instead (`database/fingerprint.rs`).
    fingerprint: Option<fingerprint::Fingerprint>,
}

/// A table's place in [`Database::tables`] and the UUID of a row of it.
pub(crate) type RowKey = (usize, Uuid);

/// The rows that a committed transaction changed.
#[derive(Clone, Debug)]
pub struct Committed {
    delta: Arc<Delta>,
    names: Vec<Arc<str>>,
}

/// A row that a transaction changed.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedRow<'a> {
    /// Its table.
    pub table: &'a Arc<str>,
    /// The row.
    pub uuid: Uuid,
    /// The row before the transaction. `None` if it was inserted.
    pub old: Option<Arc<Row>>,
    /// The row after the transaction. `None` if it was deleted.
    pub new: Option<Arc<Row>>,
}

impl Database {
    /// An empty database.
    pub fn new(schema: DatabaseSchema) -> Database {
        let names: BTreeMap<Arc<str>, usize> = schema
            .tables
            .keys()
            .enumerate()
            .map(|(id, name)| (name.clone(), id))
            .collect();
        let tables = schema
            .tables
            .iter()
            .map(|(name, table)| Table::new(name.clone(), table, &names))
            .collect();
        Database {
            schema: Arc::new(schema),
            tables,
            names,
            weak: BTreeMap::new(),
            last_id: first_id(),
            history: History::default(),
            fingerprint: None,
        }
    }

    /// The schema.
    pub fn schema(&self) -> &Arc<DatabaseSchema> {
        &self.schema
    }

    /// Carries out operations: all of them or none. Returns one result per operation, and the
    /// changed rows, if there are any.
    ///
    /// The caller holds no locks and does not wait. So an `assert` fails, and so does a `wait` if
    /// its condition does not hold yet.
    ///
    /// # Errors
    /// The error of the first operation that fails, or of the commit.
    pub fn transact(
        &mut self,
        operations: &[Operation],
    ) -> Result<(Vec<OperationResult>, Option<Committed>), TransactionError> {
        match self.attempt(operations, None, &Context::default()) {
            Attempt::Done { outputs, delta } => {
                let results = outputs.into_iter().map(Output::into_result).collect();
                let names = || self.tables.iter().map(|table| table.name.clone()).collect();
                let committed = delta.map(|delta| Committed {
                    delta,
                    names: names(),
                });
                Ok((results, committed))
            }
            Attempt::Failed { outputs, refusal } => Err(refusal.at(outputs.len())),
            Attempt::Blocked { operation, .. } => {
                let details = "\"wait\" is not satisfied".to_owned();
                Err(Refusal::new("timed out", details).at(operation))
            }
        }
    }

    /// The row of a table, if it is there.
    pub fn row(&self, table: &str, uuid: Uuid) -> Option<&Arc<Row>> {
        // Only a server packs rows, and it lends no database. It must not use this or `rows`.
        let id = *self.names.get(table)?;
        self.table(id).rows.kept().get(&uuid)?.whole()
    }

    /// All rows of a table, in order of UUID; none if there is no such table.
    pub fn rows(&self, table: &str) -> impl Iterator<Item = (Uuid, &Arc<Row>)> {
        let rows = self.names.get(table).map(|id| self.table(*id).rows.kept());
        rows.into_iter()
            .flatten()
            .filter_map(|(uuid, kept)| Some((*uuid, kept.whole()?)))
    }

    /// Packs the rows of a table, if the database has it with the same columns.
    pub(crate) fn pack(&mut self, packing: &rows::Packing) {
        let mut tables = self.tables.iter_mut();
        if let Some(table) = tables.find(|it| *it.name == *packing.table)
            && table.schema.columns == packing.schema.columns
        {
            table.rows.pack_all(packing);
        }
    }

    /// The identity of the last transaction that changed a row.
    pub(crate) fn last_id(&self) -> Uuid {
        self.last_id
    }

    /// Returns all changes after a transaction, merged. `None` if it is not known any more.
    pub(crate) fn missed(&self, id: Uuid) -> Option<Arc<Delta>> {
        let missed = self.history.since(|known| known == id, self.last_id);
        missed.or_else(|| self.fingerprint?.missed(self, id))
    }

    pub(crate) fn table_id(&self, name: &str) -> Option<usize> {
        self.names.get(name).copied()
    }

    /// The table with an id that [`Database::table_id`] returned.
    pub(crate) fn table(&self, id: usize) -> &Table {
        self.tables
            .get(id)
            .expect("table ids are places in the table list")
    }

    fn table_mut(&mut self, id: usize) -> &mut Table {
        self.tables
            .get_mut(id)
            .expect("table ids are places in the table list")
    }

    /// Rows of a table that match all conditions. Index entries of the
    /// `touched` rows may be out of date.
    fn find(
        &self,
        table: usize,
        conditions: &[Condition],
        touched: impl Iterator<Item = Uuid>,
        effort: &effort::Effort,
    ) -> Result<Vec<Uuid>, Refusal> {
        let table = self.table(table);
        let rows = table.rows.kept();
        let holds = |uuid: Uuid, row| condition::all_match(table, uuid, row, conditions);
        let check = |uuid: Uuid| holds(uuid, rows.get(&uuid)?).then_some(uuid);
        if let Some(uuid) = condition::uuid_asked_for(conditions) {
            effort.compare(1, conditions)?;
            return Ok(check(uuid).into_iter().collect());
        }
        if let Some(hit) = table.find_by_index(conditions) {
            let mut candidates: Vec<Uuid> = hit.into_iter().chain(touched).collect();
            candidates.sort_unstable();
            candidates.dedup();
            effort.compare(candidates.len(), conditions)?;
            return Ok(candidates.into_iter().filter_map(check).collect());
        }
        effort.compare(table.rows.len(), conditions)?;
        let found = rows.iter().filter(|(uuid, row)| holds(**uuid, row));
        Ok(found.map(|(uuid, _)| *uuid).collect())
    }
}

impl Committed {
    /// Texts of the transaction's `comment` operations, for a log.
    pub fn comments(&self) -> &[String] {
        &self.delta.comments
    }

    /// The rows that changed.
    pub fn rows(&self) -> impl Iterator<Item = CommittedRow<'_>> {
        self.delta.rows.iter().filter_map(|row| {
            let side =
                |stored: &'_ Option<StoredRow>| stored.as_ref().map(|stored| stored.row.clone());
            let table = self.names.get(row.table)?;
            Some(CommittedRow {
                table,
                uuid: row.uuid,
                old: side(&row.old),
                new: side(&row.new),
            })
        })
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self
            .tables
            .iter()
            .map(|table| (&table.name, table.rows.len()));
        f.debug_struct("Database")
            .field("name", &self.schema.name)
            .field("rows", &rows.collect::<Vec<_>>())
            .finish()
    }
}

/// A random start, so that no two runs of a server use the same identities. Otherwise a client that
/// reconnects after a restart could present an identity that the new run uses again, and miss
/// changes.
fn first_id() -> Uuid {
    let (random, _) = Uuid::new_v4().as_u64_pair();
    Uuid::from_u64_pair(random, 1 << 63)
}

fn next_id(id: Uuid) -> Uuid {
    let (random, count) = id.as_u64_pair();
    Uuid::from_u64_pair(random, count.wrapping_add(1))
}

#[cfg(all(test, feature = "io"))]
mod tests;
