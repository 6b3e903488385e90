//! `Logical_Router_Port`: an interface of a logical router.
//!
//! A `Logical_Switch_Port` of type `router` connects it to a switch, or `peer` to another router.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::table::table;

table! {
    /// An interface of a logical router.
    "OVN_Northbound", "Logical_Router_Port" as LogicalRouterPort: index(&["name"]);

    /// Name, unique in the database.
    name: String;
    /// Chassis that may host a gateway port.
    gateway_chassis: Vec<Uuid>, strong("Gateway_Chassis");
    /// Group of chassis that may host a gateway port.
    ha_chassis_group: Option<Uuid>, strong("HA_Chassis_Group");
    /// Options; see ovn-nb(5).
    options: BTreeMap<String, String>;
    /// Addresses of the port with their prefix lengths.
    networks: BTreeSet<String>;
    /// MAC address of the port.
    mac: String;
    /// Router port at the other end, if two routers are connected directly.
    peer: Option<String>;
    /// `false` disables the port. The default is `true`.
    enabled: Option<bool>;
    /// Settings of IPv6 router advertisements.
    ipv6_ra_configs: BTreeMap<String, String>;
    /// Prefixes obtained by DHCPv6 prefix delegation.
    ipv6_prefix: BTreeSet<String>;
    /// Servers that receive DHCP requests.
    dhcp_relay: Option<Uuid>, strong("DHCP_Relay");
    /// Status that OVN's northd reports, such as the chassis that hosts the port.
    status: BTreeMap<String, String>;
    /// Free for clients; see [`crate::keys`] for weft's.
    external_ids: BTreeMap<String, String>;
}
