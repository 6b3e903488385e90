//! Rows of the tables that northd writes, their changes, and values that many rows have.
//!
//! Another table is a line in `rows!` below. The public [`NbRow`](super::NbRow) shows only those
//! tables that it has a variant for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_ovsdb::{Operation, RowChange};
use weft_schema::internal::{HasKey, PortRow, RowUpdate, Text, TextMap, held};
use weft_schema::nb::{
    Acl, DhcpOptions, HaChassis, HaChassisGroup, LoadBalancer, LoadBalancerGroup, LogicalRouter,
    LogicalRouterPolicy, LogicalRouterPort, LogicalRouterStaticRoute, LogicalSwitch,
    LogicalSwitchPort, Nat, PortGroup,
};
use weft_schema::{ColumnError, RowId, Table, keys, shared};

/// A change of a row. A new row has no `old`, and a removed one no `new`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Delta {
    pub(crate) uuid: Uuid,
    pub(crate) old: Option<Row>,
    pub(crate) new: Option<Row>,
}

/// `$name` is the column that identifies a row for users, or says what it is.
macro_rules! rows {
    ($( $(#[$meta:meta])* $table:ident, $name:ident; )*) => {
        /// A row that northd writes.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Row {
            $( $(#[$meta])* $table(Arc<held::$table>), )*
        }

        impl Row {
            /// Names of the tables that northd writes.
            pub(crate) const TABLES: &'static [&'static str] = &[$( $table::NAME, )*];

            /// Reads the row of a change. `None` if the row was removed or is in another table.
            ///
            /// # Errors
            /// A column holds what its type does not allow.
            pub(crate) fn read(change: &RowChange) -> Result<Option<Self>, ColumnError> {
                let Some(row) = &change.row else {
                    return Ok(None);
                };
                Ok(match &*change.table {
                    $( $table::NAME => Some(Self::$table(Arc::new(held::$table::from_row(change.uuid, row)?))), )*
                    _ => None,
                })
            }

            /// Returns the change that a monitor reports for the row.
            #[must_use]
            pub fn to_change(&self) -> RowChange {
                let row = match self {
                    $( Self::$table(row) => row.to_row(), )*
                };
                RowChange { table: self.table().into(), uuid: self.uuid(), row: Some(Arc::new(row)) }
            }

            /// Returns what the compiler gets if the row is written, or else deleted.
            #[must_use]
            pub fn into_update(self, is_written: bool) -> RowUpdate {
                match self {
                    $( Self::$table(row) => RowUpdate::$table(row.uuid, is_written.then_some(row)), )*
                }
            }

            /// UUID of the row.
            pub fn uuid(&self) -> Uuid {
                *self.key()
            }

            /// Name of the table.
            pub(crate) fn table(&self) -> &'static str {
                match self {
                    $( Self::$table(_) => $table::NAME, )*
                }
            }

            /// The name of the row, or for a route its destination.
            pub(crate) fn name(&self) -> &str {
                match self {
                    $( Self::$table(row) => &row.$name, )*
                }
            }

            /// The operations that turn `old` into this row, or insert it if there is none.
            pub(crate) fn operations_from(&self, old: Option<&Self>) -> Vec<Operation> {
                match (self, old) {
                    $( (Self::$table(new), Some(Self::$table(old))) => new.update_from(old), )*
                    $( (Self::$table(new), _) => vec![new.insert()], )*
                }
            }
        }

        impl HasKey<Uuid> for Row {
            fn key(&self) -> &Uuid {
                match self {
                    $( Self::$table(row) => &row.uuid, )*
                }
            }
        }

        $(
            impl From<held::$table> for Row {
                fn from(row: held::$table) -> Self {
                    Self::$table(shared::offer(row))
                }
            }
        )*
    };
}

rows! {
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
    /// The nodes that may hold an address.
    HaChassisGroup, name;
    /// One of these nodes.
    HaChassis, chassis_name;
    /// The way of an EgressIP's pods to their addresses, or an exception for the nodes' addresses.
    LogicalRouterPolicy, match_expression;
    /// The translation to an egress address.
    Nat, external_ip;
    /// The lease of a virtual machine.
    DhcpOptions, cidr;
}

impl From<LogicalSwitchPort> for Row {
    fn from(row: LogicalSwitchPort) -> Self {
        PortRow::of(&row).into()
    }
}

impl From<LoadBalancer> for Row {
    fn from(row: LoadBalancer) -> Self {
        held::LoadBalancer::of(&row).into()
    }
}

impl Row {
    /// The operation that deletes the row. `None` if the database deletes it when its switch,
    /// router or group no longer refers to it.
    pub(crate) fn deletion(&self) -> Option<Operation> {
        match self {
            Self::LogicalSwitch(row) => Some(LogicalSwitch::delete(row.uuid)),
            Self::LogicalRouter(row) => Some(LogicalRouter::delete(row.uuid)),
            Self::LoadBalancer(row) => Some(LoadBalancer::delete(row.uuid)),
            Self::LoadBalancerGroup(row) => Some(LoadBalancerGroup::delete(row.uuid)),
            Self::PortGroup(row) => Some(PortGroup::delete(row.uuid)),
            Self::HaChassisGroup(row) => Some(HaChassisGroup::delete(row.uuid)),
            Self::DhcpOptions(row) => Some(DhcpOptions::delete(row.uuid)),
            Self::LogicalSwitchPort(_)
            | Self::LogicalRouterPort(_)
            | Self::LogicalRouterStaticRoute(_)
            | Self::HaChassis(_)
            | Self::LogicalRouterPolicy(_)
            | Self::Nat(_)
            | Self::Acl(_) => None,
        }
    }

    /// Returns whether names are unique in the table.
    pub(crate) fn has_unique_name(&self) -> bool {
        matches!(
            self,
            Self::LogicalSwitchPort(_)
                | Self::LogicalRouterPort(_)
                | Self::LoadBalancerGroup(_)
                | Self::PortGroup(_)
                | Self::HaChassisGroup(_)
        )
    }

    /// A value of `external_ids`. A load balancer group does not have that column.
    pub(crate) fn external_id(&self, key: &str) -> Option<&str> {
        let ids = match self {
            Self::LogicalSwitchPort(row) => return row.external_ids.get(key),
            Self::PortGroup(row) => return row.external_ids.get(key),
            Self::Acl(row) => return row.external_ids.get(key),
            Self::LoadBalancer(row) => return row.external_ids.get(key),
            Self::LoadBalancerGroup(_) => return None,
            Self::LogicalSwitch(row) => &row.external_ids,
            Self::LogicalRouter(row) => &row.external_ids,
            Self::LogicalRouterPort(row) => &row.external_ids,
            Self::LogicalRouterStaticRoute(row) => &row.external_ids,
            Self::HaChassisGroup(row) => &row.external_ids,
            Self::HaChassis(row) => &row.external_ids,
            Self::LogicalRouterPolicy(row) => &row.external_ids,
            Self::Nat(row) => &row.external_ids,
            Self::DhcpOptions(row) => &row.external_ids,
        };
        ids.get(key).map(String::as_str)
    }
}

/// `external_ids` of a row that northd owns.
pub(crate) fn owned<'a>(
    ids: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> BTreeMap<String, String> {
    let ids = ids.into_iter().chain([(keys::OWNER, keys::OWNER_NORTHD)]);
    // `collect` would sort a copy first.
    let mut owned = BTreeMap::new();
    owned.extend(ids.map(|(key, value)| (key.to_owned(), value.to_owned())));
    owned
}

/// Like [`owned`], for a row that shares its texts with the database.
pub(crate) fn owned_texts<'a>(ids: impl IntoIterator<Item = (&'a str, Arc<str>)>) -> TextMap {
    let owner = (keys::OWNER, Text::word(keys::OWNER_NORTHD).shared());
    ids.into_iter().chain([owner]).collect()
}

/// Returns a MAC address for a port that needs one in its row. No frame has it.
pub(crate) fn unused_mac(port: Uuid) -> String {
    let [a, b, c, d, e, ..] = *port.as_bytes();
    format!("0e:{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}")
}

/// UUID of a switch's port to its router. It follows from a name that ends with an underscore,
/// which no name of a pod's port does.
pub(crate) fn switch_side_id(switch: &str) -> Uuid {
    RowId::<LogicalSwitchPort>::derived(&format!("{switch}_to_")).uuid()
}

/// UUID of a router's port on a switch.
pub(crate) fn router_side_id(switch: &str) -> Uuid {
    RowId::<LogicalRouterPort>::derived(switch).uuid()
}

/// Name of a router's port on a switch.
pub(crate) fn router_side_name(switch: &str, router: &str) -> String {
    format!("{router}_to_{switch}")
}

/// MAC address of a router's port on a switch: `0a:57` and four bytes of its UUID. Those of pods
/// begin with `0a:58`.
pub(crate) fn router_mac(switch: &str) -> String {
    let (first, ..) = router_side_id(switch).as_fields();
    let [a, b, c, d] = first.to_be_bytes();
    format!("0a:57:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// The ports that join a switch and a router: the switch's, and the router's. `networks` and
/// `options` are those of the router's port.
pub(crate) fn port_pair(
    (switch, router): (&str, &str),
    networks: BTreeSet<String>,
    options: impl IntoIterator<Item = (String, String)>,
    external_ids: BTreeMap<String, String>,
) -> (Row, Row) {
    let name = router_side_name(switch, router);
    let switch_side = LogicalSwitchPort {
        uuid: switch_side_id(switch),
        name: format!("{switch}_to_{router}"),
        kind: "router".into(),
        addresses: ["router".to_owned()].into(),
        options: [(keys::ROUTER_PORT.to_owned(), name.clone())].into(),
        external_ids: external_ids.clone(),
        ..LogicalSwitchPort::default()
    };
    let router_side = LogicalRouterPort {
        uuid: router_side_id(switch),
        name,
        mac: router_mac(switch),
        networks,
        options: options.into_iter().collect(),
        external_ids,
        ..LogicalRouterPort::default()
    };
    (switch_side.into(), router_side.into())
}

/// A static route that has only a prefix and a next hop.
pub(crate) fn static_route(uuid: Uuid, prefix: IpNet, nexthop: &str) -> Row {
    Row::from(LogicalRouterStaticRoute {
        uuid,
        ip_prefix: prefix.to_string(),
        nexthop: nexthop.to_owned(),
        external_ids: owned([]),
        ..LogicalRouterStaticRoute::default()
    })
}

/// The prefix with all addresses of IPv4, or else of IPv6.
pub(crate) fn everything(is_ipv4: bool) -> String {
    String::from(if is_ipv4 { "0.0.0.0/0" } else { "::/0" })
}
