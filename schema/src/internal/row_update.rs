//! Typed changes of rows, in all northbound tables that weft serves.
//!
//! The controller monitors these tables, and passes their rows to the compiler and the observer.
//!
//! Invariant: a table is listed here exactly if [`support::TABLES`] has lines for its columns.

use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::RowChange;

use super::HasKey;
use crate::nb::{self, support};
use crate::text::Text;
use crate::{ColumnError, Table, shared, table::Fields as _};

/// The type in which weft holds the rows of each table, under the name of the public type.
pub mod held {
    pub use crate::nb::acl::AclRow as Acl;
    pub use crate::nb::load_balancer::BalancerRow as LoadBalancer;
    pub use crate::nb::logical_switch_port::PortRow as LogicalSwitchPort;
    pub use crate::nb::port_group::GroupRow as PortGroup;
    pub use crate::nb::*;
}

macro_rules! row_updates {
    (required: $( $required:ident )*; optional: $( $optional:ident )*;) => {
        row_updates!($( $required )* $( $optional )*);

        impl RowUpdate {
            /// Names of the tables that every database must have. One that lacks another table has
            /// no such rows.
            pub const REQUIRED: &'static [&'static str] = &[$( nb::$required::NAME, )*];
        }
    };
    ($( $name:ident )*) => {
        /// A row that was inserted, changed or deleted (`None`).
        #[derive(Clone, Debug, PartialEq)]
        pub enum RowUpdate {
            $(
                #[doc = concat!("A row of [`nb::", stringify!($name), "`].")]
                $name(Uuid, Option<Arc<held::$name>>),
            )*
        }

        impl HasKey<Uuid> for RowUpdate {
            fn key(&self) -> &Uuid {
                match self {
                    $( Self::$name(uuid, _) => uuid, )*
                }
            }
        }

        impl RowUpdate {
            /// Names of all served tables, the required ones first.
            pub const TABLES: &'static [&'static str] = &[$( nb::$name::NAME, )*];

            /// Returns the typed change, or `None` if weft does not serve the table.
            ///
            /// # Errors
            /// If a column holds a datum that its type does not allow. The message names row and
            /// column.
            #[must_use]
            pub fn from_row_change(change: &RowChange) -> Option<Result<Self, ColumnError>> {
                let (uuid, row) = (change.uuid, change.row.as_ref());
                match &*change.table {
                    $( nb::$name::NAME => {
                        let row = row.map(|row| held::$name::from_row(uuid, row).map(shared::take));
                        Some(row.transpose().map(|row| Self::$name(uuid, row)))
                    } )*
                    _ => None,
                }
            }

            /// Returns the UUID of the row.
            #[must_use]
            pub fn uuid(&self) -> Uuid {
                *self.key()
            }

            /// Returns the name of the table.
            #[must_use]
            pub fn table(&self) -> &'static str {
                match self {
                    $( Self::$name(..) => nb::$name::NAME, )*
                }
            }

            /// Returns the name of the row, which is empty if it has none. `None` if it is deleted.
            #[must_use]
            pub fn name(&self) -> Option<&str> {
                let name = match self {
                    $( Self::$name(_, row) => row.as_deref()?.value("name"), )*
                };
                let text = name.and_then(|it| it.downcast_ref()).map(Text::as_str);
                Some(text.or_else(|| name?.downcast_ref().map(String::as_str)).unwrap_or_default())
            }

            /// Returns the settings of the row that have no effect; see [`support`].
            #[must_use]
            pub fn unserved(&self) -> Vec<support::Unserved> {
                match self {
                    $( Self::$name(_, Some(row)) => support::unserved(nb::$name::NAME, &**row), )*
                    $( Self::$name(_, None) )|* => Vec::new(),
                }
            }
        }
    };
}

row_updates! {
    required:
        NbGlobal Acl AddressSet GatewayChassis HaChassis HaChassisGroup LoadBalancer
        LoadBalancerGroup LoadBalancerHealthCheck LogicalSwitch LogicalSwitchPort LogicalRouter
        LogicalRouterPort LogicalRouterStaticRoute Meter MeterBand Nat PortGroup StaticMacBinding;
    optional:
        Bfd DhcpOptions Dns ForwardingGroup LogicalRouterPolicy Mirror MirrorRule Qos Sample
        SampleCollector SamplingApp;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_table_with_served_columns_has_a_variant() {
        let served = support::TABLES.iter().filter(|it| !it.settings.is_empty());
        assert_eq!(
            BTreeSet::from_iter(served.map(|it| &it.name)),
            BTreeSet::from_iter(RowUpdate::TABLES)
        );
    }
}
