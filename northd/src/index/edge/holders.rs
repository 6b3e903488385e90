//! Chooses the nodes that may hold an address, and writes them as an `HA_Chassis_Group`.
//!
//! The *holder* of an address is the node that replies to ARP and neighbour discovery for it. The
//! switches choose it themselves: it is the *candidate* with the highest priority that is alive.
//! A caller names the nodes that are *eligible* for an address, and this file chooses up to three
//! of them as candidates. The next ones are *spares*: the compiler takes one in place of a
//! candidate that lacks the network of the address.
//!
//! An address that BGP announces has up to eight candidates, which all take its packets. A router
//! that accepts only some nodes is an *audience*, and gets a further group among those. Only the
//! candidates of one group *watch* each other, which means that they check each other's liveness.
//!
//! Each pair of an address and a node has a *score*, and the highest scores win (rendezvous
//! hashing). The score is a hash of both, and ready nodes come before all others. So addresses
//! spread over the nodes, and all replicas agree. A priority follows from its own score, so a
//! candidate that comes or goes changes the row of no other, unless two priorities would be equal.
//!
//! Must not: know what an address is used for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use uuid::Uuid;
use weft_schema::internal::holder::{ROUTED_ADDRESSES, SPARES, WATCH_INTERVAL};
use weft_schema::nb::{HaChassis, HaChassisGroup};
use weft_schema::{RowId, keys};

use crate::diagnostic::ObjectRef;
use crate::index::objects::id::Way;
use crate::index::row::{Row, owned};

/// An address, and the way in which a group of candidates announces it.
pub(crate) type Announced = (IpAddr, Way);

/// A BGPAdvertisement and one of its sessions, if they accept only some nodes as next hops.
pub(crate) type Audience<'a> = (&'a ObjectRef, &'a str);

/// A node with its score.
type Scored = (u64, Arc<str>);

/// The nodes that were chosen for an address.
#[derive(Debug, Default)]
struct Chosen {
    /// Candidates and spares among all eligible nodes, the best first.
    best: Vec<Scored>,
    /// The name and the candidates of each group.
    groups: Vec<(String, Vec<Scored>)>,
    /// The lowest score in each audience that has all the candidates that it may have.
    thresholds: BTreeMap<String, u64>,
}

/// The candidates of all addresses.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// The setting `watchInterval`, in milliseconds.
    watch_interval: u16,
    chosen: BTreeMap<Announced, Chosen>,
    /// Nodes that are not ready. This is no part of [`Node`](crate::index::topology::hosts::Node),
    /// because every change of a node there is work for policies and Services.
    unready: BTreeSet<Arc<str>>,
    /// Nodes that have entered or left `unready` since [`Holders::take_changed_nodes`].
    changed_nodes: BTreeSet<Arc<str>>,
    /// Rows that may have changed since [`Holders::take_rows`]; `None` for those that are gone.
    rows: BTreeMap<Uuid, Option<Row>>,
}

impl Holders {
    pub(crate) fn new(watch_interval: u16) -> Self {
        Self {
            watch_interval,
            ..Self::default()
        }
    }

    /// Records whether a node is ready. A node without conditions, as in files, is.
    pub(crate) fn observe_node(&mut self, node: &core::Node) {
        let status = node.status.iter();
        let mut conditions = status.flat_map(|it| it.conditions.iter().flatten());
        let is_unready = conditions.any(|it| match &*it.type_ {
            "Ready" => it.status != "True",
            "NetworkUnavailable" => it.status == "True",
            _ => false,
        });
        let name = node.metadata.name.as_deref().unwrap_or_default();
        let is_changed = match is_unready {
            true => self.unready.insert(name.into()),
            false => self.unready.remove(name),
        };
        if is_changed {
            self.changed_nodes.insert(name.into());
        }
    }

    pub(crate) fn forget_node(&mut self, name: &str) {
        self.unready.remove(name);
    }

    /// Returns the nodes that have become ready or unready since the last call. Their scores have
    /// changed.
    pub(crate) fn take_changed_nodes(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.changed_nodes)
    }

    /// Returns whether the candidates of an address have to be chosen again after a node has
    /// changed: it is one of them, or it is eligible now and would become one.
    pub(crate) fn depends_on(
        &self,
        address: Announced,
        (node, is_eligible): (&str, bool),
        audiences: &[Audience<'_>],
    ) -> bool {
        let Some(chosen) = self.chosen.get(&address) else {
            return is_eligible;
        };
        let weakest = chosen.best.get(chosen_max(address).saturating_sub(1));
        let thresholds = audiences
            .iter()
            .map(|it| chosen.thresholds.get(&name_of(*it)).copied());
        let mut thresholds = thresholds.chain([weakest.map(|it| it.0)]);
        let members = chosen.groups.iter().flat_map(|it| &it.1);
        members.chain(&chosen.best).any(|it| *it.1 == *node)
            || is_eligible && thresholds.any(|it| it <= Some(self.score(address, node)))
    }

    /// Chooses the candidates of an address among the eligible nodes. Without any, its group is
    /// empty. `audiences` returns those that accept a node. `ids` are further `external_ids` of
    /// the group, which name the address's object.
    pub(crate) fn set<'a, 'b>(
        &mut self,
        address: Announced,
        eligible: impl IntoIterator<Item = &'a Arc<str>>,
        audiences: impl Fn(&str) -> Vec<Audience<'b>>,
        ids: &[(&str, &str)],
    ) {
        self.remove(address);
        let (mut best, mut of_audiences) = (Vec::new(), BTreeMap::new());
        for node in eligible {
            let score = self.score(address, node);
            let offer = |best: &mut Vec<Scored>| {
                let found = best.binary_search_by(|it| (score, node).cmp(&(it.0, &it.1)));
                if let Some(place) = found.err().filter(|it| *it < chosen_max(address)) {
                    best.insert(place, (score, Arc::clone(node)));
                    best.truncate(chosen_max(address));
                }
            };
            offer(&mut best);
            for audience in audiences(node) {
                offer(of_audiences.entry(audience).or_default());
            }
        }
        let chosen = Chosen::of(address, best, of_audiences);
        let spares = chosen.best.iter().skip(HELD_MAX).map(|it| &*it.1);
        let spares = Vec::from_iter(spares.filter(|_| address.1 == Way::Layer2)).join(" ");
        let mut ids = ids.to_vec();
        ids.extend((!spares.is_empty()).then_some((SPARES, &*spares)));
        for (name, members) in &chosen.groups {
            self.add_rows((address, name.clone()), members, &ids);
        }
        self.chosen.insert(address, chosen);
    }

    /// Removes the groups of an address, if it has any.
    pub(crate) fn remove(&mut self, address: Announced) {
        for (name, members) in self.chosen.remove(&address).unwrap_or_default().groups {
            self.rows.insert(group_id(&name), None);
            for (_, node) in members {
                self.rows.insert(chassis_id(&name, &node), None);
            }
        }
    }

    /// Returns the rows that may have changed since the last call; `None` for those that are gone.
    pub(crate) fn take_rows(&mut self) -> BTreeMap<Uuid, Option<Row>> {
        std::mem::take(&mut self.rows)
    }

    fn add_rows(
        &mut self,
        (address, name): (Announced, String),
        candidates: &[Scored],
        ids: &[(&str, &str)],
    ) {
        let mut members = Vec::new();
        let mut priority = i64::MAX;
        for (score, node) in candidates {
            // The column has 15 bits. The lowest values are left for candidates with equal bits.
            let own = i64::try_from(score >> 49)
                .unwrap_or_default()
                .max(LOWEST_OWN);
            priority = own.min(priority.saturating_sub(1));
            let row = HaChassis {
                uuid: chassis_id(&name, node),
                chassis_name: node.to_string(),
                priority,
                external_ids: owned([]),
            };
            members.push(row.uuid);
            self.rows.insert(row.uuid, Some(row.into()));
        }
        members.sort_unstable();
        let (text, interval) = (address.0.to_string(), self.watch_interval.to_string());
        let key = match address.1 {
            Way::Layer2 => keys::ADDRESSES,
            Way::Bgp => ROUTED_ADDRESSES,
        };
        let own = [(key, &*text), (WATCH_INTERVAL, &*interval)];
        let row = HaChassisGroup {
            uuid: group_id(&name),
            name,
            ha_chassis: members,
            external_ids: owned(ids.iter().copied().chain(own)),
        };
        self.rows.insert(row.uuid, Some(row.into()));
    }

    /// The highest bit is set for a ready node, and the others are the hash.
    fn score(&self, (address, _): Announced, node: &str) -> u64 {
        (u64::from(!self.unready.contains(node)) << 63) | (hash(address, node) >> 1)
    }
}

impl Chosen {
    fn of(
        (address, way): Announced,
        best: Vec<Scored>,
        audiences: BTreeMap<Audience<'_>, Vec<Scored>>,
    ) -> Self {
        let (name, count) = match way {
            Way::Layer2 => (format!("_address:{address}"), HELD_MAX),
            Way::Bgp => (format!("_route:{address}"), ROUTED_MAX),
        };
        let mut groups = vec![(
            name.clone(),
            Vec::from_iter(best.iter().take(count).cloned()),
        )];
        let each = if audiences.len() > FEW_AUDIENCES {
            HELD_MAX
        } else {
            ROUTED_MAX
        };
        let mut thresholds = BTreeMap::new();
        for (audience, mut members) in audiences {
            members.truncate(each);
            let weakest = members.last().filter(|_| members.len() == each);
            thresholds.extend(weakest.map(|it| (name_of(audience), it.0)));
            if groups
                .iter()
                .any(|(_, other)| members.iter().all(|it| other.contains(it)))
            {
                continue;
            }
            // A single node needs another that watches it.
            if members.len() == 1 {
                members.splice(..0, best.first().cloned());
            }
            groups.push((format!("{name}@{}", name_of(audience)), members));
        }
        Self {
            best,
            groups,
            thresholds,
        }
    }
}

/// FNV-1a with the finalizer of SplitMix64. A start hashes every address with every node, for which
/// the SHA-1 of UUIDs is too slow. If this function changed, all addresses would move in an
/// upgrade.
fn hash(address: IpAddr, node: &str) -> u64 {
    let octets = match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    };
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in octets.into_iter().chain(node.bytes()) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

fn name_of((rule, session): Audience<'_>) -> String {
    format!("{}/{}:{session}", rule.namespace, rule.name)
}

fn group_id(name: &str) -> Uuid {
    RowId::<HaChassisGroup>::derived(name).uuid()
}

fn chassis_id(group: &str, node: &str) -> Uuid {
    RowId::<HaChassis>::derived(&format!("{group} {node}")).uuid()
}

/// Returns how many candidates and spares an address has among all nodes.
const fn chosen_max((_, way): Announced) -> usize {
    match way {
        Way::Layer2 => 32,
        Way::Bgp => ROUTED_MAX,
    }
}

/// Most candidates of an address that one node holds. Each costs the others a watch.
const HELD_MAX: usize = 3;
/// Most next hops that a router gets for an address.
pub(crate) const ROUTED_MAX: usize = 8;
/// Most audiences of an address that each get that many. More get three each, to limit the rows.
const FEW_AUDIENCES: usize = 16;
/// Lowest priority that follows from a score. It leaves room for all further candidates.
const LOWEST_OWN: i64 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the priority of each candidate among the nodes with these numbers.
    fn priorities(last: u8, nodes: impl Iterator<Item = u32>) -> BTreeMap<String, i64> {
        let nodes: Vec<Arc<str>> = nodes.map(|it| format!("n{it}").into()).collect();
        let mut holders = Holders::new(200);
        holders.set(
            ([192, 0, 2, last].into(), Way::Layer2),
            &nodes,
            |_| Vec::new(),
            &[],
        );
        let rows = holders.take_rows().into_values().flatten();
        let candidates = rows.filter_map(|row| match row {
            Row::HaChassis(it) => Some((it.chassis_name.clone(), it.priority)),
            _ => None,
        });
        candidates.collect()
    }

    #[test]
    fn addresses_spread_over_the_nodes() {
        let mut held: BTreeMap<String, u32> = BTreeMap::new();
        for last in 0..250 {
            let holder = priorities(last, 0..5).into_iter().max_by_key(|it| it.1);
            *held.entry(holder.unwrap().0).or_default() += 1;
        }
        let is_even = held.values().all(|count| (30..=70).contains(count));
        assert!(held.len() == 5 && is_even, "{held:?}");
    }

    #[test]
    fn another_node_replaces_at_most_one_candidate_and_changes_no_priority() {
        for last in 0..50 {
            let (before, mut after) = (priorities(last, 0..5), priorities(last, (0..6).rev()));
            assert_eq!((before.len(), after.len()), (3, 3));
            after.remove("n5");
            assert!(after.iter().all(|it| before.get(it.0) == Some(it.1)));
        }
    }

    #[test]
    fn priorities_differ_even_among_very_many_nodes() {
        for last in 0..5 {
            let found = BTreeSet::from_iter(priorities(last, 0..20_000).into_values());
            assert!(found.len() == 3 && found.last() <= Some(&32_767));
        }
    }
}
