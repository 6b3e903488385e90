//! Rows as weft holds them, for the tables that have a row for each pod, Service or policy.
//!
//! A *held* row shares its texts with other rows, and takes a fraction of the memory of the public
//! type, which is a view of it. One [`held_table!`] lists the columns of both. A database in this
//! process stores the same value (`internal/packing.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::text::{Text, TextMap, TextSet};
use crate::words;

/// Converts between the type in which weft holds a row and its public type, which may be the same.
pub trait Convert<T> {
    /// Returns the same row as a `T`.
    fn convert(self: Arc<Self>) -> Arc<T>;
}

impl<T> Convert<T> for T {
    fn convert(self: Arc<T>) -> Arc<T> {
        self
    }
}

/// The type of a column in a public row.
pub trait Viewed {
    /// Its type in a held row.
    type Held;

    /// Returns the value for a held row.
    fn hold(&self) -> Self::Held;

    /// Reverts [`Viewed::hold`].
    fn view(held: &Self::Held) -> Self;
}

impl Viewed for String {
    type Held = Text;

    fn hold(&self) -> Text {
        Text::word(self)
    }

    fn view(held: &Text) -> String {
        held.as_str().to_owned()
    }
}

impl Viewed for BTreeSet<String> {
    type Held = TextSet;

    fn hold(&self) -> TextSet {
        self.iter().map(String::as_str).collect()
    }

    fn view(held: &TextSet) -> Self {
        held.iter().map(str::to_owned).collect()
    }
}

impl Viewed for BTreeMap<String, String> {
    type Held = TextMap;

    fn hold(&self) -> TextMap {
        self.iter()
            .map(|(key, it)| (key, words::text(it)))
            .collect()
    }

    fn view(held: &TextMap) -> Self {
        held.iter()
            .map(|(key, it)| (key.into(), it.into()))
            .collect()
    }
}

impl<T: Viewed> Viewed for Option<T> {
    type Held = Option<T::Held>;

    fn hold(&self) -> Self::Held {
        self.as_ref().map(T::hold)
    }

    fn view(held: &Self::Held) -> Self {
        held.as_ref().map(T::view)
    }
}

macro_rules! without_text {
    ($($type:ty),*) => {$(
        impl Viewed for $type {
            type Held = $type;

            fn hold(&self) -> $type {
                Clone::clone(self)
            }

            fn view(held: &$type) -> $type {
                held.hold()
            }
        }
    )*};
}

without_text!(bool, i64, Uuid, Vec<Uuid>);

/// Like [`table!`](crate::table::table), with the name of the held type after that of the public.
/// With `@own_struct` before the table, the caller defines the struct of the held type.
macro_rules! held_table {
    (
        $(#[$table_meta:meta])*
        $database:literal, $table:literal as $name:ident, $held:ident $(: $($property:expr),+)?;
        $(
            $(#[$column_meta:meta])*
            $field:ident $(= $column:literal)? : $type:ty $(, $rule:expr)*;
        )*
    ) => {
        #[doc = concat!("A row of [`", stringify!($name), "`], as weft holds it.")]
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $held {
            /// UUID of the row.
            pub uuid: ::uuid::Uuid,
            $( $(#[$column_meta])* pub $field: <$type as $crate::held::Viewed>::Held, )*
        }

        $crate::held::held_table! {
            @own_struct
            $(#[$table_meta])*
            $database, $table as $name, $held $(: $($property),+)?;
            $( $(#[$column_meta])* $field $(= $column)? : $type $(, $rule)*; )*
        }
    };
    (
        @own_struct
        $(#[$table_meta:meta])*
        $database:literal, $table:literal as $name:ident, $held:ident $(: $($property:expr),+)?;
        $(
            $(#[$column_meta:meta])*
            $field:ident $(= $column:literal)? : $type:ty $(, $rule:expr)*;
        )*
    ) => {
        $crate::table::table! {
            $(#[$table_meta])*
            $database, $table as $name $(: $($property),+)?;
            $( $(#[$column_meta])* $field $(= $column)? : $type $(, $rule)*; )*
        }

        $crate::table::impl_table! {
            $database, $table as $held $(: $($property),+)?;
            $( $field $(= $column)? : <$type as $crate::held::Viewed>::Held $(, $rule)*; )*
        }

        impl $held {
            /// Converts a row of the public type.
            #[must_use]
            pub fn of(row: &$name) -> $held {
                let mut held = $held { uuid: row.uuid, ..$held::default() };
                $(
                    if row.$field != <$type>::default() {
                        held.$field = $crate::held::Viewed::hold(&row.$field);
                    }
                )*
                held
            }

            /// Returns a copy of the public type.
            #[must_use]
            pub fn view(&self) -> $name {
                $name { uuid: self.uuid, $( $field: $crate::held::Viewed::view(&self.$field), )* }
            }
        }

        impl $crate::held::Convert<$held> for $name {
            fn convert(self: ::std::sync::Arc<Self>) -> ::std::sync::Arc<$held> {
                $crate::shared::adopt($held::of(&self))
            }
        }

        impl $crate::held::Convert<$name> for $held {
            fn convert(self: ::std::sync::Arc<Self>) -> ::std::sync::Arc<$name> {
                $crate::shared::view(self.view())
            }
        }
    };
}

pub(crate) use held_table;

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Datum, Row};

    use super::*;
    use crate::Table as _;
    use crate::internal::PortRow;
    use crate::nb::LogicalSwitchPort;

    fn port() -> LogicalSwitchPort {
        let pair = |key: &str| (key.to_owned(), format!("{key}'s value"));
        LogicalSwitchPort {
            uuid: Uuid::max(),
            name: "web".to_owned(),
            options: ["b", "", "a"].map(pair).into(),
            parent_name: Some(String::new()),
            addresses: ["unknown", "dynamic"].map(str::to_owned).into(),
            external_ids: [pair("pod")].into(),
            ..LogicalSwitchPort::default()
        }
    }

    #[test]
    fn both_types_of_a_port_have_the_same_schema_and_the_same_row() {
        assert_eq!(PortRow::schema(), LogicalSwitchPort::schema());
        let (port, held) = (port(), PortRow::of(&port()));
        assert_eq!((held.view(), held.insert()), (port.clone(), port.insert()));
        assert_eq!(PortRow::from_row(port.uuid, &port.to_row()), Ok(held));
    }

    #[test]
    fn a_rare_column_that_is_emptied_equals_one_that_was_never_set() {
        let mut held = PortRow::of(&LogicalSwitchPort::default());
        held.tag = Some(7);
        assert_ne!(held, PortRow::default());
        assert_eq!(held.view().tag, Some(7));
        held.tag = None;
        assert_eq!(held, PortRow::default());
    }

    #[test]
    fn a_port_shares_its_texts_with_the_row_that_it_was_read_from() {
        let row = port().to_row();
        let [one, other] = [(); 2].map(|()| PortRow::from_row(Uuid::nil(), &row).unwrap());
        assert!(Arc::ptr_eq(&one.name.shared(), &other.name.shared()));
        let [one, other] = [&one, &other].map(|it| it.options.shared("b").unwrap());
        assert!(Arc::ptr_eq(one, other) && **one == *"b's value");
    }

    #[test]
    fn both_types_refuse_the_same_rows() {
        let numbers = Datum::Map([("a", 1_i64)].into_iter().collect());
        for datum in [
            numbers,
            Datum::scalar(1_i64),
            Datum::empty(),
            Datum::empty_map(),
        ] {
            for column in ["name", "peer", "addresses", "options"] {
                let row = Row::new().with(column, datum.clone());
                let held = PortRow::from_row(Uuid::nil(), &row).map(|it| it.view());
                assert_eq!(held, LogicalSwitchPort::from_row(Uuid::nil(), &row));
            }
        }
    }
}
