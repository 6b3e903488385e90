//! Finds the addresses that a router reaches by *host routes*: one route for each address.
//!
//! Normally a subnet belongs to one switch. With host routes, ports of different switches can take
//! their addresses from the same block of their node. The router ports then have no subnet, only a
//! gateway address that they all share:
//!
//! ```text
//!   router_to_shop    169.254.77.1/32, options:weft-host-routes=true    shop_web    10.128.1.1
//!   router_to_office  169.254.77.1/32, options:weft-host-routes=true    office_app  10.128.1.2
//! ```
//!
//! A host route exists while its port is bound to a node. It takes precedence over every static
//! route.
//!
//! Must not: create a cell for each address. Every pod has one, so the memory would add up.

use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;

use crate::cells::cell::{self, ConnectedNetwork, Contribution, Reader};
use crate::network::model::{Fact, HostRoutes};
use crate::network::node::NodeName;
use crate::network::topology::router_port::{connected_to, owns_mac};

/// How a router reaches an address of a switch.
pub(crate) enum Reach {
    /// The address is in this connected network.
    Subnet(ConnectedNetwork),
    /// The address has a host route. The second field is the gateway address of its family.
    HostRoute(Arc<HostRoutes>, IpAddr),
    /// No router reaches the address, except as the next hop of a route.
    None,
}

/// Finds the router port that has host routes to a switch. If several do, the lowest UUID wins.
pub(crate) fn of_switch(reader: &mut Reader<'_>, switch: Uuid) -> Option<Arc<HostRoutes>> {
    let ports = reader.members(cell::RouterPortsOn(switch));
    let (port, router_port) = ports.into_iter().find_map(|port| {
        let read = reader.read(cell::RouterPort(port)).cloned()?;
        let routes = !read.gateways.is_empty() && owns_mac(reader, port, &read.link, read.mac);
        routes.then_some((port, read))
    })?;
    let subnets = reader.read(cell::Subnets(switch));
    Some(Arc::new(HostRoutes {
        port,
        router_port,
        has_subnets: subnets.is_some_and(|subnets| !subnets.is_empty()),
    }))
}

/// Returns how routers reach an address of a switch.
pub(crate) fn reach(reader: &mut Reader<'_>, switch: Uuid, address: IpAddr) -> Reach {
    let routes = reader.read(cell::HostRoutes(switch)).cloned();
    if routes.as_ref().is_none_or(|routes| routes.has_subnets)
        && let Some(subnet) = reader.read(cell::SubnetOf(switch, address))
    {
        return Reach::Subnet(*subnet);
    }
    let is_link_local = matches!(address, IpAddr::V6(it) if it.is_unicast_link_local());
    let routed = routes.filter(|_| !is_link_local).and_then(|routes| {
        let gateway = routes.router_port.gateway_of(address)?;
        Some(Reach::HostRoute(routes, gateway))
    });
    routed.unwrap_or(Reach::None)
}

/// Records the node of an address with a host route, as an input for *location prefixes*. These are
/// the few prefixes by which other nodes find all addresses of a node in a *plain* domain
/// (`network/topology/domain.rs`).
pub(crate) fn locate(
    reader: &mut Reader<'_>,
    router: Uuid,
    (port, address): (Uuid, IpAddr),
    node: &NodeName,
) {
    // A plain domain assumes that all addresses of a connected network are on that network's
    // switch. This address breaks the assumption, so count it as a duplicate, which makes the
    // domain not plain.
    if connected_to(reader, router, address).is_some() {
        reader.put(cell::DuplicateAddresses(router), address);
    }
    let fact = Fact::Host(address, node.clone(), port);
    reader.contribute(Contribution::Fact(router, fact));
}

/// Finds the router port that has a host route to a next hop.
pub(crate) fn port_to(reader: &mut Reader<'_>, router: Uuid, address: IpAddr) -> Option<Uuid> {
    let switches = reader.members(cell::HostRoutedOf(router));
    switches.into_iter().find_map(|switch| {
        let claim = reader.first(cell::AddressClaims(switch, address))?;
        let routes = reader.read(cell::HostRoutes(switch))?;
        let is_of_port = matches!(claim, cell::Claim::SwitchPort(_));
        (is_of_port && routes.router_port.router == router).then_some(routes.port)
    })
}
