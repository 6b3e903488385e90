//! The choice of a packet's next hop, and the translation of its addresses.

pub(crate) mod forwarding_group;
pub(crate) mod host_route;
pub(crate) mod nat;
pub(crate) mod next_hop;
pub(crate) mod route;
pub(crate) mod router_policy;
