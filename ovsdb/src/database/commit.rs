//! Commits a transaction: checks references, row limits and indexes, then makes the changes
//! permanent.
//!
//! Reference counts change by the references that the touched rows gained and lost. The commit
//! deletes non-root rows without a strong reference, which may leave others without one. Then it
//! refuses strong references to missing rows, and removes weak ones.
//!
//! The transaction has changed the rows in place already. `before` has the old version of each
//! *touched* row, and a `RowKey` is a table's number with a row's UUID.
//!
//! Must not: change counts or indexes before every check has passed.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::database::rows::fill_nodes;
use crate::database::table::{IndexKey, ReferenceColumn};
use crate::database::transaction::Transaction;
use crate::database::{Delta, Refusal, RowDelta, RowKey, StoredRow};
use crate::row::Row;
use crate::schema::RefType;
use crate::value::{Atom, Datum};

/// Changes of a transaction to reference counts.
#[derive(Default)]
struct Counts {
    strong: BTreeMap<RowKey, i64>,
    /// By referenced row, then by referencing row.
    weak: BTreeMap<(RowKey, RowKey), i64>,
    /// The version of a touched row whose references the counts include, if these differ from the
    /// references before the transaction. `None` means that there was no row.
    counted: BTreeMap<RowKey, Option<Arc<Row>>>,
}

impl Transaction<'_> {
    /// Commits. Returns the changed rows, if there are any.
    pub(super) fn commit(mut self) -> Result<Option<Arc<Delta>>, Refusal> {
        let mut counts = Counts::default();
        loop {
            // Deleting garbage and removing weak references both change rows, so the counts are
            // updated until neither finds more.
            self.count_references(&mut counts);
            if self.collect_garbage(&counts) {
                continue;
            }
            let missing = self.missing(&counts);
            self.check_strong(&counts, &missing)?;
            if !self.prune_weak(&counts, missing)? {
                break;
            }
        }
        self.drop_unchanged();
        self.check_max_rows()?;
        self.check_indexes()?;
        Ok(self.apply(counts))
    }

    fn current(&self, key: RowKey) -> Option<StoredRow> {
        self.database.table(key.0).rows.get(&key.1)
    }

    fn exists(&self, key: RowKey) -> bool {
        self.database.table(key.0).rows.contains_key(&key.1)
    }

    /// Brings the counts up to date with the rows as they are now.
    fn count_references(&self, counts: &mut Counts) {
        for (key, before) in &self.before {
            let references = &self.database.table(key.0).references;
            if references.is_empty() {
                continue;
            }
            let new = self.current(*key).map(|stored| stored.row);
            let new = new.as_ref();
            let old = match counts.counted.get(key) {
                Some(counted) => counted.as_ref(),
                None => before.as_ref().map(|old| &old.row),
            };
            let is_same = |it: &ReferenceColumn| {
                let [old, new] = [old, new].map(|row| row?.get(&it.column));
                old == new
            };
            if references.iter().all(is_same) {
                continue;
            }
            let (old, new) = (old.cloned(), new.cloned());
            counts.counted.insert(*key, new.clone());
            for column in references {
                let value = |row: &Option<Arc<Row>>| row.as_ref()?.get(&column.column).cloned();
                let (old, new) = match (value(&old), value(&new)) {
                    (old, new) if old == new => continue,
                    // Large sets change by few elements: count only those.
                    (Some(Datum::Set(old)), Some(Datum::Set(new))) => (
                        Some(Datum::Set(old.difference(&new))),
                        Some(Datum::Set(new.difference(&old))),
                    ),
                    other => other,
                };
                for (datum, change) in [(old, -1_i64), (new, 1)] {
                    let Some(datum) = datum else { continue };
                    for (table, kind, uuid) in column.of(&datum) {
                        let count = match kind {
                            // A reference from a row to itself does not protect it from deletion as
                            // garbage.
                            RefType::Strong if (table, uuid) == *key => continue,
                            RefType::Strong => counts.strong.entry((table, uuid)).or_default(),
                            RefType::Weak => counts.weak.entry(((table, uuid), *key)).or_default(),
                        };
                        *count = count.saturating_add(change);
                    }
                }
            }
        }
    }

    fn strong_count(&self, counts: &Counts, key: RowKey) -> i64 {
        let committed = self
            .database
            .table(key.0)
            .strong
            .get(&key.1)
            .copied()
            .unwrap_or_default();
        i64::from(committed).saturating_add(counts.strong.get(&key).copied().unwrap_or_default())
    }

    /// Removes non-root rows that nothing references; true if there were any.
    fn collect_garbage(&mut self, counts: &Counts) -> bool {
        // Other rows have at least the references that kept them before.
        let lost = counts.strong.iter().filter(|(_, change)| **change < 0);
        let garbage: BTreeSet<RowKey> = (self.before.keys().chain(lost.map(|(key, _)| key)))
            .filter(|key| !self.database.table(key.0).schema.is_root)
            .filter(|key| self.strong_count(counts, **key) <= 0 && self.exists(**key))
            .copied()
            .collect();
        garbage.iter().for_each(|key| self.write(*key, None));
        !garbage.is_empty()
    }

    /// Returns the rows that do not exist, among the touched ones and those with other references.
    fn missing(&self, counts: &Counts) -> Vec<RowKey> {
        let referenced = (counts.strong.keys()).chain(counts.weak.keys().map(|(target, _)| target));
        let all = self.before.keys().chain(referenced).copied();
        all.filter(|key| !self.exists(*key)).collect()
    }

    fn check_strong(&self, counts: &Counts, missing: &[RowKey]) -> Result<(), Refusal> {
        for key in missing {
            let count = self.strong_count(counts, *key);
            if count <= 0 {
                continue;
            }
            let target = self.database.table(key.0);
            if matches!(self.before.get(key), Some(Some(_))) {
                return Err(Refusal::integrity(format!(
                    "cannot delete {} row {} because of {count} remaining reference(s)",
                    target.name, key.1
                )));
            }
            let source = self.before.keys().find_map(|source| {
                let table = self.database.table(source.0);
                let row = &self.current(*source)?.row;
                let column = table.references.iter().find(|column| {
                    row.get(&column.column).is_some_and(|datum| {
                        column.of(datum).any(|(table, kind, uuid)| {
                            kind == RefType::Strong && (table, uuid) == *key
                        })
                    })
                })?;
                Some(format!(
                    "Table {} column {} row {}",
                    table.name, column.column, source.1
                ))
            });
            return Err(Refusal::integrity(format!(
                "{} references nonexistent row {} in table {}.",
                source.unwrap_or_else(|| "A row".to_owned()),
                key.1,
                target.name
            )));
        }
        Ok(())
    }

    /// Removes weak references to missing rows; true if there were any.
    fn prune_weak(&mut self, counts: &Counts, missing: Vec<RowKey>) -> Result<bool, Refusal> {
        // By source, because each change of a row copies its set of references.
        let mut sources: BTreeMap<RowKey, HashSet<RowKey>> = BTreeMap::new();
        for target in BTreeSet::from_iter(missing) {
            let all = || (target, (0, Uuid::nil()))..=(target, (usize::MAX, Uuid::max()));
            let committed = self.database.weak.range(all()).map(|(pair, _)| pair);
            let added = counts.weak.range(all()).map(|(pair, _)| pair);
            for (_, source) in committed.chain(added) {
                sources.entry(*source).or_default().insert(target);
            }
        }
        let mut is_changed = false;
        for (source, targets) in &sources {
            is_changed |= self.prune_row(*source, targets)?;
        }
        Ok(is_changed)
    }

    /// Removes a row's weak references to the targets; true if there were any.
    fn prune_row(&mut self, source: RowKey, targets: &HashSet<RowKey>) -> Result<bool, Refusal> {
        let table = self.database.table(source.0);
        let Some(stored) = table.rows.get(&source.1) else {
            return Ok(false);
        };
        let mut pruned_row = None;
        for column in table.references.iter().filter(|column| column.has_weak()) {
            let Some(datum) = stored.row.get(&column.column) else {
                continue;
            };
            let pruned = column.without(datum, targets);
            if pruned.len() == datum.len() {
                continue;
            }
            let kind = table
                .schema
                .column(&column.column)
                .map(|schema| &schema.kind);
            if pruned.is_empty() && kind.is_some_and(|kind| kind.min > 0) {
                return Err(Refusal::constraint(format!(
                    "Deletion of {} weak reference(s) to deleted (or never-existing) rows from column \"{}\" in \"{}\" \
                     row {} caused this column to become empty, but constraints on this column disallow an empty \
                     column.",
                    datum.len().saturating_sub(pruned.len()),
                    column.column,
                    table.name,
                    source.1
                )));
            }
            pruned_row
                .get_or_insert_with(|| (*stored.row).clone())
                .set(column.column.clone(), pruned);
        }
        let Some(mut row) = pruned_row else {
            return Ok(false);
        };
        table.normalize(&mut row);
        self.write(source, Some(row));
        Ok(true)
    }

    /// Restores unchanged rows, so that they keep their `_version`.
    fn drop_unchanged(&mut self) {
        let database = &mut *self.database;
        self.before.retain(|(table, uuid), before| {
            let rows = &mut database.table_mut(*table).rows;
            match (before, rows.get(uuid)) {
                (None, None) => false,
                (Some(before), Some(now)) if before.row == now.row => {
                    rows.set(*uuid, Some(before.clone()));
                    false
                }
                _ => true,
            }
        });
    }

    fn check_max_rows(&self) -> Result<(), Refusal> {
        let mut tables = Vec::from_iter(self.before.keys().map(|(table, _)| *table));
        tables.dedup();
        for table in tables {
            let table = self.database.table(table);
            let rows = u64::try_from(table.rows.len()).unwrap_or(u64::MAX);
            if let Some(max) = table.schema.max_rows
                && rows > max
            {
                return Err(Refusal::constraint(format!(
                    "transaction causes \"{}\" table to contain {rows} rows, greater than the schema-defined limit of \
                     {max} row(s)",
                    table.name
                )));
            }
        }
        Ok(())
    }

    /// Returns whether a row has come, gone, or got other values in an index.
    fn is_moved(&self, key: RowKey) -> bool {
        let table = self.database.table(key.0);
        (self.before.get(&key))
            .is_some_and(|old| !table.are_indexed_alike(old.as_ref(), self.current(key).as_ref()))
    }

    fn check_indexes(&self) -> Result<(), Refusal> {
        let mut taken: HashMap<(usize, usize, IndexKey), Uuid> = HashMap::new();
        for key in self.before.keys() {
            let table = self.database.table(key.0);
            if table.indexes.is_empty() || !self.is_moved(*key) {
                continue;
            }
            let Some(stored) = self.current(*key) else {
                continue;
            };
            for (at, (columns, index)) in
                table.schema.indexes.iter().zip(&table.indexes).enumerate()
            {
                let values = table.index_key(columns, &stored.row);
                // The index is from before this transaction, so its entries for moved rows may be
                // wrong. `taken` has the current values of those rows.
                let holder = index
                    .get(&values)
                    .filter(|holder| !self.is_moved((key.0, **holder)));
                let other = holder
                    .copied()
                    .or_else(|| taken.insert((key.0, at, values), key.1));
                if let Some(other) = other {
                    return Err(self.duplicate(key.0, columns, key.1, other));
                }
            }
        }
        Ok(())
    }

    /// The error for two rows with the same values in an index, in Open vSwitch's words.
    fn duplicate(&self, id: usize, columns: &[Arc<str>], one: Uuid, other: Uuid) -> Refusal {
        let table = self.database.table(id);
        let both = [one, other].map(|uuid| table.rows.get(&uuid));
        let row = |uuid: Uuid| Some(&both.get(usize::from(uuid == other))?.as_ref()?.row);
        let values = |uuid: Uuid| -> Option<Vec<&Datum>> {
            let row = row(uuid)?;
            let columns = table.schema.columns.keys();
            Some(columns.map(|column| table.value(row, column)).collect())
        };
        let (first, second) = match values(one) < values(other) {
            true => (other, one),
            false => (one, other),
        };
        let listed = |row: &Row| {
            let values = columns.iter().map(|column| plain(table.value(row, column)));
            enumerate(&values.collect::<Vec<_>>())
        };
        let history = |uuid: Uuid| {
            match (self.before.get(&(id, uuid)), row(uuid)) {
            (Some(None), _) => "was inserted by this transaction".to_owned(),
            (Some(Some(before)), Some(now)) => {
                let key = |row: &Row| table.index_key(columns, row);
                match key(&before.row) == key(now) {
                    true => "existed in the database before this transaction, which modified some of the row's columns \
                             but not any columns in this index"
                        .to_owned(),
                    false => format!(
                        "had the following index values before the transaction: {}",
                        listed(&before.row)
                    ),
                }
            }
            _ => "existed in the database before this transaction and was not modified by the transaction".to_owned(),
        }
        };
        let names: Vec<String> = columns
            .iter()
            .map(|column| format!("\"{column}\""))
            .collect();
        Refusal::constraint(format!(
            "Transaction causes multiple rows in \"{}\" table to have identical values ({}) for index on column{} {}.  \
             First row, with UUID {first}, {}.  Second row, with UUID {second}, {}.",
            table.name,
            row(one).map(|row| listed(row)).unwrap_or_default(),
            if names.len() > 1 { "s" } else { "" },
            enumerate(&names),
            history(first),
            history(second),
        ))
    }

    /// Updates counts and indexes, once all checks have passed.
    fn apply(mut self, counts: Counts) -> Option<Arc<Delta>> {
        self.is_committed = true;
        let before = std::mem::take(&mut self.before);
        if before.is_empty() {
            return None;
        }
        let database = &mut *self.database;
        for ((table, uuid), change) in counts.strong {
            let strong = &mut database.table_mut(table).strong;
            match changed_count(strong.get(&uuid), change) {
                Some(count) => strong.insert(uuid, count),
                None => strong.remove(&uuid),
            };
        }
        let weak = counts.weak.len();
        for (pair, change) in counts.weak {
            match changed_count(database.weak.get(&pair), change) {
                Some(count) => database.weak.insert(pair, count),
                None => database.weak.remove(&pair),
            };
        }
        fill_nodes(&mut database.weak, weak);
        // All old index entries are removed before any new one is added, because rows may swap
        // values.
        let rows = Vec::from_iter(before.into_iter().map(|(key, old)| {
            let table = database.table_mut(key.0);
            let new = table.rows.pack(key.1, old.as_ref());
            RowDelta::new(key, table.layout.clone(), old, new)
        }));
        for of_table in rows.chunk_by(|one, other| one.table == other.table) {
            if let Some(first) = of_table.first() {
                let added = of_table.iter().filter(|it| it.old.is_none()).count();
                database.table_mut(first.table).rows.fill_nodes(added);
            }
        }
        let is_moved = |it: &&RowDelta| {
            !it.layout
                .are_indexed_alike(it.old.as_ref(), it.new.as_ref())
        };
        let moved = Vec::from_iter(rows.iter().filter(is_moved));
        for row in &moved {
            let Some(old) = &row.old else { continue };
            let indexes = &mut database.table_mut(row.table).indexes;
            for (columns, index) in row.layout.schema.indexes.iter().zip(indexes) {
                let values = row.layout.index_key(columns, &old.row);
                if index.get(&values) == Some(&row.uuid) {
                    index.remove(&values);
                }
            }
        }
        for row in moved {
            let Some(new) = &row.new else { continue };
            let indexes = &mut database.table_mut(row.table).indexes;
            for (columns, index) in row.layout.schema.indexes.iter().zip(indexes) {
                index.insert(row.layout.index_key(columns, &new.row), row.uuid);
            }
        }
        let derived = database
            .fingerprint
            .map(|it| it.after(database.last_id, &rows));
        let delta = Arc::new(Delta {
            id: derived.unwrap_or(self.id),
            rows,
            comments: std::mem::take(&mut self.comments),
        });
        database.history.push(database.last_id, &delta);
        database.last_id = delta.id;
        Some(delta)
    }
}

/// Adds `change` to a count of references. `None` stands for zero.
fn changed_count(before: Option<&u32>, change: i64) -> Option<u32> {
    let count = before.map_or(0, |it| i64::from(*it)).saturating_add(change);
    u32::try_from(count).ok().filter(|it| *it > 0)
}

/// A value as Open vSwitch's messages print it: a string that is a plain word has no quotes.
fn plain(datum: &Datum) -> String {
    let word = |text: &&str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
    };
    let text = datum.as_atom().and_then(Atom::as_str).filter(word);
    text.map_or_else(|| datum.to_string(), str::to_owned)
}

/// `a`, `a and b`, `a, b and c`
fn enumerate(words: &[String]) -> String {
    match words {
        [] => String::new(),
        [word] => word.clone(),
        [words @ .., last] => format!("{} and {last}", words.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Database;
    use crate::database::transaction::WRITES;
    use crate::fixture::schema;
    use crate::operation::{Condition, Mutation, Mutator, Operation};

    #[test]
    fn a_row_that_references_many_deleted_rows_is_written_once() {
        let mut database = Database::new(schema());
        let (zoo, friend) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let leaving: Vec<Uuid> = (10..110).map(Uuid::from_u128).collect();
        let insert = |table: &str, uuid, row| Operation::Insert {
            table: table.into(),
            uuid: Some(uuid),
            row,
        };
        let mut operations: Vec<Operation> = leaving
            .iter()
            .map(|uuid| insert("Animal", *uuid, Row::new()))
            .collect();
        let friends: Datum = leaving.iter().copied().collect();
        operations.push(insert(
            "Animal",
            friend,
            Row::new().with("friends", friends.clone()),
        ));
        let animals: Datum = leaving.iter().copied().chain([friend]).collect();
        operations.push(insert("Zoo", zoo, Row::new().with("animals", animals)));
        database.transact(&operations).expect("valid");

        let before = WRITES.get();
        let leave = Operation::Mutate {
            table: "Zoo".into(),
            conditions: vec![Condition::uuid(zoo)],
            mutations: vec![Mutation::new("animals", Mutator::Delete, friends)],
        };
        database.transact(&[leave]).expect("valid");
        assert_eq!(database.row("Animal", friend).map(|row| row.len()), Some(0));
        // The zoo, the animals that leave, and their friend.
        assert_eq!(WRITES.get() - before, 1 + leaving.len() + 1);
        assert_eq!(database.audit(), [""; 0]);
    }
}
