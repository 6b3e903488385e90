//! Translates network policies into `ACL` and `Port_Group` rows, and keeps these rows up to date.
//!
//! ```text
//!  policy ─▶ Spec ─▶ ACL rows ──────────────────────┐
//!              │                                    ├─▶ Port_Group rows: members, and ACLs about them
//!              └─▶ selectors ─▶ Groups ─────────────┘
//!  Pod ─▶ labels, ports ───────────▲
//! ```
//!
//! Each policy is parsed into a [`Spec`], whether it is a NetworkPolicy, one of the cluster-wide
//! policies that administrators write, or one of Cilium's, which may have several (`cilium.rs`).
//! Each label selector becomes a *group*: a `Port_Group` row with the ports of the selected pods.
//! ACLs refer to pods only through groups. So a pod that starts or ends changes the groups that
//! select it, and usually no ACL. The exception is a rule with a named port, if the pod is the
//! first or last to give that name its number.
//!
//! Changes of policies, pods and nodes are only recorded when they arrive. [`Policies::translate`]
//! then finds the affected policies, and plans their HTTP rules (`http.rs`).
//! [`Policies::draft_dirty`] recomputes their rows, and [`Policies::take_rows`] hands them over.
//! `docs/reference/policies.md` describes the rows.
//!
//! The *flow budget* limits the OpenFlow flows that the NetworkPolicies of one namespace may need
//! on a node (`policies/budget.rs`). A *tenant* is a namespace with its own router.
//!
//! Invariants:
//!
//! - A policy that is invalid or too large fails closed: it allows less than it was meant to, never
//!   more. This affects only the pods that it selects.
//! - A group has ports of only one logical router, because tenants have a router each and their
//!   addresses may overlap. A policy has one set of ACLs for each router of its pods.

mod budget;
pub(crate) mod bystanders;
pub(crate) mod cilium;
mod entry;
mod groups;
mod http;
mod isolation;
mod matches;
mod named_ports;
mod of_cluster;
pub(crate) mod proxies;
mod rules;
mod spec;
mod tenant;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::networking::v1 as networking;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use uuid::Uuid;
use weft_schema::internal::settings::ProxyNeeds;
use weft_schema::internal::staged;

use self::budget::{Budget, NAMESPACE_FLOWS};
use self::groups::{GroupKey, Groups, NamedPort};
use self::http::Http;
use self::named_ports::NamedPorts;
use self::proxies::{Proxies, Replica};
use self::spec::Spec;
use super::cluster::Cluster;
use super::objects::id::{NetworkId, PodId, PolicyApi, PolicyId, PolicyKind, PortId};
use super::objects::object::{ClusterPolicy, Pod, namespace_of};
use super::problems::{Problems, Subject};
use super::row::Row;
use super::workloads::labels::{Labels, PodSelector, SelectorId};
use crate::diagnostic::{Diagnostic, ObjectRef};

/// All policies, and the state from which their rows are computed.
#[derive(Debug, Default)]
pub(crate) struct Policies {
    entries: BTreeMap<PolicyId, Box<Entry>>,
    groups: Groups,
    named_ports: NamedPorts,
    budget: Budget,
    http: Http,
    proxies: Proxies,
    /// Pods whose named ports, exemption or isolation may have changed since the last translation.
    changed_pods: BTreeSet<PodId>,
    /// Policies that need their ACLs recomputed. May contain duplicates.
    dirty: Vec<PolicyId>,
    /// ACL rows that may have changed, in the order of their changes. `None` deletes the row.
    changed: Vec<(Uuid, Option<Row>)>,
    /// Routers that have networks. A cluster-wide policy has ACLs for each of them.
    routers: BTreeSet<Arc<str>>,
    /// Addresses of the cluster's DNS, whose answers give domain names their addresses.
    dns: Vec<IpAddr>,
}

/// One policy, and the rows that were last computed for it.
#[derive(Debug)]
struct Entry {
    /// Those that the policy has, followed by those that are planned for its HTTP rules.
    specs: Box<[Spec]>,
    /// Creation time, in seconds since the Unix epoch. 0 if the object has none, as in a file.
    created: i64,
    /// True if its rows are only evaluated for the record of connections.
    is_staged: bool,
    /// Estimated number of flows that the policy needs on a node. See [`Entry::estimate`].
    flows: usize,
    /// False if the policy exceeds the flow budget of its namespace. It then still isolates its
    /// pods, but allows nothing.
    fits: bool,
    problems: Vec<Diagnostic>,
    selectors: Selectors,
    /// The groups that the policy uses, each with the policy's ACLs that apply to its ports. A
    /// group that only describes peers has no ACLs.
    groups: Box<[(GroupKey, Vec<Uuid>)]>,
    acls: Box<[Uuid]>,
}

/// The policies that need other ACLs for HTTP rules, with the specs of these.
#[must_use]
pub(crate) struct PlannedSpecs(Vec<(PolicyId, Vec<Spec>)>);

/// The parts of a policy's metadata that affect its rows.
#[derive(Clone, Debug)]
struct Marks {
    /// See [`Entry::created`].
    created: i64,
    /// The value of [`staged::ANNOTATION`].
    staging: Option<Box<str>>,
}

impl Marks {
    fn of(metadata: &ObjectMeta) -> Self {
        let annotations = metadata.annotations.as_ref();
        let staging = annotations.and_then(|it| it.get(staged::ANNOTATION));
        let created = metadata.creation_timestamp.as_ref();
        Self {
            created: created.map_or(0, |it| it.0.as_second()),
            staging: staging.map(|it| it.as_str().into()),
        }
    }
}

/// The pod selectors of a policy, each with its ID in [`Labels`]. Sorted for binary search.
#[derive(Debug)]
struct Selectors(Box<[(PodSelector, SelectorId)]>);

impl Selectors {
    fn get(&self, selector: &PodSelector) -> Option<&SelectorId> {
        let at = self.0.binary_search_by(|(it, _)| it.cmp(selector)).ok()?;
        self.0.get(at).map(|(_, id)| id)
    }
}

impl Policies {
    /// Adds or replaces a NetworkPolicy.
    pub(crate) fn apply(&mut self, policy: &networking::NetworkPolicy, labels: &mut Labels) {
        let metadata = &policy.metadata;
        let Some(name) = metadata.name.as_deref() else {
            return;
        };
        let id = PolicyId::new(PolicyKind::Network, namespace_of(metadata), name);
        let (spec, problems) = spec::read(&id, policy);
        self.put(id, &Marks::of(metadata), (vec![spec], problems), labels);
    }

    /// Adds or replaces a cluster-wide policy.
    pub(crate) fn apply_of_cluster(&mut self, policy: &ClusterPolicy, labels: &mut Labels) {
        let Some(name) = policy.metadata.name.as_deref() else {
            return;
        };
        let id = PolicyId::new(policy.kind, "", name);
        let (spec, problems) = of_cluster::read(&id, policy);
        self.put(
            id,
            &Marks::of(&policy.metadata),
            (vec![spec], problems),
            labels,
        );
    }

    /// Names of all policies.
    pub(crate) fn names(&self) -> impl Iterator<Item = &PolicyId> {
        self.entries.keys()
    }

    /// Returns the name, protocol and number of each named port of a pod. If a name has several
    /// numbers, returns the lowest.
    pub(crate) fn named_ports(
        &self,
        pod: &PodId,
    ) -> impl Iterator<Item = (&str, super::objects::protocol::Protocol, u16)> {
        let ports = self.groups.ports_of(pod).iter();
        ports.filter_map(|it| Some((&*it.name, it.protocol, *it.numbers.first()?)))
    }

    /// Records the named ports of a new or changed pod, and whether it belongs to the HTTP proxy.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: &Pod, replica: Option<Replica>) {
        self.proxies.observe(id, replica);
        let has_other_role = self.groups.set_exempt(id, replica.is_some());
        if self.groups.set_ports(id, &NamedPort::of(pod)) || has_other_role {
            self.changed_pods.insert(id.clone());
        }
    }

    /// Forgets a deleted pod.
    pub(crate) fn forget_pod(&mut self, id: &PodId) {
        self.proxies.observe(id, None);
        self.groups.set_exempt(id, false);
        self.groups.set_ports(id, &[]);
    }

    /// Marks all policies dirty that have nodes as peers, because their ACLs list node addresses.
    pub(crate) fn mark_node_policies_dirty(&mut self) {
        self.mark_dirty(Spec::names_nodes);
    }

    /// Records new addresses of the cluster's DNS, and marks the policies with domain names dirty.
    pub(crate) fn set_dns(&mut self, addresses: &[IpAddr]) {
        self.dns = addresses.to_vec();
        self.mark_dirty(Spec::names_domains);
    }

    fn mark_dirty(&mut self, is_affected: fn(&Spec) -> bool) {
        let affected = self
            .entries
            .iter()
            .filter(|(_, it)| it.specs.iter().any(is_affected));
        self.dirty.extend(affected.map(|(id, _)| id.clone()));
    }

    /// Updates the groups that recorded changes affect, and marks the affected policies dirty.
    /// Returns the argument for [`Policies::store_planned`].
    ///
    /// `selected` has, for each selector, the pods that it has started or stopped matching.
    /// `networks` and `ports` have the networks and the pods' ports that may have changed.
    pub(crate) fn translate(
        &mut self,
        selected: &BTreeMap<SelectorId, BTreeSet<PodId>>,
        networks: &BTreeSet<NetworkId>,
        ports: &BTreeSet<PortId>,
        cluster: &Cluster<'_>,
        problems: &mut Problems,
    ) -> PlannedSpecs {
        self.mark_networks_dirty(networks, cluster);
        let labels = cluster.labels;
        let mut changed_pods = std::mem::take(&mut self.changed_pods);
        if self.groups.has_unisolated() {
            changed_pods.extend(selected.values().flatten().cloned());
        }
        let changed_pods = changed_pods.iter().flat_map(|pod| {
            let selectors = labels.selectors_of(pod).iter().copied();
            selectors.map(move |selector| (selector, pod))
        });
        let selected = selected.iter();
        let selected =
            selected.flat_map(|(selector, pods)| pods.iter().map(|pod| (*selector, pod)));
        let mut renumbered = BTreeSet::new();
        for (selector, pod) in selected.chain(changed_pods) {
            renumbered.extend(
                self.named_ports
                    .update(selector, pod, (labels, &self.groups)),
            );
            self.groups.update(selector, pod, cluster);
        }
        renumbered.into_iter().for_each(|id| self.renumber(id));
        // A pod's port may have appeared, gone or changed its address while its labels stayed the
        // same. Only existing groups need this update: `fill` computes new ones below.
        let has_groups = !self.groups.is_empty();
        let pods = ports.iter().map(|port| &port.interface.pod);
        let pods = pods.chain(cluster.migration.dirty_pods());
        for pod in pods.filter(|_| has_groups) {
            for selector in cluster.labels.selectors_of(pod).iter() {
                self.groups.update(*selector, pod, cluster);
            }
        }
        for namespace in self.budget.take_dirty() {
            self.admit(&namespace);
        }
        self.changed.extend(self.proxies.translate(cluster));
        let inputs = (&self.entries, &self.named_ports);
        PlannedSpecs((self.http).translate(inputs, &self.routers, cluster, problems))
    }

    /// Recomputes the ACLs of the dirty policies, and the members of their new groups.
    pub(crate) fn draft_dirty(&mut self, cluster: &Cluster<'_>, problems: &mut Problems) {
        for id in BTreeSet::from_iter(std::mem::take(&mut self.dirty)) {
            self.draft(&id, cluster, problems);
        }
        self.groups.fill(cluster);
    }

    /// Marks the policies dirty whose ACLs depend on these networks or on their routers.
    fn mark_networks_dirty(&mut self, networks: &BTreeSet<NetworkId>, cluster: &Cluster<'_>) {
        if !networks.is_empty() {
            let routers: BTreeSet<Arc<str>> = cluster.networks.routers().cloned().collect();
            if routers != self.routers {
                self.routers = routers;
                let ids = self.entries.keys();
                let of_cluster = ids.filter(|id| id.namespace.is_empty());
                self.dirty.extend(of_cluster.cloned());
                self.http.mark_dirty("");
            }
        }
        if networks.iter().any(|it| matches!(it, NetworkId::Tenant(_))) {
            self.mark_dirty(Spec::names_networks);
        } else if !networks.is_empty()
            && cluster.settings.features.enforces_cilium
            && !cluster.settings.knows_hosts()
        {
            // Without hosts, ACLs list the networks of pods in place of a class.
            self.mark_dirty(Spec::names_classes);
        }
        for network in networks {
            if let NetworkId::Namespace(namespace) | NetworkId::Tenant(namespace) = network {
                let policies = self.entries.range(PolicyId::all_in(namespace));
                self.dirty.extend(policies.map(|(id, _)| id.clone()));
                self.http.mark_dirty(namespace);
            }
        }
    }

    /// Estimates a policy again and marks it dirty, after the numbers of named ports have changed.
    fn renumber(&mut self, id: PolicyId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            let flows = entry.estimate(&id.namespace, &self.named_ports);
            let before = std::mem::replace(&mut entry.flows, flows);
            self.budget.replace(&id.namespace, before, flows);
            if before != flows || entry.written().iter().any(Spec::names_requests) {
                self.http.mark_dirty(&id.namespace);
            }
            self.dirty.push(id);
        }
    }

    /// Decides which policies of a namespace fit into its flow budget, and marks those dirty for
    /// which the result has changed. Older policies are admitted first, so a new one cannot
    /// displace them. Among policies of the same age, smaller ones come first. Staged ones are
    /// last.
    fn admit(&mut self, namespace: &str) {
        let mut policies: Vec<_> = self
            .entries
            .range_mut(PolicyId::all_in(namespace))
            .collect();
        policies.sort_by_key(|(_, entry)| (entry.is_staged, entry.created, entry.flows));
        let mut left = NAMESPACE_FLOWS;
        for (id, entry) in policies {
            let rest = left.checked_sub(entry.flows);
            left = rest.unwrap_or(left);
            if std::mem::replace(&mut entry.fits, rest.is_some()) != entry.fits {
                self.dirty.push(id.clone());
            }
        }
    }

    /// Recomputes the ACLs of a policy, updates the groups that they use, and reports its problems.
    fn draft(&mut self, id: &PolicyId, cluster: &Cluster<'_>, problems: &mut Problems) {
        let Some(entry) = self.entries.get_mut(id) else {
            return;
        };
        let mut found = entry.problems.clone();
        if !entry.fits {
            let message = format!(
                "needs {} flows on a node, and the policies of a namespace may have {NAMESPACE_FLOWS} together, so this one allows nothing; write fewer rules, exceptions or named ports",
                entry.flows
            );
            found.insert(0, Diagnostic::new(id.reference(), "spec", message));
        }
        if self.dns.is_empty() && entry.written().iter().any(Spec::names_domains) {
            let names = match id.kind {
                PolicyApi::Kubernetes(_) => "domainNames",
                PolicyApi::Cilium => "toFQDNs",
            };
            let message = format!(
                "has {names}, which allow nothing without the Service of the cluster's DNS; unless that is kube-system/kube-dns, name it in dnsService (--dns-service)"
            );
            found.push(Diagnostic::new(id.reference(), "spec.egress", message));
        }
        problems.set(Subject::Policy(id.clone()), found);
        let mut groups: BTreeMap<GroupKey, Vec<Uuid>> = BTreeMap::new();
        let mut acls = BTreeMap::new();
        let routers = match id.namespace.is_empty() {
            false => cluster.routers_of_pods(&id.namespace),
            true => self.routers.clone(),
        };
        for router in routers {
            let drafted = rules::draft(id, entry, &router, (&self.named_ports, &self.dns), cluster);
            for mut acl in drafted {
                if entry.is_staged {
                    staged::stage(&mut acl.row);
                }
                let row = Row::from(acl.row);
                groups.entry(acl.applies_to).or_default().push(row.uuid());
                for named in acl.peer_groups {
                    groups.entry(named).or_default();
                }
                acls.insert(row.uuid(), row);
            }
        }
        let before = std::mem::replace(&mut entry.acls, acls.keys().copied().collect());
        self.changed
            .extend(before.into_iter().map(|uuid| (uuid, None)));
        self.changed
            .extend(acls.into_iter().map(|(uuid, row)| (uuid, Some(row))));
        let before = std::mem::take(&mut entry.groups).into_iter().collect();
        self.groups.replace(&before, &groups);
        entry.groups = groups.into_iter().collect();
    }

    /// Returns the rows that may have changed since the last call, with `None` for a deleted row. A
    /// UUID can occur several times, and then its last entry is the valid one.
    pub(crate) fn take_rows(&mut self, labels: &Labels) -> Vec<(Uuid, Option<Row>)> {
        let mut rows = std::mem::take(&mut self.changed);
        rows.extend(self.groups.take_rows(labels));
        rows
    }

    /// Brings the needs of the HTTP proxy up to date with the last translation. They must be the
    /// same value at each call. Returns whether they have changed.
    pub(crate) fn update_proxy_needs(&mut self, needs: &mut Option<ProxyNeeds>) -> bool {
        let mut now = needs.clone().unwrap_or_default();
        if self.http.take_changed() || needs.is_none() {
            let (document, directions) = self.http.document();
            (now.document, now.with_rules) = (document.to_json().into(), directions);
        }
        now.ready = self.proxies.ready();
        needs.replace(now) != *needs
    }
}

impl PolicyId {
    /// Returns a range of keys that contains exactly the policies of one namespace.
    fn all_in(namespace: &str) -> std::ops::Range<Self> {
        let first = |namespace: &str| Self::new(PolicyKind::Network, namespace, "");
        first(namespace)..first(&[namespace, "\0"].concat())
    }

    pub(crate) fn reference(&self) -> ObjectRef {
        ObjectRef::new(self.kind_name(), &self.namespace, &self.name)
    }
}

impl Cluster<'_> {
    /// Returns the routers on which the pods of a namespace have ports. A tenant's pod has one port
    /// on the tenant's router, and one on the cluster's.
    fn routers_of_pods(&self, namespace: &Arc<str>) -> BTreeSet<Arc<str>> {
        let mut routers = BTreeSet::from([self.router_of(namespace)]);
        if self.pods.is_tenant(namespace) {
            routers.insert(Arc::clone(&self.settings.router));
        }
        routers
    }
}

#[cfg(test)]
mod tests;
