//! The ports that can be an end of a connection: by address, OpenFlow port, identity and workload.
//!
//! An *identity* is the number that packets carry for the pods of a namespace with the same labels.
//! The switches' counts of connections arrive up to a minute late. So a port that has left
//! *lingers*: it is still found for [`LINGER_MS`].
//!
//! Must not: keep a row alive. Recorded connections refer to their peers for much longer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};
use uuid::Uuid;
use weft_compiler::internal::Update;
use weft_compiler::{NodeName, Ofport};
use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::requested_node;
use weft_schema::internal::{HasKey, KeyedSet, RowUpdate, SmallMap, SmallSet, WORKLOAD};
use weft_schema::{keys, service};

use crate::connections::{End, EndKind};
use crate::directory::{Directory, host_of, ips_of, pod_named_by, pod_of};

/// A port, or the address of a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Peer {
    /// Its workload, or all nodes.
    pub(super) group: Arc<End>,
    /// Name of its node, if it is a host.
    host: Option<Arc<str>>,
    /// Name of its port.
    pub(super) port: Arc<str>,
    /// UUID of its port. Nil for the address of a node.
    pub(super) row: Uuid,
    /// The node that its port requests.
    pub(super) node: Option<Arc<str>>,
    addresses: Box<[IpAddr]>,
    pub(super) identity: Option<u64>,
    /// True if its port has a `parent_name`.
    is_nested: bool,
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    present: KeyedSet<Uuid, Arc<Peer>>,
    /// With those that linger.
    by_name: KeyedSet<str, Arc<Peer>>,
    /// One present peer of an address. Most addresses have no other.
    main_holders: KeyedSet<IpAddr, Holder>,
    /// The other peers: by address, by the time at which they have left or [`PRESENT`], and by row.
    by_address: BTreeMap<(IpAddr, u64, Uuid), Arc<Peer>>,
    /// Names of ports, with those that linger.
    by_ofport: FxHashMap<NodeName, SmallMap<Ofport, Arc<str>>>,
    /// The time since which each port has an interface, by its name.
    bound_ms: FxHashMap<Arc<str>, u64>,
    /// The present ports that an earlier replica has found older than the record.
    older: FxHashSet<Uuid>,
    /// The workloads that have ports with an identity, and the number of these ports.
    by_identity: FxHashMap<u64, SmallMap<Arc<End>, usize>>,
    groups: FxHashMap<Arc<End>, Group>,
    /// By tunnel address.
    nodes: FxHashMap<IpAddr, Arc<Peer>>,
    /// The oldest first, each with its time.
    lingering: VecDeque<(u64, Left)>,
}

/// A peer, and the position of one of its addresses.
#[derive(Debug)]
struct Holder(Arc<Peer>, usize);

#[derive(Debug, Default)]
struct Group {
    rows: SmallSet<Uuid>,
    /// The latest [`RESOLVED`] answers that its pods have got, the oldest first.
    resolved: VecDeque<(IpAddr, Arc<str>)>,
}

#[derive(Debug)]
enum Left {
    Peer(Arc<Peer>),
    Interface(NodeName, Ofport),
}

impl Peer {
    /// Returns the name of its pod or node. Empty for other ports.
    pub(super) fn member(&self) -> &str {
        let member = match self.group.kind {
            EndKind::Workload => pod_named_by(&self.port).map(|(_, pod)| pod),
            _ => self.host.as_deref(),
        };
        member.unwrap_or_default()
    }
}

impl HasKey<Uuid> for Peer {
    fn key(&self) -> &Uuid {
        &self.row
    }
}

impl HasKey<str> for Peer {
    fn key(&self) -> &str {
        &self.port
    }
}

impl HasKey<IpAddr> for Holder {
    #[expect(clippy::indexing_slicing, reason = "a peer's addresses never change")]
    fn key(&self) -> &IpAddr {
        &self.0.addresses[self.1]
    }
}

impl Peers {
    pub(super) fn apply_row(&mut self, change: &RowUpdate, now_ms: u64) {
        let RowUpdate::LogicalSwitchPort(uuid, row) = change else {
            return;
        };
        let row = row.as_deref().filter(|it| it.kind.is_empty());
        let new = row.map(|it| self.peer(*uuid, it));
        if self.present.get(uuid).map(AsRef::as_ref) == new.as_ref() {
            return;
        }
        if let Some(old) = self.present.remove(uuid) {
            self.remove(old, now_ms);
        }
        if let Some(new) = new {
            self.insert(Arc::new(new));
        }
    }

    /// Takes a binding or a node. The rows of the same compilation must have been applied.
    pub(super) fn apply_place(&mut self, input: &Update, before: &Directory, now_ms: u64) {
        match input {
            Update::Binding(port, _) if self.by_name.get(port).is_some_and(|it| it.is_nested) => {}
            Update::Binding(port, new) => {
                match new {
                    Some(_) => _ = self.bound_ms.entry(Arc::clone(port)).or_insert(now_ms),
                    None => drop(self.bound_ms.remove(port)),
                }
                let old = before.by_name.binding(port);
                let left = old.map(|it| (now_ms, Left::Interface(it.node.clone(), it.ofport)));
                self.lingering.extend(left);
                if let Some(new) = new {
                    let ports = self.by_ofport.entry(new.node.clone()).or_default();
                    ports.insert(new.ofport, Arc::clone(port));
                }
            }
            Update::Node(name, new) => {
                if let Some(old) = before.node_addresses.get(name.as_str()) {
                    self.nodes.remove(old);
                }
                let peer = Peer {
                    group: Arc::new(End::all(EndKind::Node, "")),
                    host: Some(name.shared()),
                    port: service::host_port(name.as_str()).into(),
                    row: Uuid::nil(),
                    node: None,
                    addresses: Box::default(),
                    identity: None,
                    is_nested: false,
                };
                let address = new.as_ref().map(|it| it.encap_ip);
                self.nodes.extend(address.map(|it| (it, Arc::new(peer))));
            }
            _ => {}
        }
    }

    /// Forgets what has lingered long enough. Returns the rows that are gone for good.
    pub(super) fn expire(&mut self, directory: &Directory, now_ms: u64) -> Vec<Uuid> {
        let is_due = |it: &mut (u64, Left)| now_ms.saturating_sub(it.0) > LINGER_MS;
        let mut gone = Vec::new();
        while let Some((left_ms, left)) = self.lingering.pop_front_if(is_due) {
            match left {
                Left::Peer(peer) => {
                    for address in &peer.addresses {
                        self.by_address.remove(&(*address, left_ms, peer.row));
                    }
                    let named = self.by_name.get(&peer.port);
                    if named.is_some_and(|it| Arc::ptr_eq(it, &peer)) {
                        self.by_name.remove(&peer.port);
                        gone.extend((!self.present.contains_key(&peer.row)).then_some(peer.row));
                    }
                }
                Left::Interface(node, ofport) => {
                    let Some(ports) = self.by_ofport.get_mut(&node) else {
                        continue;
                    };
                    let binding = ports
                        .get(&ofport)
                        .and_then(|it| directory.by_name.binding(it));
                    if binding.is_none_or(|it| (&it.node, it.ofport) != (&node, ofport)) {
                        ports.remove(&ofport);
                    }
                    if ports.is_empty() {
                        self.by_ofport.remove(&node);
                    }
                }
            }
        }
        gone
    }

    fn peer(&self, uuid: Uuid, row: &PortRow) -> Peer {
        let id = |key| row.external_ids.get(key);
        let requested = row.options.shared(keys::REQUESTED_CHASSIS);
        // Except during a live migration, the name of a node is the whole option.
        let share = |node: &str| match requested {
            Some(same) if **same == *node => Arc::clone(same),
            _ => node.into(),
        };
        let (group, host) = match (pod_of(row), host_of(row)) {
            (Some((namespace, pod)), _) => {
                let workload = id(WORKLOAD).and_then(|it| it.split_once('/'));
                let (owner, name) = workload.unwrap_or(("Pod", pod));
                let group = End {
                    name: name.to_owned(),
                    owner: owner.to_owned(),
                    ..End::all(EndKind::Workload, namespace)
                };
                (group, None)
            }
            (_, Some(node)) => (End::all(EndKind::Node, ""), Some(node)),
            _ => {
                let name = row.name.to_string();
                let ports = End::all(EndKind::Port, "");
                (End { name, ..ports }, None)
            }
        };
        let shared = self.groups.get_key_value(&group).map(|it| Arc::clone(it.0));
        let identity = id(keys::IDENTITY).and_then(|it| u64::from_str_radix(it, 16).ok());
        Peer {
            group: shared.unwrap_or_else(|| Arc::new(group)),
            host: host.map(share),
            port: row.name.shared(),
            row: uuid,
            node: requested_node(row).map(share),
            addresses: ips_of(row).into(),
            identity: identity.map(|it| it | IDENTITY_MARK),
            is_nested: row.parent_name.as_ref().is_some_and(|it| !it.is_empty()),
        }
    }

    fn insert(&mut self, peer: Arc<Peer>) {
        for (position, address) in peer.addresses.iter().enumerate() {
            match self.main_holders.get(address) {
                None => drop(
                    self.main_holders
                        .insert(Holder(Arc::clone(&peer), position)),
                ),
                Some(main) if main.0.row == peer.row => {}
                Some(_) => {
                    let key = (*address, PRESENT, peer.row);
                    self.by_address.insert(key, Arc::clone(&peer));
                }
            }
        }
        if let Some(identity) = peer.identity {
            let groups = self.by_identity.entry(identity).or_default();
            *groups.get_or_insert(Arc::clone(&peer.group), 0) += 1;
        }
        let group = self.groups.entry(Arc::clone(&peer.group)).or_default();
        group.rows.insert(peer.row);
        self.by_name.insert(Arc::clone(&peer));
        self.present.insert(peer);
    }

    fn remove(&mut self, peer: Arc<Peer>, now_ms: u64) {
        self.older.remove(&peer.row);
        for address in &peer.addresses {
            if self
                .main_holder(address)
                .is_some_and(|it| it.row == peer.row)
            {
                self.main_holders.remove(address);
            }
            self.by_address.remove(&(*address, PRESENT, peer.row));
            let key = (*address, now_ms, peer.row);
            self.by_address.insert(key, Arc::clone(&peer));
        }
        if let Some(identity) = peer.identity
            && let Some(groups) = self.by_identity.get_mut(&identity)
        {
            match groups.get_mut(&peer.group) {
                Some(ports @ 2..) => *ports -= 1,
                _ => drop(groups.remove(&peer.group)),
            }
            if groups.is_empty() {
                self.by_identity.remove(&identity);
            }
        }
        if let Some(group) = self.groups.get_mut(&peer.group) {
            group.rows.remove(&peer.row);
            if group.rows.is_empty() {
                self.groups.remove(&peer.group);
            }
        }
        self.lingering.push_back((now_ms, Left::Peer(peer)));
    }

    pub(super) fn is_present(&self, peer: &Arc<Peer>) -> bool {
        let present = self.present.get(&peer.row);
        peer.row.is_nil() || present.is_some_and(|it| Arc::ptr_eq(it, peer))
    }

    /// The port that has, or lately had, an interface.
    pub(super) fn at(&self, node: &NodeName, ofport: Ofport) -> Option<&Arc<Peer>> {
        self.by_name.get(self.by_ofport.get(node)?.get(&ofport)?)
    }

    /// The ports with an address in any network. The one that had it at `at_ms` comes first, and
    /// those that had left by then come last.
    pub(super) fn holders(&self, address: IpAddr, at_ms: u64) -> impl Iterator<Item = &Arc<Peer>> {
        let [first, middle] = [0, at_ms].map(|time| (address, time, Uuid::nil()));
        let main = self.main_holder(&address);
        let of_main = (address, PRESENT, main.map_or(Uuid::nil(), |it| it.row));
        let before_main = self.by_address.range(middle..of_main);
        let after_main = (self.by_address).range(of_main..=(address, PRESENT, Uuid::max()));
        let rest = after_main.chain(self.by_address.range(first..middle).rev());
        let before_main = before_main.map(|(_, peer)| peer);
        before_main.chain(main).chain(rest.map(|(_, peer)| peer))
    }

    fn main_holder(&self, address: &IpAddr) -> Option<&Arc<Peer>> {
        Some(&self.main_holders.get(address)?.0)
    }

    pub(super) fn node_with(&self, address: IpAddr) -> Option<&Arc<Peer>> {
        self.nodes.get(&address)
    }

    /// The workload with an identity, or the namespace if several of its workloads share it.
    pub(super) fn identified(&self, identity: u64) -> Option<Arc<End>> {
        let groups = self.by_identity.get(&identity)?;
        let first = groups.first()?;
        Some(match groups.len() {
            1 => Arc::clone(first),
            _ => Arc::new(End::all(first.kind, &first.namespace)),
        })
    }

    /// Any present port of a workload.
    pub(super) fn any_of(&self, group: &End) -> Option<&Arc<Peer>> {
        self.present
            .get(self.groups.get(group)?.rows.iter().next()?)
    }

    /// The workloads and ports that are present.
    pub(super) fn groups(&self) -> impl Iterator<Item = &End> {
        self.groups.keys().map(AsRef::as_ref)
    }

    /// The workloads with a pod that has had its interface since this time, or longer.
    pub(super) fn running_since(&self, time_ms: u64) -> impl Iterator<Item = &End> {
        let ports = self.bound_ms.iter().filter(move |it| *it.1 <= time_ms);
        let groups = ports.filter_map(|(port, _)| Some(&*self.by_name.get(port)?.group));
        let older = self
            .older
            .iter()
            .filter_map(|it| Some(&*self.present.get(it)?.group));
        groups
            .chain(older)
            .filter(|it| it.kind == EndKind::Workload)
    }

    /// Notes that the pod at a port had no connection until this time.
    pub(super) fn started_after(&mut self, (node, ofport): (&NodeName, Ofport), time_ms: u64) {
        let port = self.by_ofport.get(node).and_then(|it| it.get(&ofport));
        if let Some(bound_ms) = port.and_then(|it| self.bound_ms.get_mut(it)) {
            *bound_ms = time_ms.saturating_add(1).max(*bound_ms);
        }
    }

    /// Lets all present pods count as started at this time.
    pub(super) fn restart_all(&mut self, time_ms: u64) {
        self.bound_ms.values_mut().for_each(|it| *it = time_ms);
        self.older.clear();
    }

    /// Lets the present pods of these workloads count as running since any time.
    pub(super) fn mark_older(&mut self, workloads: &BTreeSet<String>) {
        let groups = self
            .groups
            .iter()
            .filter(|it| workloads.contains(&it.0.to_string()));
        self.older.extend(groups.flat_map(|it| it.1.rows.iter()));
    }

    /// The workload of the port with this name.
    pub(super) fn group_of(&self, port: &str) -> Option<&Arc<End>> {
        Some(&self.by_name.get(port)?.group)
    }

    pub(super) fn resolved(&mut self, port: (&NodeName, Ofport), name: &str, addresses: &[IpAddr]) {
        let group = self.at(port.0, port.1).map(|it| Arc::clone(&it.group));
        let Some(group) = group.and_then(|it| self.groups.get_mut(&it)) else {
            return;
        };
        let name = Arc::<str>::from(name);
        let is_repeated = |it: &(IpAddr, Arc<str>)| it.1 == name && addresses.contains(&it.0);
        group.resolved.retain(|it| !is_repeated(it));
        for address in addresses {
            if group.resolved.len() >= RESOLVED {
                group.resolved.pop_front();
            }
            group.resolved.push_back((*address, Arc::clone(&name)));
        }
    }

    /// The names that the pods of a workload have resolved to an address, the oldest first.
    pub(super) fn domains(&self, group: &End, address: IpAddr) -> impl Iterator<Item = &Arc<str>> {
        let all = self.groups.get(group).into_iter();
        all.flat_map(|it| &it.resolved)
            .filter(move |it| it.0 == address)
            .map(|it| &it.1)
    }
}

const PRESENT: u64 = u64::MAX;
const LINGER_MS: u64 = 180_000;
/// Pairs of an address and a name that are kept for a workload.
const RESOLVED: usize = 512;
/// The bit that every identity has in packets.
const IDENTITY_MARK: u64 = 1 << 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holders_of_an_address_have_one_order_whichever_came_first() {
        let set = |peers: &mut Peers, number: u128, is_present: bool, now_ms| {
            let uuid = Uuid::from_u128(number);
            let row = PortRow {
                uuid,
                name: format!("p{number}").into(),
                addresses: ["0a:00:00:00:00:01 10.0.0.1"].into_iter().collect(),
                ..PortRow::default()
            };
            let row = is_present.then(|| Arc::new(row));
            peers.apply_row(&RowUpdate::LogicalSwitchPort(uuid, row), now_ms);
        };
        let holders = |peers: &Peers, at_ms| {
            let holders = peers.holders([10, 0, 0, 1].into(), at_ms);
            Vec::from_iter(holders.map(|it| it.row.as_u128()))
        };
        for order in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
            let mut peers = Peers::default();
            for number in order {
                set(&mut peers, number, true, 0);
            }
            assert_eq!(holders(&peers, 0), [1, 2, 3]);
            set(&mut peers, 2, false, 10);
            set(&mut peers, 4, true, 10);
            assert_eq!(holders(&peers, 5), [2, 1, 3, 4]);
            assert_eq!(holders(&peers, 15), [1, 3, 4, 2]);
        }
    }
}
