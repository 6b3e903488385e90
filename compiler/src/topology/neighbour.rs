//! Switches with hosts that no port lists. Routers ask for their MACs, so the domain of such a switch is not plain.
//!
//! Must not: assume such hosts only because port security is off. Most switches that are written by hand would leave the plain path.

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;

use super::domain::nodes_of_domain;
use super::residence;
use crate::cell::{self, Obstacle, Reader};
use crate::compilation::unit::Unit;
use crate::model::{Link, ParsedSwitchPort};
use crate::node::NodeName;
use crate::route::model::NextHop;

/// Records a port with `unknown`, with a MAC that has no address, or with port security for more addresses than it lists.
pub(super) fn of_port(reader: &mut Reader<'_>, uuid: Uuid, parsed: &ParsedSwitchPort) {
    let port = &parsed.claimed;
    let listed = || port.addresses.iter().flat_map(|(_, ips)| ips);
    let is_listed = |network: &IpNet| listed().any(|ip| IpNet::from(*ip) == *network);
    let mut allowed = port.security.iter().flat_map(|entry| &entry.networks);
    if port.takes_unknown || parsed.has_bare_mac || !allowed.all(is_listed) {
        reader.put(cell::Obstacles(port.switch), Obstacle::UnknownAddresses);
        record(reader, port.switch, uuid);
    }
}

/// Records a route if no port lists its next hop.
pub(crate) fn of_route(reader: &mut Reader<'_>, route: Uuid, hop: &NextHop) {
    if let Some(port) = reader.read(cell::RouterPort(hop.port)).cloned()
        && let Link::Switch { switch, .. } = port.link
        && reader.is_empty(cell::AddressClaims(switch, hop.address))
    {
        reader.put(cell::UnlistedHops(port.router), route);
        record(reader, switch, route);
    }
}

fn record(reader: &mut Reader<'_>, switch: Uuid, row: Uuid) {
    reader.put(cell::UnlistedHosts(switch), row);
    reader.demand(cell::AskingNodes(switch));
}

/// The nodes of a switch's routers. Each needs the groups of the switch, even without a port of it.
pub(crate) fn asking_nodes(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> Option<Arc<BTreeSet<NodeName>>> {
    if reader.is_empty(cell::UnlistedHosts(switch)) {
        return None;
    }
    let mut nodes = BTreeSet::new();
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let router = reader.read(cell::RouterPort(port))?.router;
        let domain = nodes_of_domain(reader, router);
        match residence(reader, router) {
            Some(node) => nodes.extend([node]),
            None => nodes.extend(reader.members(domain)),
        }
    }
    for node in &nodes {
        reader.demand(cell::PlacedUnit(Unit::Groups(switch, node.clone())));
    }
    (!nodes.is_empty()).then(|| Arc::new(nodes))
}
