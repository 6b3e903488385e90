//! `Load_Balancer`: virtual addresses and the endpoints behind them.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::held::held_table;

held_table! {
    /// Virtual addresses and the endpoints behind them.
    "OVN_Northbound", "Load_Balancer" as LoadBalancer, BalancerRow: root();

    /// Name, for users only.
    name: String;
    /// Endpoints by virtual address (`ADDRESS[:PORT]`), separated by commas.
    vips: BTreeMap<String, String>;
    /// Protocol of the ports. The default is `tcp`.
    protocol: Option<String>, one_of(&["tcp", "udp", "sctp"]);
    /// Health checks.
    health_check: Vec<Uuid>, strong("Load_Balancer_Health_Check");
    /// `PORT_NAME:SOURCE_IP` by address of the endpoint, for health checks.
    ip_port_mappings: BTreeMap<String, String>;
    /// Header fields that are hashed to choose an endpoint. Empty means addresses, protocol and
    /// ports.
    selection_fields: BTreeSet<String>,
        one_of(&[
            "eth_src", "eth_dst", "ip_src", "ip_dst", "ipv6_src", "ipv6_dst", "tp_src", "tp_dst",
        ]);
    /// Options; see ovn-nb(5).
    options: BTreeMap<String, String>;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}
