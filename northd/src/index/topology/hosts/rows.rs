//! Rows of hosts: a switch with a port for each, and routes to them.
//!
//! A *host* is a node's own network stack. Its port connects it to the pod network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::PortRow;
use weft_schema::internal::settings::Encapsulation;
use weft_schema::internal::{cilium, direct, vxlan};
use weft_schema::nb::{LoadBalancer, LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort};
use weft_schema::service::NODE_PORTS;
use weft_schema::{RowId, keys};

use super::{Hosts, ROUTER, health};
use crate::index::ipam::addressing::{low_bits, mac};
use crate::index::ipam::choice::address_at;
use crate::index::row::{
    Row, everything, owned, port_pair, router_side_id, router_side_name, static_route,
    switch_side_id,
};
use crate::index::settings::joined;

impl Hosts {
    /// Returns whether the hosts' switch exists: it does if there is a host.
    pub(crate) fn has_switch(&self) -> bool {
        !self.numbers.is_empty()
    }

    /// The rows of hosts that changed, and those that hosts share; `None` for rows that are gone.
    /// `groups` are the load balancer groups of the hosts' switch.
    pub(crate) fn take_rows(&mut self, groups: Vec<Uuid>) -> Vec<(Uuid, Option<Row>)> {
        if self.settings.features.is_policy_only {
            return self.take_covered_rows();
        }
        let touched = std::mem::take(&mut self.touched);
        let mut rows = Vec::new();
        if touched.is_empty() {
            return rows;
        }
        for node in &touched {
            rows.push((port_id(node), self.port(node).map(Row::from)));
            for is_ipv4 in [true, false] {
                let route = self.route(node, is_ipv4);
                rows.push((route_id(node, is_ipv4), route.map(Row::from)));
            }
        }
        let pair = self.has_switch().then(|| self.router_pair());
        let (switch_side, router_side) = pair.unzip();
        rows.push((switch_side_id(JOIN), switch_side));
        rows.push((router_port_id(), router_side));
        for cidr in &self.settings.cluster_cidrs {
            let row = self.has_switch().then(|| discard(cidr));
            rows.push((discard_id(cidr), row));
        }
        let unserved = self.has_switch().then(unserved_node_ports);
        rows.push((unserved_id(), unserved.map(Row::from)));
        rows.push((health::row_id(), self.health_row().map(Row::from)));
        rows.push((switch_id(), self.switch(groups)));
        rows
    }

    /// The hosts' switch, if it exists.
    pub(crate) fn switch(&self, groups: Vec<Uuid>) -> Option<Row> {
        if !self.has_switch() {
            return None;
        }
        let mut ports: Vec<Uuid> = self.numbers.keys().map(|node| port_id(node)).collect();
        ports.push(switch_side_id(JOIN));
        ports.sort_unstable();
        let mut load_balancer = vec![unserved_id()];
        load_balancer.extend(self.health_row().map(|row| row.uuid));
        load_balancer.sort_unstable();
        let row = LogicalSwitch {
            uuid: switch_id(),
            name: JOIN.to_owned(),
            ports,
            load_balancer,
            load_balancer_group: groups,
            // The switch is on every node, and each node has the MACs of all hosts.
            external_ids: owned([(weft_schema::internal::MULTICAST, "false")]),
            ..LogicalSwitch::default()
        };
        Some(row.into())
    }

    /// Static routes of the cluster's router: to each node's host, and those that discard.
    pub(crate) fn routes(&self) -> Vec<Uuid> {
        let mut routes = Vec::new();
        for network in &self.settings.join_cidrs {
            let nodes = self.numbers.keys();
            routes.extend(nodes.map(|node| route_id(node, network.addr().is_ipv4())));
        }
        if self.has_switch() {
            routes.extend(self.settings.cluster_cidrs.iter().map(discard_id));
        }
        routes.sort_unstable();
        routes
    }

    fn port(&self, node: &Arc<str>) -> Option<LogicalSwitchPort> {
        let number = *self.numbers.get(node)?;
        let own = joined(self.addresses_at(number), " ");
        let prefixed = joined(self.addresses_at(number).map(IpNet::from), " ");
        let gateways = joined(self.addresses_at(ROUTER), " ");
        let mac = mac(self.addresses_at(number).next().map_or(0, low_bits));
        let mut external_ids = owned([
            (keys::NODE, &**node),
            (keys::ADDRESSES, &prefixed),
            (keys::GATEWAYS, &gateways),
        ]);
        let zone = self.nodes.get(node).and_then(|node| node.zone.clone());
        external_ids.extend(zone.map(|zone| (keys::ZONE.to_owned(), zone.to_string())));
        let mut options = BTreeMap::from([
            (keys::REQUESTED_CHASSIS.to_owned(), node.to_string()),
            (keys::HOST.to_owned(), "true".to_owned()),
            (keys::HOST_PROBES.to_owned(), self.probes()),
        ]);
        let listed = self.nodes.get(node).into_iter().flat_map(|it| &it.listed);
        options.extend(self.for_classes(cilium::NODE_ADDRESSES, listed));
        Some(LogicalSwitchPort {
            uuid: port_id(node),
            name: port_name(node),
            options,
            addresses: [format!("{mac} {own}")].into(),
            // Packets from outside the cluster arrive here too, with any source address.
            port_security: [mac].into(),
            external_ids,
            ..LogicalSwitchPort::default()
        })
    }

    /// The value of [`keys::HOST_PROBES`]: the range of node ports, and the source addresses of the
    /// packets that probe a host. These are the last addresses of the cluster's networks, which no
    /// pod gets.
    fn probes(&self) -> String {
        let ports = &self.settings.node_ports;
        let mut words = vec![format!("{}-{}", ports.start(), ports.end())];
        for is_ipv4 in [true, false] {
            let mut networks = self.settings.cluster_cidrs.iter();
            let network = networks.find(|network| network.addr().is_ipv4() == is_ipv4);
            words.extend(network.map(|network| network.broadcast().to_string()));
        }
        words.join(" ")
    }

    /// The default route of a node's pods, through their host.
    fn route(&self, node: &Arc<str>, is_ipv4: bool) -> Option<LogicalRouterStaticRoute> {
        let number = *self.numbers.get(node)?;
        let mut addresses = self.addresses_at(number);
        let address = addresses.find(|address| address.is_ipv4() == is_ipv4)?;
        Some(LogicalRouterStaticRoute {
            uuid: route_id(node, is_ipv4),
            ip_prefix: everything(is_ipv4),
            nexthop: address.to_string(),
            output_port: Some(router_side_name(JOIN, &self.settings.router)),
            options: [(keys::NODE.to_owned(), node.to_string())].into(),
            external_ids: owned([(keys::NODE, &**node)]),
            ..LogicalRouterStaticRoute::default()
        })
    }

    fn router_pair(&self) -> (Row, Row) {
        let networks = self.settings.join_cidrs.iter();
        let networks = networks
            .map(|network| format!("{}/{}", address_at(network, ROUTER), network.prefix_len()));
        let names = (JOIN, &*self.settings.router);
        let settings = &self.settings;
        let pods = [
            &settings.cluster_cidrs,
            &settings.namespace_cidrs,
            &settings.old_cidrs,
        ];
        let pods = self.for_classes(cilium::POD_NETWORKS, pods.into_iter().flatten());
        let options = self.encapsulation().into_iter().chain(pods);
        port_pair(names, networks.collect(), options, owned([]))
    }

    /// Returns an option by which switches find the classes of peers. Only Cilium's policies need
    /// it.
    pub(super) fn for_classes(
        &self,
        key: &str,
        words: impl Iterator<Item: std::fmt::Display>,
    ) -> Option<(String, String)> {
        let is_needed = self.settings.features.enforces_cilium;
        is_needed.then(|| (key.to_owned(), joined(words, " ")))
    }

    /// Returns the option for the setting `encapsulation`. Geneve needs none.
    fn encapsulation(&self) -> Option<(String, String)> {
        let networks = joined(&self.settings.cluster_cidrs, " ");
        match self.settings.features.encapsulation {
            Encapsulation::Geneve => None,
            Encapsulation::Vxlan => Some((vxlan::OPTION.to_owned(), "true".to_owned())),
            Encapsulation::None => Some((direct::NETWORKS.to_owned(), networks)),
        }
    }
}

/// Reads the node and the first address of a host from its port.
pub(crate) fn record_of(port: &PortRow) -> Option<(Arc<str>, IpAddr)> {
    let node = port.external_ids.get(keys::NODE)?;
    let first = port.external_ids.get(keys::ADDRESSES)?.split('/').next()?;
    Some((node.into(), first.parse().ok()?))
}

/// Discards packets for addresses of the cluster that no pod has. The default route would send them
/// to the host, and the host would send them back. This route also saves flows: other nodes reach
/// all pods of a node by one prefix, because any node may discard packets for its unused addresses.
fn discard(cidr: &IpNet) -> Row {
    static_route(discard_id(cidr), *cidr, "discard")
}

/// Rejects connections to node ports that no Service has. Hosts send all node ports into the pod
/// network, and without an answer clients would wait.
fn unserved_node_ports() -> LoadBalancer {
    let addresses = [IpAddr::from(NODE_PORTS.0), NODE_PORTS.1.into()];
    let vips = addresses.map(|address| (address.to_string(), String::new()));
    LoadBalancer {
        uuid: unserved_id(),
        name: UNSERVED.to_owned(),
        vips: vips.into(),
        options: [("reject".to_owned(), "true".to_owned())].into(),
        external_ids: owned([]),
        ..LoadBalancer::default()
    }
}

/// UUID of the hosts' switch.
pub(crate) fn switch_id() -> Uuid {
    RowId::<LogicalSwitch>::derived(JOIN).uuid()
}

/// UUID of the router's port on the hosts' switch.
pub(crate) fn router_port_id() -> Uuid {
    router_side_id(JOIN)
}

pub(super) fn port_name(node: &str) -> String {
    format!("{JOIN}_{node}")
}

pub(super) fn port_id(node: &str) -> Uuid {
    RowId::<LogicalSwitchPort>::derived(&port_name(node)).uuid()
}

fn route_id(node: &str, is_ipv4: bool) -> Uuid {
    let family = if is_ipv4 { "ipv4" } else { "ipv6" };
    RowId::<LogicalRouterStaticRoute>::derived(&format!("{JOIN}_{node} {family}")).uuid()
}

fn unserved_id() -> Uuid {
    RowId::<LoadBalancer>::derived(UNSERVED).uuid()
}

fn discard_id(cidr: &IpNet) -> Uuid {
    RowId::<LogicalRouterStaticRoute>::derived(&format!("{JOIN} discard {cidr}")).uuid()
}

/// Name of the hosts' switch. Names of namespaces and of pods' ports cannot begin with an
/// underscore.
pub(super) const JOIN: &str = "_join";
/// Name of the load balancer of node ports that no Service has. No row of a Service has this name.
const UNSERVED: &str = "_node-ports";
