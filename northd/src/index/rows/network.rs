//! Rows of networks: a switch, a router, and the pair of ports between them.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::{HOST_ROUTES, MULTICAST};
use weft_schema::nb::{LogicalRouter, LogicalSwitch};
use weft_schema::{RowId, keys};

use super::EgressLists;
use crate::index::cluster::Cluster;
use crate::index::objects::id::NetworkId;
use crate::index::row::{Row, owned, port_pair, router_side_id, switch_side_id};
use crate::index::services::{GroupId, ServiceRows};
use crate::index::topology::hosts;

/// The switch of a network, if the network exists.
pub(super) fn switch(
    network: &NetworkId,
    cluster: &Cluster<'_>,
    services: &ServiceRows,
) -> Option<Row> {
    #[cfg(test)]
    SWITCHES.set(SWITCHES.get() + 1);
    let router = Arc::clone(&cluster.networks.spec(network)?.router);
    let name = network.to_string();
    let mut ports: Vec<Uuid> = cluster.addresses.ports_on(network).collect();
    if cluster.addresses.has_router_port(network) {
        ports.push(switch_side_id(&name));
    }
    ports.sort_unstable();
    let multicast = cluster
        .networks
        .floods_locally(network)
        .then_some((MULTICAST, "false"));
    let row = LogicalSwitch {
        uuid: switch_id(network),
        ports,
        load_balancer_group: services.groups_of_switch(&GroupId::Router(router)),
        external_ids: owned([(keys::NAMESPACE, &*name)].into_iter().chain(multicast)),
        name,
        ..LogicalSwitch::default()
    };
    Some(row.into())
}

/// A router, if it has a network, or is the cluster's and has hosts.
pub(super) fn router(
    name: &str,
    mut static_routes: Vec<Uuid>,
    egress: &EgressLists,
    cluster: &Cluster<'_>,
) -> Option<Row> {
    if cluster.settings.features.is_policy_only {
        return None;
    }
    let mut networks = cluster.networks.on_router(name).peekable();
    let has_hosts = *name == *cluster.settings.router && cluster.hosts.has_switch();
    if !has_hosts && networks.peek().is_none() {
        return None;
    }
    let with_port = networks.filter(|network| cluster.addresses.has_router_port(network));
    let mut ports: Vec<Uuid> = with_port.map(router_port_id).collect();
    let (mut policies, mut nat) = (Vec::new(), Vec::new());
    if has_hosts {
        policies.extend(&egress.policies);
        nat.extend(&egress.nat);
        ports.push(hosts::router_port_id());
        static_routes.extend(cluster.hosts.routes());
        static_routes.extend(cluster.migration.routes());
    }
    static_routes.sort_unstable();
    ports.sort_unstable();
    let row = LogicalRouter {
        uuid: router_id(name),
        name: name.to_owned(),
        ports,
        static_routes,
        policies,
        nat,
        external_ids: owned([]),
        ..LogicalRouter::default()
    };
    Some(row.into())
}

/// The ports that join a network's switch and its router: the switch's, and the router's. `None`
/// while the network has no gateway.
pub(super) fn router_pair(network: &NetworkId, cluster: &Cluster<'_>) -> Option<(Row, Row)> {
    let router = &cluster.networks.spec(network)?.router;
    let addresses = cluster.addresses.router_networks(network);
    if addresses.is_empty() {
        return None;
    }
    let name = network.to_string();
    // Pod addresses that are in no prefix of this port need a route each.
    let host_routes = cluster.addresses.has_host_routes(network);
    let host_routes = host_routes.then(|| (HOST_ROUTES.to_owned(), "true".to_owned()));
    let ids = owned([(keys::NAMESPACE, &*name)]);
    Some(port_pair((&*name, &**router), addresses, host_routes, ids))
}

pub(super) fn switch_id(network: &NetworkId) -> Uuid {
    RowId::<LogicalSwitch>::derived(&network.to_string()).uuid()
}

pub(super) fn router_id(name: &str) -> Uuid {
    RowId::<LogicalRouter>::derived(name).uuid()
}

/// UUID of a router's port on a network.
pub(super) fn router_port_id(network: &NetworkId) -> Uuid {
    router_side_id(&network.to_string())
}

#[cfg(test)]
thread_local! {
    /// Number of switch rows that this thread has built.
    pub(in crate::index) static SWITCHES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
