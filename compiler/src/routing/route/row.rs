//! Parses static routes, and finds the router port that leads to each next hop.
//!
//! Routes with the same table, prefix and `policy` (by source or by destination) form a *group* of
//! equal-cost next hops (ECMP). A route that only one node uses (`options:weft-node`) is in no
//! group.
//!
//! If a packet enters the router by a port with `options:route_table`, only the static routes with
//! the same `route_table` apply to it. Connected networks apply to every packet.
//!
//! This file does not choose between routes. The priorities of their flows do that.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use uuid::Uuid;
use weft_schema::{keys, nb};

use crate::cells::cell::{self, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::Fact;
use crate::network::model::address;
use crate::network::node::NodeName;
use crate::network::topology::disabled;
use crate::network::topology::listed::listed_twice;
use crate::network::topology::router_port::connected_to;
use crate::routing::next_hop::row::is_down;
use crate::routing::route::model::{NextHop, Route, RouteTable, Side};

fn diagnostic(
    row: &nb::LogicalRouterStaticRoute,
    column: &'static str,
    message: String,
) -> Diagnostic {
    Diagnostic::of(row, "", column, message)
}

/// Parses a row, and indexes the route by its group, its next hop and its router port.
pub(crate) fn parse(reader: &mut Reader<'_>, route: Uuid) -> Option<Arc<Route>> {
    let row = reader.read(cell::RouteRow(route)).cloned()?;
    let router = reader.first(cell::RoutersOfRoute(route))?;
    let what = format!("the route for {}", row.ip_prefix);
    listed_twice(reader, cell::RoutersOfRoute(route), "static_routes", &what);
    match read(reader, &row, router) {
        Ok(read) if row.bfd.is_some_and(|it| is_down(reader, it)) => {
            // BFD reports the next hop as down, so the route is left out. The router must still
            // resolve the next hop, or the BFD session could not come up again.
            if let Some(hop) = &read.next_hop {
                crate::network::topology::neighbour::of_route(reader, route, hop);
            }
            None
        }
        Ok(read) => {
            let router = read.router;
            if !is_for_all(&read) {
                reader.put(cell::PartialRoutes(router), read.prefix);
            }
            if read.node.is_none() {
                let group = cell::RouteGroup(read.table_row(), read.side, read.prefix);
                reader.put(group, route);
            }
            if let Some(hop) = &read.next_hop {
                reader.put(cell::RoutesVia(router, hop.address), route);
                reader.put(cell::RoutesThrough(hop.port), route);
                if read.node.is_none() {
                    crate::network::topology::neighbour::of_route(reader, route, hop);
                }
            }
            Some(Arc::new(read))
        }
        // The next hop's port is only disabled, which needs no message.
        Err(("nexthop", _))
            if row
                .nexthop
                .parse()
                .is_ok_and(|it| disabled::leads_to(reader, router, it)) =>
        {
            None
        }
        Err((column, message)) => {
            let message = format!("the route is ignored: {message}");
            reader.diagnose(diagnostic(&row, column, message));
            None
        }
    }
}

/// Returns true if a route applies to every packet to its prefix, regardless of source, node and
/// ingress port.
fn is_for_all(route: &Route) -> bool {
    route.side == Side::Destination && route.node.is_none() && route.table == RouteTable::Only
}

/// Tells the computation of location prefixes about a route. These prefixes send packets straight
/// to the node of their destination and override all routes, so they must leave out routed
/// addresses.
///
/// They may cover a prefix if its packets are certain to be discarded. That requires a discarding
/// route for all packets, and no longer route for only some packets, which would be matched first.
pub(crate) fn static_prefix(reader: &mut Reader<'_>, route: Uuid) {
    let Some(read) = reader.read(cell::Route(route)).cloned() else {
        return;
    };
    let (router, prefix) = (read.router, read.prefix);
    let is_final = is_for_all(&read) && read.next_hop.is_none() && {
        let is_longer = |other: &IpNet| {
            other.addr().is_ipv4() == prefix.addr().is_ipv4()
                && other.prefix_len() > prefix.prefix_len()
        };
        !reader.each(cell::PartialRoutes(router)).any(is_longer)
    };
    let fact = if is_final {
        reader.put(cell::DiscardedPrefixes(router), prefix);
        Fact::Discarded(prefix)
    } else {
        let prefix = match read.side {
            Side::Destination => prefix,
            // A route by source can apply to any destination.
            Side::Source => everywhere(prefix),
        };
        reader.put(cell::StaticPrefixes(router), prefix);
        Fact::Static(prefix)
    };
    reader.contribute(Contribution::Fact(router, fact));
}

/// Returns the prefix of length 0 in the same family.
fn everywhere(prefix: IpNet) -> IpNet {
    match prefix {
        IpNet::V4(_) => IpNet::V4(Ipv4Net::default()),
        IpNet::V6(_) => IpNet::V6(Ipv6Net::default()),
    }
}

fn read(
    reader: &mut Reader<'_>,
    row: &nb::LogicalRouterStaticRoute,
    router: Uuid,
) -> Result<Route, (&'static str, String)> {
    let side = match row.policy.as_deref() {
        None | Some("dst-ip") => Side::Destination,
        Some("src-ip") => Side::Source,
        Some(other) => {
            return Err((
                "policy",
                format!("{other:?} is unknown; write dst-ip or src-ip"),
            ));
        }
    };
    let output = output_port(reader, row)?;
    let router = output.map_or(router, |(router, _)| router);
    let table = table(reader, row, router)?;
    let node = row.options.get(keys::NODE);
    let node = node.map(|node| NodeName::from(node.as_str()));
    let prefix = address::parse_prefix(&row.ip_prefix).ok_or_else(|| {
        let message = format!(
            "{:?} is not a prefix; write one such as 10.0.0.0/8",
            row.ip_prefix
        );
        ("ip_prefix", message)
    })?;
    if row.nexthop == "discard" {
        return Ok(Route {
            router,
            table,
            side,
            prefix,
            next_hop: None,
            node,
        });
    }
    let address: IpAddr = row.nexthop.parse().map_err(|_| {
        let message = format!(r#"{:?} is neither an address nor "discard""#, row.nexthop);
        ("nexthop", message)
    })?;
    if address.is_ipv4() != prefix.addr().is_ipv4() {
        let message = format!(
            "{address} and the prefix {prefix} are of different families; use the same one"
        );
        return Err(("nexthop", message));
    }
    let port = match output {
        Some((_, port)) => port,
        None => port_to(reader, router, address)?,
    };
    let next_hop = Some(NextHop { address, port });
    Ok(Route {
        router,
        table,
        side,
        prefix,
        next_hop,
        node,
    })
}

fn table(
    reader: &mut Reader<'_>,
    row: &nb::LogicalRouterStaticRoute,
    router: Uuid,
) -> Result<RouteTable, (&'static str, String)> {
    if row.route_table.is_empty() {
        return Ok(match reader.is_empty(cell::TabledPorts(router)) {
            true => RouteTable::Only,
            false => RouteTable::Main,
        });
    }
    let ports = cell::PortsOfTable(router, Arc::from(row.route_table.as_str()));
    reader.first(ports).map(RouteTable::Of).ok_or_else(|| {
        let message = format!(
            "no port of the router has options:route_table={:?}; set it on a port, or correct the name",
            row.route_table
        );
        ("route_table", message)
    })
}

/// Returns the router and the port that `output_port` names. As in OVN, the route then belongs to
/// this router, even if another one lists it.
fn output_port(
    reader: &mut Reader<'_>,
    row: &nb::LogicalRouterStaticRoute,
) -> Result<Option<(Uuid, Uuid)>, (&'static str, String)> {
    let name = row.output_port.as_deref().unwrap_or_default();
    if name.is_empty() || row.nexthop == "discard" {
        return Ok(None);
    }
    let port = reader.first(cell::RouterPortsNamed(Arc::from(name)));
    let router = port.and_then(|port| reader.first(cell::RoutersOf(port)));
    router.zip(port).map(Some).ok_or_else(|| {
        let message = format!("no router has a port {name:?}; correct the name, or remove it");
        ("output_port", message)
    })
}

/// Returns the router port that leads to a next hop: the one with the most specific network that
/// contains it, or else one with a host route to it.
pub(crate) fn port_to(
    reader: &mut Reader<'_>,
    router: Uuid,
    address: IpAddr,
) -> Result<Uuid, (&'static str, String)> {
    let why = match connected_to(reader, router, address) {
        Some(best) if best.network.addr() == address => "is the router's own address",
        Some(best) => return Ok(best.port),
        None => match crate::routing::host_route::row::port_to(reader, router, address) {
            Some(port) => return Ok(port),
            None => "is in no network of the router's ports",
        },
    };
    let message = format!("{address} {why}; use the address of another host in such a network");
    Err(("nexthop", message))
}
