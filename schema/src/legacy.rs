//! Public types that are views of the types which have replaced them.
//!
//! Must not: gain an item, or be on the path of `weft run`.

use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::RowChange;

use crate::internal::{Convert, RowUpdate};
use crate::nb::{self, support};
use crate::{ColumnError, Table, table::Fields as _};

macro_rules! changes {
    ($( $name:ident, )*) => {
        /// A row that was inserted, changed or deleted (`None`), in one of the tables that every
        /// database must have.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Change {
            $(
                #[doc = concat!("A row of [`nb::", stringify!($name), "`].")]
                $name(Uuid, Option<Arc<nb::$name>>),
            )*
        }

        impl Change {
            /// Names of the tables that have a variant.
            pub const TABLES: &'static [&'static str] = &[$( nb::$name::NAME, )*];

            /// Returns the typed change, or `None` if the table has no variant.
            ///
            /// # Errors
            /// If a column holds a datum that its type does not allow. The message names row and
            /// column.
            #[must_use]
            pub fn from_row_change(change: &RowChange) -> Option<Result<Self, ColumnError>> {
                Self::TABLES.contains(&&*change.table).then_some(())?;
                RowUpdate::from_row_change(change)?.map(RowUpdate::into_change).transpose()
            }

            /// Returns the UUID of the row.
            #[must_use]
            pub fn uuid(&self) -> Uuid {
                match self {
                    $( Self::$name(uuid, _) => *uuid, )*
                }
            }

            /// Returns the name of the row. Empty if it has none, or is deleted.
            #[must_use]
            pub fn name(&self) -> &str {
                let name = match self {
                    $( Self::$name(_, row) => {
                        row.as_deref().and_then(|row| row.field::<String>("name"))
                    } )*
                };
                name.map_or("", String::as_str)
            }

            /// Returns the settings of the row that have no effect; see [`support`].
            #[must_use]
            pub fn unserved(&self) -> Vec<support::Unserved> {
                let unserved = match self {
                    $( Self::$name(_, row) => {
                        row.as_deref().map(|row| support::unserved(nb::$name::NAME, row))
                    } )*
                };
                unserved.unwrap_or_default()
            }

            /// Returns the name of the table.
            #[must_use]
            pub fn table(&self) -> &'static str {
                match self {
                    $( Self::$name(..) => nb::$name::NAME, )*
                }
            }
        }

        impl RowUpdate {
            /// Converts a change of the public API.
            #[must_use]
            pub fn from_change(change: Change) -> Self {
                match change {
                    $( Change::$name(uuid, row) => Self::$name(uuid, row.map(Convert::convert)), )*
                }
            }

            /// Returns the change of the public API. `None` if that has no variant for the table.
            #[must_use]
            pub fn into_change(self) -> Option<Change> {
                match self {
                    $( Self::$name(uuid, row) => Some(Change::$name(uuid, row.map(Convert::convert))), )*
                    _ => None,
                }
            }
        }

        $(
            impl From<nb::$name> for Change {
                fn from(row: nb::$name) -> Self {
                    Self::$name(row.uuid, Some(Arc::new(row)))
                }
            }
        )*
    };
}

changes! {
    NbGlobal,
    Acl,
    AddressSet,
    GatewayChassis,
    HaChassis,
    HaChassisGroup,
    LoadBalancer,
    LoadBalancerGroup,
    LoadBalancerHealthCheck,
    LogicalSwitch,
    LogicalSwitchPort,
    LogicalRouter,
    LogicalRouterPort,
    LogicalRouterStaticRoute,
    Meter,
    MeterBand,
    Nat,
    PortGroup,
    StaticMacBinding,
}
