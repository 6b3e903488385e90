//! Parses router ports, finds what each is joined to, and resolves conflicts between them.
//!
//! There are two steps. [`parse`] reads the row, and *claims* the port's MAC and addresses on its
//! switch, and its networks on its router. [`connected`] then keeps the networks for which this
//! port has the first claim, and reports the others. The router has a route to each network that is
//! kept.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;
use weft_schema::internal::HOST_ROUTES;
use weft_schema::internal::is_gateway;
use weft_schema::{keys, nb};

use super::listed::listed_twice;
use crate::cells::cell::{self, Claim, ConnectedNetwork, Contribution, Joined, Reader, Relation};
use crate::diagnostic::Diagnostic;
use crate::network::model::address;
use crate::network::model::{Fact, Link, ParsedRouterPort, RouterPort};
use crate::output::compilation::unit::Unit;

pub(crate) fn diagnostic(
    row: &nb::LogicalRouterPort,
    column: &'static str,
    message: String,
) -> Diagnostic {
    Diagnostic::of(row, &row.name, column, message)
}

/// The column `networks`, parsed.
#[derive(Default)]
pub(crate) struct Addresses {
    /// The first address in each network.
    pub(super) networks: Vec<IpNet>,
    /// Further addresses in these networks.
    secondary: Vec<IpNet>,
    /// Addresses without a subnet, on a port with host routes (`routing/host_route/row.rs`).
    gateways: Vec<IpAddr>,
    /// Messages about invalid elements.
    problems: Vec<String>,
}

/// Parses the addresses of a row.
pub(crate) fn addresses(row: &nb::LogicalRouterPort) -> Addresses {
    let has_host_routes = keys::is_true(&row.options, HOST_ROUTES);
    let mut all = Addresses::default();
    for text in &row.networks {
        match address::parse_interface(text) {
            Some(own) if has_host_routes && own.prefix_len() == own.max_prefix_len() => {
                all.gateways.push(own.addr());
            }
            Some(own) if all.networks.iter().any(|it| it.trunc() == own.trunc()) => {
                all.secondary.push(own);
            }
            Some(own) => all.networks.push(own),
            None => all.problems.push(format!(
                "{text:?} is ignored; write a host's address with its prefix length, such as 10.0.0.1/24"
            )),
        }
    }
    all
}

/// Parses a row, and claims its MAC, addresses and networks.
pub(crate) fn parse(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<ParsedRouterPort>> {
    let row = reader.read(cell::RouterPortRow(port)).cloned()?;
    let router = reader.first(cell::RoutersOf(port))?;
    if row.enabled == Some(false) || !reader.is(cell::RouterIsOn(router)) {
        reader.put(cell::DisabledPorts(router), port);
        return None;
    }
    let name: Arc<str> = Arc::from(row.name.as_str());
    if reader.first(cell::RouterPortsNamed(Arc::clone(&name))) != Some(port) {
        let message =
            format!("the port is ignored: another router port is also named {name:?}; rename one");
        reader.diagnose(diagnostic(&row, "name", message));
        return None;
    }
    let what = format!("port {name:?}");
    listed_twice(reader, cell::RoutersOf(port), "ports", &what);
    let mac = match address::parse_mac(&row.mac) {
        Ok(mac) => mac,
        Err(message) => {
            reader.diagnose(diagnostic(&row, "mac", message));
            return None;
        }
    };
    let Addresses {
        networks,
        secondary,
        gateways,
        problems,
    } = addresses(&row);
    for message in problems {
        reader.diagnose(diagnostic(&row, "networks", message));
    }
    let link = link(reader, &row);
    if link == Link::None && !reader.is_empty(cell::SwitchSides(Arc::clone(&name))) {
        reader.put(cell::DisabledPorts(router), port);
    }
    let is_gateway = is_gateway(&row);
    if is_gateway {
        reader.put(cell::GatewaysOf(router), port);
    }
    let mtu = mtu(reader, &row);
    let route_table = row.options.get(ROUTE_TABLE);
    let route_table = route_table.filter(|table| !table.is_empty());
    let route_table: Option<Arc<str>> = route_table.map(|table| Arc::from(table.as_str()));
    if let Some(table) = &route_table {
        reader.put(cell::TabledPorts(router), port);
        reader.put(cell::PortsOfTable(router, Arc::clone(table)), port);
        if let Link::Switch { switch, .. } = link {
            reader.put(cell::Obstacles(switch), cell::Obstacle::RouteTable);
        }
    }
    emit(reader, port, router, mac, &networks, &link);
    if let Link::Switch { switch, .. } = link {
        for own in secondary.iter().map(IpNet::addr).chain(gateways.clone()) {
            reader.put(cell::AddressClaims(switch, own), Claim::RouterPort(port));
        }
        for gateway in &gateways {
            reader.put(cell::HostRoutedOf(router), switch);
            reader.demand(cell::CompiledUnit(Unit::Gateway(router, (*gateway).into())));
        }
    }
    Some(Arc::new(ParsedRouterPort {
        name,
        router,
        mac,
        networks,
        secondary,
        gateways,
        link,
        is_gateway,
        mtu,
        route_table,
    }))
}

/// Parses `options:gateway_mtu`. Returns `None` if it is missing, or invalid and reported.
fn mtu(reader: &mut Reader<'_>, row: &nb::LogicalRouterPort) -> Option<u16> {
    let text = row.options.get(GATEWAY_MTU)?;
    let mtu = text.parse().ok().filter(|mtu| *mtu >= SMALLEST_MTU);
    if mtu.is_none() {
        let message = format!(
            "{GATEWAY_MTU}={text} is ignored, so packets of any length pass; write bytes from {SMALLEST_MTU} to 65535"
        );
        reader.diagnose(diagnostic(row, "options", message));
    }
    mtu
}

/// Puts the port into the relations of its router and its switch, and claims its MAC, addresses and
/// networks there.
fn emit(
    reader: &mut Reader<'_>,
    port: Uuid,
    router: Uuid,
    mac: Mac,
    networks: &[IpNet],
    link: &Link,
) {
    reader.put(cell::PortsOfRouter(router), port);
    reader.demand(cell::PortShape(port));
    for network in networks {
        reader.put(cell::NetworkClaims(router, network.trunc()), port);
    }
    match link {
        Link::None => {}
        Link::Router { router: other, .. } => {
            reader.put(cell::Links, Joined(router, *other));
        }
        Link::Switch { switch, .. } => {
            let claim = Claim::RouterPort(port);
            reader.put(cell::Links, Joined(router, *switch));
            reader.put(cell::RouterPortsOn(*switch), port);
            reader.put(cell::MacClaims(*switch, mac), claim);
            for network in networks {
                reader.put(cell::AddressClaims(*switch, network.addr()), claim);
            }
        }
    }
}

/// Returns the enabled switch ports that refer to the router port `name`, as switch, port and port
/// name. They are in order of precedence, and only the first is joined to the router port.
pub(super) fn switch_sides(
    reader: &mut Reader<'_>,
    name: &Arc<str>,
) -> Vec<(Uuid, Uuid, Arc<str>)> {
    let mut sides = Vec::new();
    for port in reader.by_precedence(cell::SwitchSides(Arc::clone(name))) {
        let is_on = reader
            .read(cell::SwitchPortRow(port))
            .filter(|row| row.enabled != Some(false))
            .map(|row| Arc::<str>::from(row.name.as_str()));
        let switch = reader.first(cell::SwitchesOf(port));
        if let (Some(name), Some(switch)) = (is_on, switch) {
            sides.push((switch, port, name));
        }
    }
    sides
}

/// Finds the other end of a router port. A switch port that refers to it wins over `peer`.
fn link(reader: &mut Reader<'_>, row: &nb::LogicalRouterPort) -> Link {
    let name: Arc<str> = Arc::from(row.name.as_str());
    let side = switch_sides(reader, &name).into_iter().next();
    let peer = row.peer.as_deref().filter(|peer| !peer.is_empty());
    match (side, peer) {
        (Some((switch, port, name)), peer) => {
            if let Some(peer) = peer {
                let message = format!(
                    "{peer:?} is ignored: the port is already joined to switch port {name:?}; remove the peer"
                );
                reader.diagnose(diagnostic(row, "peer", message));
            }
            Link::Switch { switch, port, name }
        }
        (None, None) => Link::None,
        (None, Some(peer)) => peer_link(reader, row, peer),
    }
}

/// Joins a port to the port `peer` of another router. Both have to name each other.
fn peer_link(reader: &mut Reader<'_>, row: &nb::LogicalRouterPort, peer: &str) -> Link {
    let other = reader.first(cell::RouterPortsNamed(Arc::from(peer)));
    let Some(other) = other.filter(|other| *other != row.uuid) else {
        let message =
            format!("there is no other router port {peer:?}; create it, or correct the name");
        reader.diagnose(diagnostic(row, "peer", message));
        return Link::None;
    };
    let is_mutual = reader
        .read(cell::RouterPortRow(other))
        .is_some_and(|other| {
            other.enabled != Some(false) && other.peer.as_ref() == Some(&row.name)
        });
    match reader.first(cell::RoutersOf(other)) {
        Some(router) if is_mutual => Link::Router {
            router,
            port: other,
        },
        _ => {
            let message = format!(
                "{peer:?} is disabled or does not name this port as its peer; set peer on both ports"
            );
            reader.diagnose(diagnostic(row, "peer", message));
            Link::None
        }
    }
}

/// Returns a router port without its networks.
pub(crate) fn summarize(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<RouterPort>> {
    let port = reader.read(cell::ParsedRouterPort(port))?;
    Some(Arc::new(RouterPort {
        name: Arc::clone(&port.name),
        router: port.router,
        mac: port.mac,
        link: port.link.clone(),
        is_gateway: port.is_gateway,
        gateways: port.gateways.clone(),
        has_ipv6: port.networks.iter().any(|network| network.addr().is_ipv6())
            || port.gateways.iter().any(IpAddr::is_ipv6),
        mtu: port.mtu,
        route_table: port.route_table.clone(),
    }))
}

/// Returns false if another router port on the same switch has a prior claim to the MAC. Hosts
/// could not address two routers with one MAC separately, so this port is then not used.
pub(crate) fn owns_mac(reader: &mut Reader<'_>, port: Uuid, link: &Link, mac: Mac) -> bool {
    match link {
        Link::Switch { switch, .. } => {
            let first = reader.first(cell::MacClaims(*switch, mac));
            first.is_none_or(|first| first.port() == port)
        }
        Link::Router { .. } | Link::None => true,
    }
}

/// Returns the networks that this port connects to its router, each with the port's address. A
/// network is reported and left out if another port of the router has it, or if another router port
/// on the switch has the address.
pub(crate) fn connected(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<Vec<IpNet>>> {
    let read = reader.read(cell::ParsedRouterPort(port)).cloned()?;
    let mut kept = Vec::new();
    let owns_mac = owns_mac(reader, port, &read.link, read.mac);
    if let (false, Link::Switch { switch, .. }) = (owns_mac, &read.link) {
        taken(
            reader,
            port,
            "mac",
            cell::MacClaims(*switch, read.mac),
            &read.mac.to_string(),
        );
    }
    for network in read.networks.iter().filter(|_| owns_mac) {
        if let Link::Switch { switch, .. } = &read.link {
            let claims = cell::AddressClaims(*switch, network.addr());
            let first = reader.first(claims.clone());
            if first.is_some_and(|first| first.port() != port) {
                taken(
                    reader,
                    port,
                    "networks",
                    claims,
                    &network.addr().to_string(),
                );
                continue;
            }
        }
        let claims = cell::NetworkClaims(read.router, network.trunc());
        match reader.first(claims).filter(|first| *first != port) {
            None => kept.push(*network),
            Some(other) => overlap(reader, port, *network, other),
        }
    }
    if let Link::Switch { switch, .. } = read.link {
        for own in read.secondary.iter().map(IpNet::addr) {
            let claims = cell::AddressClaims(switch, own);
            if reader.first(claims.clone()) != Some(Claim::RouterPort(port)) {
                taken(reader, port, "networks", claims, &own.to_string());
            }
        }
    }
    for network in &kept {
        let fact = Fact::Connected(network.trunc());
        let (network, router) = (*network, read.router);
        let connected = ConnectedNetwork { network, port };
        reader.put(cell::ConnectedOf(router), connected);
        reader.put(cell::ConnectedAt(router, network.trunc()), connected);
        reader.put(cell::ConnectedSizes(router), size(network));
        reader.contribute(Contribution::Fact(read.router, fact));
    }
    Some(Arc::new(kept))
}

/// Returns the most specific connected network of a router that contains `address`.
///
/// This looks up one prefix for each length in use, instead of reading all networks. So the caller
/// does not depend on unrelated networks, and is not recomputed when one is added.
pub(crate) fn connected_to(
    reader: &mut Reader<'_>,
    router: Uuid,
    address: IpAddr,
) -> Option<ConnectedNetwork> {
    let sizes = reader.members(cell::ConnectedSizes(router)).into_iter();
    let of_family = sizes.filter(|size| size.addr().is_ipv4() == address.is_ipv4());
    let mut lengths: Vec<u8> = of_family.map(|size| size.prefix_len()).collect();
    lengths.sort_unstable_by_key(|length| Reverse(*length));
    lengths.into_iter().find_map(|length| {
        let prefix = IpNet::new(address, length).ok()?.trunc();
        reader.first(cell::ConnectedAt(router, prefix))
    })
}

/// Returns the zero address with the family and prefix length of `network`, such as `0.0.0.0/24`.
fn size(network: IpNet) -> IpNet {
    match network {
        IpNet::V4(_) => IpNet::new(Ipv4Addr::UNSPECIFIED.into(), network.prefix_len()),
        IpNet::V6(_) => IpNet::new(Ipv6Addr::UNSPECIFIED.into(), network.prefix_len()),
    }
    .unwrap_or(network)
}

/// Reports that another router port on the switch already has the MAC or address `what`.
fn taken(
    reader: &mut Reader<'_>,
    port: Uuid,
    column: &'static str,
    claims: impl Relation<Member = Claim>,
    what: &str,
) {
    let other = reader.first(claims).map(Claim::port);
    let other = other.and_then(|other| reader.read(cell::ParsedRouterPort(other)));
    let other = other
        .map(|other| other.name.to_string())
        .unwrap_or_default();
    let message = format!(
        "{what} already belongs to router port {other:?} on this switch and is ignored here; change one of the two"
    );
    let row = reader.read(cell::RouterPortRow(port));
    if let Some(row) = row.cloned() {
        reader.diagnose(diagnostic(&row, column, message));
    }
}

/// Reports that another port of the router is connected to the same network.
fn overlap(reader: &mut Reader<'_>, port: Uuid, network: IpNet, other: Uuid) {
    let other = reader.read(cell::ParsedRouterPort(other));
    let other = other
        .map(|other| other.name.to_string())
        .unwrap_or_default();
    let message = format!(
        "{} is already connected to this router by port {other:?} and is ignored here; remove one of the two",
        network.trunc()
    );
    if let Some(row) = reader.read(cell::RouterPortRow(port)).cloned() {
        reader.diagnose(diagnostic(&row, "networks", message));
    }
}

/// Returns a port's address in one of its connected networks. The caller does not become dependent
/// on the port's other networks.
pub(crate) fn address_in(reader: &mut Reader<'_>, port: Uuid, network: IpNet) -> Option<IpNet> {
    let router = reader.read(cell::RouterPort(port))?.router;
    let mut connected = reader.each(cell::ConnectedAt(router, network));
    connected.find(|it| it.port == port).map(|it| it.network)
}

/// Returns a port's secondary addresses: all but the first in each network. `None` if there are
/// none.
pub(crate) fn secondary(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<Vec<IpNet>>> {
    let addresses = &reader.read(cell::ParsedRouterPort(port))?.secondary;
    (!addresses.is_empty()).then(|| Arc::new(addresses.clone()))
}

/// OVN's option for the maximum length of packets through a router port.
const GATEWAY_MTU: &str = "gateway_mtu";
/// OVN's option that selects a table of static routes for the packets from a router port.
const ROUTE_TABLE: &str = "route_table";
/// Minimum MTU of every link (RFC 791).
const SMALLEST_MTU: u16 = 68;
