//! Translates Services into `Load_Balancer` rows, and keeps these rows up to date.
//!
//! ```text
//!  Service ───────▶ Spec ──▶ claims: addresses, ports ─┐
//!  EndpointSlice ─▶ Slice ─┐                           ├─▶ Load_Balancer rows (draft.rs),
//!  Pod ───────────▶ Backend┴▶ endpoints of each port ──┘   listed in groups (rows.rs)
//! ```
//!
//! A *virtual address* is one that clients connect to, and an *endpoint* is an address and port
//! that serves them. A *cluster address* is the virtual address in `spec.clusterIP`. An *external
//! address* comes from `spec.externalIPs` or from a load balancer.
//!
//! Several Services may want the same address or node port. So each registers a *claim*, and
//! [`Claims`] decides which one holds it. If a Service needs an address or node port and names
//! none, weft *assigns* a free one.
//!
//! Load balancer addresses come from *pools* (`pools.rs` of the index). `announce.rs` decides which
//! nodes may announce such an address to other machines.
//!
//! Endpoints come from EndpointSlices. Without an API server, nothing derives these from pods, so
//! this index also evaluates the selectors of Services itself (`derives_endpoints`).
//!
//! A change only marks the affected Services as *dirty*. [`Services::translate`] then recomputes
//! their rows. `docs/reference/services.md` describes the behaviour.
//!
//! Invariants:
//!
//! - The holder of a claim depends only on the objects, not on the order in which they arrive. The
//!   exception is an assigned address, which a Service keeps until another requests it.
//! - An invalid field affects only its own Service, and the rest of that Service still works.

mod announce;
mod assign;
mod backend;
mod claim;
mod draft;
mod endpoint;
mod ingress;
mod listeners;
mod peers;
mod reach;
mod rows;
mod sharing;
mod slice;
mod spec;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1 as discovery;
use weft_schema::internal::SmallSet;
use weft_schema::{internal::held::LoadBalancer, keys};

use self::announce::Announcements;
use self::assign::{Assigned, FormerVips};
use self::backend::Backend;
use self::claim::Claims;
use self::listeners::Headless;
use self::slice::Slices;
use self::spec::{Family, Spec};
use self::status::Status;
use super::cluster::Cluster;
use super::edge::pools::{Applicant, Pool};
use super::objects::id::{NetworkId, PodId, PortId, ServiceId};
use super::objects::object::{Pod, namespace_of};
use super::objects::protocol::Protocol;
use super::problems::{Problems, Subject};
use super::settings::Settings;
use super::topology::networks::NetworkChanges;
use super::workloads::labels::{
    LabelSelector, LabelSet, Labels, PodLabels, PodSelector, SelectorId,
};
use crate::diagnostic::{Diagnostic, ObjectRef};

pub use self::ingress::{INGRESS, LOAD_BALANCER_CLASS};
pub(crate) use self::ingress::{
    has_recorded_addresses, loss_of_addresses, read as read_addresses, status_with,
};
pub use self::listeners::{Listener, Unserved};
pub(crate) use self::rows::{GroupId, ServiceRows};
pub use self::spec::written_source_ranges;

/// All Services, and the state from which their rows are computed.
#[derive(Debug)]
pub(crate) struct Services {
    settings: Arc<Settings>,
    /// In boxes, because the tree's nodes are half empty.
    entries: BTreeMap<ServiceId, Box<Entry>>,
    /// The pools in force, in the order in which Services try them.
    pools: Vec<Arc<Pool>>,
    /// The objects of the Services that may use a pool. They are parsed again when pools change.
    /// Empty unless weft announces addresses, because only then can pools change.
    exposed: BTreeMap<ServiceId, Arc<core::Service>>,
    pub(super) announcements: Announcements,
    slices: Slices,
    /// Headless Services with a selector. They have no rows, and only traces need them.
    headless: BTreeMap<ServiceId, Headless>,
    /// Pods as endpoints. Empty if endpoints come from EndpointSlices.
    backends: BTreeMap<PodId, Backend>,
    /// The Services that use each pod selector. Empty if endpoints come from EndpointSlices.
    selecting: BTreeMap<SelectorId, SmallSet<ServiceId>>,
    claims: Claims,
    /// The virtual addresses from before a restart.
    former: BTreeMap<ServiceId, FormerVips>,
    /// Services that need their claims and rows recomputed.
    dirty: BTreeSet<ServiceId>,
    /// Services that could not be assigned an address, by the network that it should come from. The
    /// assignment is retried when an address of this network is released.
    waiting: BTreeMap<IpNet, BTreeSet<ServiceId>>,
    /// Services for which the load balancer addresses in the status may be outdated.
    unstored: BTreeSet<ServiceId>,
    pub(super) rows: ServiceRows,
    /// Cluster addresses of the cluster's DNS.
    dns: Vec<IpAddr>,
    /// See [`Services::take_changed_peers`].
    changed_peers: BTreeSet<ServiceId>,
}

/// One Service.
#[derive(Debug, Default)]
struct Entry {
    /// `None` if weft serves no virtual address for it, as for a headless Service.
    spec: Option<Spec>,
    /// The problems that were found while the Service was parsed.
    problems: Vec<Diagnostic>,
    /// The ID of its pod selector in [`Labels`]. `None` unless weft derives its endpoints from
    /// pods.
    selector: Option<SelectorId>,
    assigned: Assigned,
    status: Status,
    /// Empty unless Cilium's policies are enforced, which select Services by label.
    labels: PodLabels,
}

impl Services {
    pub(crate) fn new(settings: Arc<Settings>, pools: Vec<Arc<Pool>>) -> Self {
        Self {
            rows: ServiceRows::new(&settings),
            settings,
            entries: BTreeMap::new(),
            pools,
            exposed: BTreeMap::new(),
            announcements: Announcements::default(),
            slices: Slices::default(),
            headless: BTreeMap::new(),
            backends: BTreeMap::new(),
            selecting: BTreeMap::new(),
            claims: Claims::default(),
            former: BTreeMap::new(),
            dirty: BTreeSet::new(),
            waiting: BTreeMap::new(),
            unstored: BTreeSet::new(),
            dns: Vec::new(),
            changed_peers: BTreeSet::new(),
        }
    }

    /// Adds or replaces a Service, and marks it dirty unless its parsed form is unchanged.
    pub(crate) fn apply(&mut self, service: &core::Service, labels: &mut Labels) {
        let metadata = &service.metadata;
        let Some(name) = metadata.name.as_deref() else {
            return;
        };
        let id = ServiceId::new(namespace_of(metadata), name);
        match Headless::of(service) {
            Some(headless) => self.headless.insert(id.clone(), headless),
            None => self.headless.remove(&id),
        };
        let is_exposed = service.spec.as_ref().is_some_and(|spec| {
            spec.type_.as_deref() == Some("LoadBalancer") || spec.external_ips.is_some()
        });
        match is_exposed && self.settings.features.announces() {
            true => self.exposed.insert(id.clone(), Arc::new(service.clone())),
            false => self.exposed.remove(&id),
        };
        self.note_changed_peer(&id);
        let entry = self.entries.entry(id.clone()).or_default();
        entry.status = Status::of(service);
        if self.settings.features.enforces_cilium {
            entry.labels = metadata
                .labels
                .as_ref()
                .map(PodLabels::of)
                .unwrap_or_default();
        }
        self.unstored.insert(id.clone());
        self.read(id, service, labels);
    }

    /// Reads a row from before a restart, so that its Service keeps what it was assigned.
    pub(crate) fn restore(&mut self, row: &LoadBalancer) {
        let id = |key| row.external_ids.get(key);
        if let (Some(namespace), Some(name)) = (id(keys::NAMESPACE), id(keys::SERVICE))
            && let Some(protocol) = row.protocol.as_ref().map(|it| it.to_uppercase())
            && let Some(protocol) = Protocol::read(Some(&protocol))
        {
            let vips = row.vips.keys().filter_map(|it| it.parse().ok());
            let former = self.former.entry(ServiceId::new(namespace, name));
            former.or_default().extend(vips.map(|it| (protocol, it)));
        }
    }

    /// Replaces the pools, and parses the Services again that may use one.
    pub(crate) fn set_pools(&mut self, pools: Vec<Arc<Pool>>, labels: &mut Labels) {
        self.pools = pools;
        self.read_again(None, labels);
    }

    /// Parses the Services again that may use a pool: those of one namespace, after its labels have
    /// changed, or those of all.
    pub(crate) fn read_again(&mut self, namespace: Option<&Arc<str>>, labels: &mut Labels) {
        if self.exposed.is_empty() {
            return;
        }
        let first = ServiceId::new(namespace.map_or("", |it| it), "");
        let services = self.exposed.range(first..);
        let services = services.take_while(|it| namespace.is_none_or(|own| it.0.namespace == *own));
        let services = Vec::from_iter(services.map(|(id, it)| (id.clone(), Arc::clone(it))));
        for (id, service) in services {
            self.read(id, &service, labels);
        }
    }

    /// Parses a Service that has an entry, and marks it dirty unless the result is unchanged.
    fn read(&mut self, id: ServiceId, service: &core::Service, labels: &mut Labels) {
        let reference = ObjectRef::service(&id.namespace, &id.name);
        // Other Services meet no pool that selects by label.
        let applicant = self.exposed.contains_key(&id).then(|| Applicant {
            labels: service.metadata.labels.clone().unwrap_or_default(),
            namespace: labels.labels_of(&id.namespace),
        });
        let (families, pools) = (self.families(), &self.pools);
        let applicant = applicant.unwrap_or_default();
        let (spec, problems) = spec::read(
            &reference,
            service,
            &families,
            &self.settings,
            pools,
            &applicant,
        );
        if let Some(entry) = self.entries.get_mut(&id)
            && (entry.spec != spec || entry.problems != problems)
        {
            entry.problems = problems;
            self.set_spec(&id, spec, labels);
            self.dirty.insert(id);
        }
    }

    /// Removes a Service with its rows, claims and problems. Other Services that claim the same
    /// become dirty, because they may hold the claim now.
    pub(crate) fn remove(&mut self, id: &ServiceId, labels: &mut Labels, problems: &mut Problems) {
        if !self.entries.contains_key(id) {
            return;
        }
        self.note_changed_peer(id);
        self.set_spec(id, None, labels);
        self.rows.replace(id, Vec::new());
        let affected = self.claims.set(id, None, BTreeMap::new());
        self.dirty.extend(affected);
        self.dirty.remove(id);
        self.stop_waiting(id);
        self.entries.remove(id);
        self.headless.remove(id);
        self.exposed.remove(id);
        self.announcements.replace(id, Vec::new());
        problems.set(Subject::Service(id.clone()), Vec::new());
    }

    pub(crate) fn apply_slice(&mut self, slice: &discovery::EndpointSlice) {
        let services = self.slices.apply(slice);
        services
            .iter()
            .for_each(|it| self.note_changed_endpoints(it));
        self.mark_dirty(services);
    }

    pub(crate) fn remove_slice(&mut self, namespace: &str, name: &str) {
        let service = self.slices.remove(namespace, name);
        service
            .iter()
            .for_each(|it| self.note_changed_endpoints(it));
        self.mark_dirty(service);
    }

    /// Records a new or changed pod as a possible endpoint, if weft derives endpoints from pods.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: &Pod, labels: &Labels) {
        if self.settings.derives_endpoints {
            self.set_backend(id, Backend::of(pod), labels);
        }
    }

    /// Removes a deleted pod from the possible endpoints.
    pub(crate) fn forget_pod(&mut self, id: &PodId, labels: &Labels) {
        self.set_backend(id, None, labels);
    }

    fn set_backend(&mut self, pod: &PodId, backend: Option<Backend>, labels: &Labels) {
        let before = match &backend {
            Some(backend) => self.backends.insert(pod.clone(), backend.clone()),
            None => self.backends.remove(pod),
        };
        if before != backend {
            self.mark_pod_dirty(pod, labels);
        }
    }

    /// Marks the Services with these selectors dirty, after each has started or stopped matching a
    /// pod.
    pub(crate) fn mark_selectors_dirty(&mut self, selectors: impl IntoIterator<Item = SelectorId>) {
        for selector in selectors {
            let services = self.selecting.get(&selector).unwrap_or(SmallSet::NONE);
            self.dirty.extend(services.iter().cloned());
        }
    }

    /// Marks the Services dirty that have an endpoint on one of these changed nodes. Services with
    /// a `healthCheckNodePort` or with source ranges become dirty too, because their rows depend on
    /// every node.
    pub(crate) fn mark_nodes_dirty(&mut self, nodes: &BTreeSet<Arc<str>>, labels: &Labels) {
        let backends = self.backends.iter();
        let on_nodes = backends.filter(|(_, backend)| nodes.contains(&backend.node));
        let selectors = on_nodes
            .flat_map(|(pod, _)| labels.selectors_of(pod).iter())
            .copied();
        self.mark_selectors_dirty(selectors.collect::<BTreeSet<_>>());
        let services: Vec<ServiceId> = self.slices.on_nodes(nodes).collect();
        self.mark_dirty(services);
        let is_checked = |it: &Spec| it.health_port.is_some() || it.source_ranges.is_some();
        let entries = self.entries.iter();
        let checked = entries.filter(|(_, it)| it.spec.as_ref().is_some_and(is_checked));
        self.dirty.extend(checked.map(|(id, _)| id.clone()));
    }

    /// Marks the Services dirty that changed networks affect. A namespace with a changed network
    /// may have moved to another router. A router that has gained or lost a subnet reaches other
    /// endpoints.
    pub(crate) fn mark_networks_dirty(&mut self, changes: &NetworkChanges, cluster: &Cluster<'_>) {
        for network in &changes.networks {
            if let NetworkId::Namespace(namespace) | NetworkId::Tenant(namespace) = network {
                self.mark_namespace_dirty(namespace);
            }
        }
        if !changes.resized.is_empty() {
            let is_there =
                |id: &&ServiceId| changes.resized.contains(&cluster.router_of(&id.namespace));
            self.dirty
                .extend(self.entries.keys().filter(is_there).cloned());
        }
    }

    fn mark_namespace_dirty(&mut self, namespace: &str) {
        let services = self
            .entries
            .range(ServiceId::new(namespace, "")..)
            .map(|(id, _)| id);
        let services = services.take_while(|id| *id.namespace == *namespace);
        self.dirty.extend(services.cloned());
    }

    /// Marks the Services dirty that select the pods of these switch ports, after the ports have
    /// gained or lost an address.
    pub(crate) fn mark_ports_dirty(&mut self, ports: &BTreeSet<PortId>, cluster: &Cluster<'_>) {
        for port in ports {
            let pod = &port.interface.pod;
            self.mark_pod_dirty(pod, cluster.labels);
            if port.interface.name.is_some() && cluster.pods.is_tenant(&pod.namespace) {
                // A tenant, a namespace with its own router, serves Services on the second
                // interface of its pods. EndpointSlices list only the first, so no changed slice
                // will announce this address.
                self.mark_namespace_dirty(&pod.namespace);
            }
        }
    }

    fn mark_pod_dirty(&mut self, pod: &PodId, labels: &Labels) {
        if !self.entries.is_empty() {
            self.mark_selectors_dirty(labels.selectors_of(pod).iter().copied());
        }
    }

    fn mark_dirty(&mut self, services: impl IntoIterator<Item = ServiceId>) {
        let services = services.into_iter();
        let known = services.filter(|id| self.entries.contains_key(id));
        self.dirty.extend(known);
    }

    /// Recomputes the dirty Services in three passes: their claims, their assignments, and their
    /// rows. A changed claim adds the other claimants to the work.
    pub(crate) fn translate(&mut self, cluster: &Cluster<'_>, problems: &mut Problems) {
        self.take_former();
        let mut seen: BTreeSet<ServiceId> = BTreeSet::new();
        // All requested addresses are claimed first, so that none of them is assigned to another
        // Service.
        let mut to_claim = std::mem::take(&mut self.dirty);
        while let Some(id) = to_claim.pop_first() {
            let affected = self.claim(&id, cluster).into_iter();
            to_claim.extend(affected.filter(|other| !seen.contains(other)));
            seen.insert(id);
        }
        seen.append(&mut self.take_waiting());
        let mut to_assign = seen.clone();
        while let Some(id) = to_assign.pop_first() {
            self.assign(&id, cluster);
            let affected = self.claim(&id, cluster).into_iter();
            let mut others: Vec<ServiceId> = affected.filter(|it| !seen.contains(it)).collect();
            others.extend(self.take_waiting());
            seen.extend(others.iter().cloned());
            to_assign.extend(others);
        }
        for id in &seen {
            let drafted = self.draft(id, cluster);
            self.rows.replace(id, drafted.rows);
            self.announcements.replace(id, drafted.wishes);
            problems.set(Subject::Service(id.clone()), drafted.problems);
        }
        self.unstored.append(&mut seen);
    }

    /// Gives dirty Services what they had before a restart. The file of a Service or of its pool
    /// may be unreadable at first, so the addresses are kept until both exist.
    fn take_former(&mut self) {
        for id in &self.dirty {
            if let Some(vips) = self.former.get(id)
                && let Some(entry) = self.entries.get_mut(id)
                && let Some(spec) = &entry.spec
            {
                let former = Assigned::restored(id, spec, vips, &self.settings);
                let is_free = |claim| self.claims.is_free_for(id, &claim);
                entry.assigned.fill(former, is_free);
                if !spec.offered.is_empty() {
                    self.former.remove(id);
                }
            }
        }
    }

    /// Registers the claims for everything that a Service requests or was assigned. Returns the
    /// other Services that may have gained or lost a claim.
    fn claim(&mut self, id: &ServiceId, cluster: &Cluster<'_>) -> BTreeSet<ServiceId> {
        let Some(entry) = self.entries.get(id) else {
            return BTreeSet::new();
        };
        let Some(spec) = &entry.spec else {
            return self.claims.set(id, None, BTreeMap::new());
        };
        let claims = spec.claims(&cluster.router_of(&id.namespace), &entry.assigned);
        self.claims.set(id, spec.created.as_ref(), claims)
    }

    /// Removes and returns the Services that wait for a network in which an address was released.
    fn take_waiting(&mut self) -> BTreeSet<ServiceId> {
        let released = self.claims.take_released();
        let has_room = |network: &IpNet| released.iter().any(|it| network.contains(it));
        let waiting = self.waiting.extract_if(.., |network, _| has_room(network));
        waiting.flat_map(|(_, services)| services).collect()
    }

    fn stop_waiting(&mut self, id: &ServiceId) {
        for services in self.waiting.values_mut() {
            services.remove(id);
        }
    }

    /// Assigns the addresses and node ports that a Service needs. If a network is exhausted, the
    /// Service starts to wait for it.
    fn assign(&mut self, id: &ServiceId, cluster: &Cluster<'_>) {
        self.stop_waiting(id);
        let Some(entry) = self.entries.get_mut(id) else {
            return;
        };
        let Some(spec) = &entry.spec else {
            entry.assigned = Assigned::default();
            return;
        };
        let assigned = &entry.assigned;
        let router = cluster.router_of(&id.namespace);
        entry.assigned = assigned.choose(id, spec, &router, &self.claims, &self.settings);
        for network in entry.assigned.lacking(spec, &self.settings) {
            self.waiting.entry(network).or_default().insert(id.clone());
        }
    }

    /// Returns the selector of a Service. The outer `None` means that the Service does not exist,
    /// and the inner one that it has no virtual address.
    pub(crate) fn selector_of(&self, id: &ServiceId) -> Option<Option<LabelSet>> {
        let spec = self.entries.get(id)?.spec.as_ref();
        Some(spec.map(Spec::selector))
    }

    /// Names of all Services.
    pub(crate) fn names(&self) -> impl Iterator<Item = &ServiceId> {
        self.entries.keys()
    }

    /// Namespaces and names of all EndpointSlices.
    pub(crate) fn slice_names(&self) -> impl Iterator<Item = &(Arc<str>, Arc<str>)> {
        self.slices.names()
    }

    /// Updates [`Services::dns`] from the Service that `dnsService` names. Returns whether the
    /// addresses have changed.
    pub(crate) fn update_dns(&mut self) -> bool {
        let (namespace, name) = &self.settings.features.dns_service;
        let entry = self.entries.get(&ServiceId::new(namespace, name));
        let requested = entry.and_then(|entry| entry.spec.as_ref());
        let requested = requested.into_iter().flat_map(|spec| &spec.cluster);
        let assigned = entry.into_iter().flat_map(|entry| &entry.assigned.cluster);
        let addresses = requested.map(|it| it.address).chain(assigned.copied());
        let before = std::mem::replace(&mut self.dns, addresses.collect());
        before != self.dns
    }

    /// Returns whether the DNS is missing in a cluster of Kubernetes, which always has the Service
    /// of its API server. Manifests in files often have no DNS on purpose.
    pub(crate) fn misses_dns(&self) -> bool {
        let api_server = || ServiceId::new("default", "kubernetes");
        self.dns.is_empty() && self.entries.contains_key(&api_server())
    }

    /// Cluster addresses of the cluster's DNS.
    pub(crate) fn dns(&self) -> &[IpAddr] {
        &self.dns
    }

    /// Returns the address families that the cluster has, IPv4 first.
    fn families(&self) -> Vec<Family> {
        let addressing = self.settings.addressing;
        let families = [
            addressing.ipv4.then_some(Family::Ipv4),
            addressing.ipv6.map(|_| Family::Ipv6),
        ];
        families.into_iter().flatten().collect()
    }

    /// Replaces the parsed form of a Service, and registers its selector in place of the old one.
    /// An empty selector selects no pod.
    fn set_spec(&mut self, id: &ServiceId, spec: Option<Spec>, labels: &mut Labels) {
        let Some(entry) = self.entries.get_mut(id) else {
            return;
        };
        let selects = |it: &&Spec| self.settings.derives_endpoints && !it.selector.is_empty();
        let now = spec.as_ref().filter(selects).map(|spec| {
            let selector = LabelSelector::all_of(&spec.selector());
            labels.select(PodSelector::within(&id.namespace, selector))
        });
        entry.spec = spec;
        if let Some(before) = std::mem::replace(&mut entry.selector, now) {
            if let Some(services) = self.selecting.get_mut(&before) {
                services.remove(id);
                if services.is_empty() {
                    self.selecting.remove(&before);
                }
            }
            labels.release(before);
        }
        if let Some(now) = now {
            self.selecting.entry(now).or_default().insert(id.clone());
        }
    }
}

#[cfg(test)]
mod tests;
