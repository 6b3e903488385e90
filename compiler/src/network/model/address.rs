//! Parsers for the addresses in rows, mainly for the columns `addresses` and `port_security` of
//! `Logical_Switch_Port` (ovn-nb(5)). The text comes from users, so the lints below forbid panics.
#![deny(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation
)]

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;
use weft_expr::Mac;

/// A parsed element of `addresses`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Address {
    /// A MAC and its addresses.
    Known(Mac, Vec<IpAddr>),
    /// `unknown`: the port receives frames to MACs that no port of the switch has.
    Unknown,
    /// `router`: the port has the addresses of the router port that it is joined to.
    Router,
    /// `dynamic`: the addresses are allocated by northd, and listed in `dynamic_addresses`.
    Dynamic,
}

/// One element of `port_security`: a MAC, and the addresses that may be used with it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Security {
    pub(crate) mac: Mac,
    /// Number of low bits of the MAC that may have any value, 0 to 8.
    pub(crate) free_bits: u8,
    /// A further source of the frames with ARP and ND messages about `mac`. A VRRP router sends
    /// these from its physical MAC (RFC 9568 §8.1.2).
    pub(crate) physical: Option<Mac>,
    /// The IP addresses that the port may use. Empty means any.
    pub(crate) networks: Vec<IpNet>,
    /// Additional destinations that the port may receive. An entry such as `10.0.0.5/24` allows one
    /// address, and adds the broadcast address `10.0.0.255` here.
    pub(crate) broadcasts: Vec<IpAddr>,
}

/// Parses an element of `addresses`. Like OVN, it stops at the first word that is not an IP address
/// and keeps the addresses before it. `report` receives a message about that word.
pub(crate) fn parse(text: &str, report: &mut dyn FnMut(String)) -> Result<Address, String> {
    let mut words = text.split_whitespace();
    match words.next() {
        None => Err(r#"an empty address; write "MAC [IP]…" or "unknown""#.to_owned()),
        Some("unknown") => Ok(Address::Unknown),
        Some("router") => Ok(Address::Router),
        Some("dynamic") => Ok(Address::Dynamic),
        Some(mac) => {
            let mac = parse_mac(mac)?;
            let mut addresses = Vec::with_capacity(words.clone().count());
            for word in words {
                if word == "dynamic" {
                    return Ok(Address::Dynamic);
                }
                let with_length = || word.parse::<IpNet>().map(|network| network.addr()).ok();
                let Some(address) = word.parse::<IpAddr>().ok().or_else(with_length) else {
                    report(format!(
                        r#"{word:?} in {text:?} is not an IP address, and is ignored with all that follows; write "MAC [IP]…""#
                    ));
                    break;
                };
                if address.is_multicast() || address.is_unspecified() {
                    return Err(format!(
                        "{address} cannot be the address of a port; use a unicast address"
                    ));
                }
                if !addresses.contains(&address) {
                    addresses.push(address);
                }
            }
            Ok(Address::Known(mac, addresses))
        }
    }
}

/// Parses an element of `port_security`. Only `VRRPv3 PHYSICAL [MAC[/LENGTH]]… [IP]…` can have
/// several entries.
pub(crate) fn parse_security(text: &str) -> Result<Vec<Security>, String> {
    let mut words = text.split_whitespace().peekable();
    let is_vrrp = words.next_if_eq(&"VRRPv3").is_some();
    let mac = words.next().ok_or(r#"an empty entry; write "MAC [IP]…""#)?;
    let mut ranges = Vec::new();
    while let Some(word) = words.next_if(|it| is_vrrp && parse_network(it).is_none()) {
        ranges.push(word);
    }
    let mut security = Security {
        mac: parse_mac(mac)?,
        networks: Vec::with_capacity(words.clone().count()),
        ..Security::default()
    };
    for word in words {
        let (network, broadcast) = parse_network(word)
            .ok_or_else(|| format!(r#"{word:?} in {text:?} is neither an IP address nor a network; write "MAC [IP[/LENGTH]]…""#))?;
        security.networks.push(network);
        security.broadcasts.extend(broadcast);
    }
    security.networks.sort();
    security.networks.dedup();
    if !is_vrrp {
        return Ok(vec![security]);
    }
    if ranges.is_empty() {
        ranges = vec!["00:00:5e:00:01:00/40", "00:00:5e:00:02:00/40"];
    }
    let entry = |range: &str| {
        let (mac, length) = range.split_once('/').unwrap_or((range, "48"));
        let free_bits = length.parse().ok().and_then(|it| 48u8.checked_sub(it));
        let remedy = || format!("{range:?} in {text:?} needs a length from 40 to 48");
        Ok(Security {
            mac: parse_mac(mac)?,
            free_bits: free_bits.filter(|it| *it <= 8).ok_or_else(remedy)?,
            physical: Some(security.mac),
            ..security.clone()
        })
    };
    ranges.into_iter().map(entry).collect()
}

/// Parses one word of `port_security` into the allowed network and an optional broadcast address.
/// `10.0.0.5` allows one address, and `10.0.0.0/24` a whole network. `10.0.0.5/24` allows one
/// address, and has the broadcast address of its network.
fn parse_network(word: &str) -> Option<(IpNet, Option<IpAddr>)> {
    if let Ok(address) = word.parse::<IpAddr>() {
        return Some((IpNet::from(address), None));
    }
    let network: IpNet = word.parse().ok()?;
    if network.trunc() == network {
        return Some((network, None));
    }
    let broadcast = match network {
        IpNet::V4(network) if network.prefix_len() < 31 => Some(IpAddr::V4(network.broadcast())),
        _ => None,
    };
    Some((IpNet::from(network.addr()), broadcast))
}

/// Parses a MAC. Refuses multicast MACs and zero, which no port can have.
pub(crate) fn parse_mac(text: &str) -> Result<Mac, String> {
    let mac: Mac = text.parse().map_err(|error| format!("{error}"))?;
    match mac.is_multicast() || mac == Mac::default() {
        true => Err(format!(
            "{mac} cannot be the MAC of a port; use a unicast MAC"
        )),
        false => Ok(mac),
    }
}

/// Returns the IPv6 link-local address for a MAC (RFC 4291, appendix A).
pub(crate) fn link_local(mac: Mac) -> Ipv6Addr {
    let Mac([a, b, c, d, e, f]) = mac;
    let interface = u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(interface))
}

/// Parses `address/length`, keeping the host bits. Refuses multicast, unspecified and loopback
/// addresses.
pub(crate) fn parse_interface(text: &str) -> Option<IpNet> {
    let network: IpNet = text.parse().ok()?;
    let address = network.addr();
    let is_bad = address.is_multicast() || address.is_unspecified() || address.is_loopback();
    (!is_bad).then_some(network)
}

/// Parses a prefix, and clears its host bits. An address without a length is a single host.
pub(crate) fn parse_prefix(text: &str) -> Option<IpNet> {
    let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
    let network = text.parse::<IpNet>().ok().or_else(host)?;
    Some(network.trunc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_word_ends_an_element_and_keeps_what_is_before_it() {
        for (text, known, messages) in [
            ("0a:58:0a:00:00:03 10.0.0.3/24", "10.0.0.3", 0),
            ("0a:58:0a:00:00:03 10.0.0.3 bogus 10.0.0.4", "10.0.0.3", 1),
        ] {
            let mut reported = 0;
            let read = parse(text, &mut |_| reported += 1);
            let known = known.parse().expect("an address");
            let mac = Mac([0x0a, 0x58, 0x0a, 0, 0, 3]);
            assert_eq!(read, Ok(Address::Known(mac, vec![known])), "{text}");
            assert_eq!(reported, messages, "{text}");
        }
    }
}
