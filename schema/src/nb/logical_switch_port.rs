//! `Logical_Switch_Port`: a port of a logical switch.
//!
//! With an empty `type`, it is the interface of a VM or container. It is bound to the OVS interface
//! that has its `name` in `external_ids:iface-id`. With the type `router`, it is connected to the
//! [`LogicalRouterPort`](super::LogicalRouterPort) in `options:router-port`.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::held::held_table;

held_table! {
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
