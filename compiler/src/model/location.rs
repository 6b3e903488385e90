//! Location prefixes: the node that a routed packet of a plain domain has to go to, in as few prefixes as possible.
//!
//! Each address of a router's domain is in one of three states:
//!
//! - *on a node*: a port there has it, and no route decides about it.
//! - *routed*: a static route or a switched subnet decides about it.
//! - *free*: no port has it, or a route discards its packets, so any node may drop them.
//!
//! A location prefix is the shortest aligned prefix that contains addresses on one node, and otherwise only free ones. An address that no network or
//! route covers counts as free only near a port. Senders to other such addresses get an error from their own router.
//!
//! ```text
//!   10.0.0.0/24 connected      .0/25 ──▶ n1    (n1 has .3 and .9)
//!   .3 and .9 on n1       ⇒    .128/26 ──▶ n2  (n2 has .130)
//!   .130 on n2                 .192/27 ──▶ n1  (n1 has .200; a static route takes .224/27)
//!   .200 on n1, .224/27 static
//! ```
//!
//! The prefixes are derived from a binary trie. Each trie node has a summary of the part below it, for each decision that the routes above may make.
//! So a changed address updates only the trie nodes on its path, and changes only prefixes on that path or next to it.
//!
//! Invariants (tested): the result is a deterministic function of the facts. Every address on a node is covered by a prefix of that node, and by no
//! other. No prefix contains an address that a static route decides about, or one that a port has although a route discards its packets.
//! Must not: know why an address is where it is.

mod trie;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use uuid::Uuid;

use self::trie::{Prefix, Trie};
use crate::node::NodeName;

/// A fact about the addresses of a router's domain.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Fact {
    /// A network is connected to the router.
    Connected(IpNet),
    /// A static route decides about a prefix, and may forward its packets.
    Static(IpNet),
    /// A static route drops packets to a prefix, unless a longer one decides.
    Discarded(IpNet),
    /// A connected network is switched. Packets to it are routed as by a static route.
    Switched(IpNet),
    /// An address is on a node. The UUID is that of the port with the address.
    At(IpAddr, NodeName, Uuid),
    /// The same for an address with a host route, which counts as a connected network too.
    Host(IpAddr, NodeName, Uuid),
}

/// A change that follows from a fact.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LocationChange {
    /// A location prefix was added (`true`) or removed.
    Prefix(IpNet, NodeName, bool),
    /// An address is in two places (`true`), or no longer.
    Double(IpAddr, bool),
}

/// The locations of one router's domain.
#[derive(Debug, Default)]
pub(crate) struct Locations {
    ipv4: Trie<32>,
    ipv6: Trie<128>,
}

impl Locations {
    pub(crate) fn is_empty(&self) -> bool {
        self.ipv4.is_empty() && self.ipv6.is_empty()
    }

    /// Adds or removes a fact.
    pub(crate) fn change(&mut self, fact: &Fact, is_added: bool) -> Vec<LocationChange> {
        let network = match fact {
            Fact::Connected(network)
            | Fact::Static(network)
            | Fact::Discarded(network)
            | Fact::Switched(network) => *network,
            Fact::At(address, ..) | Fact::Host(address, ..) => IpNet::from(*address),
        };
        let prefix = prefix_of(network);
        let is_ipv4 = network.addr().is_ipv4();
        let changes = match is_ipv4 {
            true => self.ipv4.change(prefix, fact, is_added),
            false => self.ipv6.change(prefix, fact, is_added),
        };
        let back = |prefix: Prefix| network_of(prefix, is_ipv4);
        let mut all: Vec<LocationChange> = changes
            .prefixes
            .into_iter()
            .map(|(prefix, node, is_added)| LocationChange::Prefix(back(prefix), node, is_added))
            .collect();
        if let Some(is_double) = changes.double {
            all.push(LocationChange::Double(network.addr(), is_double));
        }
        all
    }
}

fn prefix_of(network: IpNet) -> Prefix {
    let bits = match network.addr() {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    };
    Prefix {
        bits,
        length: network.prefix_len(),
    }
}

fn network_of(prefix: Prefix, is_ipv4: bool) -> IpNet {
    match is_ipv4 {
        true => {
            let bits = u32::try_from(prefix.bits >> 96).expect("128 - 96 bits are 32 bits");
            let network = Ipv4Net::new(Ipv4Addr::from_bits(bits), prefix.length);
            IpNet::V4(network.expect("a trie of 32 levels has no longer prefix"))
        }
        false => {
            let network = Ipv6Net::new(Ipv6Addr::from_bits(prefix.bits), prefix.length);
            IpNet::V6(network.expect("a trie of 128 levels has no longer prefix"))
        }
    }
}

#[cfg(test)]
mod tests;
