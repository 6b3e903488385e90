//! Finds the nodes that run a router, or parts of it.
//!
//! By default every node runs a router for its own packets. That does not work for NAT and load
//! balancers. Only the node that translated the first packet of a connection knows the connection,
//! so all its packets have to pass that node. The nodes that may translate are the router's
//! *homes*:
//!
//! | router | homes | other nodes |
//! | --- | --- | --- |
//! | with `options:chassis` | that node, its *residence* | send all its packets there |
//! | *split*: with a [gateway port](crate::edge::gateway_port) | the port's candidates | route between the inside switches |
//!
//! The *candidates* are the nodes that a gateway port lists. The first live one is the *holder*,
//! and other nodes *redirect* packets to it. Any other router on a physical network is split too,
//! but has no homes.
//!
//! VXLAN cannot carry a redirected packet. With it, the first candidate is the residence.

use std::sync::Arc;

use uuid::Uuid;
use weft_expr::NatSide;
use weft_schema::nb;

use crate::cells::cell::{self, Reader};
use crate::edge::gateway_port::model::Candidates;
use crate::network::model::{Link, RouterPort};
use crate::network::node::NodeName;
use crate::pipeline::zone;

/// Returns a router's `options:chassis`, unless it is missing or empty.
pub(super) fn chassis(row: &nb::LogicalRouter) -> Option<&str> {
    let chassis = row.options.get(CHASSIS).map(String::as_str);
    chassis.filter(|chassis| !chassis.is_empty())
}

/// Returns the only node that runs a router, or `None` if every node does. The node may be unknown.
pub(crate) fn residence(reader: &mut Reader<'_>, router: Uuid) -> Option<NodeName> {
    reader.read(cell::Residence(router)).cloned()
}

/// Returns the candidates of a router, if it is split.
pub(crate) fn split(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<Candidates>> {
    let candidates = reader.read(cell::Candidates(router)).cloned();
    candidates.filter(|_| residence(reader, router).is_none())
}

/// Returns the nodes that may translate for a router, the preferred one first. Empty if none does.
pub(crate) fn homes(reader: &mut Reader<'_>, router: Uuid) -> Vec<NodeName> {
    match residence(reader, router) {
        Some(node) => vec![node],
        None => {
            let listed = split(reader, router).filter(|it| it.is_listed);
            listed.map_or_else(Vec::new, |it| it.nodes.clone())
        }
    }
}

/// Returns the nodes that may use a router port. Empty if every node does. A split router uses a
/// port only on its holder, unless the port is an ordinary one on a switch without a physical
/// network.
pub(crate) fn homes_of_port(reader: &mut Reader<'_>, port: &RouterPort) -> Vec<NodeName> {
    let Some(candidates) = split(reader, port.router) else {
        return Vec::from_iter(residence(reader, port.router));
    };
    if let (Link::Switch { switch, .. }, false) = (&port.link, port.is_gateway)
        && reader.is_empty(cell::LocalnetsOf(*switch))
    {
        return Vec::new();
    }
    candidates.nodes.clone()
}

/// Like [`homes_of_port`], with the nodes that translate a *floating* address of the port: that of
/// a `NAT` row with `external_mac` and `logical_port`.
pub(crate) fn senders_of_port(
    reader: &mut Reader<'_>,
    port: Uuid,
    router_port: &RouterPort,
) -> Vec<NodeName> {
    let mut nodes = homes_of_port(reader, router_port);
    if router_port.is_gateway {
        let mut floating = reader.members(cell::FloatingNodes(port));
        floating.retain(|node| !nodes.contains(node));
        nodes.extend(floating);
    }
    nodes
}

/// Returns the conntrack zone in which a router translates one side. `None` if it has none.
pub(crate) fn zone_of(reader: &mut Reader<'_>, router: Uuid, side: NatSide) -> Option<u16> {
    match reader.read(cell::Candidates(router)).is_some() {
        true => zone::of_gateway_router(*reader.read(cell::GatewayZoneNumber(router))?, side),
        false => zone::of_router(*reader.read(cell::ZoneNumber(router))?, side),
    }
}

/// Returns the nodes on which `is_chassis_resident(port)` can be true. For a switch port, that is
/// its node. For `cr-NAME`, these are the homes of the router that has the port `NAME`.
pub(crate) fn nodes_of(reader: &mut Reader<'_>, port: &str) -> Vec<NodeName> {
    if let Some(gateway) = port.strip_prefix("cr-")
        && let Some(port) = reader.first(cell::RouterPortsNamed(Arc::from(gateway)))
    {
        let router = reader.first(cell::RoutersOf(port));
        return router.map_or_else(Vec::new, |router| homes(reader, router));
    }
    let port = reader.first(cell::SwitchPortsNamed(Arc::from(port)));
    let place = port.and_then(|port| reader.read(cell::Place(port)));
    Vec::from_iter(place.map(|place| place.node.clone()))
}

/// Returns the first of [`nodes_of`].
pub(crate) fn node_of(reader: &mut Reader<'_>, port: &str) -> Option<NodeName> {
    nodes_of(reader, port).into_iter().next()
}

/// For a router with homes, returns true if a gateway port chose them, and false if
/// `options:chassis` did. The NAT rules of the two kinds differ, as in OVN.
pub(crate) fn is_on_gateway_port(reader: &mut Reader<'_>, router: Uuid) -> bool {
    reader.read(cell::RouterChassis(router)).is_none()
}

/// Computes the cell with a router's `options:chassis`, which changes less often than the row.
pub(crate) fn read_chassis(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<str>> {
    let row = reader.read(cell::RouterRow(router))?;
    chassis(row).map(Arc::from)
}

/// Computes the cell with a router's residence. Other cells read it through [`residence`].
pub(crate) fn read(reader: &mut Reader<'_>, router: Uuid) -> Option<NodeName> {
    let chassis = reader.read(cell::RouterChassis(router)).cloned();
    let chassis = chassis.map(|name| known(reader, &name).unwrap_or(name));
    chassis.map(NodeName::from).or_else(|| {
        let first = reader
            .read(cell::Candidates(router))?
            .nodes
            .first()
            .cloned();
        first.filter(|_| !reader.is_empty(cell::VxlanPorts))
    })
}

/// Resolves a chassis name to a known node: first by the node's name, then by its `system-id`.
pub(crate) fn known(reader: &mut Reader<'_>, chassis: &str) -> Option<Arc<str>> {
    let by_id = reader.first(cell::NodesWithId(Arc::from(chassis)));
    let mut nodes = [NodeName::from(chassis)].into_iter().chain(by_id);
    let found = nodes.find(|node| reader.read(cell::Node(node.clone())).is_some());
    found.map(|node| node.shared())
}

/// OVN's option that binds a router to one node.
pub(super) const CHASSIS: &str = "chassis";
