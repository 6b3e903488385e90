//! Finds the nodes on which a localnet port, which joins a switch to a physical network, is in use.
//!
//! If a node maps that network to a bridge (`ovn-bridge-mappings`), the controller connects the
//! bridge and reports the OpenFlow port of the connection, called a *plug*. The localnet port is in
//! use on each node that has a plug and belongs to the switch's *domain*: the switches and routers
//! that are connected to it (`domain.rs`).
//!
//! A node uses at most one localnet port of a switch, the one with the lowest UUID. With two, it
//! would have to forward packets between the physical networks.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::keys;

use super::domain::nodes_of_domain;
use super::switch_port::diagnostic;
use crate::cells::cell::{self, Reader};
use crate::network::node::{NodeName, Ofport};
use crate::output::compilation::unit::Unit;

/// Returns the nodes on which a localnet port is in use, each with the OpenFlow port of its plug.
pub(crate) fn plugs(
    reader: &mut Reader<'_>,
    port: Uuid,
) -> Option<Arc<BTreeMap<NodeName, Ofport>>> {
    let read = reader.read(cell::SwitchPort(port)).cloned()?;
    let switch = read.switch;
    let mut rivals: Vec<Arc<str>> = Vec::new();
    for other in reader.members(cell::LocalnetsOf(switch)) {
        if other < port
            && let Some(other) = reader.read(cell::SwitchPort(other))
        {
            rivals.push(Arc::clone(&other.name));
        }
    }
    let domain = nodes_of_domain(reader, switch);
    reader.put(cell::LocalnetsIn(domain.0), port);
    let mut plugs = BTreeMap::new();
    let mut overruled = None;
    for node in reader.members(cell::PluggedNodes(Arc::clone(&read.name))) {
        let is_unknown = reader.read(cell::Node(node.clone())).is_none();
        if is_unknown || !reader.contains(domain.clone(), node.clone()) {
            continue;
        }
        if let Some(rival) = first_plugged(reader, &node, &rivals) {
            overruled = overruled.or(Some((node, rival)));
            continue;
        }
        let plug = cell::Plug(node.clone(), Arc::clone(&read.name));
        let Some(ofport) = reader.read(plug).copied() else {
            continue;
        };
        reader.put(cell::NodesOfLocalnet(port), node.clone());
        reader.put(cell::Uplink(switch, node.clone()), port);
        // The node may hold no other port of the switch, and be in the domain only for a router.
        // Then nothing else demands the switch's multicast groups there.
        let groups = Unit::Groups(switch, node.clone());
        reader.demand(cell::CompiledUnit(groups));
        plugs.insert(node, ofport);
    }
    if let Some((node, rival)) = overruled
        && let Some(row) = reader.read(cell::SwitchPortRow(port)).cloned()
    {
        let message = format!(
            "node {node} is connected to this network and to that of port {rival:?}, and uses only the latter for this switch; disconnect it from one of them"
        );
        reader.diagnose(diagnostic(&row, "options", message));
    }
    Some(Arc::new(plugs))
}

/// Returns the known nodes with a plug for a localnet port of a switch, also those outside its
/// domain. A node may be listed twice.
pub(crate) fn plugged_nodes(reader: &mut Reader<'_>, switch: Uuid) -> Vec<NodeName> {
    let mut nodes = Vec::new();
    for port in reader.members(cell::LocalnetsOf(switch)) {
        if let Some(port) = reader.read(cell::SwitchPort(port)).cloned() {
            nodes.extend(reader.members(cell::PluggedNodes(Arc::clone(&port.name))));
        }
    }
    nodes.retain(|node| reader.read(cell::Node(node.clone())).is_some());
    nodes
}

/// Returns whether `node` has connected a physical network of a switch, and has a link to it.
pub(crate) fn is_linked(reader: &mut Reader<'_>, switch: Uuid, node: &NodeName) -> bool {
    let ports = reader.members(cell::LocalnetsOf(switch)).into_iter();
    let names = ports.filter_map(|it| Some(Arc::clone(&reader.read(cell::SwitchPort(it))?.name)));
    let names = Vec::from_iter(names);
    first_plugged(reader, node, &names).is_some() && !is_dead_on(reader, switch, node)
}

/// Returns whether `node` maps a physical network of a switch to a bridge without a link.
pub(crate) fn is_dead_on(reader: &mut Reader<'_>, switch: Uuid, node: &NodeName) -> bool {
    let Some(dead) = reader.read(cell::DeadNetworks(node.clone())).cloned() else {
        return false;
    };
    let mut ports = reader.members(cell::LocalnetsOf(switch)).into_iter();
    ports.any(|port| {
        let row = reader.read(cell::SwitchPortRow(port));
        let network = row.and_then(|it| it.options.get(keys::NETWORK_NAME));
        network.is_some_and(|it| dead.contains(it))
    })
}

/// Returns the first of these localnet ports that has a plug on `node`.
fn first_plugged(reader: &mut Reader<'_>, node: &NodeName, ports: &[Arc<str>]) -> Option<Arc<str>> {
    let mut ports = ports.iter();
    let found = ports.find(|port| {
        let plug = cell::Plug(node.clone(), Arc::clone(port));
        reader.read(plug).is_some()
    });
    found.cloned()
}
