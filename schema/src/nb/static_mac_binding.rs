//! `Static_MAC_Binding`: the MAC address of a next hop, configured instead of learned.

use crate::table::table;

table! {
    /// A next hop's MAC address.
    "OVN_Northbound", "Static_MAC_Binding" as StaticMacBinding: root(), index(&["logical_port", "ip"]);

    /// Router port by which the next hop is reached.
    logical_port: String;
    /// Address of the next hop.
    ip: String;
    /// MAC of the next hop.
    mac: String;
    /// `true` overrides a learned address.
    override_dynamic_mac: bool;
}
