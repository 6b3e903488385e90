//! Finds the node of each switch port, and fills the sets of nodes that depend on it.
//!
//! Flows are addressed to sets such as "the nodes with a port of this switch". Each set is a
//! relation. A bound port puts its node into all sets that it qualifies the node for, and the
//! engine counts these entries. So a node leaves a set with its last such port, and no code scans
//! the ports.
//!
//! A *domain* is a set of connected switches and routers (`domain.rs`). The `Fact`s about addresses
//! are the input for *location prefixes*: the few prefixes by which other nodes find all addresses
//! of a node (`model/location.rs`).

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::keys;

use super::domain::nodes_of_domain;
use super::residence::{CHASSIS, residence};
use super::switch_port::derived_port;
use crate::cells::cell::{self, ConnectedNetwork, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::guest::live_migration;
use crate::network::model::{
    Fact, Link, Place, SubnetPlacement, SwitchPort, derived_mac, encoded_address,
};
use crate::network::node::NodeName;
use crate::routing::host_route;
use crate::routing::host_route::row::Reach;

/// Returns the node and the OpenFlow port of a switch port, or `None` if it is not bound on a known
/// node. Also adds the node to the sets of nodes, records the location of the port's addresses, and
/// has the port [enrolled](super::enrolment).
pub(crate) fn place(reader: &mut Reader<'_>, port: Uuid) -> Option<Place> {
    let switch_port = reader.read(cell::SwitchPort(port)).cloned()?;
    if switch_port.localnet.is_some() || switch_port.kind.is_placeless() {
        return None;
    }
    let interface = switch_port.nest.as_ref().map(|nest| &nest.parent);
    let interface = Arc::clone(interface.unwrap_or(&switch_port.name));
    let binding = reader.read(cell::Binding(interface)).cloned()?;
    let node = binding.node;
    reader.read(cell::Node(node.clone()))?;
    let switch = switch_port.switch;
    let domain = nodes_of_domain(reader, switch);
    let target = live_migration::row::target(reader, &switch_port, &node);
    // The target of a migration joins the same sets of nodes, but addresses stay at the source.
    let second = target.as_ref().map(|it| &it.node);
    for node in [&node].into_iter().chain(second) {
        reader.put(domain.clone(), node.clone());
        join_switch(reader, (port, &switch_port), node);
    }
    reader.demand(cell::Enrolled(port));
    // Another network routes the packets of a covered port.
    if !switch_port.is_covered {
        join_subnets(reader, (port, &switch_port), (&node, second));
    }
    Some(Place {
        node,
        ofport: binding.ofport,
        enforced_mtu: binding.enforced_mtu,
        target,
        activation: None,
    })
}

/// Records the location of a port's addresses, and adds its node and the target of its migration to
/// the sets of their subnets.
fn join_subnets(
    reader: &mut Reader<'_>,
    (port, switch_port): (Uuid, &SwitchPort),
    (node, target): (&NodeName, Option<&NodeName>),
) {
    let (switch, nodes) = (switch_port.switch, || [node].into_iter().chain(target));
    // In a *switched* subnet, which spans nodes, routers compute the destination MAC from the IP
    // address. If this port's MAC is derived from an address that it does not have, it would
    // receive that address's packets. So that subnet must not be switched.
    for foreign in switch_port.addresses.iter().filter_map(|(mac, ips)| {
        let encoded = IpAddr::V4(encoded_address(*mac)?);
        (!ips.contains(&encoded)).then_some(encoded)
    }) {
        if let Some(subnet) = reader.read(cell::SubnetOf(switch, foreign)).copied() {
            reader.put(cell::Underived(switch, subnet.network), port);
        }
    }
    // A port is *apart* if it needs flows of its own, because its MAC and addresses do not follow
    // from one number.
    let is_apart = derived_port(reader, switch_port).is_none();
    let mut is_in_no_subnet = switch_port.ips().next().is_none() || switch_port.takes_unknown;
    for (mac, ip) in switch_port.ips() {
        let ConnectedNetwork {
            network,
            port: router_port,
        } = match host_route::row::reach(reader, switch, ip) {
            Reach::Subnet(subnet) => subnet,
            Reach::HostRoute(routes, _) => {
                host_route::row::locate(reader, routes.router_port.router, (port, ip), node);
                continue;
            }
            Reach::None => {
                is_in_no_subnet = true;
                continue;
            }
        };
        for node in nodes() {
            reader.put(cell::NodesOfSubnet(switch, network), node.clone());
            if is_apart {
                reader.put(cell::NodesApart(switch, network), node.clone());
            }
        }
        if Some(mac) != derived_mac(ip) {
            reader.put(cell::Underived(switch, network), port);
        }
        let router_port = reader.read(cell::RouterPort(router_port));
        if let Some(router) = router_port.map(|port| port.router) {
            reader.contribute(Contribution::Fact(router, Fact::At(ip, node.clone(), port)));
        }
    }
    for node in nodes().filter(|_| is_in_no_subnet) {
        reader.put(cell::NodesOfNoSubnet(switch), node.clone());
    }
}

/// Adds the node of a port to the sets of the port's switch.
fn join_switch(reader: &mut Reader<'_>, (port, switch_port): (Uuid, &SwitchPort), node: &NodeName) {
    let switch = switch_port.switch;
    reader.put(cell::NodesOfSwitch(switch), node.clone());
    if !switch_port.is_covered {
        reader.put(cell::PortsAt(switch, node.clone()), port);
    }
    if switch_port.is_host {
        reader.put(cell::HostsAt(node.clone()), port);
    }
    if switch_port.is_unguarded() {
        reader.put(cell::NodesUnguarded(switch), node.clone());
    }
    if switch_port.takes_unknown {
        reader.put(cell::NodesOfUnknown(switch), node.clone());
        reader.put(cell::UnknownPortsAt(switch, node.clone()), port);
    }
}

/// If a router runs on only one node, adds that node to its domain, even if it holds no port.
pub(crate) fn resident_node(reader: &mut Reader<'_>, router: Uuid) {
    let Some(node) = residence(reader, router) else {
        return;
    };
    if reader.read(cell::Node(node.clone())).is_none() {
        let row = reader.read(cell::RouterRow(router));
        let name = row.map_or_else(String::new, |row| row.name.clone());
        reader.diagnose(Diagnostic {
            table: "Logical_Router",
            uuid: router,
            name,
            column: "options",
            message: format!(
                "{CHASSIS}={node} is not a known node, so the router forwards nothing; correct the name, or add the node"
            ),
        });
        return;
    }
    let domain = nodes_of_domain(reader, router);
    reader.put(domain, node);
}

/// Classifies a subnet of a router port by the nodes that its ports are on. Returns `None` if no
/// special case applies. Location prefixes then follow from the single addresses.
pub(crate) fn subnet_placement(
    reader: &mut Reader<'_>,
    port: Uuid,
    network: IpNet,
) -> Option<SubnetPlacement> {
    let own = super::router_port::address_in(reader, port, network)?.addr();
    let router_port = reader.read(cell::RouterPort(port)).cloned()?;
    let Link::Switch { switch, .. } = router_port.link else {
        return None;
    };
    let inside = reader.members(cell::NodesOfSubnet(switch, network));
    let is_derived = reader.is_empty(cell::Underived(switch, network));
    let mut nodes = reader.members(cell::NodesOfNoSubnet(switch));
    nodes.extend(inside.iter().cloned());
    nodes.sort();
    nodes.dedup();
    let locate = |fact| Contribution::Fact(router_port.router, fact);
    match nodes.as_slice() {
        // This identifies a block that northd has reserved for one node: only there does the router
        // use the network's first address.
        [] if own == network.network() && is_of_northd(reader, port) => {
            Some(SubnetPlacement::Vacant)
        }
        [node] => {
            reader.contribute(locate(Fact::At(own, node.clone(), port)));
            Some(SubnetPlacement::OneNode(node.clone()))
        }
        _ if inside.len() > 1 && is_derived => {
            reader.contribute(locate(Fact::Switched(network)));
            reader.put(cell::SwitchedNetworks(port), network);
            Some(SubnetPlacement::Switched)
        }
        _ => None,
    }
}

fn is_of_northd(reader: &mut Reader<'_>, router_port: Uuid) -> bool {
    let row = reader.read(cell::RouterPortRow(router_port));
    let owner = row.and_then(|row| row.external_ids.get(keys::OWNER));
    owner.is_some_and(|owner| owner == keys::OWNER_NORTHD)
}
