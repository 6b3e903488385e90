//! Finds the candidates of a router, and makes all nodes of its domain watch them.
//!
//! The *candidates* are the nodes that may serve the router's gateway ports, and the first live one
//! is the *holder*. A *watch* checks by BFD that a node is alive (`edge/holder.rs`). The *domain*
//! is the set of switches and routers that are connected to the router.
//!
//! ```text
//!   gateway ports ─▶ Candidates ─▶ HolderGroup(router), GatewaysOfDomain ─▶ DomainWatches
//! ```
//!
//! Must not: leave out a node because the controller cannot reach it. Switches decide who is alive.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::{keys, nb};

use super::model::Candidates;
use crate::cells::cell::{self, Contribution, Reader};
use crate::edge::holder;
use crate::network::model::Link;
use crate::network::node::NodeName;
use crate::network::topology::domain::nodes_of_domain;
use crate::network::topology::localnet::{is_linked, plugged_nodes};
use crate::network::topology::residence::split;
use crate::network::topology::router_port::diagnostic;
use crate::output::compilation::unit::Unit;
use crate::tunnel::vxlan;

/// Returns the candidates of a router. The first gateway port with a known node decides, and ports
/// that disagree are reported. `None` if there are none, or if `options:chassis` names a node.
pub(crate) fn candidates(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<Candidates>> {
    let ports = reader.members(cell::GatewaysOf(router));
    if reader.read(cell::RouterChassis(router)).is_some() {
        return None;
    }
    if ports.is_empty() {
        return choose(reader, router).map(Arc::new);
    }
    let mut listed = Vec::new();
    for port in ports {
        let row = reader.read(cell::RouterPortRow(port)).cloned();
        listed.extend(row.map(|row| (of_port(reader, &row), row)));
    }
    let first = listed.iter().find(|(it, _)| !it.nodes.is_empty());
    for (own, row) in &listed {
        let message = match first {
            Some((first, _)) if first.nodes == own.nodes => continue,
            Some((first, decides)) => {
                let (nodes, decides) = (names(&first.nodes), &decides.name);
                match own.nodes.is_empty() {
                    true => format!(
                        "none of the listed nodes is known, so the port is on {nodes}, like the router; correct the names"
                    ),
                    false => format!(
                        "the port is on {nodes}, like the router's port {decides:?}: all gateway ports of a router have one holder; list the same nodes for both"
                    ),
                }
            }
            None => "none of the listed nodes is known, so the router is on every node and translates nothing; correct the names".to_owned(),
        };
        reader.diagnose(diagnostic(row, column_of(row), message));
    }
    let (first, _) = first?;
    let row = reader.read(cell::RouterRow(router))?;
    let lists = [&row.nat, &row.load_balancer, &row.load_balancer_group];
    if lists.iter().any(|list| !list.is_empty()) {
        reader.contribute(Contribution::GatewayZone(router));
    }
    let mut candidates = first.clone();
    prefer_linked(reader, router, &mut candidates.nodes);
    Some(Arc::new(candidates))
}

/// Moves the nodes that lack physical networks of a router, or their links, behind the others.
/// Their tunnels work, so no watch would fail. The networks of gateway ports count first.
fn prefer_linked(reader: &mut Reader<'_>, router: Uuid, nodes: &mut [NodeName]) {
    if nodes.len() > 1 {
        let switches = physical_switches(reader, router);
        nodes.sort_by_cached_key(|node| {
            let lost = switches.iter().filter(|it| !is_linked(reader, *it.0, node));
            let (outside, inside): (Vec<_>, Vec<_>) = lost.partition(|it| *it.1);
            (outside.len(), inside.len())
        });
    }
}

/// Returns the switches of a router that have a physical network, each with true if a gateway port
/// joins it.
fn physical_switches(reader: &mut Reader<'_>, router: Uuid) -> BTreeMap<Uuid, bool> {
    let mut switches = BTreeMap::new();
    for port in reader.members(cell::PhysicalPorts(router)) {
        if let Some(port) = reader.read(cell::RouterPort(port))
            && let Link::Switch { switch, .. } = port.link
        {
            *switches.entry(switch).or_default() |= port.is_gateway;
        }
    }
    switches
}

/// Chooses candidates for a router without a gateway port, because machines on a physical network
/// must find its MAC at one place. They are among the nodes with most of the router's networks. A
/// hash orders them, so a new node moves few routers.
fn choose(reader: &mut Reader<'_>, router: Uuid) -> Option<Candidates> {
    let ports = reader.members(cell::PhysicalPorts(router));
    let first = reader.read(cell::RouterPortRow(*ports.first()?)).cloned()?;
    if vxlan::is_used(reader) {
        return None;
    }
    let mut networks = BTreeMap::<NodeName, BTreeSet<Uuid>>::new();
    for switch in physical_switches(reader, router).into_keys() {
        for node in plugged_nodes(reader, switch) {
            networks.entry(node).or_default().insert(switch);
        }
    }
    let most = networks.values().map(BTreeSet::len).max()?;
    networks.retain(|_, own| own.len() == most);
    let mut nodes = Vec::from_iter(networks.into_keys());
    nodes.sort_by_cached_key(|node| Uuid::new_v5(&router, node.as_str().as_bytes()));
    nodes.truncate(CHOSEN);
    prefer_linked(reader, router, &mut nodes);
    Some(Candidates {
        nodes,
        is_listed: false,
        ..of_port(reader, &first)
    })
}

/// If a router has a holder, adds its candidates to its domain, and demands its flows and watches.
pub(crate) fn place(reader: &mut Reader<'_>, router: Uuid) {
    let Some(candidates) = split(reader, router) else {
        return;
    };
    let domain = nodes_of_domain(reader, router);
    for node in &candidates.nodes {
        reader.put(domain.clone(), node.clone());
    }
    reader.demand(cell::HolderGroup(router));
    reader.demand(cell::CompiledUnit(Unit::Redirect(router)));
    if candidates.nodes.len() > 1 {
        holder::row::watch_in_domain(reader, domain.0, &candidates.nodes);
    }
}

/// Gives each node of a domain a watch for each candidate of its routers. Many routers share few
/// candidates, so this is not done for each router.
pub(crate) fn domain_watches(reader: &mut Reader<'_>, component: Uuid) {
    let gateways = reader.members(cell::GatewaysOfDomain(component));
    for user in reader.members(cell::NodesOfDomain(component)) {
        holder::row::watch_from(reader, &user, &gateways);
    }
}

/// Returns the router ports on a switch, without the gateway ports of routers with
/// `dynamic_neigh_routers`. `None` if there is no such port.
pub(crate) fn static_ports(reader: &mut Reader<'_>, switch: Uuid) -> Option<Arc<[Uuid]>> {
    let mut ports = reader.members(cell::RouterPortsOn(switch));
    let count = ports.len();
    ports.retain(|port| {
        let port = reader.read(cell::RouterPort(*port));
        let router = port.filter(|it| it.is_gateway).map(|it| it.router);
        let row = router.and_then(|it| reader.read(cell::RouterRow(it)));
        !row.is_some_and(|it| keys::is_true(&it.options, "dynamic_neigh_routers"))
    });
    (ports.len() < count).then(|| ports.into())
}

/// Returns the candidates that one port lists. Its nodes may be empty.
fn of_port(reader: &mut Reader<'_>, port: &nb::LogicalRouterPort) -> Candidates {
    let report = |reader: &mut Reader<'_>, message| {
        reader.diagnose(diagnostic(port, column_of(port), message));
    };
    let group = port.ha_chassis_group;
    let group = group.and_then(|it| reader.read(cell::HaChassisGroupRow(it)).cloned());
    let (members, ids) = match &group {
        Some(group) => (holder::row::members(reader, group), &group.external_ids),
        None => {
            let members = port.gateway_chassis.iter().filter_map(|it| {
                let row = reader.read(cell::GatewayChassisRow(*it))?;
                Some((Reverse(row.priority), row.chassis_name.clone()))
            });
            (members.collect(), &port.external_ids)
        }
    };
    Candidates {
        port: port.uuid,
        is_listed: true,
        nodes: holder::row::ranked(reader, members, report),
        interval: holder::row::interval(reader, ids, report),
    }
}

const fn column_of(port: &nb::LogicalRouterPort) -> &'static str {
    match port.ha_chassis_group {
        Some(_) => "ha_chassis_group",
        None => "gateway_chassis",
    }
}

fn names(nodes: &[NodeName]) -> String {
    Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(" or ")
}

/// Number of candidates that weft chooses. Each node of the domain watches them.
const CHOSEN: usize = 2;
