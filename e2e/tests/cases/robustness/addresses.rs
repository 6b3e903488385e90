//! The fixed names and addresses of a cluster. Each pair has IPv4 first.

use std::net::IpAddr;

use weft_fabric::internal::Client;

use crate::cases::lab::underlay;

pub(super) const NODES: [u8; 3] = [1, 2, 3];
/// The node to which the outside machine routes `externalIPs`.
pub(super) const ROUTED_TO: u8 = 1;
pub(super) const NAMESPACES: [&str; 2] = ["shop", "office"];
/// Namespaces with a router each, and with the same subnets.
pub(super) const TENANTS: [&str; 2] = ["red", "blue"];
pub(super) const DNS_POD: &str = "kube-system/dns";
/// The namespace of the proxy's replicas.
pub(super) const SYSTEM: &str = "weft-system";
/// Name of the machine outside the cluster, which is a client and a server.
pub(super) const OUTSIDE: &str = "outside";
/// Its domain names, each with the last byte of its addresses.
pub(super) const DOMAINS: [(&str, u8); 2] = [
    ("api.example.com", Client::NUMBER),
    ("www.example.org", Client::NUMBER + 1),
];

pub(super) const POD_NETWORKS: [&str; 2] = ["10.128.0.0/14", "fd77:6566:7400::/64"];
pub(super) const JOIN_NETWORKS: [&str; 2] = ["100.64.0.0/16", "fd77:6566:7400:1::/64"];
pub(super) const SERVICE_NETWORKS: [&str; 2] = ["10.96.0.0/16", "fd77:6566:7400:3::/112"];
pub(super) const TENANT_NETWORKS: [&str; 2] = ["10.9.0.0/24", "fd0a::/64"];
pub(super) const EXTERNAL_NETWORKS: [&str; 2] = ["192.0.2.0/24", "2001:db8:2::/64"];
pub(super) const UNDERLAY_NETWORKS: [&str; 2] = ["172.30.0.0/24", "fd30::/64"];
pub(super) const POOL: [&str; 2] = ["172.30.0.224/29", "fd30::e0/125"];
pub(super) const EGRESS_NETWORKS: [&str; 2] = ["172.30.0.232/29", "fd30::e8/125"];
/// The port of all Services, over TCP and UDP. Pods listen on TCP 80 and UDP 53.
pub(super) const SERVICE_PORT: u16 = 8080;

pub(super) fn cluster_ips(service: u8) -> [IpAddr; 2] {
    nth(SERVICE_NETWORKS, 20 + service)
}

pub(super) fn pool_ips(service: u8) -> [IpAddr; 2] {
    nth(POOL, service)
}

pub(super) fn external_ips(service: u8) -> [IpAddr; 2] {
    nth(EXTERNAL_NETWORKS, service)
}

pub(super) fn node_port(service: u8) -> u16 {
    30_000 + u16::from(service)
}

pub(super) fn egress_ips(number: u8) -> [IpAddr; 2] {
    nth(EGRESS_NETWORKS, number)
}

pub(super) fn outside_ips() -> Vec<IpAddr> {
    DOMAINS.into_iter().flat_map(|it| underlay(it.1)).collect()
}

/// The source that a pod sees if a Service returns its own packet.
pub(super) fn hairpin_ips() -> [IpAddr; 2] {
    nth(["169.254.77.0/24", "fd69:77::/64"], 4)
}

pub(super) fn host(node: u8) -> String {
    format!("node/n{node}")
}

/// Returns the namespace of `NAMESPACE/NAME`.
pub(super) fn namespace_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |it| it.0)
}

/// Returns the tenant of a namespace or a pod. `None` stands for the cluster's router.
pub(super) fn tenant_of(name: &str) -> Option<&'static str> {
    TENANTS.into_iter().find(|it| *it == namespace_of(name))
}

/// Returns the first of the addresses that has the family of another one.
pub(super) fn like(addresses: &[IpAddr], other: IpAddr) -> Option<IpAddr> {
    addresses
        .iter()
        .copied()
        .find(|it| it.is_ipv4() == other.is_ipv4())
}

fn nth(networks: [&str; 2], number: u8) -> [IpAddr; 2] {
    networks.map(
        |it| match it.parse::<ipnet::IpNet>().expect("a network").addr() {
            IpAddr::V4(first) => IpAddr::V4((first.to_bits() + u32::from(number)).into()),
            IpAddr::V6(first) => IpAddr::V6((first.to_bits() + u128::from(number)).into()),
        },
    )
}
