//! Pods: the interfaces that each one needs, their networks, and the addresses that it asks for.
//!
//! ```text
//!   Pod shop/web                           first interface, on the network of its namespace
//!     …/networks: office/blue@net1         secondary interface net1, on the network of a NetworkAttachmentDefinition
//!     namespace shop is a tenant           secondary interface tenant0, on the tenant's own network
//! ```
//!
//! If hosts take part ([`Config::hosts`](crate::index::Config::hosts)), a namespace with a router
//! of its own is a **tenant**, and its pods have two interfaces. The first one is on the cluster's
//! router, where only their host and the cluster's DNS can reach them. All other traffic uses
//! `tenant0`, which also gets the addresses that a pod asks for.
//!
//! An *assignment* is the address that an interface got. In a cluster, the pod *stores* it in an
//! annotation, which a *note* asks the caller to write. With `Records::Others`, another replica
//! assigns, and this one follows the annotations.

mod interface;
mod options;
mod secondary;
mod selections;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use weft_schema::internal::SmallMap;

pub(crate) use self::options::Options;
use self::secondary::{Secondary, Selected};
use crate::index::config::Records;
use crate::index::ipam::record::{Allocation, Note};
use crate::index::objects::annotations::{self, ALLOCATION, NETWORKS};
use crate::index::objects::id::{InterfaceId, NetworkId, PodId, PortId, TENANT_INTERFACE};
use crate::index::objects::interner::Interner;
use crate::index::objects::object::Pod;
use crate::index::problems::{Problems, Subject};
use crate::index::settings::Settings;
use crate::index::topology::network_spec::NetworkSpec;

pub(crate) use self::interface::{Interface, InterfaceSpec, Request};

/// The interfaces that pods need.
#[derive(Debug)]
pub(crate) struct Pods {
    settings: Arc<Settings>,
    /// In boxes, because a tree is about half empty.
    interfaces: HashMap<NetworkId, SmallMap<InterfaceId, Box<Interface>>>,
    /// The network of each secondary interface, by the interface's name.
    secondary: BTreeMap<PodId, BTreeMap<Arc<str>, NetworkId>>,
    selections: BTreeMap<PodId, selections::Selections>,
    /// Namespaces that are tenants.
    tenants: BTreeSet<Arc<str>>,
    /// Pods that arrived before their namespace. Until it arrives, northd does not know whether
    /// they are a tenant's.
    postponed: BTreeMap<PodId, Pod>,
    workloads: Interner<str>,
    /// The network of most stored assignments: on the cluster's router, without subnets.
    usual_network: Arc<NetworkSpec>,
    changes: PodChanges,
}

/// Changes of pods since the last call.
#[derive(Debug, Default)]
pub(crate) struct PodChanges {
    /// Ports that ask for something else.
    pub(crate) requests: BTreeSet<PortId>,
    /// Ports of pods that have stored another assignment.
    pub(crate) stored: BTreeSet<PortId>,
    /// Networks that got their first port or lost their last one. In a replica that follows another
    /// one, also the networks of pods with another stored assignment.
    pub(crate) networks: BTreeSet<NetworkId>,
    /// Pods with changed secondary interfaces. The row of the first port names them.
    pub(crate) secondary: BTreeSet<PodId>,
    /// Ports of pods that have another owner.
    pub(crate) adopted: BTreeSet<PortId>,
}

impl Pods {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            usual_network: Arc::new(NetworkSpec::without_subnets(&settings.router)),
            settings,
            interfaces: HashMap::new(),
            secondary: BTreeMap::new(),
            selections: BTreeMap::new(),
            tenants: BTreeSet::new(),
            postponed: BTreeMap::new(),
            workloads: Interner::default(),
            changes: PodChanges::default(),
        }
    }

    /// Adds or replaces a pod. Returns the ports that it does not need any more.
    pub(crate) fn apply(&mut self, id: &PodId, pod: &Pod, problems: &mut Problems) -> Vec<PortId> {
        let spec = InterfaceSpec::of(pod, &mut self.workloads);
        let asked = pod.annotations.get(NETWORKS).filter(|_| spec.is_some());
        let selected = asked.map_or_else(|| Ok(Selected::default()), |it| secondary::read(it, id));
        let is_refused = selected.is_err();
        let selected = selected.unwrap_or_else(|message| {
            let field = annotations::field(NETWORKS);
            Selected {
                refused: vec![InterfaceId::first(id.clone()).problem(field, message)],
                ..Selected::default()
            }
        });
        problems.set(Subject::Secondary(id.clone()), selected.refused);
        if !is_refused {
            self.set_selections(id, pod, selected.options);
        }
        let mut secondary = selected.interfaces;
        let tenant = spec.as_ref().filter(|_| self.is_tenant(&id.namespace));
        secondary.extend(tenant.map(|spec| on_tenants_network(id, spec)));
        // With a list that cannot be read, a pod keeps the interfaces that it has.
        let mut removed = match is_refused && self.secondary.contains_key(id) {
            true => Vec::new(),
            false => self.set_secondary(id, networks_of(&secondary)),
        };
        let Some(spec) = spec else {
            removed.extend(self.remove_port(PortId::first(id)));
            return removed;
        };
        for secondary in secondary {
            let stored = annotations::allocation_of(&secondary.interface);
            let stored = pod.annotations.get(&stored).map(String::as_str);
            self.put_secondary(id, &spec, secondary, stored);
        }
        let stored = pod.annotations.get(ALLOCATION).map(String::as_str);
        self.put_first(id, spec, stored);
        removed
    }

    /// Removes a pod. Returns its ports.
    pub(crate) fn remove(&mut self, pod: &PodId, problems: &mut Problems) -> Vec<PortId> {
        self.postponed.remove(pod);
        self.selections.remove(pod);
        let mut removed = self.set_secondary(pod, BTreeMap::new());
        problems.set(Subject::Secondary(pod.clone()), Vec::new());
        removed.extend(self.remove_port(PortId::first(pod)));
        removed
    }

    /// Takes settings with other [`Records`]. The status of secondary networks may be missing.
    pub(crate) fn change_role(&mut self, settings: &Arc<Settings>) {
        self.settings = Arc::clone(settings);
        let selecting = self.selections.keys().cloned();
        self.changes.secondary.extend(selecting);
    }

    /// Keeps a pod until its namespace is known.
    pub(crate) fn postpone(&mut self, pod: Pod) {
        self.postponed.insert(pod.id(), pod);
    }

    /// Removes and returns the postponed pods of a namespace.
    pub(crate) fn take_postponed(&mut self, namespace: &str) -> Vec<Pod> {
        let first = PodId::new(namespace, "");
        let is_in = |id: &PodId| *id.namespace == *namespace;
        let pods = self.postponed.range(first..).map(|(id, _)| id);
        let pods: Vec<PodId> = pods.take_while(|id| is_in(id)).cloned().collect();
        pods.iter()
            .filter_map(|id| self.postponed.remove(id))
            .collect()
    }

    /// Sets whether a namespace is a tenant. Returns the ports that its pods do not need any more.
    /// A running pod keeps its interfaces until it is recreated.
    pub(crate) fn set_tenant(&mut self, namespace: &Arc<str>, is_tenant: bool) -> Vec<PortId> {
        let is_changed = match is_tenant {
            true => self.tenants.insert(Arc::clone(namespace)),
            false => self.tenants.remove(namespace),
        };
        let mut removed = Vec::new();
        if !is_changed {
            return removed;
        }
        let first = self.on_network(&NetworkId::Namespace(Arc::clone(namespace)));
        let first = first.map(|(id, interface)| (id.pod.clone(), interface.spec.clone()));
        for (pod, spec) in first.collect::<Vec<_>>() {
            let mut networks = self.secondary.get(&pod).cloned().unwrap_or_default();
            networks.remove(TENANT_INTERFACE);
            let secondary = is_tenant.then(|| on_tenants_network(&pod, &spec));
            networks.extend(networks_of(secondary.as_slice()));
            removed.extend(self.set_secondary(&pod, networks));
            if let Some(secondary) = secondary {
                let stored = spec.annotated().stored_for_tenant.as_deref();
                self.put_secondary(&pod, &spec, secondary, stored);
            }
            self.put_first(&pod, spec, None);
        }
        removed
    }

    pub(crate) fn is_tenant(&self, namespace: &str) -> bool {
        self.tenants.contains(namespace)
    }

    /// Returns whether a port is the first one of a tenant's pod.
    pub(crate) fn is_first_of_tenant(&self, port: &PortId) -> bool {
        matches!(&port.network, NetworkId::Namespace(namespace) if self.is_tenant(namespace))
    }

    /// The first ports of tenants' pods, each with its node.
    pub(crate) fn first_of_tenants(&self) -> impl Iterator<Item = (PortId, &Arc<str>)> {
        let networks = self.tenants.iter().cloned().map(NetworkId::Namespace);
        networks.flat_map(|network| {
            let ports = self.on_network(&network);
            ports.map(|(id, interface)| (PortId::first(&id.pod), interface.spec.node()))
        })
    }

    /// The port at which Services and other pods of its namespace reach a pod.
    pub(crate) fn serving_port(&self, pod: &PodId) -> PortId {
        if !self.is_tenant(&pod.namespace) {
            return PortId::first(pod);
        }
        let network = NetworkId::Tenant(Arc::clone(&pod.namespace));
        PortId::secondary(network, pod, &TENANT_INTERFACE.into())
    }

    pub(crate) fn interface(&self, port: &PortId) -> Option<&Interface> {
        self.interfaces
            .get(&port.network)?
            .get(&port.interface)
            .map(Box::as_ref)
    }

    /// The interfaces on a network.
    pub(crate) fn on_network<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = (&'a InterfaceId, &'a Interface)> + use<'a> {
        let interfaces = self
            .interfaces
            .get(network)
            .unwrap_or(SmallMap::NONE)
            .iter();
        interfaces.map(|(id, interface)| (id, &**interface))
    }

    /// The assignments that the pods on a network have stored.
    pub(crate) fn stored_on(&self, network: &NetworkId) -> impl Iterator<Item = &Allocation> {
        let interfaces = self.on_network(network);
        interfaces.filter_map(|(_, it)| it.stored.as_ref())
    }

    /// The ports on any of these nodes, in no particular order.
    pub(crate) fn on_nodes(&self, nodes: &BTreeSet<Arc<str>>) -> impl Iterator<Item = PortId> {
        self.interfaces.iter().flat_map(|(network, interfaces)| {
            let on_nodes = interfaces
                .iter()
                .filter(|(_, it)| nodes.contains(it.spec.node()));
            on_nodes.map(|(interface, _)| PortId::new(network, interface))
        })
    }

    /// The secondary interfaces of a pod, by name, with their networks.
    pub(crate) fn secondary_of(
        &self,
        pod: &PodId,
    ) -> impl Iterator<Item = (&Arc<str>, &NetworkId)> {
        self.secondary.get(pod).into_iter().flatten()
    }

    /// Notes that weft or another plugin may provide a network now. The rows of its pods name only
    /// the interfaces that weft provides.
    pub(crate) fn mark_users_dirty(&mut self, network: &NetworkId) {
        let pods = self.secondary.iter();
        let users = pods.filter(|(_, networks)| networks.values().any(|it| it == network));
        let users = users.map(|(pod, _)| pod.clone());
        self.changes.secondary.extend(users);
        let interfaces = self
            .interfaces
            .get(network)
            .unwrap_or(SmallMap::NONE)
            .iter();
        let ports = interfaces.map(|(interface, _)| PortId::new(network, interface));
        self.changes.requests.extend(ports);
    }

    /// Notes that a pod has stored an assignment.
    pub(crate) fn store(&mut self, note: &Note) {
        let pod = PodId::new(&note.object.namespace, &note.object.name);
        let Some(port) = self.port_of_note(&pod, &note.key) else {
            return;
        };
        let interfaces = self.interfaces.get_mut(&port.network);
        let Some(interface) = interfaces.and_then(|it| it.get_mut(&port.interface)) else {
            return;
        };
        let uid = interface.spec.uid();
        if let Some(stored) = Allocation::parse(&note.value, uid, &self.usual_network) {
            interface.stored = Some(stored);
            self.changes.stored.insert(port);
        }
    }

    pub(crate) fn take_changes(&mut self) -> PodChanges {
        std::mem::take(&mut self.changes)
    }

    fn port_of_note(&self, pod: &PodId, annotation: &str) -> Option<PortId> {
        if annotation == ALLOCATION {
            return Some(PortId::first(pod));
        }
        let interface = annotations::interface_of(annotation)?;
        let (name, network) = self.secondary.get(pod)?.get_key_value(interface)?;
        Some(PortId::secondary(network.clone(), pod, name))
    }

    /// Replaces the list of a pod's secondary interfaces. Returns the ports that are not on it any
    /// more.
    fn set_secondary(&mut self, pod: &PodId, now: BTreeMap<Arc<str>, NetworkId>) -> Vec<PortId> {
        let before = self.secondary.remove(pod).unwrap_or_default();
        if before != now {
            self.changes.secondary.insert(pod.clone());
        }
        let gone = before
            .into_iter()
            .filter(|(name, network)| now.get(name) != Some(network));
        let gone = gone.map(|(name, network)| PortId::secondary(network, pod, &name));
        let removed = gone.filter_map(|port| self.remove_port(port)).collect();
        if !now.is_empty() {
            self.secondary.insert(pod.clone(), now);
        }
        removed
    }

    fn put_first(&mut self, pod: &PodId, spec: InterfaceSpec, stored: Option<&str>) {
        let port = PortId::first(pod);
        // Addresses that a tenant's pod asks for are those on its tenant's network.
        let request = match self.is_tenant(&pod.namespace) {
            true => Ok(Arc::clone(&spec.any_address)),
            false => spec.request(&port.interface),
        };
        self.put(port, spec, request, stored);
    }

    fn put_secondary(
        &mut self,
        pod: &PodId,
        first: &InterfaceSpec,
        secondary: Secondary,
        stored: Option<&str>,
    ) {
        let port = PortId::secondary(secondary.network, pod, &secondary.interface);
        let spec = first.secondary(secondary.addresses, secondary.mac);
        let request = spec.request(&port.interface);
        self.put(port, spec, request, stored);
    }

    fn put(
        &mut self,
        port: PortId,
        mut spec: InterfaceSpec,
        request: Result<Arc<Request>, Box<crate::Diagnostic>>,
        stored: Option<&str>,
    ) {
        let uid = Some(spec.uid()).filter(|it| !it.is_empty());
        let read = || Allocation::parse(stored?, uid?, &self.usual_network);
        let stored = match self.settings.records {
            Records::Rows => None,
            Records::Annotations | Records::Others => read(),
        };
        let interfaces = self.interfaces.entry(port.network.clone()).or_default();
        if interfaces.is_empty() {
            self.changes.networks.insert(port.network.clone());
        }
        match interfaces.get_mut(&port.interface) {
            Some(interface) => {
                // An event may be older than the annotation. So its absence means nothing, unless
                // this is another pod.
                let is_another_pod = interface.spec.uid() != spec.uid();
                if (stored.is_some() || is_another_pod) && stored != interface.stored {
                    interface.stored = stored;
                    self.changes.stored.insert(port.clone());
                    if self.settings.records == Records::Others {
                        self.changes.requests.insert(port.clone());
                        // The other replica may have the pods on another network.
                        self.changes.networks.insert(port.network.clone());
                    }
                }
                if interface.spec.workload != spec.workload {
                    self.changes.adopted.insert(port.clone());
                }
                // The assignment and the row share the older copy.
                if interface.spec.any_address == spec.any_address {
                    spec.any_address = Arc::clone(&interface.spec.any_address);
                }
                interface.spec = spec;
                if interface.request == request {
                    return;
                }
                interface.request = request;
            }
            None => {
                let interface = Interface {
                    spec,
                    request,
                    stored,
                };
                interfaces.insert(port.interface.clone(), Box::new(interface));
            }
        }
        self.changes.requests.insert(port);
    }

    /// Removes a port. Returns it if it was there.
    fn remove_port(&mut self, port: PortId) -> Option<PortId> {
        let interfaces = self.interfaces.get_mut(&port.network)?;
        interfaces.remove(&port.interface)?;
        if interfaces.is_empty() {
            self.interfaces.remove(&port.network);
            self.changes.networks.insert(port.network.clone());
        }
        self.changes.requests.remove(&port);
        Some(port)
    }
}

fn networks_of(secondary: &[Secondary]) -> BTreeMap<Arc<str>, NetworkId> {
    let secondary = secondary.iter();
    secondary
        .map(|it| (Arc::clone(&it.interface), it.network.clone()))
        .collect()
}

/// The interface of a tenant's pod on the tenant's network. It gets what the pod asks for.
fn on_tenants_network(pod: &PodId, spec: &InterfaceSpec) -> Secondary {
    Secondary {
        network: NetworkId::Tenant(Arc::clone(&pod.namespace)),
        interface: TENANT_INTERFACE.into(),
        addresses: spec.annotated().addresses.clone().unwrap_or_default(),
        mac: spec.annotated().mac.clone(),
    }
}
