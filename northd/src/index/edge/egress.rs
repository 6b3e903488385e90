//! Decides which pods leave the cluster with which addresses of an EgressIP (`k8s.ovn.org/v1`).
//!
//! ```text
//!  EgressIP ─┬─ egressIPs ─▶ accepted addresses ─▶ candidates, NAT rows, networks for the set-up
//!            └─ selectors ─▶ pods ─▶ a Port_Group, which a policy of the router reroutes
//! ```
//!
//! Nodes route an egress address into the cluster, so a wrong one could cut them off. An address is
//! therefore *accepted* only if no node, no older object and no network of pods or Services has it.
//! An object is *in force* if it has an accepted address. Of several objects in force that select a
//! pod, the oldest applies.
//!
//! Objects are few and change seldom, so a change of one computes all again. A change of a pod
//! affects only the groups that it joins and leaves.
//!
//! One node *holds* an address: it replies to ARP for it. `holders.rs` chooses the *candidates* for
//! that among the nodes with the label `k8s.ovn.org/egress-assignable`.
//!
//! Must not: remove the policy of an address that has no candidate. Its pods would leave with the
//! addresses of their nodes.

mod rows;
pub(crate) mod spec;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::holder::EGRESS_IP;
use weft_schema::internal::kinds::CustomKind;

use self::spec::Content;
use super::holders::Holders;
use super::metallb::Written;
use super::pools::Pools;
use crate::diagnostic::ObjectRef;
use crate::index::cluster::Cluster;
use crate::index::objects::id::{PodId, PortId, Way};
use crate::index::problems::{Problems, Subject};
use crate::index::row::Row;
use crate::index::rows::EgressLists;
use crate::index::settings::Settings;
use crate::index::topology::hosts::{ASSIGNABLE, Hosts};
use crate::index::workloads::labels::{Labels, SelectorId};

/// Name of the kind.
const KIND: &str = CustomKind::EgressIP.name();

/// All EgressIP objects, and what follows from them.
#[derive(Debug, Default)]
pub(crate) struct Egress {
    objects: BTreeMap<Arc<str>, Entry>,
    /// True if an object has changed since the last translation.
    is_dirty: bool,
    /// The accepted addresses, each with its object.
    owners: BTreeMap<IpAddr, Arc<str>>,
    /// True if `owners` has changed since the last translation.
    has_other_owners: bool,
    /// The objects in force, by their selector.
    selecting: BTreeMap<SelectorId, Vec<Arc<str>>>,
    /// The port of each selected pod, and the objects that select it, the oldest first.
    pods: BTreeMap<PodId, (Uuid, Vec<Arc<str>>)>,
    /// The nodes that may hold an address.
    assignable: BTreeSet<Arc<str>>,
    /// The policies and translations that the cluster's router has to list.
    lists: EgressLists,
    /// Rows that may have changed since [`Egress::take_rows`]; `None` for those that are gone.
    rows: BTreeMap<Uuid, Option<Row>>,
}

#[derive(Debug)]
struct Entry {
    written: Written<Content>,
    selector: Option<SelectorId>,
    accepted: Vec<IpAddr>,
    /// The field of each other address, and the reason.
    refused: Vec<(String, String)>,
    /// The ports of the pods that the object applies to.
    ports: BTreeSet<Uuid>,
    /// Pods that it selects, each with the older object that applies instead.
    lost: BTreeMap<PodId, Arc<str>>,
}

impl Egress {
    /// Adds or replaces an object.
    pub(crate) fn apply(&mut self, name: &str, written: Written<Content>, labels: &mut Labels) {
        let name: Arc<str> = name.into();
        if self.objects.get(&name).map(|it| &it.written) == Some(&written) {
            return;
        }
        let selector = written.content.selector.clone();
        let entry = Entry {
            selector: selector.map(|it| labels.select(it)),
            written,
            accepted: Vec::new(),
            refused: Vec::new(),
            ports: BTreeSet::new(),
            lost: BTreeMap::new(),
        };
        if let Some(old) = self.objects.insert(name, entry).and_then(|it| it.selector) {
            labels.release(old);
        }
        self.is_dirty = true;
    }

    pub(crate) fn remove(&mut self, name: &str, labels: &mut Labels, problems: &mut Problems) {
        let Some((name, entry)) = self.objects.remove_entry(name) else {
            return;
        };
        if let Some(selector) = entry.selector {
            labels.release(selector);
        }
        self.rows.insert(rows::group_id(&name), None);
        problems.set(Subject::Egress(name), Vec::new());
        self.is_dirty = true;
    }

    pub(crate) fn references(&self) -> impl Iterator<Item = ObjectRef> {
        self.objects
            .keys()
            .map(|name| ObjectRef::new(KIND, "", name))
    }

    /// Returns the networks that have exactly the accepted addresses.
    pub(crate) fn networks(&self) -> Vec<IpNet> {
        IpNet::aggregate(&self.owners.keys().copied().map(IpNet::from).collect())
    }

    pub(crate) fn lists(&self) -> &EgressLists {
        &self.lists
    }

    /// Returns the rows that may have changed since the last call; `None` for those that are gone.
    pub(crate) fn take_rows(&mut self) -> BTreeMap<Uuid, Option<Row>> {
        std::mem::take(&mut self.rows)
    }

    /// Decides which addresses are accepted, if objects have changed. `has_changes` is true if
    /// nodes or pools have. Releases the other addresses, so a Service can get one in the same
    /// translation.
    pub(crate) fn accept(
        &mut self,
        has_changes: bool,
        (settings, hosts, pools): (&Settings, &Hosts, &Pools),
        holders: &mut Holders,
    ) {
        if !self.is_dirty && (!has_changes || self.objects.is_empty()) {
            return;
        }
        let nodes = hosts.nodes().iter();
        let of_nodes = nodes.flat_map(|(name, it)| it.listed.iter().map(move |ip| (*ip, name)));
        let of_nodes = BTreeMap::from_iter(of_nodes);
        let mut objects = Vec::from_iter(&mut self.objects);
        // The sort is stable, so names decide next.
        objects.sort_by_key(|(_, entry)| entry.written.created);
        let mut owners: BTreeMap<IpAddr, Arc<str>> = BTreeMap::new();
        for (name, entry) in objects {
            let (mut accepted, mut refused) = (Vec::new(), Vec::new());
            for (field, address) in &entry.written.content.addresses {
                let obstacle = if settings.features.is_policy_only {
                    Some(format!(
                        "an EgressIP {}",
                        weft_schema::internal::cover::NEEDS_FULL_MODE
                    ))
                } else if !settings.features.announces() {
                    Some("announce (--announce) is none".to_owned())
                } else if !hosts.has_switch() {
                    Some("no node has a host in the pod network (--hosts)".to_owned())
                } else if let Some(node) = of_nodes.get(address) {
                    Some(format!("node {node} has it; {REMEDY}"))
                } else if let Some(other) = owners.get(address) {
                    Some(format!("{KIND} {other} has it; {REMEDY}"))
                } else if owners.len() >= ADDRESSES_MAX {
                    Some(format!(
                        "the cluster has {ADDRESSES_MAX} egress addresses already"
                    ))
                } else {
                    network_obstacle(*address, settings, pools)
                };
                match obstacle {
                    Some(why) => {
                        let message = format!("{address} is left out, because {why}");
                        refused.push((field.clone(), message));
                    }
                    None => {
                        owners.insert(*address, Arc::clone(name));
                        accepted.push(*address);
                    }
                }
            }
            self.is_dirty |= accepted != entry.accepted || refused != entry.refused;
            (entry.accepted, entry.refused) = (accepted, refused);
        }
        let released = self.owners.keys().filter(|it| !owners.contains_key(it));
        released.for_each(|address| holders.remove((*address, Way::Layer2)));
        self.has_other_owners |= owners != self.owners;
        self.owners = owners;
    }

    /// Updates candidates, rows and problems after [`Egress::accept`]. The arguments are the
    /// changed nodes, the pods that each selector has begun or ceased to match, and the changed
    /// ports. Returns whether [`Egress::lists`] has changed.
    pub(crate) fn translate(
        &mut self,
        nodes: &BTreeSet<Arc<str>>,
        (selected, ports): (&BTreeMap<SelectorId, BTreeSet<PodId>>, &BTreeSet<PortId>),
        cluster: &Cluster<'_>,
        (holders, problems): (&mut Holders, &mut Problems),
    ) -> bool {
        let is_dirty = std::mem::take(&mut self.is_dirty);
        if !is_dirty && self.objects.is_empty() {
            return false;
        }
        let (mut changed, mut has_other_lists) = (BTreeSet::new(), false);
        if is_dirty || !nodes.is_empty() {
            let had_nodes = !self.assignable.is_empty();
            self.choose_candidates(nodes, cluster.hosts, holders);
            has_other_lists = self.replace_router_rows(cluster);
            if is_dirty || had_nodes == self.assignable.is_empty() {
                changed.extend(self.objects.keys().cloned());
            }
        }
        let mut pods = BTreeSet::new();
        if is_dirty {
            pods = self.select_again(cluster.labels);
        } else if !self.selecting.is_empty() {
            let own = selected
                .iter()
                .filter(|it| self.selecting.contains_key(it.0));
            pods.extend(own.flat_map(|(_, pods)| pods).cloned());
            pods.extend(ports.iter().map(|port| port.interface.pod.clone()));
        }
        for pod in pods {
            self.assign(pod, cluster, &mut changed);
        }
        for name in changed {
            self.publish(name, cluster.settings, problems);
        }
        has_other_lists
    }

    /// Chooses the candidates of all addresses again, unless these changed nodes cannot be any.
    fn choose_candidates(
        &mut self,
        nodes: &BTreeSet<Arc<str>>,
        hosts: &Hosts,
        holders: &mut Holders,
    ) {
        let is_assignable = |name: &&Arc<str>| {
            let node = hosts.usable_node(name);
            node.is_some_and(|node| node.labels.contains_key(ASSIGNABLE))
        };
        let now = hosts
            .nodes()
            .keys()
            .filter(is_assignable)
            .cloned()
            .collect();
        let before = std::mem::replace(&mut self.assignable, now);
        let has_other_nodes = before != self.assignable || !before.is_disjoint(nodes);
        if std::mem::take(&mut self.has_other_owners) || has_other_nodes {
            for (address, owner) in &self.owners {
                holders.set(
                    (*address, Way::Layer2),
                    &self.assignable,
                    |_| Vec::new(),
                    &[(EGRESS_IP, owner)],
                );
            }
        }
    }

    /// Returns whether the router has to list other rows now.
    fn replace_router_rows(&mut self, cluster: &Cluster<'_>) -> bool {
        let (mut policies, mut translations) = (Vec::new(), Vec::new());
        for (name, entry) in &self.objects {
            policies.extend(rows::reroutes(name, &entry.accepted));
            translations.extend(entry.accepted.iter().map(|it| rows::translation(name, *it)));
        }
        for is_ipv4 in [true, false] {
            if self.owners.keys().any(|it| it.is_ipv4() == is_ipv4) {
                policies.extend(rows::exceptions(is_ipv4, cluster));
            }
        }
        let ids = |rows: &[Row]| rows.iter().map(Row::uuid).collect();
        let lists = EgressLists {
            policies: ids(&policies),
            nat: ids(&translations),
        };
        let before = std::mem::replace(&mut self.lists, lists);
        let gone = before.policies.iter().chain(&before.nat);
        self.rows.extend(gone.map(|uuid| (*uuid, None)));
        let all = policies.into_iter().chain(translations);
        self.rows.extend(all.map(|row| (row.uuid(), Some(row))));
        before != self.lists
    }

    /// Empties all groups. Returns the pods that the objects in force select.
    fn select_again(&mut self, labels: &Labels) -> BTreeSet<PodId> {
        self.pods.clear();
        self.selecting.clear();
        for (name, entry) in &mut self.objects {
            entry.ports.clear();
            entry.lost.clear();
            if let Some(selector) = entry.selector.filter(|_| !entry.accepted.is_empty()) {
                self.selecting
                    .entry(selector)
                    .or_default()
                    .push(Arc::clone(name));
            }
        }
        self.selecting
            .keys()
            .flat_map(|it| labels.members(*it))
            .collect()
    }

    /// Puts the port of a pod into the group of the object that applies to it. Adds the objects
    /// that this affects to `changed`.
    fn assign(&mut self, pod: PodId, cluster: &Cluster<'_>, changed: &mut BTreeSet<Arc<str>>) {
        let selectors = cluster.labels.selectors_of(&pod).iter();
        let names = selectors.filter_map(|it| self.selecting.get(it)).flatten();
        let mut names = Vec::from_iter(names.cloned());
        let created = |name: &str| self.objects.get(name).map(|it| it.written.created);
        names.sort_by_key(|name| (created(name), Arc::clone(name)));
        // In a tenant, a namespace with its own router, the pods' default route is on that router.
        let applies = !names.is_empty() && !cluster.pods.is_tenant(&pod.namespace);
        let port = cluster.addresses.row_of(&PortId::first(&pod));
        let now = port.filter(|_| applies).map(|port| (port, names));
        if self.pods.get(&pod) == now.as_ref() {
            return;
        }
        if let Some((port, names)) = self.pods.remove(&pod) {
            for name in names {
                if let Some(entry) = self.objects.get_mut(&name) {
                    entry.ports.remove(&port);
                    entry.lost.remove(&pod);
                    changed.insert(name);
                }
            }
        }
        let Some((port, names)) = now else { return };
        for name in &names {
            let Some((entry, first)) = self.objects.get_mut(name).zip(names.first()) else {
                continue;
            };
            if name == first {
                entry.ports.insert(port);
            } else {
                entry.lost.insert(pod.clone(), Arc::clone(first));
            }
            changed.insert(Arc::clone(name));
        }
        self.pods.insert(pod, (port, names));
    }

    /// Replaces the group and the problems of an object.
    fn publish(&mut self, name: Arc<str>, settings: &Settings, problems: &mut Problems) {
        let Some(entry) = self.objects.get(&name) else {
            return;
        };
        let is_in_force = !entry.accepted.is_empty();
        let group = is_in_force.then(|| rows::group(&name, &entry.ports));
        self.rows.insert(rows::group_id(&name), group);
        let mut found = [&entry.written.problems[..], &entry.refused].concat();
        if is_in_force && self.assignable.is_empty() {
            let message = format!(
                "no node can hold them, so the selected pods cannot connect to the outside; give a node the label {ASSIGNABLE}"
            );
            found.push((spec::ADDRESSES.to_owned(), message));
        }
        let exceptions = IpNet::aggregate(&settings.features.egress_exceptions);
        for all in exceptions.iter().filter(|it| it.prefix_len() == 0) {
            if let Some(address) = entry.accepted.iter().find(|it| all.contains(*it)) {
                let message = format!(
                    "no packet gets {address}, because egressExceptions (--egress-exception) covers {all}; name only the networks that pods reach through their own node"
                );
                found.push((spec::ADDRESSES.to_owned(), message));
            }
        }
        if let Some((pod, other)) = entry.lost.first_key_value() {
            let message = format!(
                "does not apply to pod {}/{}, because {KIND} {other} selects it too and is older; change a selector",
                pod.namespace, pod.name
            );
            found.push(("spec.podSelector".to_owned(), message));
        }
        let object = ObjectRef::new(KIND, "", &name);
        problems.set_of(Subject::Egress(name), &object, found);
    }
}

/// Returns why the networks of the cluster exclude an address, as the end of a sentence.
///
/// Any Service may name an address of a pool or of `externalCIDRs`. It would get the replies.
fn network_obstacle(address: IpAddr, settings: &Settings, pools: &Pools) -> Option<String> {
    let mut of_hosts = settings.join_cidrs.iter();
    if !of_hosts.any(|it| it.addr().is_ipv4() == address.is_ipv4()) {
        return Some("the pods have no addresses of that family; remove it".to_owned());
    }
    let among = |networks: &[IpNet], key| {
        let network = networks.iter().find(|it| it.contains(&address))?;
        Some((*network, key))
    };
    let (network, key) = pools
        .configured_network(&IpNet::from(address).into())
        .or_else(|| among(pools.networks(), "an IPAddressPool"))
        .or_else(|| among(&settings.external_cidrs, "externalCIDRs"))?;
    Some(format!("it is in {network} of {key}; {REMEDY}"))
}

/// Most accepted addresses. Each may be a route and several filter rules on every node.
const ADDRESSES_MAX: usize = 1024;
const REMEDY: &str = "choose another address";

#[cfg(test)]
mod tests;
