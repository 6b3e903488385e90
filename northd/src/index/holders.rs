//! Chooses the nodes that may hold an address, and writes them as an `HA_Chassis_Group`.
//!
//! The *holder* of an address is the node that replies to ARP and neighbour discovery for it. The
//! switches choose it themselves: it is the *candidate* with the highest priority that is alive.
//! A caller names the nodes that are *eligible* for an address, and this file chooses up to three
//! of them as candidates. An address that BGP announces has a second group with up to eight
//! candidates, which all take its packets.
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
use weft_schema::internal::holder::{ROUTED_ADDRESSES, WATCH_INTERVAL};
use weft_schema::nb::{HaChassis, HaChassisGroup};
use weft_schema::{RowId, keys};

use super::id::Way;
use super::row::Row;
use super::rows::owned;

/// An address, and the way in which a group of candidates announces it.
pub(crate) type Announced = (IpAddr, Way);

/// The candidates of all addresses.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// The setting `watchInterval`, in milliseconds.
    watch_interval: u16,
    /// The candidates of each address with their scores, the best first.
    candidates: BTreeMap<Announced, Vec<(u64, Arc<str>)>>,
    /// Nodes that are not ready. This is no part of [`Node`](super::hosts::Node), because every
    /// change of a node there is work for policies and Services.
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
    pub(crate) fn depends_on(&self, address: Announced, node: &str, is_eligible: bool) -> bool {
        let candidates = self.candidates.get(&address).map_or(&[][..], Vec::as_slice);
        let weakest = candidates.get(candidates_max(address).saturating_sub(1));
        candidates.iter().any(|(_, name)| **name == *node)
            || is_eligible && weakest.is_none_or(|it| self.score(address, node) >= it.0)
    }

    /// Chooses the candidates of an address among the eligible nodes. Without any, its group is
    /// empty. `ids` are further `external_ids` of the group, which name the address's object.
    pub(crate) fn set<'a>(
        &mut self,
        address: Announced,
        eligible: impl IntoIterator<Item = &'a Arc<str>>,
        ids: &[(&str, &str)],
    ) {
        self.remove(address);
        let mut best: Vec<(u64, Arc<str>)> = Vec::new();
        for node in eligible {
            let score = self.score(address, node);
            let place = best.partition_point(|it| (it.0, &it.1) > (score, node));
            if place < candidates_max(address) {
                best.insert(place, (score, Arc::clone(node)));
                best.truncate(candidates_max(address));
            }
        }
        self.add_rows(address, &best, ids);
        self.candidates.insert(address, best);
    }

    /// Removes the group of an address, if it has one.
    pub(crate) fn remove(&mut self, address: Announced) {
        let Some(candidates) = self.candidates.remove(&address) else {
            return;
        };
        self.rows.insert(group_id(address), None);
        for (_, node) in candidates {
            self.rows.insert(chassis_id(address, &node), None);
        }
    }

    /// Returns the rows that may have changed since the last call; `None` for those that are gone.
    pub(crate) fn take_rows(&mut self) -> BTreeMap<Uuid, Option<Row>> {
        std::mem::take(&mut self.rows)
    }

    fn add_rows(
        &mut self,
        address: Announced,
        candidates: &[(u64, Arc<str>)],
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
                uuid: chassis_id(address, node),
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
            uuid: group_id(address),
            name: group_name(address),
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

fn group_name((address, way): Announced) -> String {
    match way {
        Way::Layer2 => format!("_address:{address}"),
        Way::Bgp => format!("_route:{address}"),
    }
}

fn group_id(address: Announced) -> Uuid {
    RowId::<HaChassisGroup>::derived(&group_name(address)).uuid()
}

fn chassis_id(address: Announced, node: &str) -> Uuid {
    RowId::<HaChassis>::derived(&format!("{} {node}", group_name(address))).uuid()
}

/// Returns how many candidates an address may have. Each costs the others a watch.
const fn candidates_max((_, way): Announced) -> usize {
    match way {
        Way::Layer2 => 3,
        Way::Bgp => 8,
    }
}

/// Lowest priority that follows from a score. It leaves room for all further candidates.
const LOWEST_OWN: i64 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the priority of each candidate among the nodes with these numbers.
    fn priorities(last: u8, nodes: impl Iterator<Item = u32>) -> BTreeMap<String, i64> {
        let nodes: Vec<Arc<str>> = nodes.map(|it| format!("n{it}").into()).collect();
        let mut holders = Holders::new(200);
        holders.set(([192, 0, 2, last].into(), Way::Layer2), &nodes, &[]);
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
