//! `Gateway_Chassis`: one chassis that may host a router's gateway port.

use std::collections::BTreeMap;

use crate::table::table;

table! {
    /// One candidate chassis of a gateway port.
    "OVN_Northbound", "Gateway_Chassis" as GatewayChassis: index(&["name"]);

    /// Name, unique.
    name: String;
    /// `system-id` of the chassis.
    chassis_name: String;
    /// Chassis with a higher priority are preferred.
    priority: i64, range(0, 32767);
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
    /// Options; see ovn-nb(5).
    options: BTreeMap<String, String>;
}
