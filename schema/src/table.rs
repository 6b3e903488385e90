//! The trait for tables, and the macro that defines one.
//!
//! ```text
//! table! {
//!     /// Documentation of a row.
//!     "OVN_Northbound", "Logical_Switch" as LogicalSwitch: root();
//!
//!     /// Documentation of a column.
//!     name: String;
//!     /// A column whose name is a Rust keyword, with a constraint that its type cannot express.
//!     kind = "type": String, one_of(&["a", "b"]);
//! }
//! ```
//!
//! This defines the struct (with the `uuid` of the row as first field), its [`Table`]
//! implementation and its schema. [`property`] has functions for properties of the table, and
//! [`crate::column::rule`] for constraints of columns.

use std::{any::Any, fmt::Debug};

use uuid::Uuid;
use weft_ovsdb::{Condition, Datum, Map, Mutation, Mutator, Operation, Row, Set, TableSchema};

use crate::column::{ColumnError, Shape, Value};
use crate::words;

/// A typed table.
pub trait Table: Clone + Debug + Default + PartialEq + Sized {
    /// Name of the database.
    const DATABASE: &'static str;
    /// Name of the table.
    const NAME: &'static str;
    /// Names of the columns, in the order of definition.
    const COLUMNS: &'static [&'static str];

    /// Returns the UUID of this row.
    fn uuid(&self) -> Uuid;

    /// Converts a row of the database. A missing column has the default of its type.
    ///
    /// # Errors
    /// If a column holds a datum that its type does not allow.
    fn from_row(uuid: Uuid, row: &Row) -> Result<Self, ColumnError>;

    /// Returns the row as the database stores it. Columns with their default are left out.
    fn to_row(&self) -> Row;

    /// Returns the schema of the table, with the columns that weft knows.
    fn schema() -> TableSchema;

    /// Returns the columns that differ from `old`, in the order of definition.
    fn changes_from(&self, old: &Self) -> Vec<ColumnChange>;

    /// Returns the operation that inserts this row. Columns with their default are left out.
    fn insert(&self) -> Operation {
        Operation::Insert {
            table: words::text(Self::NAME),
            uuid: Some(self.uuid()),
            row: set_columns(self),
        }
    }

    /// Returns the operations that change `old` into this row, or none if both are equal.
    ///
    /// They write only the changed columns, and in sets and maps only the changed elements. So they
    /// keep elements that other clients have added.
    fn update_from(&self, old: &Self) -> Vec<Operation> {
        let conditions = || vec![Condition::uuid(self.uuid())];
        let mut row = Row::default();
        let mut mutations = Vec::new();
        for change in self.changes_from(old) {
            match change.shape {
                Shape::Scalar => row.set(words::text(change.column), change.new),
                Shape::Set => mutations.extend(set_mutations(&change)),
                Shape::Map => mutations.extend(map_mutations(&change)),
            }
        }
        let mut operations = Vec::new();
        if !row.is_empty() {
            operations.push(Operation::Update {
                table: words::text(Self::NAME),
                conditions: conditions(),
                row,
            });
        }
        if !mutations.is_empty() {
            operations.push(Operation::Mutate {
                table: words::text(Self::NAME),
                conditions: conditions(),
                mutations,
            });
        }
        operations
    }

    /// Returns the operation that deletes a row. Only root tables need it: the database deletes a
    /// row of any other table as soon as no row refers to it.
    fn delete(uuid: Uuid) -> Operation {
        Operation::Delete {
            table: words::text(Self::NAME),
            conditions: vec![Condition::uuid(uuid)],
        }
    }
}

/// Access to the columns of a row by name.
pub trait Fields {
    /// Returns whether a column holds something else than its default. `false` for an unknown
    /// column.
    fn is_set(&self, column: &str) -> bool;

    /// Returns the value of a column. `None` for an unknown column.
    fn value(&self, column: &str) -> Option<&dyn Any>;

    /// Returns the value of a column if it has the type `V`.
    fn field<V: 'static>(&self, column: &str) -> Option<&V>
    where
        Self: Sized,
    {
        self.value(column)?.downcast_ref()
    }
}

/// Like [`Fields`], which users may implement, but in the form of a database.
pub(crate) trait Datums {
    /// Returns the value of a column. `None` for an unknown column.
    fn datum(&self, column: &str) -> Option<Datum>;
}

/// A column that differs between two versions of a row.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnChange {
    /// Name of the column.
    pub column: &'static str,
    /// Shape of the column, which determines how the change is written.
    pub shape: Shape,
    /// Previous datum.
    pub old: Datum,
    /// New datum.
    pub new: Datum,
}

impl ColumnChange {
    /// Returns the change of a column, or `None` if both values are equal.
    pub fn between<V: Value>(column: &'static str, old: &V, new: &V) -> Option<Self> {
        if old == new {
            return None;
        }
        // Compare again as data, because two lists with a different order are the same set.
        let (old, new) = (old.to_datum(), new.to_datum());
        (old != new).then_some(Self {
            column,
            shape: V::SHAPE,
            old,
            new,
        })
    }
}

/// Returns the columns of a row that do not have their default.
pub(crate) fn set_columns<T: Table>(row: &T) -> Row {
    let changes = row.changes_from(&T::default()).into_iter();
    changes.map(|it| (words::text(it.column), it.new)).collect()
}

/// Insert first: otherwise a set that must not be empty could be empty between the two mutations.
fn set_mutations(change: &ColumnChange) -> Vec<Mutation> {
    let (Datum::Set(old), Datum::Set(new)) = (&change.old, &change.new) else {
        return Vec::new();
    };
    [
        (Mutator::Insert, new.difference(old)),
        (Mutator::Delete, old.difference(new)),
    ]
    .into_iter()
    .filter(|(_, atoms)| !atoms.is_empty())
    .map(|(mutator, atoms)| Mutation::new(change.column, mutator, atoms))
    .collect()
}

/// Delete first: inserting into a map does not overwrite a key (RFC 7047 §5.1).
fn map_mutations(change: &ColumnChange) -> Vec<Mutation> {
    let (Datum::Map(old), Datum::Map(new)) = (&change.old, &change.new) else {
        return Vec::new();
    };
    let went: Set = old
        .iter()
        .filter(|(key, value)| new.get(key) != Some(*value))
        .map(|(key, _)| key.clone())
        .collect();
    let came: Map = new
        .iter()
        .filter(|(key, value)| old.get(key) != Some(*value))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    let mut mutations = Vec::new();
    if !went.is_empty() {
        mutations.push(Mutation::new(change.column, Mutator::Delete, went));
    }
    if !came.is_empty() {
        mutations.push(Mutation::new(change.column, Mutator::Insert, came));
    }
    mutations
}

/// Properties of a table, for the first line of a [`table!`](crate::table) block.
pub mod property {
    use std::sync::Arc;

    use weft_ovsdb::TableSchema;

    /// A function that sets a property in the schema of a table.
    pub type Property = Box<dyn Fn(&mut TableSchema)>;

    /// Rows exist even if no other row refers to them.
    pub fn root() -> Property {
        Box::new(|table| table.is_root = true)
    }

    /// The table has at most this many rows.
    pub fn max_rows(count: u64) -> Property {
        Box::new(move |table| table.max_rows = Some(count))
    }

    /// No two rows are equal in all of these columns.
    pub fn index(columns: &'static [&'static str]) -> Property {
        Box::new(move |table| {
            table
                .indexes
                .push(columns.iter().map(|column| Arc::from(*column)).collect());
        })
    }
}

/// Defines a table; see the [module](self).
macro_rules! table {
    (
        $(#[$table_meta:meta])*
        $database:literal, $table:literal as $name:ident $(: $($property:expr),+)?;
        $(
            $(#[$column_meta:meta])*
            $field:ident $(= $column:literal)? : $type:ty $(, $rule:expr)*;
        )*
    ) => {
        $(#[$table_meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            /// UUID of the row.
            pub uuid: ::uuid::Uuid,
            $( $(#[$column_meta])* pub $field: $type, )*
        }

        $crate::table::impl_table! {
            $database, $table as $name $(: $($property),+)?;
            $( $field $(= $column)? : $type $(, $rule)*; )*
        }
    };
}

/// Implements [`Table`], [`Fields`] and [`Datums`] for a struct that has each column as a field, or
/// dereferences to one that has it.
macro_rules! impl_table {
    (
        $database:literal, $table:literal as $name:ident $(: $($property:expr),+)?;
        $( $field:ident $(= $column:literal)? : $type:ty $(, $rule:expr)*; )*
    ) => {
        impl $crate::table::Table for $name {
            const DATABASE: &'static str = $database;
            const NAME: &'static str = $table;
            const COLUMNS: &'static [&'static str] =
                &[$( $crate::table::column_name!($field $(= $column)?) ),*];

            fn uuid(&self) -> ::uuid::Uuid {
                self.uuid
            }

            fn from_row(
                uuid: ::uuid::Uuid,
                row: &::weft_ovsdb::Row,
            ) -> Result<Self, $crate::column::ColumnError> {
                let mut typed = Self { uuid, ..Self::default() };
                $(
                    let column = $crate::table::column_name!($field $(= $column)?);
                    if let Some(value) = $crate::column::read($table, uuid, column, row)? {
                        typed.$field = value;
                    }
                )*
                Ok(typed)
            }

            fn to_row(&self) -> ::weft_ovsdb::Row {
                let mut row = ::weft_ovsdb::Row::default();
                $( $crate::column::write(
                    &mut row,
                    $crate::table::column_name!($field $(= $column)?),
                    &self.$field,
                ); )*
                row
            }

            #[allow(unused_imports, unused_mut)]
            fn schema() -> ::weft_ovsdb::TableSchema {
                use $crate::{column::rule::*, table::property::*};
                let mut table = ::weft_ovsdb::TableSchema::default();
                $( $( $property(&mut table); )+ )?
                $(
                    let mut column = $crate::column::schema::<$type>();
                    $( $rule(&mut column); )*
                    table.columns.insert(
                        ::std::sync::Arc::from($crate::table::column_name!($field $(= $column)?)),
                        column,
                    );
                )*
                table
            }

            fn changes_from(&self, old: &Self) -> Vec<$crate::table::ColumnChange> {
                [$( $crate::table::ColumnChange::between(
                    $crate::table::column_name!($field $(= $column)?),
                    &old.$field,
                    &self.$field,
                ) ),*]
                .into_iter()
                .flatten()
                .collect()
            }
        }

        impl $crate::table::Datums for $name {
            fn datum(&self, column: &str) -> Option<::weft_ovsdb::Datum> {
                $( if column == $crate::table::column_name!($field $(= $column)?) {
                    return Some($crate::column::Value::to_datum(&self.$field));
                } )*
                None
            }
        }

        impl $crate::table::Fields for $name {
            fn is_set(&self, column: &str) -> bool {
                $( if column == $crate::table::column_name!($field $(= $column)?) {
                    return self.$field != <$type>::default();
                } )*
                false
            }

            fn value(&self, column: &str) -> Option<&dyn ::std::any::Any> {
                $( if column == $crate::table::column_name!($field $(= $column)?) {
                    return Some(&self.$field);
                } )*
                None
            }
        }
    };
}

macro_rules! column_name {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident = $column:literal) => {
        $column
    };
}

pub(crate) use {column_name, impl_table, table};
