//! Values that only the set-up of nodes uses.

use std::num::NonZeroU16;

use ipnet::IpNet;

/// A destination outside the pod network that pods must not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// A TCP port of all addresses.
    Port(NonZeroU16),
    /// All ports of an address.
    Address(std::net::IpAddr),
}

impl Blocked {
    /// The port that stays open. Some clouds have their resolver at the address of their metadata
    /// service.
    pub const EXCEPT: u16 = 53;
}

impl std::fmt::Display for Blocked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Blocked::Port(port) => port.fmt(f),
            Blocked::Address(address) => address.fmt(f),
        }
    }
}

impl std::str::FromStr for Blocked {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.parse() == Ok(Self::EXCEPT) {
            return Err(format!(
                "port {text} stays open for DNS; deny it with a policy"
            ));
        }
        let (port, address) = (
            text.parse().map(Self::Port),
            text.parse().map(Self::Address),
        );
        let message = |_| format!("\"{text}\" is not valid; write a TCP port or an address");
        port.or(address).map_err(message)
    }
}

/// What the objects of a cluster require of the set-up of its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetupNeeds {
    /// Networks to route and announce, besides those of the settings.
    pub networks: Vec<IpNet>,
    /// True if a BGP session has BFD, whose packets the firewall must admit.
    pub has_bfd: bool,
}

impl From<Vec<IpNet>> for SetupNeeds {
    fn from(networks: Vec<IpNet>) -> Self {
        Self {
            networks,
            has_bfd: false,
        }
    }
}
