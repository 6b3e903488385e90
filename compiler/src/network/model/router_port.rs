//! The parsed form of logical router ports, and of their links to switches and other routers.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::{IpNet, Ipv6Net};
use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_expr::Mac;

use super::address::link_local;

/// A router port without its networks. The networks change more often and few cells need them, so
/// leaving them out saves recomputation.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RouterPort {
    pub(crate) name: Arc<str>,
    pub(crate) router: Uuid,
    pub(crate) mac: Mac,
    pub(crate) link: Link,
    /// As [`ParsedRouterPort::is_gateway`].
    pub(crate) is_gateway: bool,
    /// As [`ParsedRouterPort::gateways`].
    pub(crate) gateways: Vec<IpAddr>,
    /// True if it has an IPv6 network, and therefore a link-local address.
    pub(crate) has_ipv6: bool,
    /// As [`ParsedRouterPort::mtu`].
    pub(crate) mtu: Option<u16>,
    /// As [`ParsedRouterPort::route_table`].
    pub(crate) route_table: Option<Arc<str>>,
}

impl RouterPort {
    /// Returns the port's link-local address in `fe80::/10`, or `None` if the port has no IPv6.
    pub(crate) fn link_scope(&self) -> Option<IpNet> {
        let network = Ipv6Net::new(link_local(self.mac), 10).ok()?;
        self.has_ipv6.then_some(IpNet::V6(network))
    }
}

/// A port of a router, parsed from its row.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ParsedRouterPort {
    pub(crate) name: Arc<str>,
    pub(crate) router: Uuid,
    pub(crate) mac: Mac,
    /// The port's first address in each connected network, with the network's prefix length.
    pub(crate) networks: Vec<IpNet>,
    /// Additional addresses in the same networks.
    pub(crate) secondary: Vec<IpNet>,
    /// Addresses that belong to no network, and serve as the default gateway for ports with
    /// [`HostRoutes`]. Empty unless the port has `options:weft-host-routes`.
    pub(crate) gateways: Vec<IpAddr>,
    pub(crate) link: Link,
    /// True for a gateway port: one with `gateway_chassis` or `ha_chassis_group`.
    pub(crate) is_gateway: bool,
    /// Maximum length of IP packets in bytes, from `options:gateway_mtu`. `None` for any length.
    pub(crate) mtu: Option<u16>,
    /// The route table for packets that enter the router by this port. `None` is the main table.
    pub(crate) route_table: Option<Arc<str>>,
}

/// The other end of a router port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Link {
    /// The port is not joined to anything.
    None,
    /// A port of a switch.
    Switch {
        /// The switch.
        switch: Uuid,
        /// The switch port of type `router`.
        port: Uuid,
        /// The name of that switch port.
        name: Arc<str>,
    },
    /// A port of another router.
    Router {
        /// The other router.
        router: Uuid,
        /// Its port.
        port: Uuid,
    },
}

/// The *domains* of a network: sets of switches and routers that are joined (`topology/domain.rs`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Domains {
    /// The domain of each switch or router with a link. Its lowest UUID names a domain.
    pub(crate) components: FxHashMap<Uuid, Uuid>,
    /// The router with the lowest UUID in each domain.
    pub(crate) first_routers: FxHashMap<Uuid, Uuid>,
}

/// The only router of a switch in a *plain* domain, where the destination address alone determines
/// a packet's node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PlainRouter {
    pub(crate) router: Uuid,
    /// The router's port on the switch.
    pub(crate) port: Uuid,
    pub(crate) mac: Mac,
    /// True if the router sends packets between nodes without a tunnel.
    pub(crate) is_direct: bool,
}

/// The router port that has host routes to a switch. Each address of the switch that is in no
/// connected network gets a route of its own (/32 or /128) through this port.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct HostRoutes {
    pub(crate) port: Uuid,
    pub(crate) router_port: Arc<RouterPort>,
    /// True if the switch also has connected networks.
    pub(crate) has_subnets: bool,
}

impl RouterPort {
    /// Returns the gateway for an address. `None` if the port has none of that family.
    pub(crate) fn gateway_of(&self, address: IpAddr) -> Option<IpAddr> {
        let mut gateways = self.gateways.iter().copied();
        gateways.find(|gateway| gateway.is_ipv4() == address.is_ipv4())
    }
}
