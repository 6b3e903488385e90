//! The macros that turn the table of cells in `cell.rs` into types.
//!
//! The engine knows one type of key and one type of value, so `Key` and `Value` are enums with a
//! variant for each row. Each row also becomes a struct, such as `cell::SwitchPort(port)`. Its
//! implementation of [`Holding`](super::Holding) or [`Relation`](super::Relation) names the type of
//! its value or its members. So code that reads a cell gets that type, and never matches on the
//! enums.

use std::any::Any;

/// Makes a type for each row, and the enums `Key` and `Value` with a variant for each.
macro_rules! define_cells {
    ($(
        $(#[$doc:meta])*
        $form:ident $name:ident $(($($field:ident: $type:ty),+))? -> $value:ty $(= $function:path)?;
    )+) => {
        /// Name of a cell: its row in the table, and the fields.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub(crate) enum Key {
            $($name $(($($type),+))?,)+
        }

        /// Value of a cell.
        #[allow(dead_code, reason = "a relation has no value, so its variant is never made")]
        #[derive(Clone, PartialEq, Debug)]
        pub(crate) enum Value {
            $($name(value_of!($form $value)),)+
        }

        impl Key {
            /// Names of the rows in the table.
            pub(crate) const NAMES: &[&str] = &[$(stringify!($name)),+];
            /// Number of rows in the table.
            pub(crate) const ROWS: usize = Key::NAMES.len();

            /// Place of the cell's row in the table.
            pub(crate) const fn row(&self) -> usize {
                enum Position { $($name),+ }
                match self {
                    $(Key::$name { .. } => Position::$name as usize,)+
                }
            }

            /// The UUID of a key that has no other field.
            pub(crate) fn subject(&self) -> Option<Uuid> {
                match self {
                    $(Key::$name $(($($field),+))? => subject_of!($($($field)+)?),)+
                }
            }

            /// An empty column for the cells of this row.
            pub(crate) fn column(&self) -> Column<Context> {
                match self {
                    $(Key::$name { .. } => Column::of::<$name>(),)+
                }
            }

            /// When the cell exists.
            pub(crate) const fn upkeep(&self) -> Upkeep {
                match self {
                    $(Key::$name { .. } => upkeep_of!($form),)+
                }
            }

            /// How the cell gets its value.
            pub(crate) const fn kind(&self) -> Kind {
                match self {
                    $(Key::$name { .. } => kind_of!($form),)+
                }
            }
        }

        $(
            $(#[$doc])*
            #[derive(Clone)]
            pub(crate) struct $name $(($(pub(crate) $type),+))?;

            impl From<$name> for Key {
                fn from(cell: $name) -> Key {
                    let $name $(($($field),+))? = cell;
                    Key::$name $(($($field),+))?
                }
            }

            #[allow(clippy::unit_cmp, reason = "a key without fields equals itself")]
            impl Typed<Context> for $name {
                type Value = value_of!($form $value);

                fn from_key(key: Key) -> Option<$name> {
                    match key {
                        Key::$name $(($($field),+))? => Some($name $(($($field),+))?),
                        _ => None,
                    }
                }

                fn about(subject: Uuid) -> Option<$name> {
                    about!($name subject $($($field)+)?)
                }

                fn into_key(self) -> Key {
                    self.into()
                }

                fn is(&self, key: &Key) -> bool {
                    match key {
                        Key::$name $(($($field),+))? => {
                            let other = ($($($field,)+)?);
                            let $name $(($($field),+))? = self;
                            other == ($($($field,)+)?)
                        }
                        _ => false,
                    }
                }

                #[allow(unreachable_code, reason = "a relation has no value")]
                fn wrap(value: Self::Value) -> Value {
                    Value::$name(value)
                }

                #[allow(unreachable_code, reason = "a relation has no value")]
                fn unwrap(value: Value) -> Option<Self::Value> {
                    match value {
                        Value::$name(value) => Some(value),
                        _ => None,
                    }
                }
            }

            implement!($form $name $value);
        )+
    };
}

macro_rules! subject_of {
    ($field:ident) => {
        define::as_type($field)
    };
    ($($field:ident)*) => {{
        $(let _ = $field;)*
        None
    }};
}

/// Reverts [`subject_of`].
macro_rules! about {
    ($name:ident $subject:ident $field:ident) => {
        define::as_type(&$subject).map($name)
    };
    ($name:ident $subject:ident $($field:ident)*) => {{
        let _ = $subject;
        None
    }};
}

/// Returns a value if it is a `T`. A macro cannot compare the types of fields.
pub(super) fn as_type<T: Clone + 'static>(value: &impl Any) -> Option<T> {
    (value as &dyn Any).downcast_ref().cloned()
}

/// Type of a cell's value. A relation has none, because the engine keeps its members.
macro_rules! value_of {
    (relation $member:ty) => {
        !
    };
    (sparse $member:ty) => {
        !
    };
    ($form:ident $value:ty) => {
        $value
    };
}

macro_rules! kind_of {
    (relation) => {
        Kind::Relation
    };
    (sparse) => {
        Kind::Relation
    };
    (demanded) => {
        Kind::Computed
    };
    (computed) => {
        Kind::Computed
    };
    (input) => {
        Kind::Input
    };
    (number) => {
        Kind::Input
    };
    (rare) => {
        Kind::Input
    };
}

macro_rules! upkeep_of {
    (sparse) => {
        Upkeep::Sparse
    };
    (rare) => {
        Upkeep::Sparse
    };
    (demanded) => {
        Upkeep::Demanded
    };
    ($form:ident) => {
        Upkeep::Read
    };
}

macro_rules! implement {
    (sparse $name:ident $member:ty) => {
        implement!(relation $name $member);
    };
    (relation $name:ident $member:ty) => {
        impl Relation for $name {
            type Member = $member;
        }
    };
    ($form:ident $name:ident $value:ty) => {
        impl Holding for $name {
            fn held(value: &Value) -> Option<&$value> {
                match value {
                    Value::$name(value) => Some(value),
                    _ => None,
                }
            }
        }
    };
}

pub(super) use {about, define_cells, implement, kind_of, subject_of, upkeep_of, value_of};
