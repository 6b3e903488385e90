//! Finds the domains of the network, and decides which of them are plain.
//!
//! A *domain* is a set of switches and routers (*datapaths*) that router ports join: a connected
//! component of their graph. A domain is *plain* if the destination address alone determines the
//! node of a routed packet. Nodes then need only a few address prefixes for each other node
//! (`model/location.rs`), instead of flows for each remote port. All of these must hold:
//!
//! - The domain has exactly one router, which runs on every node and has one port on each switch.
//! - No router port has an MTU or a static MAC binding, and no two connected networks overlap.
//! - No switch has a physical network, or hosts with addresses that no port lists.
//! - No two ports have the same IP address.
//! - No router policy or QoS rule has to see the packets that location prefixes would take.
//! - No route for only some packets (by source, route table or node) has a longer prefix than one
//!   of the connected networks.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use petgraph::graphmap::UnGraphMap;
use petgraph::visit::Dfs;
use rustc_hash::FxHashMap;
use uuid::Uuid;

use super::residence::chassis;
use crate::cells::cell::{self, ConnectedNetwork, Joined, Reader};
use crate::network::model::{Domains, Link, PlainRouter};

/// Finds the domain of each datapath with a link. A domain is named by the lowest UUID in it.
pub(crate) fn components(reader: &mut Reader<'_>) -> Arc<Domains> {
    let (mut graph, mut routers) = (UnGraphMap::<Uuid, ()>::new(), BTreeSet::new());
    for Joined(router, other) in reader.each(cell::Links) {
        graph.add_edge(*router, *other, ());
        routers.insert(*router);
    }
    let mut datapaths: Vec<Uuid> = graph.nodes().collect();
    datapaths.sort();
    let mut components = FxHashMap::default();
    for first in datapaths {
        if components.contains_key(&first) {
            continue;
        }
        let mut search = Dfs::new(&graph, first);
        while let Some(datapath) = search.next(&graph) {
            components.insert(datapath, first);
        }
    }
    // The lowest router comes last, and stays.
    let routers = routers.into_iter().rev();
    let routers = routers.filter_map(|it| Some((*components.get(&it)?, it)));
    Arc::new(Domains {
        first_routers: routers.collect(),
        components,
    })
}

/// Returns the router with the lowest UUID in a domain. `None` for a datapath without links.
pub(crate) fn first_router(reader: &mut Reader<'_>, component: Uuid) -> Option<Uuid> {
    let domains = reader.read(cell::Components)?;
    domains.first_routers.get(&component).copied()
}

/// Returns the name of a datapath's domain. A datapath without links is a domain of its own.
pub(crate) fn component(reader: &mut Reader<'_>, datapath: Uuid) -> Uuid {
    let components = reader.read(cell::Components);
    let component = components.and_then(|it| it.components.get(&datapath));
    component.copied().unwrap_or(datapath)
}

/// Returns the relation with the nodes that hold a port in a datapath's domain.
pub(crate) fn nodes_of_domain(reader: &mut Reader<'_>, datapath: Uuid) -> cell::NodesOfDomain {
    let component = reader.read(cell::Component(datapath)).copied();
    cell::NodesOfDomain(component.unwrap_or(datapath))
}

/// Returns the networks that router ports connect to a switch, longest prefix first.
pub(crate) fn subnets(reader: &mut Reader<'_>, switch: Uuid) -> Arc<Vec<ConnectedNetwork>> {
    let mut subnets = Vec::new();
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let networks = reader.read(cell::Connected(port));
        for network in networks.iter().flat_map(|networks| networks.iter()) {
            let network = network.trunc();
            subnets.push(ConnectedNetwork { network, port });
        }
    }
    subnets.sort_by_key(|subnet| (Reverse(subnet.network.prefix_len()), *subnet));
    Arc::new(subnets)
}

/// Returns the most specific network of a switch that contains `address`.
pub(crate) fn subnet_of(
    reader: &mut Reader<'_>,
    switch: Uuid,
    address: IpAddr,
) -> Option<ConnectedNetwork> {
    let mut subnets = reader.read(cell::Subnets(switch))?.iter();
    let subnet = subnets.find(|subnet| subnet.network.contains(&address));
    subnet.copied()
}

/// Returns true if a router and its ports allow a plain domain. [`plain`] also checks the addresses
/// and routes.
pub(crate) fn plain_shape(reader: &mut Reader<'_>, router: Uuid) -> bool {
    if !reader.options().plain_path {
        return false;
    }
    let row = reader.read(cell::RouterRow(router));
    row.is_some_and(|row| chassis(row).is_none()) && reader.is_empty(cell::IrregularPorts(router))
}

/// Adds a router port to `IrregularPorts` if it prevents a plain domain. Each port has its own
/// cell, because a router has one port for each namespace, and a new one must not recheck the
/// others.
pub(crate) fn port_shape(reader: &mut Reader<'_>, uuid: Uuid) {
    let Some(port) = reader.read(cell::ParsedRouterPort(uuid)).cloned() else {
        return;
    };
    let is_irregular = match port.link {
        Link::None => false,
        Link::Router { .. } => true,
        // Packets in a plain domain skip the stages that check the egress port's MTU and resolve
        // next hops.
        Link::Switch { switch, .. } => {
            if !reader.is_empty(cell::LocalnetsOf(switch)) {
                reader.put(cell::PhysicalPorts(port.router), uuid);
            }
            port.is_gateway
                || port.mtu.is_some()
                || !reader.is_empty(cell::MacBindingsOf(Arc::clone(&port.name)))
                || reader.count(cell::RouterPortsOn(switch)) != 1
                || !reader.is_empty(cell::Obstacles(switch))
        }
    };
    if is_irregular || overlaps(reader, port.router, uuid) {
        reader.put(cell::IrregularPorts(port.router), uuid);
    }
}

/// Returns true if a network of a port lies within another network of its router.
fn overlaps(reader: &mut Reader<'_>, router: Uuid, port: Uuid) -> bool {
    let networks = reader.read(cell::Connected(port)).cloned();
    let sizes = reader.members(cell::ConnectedSizes(router));
    networks.unwrap_or_default().iter().any(|network| {
        sizes
            .iter()
            .filter(|size| is_longer(network, size))
            .any(|size| {
                let around = IpNet::new_assert(network.addr(), size.prefix_len()).trunc();
                !reader.is_empty(cell::ConnectedAt(router, around))
            })
    })
}

/// Returns true if both prefixes are of one family, and the first is longer.
fn is_longer(one: &IpNet, other: &IpNet) -> bool {
    one.addr().is_ipv4() == other.addr().is_ipv4() && one.prefix_len() > other.prefix_len()
}

/// Returns true if the domain of a router is plain.
pub(crate) fn plain(reader: &mut Reader<'_>, router: Uuid) -> bool {
    reader.is(cell::PlainShape(router))
        && reader.is_empty(cell::DuplicateAddresses(router))
        && reader.is_empty(cell::UnlistedHops(router))
        && !reader.is(cell::HasOwnPolicies(router))
        && !is_overruled(reader, router)
}

/// Returns true if a route for only some packets has a longer prefix than a connected network. It
/// could win over that network, and then the destination alone would not determine the path.
fn is_overruled(reader: &mut Reader<'_>, router: Uuid) -> bool {
    let routes = reader.members(cell::PartialRoutes(router));
    if routes.is_empty() {
        return false;
    }
    let mut sizes = reader.each(cell::ConnectedSizes(router));
    sizes.any(|size| routes.iter().any(|route| is_longer(route, size)))
}

/// Returns the router of a switch, or `None` if the switch is not in a plain domain.
pub(crate) fn plain_router(reader: &mut Reader<'_>, switch: Uuid) -> Option<Arc<PlainRouter>> {
    let ports = reader.members(cell::RouterPortsOn(switch));
    let [port] = ports.as_slice() else {
        return None;
    };
    let router_port = reader.read(cell::RouterPort(*port)).cloned()?;
    let router = router_port.router;
    let direct = reader.read(cell::DirectRouter);
    let is_direct = direct.is_some_and(|it| it.router == router);
    reader.is(cell::Plain(router)).then(|| {
        Arc::new(PlainRouter {
            router,
            port: *port,
            mac: router_port.mac,
            is_direct,
        })
    })
}
