//! Public types that are views of the types which have replaced them.
//!
//! They remain so that the public API stays compatible. Inside northd, `Row` (`index/row.rs`) has
//! replaced `NbRow`, and `Resource` has replaced `Object`.
//!
//! Must not: gain an item.

mod objects;

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::{Operation, RowChange};
use weft_schema::internal::{Convert as _, PortRow};
use weft_schema::nb::{
    Acl, LoadBalancer, LoadBalancerGroup, LogicalRouter, LogicalRouterPort,
    LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort, PortGroup,
};
use weft_schema::{ColumnError, Table, internal, shared};

use crate::index::Record;
use crate::index::{Delta, Row};

pub use objects::Object;

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// Reads the name in Kubernetes objects. `None` as text is TCP.
    #[must_use]
    pub fn read(text: Option<&str>) -> Option<Self> {
        let read = internal::Protocol::read(text)?;
        [Self::Tcp, Self::Udp, Self::Sctp]
            .into_iter()
            .find(|it| it.shared() == read)
    }

    pub(crate) fn shared(self) -> internal::Protocol {
        match self {
            Self::Tcp => internal::Protocol::Tcp,
            Self::Udp => internal::Protocol::Udp,
            Self::Sctp => internal::Protocol::Sctp,
        }
    }
}

impl Record {
    /// Reads a record from the port of a pod and the router port of its network. `None` if
    /// northd did not write the port for a pod.
    #[must_use]
    pub fn from_rows(
        port: &LogicalSwitchPort,
        router_port: Option<&LogicalRouterPort>,
    ) -> Option<Self> {
        Self::of_port(&PortRow::of(port), router_port)
    }
}

/// A change of a row. A new row has no `old`, and a removed one no `new`.
#[derive(Clone, Debug, PartialEq)]
pub struct RowDelta {
    /// UUID of the row.
    pub uuid: Uuid,
    /// The row as it was.
    pub old: Option<NbRow>,
    /// The row as it is.
    pub new: Option<NbRow>,
}

impl RowDelta {
    /// Returns `None` if [`NbRow`] has no variant for the row's table.
    pub(crate) fn of(delta: Delta) -> Option<Self> {
        let (old, new) = (delta.old.and_then(NbRow::of), delta.new.and_then(NbRow::of));
        let uuid = delta.uuid;
        (old.is_some() || new.is_some()).then_some(Self { uuid, old, new })
    }

    /// The operations that carry the change out.
    #[must_use]
    pub fn operations(&self) -> Vec<Operation> {
        match (&self.old, &self.new) {
            (old, Some(new)) => new.operations_from(old.as_ref()),
            (Some(old), None) => old.deletion().into_iter().collect(),
            (None, None) => Vec::new(),
        }
    }
}

macro_rules! nb_row {
    ($( $(#[$meta:meta])* $table:ident, $name:ident; )*) => {
        /// A row that northd writes, in one of the tables of [`NbRow::TABLES`].
        #[derive(Clone, Debug, PartialEq)]
        pub enum NbRow {
            $( $(#[$meta])* $table(Arc<$table>), )*
        }

        impl NbRow {
            /// Names of the tables that have a variant.
            pub const TABLES: &'static [&'static str] = &[$( $table::NAME, )*];

            /// Returns `None` if the row's table has no variant.
            pub(crate) fn of(row: Row) -> Option<Self> {
                match row {
                    $( Row::$table(row) => Some(Self::$table(row.convert())), )*
                    _ => None,
                }
            }

            fn row(&self) -> Row {
                match self {
                    $( Self::$table(row) => Row::$table(Arc::clone(row).convert()), )*
                }
            }

            /// Reads the row of a change. `None` if the row was removed or is in another table.
            ///
            /// # Errors
            /// A column holds what its type does not allow.
            pub fn read(change: &RowChange) -> Result<Option<Self>, ColumnError> {
                match Self::TABLES.contains(&&*change.table) {
                    true => Ok(Row::read(change)?.and_then(Self::of)),
                    false => Ok(None),
                }
            }

            /// UUID of the row.
            #[must_use]
            pub fn uuid(&self) -> Uuid {
                match self {
                    $( Self::$table(row) => row.uuid, )*
                }
            }

            /// Name of the table.
            #[must_use]
            pub fn table(&self) -> &'static str {
                match self {
                    $( Self::$table(_) => $table::NAME, )*
                }
            }

            /// The name of the row, or for a route its destination.
            #[must_use]
            pub fn name(&self) -> &str {
                match self {
                    $( Self::$table(row) => &row.$name, )*
                }
            }

            /// The operations that turn `old` into this row, or insert it if there is none.
            #[must_use]
            pub fn operations_from(&self, old: Option<&Self>) -> Vec<Operation> {
                self.row().operations_from(old.map(Self::row).as_ref())
            }
        }

        $(
            impl From<$table> for NbRow {
                fn from(row: $table) -> Self {
                    Self::$table(shared::offer(row))
                }
            }
        )*
    };
}

nb_row! {
    /// A namespace, or the switch of the hosts.
    LogicalSwitch, name;
    /// A pod, a host, or the switch's side of a pair with a router.
    LogicalSwitchPort, name;
    /// A router.
    LogicalRouter, name;
    /// The router's side of a pair with a switch.
    LogicalRouterPort, name;
    /// The default route of a node's pods, or a route that discards packets for unused addresses.
    LogicalRouterStaticRoute, ip_prefix;
    /// A Service, for one protocol and one group of clients.
    LoadBalancer, name;
    /// The Services for the switches or the hosts on a router.
    LoadBalancerGroup, name;
    /// The ports of the pods that a selector of a policy matches.
    PortGroup, name;
    /// A rule of a policy.
    Acl, match_expression;
}

impl NbRow {
    /// The operation that deletes the row. `None` if the database deletes it when its switch,
    /// router or port group no longer refers to it.
    #[must_use]
    pub fn deletion(&self) -> Option<Operation> {
        self.row().deletion()
    }

    /// Returns whether names are unique in the table.
    #[must_use]
    pub fn has_unique_name(&self) -> bool {
        self.row().has_unique_name()
    }

    /// The column `external_ids`. `None` for a load balancer group, which does not have it.
    #[must_use]
    pub fn external_ids(&self) -> Option<&BTreeMap<String, String>> {
        match self {
            Self::LogicalSwitch(row) => Some(&row.external_ids),
            Self::LogicalSwitchPort(row) => Some(&row.external_ids),
            Self::LogicalRouter(row) => Some(&row.external_ids),
            Self::LogicalRouterPort(row) => Some(&row.external_ids),
            Self::LogicalRouterStaticRoute(row) => Some(&row.external_ids),
            Self::LoadBalancer(row) => Some(&row.external_ids),
            Self::LoadBalancerGroup(_) => None,
            Self::PortGroup(row) => Some(&row.external_ids),
            Self::Acl(row) => Some(&row.external_ids),
        }
    }

    /// UUID and identity of a pod's port, for
    /// [`Index::restore_identities`](crate::index::Index::restore_identities). `None` for other
    /// rows.
    #[must_use]
    pub fn identity(&self) -> Option<(Uuid, String)> {
        self.row().identity()
    }
}
