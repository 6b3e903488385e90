//! The rows and bindings that the compiler has received, under the names that users know.
//!
//! Rows are shared with the compiler and kept by UUID alone. A change costs one insertion; queries,
//! which are rare, search.
//!
//! A *binding* gives the node and the OpenFlow port of a logical port's interface. Each applied
//! update is also described in a sentence for `weft changes`.

mod by_name;
mod covered;
mod gateways;
mod grid;
pub(crate) mod names;
mod pod;
mod routers;
mod staged;
mod titles;
mod unknown_names;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};
use uuid::Uuid;
use weft_compiler::Binding;
use weft_compiler::internal::Update;
use weft_expr::Mac;
use weft_schema::internal::PortRow;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::internal::holder::EGRESS_IP;
use weft_schema::internal::staged::is_staged;
use weft_schema::internal::{AclRow, GroupRow, KeyedSet};
use weft_schema::internal::{RowUpdate, SERVICE_NETWORKS};
use weft_schema::keys;
use weft_schema::nb;

use crate::gateways::NextHop;
use crate::shared::ChangeKind;
use crate::words::{count, list};

pub(crate) use gateways::networks_of;
pub(crate) use names::Named;

type Rows<T> = FxHashMap<Uuid, Arc<T>>;

#[derive(Debug, Default)]
pub(crate) struct Directory {
    pub(crate) ports: KeyedSet<Uuid, Arc<PortRow>>,
    pub(crate) switches: Rows<nb::LogicalSwitch>,
    pub(crate) routers: Rows<nb::LogicalRouter>,
    pub(crate) router_ports: Rows<nb::LogicalRouterPort>,
    pub(crate) balancers: Rows<LoadBalancer>,
    balancer_groups: Rows<nb::LoadBalancerGroup>,
    /// Without those of staged policies.
    pub(crate) acls: Rows<AclRow>,
    pub(crate) staged: staged::Staged,
    groups: Rows<GroupRow>,
    nats: Rows<nb::Nat>,
    routes: Rows<nb::LogicalRouterStaticRoute>,
    /// The `BFD` rows.
    next_hops: BTreeMap<Uuid, NextHop>,
    /// Those of them that the compiler has rejected.
    invalid_hops: BTreeSet<Uuid>,
    of_nodes: unknown_names::OfNodes,
    /// The MAC and the address of each forwarding group.
    pub(crate) forwarding: BTreeMap<Uuid, (Mac, IpAddr)>,
    /// The same rows as `ports`, and the bindings.
    pub(crate) by_name: by_name::ByName,
    /// Tunnel addresses.
    pub(crate) node_addresses: BTreeMap<String, IpAddr>,
    /// Descriptions of the rows of all other tables.
    pub(crate) titles: FxHashMap<Uuid, String>,
}

impl Directory {
    /// Returns whether the port group with this name exists, and has a port.
    pub(crate) fn has_members(&self, group: &str) -> bool {
        let mut groups = self.groups.values();
        groups.any(|it| it.name == group && !it.ports.is_empty())
    }

    /// Like [`Directory::apply`], without the cost of describing ports.
    pub(crate) fn apply_quietly(&mut self, input: &Update) {
        match input {
            Update::Nb(RowUpdate::LogicalSwitchPort(uuid, row)) => {
                self.of_nodes.apply(input);
                self.store_port(*uuid, row.as_ref());
            }
            Update::Binding(port, Some(binding)) => {
                self.of_nodes.apply(input);
                self.by_name.set_binding(port, Some(binding.clone()));
            }
            _ => drop(self.apply(input)),
        }
    }

    /// Applies an input, and describes it. `None` if it only follows from another change, as a
    /// switch's list of ports does.
    pub(crate) fn apply(&mut self, input: &Update) -> Option<(ChangeKind, String)> {
        self.of_nodes.apply(input);
        match input {
            Update::Nb(change) => self.apply_row(change),
            Update::Binding(port, Some(binding)) => {
                let before = self.by_name.set_binding(port, Some(binding.clone()));
                let is_new = before.is_none_or(|before| before.node != binding.node);
                let title = title_of(self.port(port).filter(|_| is_new)?);
                Some((
                    ChangeKind::Pod,
                    format!("{title} attached on {}", binding.node),
                ))
            }
            Update::Binding(port, None) => {
                let node = self.by_name.set_binding(port, None)?.node;
                let title = title_of(self.port(port)?);
                Some((ChangeKind::Pod, format!("{title} detached from {node}")))
            }
            Update::Node(name, node) => {
                match node {
                    Some(node) => self.node_addresses.insert(name.to_string(), node.encap_ip),
                    None => self.node_addresses.remove(name.as_str()),
                };
                let verb = if node.is_some() { "set up" } else { "removed" };
                Some((ChangeKind::Node, format!("tunnels to node {name} {verb}")))
            }
            _ => None,
        }
    }

    fn apply_row(&mut self, change: &RowUpdate) -> Option<(ChangeKind, String)> {
        let has_new_settings = self.has_new_settings(change);
        let network = |noun: &str, name: &str, verb: &str| {
            (verb != CHANGED || has_new_settings)
                .then(|| (ChangeKind::Network, format!("{noun} {name} {verb}")))
        };
        match change {
            RowUpdate::LogicalSwitchPort(uuid, row) => self.apply_port(*uuid, row.as_ref()),
            // The endpoints of this row are not those of its Service.
            RowUpdate::LoadBalancer(_, Some(row)) if row.name.ends_with("@health") => None,
            // This row has no virtual address, and only makes the flows of Services fewer.
            RowUpdate::LoadBalancer(_, Some(row)) if row.options.contains_key(SERVICE_NETWORKS) => {
                None
            }
            RowUpdate::LoadBalancer(uuid, new) => {
                let (row, verb) = replace(&mut self.balancers, *uuid, new.as_ref())?;
                let mut text = format!("{} {verb}", balancer_title(&row));
                if new.is_some() {
                    let most = row.vips.values().map(|list| endpoints(list).count()).max();
                    text += &format!(": {}", count(most.unwrap_or(0), "endpoint"));
                }
                Some((ChangeKind::Service, text))
            }
            RowUpdate::Acl(uuid, row) => {
                let staged = self.staged.apply(*uuid, row.as_deref());
                let enforced = row.as_ref().filter(|it| !is_staged(it));
                let (rules, (row, verb)) = match replace(&mut self.acls, *uuid, enforced) {
                    Some(change) => ("rules", change),
                    None => ("staged rules", staged?),
                };
                let text = format!("{}: {rules} {verb}", policy_of(&row));
                Some((ChangeKind::Policy, text))
            }
            RowUpdate::LogicalSwitch(uuid, row) => {
                let (row, verb) = replace(&mut self.switches, *uuid, row.as_ref())?;
                network("switch", &row.name, verb)
            }
            RowUpdate::LogicalRouter(uuid, row) => {
                let (row, verb) = replace(&mut self.routers, *uuid, row.as_ref())?;
                network("router", &row.name, verb)
            }
            RowUpdate::LogicalRouterPort(uuid, row) => {
                let (row, verb) = replace(&mut self.router_ports, *uuid, row.as_ref())?;
                network("router port", &row.name, verb)
            }
            RowUpdate::PortGroup(uuid, row) => self.apply_group(*uuid, row.as_ref()),
            RowUpdate::Nat(uuid, row) => {
                replace(&mut self.nats, *uuid, row.as_ref());
                self.apply_other(change)
            }
            RowUpdate::LogicalRouterStaticRoute(uuid, row) => {
                replace(&mut self.routes, *uuid, row.as_ref());
                self.apply_other(change)
            }
            RowUpdate::LoadBalancerGroup(uuid, row) => {
                replace(&mut self.balancer_groups, *uuid, row.as_ref());
                self.apply_other(change)
            }
            _ => self.apply_other(change),
        }
    }

    /// Stores or removes a port. Returns the same as [`replace`].
    fn store_port(
        &mut self,
        uuid: Uuid,
        new: Option<&Arc<PortRow>>,
    ) -> Option<(Arc<PortRow>, &'static str)> {
        let old = match new {
            Some(new) => self.ports.insert(Arc::clone(new)),
            None => self.ports.remove(&uuid),
        };
        // Another row may have taken the name in the same transaction.
        if let Some(old) = &old
            && self.port(&old.name).is_some_and(|named| named.uuid == uuid)
        {
            self.by_name.set_row(&old.name.shared(), None);
        }
        if let Some(new) = new {
            self.by_name
                .set_row(&new.name.shared(), Some(Arc::clone(new)));
        }
        latest(old, new)
    }

    fn apply_port(
        &mut self,
        uuid: Uuid,
        new: Option<&Arc<PortRow>>,
    ) -> Option<(ChangeKind, String)> {
        let old = self.ports.get(&uuid).cloned();
        let (row, verb) = self.store_port(uuid, new)?;
        let is_only_up = old
            .zip(new)
            .is_some_and(|(old, new)| old.equals_except_up(new));
        (!is_only_up && row.kind != "router")
            .then(|| (ChangeKind::Pod, format!("{} {verb}", title_of(&row))))
    }

    /// Describes a change of a group's members by the pods and the policies. The ports and the ACLs
    /// of the same transaction must have been applied before.
    fn apply_group(
        &mut self,
        uuid: Uuid,
        new: Option<&Arc<GroupRow>>,
    ) -> Option<(ChangeKind, String)> {
        let old = self.groups.get(&uuid).cloned();
        replace(&mut self.groups, uuid, new)?;
        let (old, new) = old.zip(new)?;
        let egress = new.external_ids.get(EGRESS_IP);
        if !new.external_ids.contains_key(keys::SELECTOR) && egress.is_none() {
            return Some((
                ChangeKind::Policy,
                format!("port group {} {CHANGED}", new.name),
            ));
        }
        let (before, after) = without_common_ends(&old.ports, &new.ports);
        // A removed pod has no row any more, and its removal is a change of its own.
        let pods = |of: &[Uuid], not_of: &[Uuid]| {
            let not_of = FxHashSet::from_iter(not_of);
            let ports = of.iter().filter(|port| !not_of.contains(port));
            list(ports.filter_map(|port| Some(title_of(self.ports.get(port)?))))
        };
        let changes = [
            ("now", pods(after, before)),
            ("no longer", pods(before, after)),
        ];
        let acls = new.acls.iter().filter_map(|acl| self.acls.get(acl));
        let mut policies = BTreeSet::from_iter(acls.map(|acl| policy_of(acl)));
        policies.extend(egress.map(|name| format!("EgressIP {name}")));
        let policies = list(policies);
        // A group without ACLs has the pods that rules name as senders or receivers.
        let text = |(when, pods): (&str, String)| match policies.as_str() {
            _ if pods.is_empty() => None,
            "" => Some(format!("{pods}: {when} selected as a peer of a policy")),
            policies => Some(format!("{pods}: {when} selected by {policies}")),
        };
        let texts = Vec::from_iter(changes.into_iter().filter_map(text));
        (!texts.is_empty()).then(|| (ChangeKind::Policy, texts.join("; ")))
    }

    /// The port with exactly this name.
    pub(crate) fn port(&self, name: &str) -> Option<&PortRow> {
        self.by_name.row(name)
    }

    /// Returns the first port of a tenant's pod, if the pod reaches one of `peers` through it. A
    /// *tenant* is a namespace with its own router. Its pods use their first port only for their
    /// host and the cluster's DNS.
    pub(crate) fn port_towards(&self, port: &PortRow, peers: &[IpAddr]) -> Option<&PortRow> {
        let (namespace, pod) = pod_of(port)?;
        let first = self.port(&keys::pod_port(namespace, pod))?;
        let networks = first.options.get(keys::PEERS)?.split_whitespace();
        let mut networks = networks.filter_map(|it| it.parse::<ipnet::IpNet>().ok());
        networks
            .any(|network| peers.iter().any(|it| network.contains(it)))
            .then_some(first)
    }

    /// The router ports that a switch is joined to.
    pub(crate) fn gateways(&self, switch: &nb::LogicalSwitch) -> Vec<&nb::LogicalRouterPort> {
        let names = self
            .ports_of(switch)
            .filter_map(|it| it.options.get(keys::ROUTER_PORT));
        let named = |name: &str| self.router_ports.values().find(|it| it.name == *name);
        names.filter_map(named).map(AsRef::as_ref).collect()
    }

    pub(crate) fn ports_of(&self, switch: &nb::LogicalSwitch) -> impl Iterator<Item = &PortRow> {
        switch
            .ports
            .iter()
            .filter_map(|port| self.ports.get(port).map(AsRef::as_ref))
    }

    pub(crate) fn router_ports_of(
        &self,
        router: &nb::LogicalRouter,
    ) -> impl Iterator<Item = &nb::LogicalRouterPort> + Clone {
        let ports = router.ports.iter();
        ports.filter_map(|it| self.router_ports.get(it).map(AsRef::as_ref))
    }

    /// `None` if no interface has the port.
    pub(crate) fn binding_of(&self, port: &PortRow) -> Option<&Binding> {
        self.by_name.binding(port.name.as_str())
    }

    /// Namespace and name of every Service, and whether it has an endpoint.
    pub(crate) fn services(&self) -> FxHashMap<(&str, &str), bool> {
        let mut services = FxHashMap::default();
        for row in self.balancers.values() {
            if let Some(service) = service_of(row) {
                *services.entry(service).or_default() |= row.vips.values().any(|it| !it.is_empty());
            }
        }
        services
    }

    /// Numbers of attached pods by node. A port that no pod and no host has counts as one.
    pub(crate) fn pods_by_node(&self) -> BTreeMap<&str, usize> {
        let mut counts = FxHashMap::default();
        for (name, binding) in self.by_name.bindings() {
            // Ports of hosts and of secondary interfaces have two underscores, so most rows need no
            // look-up.
            let is_extra = name.matches('_').count() > 1
                && self
                    .port(name)
                    .is_some_and(|it| it.external_ids.contains_key(keys::OWNER));
            *counts.entry(binding.node.as_str()).or_default() += usize::from(!is_extra);
        }
        counts.into_iter().collect()
    }
}

/// Stores or removes a row. Returns its latest version and a verb, or `None` if nothing has
/// changed.
fn replace<T: PartialEq>(
    rows: &mut Rows<T>,
    uuid: Uuid,
    new: Option<&Arc<T>>,
) -> Option<(Arc<T>, &'static str)> {
    let old = match new {
        Some(new) => rows.insert(uuid, Arc::clone(new)),
        None => rows.remove(&uuid),
    };
    latest(old, new)
}

/// Returns the result of [`replace`] for two versions of a row.
fn latest<T: PartialEq>(
    old: Option<Arc<T>>,
    new: Option<&Arc<T>>,
) -> Option<(Arc<T>, &'static str)> {
    match (old, new) {
        (old, None) => Some((old?, "removed")),
        (None, Some(new)) => Some((Arc::clone(new), "added")),
        (Some(old), Some(new)) => (old != *new).then(|| (Arc::clone(new), CHANGED)),
    }
}

/// Returns both lists without the items that they share at their start and at their end. If one pod
/// joins a large group, only that pod is left.
pub(crate) fn without_common_ends<'a>(
    mut one: &'a [Uuid],
    mut other: &'a [Uuid],
) -> (&'a [Uuid], &'a [Uuid]) {
    loop {
        (one, other) = match (one, other) {
            ([a, one @ ..], [b, other @ ..]) if a == b => (one, other),
            ([one @ .., a], [other @ .., b]) if a == b => (one, other),
            _ => return (one, other),
        };
    }
}

/// Namespace and name of the pod that has a port.
pub(crate) fn pod_of(port: &PortRow) -> Option<(&str, &str)> {
    port.external_ids.get(keys::POD)?;
    pod_named_by(&port.name)
}

/// Like [`pod_of`], for the name of a port that is known to be a pod's.
pub(crate) fn pod_named_by(port: &str) -> Option<(&str, &str)> {
    let mut parts = port.split('_');
    parts.next().zip(parts.next())
}

/// The node of a host's port.
pub(crate) fn host_of(port: &PortRow) -> Option<&str> {
    port.options.get(keys::HOST)?;
    port.options.get(keys::REQUESTED_CHASSIS)
}

/// `shop/web-0`, `node/n1`, or the name of the row.
pub(crate) fn name_of(port: &PortRow) -> String {
    match (pod_of(port), host_of(port)) {
        (Some((namespace, pod)), _) => format!("{namespace}/{pod}"),
        (_, Some(node)) => format!("node/{node}"),
        _ => port.name.to_string(),
    }
}

pub(crate) fn title_of(port: &PortRow) -> String {
    let noun = if pod_of(port).is_some() {
        "pod"
    } else {
        "port"
    };
    format!("{noun} {}", name_of(port))
}

/// All IP addresses of a port, each with its MAC.
pub(crate) fn addresses_of(port: &PortRow) -> impl Iterator<Item = (Mac, IpAddr)> {
    let entries = port
        .dynamic_addresses
        .as_deref()
        .into_iter()
        .chain(port.addresses.iter());
    entries.flat_map(|entry| {
        let mut words = entry.split_whitespace();
        let mac: Option<Mac> = words.next().and_then(|word| word.parse().ok());
        words.filter_map(move |word| mac.zip(word.split('/').next()?.parse().ok()))
    })
}

pub(crate) fn ips_of(port: &PortRow) -> Vec<IpAddr> {
    addresses_of(port).map(|(_, ip)| ip).collect()
}

/// Namespace and name of the Service that has a load balancer.
pub(crate) fn service_of(row: &LoadBalancer) -> Option<(&str, &str)> {
    let id = |key| row.external_ids.get(key);
    id(keys::NAMESPACE).zip(id(keys::SERVICE))
}

/// `shop/db`, or the name of the row.
pub(crate) fn balancer_name(row: &LoadBalancer) -> String {
    service_of(row).map_or_else(
        || row.name.to_string(),
        |(namespace, name)| format!("{namespace}/{name}"),
    )
}

pub(crate) fn balancer_title(row: &LoadBalancer) -> String {
    let noun = service_of(row).map_or("load balancer", |_| "Service");
    format!("{noun} {}", balancer_name(row))
}

/// Reads `ADDRESS` or `ADDRESS:PORT`.
pub(crate) fn socket_of(text: &str) -> Option<(IpAddr, Option<u16>)> {
    match text.parse::<SocketAddr>() {
        Ok(socket) => Some((socket.ip(), Some(socket.port()))),
        Err(_) => Some((text.parse().ok()?, None)),
    }
}

fn endpoints(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// `NetworkPolicy shop/db`, or `ACL NAME`.
pub fn policy_of(acl: &AclRow) -> String {
    let id = |key| acl.external_ids.get(key);
    match (
        id(keys::POLICY).and_then(|it| it.split_once('/')),
        id(keys::NAMESPACE),
    ) {
        (Some((kind, name)), Some(namespace)) => format!("{kind} {namespace}/{name}"),
        (Some((kind, name)), None) => format!("{kind} {name}"),
        _ => format!("ACL {}", acl.name_or_uuid()),
    }
}

const CHANGED: &str = "changed";
