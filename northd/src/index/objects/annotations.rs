//! Annotations that weft reads, and those that it writes.
//!
//! | annotation | on | value |
//! | --- | --- | --- |
//! | `weft.dev/subnets` | Namespace | `CIDR[,CIDR]`: one L2 overlay across nodes with these subnets, one of each family at most |
//! | `weft.dev/router` | Namespace | name of a router of its own, shared by the namespaces that name it |
//! | `weft.dev/multicast` | Namespace | `true` or `false`: whether broadcast and multicast reach other nodes |
//! | `weft.dev/addresses` | Pod | `ADDRESS[,ADDRESS]`: addresses that the pod asks for |
//! | `weft.dev/mac` | Pod | MAC address that the pod asks for |
//! | `k8s.v1.cni.cncf.io/networks` | Pod | `NAME[@INTERFACE][,…]`, or a list in JSON: secondary networks, each a NetworkAttachmentDefinition |
//! | `weft.dev/health-checks` | Pod | `true`: it answers the health checks of its node |
//! | `weft.dev/advertise` | BGPAdvertisement | any of `pools`, `pods` and `egress`: the addresses that it announces |
//! | `weft.dev/staged` | any policy | `true`: it is evaluated for the record of connections, and not enforced |
//! | `weft.dev/load-balancer-ip` | Service | `ADDRESS[,ADDRESS]`: its load balancer addresses |
//!
//! With an API server, weft writes these itself, and reads them after a restart
//! ([`Note`](crate::index::Note)):
//!
//! | annotation | on | value |
//! | --- | --- | --- |
//! | `weft.dev/allocation` | Pod | `{"address":"10.128.1.9/32","mac":"…","uid":"…"}`: the assignment of the pod with this UID. If the address is in a block of its network, with the length of that |
//! | | | with `"network":"red 10.0.0.0/24"`, its router and its subnets, if the network is not the cluster's |
//! | `weft.dev/allocation.net1` | Pod | the same for a secondary interface |
//! | `k8s.v1.cni.cncf.io/network-status` | Pod | its interfaces with their addresses, for other programs |
//! | `weft.dev/host-address` | Node | the address of the node's host in the join network |

use std::net::IpAddr;

use weft_schema::internal::http::is_reserved;

/// Prefix of weft's annotations.
pub const PREFIX: &str = "weft.dev/";

/// Annotation of a namespace: its subnets.
pub const SUBNETS: &str = "weft.dev/subnets";
/// Annotation of a namespace: its router.
pub const ROUTER: &str = "weft.dev/router";
/// Annotation of a namespace: `false` if its floods stay on the sender's node.
pub(crate) const MULTICAST: &str = "weft.dev/multicast";
/// Annotation of a pod: its addresses.
pub const ADDRESSES: &str = "weft.dev/addresses";
/// Annotation of a pod: its MAC address.
pub const MAC: &str = "weft.dev/mac";

/// Annotation of a pod on the host's network: `true` if it runs `weft-cni health` on port 10256.
pub(crate) const HEALTH_CHECKS: &str = "weft.dev/health-checks";

/// Annotation of a pod: its secondary networks. Other CNI plugins read it too.
pub const NETWORKS: &str = "k8s.v1.cni.cncf.io/networks";

/// Annotation that weft writes on a pod with secondary networks: its interfaces.
pub(crate) const NETWORK_STATUS: &str = "k8s.v1.cni.cncf.io/network-status";
/// Annotation that weft writes on a pod: its address.
pub const ALLOCATION: &str = "weft.dev/allocation";
/// Annotation that weft writes on a Node: the address of its host in the join network.
pub const HOST_ADDRESS: &str = "weft.dev/host-address";

/// Annotation of a Service: its load balancer addresses.
pub const LOAD_BALANCER_IP: &str = "weft.dev/load-balancer-ip";

/// MetalLB's annotations of a Service, each with its current prefix and with the older one: its
/// load balancer addresses, the name of its pool, and the key of the Services that may share its
/// address.
pub(crate) const METALLB_ADDRESSES: [&str; 2] = [
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
];
pub(crate) const METALLB_POOL: [&str; 2] = [
    "metallb.io/address-pool",
    "metallb.universe.tf/address-pool",
];
pub(crate) const METALLB_SHARING: [&str; 2] = [
    "metallb.io/allow-shared-ip",
    "metallb.universe.tf/allow-shared-ip",
];

/// Path of an annotation, for diagnostics.
pub(crate) fn field(annotation: &str) -> String {
    format!("metadata.annotations[{annotation}]")
}

/// Annotation that weft writes on a pod: the address of a secondary interface.
pub(crate) fn allocation_of(interface: &str) -> String {
    format!("{ALLOCATION}.{interface}")
}

/// Reverts [`allocation_of`]. Returns `None` for any other annotation.
pub(crate) fn interface_of(annotation: &str) -> Option<&str> {
    annotation.strip_prefix(ALLOCATION)?.strip_prefix('.')
}

/// Reads [`ADDRESSES`].
pub(crate) fn addresses(text: &str) -> Result<Vec<IpAddr>, String> {
    let addresses = text.split(',').map(str::trim);
    addresses
        .map(|text| {
            let refused = || format!("\"{text}\" is not an IP address; write one such as 10.0.0.5");
            text.parse().map_err(|_| refused())
        })
        .collect()
}

/// Returns whether a MAC address follows from an address. A pod cannot ask for such a MAC address.
pub(crate) fn is_derived(mac: &str) -> bool {
    mac.starts_with("0a:57:") || mac.starts_with("0a:58:")
}

/// Returns whether a MAC address is reserved for the packets to and from the HTTP proxy.
pub(crate) fn is_of_proxy(mac: &str) -> bool {
    mac.parse()
        .is_ok_and(|it: weft_expr::Mac| is_reserved(it.0))
}

/// Reads [`MAC`].
pub(crate) fn mac(text: &str) -> Result<String, String> {
    let refuse = |why: &str| {
        Err(format!(
            "\"{text}\" {why}; write one such as 02:00:00:00:00:05"
        ))
    };
    // `Mac` also accepts bytes with one digit, as OVN does.
    let full = Some(text.trim()).filter(|it| it.len() == "00:00:00:00:00:00".len());
    let parsed = full.and_then(|it| it.parse::<weft_expr::Mac>().ok());
    match parsed.map(|it| it.0) {
        Some([0, 0, 0, 0, 0, 0]) => refuse("is not a host's MAC address"),
        Some([first, _, _, _, _, _]) if first & 1 == 1 => refuse("is a multicast MAC address"),
        Some([0x0a, 0x57 | 0x58, ..]) => refuse("is in the range that weft derives from addresses"),
        Some(mac) if is_reserved(mac) => refuse("is in the range of weft's HTTP proxy"),
        Some([_, _, _, _, _, _]) => Ok(text.trim().to_ascii_lowercase()),
        _ => refuse("is not a MAC address"),
    }
}
