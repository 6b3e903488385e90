//! `Load_Balancer_Group`: load balancers that are applied together.

use uuid::Uuid;

use crate::table::table;

table! {
    /// Load balancers that are applied together.
    "OVN_Northbound", "Load_Balancer_Group" as LoadBalancerGroup: root(), index(&["name"]);

    /// Name, unique.
    name: String;
    /// Members.
    load_balancer: Vec<Uuid>, weak("Load_Balancer");
}
