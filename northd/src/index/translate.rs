//! Translation: turns the Kubernetes objects that have changed into changes of northbound rows.
//!
//! Each *sub-index*, a field of [`Index`], has recorded which of its objects are dirty. They are
//! updated one after the other, each with the changes of those before it. The results are rows,
//! diagnostics and *notes*: values to write on objects, such as the address of a pod.
//!
//! A *machine* is a virtual machine of KubeVirt. Other sub-indexes see one stand-in pod for it, so
//! its problems and notes are redirected to its real pods, the *launchers*. A *tenant* is a
//! namespace with its own router. The first port of its pods stays on the cluster's router, and
//! reaches only its *peers*: the host of its node and the cluster's DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster::Cluster;
use super::ipam::addresses::Unassigned;
use super::objects::id::{PodId, PortId};
use super::policies::cilium::Others;
use super::problems::Subject;
use super::rows::Touched;
use super::services::GroupId;
use super::topology::hosts::POD_CIDRS;
use super::topology::networks::NetworkChanges;
use super::workloads::labels::SelectorId;
use super::{Delta, Index, Note, RowDelta, Translation};
use crate::diagnostic::{Diagnostic, ObjectRef};

/// The cluster, while Services and policies are borrowed mutably.
macro_rules! cluster {
    ($index:ident) => {
        Cluster {
            settings: &$index.settings,
            labels: &$index.labels,
            hosts: &$index.hosts,
            migration: &$index.migration,
            machines: &$index.machines,
            pods: &$index.pods,
            networks: &$index.networks,
            addresses: &$index.addresses,
        }
    };
}

/// A [`Translation`] that also has the tables for which the public `NbRow` has no variant.
pub(crate) struct Step {
    pub(crate) changes: Vec<Delta>,
    pub(crate) reported: Vec<Diagnostic>,
    pub(crate) resolved: Vec<Diagnostic>,
    pub(crate) notes: Vec<Note>,
}

impl Index {
    /// Brings rows and diagnostics up to date with the objects.
    pub fn translate(&mut self) -> Translation {
        let step = self.step();
        Translation {
            changes: step.changes.into_iter().filter_map(RowDelta::of).collect(),
            reported: step.reported,
            resolved: step.resolved,
            notes: step.notes,
        }
    }

    /// Like [`Index::translate`], with the changes of all tables.
    pub(crate) fn step(&mut self) -> Step {
        let mut touched = Touched::default();
        let nodes = self.translate_nodes();
        self.translate_cilium(!nodes.is_empty());
        let around = (&*self.settings, &self.hosts);
        if self.bgp.translate(&nodes, around, &mut self.problems) {
            self.pools.mark_dirty();
        }
        let around = (&self.hosts, self.bgp.rules());
        let has_other_pools = self.pools.translate(&nodes, around, &mut self.problems);
        if has_other_pools {
            self.services.set_pools(self.pools.all(), &mut self.labels);
        }
        let has_changes = has_other_pools || !nodes.is_empty();
        let around = (&*self.settings, &self.hosts, &self.pools);
        // EgressIPs release addresses before Services are translated, so a Service can get one at
        // once. Their rows follow below, because they depend on the ports of pods.
        self.egress.accept(has_changes, around, &mut self.holders);
        let pods = self.pods.take_changes();
        self.networks.mark_dirty(pods.networks);
        self.addresses.mark_dirty(pods.requests);
        self.addresses.mark_stored_dirty(pods.stored);

        let networks = self
            .networks
            .translate(&self.pods, &mut self.addresses, &mut self.problems);
        touched.routers.clone_from(&networks.routers);
        touched.switches.clone_from(&networks.networks);
        touched.router_ports.clone_from(&networks.networks);

        for (port, result) in self.addresses.assign(&self.pods, &self.hosts, &self.labels) {
            let problem = match result {
                // `NotStored`: the port only waits for another replica to assign its address.
                Ok(()) | Err(Unassigned::NotStored) => None,
                Err(Unassigned::NoNetwork) => self.networks.explain_missing(&port),
                Err(Unassigned::Refused(problem)) => Some(problem),
            };
            let problem = problem.map(|it| self.machines.blame_launcher(&port.interface.pod, it));
            self.problems
                .set(Subject::Port(port), problem.into_iter().collect());
        }
        let mut notes = self.addresses.take_notes(&self.pods);
        notes.extend(self.hosts.take_notes());
        // A pod's first port lists its secondary interfaces, and a port names the pod's owner.
        // `adopted` has the ports of pods with a new owner.
        touched.ports = self.addresses.take_touched();
        touched
            .ports
            .extend(pods.secondary.iter().map(PortId::first));
        touched.ports.extend(pods.adopted);
        let reports = &mut self.addresses.reports;
        notes.extend(reports.take_notes(self.settings.records));
        let reported = reports.take_touched(&mut self.problems);
        touched.ports.extend(reported.iter().map(PortId::first));
        let around = (self.settings.records, &self.networks, &self.addresses);
        let changes = (&touched.ports, &mut notes);
        touched.machines = self.machines.translate(changes, around, &mut self.problems);
        touched
            .router_ports
            .extend(self.addresses.take_touched_networks());

        let selected = self.labels.take_changes();
        notes.extend(self.translate_services(&selected, &networks, &touched.ports));
        let is_dns_changed = self.services.update_dns();
        if is_dns_changed {
            self.policies.set_dns(self.services.dns());
            // The DHCP options of each machine name the DNS servers.
            touched.machines.extend(self.machines.ids().cloned());
        }
        self.report_missing_dns();
        let nodes = self.translate_holders(nodes);
        let cluster = cluster!(self);
        let (pods, outputs) = (
            (&selected, &touched.ports),
            (&mut self.holders, &mut self.problems),
        );
        if self.egress.translate(&nodes, pods, &cluster, outputs) {
            touched.routers.insert(Arc::clone(&self.settings.router));
        }
        let planned = self.policies.translate(
            &selected,
            &networks.networks,
            &touched.ports,
            &cluster,
            &mut self.problems,
        );
        self.policies.store_planned(planned, &mut self.labels);
        let cluster = cluster!(self);
        self.policies.draft_dirty(&cluster, &mut self.problems);
        let statuses = cluster.report_selections(&touched.ports, &mut self.problems);
        notes.extend(self.machines.redirect(statuses));
        touched
            .ports
            .extend(self.ports_with_other_peers(is_dns_changed));
        let changes = self.update_rows(touched);
        let problems = self.problems.take_changes();
        Step {
            changes,
            reported: problems.reported,
            resolved: problems.resolved,
            notes,
        }
    }

    /// Gives changed nodes their host addresses and `spec.podCIDRs`, and marks what depends on
    /// nodes as dirty. Returns the nodes that came, changed or went.
    fn translate_nodes(&mut self) -> BTreeSet<Arc<str>> {
        let nodes = self.hosts.take_changed();
        if nodes.is_empty() {
            return nodes;
        }
        self.has_other_nodes = true;
        let mut unassigned = BTreeMap::from_iter(self.hosts.assign(&nodes));
        for node in &nodes {
            let (spans, mut problems) = self.hosts.pod_spans(node);
            problems.extend(self.hosts.address_problems(node));
            problems.extend(unassigned.remove(node));
            let refused = self.addresses.fix(node, &spans).err().unwrap_or_default();
            problems.extend(refused.into_iter().map(|(span, owner)| {
                let message = format!(
                    "{span} overlaps addresses of {owner}; give every node its own podCIDRs"
                );
                Diagnostic::new(ObjectRef::node(node), POD_CIDRS, message)
            }));
            self.problems.set(Subject::Node(Arc::clone(node)), problems);
        }
        self.addresses.retry();
        self.policies.mark_node_policies_dirty();
        // Only a removed node takes addresses away. The search reads all pods.
        let removed = nodes.iter().filter(|node| !self.hosts.has_node(node));
        let removed: BTreeSet<Arc<str>> = removed.cloned().collect();
        if !removed.is_empty() {
            self.addresses.mark_dirty(self.pods.on_nodes(&removed));
            self.addresses.reports.forget_nodes(&removed);
        }
        self.services.mark_nodes_dirty(&nodes, &self.labels);
        nodes
    }

    /// Reads those of Cilium's policies again that name changed Services, nodes or groups.
    fn translate_cilium(&mut self, has_other_nodes: bool) {
        let services = self.services.take_changed_peers();
        let mut others = Others {
            settings: &self.settings,
            services: &self.services,
            policies: &mut self.policies,
            labels: &mut self.labels,
        };
        (self.cilium).translate(&services, (&self.hosts, has_other_nodes), &mut others);
    }

    /// Chooses the *candidates* of load balancer addresses: the nodes that may announce an address
    /// by ARP or BGP, and so *hold* it (`edge/holders.rs`).
    ///
    /// Covers the addresses that changed Services or these nodes affect. Returns these nodes, and
    /// those that have become ready or unready.
    fn translate_holders(&mut self, mut nodes: BTreeSet<Arc<str>>) -> BTreeSet<Arc<str>> {
        nodes.append(&mut self.holders.take_changed_nodes());
        let announcements = &mut self.services.announcements;
        announcements.translate(&nodes, &self.hosts, &mut self.holders, &mut self.problems);
        nodes
    }

    fn translate_services(
        &mut self,
        selected: &BTreeMap<SelectorId, BTreeSet<PodId>>,
        networks: &NetworkChanges,
        ports: &BTreeSet<PortId>,
    ) -> Vec<Note> {
        self.services.mark_selectors_dirty(selected.keys().copied());
        let cluster = cluster!(self);
        self.services.mark_networks_dirty(networks, &cluster);
        self.services.mark_ports_dirty(ports, &cluster);
        self.services.translate(&cluster, &mut self.problems);
        self.services.take_notes(&cluster)
    }

    /// Reports tenants' pods without DNS. Other pods reach a DNS Service of any name.
    fn report_missing_dns(&mut self) {
        let is_missed = self.services.misses_dns() && self.pods.first_of_tenants().next().is_some();
        let (namespace, name) = &self.settings.features.dns_service;
        let message = "is missing or has no cluster address, so the pods of tenants reach no DNS; name the Service of the cluster's DNS in dnsService (--dns-service)";
        let problem = || Diagnostic::new(ObjectRef::service(namespace, name), "", message);
        self.problems
            .set(Subject::Dns, Vec::from_iter(is_missed.then(problem)));
    }

    /// First ports of tenants' pods whose peers have changed: the host of their node, or the
    /// cluster's DNS.
    fn ports_with_other_peers(&self, is_dns_changed: bool) -> Vec<PortId> {
        let hosts = self.hosts.touched();
        if !is_dns_changed && hosts.is_empty() {
            return Vec::new();
        }
        let ports = self.pods.first_of_tenants();
        let affected = ports.filter(|(_, node)| is_dns_changed || hosts.contains(*node));
        affected.map(|(port, _)| port).collect()
    }

    /// Collects the rows of all sub-indexes, and returns those that have changed.
    fn update_rows(&mut self, mut touched: Touched) -> Vec<Delta> {
        let router = &self.settings.router;
        let groups = GroupId::Hosts(Arc::clone(router));
        let groups = self.services.rows.groups_of_switch(&groups);
        // Rows for the pods of another CNI plugin that weft replaces. Their routes follow from the
        // changed hosts, which `Hosts::take_rows` forgets.
        let mut of_hosts = self.migration.take_rows(&self.hosts);
        of_hosts.extend(self.hosts.take_rows(groups));
        if !of_hosts.is_empty() {
            touched.routers.insert(Arc::clone(router));
        }
        let of_services = &mut self.services.rows;
        touched.rows = of_services.take_changed();
        touched.rows.extend(of_hosts);
        touched.rows.extend(self.holders.take_rows());
        touched.rows.extend(self.egress.take_rows());
        touched.of_policies = self.policies.take_rows(&self.labels);
        touched.groups = of_services.take_groups();
        let cluster = cluster!(self);
        let (services, dns) = (&self.services.rows, self.services.dns());
        let egress = self.egress.lists();
        self.rows.update(touched, &cluster, services, dns, egress)
    }
}
