//! `Logical_Switch_Port`: a port of a logical switch.
//!
//! With an empty `type`, it is the interface of a VM or container. It is bound to the OVS interface
//! that has its `name` in `external_ids:iface-id`. With the type `router`, it is connected to the
//! [`LogicalRouterPort`](super::LogicalRouterPort) in `options:router-port`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use uuid::Uuid;

use crate::held::held_table;
use crate::internal::HasKey;
use crate::text::{Text, TextMap, TextSet};

held_table! {
    @own_struct
    /// A port of a logical switch.
    "OVN_Northbound", "Logical_Switch_Port" as LogicalSwitchPort, PortRow: index(&["name"]);

    /// Name, unique in the database.
    name: String;
    /// Empty, `router`, `localnet`, `localport`, `l2gateway`, `vtep`, `external`, `virtual`,
    /// `remote`.
    kind = "type": String;
    /// Depends on the type; see ovn-nb(5).
    options: BTreeMap<String, String>;
    /// Port that contains this one. `tag` distinguishes their packets.
    parent_name: Option<String>;
    /// Requested VLAN tag. 0 means that weft allocates one.
    tag_request: Option<i64>, range(0, 4095);
    /// VLAN tag in use.
    tag: Option<i64>, range(1, 4095);
    /// `MAC [IP]…`, `dynamic`, `unknown` or `router`.
    addresses: BTreeSet<String>;
    /// Addresses that were allocated for `dynamic`.
    dynamic_addresses: Option<String>;
    /// Source addresses that the port may use: `MAC [IP[/LEN]]…`. Empty allows all.
    port_security: BTreeSet<String>;
    /// `true` once a node has the port and has acknowledged its flows.
    up: Option<bool>;
    /// `false` disables the port. The default is `true`.
    enabled: Option<bool>;
    /// DHCPv4 options.
    dhcpv4_options: Option<Uuid>, weak("DHCP_Options");
    /// DHCPv6 options.
    dhcpv6_options: Option<Uuid>, weak("DHCP_Options");
    /// Mirrors of this port's traffic.
    mirror_rules: Vec<Uuid>, weak("Mirror");
    /// Chassis that may claim an `external` port.
    ha_chassis_group: Option<Uuid>, strong("HA_Chassis_Group");
    /// Port of another switch that a port of type `switch` is joined to.
    peer: Option<String>;
    /// Probes of the port.
    health_checks: Vec<Uuid>, strong("Logical_Switch_Port_Health_Check");
    /// Free for clients; see [`crate::keys`] for weft's.
    external_ids: BTreeMap<String, String>;
}

/// A row of [`LogicalSwitchPort`], as weft holds it.
///
/// It dereferences to the columns that few ports use, so callers access all columns as fields. That
/// halves the size of a pod's row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortRow {
    /// UUID of the row.
    pub uuid: Uuid,
    /// See [`LogicalSwitchPort::name`].
    pub name: Text,
    /// See [`LogicalSwitchPort::kind`].
    pub kind: Text,
    /// See [`LogicalSwitchPort::options`].
    pub options: TextMap,
    /// See [`LogicalSwitchPort::addresses`].
    pub addresses: TextSet,
    /// See [`LogicalSwitchPort::port_security`].
    pub port_security: TextSet,
    /// See [`LogicalSwitchPort::up`].
    pub up: Option<bool>,
    /// See [`LogicalSwitchPort::enabled`].
    pub enabled: Option<bool>,
    /// See [`LogicalSwitchPort::dhcpv4_options`].
    pub dhcpv4_options: Option<Uuid>,
    /// See [`LogicalSwitchPort::external_ids`].
    pub external_ids: TextMap,
    /// The other columns.
    pub rare: RareStorage,
}

/// The columns of a [`PortRow`] that few ports use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RareColumns {
    /// See [`LogicalSwitchPort::parent_name`].
    pub parent_name: Option<Text>,
    /// See [`LogicalSwitchPort::tag_request`].
    pub tag_request: Option<i64>,
    /// See [`LogicalSwitchPort::tag`].
    pub tag: Option<i64>,
    /// See [`LogicalSwitchPort::dynamic_addresses`].
    pub dynamic_addresses: Option<Text>,
    /// See [`LogicalSwitchPort::dhcpv6_options`].
    pub dhcpv6_options: Option<Uuid>,
    /// See [`LogicalSwitchPort::mirror_rules`].
    pub mirror_rules: Vec<Uuid>,
    /// See [`LogicalSwitchPort::ha_chassis_group`].
    pub ha_chassis_group: Option<Uuid>,
    /// See [`LogicalSwitchPort::peer`].
    pub peer: Option<Text>,
    /// See [`LogicalSwitchPort::health_checks`].
    pub health_checks: Vec<Uuid>,
}

/// Storage for [`RareColumns`], which is allocated when one of them is first written.
#[derive(Clone, Debug, Default, Eq)]
pub struct RareStorage(Option<Box<RareColumns>>);

impl RareStorage {
    fn columns(&self) -> &RareColumns {
        static EMPTY: RareColumns = RareColumns {
            parent_name: None,
            tag_request: None,
            tag: None,
            dynamic_addresses: None,
            dhcpv6_options: None,
            mirror_rules: Vec::new(),
            ha_chassis_group: None,
            peer: None,
            health_checks: Vec::new(),
        };
        self.0.as_deref().unwrap_or(&EMPTY)
    }
}

impl PartialEq for RareStorage {
    fn eq(&self, other: &Self) -> bool {
        self.columns() == other.columns()
    }
}

impl PortRow {
    /// Returns whether two rows differ at most in `up`, which the controller writes.
    #[must_use]
    pub fn equals_except_up(&self, other: &PortRow) -> bool {
        let up = other.up;
        PortRow { up, ..self.clone() } == *other
    }
}

impl HasKey<Uuid> for PortRow {
    fn key(&self) -> &Uuid {
        &self.uuid
    }
}

impl HasKey<str> for PortRow {
    fn key(&self) -> &str {
        &self.name
    }
}

impl Deref for PortRow {
    type Target = RareColumns;

    fn deref(&self) -> &RareColumns {
        self.rare.columns()
    }
}

impl DerefMut for PortRow {
    fn deref_mut(&mut self) -> &mut RareColumns {
        self.rare.0.get_or_insert_default()
    }
}
