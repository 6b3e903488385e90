//! Parsers for addresses in rows, above all the elements of `addresses` and `port_security` (ovn-nb(5), `Logical_Switch_Port`).
//!
//! Must not: panic on any text; know the row.
#![deny(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation
)]

use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use weft_expr::Mac;

/// A parsed element of `addresses`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Address {
    /// A MAC and its addresses.
    Known(Mac, Vec<IpAddr>),
    /// Every MAC that no other port has.
    Unknown,
    /// The addresses of the router port at the other end.
    Router,
    /// The allocated addresses in `dynamic_addresses`.
    Dynamic,
}

/// One element of `port_security`: a MAC, and the addresses that may be used with it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Security {
    pub(crate) mac: Mac,
    /// Empty: any.
    pub(crate) networks: Vec<IpNet>,
    /// More addresses that packets to the port may have: the broadcast addresses of networks that are given with a host part.
    pub(crate) broadcasts: Vec<IpAddr>,
}

/// Parses an element of `addresses`. Like OVN, it keeps what is before a word that it does not know, and `complain` learns about that word.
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

/// Parses an element of `port_security`.
pub(crate) fn parse_security(text: &str) -> Result<Security, String> {
    let mut words = text.split_whitespace();
    let mac = words.next().ok_or(r#"an empty entry; write "MAC [IP]…""#)?;
    let mut security = Security {
        mac: parse_mac(mac)?,
        networks: Vec::with_capacity(words.clone().count()),
        broadcasts: Vec::new(),
    };
    for word in words {
        let (network, broadcast) = parse_network(word)
            .ok_or_else(|| format!(r#"{word:?} in {text:?} is neither an IP address nor a network; write "MAC [IP[/LENGTH]]…""#))?;
        security.networks.push(network);
        security.broadcasts.extend(broadcast);
    }
    security.networks.sort();
    security.networks.dedup();
    Ok(security)
}

/// Parses `ADDRESS`, `NETWORK/LEN` (the whole network), or `ADDRESS/LEN` (that address, and the broadcast address of its network).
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

/// Parses a MAC that a port can have.
pub(crate) fn parse_mac(text: &str) -> Result<Mac, String> {
    let mac: Mac = text.parse().map_err(|error| format!("{error}"))?;
    match mac.is_multicast() || mac == Mac::default() {
        true => Err(format!(
            "{mac} cannot be the MAC of a port; use a unicast MAC"
        )),
        false => Ok(mac),
    }
}

/// The link-local address that follows from a MAC (RFC 4291, appendix A).
pub(crate) fn link_local(mac: Mac) -> Ipv6Addr {
    let Mac([a, b, c, d, e, f]) = mac;
    let interface = u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(interface))
}

/// Parses `address/length`. `None` if an interface cannot have the address.
pub(crate) fn parse_interface(text: &str) -> Option<IpNet> {
    let network: IpNet = text.parse().ok()?;
    let address = network.addr();
    let is_bad = address.is_multicast() || address.is_unspecified() || address.is_loopback();
    (!is_bad).then_some(network)
}

/// Parses a prefix. An address without a length is one host.
pub(crate) fn parse_prefix(text: &str) -> Option<IpNet> {
    let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
    let network = text.parse::<IpNet>().ok().or_else(host)?;
    Some(match network {
        IpNet::V4(network) => IpNet::V4(Ipv4Net::trunc(&network)),
        IpNet::V6(network) => IpNet::V6(Ipv6Net::trunc(&network)),
    })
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
