//! `Port_Group`: a named set of switch ports, `@name` in a match, with ACLs of its own.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::held::held_table;

held_table! {
    /// A named set of logical switch ports.
    "OVN_Northbound", "Port_Group" as PortGroup, GroupRow: root(), index(&["name"]);

    /// Name, unique.
    name: String;
    /// Member ports.
    ports: Vec<Uuid>, weak("Logical_Switch_Port");
    /// ACLs that apply to every member.
    acls: Vec<Uuid>, strong("ACL");
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}
