//! From an index to addresses, gateways, networks and a MAC address, and back.
//!
//! An *index* is the 32-bit number that weft assigns to an interface. It is the IPv4 address, and
//! the low 32 bits of the IPv6 and the MAC address. A `Span` is a prefix of indices.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};

use super::span::Span;

/// The addresses of each index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Addressing {
    /// True if the index is an IPv4 address.
    pub ipv4: bool,
    /// The IPv6 network. The index replaces the low 32 bits of its address.
    pub ipv6: Option<Ipv6Net>,
}

impl Addressing {
    /// The addresses of an index, IPv4 first.
    pub(crate) fn addresses(self, index: u32) -> impl Iterator<Item = IpAddr> {
        let ipv4 = self.ipv4.then(|| IpAddr::V4(Ipv4Addr::from_bits(index)));
        let ipv6 = self.ipv6.map(|network| IpAddr::V6(ipv6(network, index)));
        ipv4.into_iter().chain(ipv6)
    }

    /// The addresses of an index with the length of a prefix of `length` bits of the index:
    /// `length` for IPv4, 96 more for IPv6.
    pub(crate) fn prefixed(self, index: u32, length: u8) -> impl Iterator<Item = String> {
        self.addresses(index).map(move |address| match address {
            IpAddr::V4(address) => format!("{address}/{length}"),
            IpAddr::V6(address) => format!("{address}/{}", length.saturating_add(96)),
        })
    }

    /// The networks of a span, IPv4 first.
    pub(crate) fn networks(self, span: Span) -> impl Iterator<Item = IpNet> {
        self.addresses(span.first()).filter_map(move |address| {
            let high_bits = if address.is_ipv4() { 0 } else { 96 };
            IpNet::new(address, span.length().saturating_add(high_bits)).ok()
        })
    }

    /// The index that an address stands for here; `None` if the address has another family or
    /// another IPv6 network.
    #[must_use]
    pub(crate) fn index(self, address: IpAddr) -> Option<u32> {
        let index = low_bits(address);
        let is_ours = self.addresses(index).any(|it| it == address);
        is_ours.then_some(index)
    }

    /// The addressing of these networks: at most one of each family.
    #[must_use]
    pub(crate) fn of(networks: &[IpNet]) -> Self {
        Self {
            ipv4: networks.iter().any(|it| it.addr().is_ipv4()),
            ipv6: networks.iter().find_map(|network| match network {
                IpNet::V6(network) => Some(*network),
                IpNet::V4(_) => None,
            }),
        }
    }
}

/// The span of the first IPv4 network among these.
pub(crate) fn ipv4_span(networks: &[IpNet]) -> Option<Span> {
    networks.iter().find_map(|network| match network {
        IpNet::V4(network) => Some(Span::of(*network)),
        IpNet::V6(_) => None,
    })
}

/// The MAC address of an index: `0a:58` and its 32 bits.
#[must_use]
pub(crate) fn mac(index: u32) -> String {
    MacText::OfIndex(index).to_string()
}

/// A MAC address as rows and annotations write it. Equal texts have equal values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MacText {
    /// The address that follows from this index.
    OfIndex(u32),
    /// Any other text. That of an annotation may be no valid address.
    Other(Box<str>),
}

impl From<&str> for MacText {
    fn from(text: &str) -> Self {
        let index = || {
            let bytes = text.strip_prefix("0a:58")?.as_bytes();
            let ([a, b, c, d], []) = bytes.as_chunks::<3>() else {
                return None;
            };
            let digit = |it: u8| {
                char::from(it)
                    .to_digit(16)
                    .filter(|_| !it.is_ascii_uppercase())
            };
            [a, b, c, d]
                .into_iter()
                .try_fold(0, |index, byte| match *byte {
                    [b':', high, low] => Some((index << 8) | (digit(high)? << 4) | digit(low)?),
                    _ => None,
                })
        };
        index().map_or_else(|| Self::Other(text.into()), Self::OfIndex)
    }
}

impl fmt::Display for MacText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OfIndex(index) => {
                let [a, b, c, d] = index.to_be_bytes();
                write!(f, "0a:58:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
            }
            Self::Other(text) => f.write_str(text),
        }
    }
}

fn ipv6(network: Ipv6Net, index: u32) -> Ipv6Addr {
    let high = network.network().to_bits() & !u128::from(u32::MAX);
    Ipv6Addr::from_bits(high | u128::from(index))
}

/// The low 32 bits of an address.
pub(crate) fn low_bits(address: IpAddr) -> u32 {
    match address {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => {
            let [.., a, b, c, d] = address.octets();
            u32::from_be_bytes([a, b, c, d])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_text_of_a_derived_mac_address_is_stored_as_its_index() {
        for (text, index) in [
            ("0a:58:0a:80:00:09", Some(0x0a80_0009)),
            ("0a:58:ff:ff:ff:ff", Some(u32::MAX)),
            ("0a:58:0A:80:00:09", None),
            ("0a:58:0a:80:00:9", None),
            ("0a:58:0a:80:00:09 ", None),
            ("0a:58:0a:80:00:09:01", None),
            ("0a:58:0a-80:00:09", None),
            ("0a:58:0a:80:00:é", None),
            ("02:00:0a:80:00:09", None),
            ("", None),
        ] {
            let expected = index.map_or_else(|| MacText::Other(text.into()), MacText::OfIndex);
            assert_eq!(MacText::from(text), expected);
            assert_eq!(expected.to_string(), text);
        }
    }
}
