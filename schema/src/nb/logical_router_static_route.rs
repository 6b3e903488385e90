//! `Logical_Router_Static_Route`: one static route of a router.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::table::table;

table! {
    /// One static route.
    "OVN_Northbound", "Logical_Router_Static_Route" as LogicalRouterStaticRoute;

    /// Name of the routing table. Empty means the main table.
    route_table: String;
    /// Prefix that the route applies to.
    ip_prefix: String;
    /// Address that the prefix is compared with: source or destination. The default is `dst-ip`.
    policy: Option<String>, one_of(&["src-ip", "dst-ip"]);
    /// Address of the next router, or `discard`.
    nexthop: String;
    /// Router port by which packets leave. If it is absent, the next hop determines it.
    output_port: Option<String>;
    /// BFD session that the route depends on.
    bfd: Option<Uuid>, weak("BFD");
    /// Fields that choose among several next hops.
    selection_fields: BTreeSet<String>,
        one_of(&[
            "eth_src", "eth_dst", "ip_proto", "ip_src", "ip_dst", "ipv6_src", "ipv6_dst", "tp_src",
            "tp_dst",
        ]);
    /// Options; see ovn-nb(5).
    options: BTreeMap<String, String>;
    /// Free for clients; see [`crate::keys`] for weft's.
    external_ids: BTreeMap<String, String>;
}
