//! Rules about Kubernetes Nodes that the controller and `weft check` must apply alike.
//!
//! Must not: depend on a type for Nodes. `weft check` has them as JSON.

use std::net::IpAddr;

/// Returns whether `status.nodeInfo.operatingSystem` of a Node is Linux. A Node that names no
/// system counts as Linux.
#[must_use]
pub fn is_linux(operating_system: &str) -> bool {
    matches!(operating_system, "" | "linux")
}

/// The label selector for the same Nodes, for a watch that the API server filters.
pub const LINUX_SELECTOR: &str = "kubernetes.io/os!=windows";

/// Returns the addresses that a kubelet takes for its own: in each family those of type
/// `InternalIP`, or else those of type `ExternalIP`. The node's tunnels use the first one.
///
/// `of_type` returns the entries of `status.addresses` that have a type.
pub fn own_addresses<I>(of_type: impl Fn(&'static str) -> I) -> Vec<IpAddr>
where
    I: Iterator<Item = IpAddr>,
{
    let mut own: Vec<IpAddr> = of_type("InternalIP").collect();
    let is_only = |external: &IpAddr| own.iter().all(|it| it.is_ipv4() != external.is_ipv4());
    let external = Vec::from_iter(of_type("ExternalIP").filter(is_only));
    own.extend(external);
    own
}
