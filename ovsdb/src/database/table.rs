//! A table's rows, its declared indexes and its columns' defaults and references.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Deref;
use std::sync::Arc;

use uuid::Uuid;

use crate::database::RowKey;
use crate::database::rows::{Rows, StoredRow};
use crate::operation::{Condition, Function};
use crate::row::Row;
use crate::schema::{BaseType, Misfit, RefType, TableSchema};
use crate::value::{Atom, Datum};

/// A table.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) layout: Arc<Layout>,
    pub(crate) rows: Rows,
    /// Number of strong references to a row, except from itself. A row without any is not in the
    /// map.
    pub(crate) strong: HashMap<Uuid, u32>,
    /// For each index of the schema, in order: the row with these values.
    pub(crate) indexes: Vec<HashMap<IndexKey, Uuid>>,
}

/// A row's values in the columns of an index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum IndexKey {
    /// Most indexes have one column, and their keys need no allocation.
    One(Datum),
    Many(Box<[Datum]>),
}

/// The parts of a table that never change. Changed rows share them, and so can be written without
/// the database.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) name: Arc<str>,
    pub(crate) schema: TableSchema,
    /// The columns that hold references.
    pub(crate) references: Vec<ReferenceColumn>,
    pub(crate) defaults: Defaults,
    /// The columns whose default violates their constraints, each with the violation.
    required: Vec<(Arc<str>, Misfit)>,
    /// The defaults that a stored row must hold, for example those of mandatory references.
    stored_defaults: Vec<(Arc<str>, Datum)>,
}

impl Deref for Table {
    type Target = Layout;

    fn deref(&self) -> &Layout {
        &self.layout
    }
}

/// The columns of a table and their defaults. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Defaults(Arc<BTreeMap<Arc<str>, Datum>>);

/// A column with references as keys, values or both.
#[derive(Clone, Debug)]
pub(crate) struct ReferenceColumn {
    pub(crate) column: Arc<str>,
    /// The number of the table that the keys reference, and how. `None` if they are no references.
    pub(crate) key: Option<(usize, RefType)>,
    pub(crate) value: Option<(usize, RefType)>,
}

impl Table {
    pub(crate) fn new(
        name: Arc<str>,
        schema: &TableSchema,
        ids: &BTreeMap<Arc<str>, usize>,
    ) -> Table {
        let target = |base: &BaseType| Some((*ids.get(base.ref_table.as_ref()?)?, base.ref_type));
        let references = schema
            .columns
            .iter()
            .map(|(column, schema)| ReferenceColumn {
                column: column.clone(),
                key: target(&schema.kind.key),
                value: schema.kind.value.as_ref().and_then(target),
            });
        let kinds = schema.columns.iter().map(|(name, it)| (name, &it.kind));
        let required = kinds.clone().filter_map(|(name, kind)| {
            Some((name.clone(), kind.check(&kind.default_datum()).err()?))
        });
        let stored = kinds.filter(|(_, kind)| !kind.is_default(&kind.default_datum()));
        let layout = Layout {
            name,
            required: required.collect(),
            stored_defaults: stored
                .map(|(name, kind)| (name.clone(), kind.default_datum()))
                .collect(),
            references: references
                .filter(|column| column.key.is_some() || column.value.is_some())
                .collect(),
            defaults: Defaults::new(schema),
            schema: schema.clone(),
        };
        Table {
            layout: Arc::new(layout),
            rows: Rows::default(),
            strong: HashMap::new(),
            indexes: schema.indexes.iter().map(|_| HashMap::new()).collect(),
        }
    }

    /// Looks the conditions up in an index. Returns `None` if they do not fix all columns of any,
    /// `Some(None)` if no row had these values at the last commit.
    pub(crate) fn find_by_index(&self, conditions: &[Condition]) -> Option<Option<Uuid>> {
        let fixed = |column: &Arc<str>| {
            let equal = conditions
                .iter()
                .find(|c| c.function == Function::Equal && c.column == *column)?;
            Some(equal.value.clone())
        };
        self.schema
            .indexes
            .iter()
            .zip(&self.indexes)
            .find_map(|(columns, index)| {
                let key = columns.iter().map(fixed).collect::<Option<IndexKey>>()?;
                Some(index.get(&key).copied())
            })
    }
}

impl Layout {
    /// The value a row has in a column of this table; the empty set if there is no such column.
    pub(crate) fn value<'a>(&'a self, row: &'a Row, column: &str) -> &'a Datum {
        self.defaults.value(row, column)
    }

    /// Brings a row into its stored form, without the columns for which
    /// [`ColumnType::is_default`](crate::schema::ColumnType::is_default) returns true.
    pub(crate) fn normalize(&self, row: &mut Row) {
        row.remove_defaults(&self.schema);
        row.share_names(|name| Some(self.schema.columns.get_key_value(name)?.0));
    }

    /// Adds the defaults that a stored row must hold to a new row, for example those of mandatory
    /// references.
    pub(crate) fn complete(&self, row: &mut Row) {
        for (column, default) in &self.stored_defaults {
            if row.get(column).is_none() {
                row.set(column.clone(), default.clone());
            }
        }
    }

    /// Returns the first column that a row leaves out although its default violates its
    /// constraints.
    pub(crate) fn missing(&self, row: &Row) -> Option<&(Arc<str>, Misfit)> {
        let mut required = self.required.iter();
        required.find(|(column, _)| row.get(column).is_none())
    }

    /// Returns whether both rows exist, and have the same values in the columns of all indexes.
    pub(crate) fn are_indexed_alike(
        &self,
        one: Option<&StoredRow>,
        other: Option<&StoredRow>,
    ) -> bool {
        let Some((one, other)) = one.zip(other) else {
            return false;
        };
        let mut columns = self.schema.indexes.iter().flatten();
        columns.all(|it| self.value(&one.row, it) == self.value(&other.row, it))
    }

    /// A row's values in the columns of an index.
    pub(crate) fn index_key(&self, index: &[Arc<str>], row: &Row) -> IndexKey {
        index
            .iter()
            .map(|column| self.value(row, column).clone())
            .collect()
    }
}

impl FromIterator<Datum> for IndexKey {
    fn from_iter<I: IntoIterator<Item = Datum>>(values: I) -> IndexKey {
        let mut values = values.into_iter().fuse();
        match [values.next(), values.next()] {
            [Some(only), None] => IndexKey::One(only),
            first => IndexKey::Many(first.into_iter().flatten().chain(values).collect()),
        }
    }
}

impl Defaults {
    fn new(schema: &TableSchema) -> Defaults {
        let columns = schema.columns.iter();
        let defaults = columns.map(|(name, column)| (name.clone(), column.kind.default_datum()));
        Defaults(Arc::new(defaults.collect()))
    }

    /// The value a row has in a column; the empty set if there is no such column.
    pub(crate) fn value<'a>(&'a self, row: &'a Row, column: &str) -> &'a Datum {
        static EMPTY: Datum = Datum::Set(crate::value::Set::new());
        row.get(column)
            .or_else(|| self.0.get(column))
            .unwrap_or(&EMPTY)
    }

    /// The columns in order of name, each with its default.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Datum)> {
        self.0.iter()
    }
}

impl ReferenceColumn {
    /// The references that this column's value holds.
    pub(crate) fn of<'a>(
        &'a self,
        datum: &'a Datum,
    ) -> impl Iterator<Item = (usize, RefType, Uuid)> + 'a {
        let (set, map) = match datum {
            Datum::Set(set) => (set.as_slice(), &[][..]),
            Datum::Map(map) => (&[][..], map.as_slice()),
        };
        let keys = set.iter().chain(map.iter().map(|(key, _)| key));
        let values = map.iter().map(|(_, value)| value);
        let named = |target: Option<(usize, RefType)>| {
            move |atom: &Atom| target.and_then(|(table, kind)| Some((table, kind, atom.as_uuid()?)))
        };
        keys.filter_map(named(self.key))
            .chain(values.filter_map(named(self.value)))
    }

    /// True if some references of this column are weak.
    pub(crate) fn has_weak(&self) -> bool {
        [self.key, self.value]
            .iter()
            .flatten()
            .any(|(_, kind)| *kind == RefType::Weak)
    }

    /// The value without its weak references to these rows.
    pub(crate) fn without(&self, datum: &Datum, targets: &HashSet<RowKey>) -> Datum {
        let names = |reference: Option<(usize, RefType)>, atom: &Atom| {
            let (Some((table, RefType::Weak)), Some(uuid)) = (reference, atom.as_uuid()) else {
                return false;
            };
            targets.contains(&(table, uuid))
        };
        match datum {
            Datum::Set(set) => Datum::Set(set.without(|atom| names(self.key, atom))),
            Datum::Map(map) => Datum::Map(
                map.without(|key, value| names(self.key, key) || names(self.value, value)),
            ),
        }
    }
}
