//! The networks that pods are attached to, and the hosts of the nodes.

pub(super) mod hosts;
pub(super) mod migration;
pub(super) mod network_spec;
pub(super) mod network_status;
pub(super) mod networks;
