//! Routes through one interface, replaced as a set.
//!
//! Only static routes of the main table are changed (protocol `static`). The kernel's own routes to
//! an interface's addresses stay.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use futures::StreamExt;
use ipnet::IpNet;
use rtnetlink::{
    RouteMessageBuilder,
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST},
    packet_route::{
        AddressFamily,
        route::{
            RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol,
            RouteScope,
        },
    },
};

use super::{Links, dump};
use crate::{
    Error,
    error::{link_error, link_failed},
};

/// A static route to a network, through a gateway that it declares a neighbour (`onlink`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The network, without host bits.
    pub to: IpNet,
    /// The gateway, of the same family.
    pub via: IpAddr,
    /// Source address of the node's own packets, of the same family.
    pub source: IpAddr,
}

/// An entry of the main routing table, of any origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteEntry {
    /// The network, without host bits.
    pub to: IpNet,
    /// The next hop, if there is one.
    pub via: Option<IpAddr>,
    /// Index of the outgoing interface.
    pub interface: u32,
}

/// Renamed.
#[deprecated(note = "renamed to RouteEntry")]
pub type Way = RouteEntry;

impl RouteEntry {
    /// Returns whether this is a default route.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.to.prefix_len() == 0
    }
}

impl Links {
    /// Returns the routes of the main table that have exactly one outgoing interface.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn route_entries(&self) -> Result<Vec<RouteEntry>, Error> {
        let routes = self.routes().await?;
        let is_main = |route: &&RouteMessage| route.header.table == RouteHeader::RT_TABLE_MAIN;
        Ok(routes.iter().filter(is_main).filter_map(entry).collect())
    }

    /// Returns the index of the interface by which the node's own packets leave for an address.
    /// `None` without a route.
    pub(crate) async fn interface_towards(&self, address: IpAddr) -> Option<u32> {
        let mut question = RouteMessage::default();
        let (family, to) = match address {
            IpAddr::V4(it) => (AddressFamily::Inet, RouteAddress::Inet(it)),
            IpAddr::V6(it) => (AddressFamily::Inet6, RouteAddress::Inet6(it)),
        };
        question.header.address_family = family;
        question.header.destination_prefix_length = IpNet::from(address).prefix_len();
        question.attributes.push(RouteAttribute::Destination(to));
        let route = self
            .handle
            .route()
            .lookup(question)
            .ok()?
            .execute()
            .next()
            .await?;
        Some(entry(&route.ok()?)?.interface)
    }

    /// Replaces the static routes through an interface that is up. Does not touch routes that are
    /// already correct. A route of another interface to the same network stays, and the new one
    /// takes precedence.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_routes(&self, name: &str, wanted: &[Route]) -> Result<(), Error> {
        let index = self.index(name).await?;
        let mut missing: BTreeSet<&Route> = wanted.iter().collect();
        for message in self
            .static_routes(index, RouteHeader::RT_TABLE_MAIN)
            .await?
        {
            let known = read(&message);
            if known.is_some_and(|known| missing.remove(&known)) {
                continue;
            }
            let deleted = self.handle.route().del(message).execute().await;
            deleted.map_err(|error| link_error("removal of a stale route", name, error))?;
        }
        let others = self.routes().await?;
        for route in missing {
            let mut message = write(route, index);
            let metric = free_metric(route.to, &others);
            message
                .attributes
                .extend(metric.map(RouteAttribute::Priority));
            let action = format!("route to {} through {}", route.to, route.via);
            let added = self.prepend(message).await;
            added.map_err(|error| link_error(action, name, error))?;
        }
        Ok(())
    }

    /// Adds a route before those with the same network and metric, as `ip route prepend` does.
    async fn prepend(&self, route: RouteMessage) -> Result<(), rtnetlink::Error> {
        let request = self.handle.route().add(route);
        let flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE;
        request.set_flags(flags).execute().await
    }

    /// Adds static routes through an interface that is up, and replaces others to the same
    /// networks.
    pub(crate) async fn add_routes(&self, name: &str, routes: &[Route]) -> Result<(), Error> {
        let index = self.index(name).await?;
        for route in routes {
            let action = format!("route to {} through {}", route.to, route.via);
            self.replace_route(&action, name, write(route, index))
                .await?;
        }
        Ok(())
    }

    /// Adds a route without a gateway to one address.
    pub(crate) async fn add_neighbour_route(&self, name: &str, to: IpAddr) -> Result<(), Error> {
        let mut route = to_network(to.into());
        route.header.scope = RouteScope::Link;
        let interface = RouteAttribute::Oif(self.index(name).await?);
        route.attributes.push(interface);
        self.replace_route(&format!("route to {to}"), name, route)
            .await
    }

    /// Adds a route, or replaces that to the same network. `action` and `name` are for the error.
    pub(super) async fn replace_route(
        &self,
        action: &str,
        name: &str,
        route: RouteMessage,
    ) -> Result<(), Error> {
        let added = self.handle.route().replace(route).execute().await;
        added.map_err(|error| link_error(action, name, error))
    }

    pub(super) async fn static_routes(
        &self,
        index: u32,
        table: u8,
    ) -> Result<Vec<RouteMessage>, Error> {
        let mut routes = self.routes().await?;
        routes.retain(|route| {
            route.attributes.contains(&RouteAttribute::Oif(index))
                && route.header.protocol == RouteProtocol::Static
                && route.header.table == table
        });
        Ok(routes)
    }

    pub(super) async fn routes(&self) -> Result<Vec<RouteMessage>, Error> {
        let mut routes = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let all = dump::whole(|| self.handle.route().dump().match_family(family).execute());
            routes.extend((all.await).map_err(|error| link_failed("list of routes", "*", error))?);
        }
        Ok(routes)
    }
}

/// Returns `None` for a route without an interface, or with several next hops.
fn entry(message: &RouteMessage) -> Option<RouteEntry> {
    let attributes = Attributes::of(message);
    Some(RouteEntry {
        to: network(message)?,
        via: attributes.gateway,
        interface: attributes.interface?,
    })
}

/// Returns the network of a route. `None` if it is neither IPv4 nor IPv6.
pub(super) fn network(message: &RouteMessage) -> Option<IpNet> {
    let everything = match message.header.address_family {
        AddressFamily::Inet => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        AddressFamily::Inet6 => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => return None,
    };
    let to = Attributes::of(message).destination.unwrap_or(everything);
    IpNet::new(to, message.header.destination_prefix_length).ok()
}

/// Returns a route of the main table without a next hop.
pub(super) fn to_network(to: IpNet) -> RouteMessage {
    destined_to(to).build()
}

/// Starts a static route to a network.
fn destined_to(to: IpNet) -> RouteMessageBuilder<IpAddr> {
    let builder = RouteMessageBuilder::<IpAddr>::new_static();
    builder.destination_prefix(to.addr(), to.prefix_len())
}

/// Returns the metric for a new IPv6 route: the default, or the next lower one that the network
/// does not have. The kernel would merge routes with the same metric, and use them in turn.
fn free_metric(to: IpNet, others: &[RouteMessage]) -> Option<u32> {
    const DEFAULT: u32 = 1024;
    let is_taken = |metric: &u32| {
        let mut same = others.iter().filter(|it| network(it) == Some(to));
        same.any(|it| {
            it.header.table == RouteHeader::RT_TABLE_MAIN
                && it.attributes.contains(&RouteAttribute::Priority(*metric))
        })
    };
    let free = (1..=DEFAULT).rev().find(|metric| !is_taken(metric));
    free.filter(|_| to.addr().is_ipv6())
}

/// The attributes of a route that this module reads.
#[derive(Default)]
struct Attributes {
    destination: Option<IpAddr>,
    gateway: Option<IpAddr>,
    source: Option<IpAddr>,
    interface: Option<u32>,
}

impl Attributes {
    fn of(message: &RouteMessage) -> Attributes {
        let mut found = Attributes::default();
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(to) => found.destination = address(to),
                RouteAttribute::Gateway(via) => found.gateway = address(via),
                RouteAttribute::PrefSource(source) => found.source = address(source),
                RouteAttribute::Oif(index) => found.interface = Some(*index),
                _ => {}
            }
        }
        found
    }
}

fn address(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some(IpAddr::V4(*address)),
        RouteAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        _ => None,
    }
}

/// Returns `None` for a route that [`write`] does not produce.
pub(super) fn read(message: &RouteMessage) -> Option<Route> {
    let attributes = Attributes::of(message);
    let (to, via, source) = (network(message)?, attributes.gateway?, attributes.source?);
    let is_on_link = message.header.flags.contains(RouteFlags::OnLink);
    is_on_link.then_some(Route { to, via, source })
}

pub(super) fn write(route: &Route, index: u32) -> RouteMessage {
    let is_ipv4 = route.to.addr().is_ipv4();
    if route.via.is_ipv4() != is_ipv4 || route.source.is_ipv4() != is_ipv4 {
        // The kernel refuses this message with an error.
        return RouteMessage::default();
    }
    let builder = destined_to(route.to)
        .gateway(route.via)
        .pref_source(route.source);
    builder.output_interface(index).onlink().build()
}
