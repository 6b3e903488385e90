//! `ACL`: one rule of a switch's or port group's access control.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::held::held_table;

held_table! {
    /// One access control rule.
    "OVN_Northbound", "ACL" as Acl, AclRow;

    /// Name for logs.
    name: Option<String>, max_length(63);
    /// Rules with a higher priority win.
    priority: i64, range(0, 32767);
    /// Direction of the packets: into the switch (`from-lport`) or out of it (`to-lport`).
    direction: String, one_of(&["from-lport", "to-lport"]);
    /// Match in OVN's expression language.
    match_expression = "match": String;
    /// Action for packets that match.
    action: String, one_of(&["allow", "allow-related", "allow-stateless", "drop", "reject", "pass"]);
    /// `true` logs packets that match.
    log: bool;
    /// Severity in the log.
    severity: Option<String>, one_of(&["alert", "warning", "notice", "info", "debug"]);
    /// Name of the `Meter` that limits logging.
    meter: Option<String>;
    /// Label for conntrack entries.
    label: i64, range(0, 4_294_967_295);
    /// Network functions that packets pass if the ACL allows them.
    network_function_group: Option<Uuid>, strong("Network_Function_Group");
    /// Tier of the rule. Tiers are evaluated in order, and `pass` continues with the next one.
    tier: i64, range(0, 3);
    /// Sampling of packets of new connections.
    sample_new: Option<Uuid>, strong("Sample");
    /// Sampling of packets of established connections.
    sample_est: Option<Uuid>, strong("Sample");
    /// Options; see ovn-nb(5).
    options: BTreeMap<String, String>;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}

impl AclRow {
    /// Returns its name, or its UUID if it has none.
    #[must_use]
    pub fn name_or_uuid(&self) -> String {
        (self.name.as_deref()).map_or_else(|| self.uuid.to_string(), str::to_owned)
    }
}
