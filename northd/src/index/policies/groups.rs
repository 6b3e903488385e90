//! Maintains the `Port_Group` rows that policies use.
//!
//! A *group* has the logical switch ports of the pods that one label selector matches, on one
//! router. ACLs use it in two ways: `@NAME` for the ports that they apply to, and `$NAME_ip4` or
//! `$NAME_ip6` for the addresses of peers. A group can be narrowed further, as for a named port;
//! see [`GroupKey`].
//!
//! Policies that need the same group share it, and it is deleted with its last user.
//! [`Groups::fill`] computes the members of a new group once. After that, [`Groups::update`] adds
//! or removes one pod at a time. The pods of weft's HTTP proxy are in no group, so that no policy
//! applies to them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::http::Direction;
use weft_schema::internal::{GroupRow, SmallSet};
use weft_schema::{RowId, keys};

use super::isolation::Isolation;
use super::spec::Peer;
use crate::index::cluster::Cluster;
use crate::index::objects::id::{InterfaceId, PodId, PortId, TENANT_INTERFACE};
use crate::index::objects::interner::Interner;
use crate::index::objects::object::Pod;
use crate::index::objects::protocol::Protocol;
use crate::index::row::{Row, owned_texts};
use crate::index::settings::joined;
use crate::index::topology::migration;
use crate::index::workloads::labels::{Labels, SelectorId};

/// The conditions that define the members of a group. The row's UUID and name are derived from
/// them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    pub(super) selector: SelectorId,
    pub(super) router: Arc<str>,
    /// If set, the group has only the pods that define this named port with exactly these numbers.
    pub(super) port: Option<Arc<NamedPort>>,
    /// If set, the group has only pods with an address in these networks. Only set together with
    /// `port`, for an egress rule that combines a named port with `ipBlock`.
    pub(super) within: Option<Arc<Blocks>>,
    /// If set, the group has only pods that no policy isolates in this direction.
    pub(super) unisolated: Option<Direction>,
}

impl GroupKey {
    /// Returns `port` and `within` as text, or `None` if the group is not narrowed.
    fn conditions(&self) -> Option<String> {
        let port = self.port.as_ref()?;
        Some(match &self.within {
            Some(blocks) => format!("{port} in {blocks}"),
            None => port.to_string(),
        })
    }

    /// Returns `selector` and `unisolated` as text.
    fn selection<'a>(&self, labels: &'a Labels) -> Cow<'a, str> {
        let selector = labels.text(self.selector);
        match self.unisolated {
            Some(Direction::Ingress) => format!("{selector}, unless isolated in ingress").into(),
            Some(Direction::Egress) => format!("{selector}, unless isolated in egress").into(),
            None => selector.into(),
        }
    }

    fn excludes(&self, pod: &PodId, isolation: &Isolation, labels: &Labels) -> bool {
        (self.unisolated).is_some_and(|it| isolation.isolates(pod, it, labels))
    }
}

/// A non-empty set of networks of one address family, each with the subnets that it excludes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Blocks(BTreeSet<(IpNet, Vec<IpNet>)>);

impl Blocks {
    /// Collects the networks of one family among a rule's peers. Returns `None` if there are none.
    pub(super) fn of(peers: &[Peer], is_ipv4: bool) -> Option<Self> {
        let blocks = peers.iter().filter_map(|peer| match peer {
            Peer::Block(cidr, except) if cidr.addr().is_ipv4() == is_ipv4 => {
                Some((*cidr, except.clone()))
            }
            _ => None,
        });
        Some(Self(blocks.collect())).filter(|it| !it.0.is_empty())
    }

    fn contain(&self, address: &IpAddr) -> bool {
        self.0.iter().any(|(cidr, except)| {
            cidr.contains(address) && !except.iter().any(|it| it.contains(address))
        })
    }
}

/// Prints `!` before each exception: `10.0.0.0/8!10.1.0.0/16,192.0.2.0/24`. UUIDs of groups are
/// derived from this text.
impl fmt::Display for Blocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (cidr, except)) in self.0.iter().enumerate() {
            let separator = if number == 0 { "" } else { "," };
            write!(f, "{separator}{cidr}")?;
            except.iter().try_for_each(|it| write!(f, "!{it}"))?;
        }
        Ok(())
    }
}

/// A named container port of one pod, such as `http`. It can have several numbers, because several
/// containers of the pod may use the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NamedPort {
    pub(super) name: Arc<str>,
    pub(super) protocol: Protocol,
    /// The port numbers. Never empty.
    pub(super) numbers: BTreeSet<u16>,
}

impl NamedPort {
    /// Returns the named ports of a pod, one for each pair of name and protocol.
    pub(super) fn of(pod: &Pod) -> Vec<Self> {
        let mut named: BTreeMap<_, BTreeSet<u16>> = BTreeMap::new();
        for port in &pod.ports {
            if let Some(name) = port.name.as_deref() {
                let numbers = named.entry((name, port.protocol.shared())).or_default();
                numbers.insert(port.number);
            }
        }
        let named = named.into_iter().map(|((name, protocol), numbers)| Self {
            name: name.into(),
            protocol,
            numbers,
        });
        named.collect()
    }
}

/// Prints `http=tcp/8080`, or `http=tcp/8080,8081`. UUIDs of groups and ACLs are derived from this
/// text.
impl fmt::Display for NamedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = joined(&self.numbers, ",");
        write!(f, "{}={}/{numbers}", self.name, self.protocol.name())
    }
}

/// All groups that policies use, and their changes since the last [`Groups::take_rows`].
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// In boxes, because ascending keys leave a tree half empty.
    entries: BTreeMap<GroupKey, Box<Group>>,
    /// The named ports of each pod that has any.
    ports: HashMap<PodId, Arc<[NamedPort]>>,
    lists: Interner<[NamedPort]>,
    /// Pods that belong to no group.
    exempt: BTreeSet<PodId>,
    pub(super) isolation: Isolation,
    /// The groups whose members depend on `isolation`.
    unisolated: BTreeSet<GroupKey>,
    /// New groups, for which [`Groups::fill`] has not computed the members yet.
    unfilled: BTreeSet<GroupKey>,
    changed: BTreeSet<GroupKey>,
    /// UUIDs of the rows to delete, because their groups have lost the last user.
    gone: BTreeSet<Uuid>,
}

#[derive(Debug, Default)]
struct Group {
    /// Number of policies that use the group.
    users: usize,
    uuid: Option<Uuid>,
    members: SmallSet<Uuid>,
    /// The ACLs that apply to the members, from all policies.
    acls: SmallSet<Uuid>,
}

impl Groups {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn has_unisolated(&self) -> bool {
        !self.unisolated.is_empty()
    }

    /// Replaces the named ports of a pod. Returns whether they have changed.
    pub(super) fn set_ports(&mut self, pod: &PodId, ports: &[NamedPort]) -> bool {
        let before = match ports.is_empty() {
            true => self.ports.remove(pod),
            false => self.ports.insert(pod.clone(), self.lists.share(ports)),
        };
        before.as_deref().unwrap_or_default() != ports
    }

    /// Sets whether a pod stays out of all groups. Returns whether that has changed.
    pub(super) fn set_exempt(&mut self, pod: &PodId, is_exempt: bool) -> bool {
        match is_exempt {
            true => self.exempt.insert(pod.clone()),
            false => self.exempt.remove(pod),
        }
    }

    /// Returns the named ports of a pod. They are empty for an unknown pod.
    pub(super) fn ports_of(&self, pod: &PodId) -> &[NamedPort] {
        self.ports.get(pod).map_or(&[], Arc::as_ref)
    }

    /// Changes the groups that one policy uses from `before` to `now`. Both map each group to the
    /// policy's ACLs that apply to it. Creates missing groups, and deletes those that no policy
    /// uses any more.
    pub(super) fn replace(
        &mut self,
        before: &BTreeMap<GroupKey, Vec<Uuid>>,
        now: &BTreeMap<GroupKey, Vec<Uuid>>,
    ) {
        for (key, acls) in now {
            let group = self.entries.entry(key.clone()).or_insert_with(|| {
                self.unfilled.insert(key.clone());
                self.unisolated.extend(key.unisolated.map(|_| key.clone()));
                Box::default()
            });
            if !before.contains_key(key) {
                group.users = group.users.saturating_add(1);
            }
            let known = before.get(key).map_or(&[][..], Vec::as_slice);
            if known != acls {
                known.iter().for_each(|acl| _ = group.acls.remove(acl));
                group.acls.extend(acls.iter().copied());
                self.changed.insert(key.clone());
            }
        }
        for (key, acls) in before.iter().filter(|(key, _)| !now.contains_key(key)) {
            let Some(group) = self.entries.get_mut(key) else {
                continue;
            };
            group.users = group.users.saturating_sub(1);
            acls.iter().for_each(|acl| _ = group.acls.remove(acl));
            self.changed.insert(key.clone());
            if group.users == 0 {
                self.gone.extend(group.uuid);
                self.entries.remove(key);
                self.unfilled.remove(key);
                self.unisolated.remove(key);
                self.changed.remove(key);
            }
        }
    }

    /// Checks again whether `pod` belongs to each group of `selector`, and adds or removes its
    /// ports.
    pub(super) fn update(&mut self, selector: SelectorId, pod: &PodId, cluster: &Cluster<'_>) {
        let first = GroupKey {
            selector,
            router: Arc::default(),
            port: None,
            within: None,
            unisolated: None,
        };
        let is_selected =
            cluster.labels.selectors_of(pod).contains(&selector) && !self.exempt.contains(pod);
        let groups = self.entries.range_mut(first..);
        for (key, group) in groups.take_while(|(key, _)| key.selector == selector) {
            if self.unfilled.contains(key) {
                continue;
            }
            let is_in = is_selected
                && has_port(&self.ports, pod, key)
                && !key.excludes(pod, &self.isolation, cluster.labels);
            let ports = is_in.then(|| ports_in(pod, key, cluster));
            let ports = ports.unwrap_or_default();
            let mut is_changed = false;
            for candidate in candidates(pod, cluster) {
                is_changed |= match ports.contains(&Some(candidate)) {
                    true => group.members.insert(candidate),
                    false => group.members.remove(&candidate),
                };
            }
            if is_changed {
                self.changed.insert(key.clone());
            }
        }
    }

    /// Computes all members of the groups that were created since the last call.
    pub(super) fn fill(&mut self, cluster: &Cluster<'_>) {
        for key in std::mem::take(&mut self.unfilled) {
            let pods = cluster.labels.members(key.selector).into_iter();
            let pods = pods.filter(|pod| !self.exempt.contains(pod));
            let pods = pods.filter(|pod| !key.excludes(pod, &self.isolation, cluster.labels));
            let ports = pods.filter(|pod| has_port(&self.ports, pod, &key));
            let ports = ports.flat_map(|pod| ports_in(&pod, &key, cluster));
            let members = ports.flatten().collect();
            if let Some(group) = self.entries.get_mut(&key) {
                group.members = members;
                self.changed.insert(key);
            }
        }
    }

    /// Returns the rows that have changed since the last call, with `None` for a deleted row.
    pub(super) fn take_rows(&mut self, labels: &Labels) -> Vec<(Uuid, Option<Row>)> {
        let gone = std::mem::take(&mut self.gone).into_iter();
        let mut rows: Vec<(Uuid, Option<Row>)> = gone.map(|uuid| (uuid, None)).collect();
        for key in std::mem::take(&mut self.changed) {
            let Some(group) = self.entries.get_mut(&key) else {
                continue;
            };
            let uuid = id_of(&key, labels);
            group.uuid = Some(uuid);
            let mut external_ids = owned_texts([
                (keys::SELECTOR, key.selection(labels).into()),
                (keys::ROUTER, Arc::clone(&key.router)),
            ]);
            if let Some(conditions) = key.conditions() {
                external_ids.insert(keys::PORT, conditions);
            }
            let row = GroupRow {
                uuid,
                name: name(uuid).into(),
                ports: group.members.iter().copied().collect(),
                acls: group.acls.iter().copied().collect(),
                external_ids,
            };
            rows.push((uuid, Some(row.into())));
        }
        rows
    }
}

/// Returns whether a pod has the named port that `key` requires. True if it requires none.
fn has_port(ports: &HashMap<PodId, Arc<[NamedPort]>>, pod: &PodId, key: &GroupKey) -> bool {
    let known = ports.get(pod).map_or(&[][..], Arc::as_ref);
    key.port.as_ref().is_none_or(|port| known.contains(port))
}

/// Returns the name of a group's row, by which ACLs refer to it.
pub(super) fn name_of(key: &GroupKey, labels: &Labels) -> String {
    name(id_of(key, labels))
}

fn name(uuid: Uuid) -> String {
    ["s_", uuid.simple().encode_lower(&mut Uuid::encode_buffer())].concat()
}

/// Returns the UUID of a group's row. It is derived from the selector's text and not from its ID,
/// which depends on the order of events. So all replicas compute the same UUID.
fn id_of(key: &GroupKey, labels: &Labels) -> Uuid {
    let selector = key.selection(labels);
    let port = key.conditions();
    let port = port.map_or_else(String::new, |port| format!(" {port}"));
    RowId::<GroupRow>::derived(&[&key.router, " ", &selector, &port].concat()).uuid()
}

/// Returns the ports that represent `pod` in a group. The first is its port on the group's router.
/// The second exists only during a migration from another network plugin: a placeholder port with
/// the pod's address on the old network. Each is `None` if the pod has no such port, or no address
/// in `key.within`.
fn ports_in(pod: &PodId, key: &GroupKey, cluster: &Cluster<'_>) -> [Option<Uuid>; 2] {
    let accepts = |addresses: &dyn Fn() -> Vec<IpAddr>| {
        let blocks = key.within.as_ref();
        blocks.is_none_or(|blocks| addresses().iter().any(|it| blocks.contain(it)))
    };
    let ports = [cluster.pods.serving_port(pod), PortId::first(pod)];
    let own = ports.iter().find_map(|port| {
        let is_there = cluster.networks.spec(&port.network)?.router == key.router;
        let row = cluster.addresses.row_of(port);
        row.filter(|_| is_there && accepts(&|| cluster.addresses.addresses_of(port)))
    });
    let old = cluster.migration.place_of(pod);
    let old =
        old.filter(|(_, at)| key.router == cluster.settings.router && accepts(&|| at.clone()));
    [own, old.map(|_| migration::port_id(pod))]
}

/// Returns the UUIDs of all ports that could represent `pod` in a group, whether they exist or not.
/// They are derived from the pod's name, so the ports of a deleted pod can still be removed.
fn candidates(pod: &PodId, cluster: &Cluster<'_>) -> impl Iterator<Item = Uuid> {
    let of_tenant = InterfaceId::secondary(pod.clone(), &TENANT_INTERFACE.into());
    let own = [InterfaceId::first(pod.clone()), of_tenant].map(|it| it.port_uuid());
    let old = cluster.migration.is_active();
    own.into_iter().chain(old.then(|| migration::port_id(pod)))
}
