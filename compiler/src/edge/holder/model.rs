//! The values of holders: groups of candidates, watches, and the networks of a node's interfaces.
//!
//! The *holder* of an address is the first live node among its *candidates*. A *watch* is a port by
//! which a node checks with BFD that a candidate, its *gateway*, is alive (`edge/holder.rs`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use weft_expr::Mac;
use weft_schema::internal::holder::{BLOCKED, NO_LINK, OWN_ADDRESS, OWN_ADDRESSES_MAX};
use weft_schema::internal::{direct, settings::Blocked, vxlan};

use crate::network::node::{NodeName, Ofport};

/// An address that a node holds if no preferred candidate is alive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldAddress {
    /// The address.
    pub address: IpAddr,
    /// The node's watch ports for the candidates that are preferred to it. Empty on the first one.
    pub preferred: Vec<u16>,
    /// The MAC of the node's uplink, and the OpenFlow port of its host.
    pub outlet: (Mac, u16),
}

/// An `HA_Chassis_Group` with addresses, as its row has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ParsedGroup {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) duty: Duty,
    /// Time between two packets of a watch.
    pub(crate) interval: Duration,
}

/// What the candidates of a group do with its addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Duty {
    /// The holder answers ARP and neighbour discovery.
    Answer,
    /// The same, for the addresses of an EgressIP.
    Egress,
    /// Every candidate takes the packets that routers send to it. The candidates only watch each
    /// other, so that BGP can withdraw a silent one.
    Route,
    /// The holder runs a router with a gateway port, which has the addresses. Or it serves an
    /// external port.
    Gateway,
}

/// Addresses, and the nodes that can hold them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HolderGroup {
    /// The object that has the addresses, such as `Service shop/web`.
    pub owner: String,
    /// What the candidates do with the addresses.
    pub duty: Duty,
    /// The addresses that no other group has.
    pub addresses: Vec<IpAddr>,
    /// The preferred node first. Empty if no node can hold the addresses.
    pub candidates: Vec<NodeName>,
    /// True if an address is in no subnet of a node, so that only a route brings its packets.
    pub needs_route: bool,
}

impl HolderGroup {
    /// Start of the `owner` of a router's addresses, before its name.
    ///
    /// Must not: change, because replicas of two versions exchange owners.
    pub const ROUTER: &str = "router ";
}

/// How nodes watch a gateway. It is the same on all of them, so that they can share flows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The gateway's number, from 1 to [`Watch::COUNT`].
    pub number: u16,
    /// Time between two packets. `None` on the gateway itself, where the watch is always live.
    pub interval: Option<Duration>,
}

/// The watches of a node, by gateway, or by the [`BFD` row](crate::internal::bfd_row) of a next
/// hop.
pub type Watches = BTreeMap<NodeName, Watch>;

impl Watch {
    /// Most gateways in a cluster.
    pub const COUNT: u16 = 15_000;

    /// Returns the patch port that runs BFD. Buckets watch it.
    #[must_use]
    pub const fn port(self) -> u16 {
        self.number.saturating_mul(2).saturating_add(BELOW_PORTS)
    }

    /// Returns the other end, by which the BFD packets enter and leave the flow tables.
    #[must_use]
    pub const fn peer(self) -> u16 {
        self.port().saturating_add(1)
    }
}

/// A network that a node's switch reaches through an interface of its host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Uplink {
    pub(crate) network: IpNet,
    /// MAC of the interface on which the host listens.
    pub(crate) mac: Mac,
    /// True if a subnet of that interface contains the network.
    pub(crate) is_connected: bool,
    /// False if the interface is known to have no link.
    pub(crate) has_link: bool,
    role: Role,
}

impl Uplink {
    /// Returns an entry about the host itself, without a network.
    fn of_host(role: Role) -> Uplink {
        Uplink {
            network: IpNet::default(),
            mac: Mac::default(),
            is_connected: false,
            has_link: true,
            role,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    /// The host passes ARP and neighbour discovery for the network to its switch.
    Pool,
    /// The direct path reaches the nodes in the network by their MACs.
    Neighbours,
    /// The direct path has a gateway for the network's family.
    Gateway,
    /// The node is set up for VXLAN. Network and MAC have no meaning.
    Vxlan,
    /// The node has this address besides that of its tunnel. Network and MAC have no meaning.
    Own(IpAddr),
    /// The host refuses this destination to pods. Network and MAC have no meaning.
    Blocked(Blocked),
}

/// The uplinks of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Uplinks {
    /// The node has not reported since the controller started. It may still hold addresses.
    Unknown,
    /// What the node's set-up has recorded.
    Known(Arc<[Uplink]>),
}

impl Uplinks {
    /// Parses the value of [`UPLINKS`](weft_schema::internal::holder::UPLINKS). Skips invalid
    /// entries. `None` if no entry is left.
    ///
    /// Commas separate the entries, as in `192.0.2.8/29 0a:00:00:00:00:01 connected,own 10.0.0.1`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Uplinks> {
        let uplink = |entry: &str| {
            let of_host = match entry.split_once(' ') {
                Some((OWN_ADDRESS, address)) => Some(Role::Own(address.parse().ok()?)),
                Some((BLOCKED, what)) => Some(Role::Blocked(what.parse().ok()?)),
                _ => (entry == vxlan::ENTRY).then_some(Role::Vxlan),
            };
            if let Some(role) = of_host {
                return Some(Uplink::of_host(role));
            }
            let mut words = entry.split_whitespace();
            let (network, mac, kind) = (words.next()?, words.next()?, words.next()?);
            Some(Uplink {
                network: network.parse().ok()?,
                mac: mac.parse().ok()?,
                is_connected: matches!(kind, "connected" | NO_LINK),
                has_link: kind != NO_LINK,
                role: match kind {
                    direct::NEIGHBOURS => Role::Neighbours,
                    direct::GATEWAY => Role::Gateway,
                    _ => Role::Pool,
                },
            })
        };
        let all: Arc<[Uplink]> = text
            .split(',')
            .take(UPLINKS_MAX)
            .filter_map(uplink)
            .collect();
        (!all.is_empty()).then_some(Uplinks::Known(all))
    }

    /// Adds the addresses that the node has got since its set-up, from the value of
    /// [`CURRENT_ADDRESSES`](weft_schema::internal::holder::CURRENT_ADDRESSES). Only egress
    /// addresses need them, and those are among the pools. An address of a pool is not the node's.
    #[must_use]
    pub fn with_current(self, addresses: &str) -> Uplinks {
        if self.pools().next().is_none() {
            return self;
        }
        let is_new = |address: &IpAddr| {
            self.of(*address).is_none() && self.with(Role::Own(*address)).next().is_none()
        };
        let all = addresses.split(' ').take(CURRENT_MAX);
        let new = all.filter_map(|it| it.parse().ok()).filter(is_new);
        let new = new.map(|it| Uplink::of_host(Role::Own(it)));
        Uplinks::Known(self.all().iter().copied().chain(new).collect())
    }

    /// Returns the networks that a subnet of the node contains.
    pub(crate) fn connected(&self) -> impl Iterator<Item = IpNet> {
        let all = self.with(Role::Pool);
        all.filter(|it| it.is_connected).map(|it| it.network)
    }

    /// Returns the networks of load balancers that the host routes to its switch.
    pub(crate) fn pools(&self) -> impl Iterator<Item = IpNet> {
        self.with(Role::Pool).map(|it| it.network)
    }

    /// Returns the node's addresses besides that of its tunnel.
    pub(crate) fn own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let own = self.all().iter().filter_map(|it| match it.role {
            Role::Own(address) => Some(address),
            _ => None,
        });
        own.take(OWN_ADDRESSES_MAX)
    }

    /// Returns whether the host refuses a destination to pods.
    pub(crate) fn blocks(&self, what: Blocked) -> bool {
        self.with(Role::Blocked(what)).next().is_some()
    }

    /// Returns whether the node is set up for VXLAN.
    pub(crate) fn has_vxlan(&self) -> bool {
        self.with(Role::Vxlan).next().is_some()
    }

    /// Returns whether the node has a direct path: a way to other nodes' pods without a tunnel.
    #[must_use]
    pub fn has_direct_path(&self) -> bool {
        self.neighbours().is_some()
    }

    /// Returns the subnet of the node's direct path. `None` if it has no such path.
    pub(crate) fn neighbours(&self) -> Option<Uplink> {
        self.with(Role::Neighbours).next()
    }

    /// Returns an uplink for each family in which the direct path has a gateway.
    pub(crate) fn gateways(&self) -> impl Iterator<Item = Uplink> {
        let default_routes = self.with(Role::Gateway);
        default_routes.filter(|it| it.network.prefix_len() == 0)
    }

    fn with(&self, role: Role) -> impl Iterator<Item = Uplink> {
        self.all().iter().copied().filter(move |it| it.role == role)
    }

    fn all(&self) -> &[Uplink] {
        match self {
            Uplinks::Unknown => &[],
            Uplinks::Known(all) => all,
        }
    }

    /// Returns the uplink for an address, by preference a connected one.
    pub(crate) fn of(&self, address: IpAddr) -> Option<Uplink> {
        let fitting = self
            .with(Role::Pool)
            .filter(|it| it.network.contains(&address));
        fitting.max_by_key(|it| it.is_connected)
    }
}

/// Where a candidate answers for an address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outlet {
    /// The port of the node's host.
    pub(crate) host: Ofport,
    pub(crate) uplink: Uplink,
}

/// The ports of watches have higher numbers than this.
/// Open vSwitch gives a port a number above 32,767 only on request.
const BELOW_PORTS: u16 = 33_000;
const UPLINKS_MAX: usize = 10_000;
/// The Open vSwitch pod reports no more addresses.
const CURRENT_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_pool_adds_its_current_addresses_to_those_of_its_set_up() {
        let pool = "192.0.2.8/29 0a:00:00:00:00:01 connected,own 10.0.0.1";
        let many = Vec::from_iter((0..99).map(|it| format!("10.1.0.{it}"))).join(" ");
        for (record, current, expected) in [
            (pool, "", 1),
            (pool, "10.0.0.1 192.0.2.9 none", 1),
            (pool, "10.0.0.2 fd00::2", 3),
            (pool, &many, OWN_ADDRESSES_MAX),
            (vxlan::ENTRY, "10.0.0.2", 0),
        ] {
            let uplinks = Uplinks::parse(record).unwrap().with_current(current);
            assert_eq!(uplinks.own_addresses().count(), expected, "{current}");
        }
    }
}
