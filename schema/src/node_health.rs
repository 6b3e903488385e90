//! Count addresses: how a node learns the answer to a health check of an external load balancer.
//!
//! ```text
//!   node:31000 ─ a node port ─▶ Load_Balancer ─▶ 169.254.78.3:10256 ─ packet filter ─▶ weft-cni health: 200, 3 endpoints
//! ```
//!
//! The endpoint that a node uses for a check is an address that contains the answer. So the answer
//! changes together with the flows of its Service, needs no credentials on the node, and stays
//! while no controller runs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns the IPv4 and the IPv6 address that stand for a number of endpoints.
#[must_use]
pub fn addresses(count: u8) -> [IpAddr; 2] {
    [
        Ipv4Addr::new(169, 254, 78, count).into(),
        Ipv6Addr::new(0xfd69, 0x77, 0, 0, 0, 0, 0x78, count.into()).into(),
    ]
}

/// Returns the number that an address stands for; `None` if it is not a count address.
#[must_use]
pub fn count(address: IpAddr) -> Option<u8> {
    let count = match address {
        IpAddr::V4(address) => *address.octets().last()?,
        IpAddr::V6(address) => *address.octets().last()?,
    };
    addresses(count).contains(&address).then_some(count)
}
