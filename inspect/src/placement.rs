//! Invents the nodes of a network that exists only as rows, so that a compiler can trace in it.
//!
//! Each port is assumed to be on the node that its row requests, and each localnet port on all
//! nodes. Logical flows do not depend on which nodes are connected, or on their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use weft_compiler::internal::{Update, Uplinks};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, Node, NodeName, Ofport};
use weft_schema::internal::PortRow;
use weft_schema::internal::RowUpdate;
use weft_schema::internal::live_migration::requested_nodes;
use weft_schema::keys;

/// Returns the compiler's inputs for rows, with nodes for their ports. Ports that request no node
/// are on `default_node`.
#[must_use]
pub fn with_nodes(changes: Vec<RowUpdate>, default_node: Option<&str>) -> Vec<Update> {
    let mut ports = Vec::from_iter(changes.iter().filter_map(|change| match change {
        RowUpdate::LogicalSwitchPort(_, row) => row.as_deref(),
        _ => None,
    }));
    ports.sort_by_key(|port| &port.name);
    let mut inputs = place(&ports, default_node);
    inputs.extend(changes.into_iter().map(Update::Nb));
    inputs
}

/// Creates the nodes that ports request, and binds each port to its node.
fn place(ports: &[&PortRow], default_node: Option<&str>) -> Vec<Update> {
    let mut inputs = Vec::new();
    let requested = Vec::from_iter(ports.iter().filter_map(|port| {
        let is_interface = port.kind.is_empty() && port.parent_name.is_none();
        let node = port
            .options
            .get(keys::REQUESTED_CHASSIS)
            .map(|nodes| requested_nodes(nodes).0);
        Some((
            port.name.as_str(),
            node.or(default_node.filter(|_| is_interface))?,
        ))
    }));
    let nodes: BTreeSet<&str> = requested.iter().map(|(_, node)| *node).collect();
    let tunnel_ofport =
        Ofport::new(TUNNEL_OFPORT).expect("the tunnel port is in the range of OpenFlow ports");
    for (number, node) in (1..).zip(&nodes) {
        let name = NodeName::from(*node);
        let address = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits().saturating_add(number));
        let node = Node {
            encap_ip: IpAddr::V4(address),
            tunnel_ofport,
        };
        // Only the nodes themselves know in which networks they can hold addresses.
        inputs.push(Update::Uplinks(name.clone(), Some(Uplinks::Unknown)));
        // No OpenFlow is needed for any node.
        inputs.push(Update::Kept(name.clone(), false));
        inputs.push(Update::Node(name, Some(node)));
    }
    // Localnet ports and localports are assumed to be on every node. Only the nodes themselves know
    // which they have.
    let is_local = |kind: &str| matches!(kind, "localnet" | "localport");
    let localnets = ports.iter().filter(|port| is_local(&port.kind));
    let plug = Ofport::new(PLUG_OFPORT).expect("in the range of OpenFlow ports");
    for port in localnets {
        let name: Arc<str> = Arc::from(port.name.as_str());
        for node in &nodes {
            inputs.push(Update::Plug((*node).into(), Arc::clone(&name), Some(plug)));
        }
    }
    let mut last: BTreeMap<&str, u16> = BTreeMap::new();
    for (port, node) in requested {
        let number = last.entry(node).or_default();
        *number = number.saturating_add(1);
        // `None` if the node has more ports than OpenFlow has numbers. Such a port is treated as if
        // no node had it.
        let binding = Ofport::new(*number).map(|ofport| Binding {
            node: NodeName::from(node),
            ofport,
            enforced_mtu: None,
        });
        inputs.push(Update::Binding(Arc::from(port), binding));
    }
    inputs
}

/// OpenFlow port of localnet ports. Logical flows do not contain it.
const PLUG_OFPORT: u16 = 64_000;
/// The nodes' tunnel addresses follow this one, which is reserved (RFC 1112), so no trace names
/// them. They must differ, but appear in no output.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);
