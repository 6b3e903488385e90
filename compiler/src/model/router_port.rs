//! Ports of logical routers.
//!
//! Must not: know on which node a port is.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;

/// A port of a router, without its networks: these change more often, and few cells need them.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RouterPort {
    pub(crate) name: Arc<str>,
    pub(crate) router: Uuid,
    pub(crate) mac: Mac,
    pub(crate) link: Link,
    /// As [`ParsedRouterPort::gateways`].
    pub(crate) gateways: Vec<IpAddr>,
    /// True if it has an IPv6 network, and therefore a link-local address.
    pub(crate) has_ipv6: bool,
    /// As [`ParsedRouterPort::mtu`].
    pub(crate) mtu: Option<u16>,
    /// As [`ParsedRouterPort::route_table`].
    pub(crate) route_table: Option<Arc<str>>,
}

/// A port of a router, parsed from its row.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ParsedRouterPort {
    pub(crate) name: Arc<str>,
    pub(crate) router: Uuid,
    pub(crate) mac: Mac,
    /// Its own addresses, each with the prefix length of its network.
    pub(crate) networks: Vec<IpNet>,
    /// More addresses in the same networks.
    pub(crate) secondary: Vec<IpNet>,
    /// Its addresses without a network: the gateways of [`HostRoutes`]. Empty without these.
    pub(crate) gateways: Vec<IpAddr>,
    pub(crate) link: Link,
    /// True if only some nodes may host it.
    pub(crate) is_gateway: bool,
    /// Maximum length of packets, in bytes of IP. `None` for any length.
    pub(crate) mtu: Option<u16>,
    /// Table of the static routes for packets that enter by the port. `None` is the main one.
    pub(crate) route_table: Option<Arc<str>>,
}

/// The other end of a router port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Link {
    /// Nothing.
    None,
    /// A switch, by a port of it.
    Switch {
        /// The switch.
        switch: Uuid,
        /// Its port.
        port: Uuid,
        /// Its port's name.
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

/// The router of a switch in a plain domain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PlainRouter {
    pub(crate) router: Uuid,
    /// The router's port on the switch.
    pub(crate) port: Uuid,
    pub(crate) mac: Mac,
}

/// The router port that routes each address of a switch by itself, unless it is in a subnet.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct HostRoutes {
    pub(crate) port: Uuid,
    pub(crate) router_port: Arc<RouterPort>,
    /// True if a network is connected to the switch too.
    pub(crate) has_subnets: bool,
}

impl RouterPort {
    /// Returns the gateway for an address. `None` if the port has none of that family.
    pub(crate) fn gateway_of(&self, address: IpAddr) -> Option<IpAddr> {
        let mut gateways = self.gateways.iter().copied();
        gateways.find(|gateway| gateway.is_ipv4() == address.is_ipv4())
    }
}
