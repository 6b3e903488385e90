//! Builds the `Load_Balancer` rows of a Service from its virtual addresses and endpoints.
//!
//! There is one row for each protocol and [`View`], which is a kind of client with a traffic
//! policy. The column `vips` maps each virtual address and port to the list of all usable
//! endpoints.
//!
//! A row is the same for all nodes, but a node may have to use only some of these endpoints. So the
//! row's options carry a [`Placement`], which lists endpoints by node or by zone. With the policy
//! `Local`, a node uses only its own list. With `Cluster`, the lists are topology hints.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::SOURCE_RANGES;
use weft_schema::nb::LoadBalancer;
use weft_schema::service::Placement;
use weft_schema::{RowId, keys, node_health};

use super::vip::{Clients, View, Vip, node_port_address};
use super::{Draft, health_claim};
use crate::index::objects::protocol::Protocol;
use crate::index::row::owned;
use crate::index::services::endpoint::{self, Endpoints};
use crate::index::services::rows::{GroupId, GroupedRow, hairpin_option};
use crate::index::services::spec::{Family, Policy};
use crate::index::settings::joined;
use crate::index::topology::hosts::health_vip;

impl Draft<'_> {
    /// Returns all rows of the Service. `endpoints` has one entry for each of its ports.
    pub(super) fn rows(&self, vips: &[Vip], endpoints: &[Endpoints]) -> Vec<GroupedRow> {
        type Vips = (BTreeMap<String, String>, BTreeSet<Family>);
        let mut by_row: BTreeMap<(Protocol, View), Vips> = BTreeMap::new();
        let mut lists: BTreeMap<(usize, Family, Policy), String> = BTreeMap::new();
        for vip in vips {
            let port = self.spec.ports.get(vip.port);
            let (Some(port), Some(of_port)) = (port, endpoints.get(vip.port)) else {
                continue;
            };
            let family = Family::of(vip.address);
            let list = lists
                .entry((vip.port, family, vip.view.policy))
                .or_insert_with(|| list(of_port, family, vip.view.policy));
            let (vips, families) = by_row.entry((port.protocol, vip.view)).or_default();
            let address = SocketAddr::new(vip.address, vip.number);
            vips.insert(address.to_string(), list.clone());
            families.insert(family);
        }
        let rows = by_row
            .into_iter()
            .map(|((protocol, view), (vips, families))| {
                let mut placement = self.placement(protocol, view.policy, &families, endpoints);
                let is_for_clients_outside =
                    view.clients == Clients::Hosts && view.policy == Policy::Local;
                if is_for_clients_outside {
                    // `Local` applies only to clients outside the cluster. The hosts themselves,
                    // which send from the join network, use the endpoints of all nodes.
                    placement.insiders = self.cluster.settings.join_cidrs.iter().copied().collect();
                    placement.leaving = leaving(&families, endpoints);
                }
                let (mut row, groups) = self.row(protocol, view, vips, &placement);
                if is_for_clients_outside && self.is_answered_by_nodes(endpoints) {
                    let skip_snat = ("skip_snat".to_owned(), "true".to_owned());
                    row.options.extend([skip_snat]);
                }
                (row, groups)
            });
        rows.chain(self.health(endpoints)).collect()
    }

    /// Returns the placement for one row: the node of each endpoint for the policy `Local`, and the
    /// topology hints for `Cluster`.
    fn placement(
        &self,
        protocol: Protocol,
        policy: Policy,
        families: &BTreeSet<Family>,
        endpoints: &[Endpoints],
    ) -> Placement {
        let ports = self.spec.ports.iter().zip(endpoints);
        let of_protocol = ports.filter(|(port, _)| port.protocol == protocol);
        let endpoints = of_protocol.map(|(_, endpoints)| endpoints);
        match policy {
            Policy::Local => endpoint::residence(endpoints, families),
            Policy::Cluster => endpoint::hints(endpoints, families),
        }
    }

    /// Returns the row for `healthCheckNodePort`, at which external load balancers ask a node for
    /// its number of ready endpoints. Terminating endpoints do not count, because they should get
    /// no new clients.
    ///
    /// On a node with a ready pod of the DaemonSet `health`, the row sends the check to an address
    /// that encodes this number ([`node_health`]). Any other node with ready endpoints gets its own
    /// addresses as the destination.
    fn health(&self, endpoints: &[Endpoints]) -> Option<GroupedRow> {
        let number = self.spec.health_port.filter(|_| self.has_hosts())?;
        if self.rival(&health_claim(number)).is_some() {
            return None;
        }
        let ready = endpoints.iter().flatten().filter(|(_, it)| it.is_ready);
        let mut on_nodes: BTreeMap<&Arc<str>, BTreeSet<IpAddr>> = BTreeMap::new();
        for ((address, _), endpoint) in ready {
            if let Some(node) = &endpoint.node {
                on_nodes.entry(node).or_default().insert(*address);
            }
        }
        let mut placement = Placement {
            is_local: true,
            ..Placement::default()
        };
        for node in on_nodes.keys() {
            let entry = self.cluster.hosts.nodes().get(*node);
            let addresses = entry.into_iter().flat_map(|node| &node.addresses);
            let addresses = addresses.copied().collect();
            placement.nodes.insert(node.to_string(), addresses);
        }
        for node in self.cluster.hosts.counting_nodes() {
            let addresses = self.spec.families.iter().filter_map(|family| {
                let is_of_family = |address: &IpAddr| Family::of(*address) == *family;
                let own = on_nodes.get(node).into_iter().flatten().copied();
                let count = u8::try_from(own.filter(is_of_family).count()).unwrap_or(u8::MAX);
                node_health::addresses(count).into_iter().find(is_of_family)
            });
            placement
                .nodes
                .insert(node.to_string(), addresses.collect());
        }
        let at = |family: &Family| SocketAddr::new(node_port_address(*family), number);
        let vips = self.spec.families.iter().map(at);
        let vips = vips.map(|vip| health_vip(vip, &placement)).collect();
        let view = View::new(Clients::Monitors, Policy::Local);
        Some(self.row(Protocol::Tcp, view, vips, &placement))
    }

    /// Returns whether the replies of every endpoint pass the switch of its node, so that the
    /// client's address can be kept. This holds for pods and for the node itself, but not for an
    /// endpoint outside the cluster.
    fn is_answered_by_nodes(&self, endpoints: &[Endpoints]) -> bool {
        endpoints.iter().flatten().all(|((address, _), endpoint)| {
            let node = endpoint.node.as_ref();
            let node = node.and_then(|node| self.cluster.hosts.nodes().get(node));
            node.is_none_or(|it| it.addresses.is_empty() || it.addresses.contains(address))
                || self
                    .cluster
                    .network_of_pods(&self.router, *address)
                    .is_some()
        })
    }

    /// Builds one row, and returns it with the load balancer groups that must list it.
    fn row(
        &self,
        protocol: Protocol,
        view: View,
        vips: BTreeMap<String, String>,
        placement: &Placement,
    ) -> GroupedRow {
        let name = format!("{}:{}{}", self.id, protocol.name(), view.suffix());
        let reject = ("reject".to_owned(), "true".to_owned());
        let mut options = BTreeMap::from([reject, hairpin_option()]);
        if let Some(seconds) = self.spec.affinity {
            options.insert("affinity_timeout".to_owned(), seconds.to_string());
        }
        if view.is_restricted {
            options.insert(SOURCE_RANGES.to_owned(), self.admitted_sources());
        }
        placement.write(&mut options);
        let ids = [
            (keys::NAMESPACE, &*self.id.namespace),
            (keys::SERVICE, &*self.id.name),
        ];
        let row = LoadBalancer {
            uuid: RowId::<LoadBalancer>::derived(&name).uuid(),
            name,
            vips,
            protocol: Some(protocol.name().to_owned()),
            options,
            external_ids: owned(ids),
            ..LoadBalancer::default()
        };
        let of_pods = GroupId::Router(Arc::clone(&self.router));
        let of_hosts = GroupId::Hosts(Arc::clone(&self.router));
        let groups = match view.clients {
            Clients::PodsAndHosts if self.has_hosts() => [of_pods, of_hosts].into(),
            Clients::PodsAndHosts | Clients::Pods => [of_pods].into(),
            Clients::Hosts | Clients::Monitors => [of_hosts].into(),
        };
        (row, groups)
    }

    /// Returns the networks from which clients may use the load balancer addresses, separated by
    /// spaces.
    ///
    /// As with kube-proxy, a node is admitted if its own address is in the Service's source ranges.
    /// Its packets reach the switch from its address in the join network, so that one is added.
    fn admitted_sources(&self) -> String {
        let (hosts, ranges) = (self.cluster.hosts, self.spec.source_ranges.iter().flatten());
        let mut networks = Vec::from_iter(ranges.clone().copied());
        for join in &self.cluster.settings.join_cidrs {
            let is_admitted = |own: &IpAddr| {
                own.is_ipv4() == join.addr().is_ipv4() && ranges.clone().any(|it| it.contains(own))
            };
            let nodes = hosts.nodes().iter();
            let nodes = Vec::from_iter(nodes.filter(|it| it.1.addresses.iter().any(is_admitted)));
            if !nodes.is_empty() && nodes.len() == hosts.nodes().len() {
                networks.push(*join);
                continue;
            }
            let addresses = nodes.iter().flat_map(|(name, _)| hosts.addresses_of(name));
            networks.extend(addresses.filter(|it| join.contains(it)).map(IpNet::from));
        }
        joined(IpNet::aggregate(&networks), " ")
    }
}

/// Returns the addresses of terminating endpoints that only their own node still uses, because that
/// node has no ready endpoint while another node has one.
fn leaving(families: &BTreeSet<Family>, endpoints: &[Endpoints]) -> BTreeSet<IpAddr> {
    let pairs = endpoints
        .iter()
        .flat_map(|of_port| families.iter().map(move |family| (of_port, *family)));
    let leaving = pairs.flat_map(|(of_port, family)| {
        let used = endpoint::usable(of_port, family).into_iter();
        let used: BTreeSet<(IpAddr, u16)> = used.collect();
        let locally = endpoint::usable_locally(of_port, family).into_iter();
        locally.filter(move |at| !used.contains(at))
    });
    leaving.map(|(address, _)| address).collect()
}

/// Returns the usable endpoints of one family as a value of the column `vips`: `ADDRESS:PORT,…`.
fn list(endpoints: &Endpoints, family: Family, policy: Policy) -> String {
    let used = match policy {
        Policy::Cluster => endpoint::usable(endpoints, family),
        Policy::Local => endpoint::usable_locally(endpoints, family),
    };
    joined(used.into_iter().map(SocketAddr::from), ",")
}
