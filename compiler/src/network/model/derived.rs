//! Recognizes *derived* ports: ports with the same 32-bit number in their MAC and IP addresses.
//!
//! For example, a port has the IPv4 address `10.128.1.9`, the MAC `0a:58:0a:80:01:09`, and an IPv6
//! address that ends in `a80:109`. Flows can then compute the MAC from the IP address, so such a
//! port needs very few flows of its own. weft assigns addresses this way, and rows written by
//! hand may do the same. A port that deviates in any way gets the general flows.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use weft_expr::Mac;

use super::SwitchPort;

/// The addresses of a derived port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Derived {
    /// The 32-bit number that all of them contain.
    pub(crate) key: u32,
    /// Its MAC.
    pub(crate) mac: Mac,
    /// True if the port has the IPv4 address that equals `key`.
    pub(crate) has_ipv4: bool,
    /// Its IPv6 addresses.
    pub(crate) ipv6: Vec<Ipv6Addr>,
}

impl SwitchPort {
    /// Returns the addresses if this is a derived port. That also requires that port security is
    /// off or allows exactly these addresses, and that the port has neither `unknown` nor
    /// `options:weft-peers`, which limits the networks that it may reach.
    pub(crate) fn derived(&self) -> Option<Derived> {
        let [(mac, ips)] = &*self.addresses else {
            return None;
        };
        let key = encoded_address(*mac)?.to_bits();
        let follows = |ip: &IpAddr| match ip {
            IpAddr::V4(ip) => ip.to_bits() == key,
            IpAddr::V6(ip) => ip.to_bits() & u128::from(u32::MAX) == u128::from(key),
        };
        if self.takes_unknown || self.peers.is_some() || ips.is_empty() || !ips.iter().all(follows)
        {
            return None;
        }
        let is_held_to_all = match &*self.other_security {
            [] => true,
            [entry] => {
                let hosts = ips.iter().map(|ip| IpNet::from(*ip));
                (entry.mac, entry.free_bits, entry.physical) == (*mac, 0, None)
                    && entry.broadcasts.is_empty()
                    && entry.networks.iter().copied().eq(hosts)
            }
            _ => false,
        };
        let ipv6 = ips.iter().filter_map(|ip| match ip {
            IpAddr::V6(ip) => Some(*ip),
            IpAddr::V4(_) => None,
        });
        is_held_to_all.then(|| Derived {
            key,
            mac: *mac,
            has_ipv4: ips.iter().any(IpAddr::is_ipv4),
            ipv6: ipv6.collect(),
        })
    }
}

/// Returns the derived MAC for an IPv4 address: `0a:58`, followed by the address. `None` for IPv6,
/// because two IPv6 addresses can have the same low 32 bits.
pub(crate) fn derived_mac(address: IpAddr) -> Option<Mac> {
    let IpAddr::V4(address) = address else {
        return None;
    };
    let high = u64::from(DERIVED_MAC_HIGH) << 32;
    Some(Mac::from_bits(high | u64::from(address.to_bits())))
}

/// Returns the IPv4 address that a derived MAC contains. `None` for other MACs.
pub(crate) fn encoded_address(mac: Mac) -> Option<Ipv4Addr> {
    let Mac([_, _, a, b, c, d]) = mac;
    let address = Ipv4Addr::new(a, b, c, d);
    (derived_mac(IpAddr::V4(address)) == Some(mac)).then_some(address)
}

/// The first two bytes of every derived MAC.
pub(crate) const DERIVED_MAC_HIGH: u16 = 0x0a58;
