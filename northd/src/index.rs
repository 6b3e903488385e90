//! The index: Kubernetes objects in, northbound rows out. Pure.
//!
//! ```text
//!                  ┌─▶ labels ────┐
//!                  ├─▶ hosts ─────┤
//!   apply, delete ─┼─▶ pods ──────┼─▶ networks ─▶ addresses ─▶ services ─▶ rows that changed (old, new)
//!                  ├─▶ networks   │                                        problems that changed
//!                  ├─▶ services   │                 └─▶ policies            notes to write on objects
//!                  └─▶ policies   ┘
//! ```
//!
//! Each *sub-index*, a field of [`Index`], owns its state. [`Index`] hands objects to them, and
//! [`Index::translate`] asks them in this order what follows from the changes. The work is
//! proportional to what changed: a pod affects its own port, its switch's list of ports, and the
//! router port of its network if it took or released a block of addresses.
//!
//! A *note* is a value that the caller writes on an object, such as a pod's address. A *record* is
//! such an address from before a restart. A *candidate* is a node that may announce an address.
//!
//! | Kubernetes | `OVN_Northbound` |
//! | --- | --- |
//! | Namespace | `Logical_Switch` of the same name |
//! | Pod | `Logical_Switch_Port` `namespace_pod` |
//! | router (`weft.dev/router`, else the cluster's) | `Logical_Router`, while a namespace is on it |
//! | namespace on a router | port pair `namespace_to_router`, `router_to_namespace` |
//! | Service and its endpoints | `Load_Balancer` `namespace/service:protocol`, in its router's `Load_Balancer_Group` |
//! | load balancer address that weft announces | `HA_Chassis_Group` `_address:ADDRESS`, with an `HA_Chassis` for each candidate |
//! | IPAddressPool, L2Advertisement | none; they decide which addresses Services get, and which nodes are candidates |
//! | load balancer address that BGP announces | `HA_Chassis_Group` `_route:ADDRESS`, likewise |
//! | BGPPeer, BGPAdvertisement, BFDProfile, Community | none; they decide the sessions and routes of the speaker |
//! | EgressIP | a `Port_Group`, a `Logical_Router_Policy` for each family, and a `NAT` and an `HA_Chassis_Group` for each address |
//! | NetworkPolicy, policies of administrators, and Cilium's | `ACL` `np:namespace/name:…` for each rule, `Port_Group` for each selector |
//! | Pod of weft's HTTP proxy | a member of the `Port_Group` `weft_proxy_ingress` or `weft_proxy_egress`, and of `…_ready` |
//! | policies of other networks | none, but a problem of each |
//! | Pod of the old network, during a migration | `Logical_Switch_Port` `_old_namespace_pod`, and a route to its node's host |
//! | Node, if hosts take part | `Logical_Switch_Port` `_join_node`, and a `Logical_Router_Static_Route` to it |
//!
//! Invariants: two replicas that index the same objects and records derive the same rows. A problem
//! with one object is a diagnostic on it and affects no other. A pod keeps its address as long as
//! it is the same pod (UID) on the same node. Which address a new pod gets depends on history.
//!
//! Must not: do IO, read the clock, use randomness or tokio.

mod cluster;
mod config;
pub(crate) mod edge;
pub(crate) mod explain;
pub(crate) mod ipam;
pub(crate) mod objects;
pub(crate) mod policies;
mod policy_only;
mod problems;
pub(crate) mod resource;
pub(crate) mod row;
mod rows;
pub(crate) mod services;
mod settings;
mod topology;
mod translate;
pub(crate) mod trial;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use uuid::Uuid;
use weft_schema::internal::cover::{self, NEEDS_FULL_MODE, Report, Reported};
use weft_schema::internal::settings::{Features, ProxyNeeds, SetupNeeds};

use self::edge::bgp::Bgp;
use self::edge::egress::Egress;
use self::edge::holders::Holders;
use self::edge::pools::Pools;
use self::ipam::addresses::Addresses;
use self::objects::id::{NetworkId, PodId, PortId};
use self::objects::interner::Interner;
use self::objects::object::namespace_of;
use self::policies::Policies;
use self::policies::cilium::Cilium;
use self::policies::proxies::Replica;
use self::problems::{Problems, Subject};
use self::rows::Rows;
use self::services::Services;
use self::settings::Settings;
use self::topology::hosts::Hosts;
use self::topology::migration::Migration;
use self::topology::network_spec::{Declaration, NetworkSpec};
use self::topology::networks::Networks;
use self::workloads::guests::Guests;
use self::workloads::labels::Labels;
use self::workloads::machines::{Machines, launcher};
use self::workloads::pods::Pods;
use crate::diagnostic::{Diagnostic, ObjectRef};

pub use crate::legacy::{NbRow, Object, Protocol, RowDelta};
pub use config::{Config, ConfigError, HostConfig, Records};
pub(crate) use edge::bgp::ADVERTISE;
pub use ipam::record::{Note, Record};
pub use objects::annotations::{
    ADDRESSES, ALLOCATION, HOST_ADDRESS, LOAD_BALANCER_IP, MAC, PREFIX, ROUTER, SUBNETS,
};
pub(crate) use objects::annotations::{HEALTH_CHECKS, MULTICAST, NETWORK_STATUS};
pub use objects::foreign::{ForeignKind, ForeignPolicy};
pub use objects::id::PolicyKind;
pub use objects::names::{is_label, is_subdomain};
pub(crate) use objects::object::reference_of;
pub use objects::object::{ClusterPolicy, ContainerPort, NetworkConfig, NetworkDefinition, Pod};
pub(crate) use resource::Resource;
pub(crate) use row::{Delta, Row};
pub use services::{INGRESS, LOAD_BALANCER_CLASS};
pub use services::{Listener, Unserved};
pub(crate) use services::{has_recorded_addresses, loss_of_addresses, read_addresses, status_with};
pub(crate) use topology::hosts::record_of as host_record_of;

/// What [`Index::translate`] found.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Translation {
    /// Rows that came, changed or went, ascending by UUID.
    pub changes: Vec<RowDelta>,
    /// Diagnostics that are new.
    pub reported: Vec<Diagnostic>,
    /// Diagnostics that no longer hold.
    pub resolved: Vec<Diagnostic>,
    /// Notes to write on objects. [`Index::noted`] confirms one.
    pub notes: Vec<Note>,
}

/// Kubernetes objects, and the rows that follow from them.
#[derive(Debug)]
pub struct Index {
    settings: Arc<Settings>,
    /// The namespace that weft runs in.
    own_namespace: String,
    labels: Labels,
    hosts: Hosts,
    migration: Migration,
    guests: Guests,
    machines: Machines,
    pods: Pods,
    networks: Networks,
    addresses: Addresses,
    bgp: Bgp,
    pools: Pools,
    services: Services,
    holders: Holders,
    egress: Egress,
    policies: Policies,
    cilium: Cilium,
    problems: Problems,
    rows: Rows,
    /// The namespaces and nodes of pods.
    names: Interner<str>,
    /// True if a translation since [`Index::take_nodes`] has found changed nodes.
    has_other_nodes: bool,
}

impl Index {
    /// An index without objects. Each namespace gets blocks of its own, and floods cross nodes.
    ///
    /// # Errors
    /// The networks of the configuration cannot be used.
    pub fn new(config: Config) -> Result<Self, ConfigError> {
        Self::with(config, Features::default(), Vec::new())
    }

    /// Like [`Index::new`], with features, and beside another pod network with the addresses
    /// `old_cidrs`. An empty list means that there is none.
    pub(crate) fn with(
        config: Config,
        features: Features,
        old_cidrs: Vec<IpNet>,
    ) -> Result<Self, ConfigError> {
        let settings = Arc::new(Settings {
            old_cidrs: old_cidrs.clone(),
            ..Settings::new(config, features)?
        });
        let pools = Pools::new(Arc::clone(&settings), old_cidrs.clone());
        Ok(Self {
            own_namespace: "weft-system".to_owned(),
            names: Interner::default(),
            labels: Labels::default(),
            hosts: Hosts::new(Arc::clone(&settings)),
            migration: Migration::new(old_cidrs),
            guests: Guests::default(),
            machines: Machines::default(),
            pods: Pods::new(Arc::clone(&settings)),
            networks: Networks::new(Arc::clone(&settings)),
            addresses: Addresses::new(Arc::clone(&settings)),
            services: Services::new(Arc::clone(&settings), pools.all()),
            bgp: Bgp::default(),
            pools,
            holders: Holders::new(settings.features.watch_interval),
            egress: Egress::default(),
            policies: Policies::default(),
            cilium: Cilium::default(),
            problems: Problems::default(),
            rows: Rows::default(),
            has_other_nodes: true,
            settings,
        })
    }

    /// Sets the namespace that weft runs in, if it is not `weft-system`. MetalLB's objects and the
    /// pods of the HTTP proxy count there.
    pub(crate) fn set_own_namespace(&mut self, namespace: &str) {
        namespace.clone_into(&mut self.own_namespace);
    }

    /// Replaces all objects; those that did not change are not affected. Without a Node among the
    /// objects, the nodes stay. `records` are the addresses that pods had before a restart. They
    /// count for pods that have none.
    pub(crate) fn reset_resources(&mut self, objects: Vec<Resource>, records: Vec<Record>) {
        let keep: BTreeSet<ObjectRef> = objects.iter().map(Resource::reference).collect();
        let has_nodes = keep.iter().any(|it| it.kind == "Node");
        for reference in self.references() {
            if !keep.contains(&reference) && (has_nodes || reference.kind != "Node") {
                self.delete(&reference);
            }
        }
        self.addresses.restore(records);
        // The interfaces of pods follow from their namespaces.
        let (namespaces, others): (Vec<_>, Vec<_>) = objects
            .into_iter()
            .partition(|object| matches!(object, Resource::Namespace(_)));
        for object in namespaces.into_iter().chain(others) {
            self.apply_resource(object);
        }
    }

    /// Removes the objects of a kind that are not among these. `kind` is an
    /// [`ObjectRef::full_kind`].
    pub fn retain(&mut self, kind: &str, keep: &BTreeSet<ObjectRef>) {
        let gone = self.references_of(kind).filter(|it| !keep.contains(it));
        for reference in Vec::from_iter(gone) {
            self.delete(&reference);
        }
    }

    /// The nodes, each with its host's own addresses.
    #[must_use]
    pub fn nodes(&self) -> BTreeMap<Arc<str>, Vec<IpAddr>> {
        let nodes = self.hosts.nodes().iter();
        nodes
            .map(|(name, node)| (Arc::clone(name), node.addresses.clone()))
            .collect()
    }

    /// Returns [`Index::nodes`] at the first call, and later only if they may have changed.
    pub(crate) fn take_nodes(&mut self) -> Option<BTreeMap<Arc<str>, Vec<IpAddr>>> {
        std::mem::take(&mut self.has_other_nodes).then(|| self.nodes())
    }

    /// Returns the networks that nodes have to route and announce besides those of the
    /// configuration, as of the last translation. It has only networks of accepted objects.
    pub(crate) fn external_networks(&self) -> Vec<IpNet> {
        [self.pools.networks(), &self.egress.networks()].concat()
    }

    /// Returns what the accepted objects require of the nodes, as of the last translation.
    pub(crate) fn setup_needs(&self) -> SetupNeeds {
        SetupNeeds {
            networks: self.external_networks(),
            has_bfd: self.bgp.has_bfd(),
        }
    }

    /// Brings the needs of the HTTP proxy up to date with the last translation. They must be the
    /// same value at each call. Returns whether they have changed.
    pub(crate) fn update_proxy_needs(&mut self, needs: &mut Option<ProxyNeeds>) -> bool {
        self.policies.update_proxy_needs(needs)
    }

    /// Brings the table of BGP's routes up to date with the last translation. It must be the same
    /// table at each call. Returns whether it has changed.
    pub(crate) fn update_routes(&mut self, table: &mut edge::bgp::RouteTable) -> bool {
        let blocks = |wants_all| self.addresses.take_blocks(wants_all);
        let around = (&self.hosts, self.pools.routed());
        let selected = self.services.announcements.take_selected();
        let has_other_services = !selected.is_empty();
        table.set_selected(selected);
        self.bgp.update(table, around, blocks) || has_other_services
    }

    /// Changes between [`Records::Annotations`] and [`Records::Others`], and keeps all objects.
    ///
    /// After the next [`Index::translate`], a leader has assigned what was missing, and any other
    /// replica has released what was not stored.
    pub(crate) fn set_records(&mut self, records: Records) {
        self.settings = Arc::new(Settings {
            records,
            ..Settings::clone(&self.settings)
        });
        self.hosts.change_role(&self.settings);
        self.pods.change_role(&self.settings);
        self.networks.change_role(&self.settings, &self.pods);
        self.addresses.change_role(&self.settings, &self.pods);
        self.services.mark_statuses_dirty();
        self.machines.mark_all_dirty();
    }

    /// Confirms that a note was written to its object.
    pub fn noted(&mut self, note: &Note) {
        match note.object.kind.as_str() {
            "Pod" if note.key == cover::ANNOTATION => self.addresses.reports.store(note),
            "Pod" => match self.machines.store(note) {
                Some(machine) => self.apply_machine(&machine),
                None => self.pods.store(note),
            },
            "Node" if note.key == HOST_ADDRESS => {
                let node = note.object.name.as_str().into();
                self.hosts.store(&node, &note.value);
            }
            "Service" => self.services.store(note),
            _ => {}
        }
    }

    /// Takes what a node reports about a pod of another pod network.
    pub(crate) fn hear(&mut self, reported: Reported) {
        if self.settings.features.is_policy_only {
            self.addresses.reports.hear(reported);
        }
    }

    /// Adds the reports that ports had before a restart, each with the UID of its pod.
    pub(crate) fn restore_reports(&mut self, reports: Vec<(Uuid, (Arc<str>, Report))>) {
        self.addresses.reports.restore(reports);
    }

    /// Replaces the nodes of a cluster that has no Node objects.
    pub fn set_nodes<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        let names: BTreeSet<Arc<str>> = names.into_iter().map(Arc::from).collect();
        self.hosts.set_names(&names);
    }

    /// Adds the addresses that nodes' hosts had before a restart. They keep them.
    pub fn restore_hosts(&mut self, hosts: impl IntoIterator<Item = (Arc<str>, IpAddr)>) {
        self.hosts.restore(hosts);
    }

    /// Adds the identities that ports had before a restart, by UUID of the port. They count for
    /// pods with a [`Record`].
    pub fn restore_identities(&mut self, identities: impl IntoIterator<Item = (Uuid, String)>) {
        self.addresses.restore_identities(identities);
    }

    /// Adds the load balancers from before a restart. Their Services keep the addresses and node
    /// ports that they were assigned.
    pub(crate) fn restore_services(
        &mut self,
        rows: Vec<&weft_schema::internal::held::LoadBalancer>,
    ) {
        rows.into_iter().for_each(|row| self.services.restore(row));
    }

    /// All rows of the tables in [`NbRow::TABLES`], as of the last [`Index::translate`].
    #[must_use]
    pub fn rows(&self) -> &BTreeMap<Uuid, NbRow> {
        self.rows.view()
    }

    /// The rows of all tables, as of the last translation.
    pub(crate) fn desired(&self) -> &BTreeMap<Uuid, Row> {
        self.rows.all()
    }

    /// All diagnostics, as of the last [`Index::translate`].
    pub fn diagnostics(&self) -> impl Iterator<Item = Diagnostic> {
        self.problems.all().cloned()
    }

    fn apply_namespace(&mut self, namespace: &core::Namespace) {
        let Some(name) = namespace.metadata.name.as_deref().map(Arc::<str>::from) else {
            return;
        };
        let labels = namespace.metadata.labels.clone().unwrap_or_default();
        self.labels.set_namespace(&name, &labels);
        self.services.read_again(Some(&name), &mut self.labels);
        let mut annotations = namespace.metadata.annotations.clone().unwrap_or_default();
        self.refuse_annotations(|| ObjectRef::namespace(&name), &mut annotations);
        let cluster = &self.settings.router;
        let router = annotations.get(ROUTER);
        // A *tenant* is a namespace with its own router. Its pods keep their first interface on the
        // cluster's router, and get a second one on the network `own`. An invalid router name
        // counts too: these pods must not move to the cluster's router because of a typing error.
        let is_tenant =
            self.settings.has_hosts() && router.is_some_and(|it| it.trim() != &**cluster);
        let first = NetworkId::Namespace(Arc::clone(&name));
        let own = NetworkId::Tenant(Arc::clone(&name));
        if is_tenant {
            let declared = Declaration::of_namespace(&own, &annotations, cluster);
            self.networks.declare(own, declared);
            let spec = NetworkSpec::without_subnets(cluster);
            self.networks.declare(first, Declaration::Network(spec));
        } else {
            self.networks.withdraw(&own);
            let declared = Declaration::of_namespace(&first, &annotations, cluster);
            self.networks.declare(first, declared);
        }
        self.networks.set_multicast(&name, &annotations);
        let removed = self.pods.set_tenant(&name, is_tenant);
        self.remove_ports(removed);
        for pod in self.pods.take_postponed(&name) {
            self.apply_pod(pod);
        }
    }

    fn delete_namespace(&mut self, name: &Arc<str>) {
        self.refuse_annotations(|| ObjectRef::namespace(name), &mut BTreeMap::new());
        self.labels.remove_namespace(name);
        self.services.read_again(Some(name), &mut self.labels);
        let (first, own) = (Arc::clone(name), Arc::clone(name));
        self.networks.withdraw(&NetworkId::Namespace(first));
        self.networks.withdraw(&NetworkId::Tenant(own));
        self.networks.set_multicast(name, &BTreeMap::new());
        let removed = self.pods.set_tenant(name, false);
        self.remove_ports(removed);
    }

    fn apply_network(&mut self, definition: &NetworkDefinition) {
        let metadata = &definition.metadata;
        let name = metadata.name.as_deref().unwrap_or_default();
        if let Some(network) = NetworkId::attachment(namespace_of(metadata), name) {
            let mut declared = Declaration::of_attachment(&network, &definition.spec.config);
            if self.settings.features.is_policy_only && !matches!(declared, Declaration::None) {
                let message = format!("a network of weft-cni {NEEDS_FULL_MODE}; remove it");
                let problem = Diagnostic::new(definition.reference(), "spec.config", message);
                declared = Declaration::Refused(vec![problem]);
            }
            self.pods.mark_users_dirty(&network);
            self.networks.declare(network, declared);
        }
    }

    /// Applies a pod. A *launcher*, a pod that runs a virtual machine of KubeVirt, only changes the
    /// one pod that stands for its machine (`index/workloads/machines.rs`).
    fn apply_pod_or_launcher(&mut self, mut pod: Pod) {
        let id = pod.id();
        self.guests.complete(&id, &mut pod);
        // Another pod network gives each launcher its own addresses.
        let is_own = !self.settings.features.is_policy_only;
        let machine = launcher::machine_of(&pod).filter(|_| is_own);
        if let Some(former) = self.machines.remove(&id, machine.as_ref()) {
            self.apply_machine(&former);
        }
        let Some(machine) = machine else {
            return self.apply_pod(pod);
        };
        if self.labels.of_pod(&id).is_some() {
            self.delete_pod(&id);
        }
        self.machines.add(&machine, pod);
        self.apply_machine(&machine);
    }

    fn apply_machine(&mut self, machine: &PodId) {
        let Some(pod) = self.machines.pod(machine) else {
            return self.delete_pod(machine);
        };
        let last = self.machines.last_address(machine);
        self.addresses.restore(Vec::from_iter(last));
        self.apply_pod(pod);
    }

    fn apply_pod(&mut self, mut pod: Pod) {
        if pod.name.is_empty() {
            return;
        }
        pod.namespace = self.names.share(&pod.namespace);
        pod.node = pod.node.map(|it| self.names.share(&it));
        if self.settings.features.enforces_cilium {
            pod.label_account();
        }
        // All tables share the ID that the pod got first.
        let id = pod.id();
        let id = self.labels.id_of(&id).cloned().unwrap_or(id);
        self.refuse_annotations(
            || ObjectRef::pod(&id.namespace, &id.name),
            &mut pod.annotations,
        );
        if self.settings.features.is_policy_only {
            let records = self.settings.records;
            self.addresses.reports.observe_pod(&id, Some(&pod), records);
        }
        self.hosts.observe_pod(&id, Some(&pod));
        self.migration.observe_pod(&id, Some(&pod));
        if self.labels.of_pod(&id).is_some_and(|it| *it != pod.labels) {
            self.addresses.touch(PortId::first(&id));
        }
        self.labels.set_pod(&id, &pod.labels);
        let namespace = NetworkId::Namespace(Arc::clone(&id.namespace));
        // Until its Namespace arrives, it is unknown whether the pod is a tenant's.
        let is_early = self.settings.knows_hosts()
            && self.settings.records != Records::Rows
            && !self.networks.is_declared(&namespace);
        if is_early {
            self.pods.postpone(pod);
            return;
        }
        self.services.observe_pod(&id, &pod, &self.labels);
        let replica = Replica::of(&pod, &self.own_namespace, self.settings.records);
        self.policies.observe_pod(&id, &pod, replica);
        // A pod that stays on the pod network that weft replaces gets no port.
        let removed = match self.migration.leaves_out(&id) {
            true => self.pods.remove(&id, &mut self.problems),
            false => self.pods.apply(&id, &pod, &mut self.problems),
        };
        self.remove_ports(removed);
    }

    fn delete_pod(&mut self, id: &PodId) {
        self.refuse_annotations(
            || ObjectRef::pod(&id.namespace, &id.name),
            &mut BTreeMap::new(),
        );
        let records = self.settings.records;
        self.addresses.reports.observe_pod(id, None, records);
        self.hosts.observe_pod(id, None);
        self.migration.observe_pod(id, None);
        self.labels.remove_pod(id);
        self.services.forget_pod(id, &self.labels);
        self.policies.forget_pod(id);
        let removed = self.pods.remove(id, &mut self.problems);
        self.remove_ports(removed);
    }

    /// Releases the addresses of ports that pods do not need any more.
    fn remove_ports(&mut self, ports: Vec<PortId>) {
        for port in ports {
            self.addresses.remove(&port);
            self.problems.set(Subject::Port(port), Vec::new());
        }
    }
}

#[cfg(test)]
mod tests;
