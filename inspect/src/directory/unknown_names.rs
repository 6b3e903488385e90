//! Finds options of switch ports that name a node, a port or a network that does not exist, and
//! routers whose nodes lack a physical network.
//!
//! Clients write such a name before its object, and nodes connect after the controller starts. So
//! the compiler does not log these, and only a query reports those that are left.
//!
//! A localnet port is *plugged* on a node if that node has connected its physical network. The
//! *candidates* of a router are the nodes on which its gateway port may be active.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{HolderGroup, Update};
use weft_compiler::{Diagnostic, NodeName};
use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::requested_node;
use weft_schema::internal::{VIRTUAL_PARENTS, virtual_parents};
use weft_schema::nb::{LogicalRouter, LogicalRouterPort};
use weft_schema::{Table as _, keys};

use super::Directory;
use crate::words::list;

/// The remedy for a physical network without a link.
const NO_LINK: &str = "check the cable and the interfaces of its bridge there";

/// The names that only nodes know.
#[derive(Debug, Default)]
pub(super) struct OfNodes {
    system_ids: BTreeMap<NodeName, Arc<str>>,
    /// For each localnet port or localport, the nodes that have connected it.
    plugs: BTreeMap<Arc<str>, BTreeSet<NodeName>>,
    /// The physical networks without a link, for the nodes that have any.
    dead_networks: BTreeMap<NodeName, BTreeSet<String>>,
}

impl OfNodes {
    pub(super) fn apply(&mut self, input: &Update) {
        match input {
            Update::SystemId(node, Some(id)) => {
                self.system_ids.insert(node.clone(), Arc::clone(id));
            }
            Update::SystemId(node, None) => drop(self.system_ids.remove(node)),
            Update::DeadNetworks(node, networks) => match networks.is_empty() {
                true => drop(self.dead_networks.remove(node)),
                false => drop(self.dead_networks.insert(node.clone(), networks.clone())),
            },
            Update::Plug(node, port, ofport) => {
                let nodes = self.plugs.entry(Arc::clone(port)).or_default();
                match ofport {
                    Some(_) => nodes.insert(node.clone()),
                    None => nodes.remove(node),
                };
                if nodes.is_empty() {
                    self.plugs.remove(port);
                }
            }
            _ => {}
        }
    }
}

impl Directory {
    /// Returns a message for each such port, sorted. `nodes` has true for those that this replica
    /// programs. Ports of northd are left out, because their objects have the reason.
    pub(crate) fn unknown_names(&self, nodes: &BTreeMap<&str, bool>) -> BTreeSet<Diagnostic> {
        if nodes.is_empty() {
            return BTreeSet::new();
        }
        let ids = self.of_nodes.system_ids.values().map(AsRef::as_ref);
        let ids = BTreeSet::from_iter(ids);
        let is_node = |name: &str| nodes.contains_key(name) || ids.contains(name);
        // Another replica's nodes may have a physical network.
        let knows_networks = nodes.values().all(|is_kept| *is_kept);
        let ports = self.ports.values().filter(|it| it.enabled != Some(false));
        let ports = ports.filter(|port| !port.external_ids.contains_key(keys::OWNER));
        let found = ports.filter_map(|port| {
            let message = match port.kind.as_str() {
                "" => self.unknown_node(port, is_node),
                "localnet" if knows_networks => self.unknown_network(port).or_else(|| {
                    let nodes = list(self.nodes_without_link(port));
                    (!nodes.is_empty())
                        .then(|| format!("its physical network has no link on {nodes}; {NO_LINK}"))
                }),
                "virtual" => self.unknown_parent(port),
                _ => None,
            }?;
            Some(Diagnostic {
                table: PortRow::NAME,
                uuid: port.uuid,
                name: port.name.to_string(),
                column: "options",
                message,
            })
        });
        found.chain(self.localnets_without_addresses()).collect()
    }

    /// Returns a message for each localnet port to which its switch sends no unicast.
    fn localnets_without_addresses(&self) -> impl Iterator<Item = Diagnostic> {
        let ports = self.ports.values().filter(|it| it.enabled != Some(false));
        let ports = ports.filter(|it| it.kind == "localnet" && it.addresses.is_empty());
        ports.map(|port| Diagnostic {
            table: PortRow::NAME,
            uuid: port.uuid,
            name: port.name.to_string(),
            column: "addresses",
            message: "is empty, so no machine of its physical network gets a packet for its MAC; write unknown".to_owned(),
        })
    }

    /// Returns a message for each router port on a physical network that a node of its router
    /// lacks. `groups` has the candidates of routers.
    pub(crate) fn routers_off_their_networks(
        &self,
        groups: &BTreeMap<Uuid, Arc<HolderGroup>>,
    ) -> Vec<Diagnostic> {
        let (plugged, mut found) = (self.plugged_by_router_port(), Vec::new());
        for router in self.routers.values().filter(|_| !plugged.is_empty()) {
            let pinned = self.pinned_node(router);
            let candidates = groups
                .get(&router.uuid)
                .into_iter()
                .flat_map(|it| &it.candidates);
            let nodes = BTreeSet::from_iter(candidates.chain(&pinned));
            let ports = self.router_ports_of(router);
            found.extend(ports.filter(|it| it.enabled != Some(false)).filter_map(|port| {
                // A network without any node has a message of its own.
                let plugged = plugged.get(port.name.as_str()).filter(|it| !it.is_empty())?;
                let node = nodes.difference(plugged).next()?;
                Some(Diagnostic {
                    table: LogicalRouterPort::NAME,
                    uuid: port.uuid,
                    name: port.name.to_string(),
                    column: "networks",
                    message: format!(
                        "its physical network does not reach the port if {node} has the router; add the network to {} of that node",
                        keys::OVN_BRIDGE_MAPPINGS
                    ),
                })
            }));
        }
        found
    }

    /// Returns whether a node has connected a localnet port or a localport.
    pub(crate) fn is_plugged(&self, port: &str, node: &str) -> bool {
        let nodes = self.of_nodes.plugs.get(port);
        nodes.is_some_and(|it| it.contains(&NodeName::from(node)))
    }

    /// Returns the nodes on which the physical network of a localnet port has no link.
    pub(crate) fn nodes_without_link<'a>(
        &'a self,
        port: &'a PortRow,
    ) -> impl Iterator<Item = &'a NodeName> {
        let network = port.options.get(keys::NETWORK_NAME);
        let network = network.filter(|_| port.kind == "localnet");
        let all = self.of_nodes.dead_networks.iter();
        let dead = all.filter(move |(_, dead)| network.is_some_and(|it| dead.contains(it)));
        dead.map(|(node, _)| node)
    }

    /// Returns the nodes with a physical network of each router port's switch, if it has one.
    pub(super) fn plugged_by_router_port(&self) -> BTreeMap<&str, Arc<BTreeSet<&NodeName>>> {
        let (plugs, mut all) = (&self.of_nodes.plugs, BTreeMap::new());
        for switch in self
            .switches
            .values()
            .filter(|it| !plugs.is_empty() || !it.external_ids.contains_key(keys::OWNER))
        {
            let ports = || self.ports_of(switch);
            let mut localnets = ports()
                .filter(|it| it.kind == "localnet" && it.enabled != Some(false))
                .peekable();
            let is_physical = localnets.peek().is_some();
            let nodes = localnets.filter_map(|it| plugs.get(it.name.as_str()));
            let nodes = Arc::new(BTreeSet::from_iter(nodes.flatten()));
            if is_physical {
                let names = ports().filter_map(|it| it.options.get(keys::ROUTER_PORT));
                all.extend(names.map(|it| (it, Arc::clone(&nodes))));
            }
        }
        all
    }

    /// Returns the node that `options:chassis` pins a router to, by its name or `system-id`.
    pub(super) fn pinned_node(&self, router: &LogicalRouter) -> Option<NodeName> {
        let name = router.options.get("chassis")?.as_str();
        if self.node_addresses.contains_key(name) {
            return Some(name.into());
        }
        let mut ids = self.of_nodes.system_ids.iter();
        ids.find(|(_, id)| ***id == *name).map(|it| it.0.clone())
    }

    fn unknown_node(&self, port: &PortRow, is_node: impl Fn(&str) -> bool) -> Option<String> {
        let is_bound = self.binding_of(port).is_some();
        let node = requested_node(port).filter(|it| !(is_bound || it.is_empty() || is_node(it)))?;
        Some(format!(
            "the port cannot be on {node:?}: no such node is known; correct {}",
            keys::REQUESTED_CHASSIS
        ))
    }

    fn unknown_network(&self, port: &PortRow) -> Option<String> {
        let is_plugged = self.of_nodes.plugs.contains_key(port.name.as_str());
        let network = port.options.get(keys::NETWORK_NAME);
        let network = network.filter(|it| !(is_plugged || it.is_empty()))?;
        Some(format!(
            "no node is connected to the network {network:?}; add it to {} of a node, or correct {}",
            keys::OVN_BRIDGE_MAPPINGS,
            keys::NETWORK_NAME
        ))
    }

    fn unknown_parent(&self, port: &PortRow) -> Option<String> {
        let name = virtual_parents(port).find(|it| self.port(it).is_none())?;
        Some(format!(
            "no port is named {name:?}; correct {VIRTUAL_PARENTS}"
        ))
    }
}
