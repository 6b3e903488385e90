//! Columns: conversion between Rust types and the database, and constraints.
//!
//! The Rust type of a column defines its shape ([`Value`]): `String`, `i64`, `bool` and `Uuid` are
//! scalars, `Option<T>` is a set of at most one element, `Vec<T>` and `BTreeSet<T>` are sets, and
//! `BTreeMap<K, V>` is a map. [`rule`]s add constraints that a type cannot express: references,
//! ranges and enumerations.
//!
//! Invariants: a datum of the wrong shape is an error that names table, row, column and the datum.
//! A `Vec` that was read from a row is sorted.

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;
use uuid::Uuid;
use weft_ovsdb::{Atom, AtomType, BaseType, ColumnSchema, ColumnType, Datum, Row};

/// The error for a column that holds a datum of the wrong shape.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{table} {row}: column {column} holds {found}, which is not {expected}")]
pub struct ColumnError {
    /// Table of the row.
    pub table: &'static str,
    /// UUID of the row.
    pub row: Uuid,
    /// Name of the column.
    pub column: &'static str,
    /// The datum in the column, as text.
    pub found: String,
    /// Description of a valid datum.
    pub expected: String,
}

/// A Rust type for the atoms of a column.
pub trait AtomValue: Sized + Ord {
    /// The corresponding type of the database.
    const TYPE: AtomType;
    /// Returns the value of an atom, or `None` if the atom has another type.
    fn from_atom(atom: &Atom) -> Option<Self>;
    /// Returns an atom with this value.
    fn to_atom(&self) -> Atom;
}

impl AtomValue for String {
    const TYPE: AtomType = AtomType::String;
    fn from_atom(atom: &Atom) -> Option<Self> {
        match atom {
            Atom::String(text) => Some(text.to_string()),
            _ => None,
        }
    }
    fn to_atom(&self) -> Atom {
        Atom::String(crate::words::text(self))
    }
}

impl AtomValue for i64 {
    const TYPE: AtomType = AtomType::Integer;
    fn from_atom(atom: &Atom) -> Option<Self> {
        match atom {
            Atom::Integer(number) => Some(*number),
            _ => None,
        }
    }
    fn to_atom(&self) -> Atom {
        Atom::Integer(*self)
    }
}

impl AtomValue for bool {
    const TYPE: AtomType = AtomType::Boolean;
    fn from_atom(atom: &Atom) -> Option<Self> {
        match atom {
            Atom::Boolean(truth) => Some(*truth),
            _ => None,
        }
    }
    fn to_atom(&self) -> Atom {
        Atom::Boolean(*self)
    }
}

impl AtomValue for Uuid {
    const TYPE: AtomType = AtomType::Uuid;
    fn from_atom(atom: &Atom) -> Option<Self> {
        match atom {
            Atom::Uuid(uuid) => Some(*uuid),
            _ => None,
        }
    }
    fn to_atom(&self) -> Atom {
        Atom::Uuid(*self)
    }
}

/// A Rust type for a column.
pub trait Value: Sized + Clone + PartialEq {
    /// Shape of the column, which determines how a change is written.
    const SHAPE: Shape;
    /// Returns the column type, without the constraints of any [`rule`].
    fn column_type() -> ColumnType;
    /// Returns the value of a datum, or `None` if the datum has another shape.
    fn from_datum(datum: &Datum) -> Option<Self>;
    /// Returns a datum with this value.
    fn to_datum(&self) -> Datum;
}

/// Shape of a column. It determines how a change is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// The column is replaced as a whole.
    Scalar,
    /// Only added and removed elements are written.
    Set,
    /// Only added, removed and changed keys are written.
    Map,
}

impl<A: AtomValue + Clone> Value for A {
    const SHAPE: Shape = Shape::Scalar;
    fn column_type() -> ColumnType {
        ColumnType::scalar(base::<A>())
    }
    fn from_datum(datum: &Datum) -> Option<Self> {
        let mut atoms = atoms(datum)?;
        let first = atoms.next()?;
        atoms.next().is_none().then(|| A::from_atom(first))?
    }
    fn to_datum(&self) -> Datum {
        Datum::scalar(self.to_atom())
    }
}

impl<A: AtomValue + Clone> Value for Option<A> {
    const SHAPE: Shape = Shape::Scalar;
    fn column_type() -> ColumnType {
        ColumnType::optional(base::<A>())
    }
    fn from_datum(datum: &Datum) -> Option<Self> {
        let mut atoms = atoms(datum)?;
        let Some(first) = atoms.next() else {
            return Some(None);
        };
        atoms
            .next()
            .is_none()
            .then(|| A::from_atom(first).map(Some))?
    }
    fn to_datum(&self) -> Datum {
        Datum::Set(self.iter().map(AtomValue::to_atom).collect())
    }
}

impl<A: AtomValue + Clone> Value for Vec<A> {
    const SHAPE: Shape = Shape::Set;
    fn column_type() -> ColumnType {
        ColumnType::set(base::<A>())
    }
    fn from_datum(datum: &Datum) -> Option<Self> {
        atoms(datum)?.map(A::from_atom).collect()
    }
    fn to_datum(&self) -> Datum {
        Datum::Set(self.iter().map(AtomValue::to_atom).collect())
    }
}

impl<A: AtomValue + Clone> Value for BTreeSet<A> {
    const SHAPE: Shape = Shape::Set;
    fn column_type() -> ColumnType {
        ColumnType::set(base::<A>())
    }
    fn from_datum(datum: &Datum) -> Option<Self> {
        atoms(datum)?.map(A::from_atom).collect()
    }
    fn to_datum(&self) -> Datum {
        Datum::Set(self.iter().map(AtomValue::to_atom).collect())
    }
}

impl<K: AtomValue + Clone, V: AtomValue + Clone> Value for BTreeMap<K, V> {
    const SHAPE: Shape = Shape::Map;
    fn column_type() -> ColumnType {
        ColumnType::map(base::<K>(), base::<V>())
    }
    fn from_datum(datum: &Datum) -> Option<Self> {
        match datum {
            Datum::Map(pairs) => pairs
                .iter()
                .map(|(key, value)| Some((K::from_atom(key)?, V::from_atom(value)?)))
                .collect(),
            // Some messages write an empty map as an empty set.
            Datum::Set(atoms) if atoms.is_empty() => Some(Self::new()),
            Datum::Set(_) => None,
        }
    }
    fn to_datum(&self) -> Datum {
        Datum::Map(
            self.iter()
                .map(|(key, value)| (key.to_atom(), value.to_atom()))
                .collect(),
        )
    }
}

fn atoms(datum: &Datum) -> Option<impl Iterator<Item = &Atom>> {
    match datum {
        Datum::Set(atoms) => Some(atoms.iter()),
        Datum::Map(_) => None,
    }
}

fn base<A: AtomValue>() -> BaseType {
    BaseType::new(A::TYPE)
}

/// Reads a column of a row. Returns `None` if it is absent, or has the default of its type.
pub(crate) fn read<V: Value + Default>(
    table: &'static str,
    row_uuid: Uuid,
    column: &'static str,
    row: &Row,
) -> Result<Option<V>, ColumnError> {
    let Some(datum) = row.get(column) else {
        return Ok(None);
    };
    let value = V::from_datum(datum).ok_or_else(|| ColumnError {
        table,
        row: row_uuid,
        column,
        found: datum.to_string(),
        expected: describe(&V::column_type()),
    })?;
    Ok(Some(value).filter(|it| *it != V::default()))
}

/// Writes a column of a row, unless it holds the default of its type. Rows leave defaults out.
pub(crate) fn write<V: Value>(row: &mut Row, column: &'static str, value: &V) {
    let datum = value.to_datum();
    if !V::column_type().is_default(&datum) {
        row.set(column, datum);
    }
}

/// Returns the schema of a column of this type, without the constraints of any [`rule`].
pub(crate) fn schema<V: Value>() -> ColumnSchema {
    ColumnSchema::new(V::column_type())
}

fn describe(kind: &ColumnType) -> String {
    let key = kind.key.atom;
    match (&kind.value, kind.min, kind.max) {
        (Some(value), ..) => format!("a map of {key} to {}", value.atom),
        (None, 1, Some(1)) => format!("one {key}"),
        (None, 0, Some(1)) => format!("at most one {key}"),
        _ => format!("a set of {key}"),
    }
}

/// Constraints that the Rust type of a column cannot express.
pub mod rule {
    use std::sync::Arc;

    use weft_ovsdb::{BaseType, ColumnSchema, RefType};

    /// A function that adds a constraint to the schema of a column.
    pub type Rule = Box<dyn Fn(&mut ColumnSchema)>;

    /// The column refers to rows of `table`. These rows exist as long as something refers to them.
    pub fn strong(table: &'static str) -> Rule {
        Box::new(move |column| refer(&mut column.kind.key, table, RefType::Strong))
    }

    /// The column refers to rows of `table`. The reference is removed when its row is deleted.
    pub fn weak(table: &'static str) -> Rule {
        Box::new(move |column| refer(&mut column.kind.key, table, RefType::Weak))
    }

    /// Like [`strong`], for the values of a map.
    pub fn value_strong(table: &'static str) -> Rule {
        Box::new(move |column| {
            if let Some(value) = &mut column.kind.value {
                refer(value, table, RefType::Strong);
            }
        })
    }

    /// The strings, or the keys of a map, must be among these.
    pub fn one_of(strings: &'static [&'static str]) -> Rule {
        Box::new(move |column| {
            column.kind.key.allowed = Some(strings.iter().copied().collect());
        })
    }

    /// The integers, or the keys of a map, must be from `min` to `max`.
    pub fn range(min: i64, max: i64) -> Rule {
        Box::new(move |column| limit(&mut column.kind.key, min, Some(max)))
    }

    /// The integers must be at least `min`.
    pub fn at_least(min: i64) -> Rule {
        Box::new(move |column| limit(&mut column.kind.key, min, None))
    }

    /// The values of a map must be from `min` to `max`.
    pub fn value_range(min: i64, max: i64) -> Rule {
        Box::new(move |column| {
            if let Some(value) = &mut column.kind.value {
                limit(value, min, Some(max));
            }
        })
    }

    /// The strings must not have more than this many characters.
    pub fn max_length(characters: u64) -> Rule {
        Box::new(move |column| column.kind.key.length_range.1 = Some(characters))
    }

    /// The set must have at least one element.
    pub fn non_empty() -> Rule {
        Box::new(|column| column.kind.min = 1)
    }

    /// The column is not written to disk.
    pub fn ephemeral() -> Rule {
        Box::new(|column| column.ephemeral = true)
    }

    fn refer(base: &mut BaseType, table: &'static str, kind: RefType) {
        base.ref_table = Some(Arc::from(table));
        base.ref_type = kind;
    }

    fn limit(base: &mut BaseType, min: i64, max: Option<i64>) {
        base.integer_range = (Some(min), max);
    }
}
