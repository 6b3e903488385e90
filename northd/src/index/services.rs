//! Services: the virtual addresses of each one, the endpoints behind them, and the rows that
//! result.
//!
//! ```text
//!  Service ───────▶ Spec ──▶ claims: addresses, ports ─┐
//!  EndpointSlice ─▶ Slice ─┐                           ├─▶ rows: one per protocol and view
//!  Pod ───────────▶ Backend┴▶ endpoints of each port ──┘   groups: the rows of a router
//! ```
//!
//! A changed endpoint affects only the rows of its Service. `docs/reference/services.md` describes
//! the rows.
//!
//! Invariants: which Service has an address follows from the objects, not from their order, except
//! for assigned addresses. A problem of one Service affects no other Service, and only the part
//! that it is about.

mod assign;
mod backend;
mod claim;
mod draft;
mod endpoint;
mod ingress;
mod listeners;
mod reach;
mod rows;
mod slice;
mod spec;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1 as discovery;

use self::assign::Assigned;
use self::backend::Backend;
use self::claim::Claims;
use self::listeners::Headless;
use self::slice::Slices;
use self::spec::{Family, Spec};
use self::status::Status;
use super::cluster::Cluster;
use super::id::{NetworkId, PodId, PortId, ServiceId};
use super::labels::{LabelSelector, Labels, PodSelector, SelectorId};
use super::networks::NetworkChanges;
use super::object::{Pod, namespace_of};
use super::problems::{Problems, Subject};
use super::settings::Settings;
use crate::diagnostic::{Diagnostic, ObjectRef};

pub use self::ingress::{INGRESS, LOAD_BALANCER_CLASS};
pub(crate) use self::ingress::{has_recorded_addresses, read as read_addresses, status_with};
pub use self::listeners::{Listener, Unserved};
pub(crate) use self::rows::{GroupId, ServiceRows};

/// Services, and what their endpoints come from.
#[derive(Debug)]
pub(crate) struct Services {
    settings: Arc<Settings>,
    entries: BTreeMap<ServiceId, Entry>,
    slices: Slices,
    headless: BTreeMap<ServiceId, Headless>,
    /// Pods as endpoints. Empty if endpoints come from EndpointSlices.
    backends: BTreeMap<PodId, Backend>,
    /// Services by their selector of pods.
    selecting: BTreeMap<SelectorId, BTreeSet<ServiceId>>,
    claims: Claims,
    /// Services to look at again.
    dirty: BTreeSet<ServiceId>,
    /// Services that need an address from a network, and have none. They are tried again when an
    /// address in it is released.
    waiting: BTreeMap<IpNet, BTreeSet<ServiceId>>,
    /// Services that may lack an address in their status.
    unstored: BTreeSet<ServiceId>,
    rows: ServiceRows,
    /// Cluster addresses of the cluster's DNS.
    dns: Vec<IpAddr>,
}

/// A Service.
#[derive(Debug)]
struct Entry {
    /// `None` if it has no virtual address.
    spec: Option<Spec>,
    problems: Vec<Diagnostic>,
    /// How it selects pods, if its endpoints follow from them.
    selector: Option<SelectorId>,
    assigned: Assigned,
    status: Status,
}

impl Services {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            rows: ServiceRows::new(&settings),
            settings,
            entries: BTreeMap::new(),
            slices: Slices::default(),
            headless: BTreeMap::new(),
            backends: BTreeMap::new(),
            selecting: BTreeMap::new(),
            claims: Claims::default(),
            dirty: BTreeSet::new(),
            waiting: BTreeMap::new(),
            unstored: BTreeSet::new(),
            dns: Vec::new(),
        }
    }

    pub(crate) fn apply(&mut self, service: &core::Service, labels: &mut Labels) {
        let metadata = &service.metadata;
        let Some(name) = metadata.name.as_deref() else {
            return;
        };
        let id = ServiceId::new(namespace_of(metadata), name);
        let reference = ObjectRef::service(&id.namespace, name);
        let (spec, problems) = spec::read(&reference, service, &self.families(), &self.settings);
        match Headless::of(service) {
            Some(headless) => self.headless.insert(id.clone(), headless),
            None => self.headless.remove(&id),
        };
        let status = Status::of(service);
        match self.entries.get_mut(&id) {
            Some(entry) => {
                entry.status = status;
                self.unstored.insert(id.clone());
                if entry.spec == spec && entry.problems == problems {
                    return;
                }
                entry.problems = problems;
            }
            None => {
                let entry = Entry {
                    spec: None,
                    problems,
                    selector: None,
                    assigned: Assigned::default(),
                    status,
                };
                self.entries.insert(id.clone(), entry);
            }
        }
        self.set_spec(&id, spec, labels);
        self.dirty.insert(id);
    }

    pub(crate) fn remove(&mut self, id: &ServiceId, labels: &mut Labels, problems: &mut Problems) {
        if !self.entries.contains_key(id) {
            return;
        }
        self.set_spec(id, None, labels);
        self.rows.replace(id, Vec::new());
        let affected = self.claims.set(id, None, BTreeMap::new());
        self.dirty.extend(affected);
        self.dirty.remove(id);
        self.stop_waiting(id);
        self.entries.remove(id);
        self.headless.remove(id);
        problems.set(Subject::Service(id.clone()), Vec::new());
    }

    pub(crate) fn apply_slice(&mut self, slice: &discovery::EndpointSlice) {
        let services = self.slices.apply(slice);
        self.mark_dirty(services);
    }

    pub(crate) fn remove_slice(&mut self, namespace: &str, name: &str) {
        let service = self.slices.remove(namespace, name);
        self.mark_dirty(service);
    }

    /// Notes that a pod came or changed.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: &Pod, labels: &Labels) {
        if self.settings.derives_endpoints {
            self.set_backend(id, Backend::of(pod), labels);
        }
    }

    /// Notes that a pod is gone.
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

    /// Looks again at Services with these selectors, after one has begun or ceased to match a pod.
    pub(crate) fn mark_selectors_dirty(&mut self, selectors: impl IntoIterator<Item = SelectorId>) {
        for selector in selectors {
            let services = self.selecting.get(&selector).into_iter().flatten();
            self.dirty.extend(services.cloned());
        }
    }

    /// Looks again at Services with endpoints on any of these nodes, and at those that all nodes
    /// answer health checks for.
    pub(crate) fn mark_nodes_dirty(&mut self, nodes: &BTreeSet<Arc<str>>, labels: &Labels) {
        let backends = self.backends.iter();
        let on_nodes = backends.filter(|(_, backend)| nodes.contains(&backend.node));
        let selectors = on_nodes
            .flat_map(|(pod, _)| labels.selectors_of(pod))
            .copied();
        self.mark_selectors_dirty(selectors.collect::<BTreeSet<_>>());
        let services: Vec<ServiceId> = self.slices.on_nodes(nodes).collect();
        self.mark_dirty(services);
        let is_checked = |entry: &Entry| {
            entry
                .spec
                .as_ref()
                .is_some_and(|it| it.health_port.is_some())
        };
        let checked = self.entries.iter().filter(|(_, entry)| is_checked(entry));
        self.dirty.extend(checked.map(|(id, _)| id.clone()));
    }

    /// Looks again at Services that may be on another router now, and at those on routers with
    /// other subnets.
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

    /// Looks again at Services that select pods with these ports, which got or lost an address.
    pub(crate) fn mark_ports_dirty(&mut self, ports: &BTreeSet<PortId>, cluster: &Cluster<'_>) {
        for port in ports {
            let pod = &port.interface.pod;
            self.mark_pod_dirty(pod, cluster.labels);
            if port.interface.name.is_some() && cluster.pods.is_tenant(&pod.namespace) {
                // Their EndpointSlices have another address of the pod, and do not change.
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

    /// Brings claims, assignments and rows up to date.
    pub(crate) fn translate(&mut self, cluster: &Cluster<'_>, problems: &mut Problems) {
        let mut seen: BTreeSet<ServiceId> = BTreeSet::new();
        // Requests come before assignments. A claim that moves affects other Services.
        let mut to_claim = std::mem::take(&mut self.dirty);
        while let Some(id) = to_claim.pop_first() {
            let affected = self.claim(&id, cluster).into_iter();
            to_claim.extend(affected.filter(|other| !seen.contains(other)));
            seen.insert(id);
        }
        seen.append(&mut self.take_waiting());
        let mut to_assign = seen.clone();
        while let Some(id) = to_assign.pop_first() {
            self.assign(&id);
            let affected = self.claim(&id, cluster).into_iter();
            let mut others: Vec<ServiceId> = affected.filter(|it| !seen.contains(it)).collect();
            others.extend(self.take_waiting());
            seen.extend(others.iter().cloned());
            to_assign.extend(others);
        }
        for id in &seen {
            let (rows, diagnostics) = self.draft(id, cluster);
            self.rows.replace(id, rows);
            problems.set(Subject::Service(id.clone()), diagnostics);
        }
        self.unstored.append(&mut seen);
    }

    /// Claims what a Service requests, and what it was assigned. Returns the other Services that
    /// are affected.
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

    /// Returns the waiting Services that an address has become free for.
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

    fn assign(&mut self, id: &ServiceId) {
        self.stop_waiting(id);
        let Some(entry) = self.entries.get_mut(id) else {
            return;
        };
        let Some(spec) = &entry.spec else {
            entry.assigned = Assigned::default();
            return;
        };
        let assigned = &entry.assigned;
        entry.assigned = assigned.choose(id, spec, &self.claims, &self.settings);
        for network in entry.assigned.lacking(spec, &self.settings) {
            self.waiting.entry(*network).or_default().insert(id.clone());
        }
    }

    /// The selector of a Service that exists. The inner `None`: it has no virtual address.
    pub(crate) fn selector_of(&self, id: &ServiceId) -> Option<Option<&BTreeMap<String, String>>> {
        let spec = self.entries.get(id)?.spec.as_ref();
        Some(spec.map(|spec| &spec.selector))
    }

    /// Names of all Services.
    pub(crate) fn names(&self) -> impl Iterator<Item = &ServiceId> {
        self.entries.keys()
    }

    /// Namespaces and names of all EndpointSlices.
    pub(crate) fn slice_names(&self) -> impl Iterator<Item = &(Arc<str>, Arc<str>)> {
        self.slices.names()
    }

    /// Looks up the cluster's DNS again; returns whether its addresses have changed.
    pub(crate) fn update_dns(&mut self) -> bool {
        let (namespace, name) = DNS;
        let entry = self.entries.get(&ServiceId::new(namespace, name));
        let requested = entry.and_then(|entry| entry.spec.as_ref());
        let requested = requested.into_iter().flat_map(|spec| &spec.cluster);
        let assigned = entry.into_iter().flat_map(|entry| &entry.assigned.cluster);
        let addresses = requested.map(|it| it.address).chain(assigned.copied());
        let before = std::mem::replace(&mut self.dns, addresses.collect());
        before != self.dns
    }

    /// Cluster addresses of the cluster's DNS.
    pub(crate) fn dns(&self) -> &[IpAddr] {
        &self.dns
    }

    /// The rows of all Services.
    pub(crate) fn rows(&self) -> &ServiceRows {
        &self.rows
    }

    pub(crate) fn rows_mut(&mut self) -> &mut ServiceRows {
        &mut self.rows
    }

    /// Families of the cluster, IPv4 first.
    fn families(&self) -> Vec<Family> {
        let addressing = self.settings.addressing;
        let families = [
            addressing.ipv4.then_some(Family::Ipv4),
            addressing.ipv6.map(|_| Family::Ipv6),
        ];
        families.into_iter().flatten().collect()
    }

    /// Replaces what a Service asks for, and its selector. An empty selector selects no pod.
    fn set_spec(&mut self, id: &ServiceId, spec: Option<Spec>, labels: &mut Labels) {
        let Some(entry) = self.entries.get_mut(id) else {
            return;
        };
        let selector = spec.as_ref().map(|spec| &spec.selector);
        let selector = selector.filter(|it| self.settings.derives_endpoints && !it.is_empty());
        let now = selector.map(|selector| {
            let selector = LabelSelector::all_of(selector);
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

/// Namespace and name of the cluster's DNS in every cluster.
const DNS: (&str, &str) = ("kube-system", "kube-dns");

#[cfg(test)]
mod tests;
