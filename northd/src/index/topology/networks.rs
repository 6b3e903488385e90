//! Networks: the network of each namespace and each NetworkAttachmentDefinition, or the reason why
//! it has none.
//!
//! A network never changes: it is removed, and another one is added. If an object asks for
//! something that cannot be used, its pods keep the network that they have. If pods store their
//! addresses in annotations, a network stays until its last pod is gone, because kubelets know the
//! pods by these addresses.
//!
//! An object *declares* a network, and its pods may have *stored* another in their annotations. The
//! one that running pods keep is *in force*. `Records` says where addresses are stored: in rows, or
//! in annotations that this replica (`Annotations`) or another (`Others`) writes.
//!
//! Invariant: networks on one router do not overlap.

mod check;
mod multicast;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ipnet::IpNet;

use super::network_spec::{Declaration, NetworkSpec};
use crate::diagnostic::Diagnostic;
use crate::index::config::Records;
use crate::index::ipam::addresses::Addresses;
use crate::index::objects::annotations::{NETWORKS, ROUTER, SUBNETS};
use crate::index::objects::id::{NetworkId, PortId};
use crate::index::problems::{Problems, Subject};
use crate::index::settings::{Settings, display_list, overlap};
use crate::index::workloads::pods::Pods;

/// The networks that exist, and those that objects or pods ask for.
#[derive(Debug)]
pub(crate) struct Networks {
    settings: Arc<Settings>,
    entries: HashMap<NetworkId, Entry>,
    /// Networks that exist, by router.
    on_router: BTreeMap<Arc<str>, BTreeSet<NetworkId>>,
    /// Their subnets, by router.
    subnets: BTreeMap<Arc<str>, BTreeMap<IpNet, NetworkId>>,
    /// Values of `weft.dev/multicast`, by namespace.
    multicast: HashMap<Arc<str>, String>,
    /// Routers that got or lost a subnet in this translation.
    resized: BTreeSet<Arc<str>>,
    /// Networks with changes of their object or pods.
    dirty: BTreeSet<NetworkId>,
}

/// A network that has an object or pods.
#[derive(Debug, Default)]
struct Entry {
    /// The declaration of its object; `None` without an object.
    declared: Option<Declaration>,
    /// The network, if it exists.
    spec: Option<NetworkSpec>,
}

/// The result of [`Networks::translate`].
#[derive(Debug, Default)]
pub(crate) struct NetworkChanges {
    /// Networks that were added or removed, or may have been.
    pub(crate) networks: BTreeSet<NetworkId>,
    /// Routers that got or lost a network.
    pub(crate) routers: BTreeSet<Arc<str>>,
    /// Routers that got or lost a subnet.
    pub(crate) resized: BTreeSet<Arc<str>>,
}

impl Networks {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            entries: HashMap::new(),
            on_router: BTreeMap::new(),
            subnets: BTreeMap::new(),
            multicast: HashMap::new(),
            resized: BTreeSet::new(),
            dirty: BTreeSet::new(),
        }
    }

    /// Adds the object of a network, or replaces what it asks for.
    pub(crate) fn declare(&mut self, network: NetworkId, declaration: Declaration) {
        let entry = self.entries.entry(network.clone()).or_default();
        if entry.declared.as_ref() != Some(&declaration) {
            entry.declared = Some(declaration);
            self.dirty.insert(network);
        }
    }

    /// Removes the object of a network.
    pub(crate) fn withdraw(&mut self, network: &NetworkId) {
        let entry = self.entries.get_mut(network);
        if entry.is_some_and(|entry| entry.declared.take().is_some()) {
            self.dirty.insert(network.clone());
        }
    }

    /// Checks these networks in the next [`Networks::translate`], because their pods have changed.
    pub(crate) fn mark_dirty(&mut self, networks: BTreeSet<NetworkId>) {
        for network in networks {
            self.entries.entry(network.clone()).or_default();
            self.dirty.insert(network);
        }
    }

    /// Takes settings with other [`Records`]. A network that its pods have not stored is checked
    /// again.
    pub(crate) fn change_role(&mut self, settings: &Arc<Settings>, pods: &Pods) {
        self.settings = Arc::clone(settings);
        for (network, entry) in &self.entries {
            if self.wanted(network, pods).and_then(Result::ok) != entry.spec {
                self.dirty.insert(network.clone());
            }
        }
    }

    /// Networks that have an object, ascending.
    pub(crate) fn declared(&self) -> impl Iterator<Item = &NetworkId> {
        let declared = self.entries.iter().filter(|(_, it)| it.declared.is_some());
        BTreeSet::from_iter(declared.map(|(network, _)| network)).into_iter()
    }

    pub(crate) fn is_declared(&self, network: &NetworkId) -> bool {
        let entry = self.entries.get(network);
        entry.is_some_and(|entry| entry.declared.is_some())
    }

    /// Returns whether another CNI plugin provides a network.
    pub(crate) fn is_of_another_plugin(&self, network: &NetworkId) -> bool {
        let declared = self
            .entries
            .get(network)
            .and_then(|it| it.declared.as_ref());
        declared == Some(&Declaration::None)
    }

    /// The network, if it exists.
    pub(crate) fn spec(&self, network: &NetworkId) -> Option<&NetworkSpec> {
        self.entries.get(network)?.spec.as_ref()
    }

    /// The routers that have networks.
    pub(crate) fn routers(&self) -> impl Iterator<Item = &Arc<str>> {
        let routers = self.on_router.iter();
        let used = routers.filter(|(_, networks)| !networks.is_empty());
        used.map(|(router, _)| router)
    }

    /// The networks on a router, ascending.
    pub(crate) fn on_router(&self, router: &str) -> impl Iterator<Item = &NetworkId> {
        self.on_router.get(router).into_iter().flatten()
    }

    /// A subnet on a router that overlaps a prefix, and its network.
    pub(crate) fn overlapping(&self, router: &str, prefix: IpNet) -> Option<(&IpNet, &NetworkId)> {
        // Subnets do not overlap each other, so only the last one that begins before the prefix
        // ends can.
        let mut before = self
            .subnets
            .get(router)?
            .range(..=IpNet::from(prefix.broadcast()));
        before
            .next_back()
            .filter(|(subnet, _)| overlap(subnet, &prefix))
    }

    /// Removes networks that are no longer wanted, then adds those that are. Networks of running
    /// pods are added first, so that no other network takes their addresses. If a network was
    /// removed, those that were refused are tried again.
    pub(crate) fn translate(
        &mut self,
        pods: &Pods,
        addresses: &mut Addresses,
        problems: &mut Problems,
    ) -> NetworkChanges {
        let mut changes = NetworkChanges {
            networks: std::mem::take(&mut self.dirty),
            ..NetworkChanges::default()
        };
        let mut is_any_removed = false;
        for network in &changes.networks {
            if let Some(router) = self.remove_unless_wanted(network, pods, addresses) {
                is_any_removed = true;
                changes.routers.insert(router);
            }
        }
        if is_any_removed {
            let missing = self.entries.iter().filter(|(_, it)| it.spec.is_none());
            changes
                .networks
                .extend(missing.map(|(network, _)| network.clone()));
        }
        let networks = changes.networks.iter();
        let (kept, others): (Vec<_>, Vec<_>) = networks.partition(|it| self.is_kept(it, pods));
        for network in kept.into_iter().chain(others) {
            let mut diagnostics = match self.add(network, pods, addresses) {
                Ok(router) => {
                    changes.routers.extend(router);
                    Vec::new()
                }
                Err(diagnostics) => diagnostics,
            };
            diagnostics.extend(self.postponed(network, pods));
            diagnostics.extend(self.multicast_problem(network));
            problems.set(Subject::Network(network.clone()), diagnostics);
        }
        changes.resized = std::mem::take(&mut self.resized);
        changes
    }

    /// Why a port has no network.
    pub(crate) fn explain_missing(&self, port: &PortId) -> Option<Diagnostic> {
        let network = &port.network;
        if !matches!(network, NetworkId::Namespace(_)) && !self.is_declared(network) {
            let message =
                format!("there is no NetworkAttachmentDefinition {network} of type weft-cni");
            let field = crate::index::objects::annotations::field(NETWORKS);
            return Some(port.interface.problem(field, message));
        }
        // A user who reads the Events of the pod does not see those of the network's object. So
        // this one refers to them.
        if self.settings.records != Records::Annotations {
            return None;
        }
        let source = network.source();
        // The API server stores Events of cluster-scoped objects in the namespace `default`.
        let namespace = match source.namespace.as_str() {
            "" => "default",
            namespace => namespace,
        };
        // The name of the kind in the API.
        let resource = match network {
            NetworkId::Attachment { .. } => "network-attachment-definition",
            NetworkId::Namespace(_) | NetworkId::Tenant(_) => "namespace",
        };
        let message = format!(
            "{source} has no network; to see why, run: kubectl events -n {namespace} --for {resource}/{}",
            source.name
        );
        Some(port.interface.problem("", message))
    }

    /// Removes a network that is no longer wanted, or not with these settings. Returns its router
    /// if the network existed.
    fn remove_unless_wanted(
        &mut self,
        network: &NetworkId,
        pods: &Pods,
        addresses: &mut Addresses,
    ) -> Option<Arc<str>> {
        let wanted = self.wanted(network, pods);
        let entry = self.entries.get_mut(network)?;
        let is_stale = |spec: &mut NetworkSpec| !matches!(&wanted, Some(Ok(it)) if it == spec);
        let removed = entry.spec.take_if(is_stale);
        if wanted.is_none() {
            self.entries.remove(network);
        }
        let removed = removed?;
        addresses.remove_network(network);
        if let Some(networks) = self.on_router.get_mut(&removed.router) {
            networks.remove(network);
        }
        for subnet in &removed.subnets {
            self.resize(&removed.router).remove(&subnet.trunc());
        }
        Some(removed.router)
    }

    /// Adds a network if it is wanted and does not exist. Returns its router if it was added.
    fn add(
        &mut self,
        network: &NetworkId,
        pods: &Pods,
        addresses: &mut Addresses,
    ) -> Result<Option<Arc<str>>, Vec<Diagnostic>> {
        let Some(wanted) = self.wanted(network, pods) else {
            return Ok(None);
        };
        let spec = wanted?;
        if self.spec(network).is_some() {
            return Ok(None);
        }
        let is_kept = self.is_kept(network, pods);
        let refuse = |message| vec![network.problem(SUBNETS, message)];
        self.check(network, &spec, is_kept).map_err(refuse)?;
        let added = addresses.add_network(network, &spec);
        added.map_err(|error| refuse(check::describe(error, &spec.router)))?;
        let ports = pods
            .on_network(network)
            .map(|(interface, _)| PortId::new(network, interface));
        addresses.mark_dirty(ports);
        let router = Arc::clone(&spec.router);
        let networks = self.on_router.entry(Arc::clone(&router)).or_default();
        networks.insert(network.clone());
        for subnet in &spec.subnets {
            self.resize(&router).insert(subnet.trunc(), network.clone());
        }
        self.entries.entry(network.clone()).or_default().spec = Some(spec);
        Ok(Some(router))
    }

    /// The subnets of a router, to add or remove one.
    fn resize(&mut self, router: &Arc<str>) -> &mut BTreeMap<IpNet, NetworkId> {
        self.resized.insert(Arc::clone(router));
        self.subnets.entry(Arc::clone(router)).or_default()
    }

    /// The network that should exist; `None` if nothing asks for one.
    fn wanted(
        &self,
        network: &NetworkId,
        pods: &Pods,
    ) -> Option<Result<NetworkSpec, Vec<Diagnostic>>> {
        let asked = self.asked(network, pods)?;
        Some(match (self.in_force(network, &asked, pods), asked) {
            (Some(spec), _) | (None, Declaration::Network(spec)) => Ok(spec),
            (None, Declaration::Refused(problems)) => Err(problems),
            (None, Declaration::None) => Err(Vec::new()),
        })
    }

    /// The declaration of a network; `None` if there is neither an object nor a pod.
    fn asked(&self, network: &NetworkId, pods: &Pods) -> Option<Declaration> {
        let entry = self.entries.get(network)?;
        match (&entry.declared, network) {
            (Some(declared), _) => Some(declared.clone()),
            (None, _) if pods.on_network(network).next().is_none() => None,
            (None, NetworkId::Namespace(_)) => {
                let spec = NetworkSpec::without_subnets(&self.settings.router);
                Some(Declaration::Network(spec))
            }
            (None, _) => Some(Declaration::None),
        }
    }

    /// The network that running pods keep even if its object asks for another one.
    fn in_force(
        &self,
        network: &NetworkId,
        asked: &Declaration,
        pods: &Pods,
    ) -> Option<NetworkSpec> {
        if *asked == Declaration::None || pods.on_network(network).next().is_none() {
            return None;
        }
        let has = self.spec(network);
        let stored = || pods.stored_on(network).find_map(|it| it.network.as_deref());
        let in_force = match self.settings.records {
            Records::Rows => has.filter(|_| matches!(asked, Declaration::Refused(_))),
            Records::Annotations => has.or_else(stored),
            // The replica that assigns addresses decides about the network too.
            Records::Others => stored().or(has),
        };
        in_force.cloned()
    }

    /// Returns whether pods use a network already, or have stored that they do. Earlier versions
    /// stored only the address.
    fn is_kept(&self, network: &NetworkId, pods: &Pods) -> bool {
        let Some(asked) = self.asked(network, pods) else {
            return false;
        };
        let subnets: &[IpNet] = match &asked {
            Declaration::Network(spec) => &spec.subnets,
            Declaration::Refused(_) | Declaration::None => &[],
        };
        let mut addresses = pods.stored_on(network).map(|stored| stored.address);
        self.in_force(network, &asked, pods).is_some()
            || addresses.any(|it| subnets.iter().any(|subnet| subnet.contains(&it)))
    }

    /// Reports what an object asks for and does not have yet, because its pods keep another
    /// network.
    fn postponed(&self, network: &NetworkId, pods: &Pods) -> Vec<Diagnostic> {
        let Some(asked) = self.asked(network, pods) else {
            return Vec::new();
        };
        match (self.in_force(network, &asked, pods), asked) {
            (Some(_), Declaration::Refused(problems)) => problems,
            (Some(has), Declaration::Network(asked)) if has != asked => {
                let (annotation, text) = match has.subnets == asked.subnets {
                    true => (ROUTER, format!("router {}", has.router)),
                    false if has.subnets.is_empty() => (SUBNETS, "no subnets".to_owned()),
                    false => (SUBNETS, display_list(&has.subnets)),
                };
                let owner = match network {
                    NetworkId::Attachment { .. } => "network",
                    NetworkId::Namespace(_) | NetworkId::Tenant(_) => "namespace",
                };
                let message = format!(
                    "this takes effect once the {owner} has no pods; until then all its pods, new ones included, have {text}"
                );
                vec![network.problem(annotation, message)]
            }
            _ => Vec::new(),
        }
    }
}
