//! `Load_Balancer_Health_Check`: the health check for the endpoints of a virtual address.
//!
//! [`crate::health`] evaluates its columns together with those of the load balancer.

use std::collections::BTreeMap;

use crate::table::table;

table! {
    /// Health check of a load balancer's virtual address.
    "OVN_Northbound", "Load_Balancer_Health_Check" as LoadBalancerHealthCheck;

    /// Virtual address. Its endpoints are checked.
    vip: String;
    /// Interval, timeout and counts; see [`crate::health_check::Pace`].
    options: BTreeMap<String, String>;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}
