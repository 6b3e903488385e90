//! Residences: routers that are on one node alone.
//!
//! Such a router's pipeline runs on that node only. Routers that translate addresses or have load balancers need it: a connection is known only on the
//! node that translated its first packet, so all of its packets have to pass there. `options:chassis` of the router names the node. If it does not, a
//! gateway port decides, by `gateway_chassis` or `ha_chassis_group`.
//!
//! Must not: move a router when a node is unreachable; only rows and the list of nodes count.

use std::cmp::Reverse;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb;

use super::router_port::diagnostic;
use crate::cell::{self, Reader};
use crate::node::NodeName;

/// The node that a router's row names.
pub(super) fn chassis(row: &nb::LogicalRouter) -> Option<&str> {
    let chassis = row.options.get(CHASSIS).map(String::as_str);
    chassis.filter(|chassis| !chassis.is_empty())
}

/// The node that a router is on, if it is on one alone. The node may not exist.
pub(crate) fn residence(reader: &mut Reader<'_>, router: Uuid) -> Option<NodeName> {
    reader.read(cell::Residence(router)).cloned()
}

/// The node that `is_chassis_resident` is true on: that of a switch port, or of the router whose gateway port is named with the prefix `cr-`.
pub(crate) fn node_of(reader: &mut Reader<'_>, port: &str) -> Option<NodeName> {
    if let Some(gateway) = port.strip_prefix("cr-")
        && let Some(port) = reader.first(cell::RouterPortsNamed(Arc::from(gateway)))
    {
        let router = reader.first(cell::RoutersOf(port))?;
        return residence(reader, router);
    }
    let port = reader.first(cell::SwitchPortsNamed(Arc::from(port)))?;
    reader
        .read(cell::Place(port))
        .map(|place| place.node.clone())
}

/// Returns true if a router is on one node because of a gateway port. OVN has such a router on every node.
pub(crate) fn is_on_gateway_port(reader: &mut Reader<'_>, router: Uuid) -> bool {
    reader.read(cell::RouterChassis(router)).is_none()
}

/// Reads the node that a router's row names.
pub(crate) fn read_chassis(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<str>> {
    let row = reader.read(cell::RouterRow(router))?;
    chassis(row).map(Arc::from)
}

/// Finds the node of a router. Other cells call [`residence`], which returns the result.
pub(crate) fn read(reader: &mut Reader<'_>, router: Uuid) -> Option<NodeName> {
    let chassis = reader.read(cell::RouterChassis(router)).cloned();
    let chassis = chassis.map(|name| known(reader, &name).unwrap_or(name));
    let chassis = chassis.or_else(|| gateway(reader, router));
    chassis.map(NodeName::from)
}

/// The node that a router is on because of its gateway port. If it has several such ports, the first one with a known node decides.
fn gateway(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<str>> {
    let mut home: Option<(Arc<str>, String)> = None;
    let mut others = Vec::new();
    for port in reader.members(cell::GatewaysOf(router)) {
        let port = reader.read(cell::RouterPortRow(port));
        let Some(port) = port.cloned() else { continue };
        match (preferred(reader, &port), &home) {
            (Some(node), None) => home = Some((node, port.name.clone())),
            (Some(node), Some((there, _))) if node == *there => {}
            (found, _) => others.push((port, found.is_some())),
        }
    }
    for (port, is_elsewhere) in others {
        let column = match port.ha_chassis_group {
            Some(_) => "ha_chassis_group",
            None => "gateway_chassis",
        };
        let message = match &home {
            Some((node, first)) if is_elsewhere => format!(
                "the port is on {node}, like the router's port {first:?}: gateway ports on different nodes are not supported yet; choose the same node for both"
            ),
            Some((node, _)) => {
                format!("none of the listed nodes is known, so the port is on {node}, like the router; correct the names")
            }
            None => "none of the listed nodes is known, so the router is on every node and translates nothing; correct the names".to_owned(),
        };
        reader.diagnose(diagnostic(&port, column, message));
    }
    home.map(|(node, _)| node)
}

/// The known node with the highest priority among those that may have a gateway port.
fn preferred(reader: &mut Reader<'_>, port: &nb::LogicalRouterPort) -> Option<Arc<str>> {
    let mut candidates: Vec<(Reverse<i64>, String)> = Vec::new();
    match port.ha_chassis_group {
        Some(group) => {
            let group = reader.read(cell::HaChassisGroupRow(group));
            let group = group.cloned();
            for candidate in group.iter().flat_map(|group| &group.ha_chassis) {
                let row = reader.read(cell::HaChassisRow(*candidate));
                candidates.extend(row.map(|row| (Reverse(row.priority), row.chassis_name.clone())));
            }
        }
        None => {
            for candidate in &port.gateway_chassis {
                let row = reader.read(cell::GatewayChassisRow(*candidate));
                candidates.extend(row.map(|row| (Reverse(row.priority), row.chassis_name.clone())));
            }
        }
    }
    candidates.sort();
    let mut names = candidates.iter().map(|(_, name)| name.as_str());
    names.find_map(|name| known(reader, name))
}

/// The name of the known node that has this name, or else this `system-id`.
fn known(reader: &mut Reader<'_>, chassis: &str) -> Option<Arc<str>> {
    let by_id = reader.first(cell::NodesWithId(Arc::from(chassis)));
    let mut nodes = [NodeName::from(chassis)].into_iter().chain(by_id);
    let found = nodes.find(|node| reader.read(cell::Node(node.clone())).is_some());
    found.map(|node| node.shared())
}

/// The node of a router: OVN's key.
pub(super) const CHASSIS: &str = "chassis";
