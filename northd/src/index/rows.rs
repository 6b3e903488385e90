//! All rows that follow from the objects, and what changes in them.
//!
//! The rows of networks and pods are made here; those of hosts and Services by their sub-indexes.
//!
//! A *sub-index* is a part of the index that stores one aspect of the cluster. A *tenant* is a
//! namespace with its own router, on which its pods have a second port. A *machine* is a virtual
//! machine of KubeVirt.
//!
//! Must not: decide anything; rows only show what the sub-indexes hold.

mod covered;
pub(super) mod network;
mod pod;
mod tenant;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use uuid::Uuid;
use weft_schema::keys;

use super::cluster::Cluster;
use super::objects::id::{NetworkId, PodId, PortId};
use super::objects::interner::Interner;
use super::row::{Delta, Row, switch_side_id};
use super::services::{GroupId, ServiceRows};
use super::workloads::machines::rows::dhcp_id;
use crate::legacy::NbRow;

/// All rows, by UUID.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    rows: BTreeMap<Uuid, Row>,
    /// The rows as the public API shows them. It is kept from its first use on.
    view: OnceLock<BTreeMap<Uuid, NbRow>>,
    /// The values that the rows of many ports have.
    texts: Interner<str>,
}

/// Parts of the network that may need other rows.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    /// Rows of hosts and Services, complete already; `None` for those that are gone.
    pub(crate) rows: BTreeMap<Uuid, Option<Row>>,
    /// Rows of policies. The last entry for a UUID counts.
    pub(crate) of_policies: Vec<(Uuid, Option<Row>)>,
    pub(crate) groups: Vec<(GroupId, Option<Row>)>,
    pub(crate) ports: BTreeSet<PortId>,
    /// Virtual machines that may need other rows, by the pods that stand for them.
    pub(crate) machines: BTreeSet<PodId>,
    pub(crate) switches: BTreeSet<NetworkId>,
    /// Networks that may need another port on their router.
    pub(crate) router_ports: BTreeSet<NetworkId>,
    pub(crate) routers: BTreeSet<Arc<str>>,
}

/// The rows of egress addresses that the cluster's router lists.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct EgressLists {
    pub(crate) policies: BTreeSet<Uuid>,
    pub(crate) nat: BTreeSet<Uuid>,
}

impl Rows {
    pub(crate) fn all(&self) -> &BTreeMap<Uuid, Row> {
        &self.rows
    }

    pub(crate) fn view(&self) -> &BTreeMap<Uuid, NbRow> {
        let shown = |(uuid, row): (&Uuid, &Row)| Some((*uuid, NbRow::of(row.clone())?));
        self.view
            .get_or_init(|| self.rows.iter().filter_map(shown).collect())
    }

    /// Makes the rows that may have changed. Returns those that have, ascending by UUID.
    ///
    /// A row that comes or goes changes the row that lists it. So ports are made before switches
    /// and routers, and each step adds to `touched` for the later ones.
    pub(crate) fn update(
        &mut self,
        mut touched: Touched,
        cluster: &Cluster<'_>,
        services: &ServiceRows,
        dns: &[IpAddr],
        egress: &EgressLists,
    ) -> Vec<Delta> {
        let mut new = touched.rows;
        for (group, row) in touched.groups {
            // Switches name a group only while it exists.
            if self.rows.contains_key(&group.uuid()) != row.is_some() {
                match &group {
                    GroupId::Router(router) => {
                        let networks = cluster.networks.on_router(router);
                        touched.switches.extend(networks.cloned());
                    }
                    GroupId::Hosts(_) => {
                        let switch = cluster.hosts.switch(services.groups_of_switch(&group));
                        new.extend(switch.map(|row| (row.uuid(), Some(row))));
                    }
                }
            }
            new.insert(group.uuid(), row);
        }
        for machine in &touched.machines {
            touched.ports.insert(PortId::first(machine));
            for (name, network) in cluster.pods.secondary_of(machine) {
                let port = PortId::secondary(network.clone(), machine, name);
                touched.ports.insert(port);
            }
        }
        // A tenant's port lists the addresses of the pod's first port too (`rows/tenant.rs`).
        let first = touched
            .ports
            .iter()
            .filter(|it| cluster.pods.is_first_of_tenant(it));
        let of_tenants: Vec<PortId> = first
            .map(|it| cluster.pods.serving_port(&it.interface.pod))
            .collect();
        touched.ports.extend(of_tenants);
        for port in touched.ports {
            if matches!(port.network, NetworkId::Tenant(_)) {
                new.extend(tenant::routes(&port, cluster));
                let spec = cluster.networks.spec(&port.network);
                touched
                    .routers
                    .extend(spec.map(|it| Arc::clone(&it.router)));
            }
            let (row, dhcp) = match cluster.settings.features.is_policy_only {
                true => (covered::port(&port, cluster, &mut self.texts), None),
                false => pod::port(&port, cluster, dns, &mut self.texts).unzip(),
            };
            if port.interface.name.is_none() && touched.machines.contains(&port.interface.pod) {
                new.insert(dhcp_id(&port), dhcp.flatten());
            }
            let uuid = row
                .as_ref()
                .map_or_else(|| port.interface.port_uuid(), Row::uuid);
            // A switch lists its ports, so it changes only if they come or go.
            if self.has_port(uuid, &port.network) != row.is_some() {
                touched.switches.insert(port.network);
            }
            match row {
                Some(row) => drop(new.insert(uuid, Some(row))),
                // If the interface has moved, its port on the other network has the same UUID.
                None => drop(new.entry(uuid).or_insert(None)),
            }
        }
        for network in touched.router_ports {
            let pair = network::router_pair(&network, cluster);
            let router_port = network::router_port_id(&network);
            if self.rows.contains_key(&router_port) != pair.is_some() {
                let spec = cluster.networks.spec(&network);
                let router = spec.map(|spec| Arc::clone(&spec.router));
                touched.routers.extend(router);
                touched.switches.insert(network.clone());
            }
            let (switch_side, router_side) = pair.unzip();
            new.insert(switch_side_id(&network.to_string()), switch_side);
            new.insert(router_port, router_side);
        }
        for network in &touched.switches {
            let row = network::switch(network, cluster, services);
            new.insert(network::switch_id(network), row);
        }
        for router in &touched.routers {
            let mut routes = tenant::possible_routes(router, cluster);
            routes.retain(|it| {
                new.get(it)
                    .map_or_else(|| self.rows.contains_key(it), Option::is_some)
            });
            let row = network::router(router, routes, egress, cluster);
            new.insert(network::router_id(router), row);
        }
        let mut all = touched.of_policies;
        all.extend(new);
        self.replace(all)
    }

    /// Returns whether a pod's port exists and is on this network.
    fn has_port(&self, port: Uuid, network: &NetworkId) -> bool {
        let Some(Row::LogicalSwitchPort(port)) = self.rows.get(&port) else {
            return false;
        };
        let known = port.external_ids.get(keys::NAMESPACE);
        known.is_some_and(|known| known == network.name())
    }

    fn replace(&mut self, mut new: Vec<(Uuid, Option<Row>)>) -> Vec<Delta> {
        // The last entry for each row counts.
        new.reverse();
        new.sort_by_key(|(uuid, _)| uuid.as_u128());
        new.dedup_by_key(|(uuid, _)| *uuid);
        let mut changes = Vec::with_capacity(new.len());
        for (uuid, new) in new {
            let old = match (self.rows.entry(uuid), &new) {
                // An unchanged row stays, because other parts of the process share it.
                (Entry::Occupied(known), Some(row)) if known.get() == row => continue,
                (Entry::Vacant(_), None) => continue,
                (Entry::Occupied(mut known), Some(row)) => Some(known.insert(row.clone())),
                (Entry::Occupied(known), None) => Some(known.remove()),
                (Entry::Vacant(place), Some(row)) => {
                    place.insert(row.clone());
                    None
                }
            };
            if let Some(view) = self.view.get_mut() {
                match new.clone().and_then(NbRow::of) {
                    Some(row) => view.insert(uuid, row),
                    None => view.remove(&uuid),
                };
            }
            changes.push(Delta { uuid, old, new });
        }
        // Insertions in ascending order leave the nodes of a tree half empty.
        if changes.len() > self.rows.len() / 2 {
            self.rows = std::mem::take(&mut self.rows).into_iter().collect();
        }
        changes
    }
}
