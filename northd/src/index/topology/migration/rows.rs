//! Rows of old pods: routes to the hosts of their nodes, and ports that stand for them in policies.
//!
//! An *old pod* still runs on the pod network that weft replaces.
//!
//! A node has one route for each of its `spec.podCIDRs`. An old pod outside them has a route of its
//! own, because some networks allocate addresses in their own way.
//!
//! The ports are on the switch `_old`, which has no router, and no interface ever has them. They
//! only add the addresses of old pods to the port groups that select these pods.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::RowId;
use weft_schema::nb::{LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort};

use super::Migration;
use crate::index::objects::id::PodId;
use crate::index::row::{Row, owned, static_route, unused_mac};
use crate::index::settings::joined;
use crate::index::topology::hosts::Hosts;

impl Migration {
    /// Returns the rows that may have changed; `None` for those that are gone. Must be called
    /// before the hosts' rows are taken, because the next hops follow from the hosts that changed.
    pub(crate) fn take_rows(&mut self, hosts: &Hosts) -> Vec<(Uuid, Option<Row>)> {
        if !self.is_active() {
            return Vec::new();
        }
        let mut nodes = std::mem::take(&mut self.dirty_nodes);
        nodes.extend(hosts.touched().iter().cloned());
        let mut pods = std::mem::take(&mut self.dirty_pods);
        if !nodes.is_empty() {
            let all = self.pods.iter();
            let on_nodes = all.filter(|(_, it)| it.node.iter().any(|node| nodes.contains(node)));
            pods.extend(on_nodes.map(|(id, _)| id.clone()));
        }
        let mut routes = Vec::new();
        for node in &nodes {
            routes.extend(routes_to(hosts, node, node, self.blocks_of(node)));
        }
        let mut rows = Vec::new();
        let mut has_other_ports = false;
        for pod in &pods {
            let (node, addresses) = self.place_of(pod).unzip();
            let (node, addresses) = (node.map_or("", |it| it), addresses.unwrap_or_default());
            let is_routed = |at: &IpNet| self.blocks_of(node).iter().any(|it| it.contains(at));
            let own = addresses.iter().copied().map(IpNet::from);
            let own: Vec<IpNet> = own.filter(|address| !is_routed(address)).collect();
            routes.extend(routes_to(hosts, node, &pod.to_string(), &own));
            let port = (port_id(pod), port(pod, &addresses));
            has_other_ports |= record(&mut self.ports, &port);
            rows.push(port);
        }
        if has_other_ports {
            rows.push(self.switch());
        }
        for route in routes {
            record(&mut self.routes, &route);
            rows.push(route);
        }
        rows
    }

    /// Static routes of the cluster's router.
    pub(crate) fn routes(&self) -> impl Iterator<Item = Uuid> {
        self.routes.iter().copied()
    }

    fn blocks_of(&self, node: &str) -> &[IpNet] {
        self.nodes.get(node).map_or(&[], |node| &node.blocks)
    }

    /// The switch of the old pods' ports, which exists while there are any.
    fn switch(&self) -> (Uuid, Option<Row>) {
        let uuid = RowId::<LogicalSwitch>::derived(SWITCH).uuid();
        let row = (!self.ports.is_empty()).then(|| LogicalSwitch {
            uuid,
            name: SWITCH.to_owned(),
            ports: self.ports.iter().copied().collect(),
            external_ids: owned([]),
            ..LogicalSwitch::default()
        });
        (uuid, row.map(Row::from))
    }
}

/// UUID of the port that stands for an old pod.
pub(crate) fn port_id(pod: &PodId) -> Uuid {
    RowId::<LogicalSwitchPort>::derived(&port_name(pod)).uuid()
}

fn port_name(pod: &PodId) -> String {
    format!("{SWITCH}_{}_{}", pod.namespace, pod.name)
}

fn port(pod: &PodId, addresses: &[IpAddr]) -> Option<Row> {
    addresses.first()?;
    let uuid = port_id(pod);
    let mac = unused_mac(uuid);
    let row = LogicalSwitchPort {
        uuid,
        name: port_name(pod),
        addresses: [format!("{mac} {}", joined(addresses, " "))].into(),
        external_ids: owned([]),
        ..LogicalSwitchPort::default()
    };
    Some(row.into())
}

/// Returns the IPv4 and the IPv6 route through a node's host. `owner` is the node or the pod that
/// has these prefixes. A route is `None` without a prefix or a host address of its family.
fn routes_to(
    hosts: &Hosts,
    node: &str,
    owner: &str,
    prefixes: &[IpNet],
) -> [(Uuid, Option<Row>); 2] {
    let hops = hosts.addresses_of(node);
    [("ipv4", true), ("ipv6", false)].map(|(family, is_ipv4)| {
        let name = format!("{SWITCH} {owner} {family}");
        let uuid = RowId::<LogicalRouterStaticRoute>::derived(&name).uuid();
        let prefix = prefixes.iter().find(|it| it.addr().is_ipv4() == is_ipv4);
        let hop = hops.iter().find(|it| it.is_ipv4() == is_ipv4);
        let route = |(to, hop): (&IpNet, &IpAddr)| static_route(uuid, to.trunc(), &hop.to_string());
        (uuid, prefix.zip(hop).map(route))
    })
}

/// Records whether a row exists. Returns whether that has changed.
fn record(existing: &mut BTreeSet<Uuid>, (uuid, row): &(Uuid, Option<Row>)) -> bool {
    match row {
        Some(_) => existing.insert(*uuid),
        None => existing.remove(uuid),
    }
}

/// Name of the switch. Names of namespaces cannot begin with an underscore.
const SWITCH: &str = "_old";
