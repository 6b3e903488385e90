//! Finds the interfaces of a *localport*: a port that is on every node with an interface for it.
//!
//! The controller reports each interface as a *plug*: the OpenFlow port for a port's name on a
//! node. A *place* is a node together with such an OpenFlow port.

use std::sync::Arc;

use uuid::Uuid;

use super::domain::nodes_of_domain;
use crate::cells::cell::{self, Reader};
use crate::network::model::{Place, PortKind};
use crate::network::node::NodeName;
use crate::output::compilation::unit::Unit;

/// Returns the interfaces of a localport, sorted by node. Also adds their nodes to the switch, and
/// demands their flows.
pub(crate) fn interfaces(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<[Place]>> {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let port = port.filter(|port| port.kind == PortKind::Localport)?;
    let domain = nodes_of_domain(reader, port.switch);
    reader.put(cell::LocalportsOf(port.switch), uuid);
    let mut places = Vec::new();
    for node in reader.members(cell::PluggedNodes(Arc::clone(&port.name))) {
        let Some(place) = interface(reader, &port.name, &node) else {
            continue;
        };
        reader.put(domain.clone(), node.clone());
        reader.put(cell::NodesOfSwitch(port.switch), node.clone());
        reader.put(cell::PortsAt(port.switch, node.clone()), uuid);
        reader.demand(cell::CompiledUnit(Unit::Groups(port.switch, node.clone())));
        reader.demand(cell::CompiledUnit(Unit::Localport(uuid, node)));
        places.push(place);
    }
    Some(places.into())
}

/// Returns the interface of a localport on a node. `None` if the node has none, or is unknown.
pub(crate) fn interface(
    reader: &mut Reader<'_>,
    name: &Arc<str>,
    node: &NodeName,
) -> Option<Place> {
    reader.read(cell::Node(node.clone()))?;
    Some(Place {
        node: node.clone(),
        ofport: *reader.read(cell::Plug(node.clone(), Arc::clone(name)))?,
        enforced_mtu: None,
        target: None,
        activation: None,
    })
}

/// Returns all interfaces of a switch port of any type.
pub(crate) fn places(reader: &mut Reader<'_>, uuid: Uuid) -> Vec<Place> {
    if let Some(place) = reader.read(cell::Place(uuid)) {
        return place.with_target().cloned().collect();
    }
    let port = reader.read(cell::SwitchPort(uuid));
    if port.is_none_or(|port| port.kind != PortKind::Localport) {
        return Vec::new();
    }
    let interfaces = reader.read(cell::Localport(uuid));
    interfaces.map_or_else(Vec::new, |it| it.to_vec())
}
