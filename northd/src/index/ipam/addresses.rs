//! Addresses: which interface has which address, on every network.
//!
//! All addresses of an interface follow from one 32-bit number, its **index**. It is the IPv4
//! address, the low 32 bits of the IPv6 address, and the last four bytes of the MAC address
//! ([`Addressing`]). So weft assigns indices, not addresses.
//!
//! ```text
//!   what pods ask for, and have stored ─▶ assign ─▶ Space of each network ─┬─▶ SubnetPool: one subnet for all nodes
//!                                                                          └─▶ Domain of its router: a part for each node
//! ```
//!
//! A *domain* is the address space of one router. An assignment is *stored* once it would survive a
//! restart: in a cluster, when the caller has written its *note* as an annotation of the pod. Only
//! then does the port get a row. An *identity* is a number for the pods of a network with the same
//! labels (`workloads/identity.rs`).
//!
//! Invariants: no index is in use twice in a domain or subnet. A released index is used again only
//! when no fresh one is left, the first released one first.

mod adoption;
mod assign;
mod domain;
mod pool;
mod space;
mod subnet;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;

use self::domain::Domain;
use self::space::{Held, Space};
use super::addressing::{MacText, ipv4_span};
use super::record::{Allocation, Note, Record};
use super::reported::Reports;
use super::span::Span;
use crate::diagnostic::Diagnostic;
use crate::index::objects::id::{NetworkId, PortId};
use crate::index::settings::{Settings, overlap};
use crate::index::topology::network_spec::NetworkSpec;
use crate::index::workloads::identity::Identity;
use crate::index::workloads::pods::{Pods, Request};

pub use self::domain::node_block_length;
pub(crate) use self::domain::{Owner, ReserveError};
pub(crate) use self::pool::Pool;

/// Which interface has which address.
#[derive(Debug)]
pub(crate) struct Addresses {
    settings: Arc<Settings>,
    /// The addresses from another pod network. Beside one, weft assigns none.
    pub(crate) reports: Reports,
    /// By router.
    domains: BTreeMap<Arc<str>, Domain>,
    networks: HashMap<NetworkId, Space>,
    /// Assignments that pods had before a restart.
    records: BTreeMap<PortId, Record>,
    /// Identities that ports had before a restart, by UUID of the port.
    identities: BTreeMap<Uuid, String>,
    /// Ports that may need another address, some more than once.
    dirty: Vec<PortId>,
    /// Ports that have no address, or not the one that their pod asks for. They are tried again
    /// when an address was released.
    waiting: BTreeSet<PortId>,
    has_released: bool,
    /// Ports with an assignment that may differ from the stored one.
    unstored: BTreeSet<PortId>,
    /// Ports that got or lost their address since [`Addresses::take_touched`].
    touched: Vec<PortId>,
}

/// The address of a port, for its row.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) port: Uuid,
    pub(crate) request: Arc<Request>,
    pub(crate) mac: MacText,
    pub(crate) addresses: Vec<IpAddr>,
    /// The addresses with the lengths of their on-link networks.
    pub(crate) prefixed: Vec<String>,
    pub(crate) gateways: Vec<IpAddr>,
    pub(crate) identity: Option<Identity>,
}

/// Why a port does not have the address that it should have.
#[derive(Debug)]
pub(crate) enum Unassigned {
    /// Its network does not exist.
    NoNetwork,
    /// Another replica assigns addresses, and has not stored this one yet.
    NotStored,
    /// The pod asks for something that it cannot have.
    Refused(Diagnostic),
}

impl Addresses {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            reports: Reports::default(),
            domains: BTreeMap::new(),
            networks: HashMap::new(),
            records: BTreeMap::new(),
            identities: BTreeMap::new(),
            dirty: Vec::new(),
            waiting: BTreeSet::new(),
            has_released: false,
            unstored: BTreeSet::new(),
            touched: Vec::new(),
        }
    }

    /// Adds assignments that pods had before a restart. Only the next [`Addresses::assign`] uses
    /// them.
    pub(crate) fn restore(&mut self, records: Vec<Record>) {
        let records = records.into_iter();
        self.records
            .extend(records.map(|it| (PortId::parse(&it.namespace, &it.pod), it)));
    }

    /// Adds the identities of the same pods.
    pub(crate) fn restore_identities(
        &mut self,
        identities: impl IntoIterator<Item = (Uuid, String)>,
    ) {
        self.identities.extend(identities);
    }

    /// Includes a port in the next [`Addresses::take_touched`], if it has a row.
    pub(crate) fn touch(&mut self, port: PortId) {
        if self.has_row(&port) {
            self.touched.push(port);
        }
    }

    /// Gives a node the parts of the cluster's address space that its `spec.podCIDRs` names.
    ///
    /// # Errors
    /// The parts that are in use, and for what.
    pub(crate) fn fix(
        &mut self,
        node: &Arc<str>,
        spans: &[Span],
    ) -> Result<(), Vec<(Span, Owner)>> {
        let router = Arc::clone(&self.settings.router);
        if spans.is_empty() && !self.domains.contains_key(&router) {
            return Ok(());
        }
        self.domain(&router).fix(node, spans)
    }

    /// Adds a network.
    ///
    /// # Errors
    /// Its subnets are in use on the router.
    pub(crate) fn add_network(
        &mut self,
        network: &NetworkId,
        spec: &NetworkSpec,
    ) -> Result<(), (Span, ReserveError)> {
        let indices = self.indices(&spec.subnets);
        let domain = self.domain(&spec.router);
        if let Some(indices) = indices {
            let reserved = domain.reserve(network, indices);
            reserved.map_err(|error| (indices, error))?;
        }
        let pod_blocks = self.settings.features.pod_blocks;
        let space = Space::new(network.clone(), spec.clone(), pod_blocks);
        self.networks.insert(network.clone(), space);
        Ok(())
    }

    /// Removes a network, and releases all addresses on it.
    pub(crate) fn remove_network(&mut self, network: &NetworkId) {
        let Some(space) = self.networks.get(network) else {
            return;
        };
        let ports = space.held.keys().map(|it| PortId::new(network, it));
        for port in Vec::from_iter(ports) {
            self.release(&port);
            self.dirty.push(port);
        }
        if let Some(space) = self.networks.remove(network)
            && let Some(domain) = self.domains.get_mut(&space.spec.router)
        {
            domain.release(network);
        }
        self.has_released = true;
    }

    /// Looks at these ports again at the next [`Addresses::assign`].
    pub(crate) fn mark_dirty(&mut self, ports: impl IntoIterator<Item = PortId>) {
        self.dirty.extend(ports);
    }

    /// Compares the assignments of these ports again with what their pods have stored.
    pub(crate) fn mark_stored_dirty(&mut self, ports: impl IntoIterator<Item = PortId>) {
        self.unstored.extend(ports);
    }

    /// Takes the new settings after this replica has started or stopped assigning addresses. Looks
    /// again at every port without a stored address.
    pub(crate) fn change_role(&mut self, settings: &Arc<Settings>, pods: &Pods) {
        self.settings = Arc::clone(settings);
        self.reports.change_role();
        for (network, space) in &self.networks {
            for interface in space.held.keys() {
                let port = PortId::new(network, interface);
                if !self.is_stored(&port, pods) {
                    self.unstored.insert(port.clone());
                    self.dirty.push(port);
                }
            }
        }
        self.retry();
    }

    /// Tries again to give waiting ports an address.
    pub(crate) fn retry(&mut self) {
        self.has_released = true;
    }

    /// Removes a port, and releases its address.
    pub(crate) fn remove(&mut self, port: &PortId) {
        self.release(port);
        self.waiting.remove(port);
    }

    fn release(&mut self, port: &PortId) {
        let Some(space) = self.networks.get_mut(&port.network) else {
            return;
        };
        let Some(domain) = self.domains.get_mut(&space.spec.router) else {
            return;
        };
        if space.release(domain, &port.interface) {
            self.has_released = true;
            self.touched.push(port.clone());
        }
    }

    /// Returns a note for each changed assignment that its pod has not stored yet. Assignments that
    /// are stored get their ports.
    pub(crate) fn take_notes(&mut self, pods: &Pods) -> Vec<Note> {
        let mut notes = Vec::new();
        for port in std::mem::take(&mut self.unstored) {
            let (Some(interface), Some(allocation)) =
                (pods.interface(&port), self.allocation(&port))
            else {
                continue;
            };
            let space = self.networks.get_mut(&port.network);
            let Some(held) = space.and_then(|it| it.held.get_mut(&port.interface)) else {
                continue;
            };
            let stored = interface.stored.as_ref();
            if !stored.is_some_and(|it| allocation.is(it)) {
                let uid = &held.request.uid;
                let value = allocation.text(uid, &self.settings.router);
                notes.push(Note::of_pod(&port.interface, uid, value));
            } else if !held.is_stored {
                held.is_stored = true;
                self.touched.push(port);
            }
        }
        notes
    }

    /// Returns whether a port has an assignment, and its pod has stored that one.
    fn is_stored(&self, port: &PortId, pods: &Pods) -> bool {
        let stored = pods.interface(port).and_then(|it| it.stored.as_ref());
        let both = self.allocation(port).zip(stored);
        both.is_some_and(|(has, stored)| has.is(stored))
    }

    /// The assignment of a port, as its pod stores it.
    fn allocation(&self, port: &PortId) -> Option<Allocation> {
        let held = self.held(port)?;
        Some(Allocation {
            address: *self.addresses_of(port).first()?,
            block_length: held.place.block_length,
            mac: Some(held.mac()),
            labels: held.identity.as_ref().and_then(Identity::digest),
            network: self
                .networks
                .get(&port.network)
                .map(|it| Arc::clone(&it.spec)),
        })
    }

    /// Returns the record with which a port gets its present address again.
    pub(crate) fn record_of(&self, port: &PortId) -> Option<Record> {
        let (held, allocation) = (self.held(port)?, self.allocation(port)?);
        Some(Record {
            namespace: port.network.to_string().into(),
            pod: port.interface.to_string().into(),
            uid: held.request.uid.to_string(),
            node: Arc::clone(&held.request.node),
            address: allocation.address,
            block_length: allocation.block_length,
        })
    }

    /// The addresses of a port, IPv4 first; none if it has none.
    pub(crate) fn addresses_of(&self, port: &PortId) -> Vec<IpAddr> {
        let addresses = || {
            let (space, domain) = self.space(&port.network)?;
            let index = space.held.get(&port.interface)?.place.index;
            Some(space.addresses(domain, index))
        };
        addresses().unwrap_or_else(|| self.reports.addresses_of(&port.interface.pod))
    }

    /// The address of a port for its row, if the port exists.
    pub(crate) fn assignment(&self, port: &PortId) -> Option<Assignment> {
        let (space, domain) = self.space(&port.network)?;
        let held = self.held(port).filter(|held| held.is_stored)?;
        Some(Assignment {
            port: held.port,
            request: Arc::clone(&held.request),
            mac: held.mac(),
            addresses: space.addresses(domain, held.place.index),
            prefixed: space.prefixed(domain, held.place),
            gateways: space.addresses(domain, held.place.gateway),
            identity: held.identity.clone(),
        })
    }

    /// Returns whether a port has a row.
    pub(crate) fn has_row(&self, port: &PortId) -> bool {
        self.row_of(port).is_some()
    }

    /// UUID of a port's row, if it has one.
    pub(crate) fn row_of(&self, port: &PortId) -> Option<Uuid> {
        if let Some(entry) = self.reports.with_port(&port.interface.pod) {
            return self.networks.get(&port.network).map(|_| entry.port);
        }
        self.held(port)
            .filter(|held| held.is_stored)
            .map(|held| held.port)
    }

    /// UUIDs of the ports of pods on a network.
    pub(crate) fn ports_on(&self, network: &NetworkId) -> impl Iterator<Item = Uuid> {
        let space = self.networks.get(network).into_iter();
        let held = space.flat_map(|space| space.held.values());
        let reported = match network {
            NetworkId::Namespace(name) => Some(self.reports.ports_in(name)),
            _ => None,
        };
        let held = held.filter(|held| held.is_stored).map(|held| held.port);
        held.chain(reported.into_iter().flatten())
    }

    /// Returns whether a network has a port on its router. It has none while it has no gateway.
    pub(crate) fn has_router_port(&self, network: &NetworkId) -> bool {
        let space = self.space(network);
        space.is_some_and(|(space, domain)| space.has_gateway(domain))
    }

    /// Returns whether the router has a route to each single address of a network.
    pub(crate) fn has_host_routes(&self, network: &NetworkId) -> bool {
        let space = self.space(network);
        space.is_some_and(|(space, domain)| space.has_host_routes(domain))
    }

    /// Addresses and lengths of a network's port on its router; empty if there is no port.
    pub(crate) fn router_networks(&self, network: &NetworkId) -> BTreeSet<String> {
        let space = self.space(network);
        space.map_or_else(BTreeSet::new, |(space, domain)| {
            space.router_networks(domain)
        })
    }

    /// Ports that got or lost their address since the last call.
    pub(crate) fn take_touched(&mut self) -> BTreeSet<PortId> {
        BTreeSet::from_iter(std::mem::take(&mut self.touched))
    }

    /// Networks that got or lost a gateway since the last call.
    pub(crate) fn take_touched_networks(&mut self) -> BTreeSet<NetworkId> {
        let domains = self.domains.values_mut();
        domains.flat_map(Domain::take_changed).collect()
    }

    /// Number of addresses on the cluster's router that belong to a node.
    pub(crate) fn given_to_nodes(&self) -> u64 {
        let domain = self.domains.get(&self.settings.router);
        domain.map_or(0, Domain::given_to_nodes)
    }

    /// Returns the blocks of the cluster's router that a node has got or lost since the last call,
    /// or all that nodes have. Each comes with its node, if it has one.
    pub(crate) fn take_blocks(&mut self, wants_all: bool) -> Vec<(IpNet, Option<Arc<str>>)> {
        let domain = self.domains.get_mut(&self.settings.router);
        domain.map_or_else(Vec::new, |it| it.take_aggregates(wants_all))
    }

    fn held(&self, port: &PortId) -> Option<&Held> {
        let space = self.networks.get(&port.network)?;
        space.held.get(&port.interface).map(Box::as_ref)
    }

    fn space(&self, network: &NetworkId) -> Option<(&Space, &Domain)> {
        let space = self.networks.get(network)?;
        Some((space, self.domains.get(&space.spec.router)?))
    }

    fn domain(&mut self, router: &Arc<str>) -> &mut Domain {
        let settings = &self.settings;
        let space = match settings.is_of_tenants(router) {
            true => settings.tenants_space,
            false => settings.space,
        };
        let domain = self.domains.entry(Arc::clone(router));
        domain.or_insert_with(|| Domain::new(space, settings.addressing))
    }

    /// The part of a router's address space that subnets cover.
    fn indices(&self, subnets: &[IpNet]) -> Option<Span> {
        // An IPv6 subnet that overlaps the cluster's network covers the whole space: the index is
        // in the low bits.
        let ipv6 = || {
            let cluster = &self.settings.cluster_cidrs;
            let overlaps = |subnet: &&IpNet| cluster.iter().any(|cidr| overlap(cidr, subnet));
            subnets.iter().find(overlaps).map(|_| self.settings.space)
        };
        ipv4_span(subnets).or_else(ipv6)
    }
}

#[cfg(test)]
mod tests;
