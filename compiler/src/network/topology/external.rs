//! Finds the nodes that serve an *external* port: a machine on a physical network, with no
//! interface on any node.
//!
//! All nodes of the port's `ha_chassis_group` reply to its DHCP requests. The replies are equal and
//! keep no state, so no single node has to be chosen.
//!
//! A localport is on several nodes, and only one may talk to the machine. So if the switch has a
//! localport, the nodes are *candidates*, and are watched like those of a router
//! (`edge/holder.rs`).

use std::sync::Arc;

use uuid::Uuid;

use super::domain::nodes_of_domain;
use super::localnet::is_linked;
use super::localport::interface;
use super::switch_port::diagnostic;
use crate::cells::cell::{self, Reader};
use crate::edge::holder;
use crate::network::model::{Place, SwitchPort};
use crate::network::node::NodeName;

/// Returns the known nodes of a port's group, and adds them to the nodes of its *domain*: the
/// switches and routers that are connected to its switch. Nodes without a link to the physical
/// network come last.
pub(crate) fn nodes(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<[NodeName]>> {
    let row = &reader.read(cell::SwitchPortRow(uuid)).cloned()?;
    let switch = reader.read(cell::SwitchPort(uuid))?.switch;
    let report = |reader: &mut Reader<'_>, message| {
        reader.diagnose(diagnostic(row, "ha_chassis_group", message));
    };
    let group = row.ha_chassis_group;
    let group = group.and_then(|it| reader.read(cell::HaChassisGroupRow(it)).cloned());
    let members = group.map_or_else(Vec::new, |it| holder::row::members(reader, &it));
    let mut nodes = holder::row::ranked(reader, members, report);
    nodes.sort_by_cached_key(|node| !is_linked(reader, switch, node));
    if nodes.is_empty() {
        let message = "the port gets no DHCP reply: name a group of nodes on its physical network";
        report(reader, message.to_owned());
    } else if reader.is_empty(cell::LocalnetsOf(switch)) {
        let message = "the port gets no DHCP reply: add a localnet port to its switch";
        reader.diagnose(diagnostic(row, "type", message.to_owned()));
    }
    reader.put(cell::ExternalPortsOn(switch), uuid);
    let domain = nodes_of_domain(reader, switch);
    for node in &nodes {
        reader.put(domain.clone(), node.clone());
    }
    if nodes.len() > 1 && !reader.is_empty(cell::LocalportsOf(switch)) {
        reader.demand(cell::HolderGroup(uuid));
        holder::row::watch_in_domain(reader, domain.0, &nodes);
    }
    Some(nodes.into())
}

/// Returns the places where the port's requests arrive. For each of its nodes on the physical
/// network, that is the name of the switch's localnet port, and its patch port there.
pub(crate) fn servers(
    reader: &mut Reader<'_>,
    uuid: Uuid,
    port: &SwitchPort,
) -> Vec<(Arc<str>, Place)> {
    let nodes = reader
        .read(cell::ExternalNodes(uuid))
        .cloned()
        .unwrap_or_default();
    let servers = nodes.iter().filter_map(|node| {
        let localnet = reader.first(cell::Uplink(port.switch, node.clone()))?;
        let name = Arc::clone(&reader.read(cell::SwitchPort(localnet))?.name);
        interface(reader, &name, node).map(|place| (name, place))
    });
    servers.collect()
}
