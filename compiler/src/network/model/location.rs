//! Computes *location prefixes*: a small routing table that maps each destination address of a
//! router to the node that has it.
//!
//! With these prefixes, a node needs one flow for a whole block of remote pods, not one for each
//! pod. They are used in plain domains, the simple networks that `topology/domain.rs` defines. The
//! input is a set of [`Fact`]s, which put each address into one of three states:
//!
//! - *on a node*: a port on that node has it, and its best route is a connected network.
//! - *routed*: its best route is a static route or a switched subnet, so normal routing must see
//!   it.
//! - *free*: no port has it, or its best route discards packets. Such packets are dropped in the
//!   end, so it does not matter which node receives them.
//!
//! A location prefix is a shortest prefix that contains addresses on one node, and otherwise only
//! free ones. An address that no network or route covers is free only if it is near a port (in the
//! same /24 or /120). Senders to other such addresses get an ICMP error from their own node.
//!
//! ```text
//!   10.0.0.0/24 connected      .0/25 ──▶ n1    (n1 has .3 and .9)
//!   .3 and .9 on n1       ⇒    .128/26 ──▶ n2  (n2 has .130)
//!   .130 on n2                 .192/27 ──▶ n1  (n1 has .200; a static route takes .224/27)
//!   .200 on n1, .224/27 static
//! ```
//!
//! The prefixes are read from a binary trie that is updated incrementally. A changed address
//! affects only the trie nodes on its path, and only prefixes on that path or next to it.
//!
//! Invariants (tested):
//!
//! - The result depends only on the set of facts.
//! - Every address on a node is covered by a prefix of that node, and by no other.
//! - No prefix contains a routed address, or the address of a port for which a route discards
//!   packets.

mod trie;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use uuid::Uuid;

use self::trie::{Prefix, Trie};
use crate::network::node::NodeName;

/// An input for the location prefixes: a route of the router, or the node of an address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Fact {
    /// A network is connected to the router.
    Connected(IpNet),
    /// A static route for this prefix may forward packets.
    Static(IpNet),
    /// A static route drops packets to this prefix, unless a longer route matches.
    Discarded(IpNet),
    /// A connected network spans nodes, and its switch finds the port by MAC. It gets no location
    /// prefixes, like the prefix of a static route.
    Switched(IpNet),
    /// An address is on a node. The UUID is that of the port that has it.
    At(IpAddr, NodeName, Uuid),
    /// Like `At`, for an address with a host route. It needs no `Connected` network around it.
    Host(IpAddr, NodeName, Uuid),
}

/// An effect of adding or removing a fact.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LocationChange {
    /// A location prefix was added (`true`) or removed.
    Prefix(IpNet, NodeName, bool),
    /// Several ports now have this address (`true`), or no longer do.
    Double(IpAddr, bool),
}

/// The facts and location prefixes of one router.
#[derive(Debug, Default)]
pub(crate) struct Locations {
    ipv4: Trie<32>,
    ipv6: Trie<128>,
}

impl Locations {
    pub(crate) fn is_empty(&self) -> bool {
        self.ipv4.is_empty() && self.ipv6.is_empty()
    }

    /// Adds or removes a fact, and returns the effects.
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
