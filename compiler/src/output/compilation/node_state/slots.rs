//! The flows of a node that are in no shared layer, by key (table, priority and match).
//!
//! Several units of compilation may *contribute* a flow with the same key, but a switch holds only
//! one. A *slot* keeps all contributions with one key, and computes the *effective* flows that the
//! switch gets. That is the first ordinary flow. If all have only `conjunction` actions, `parts.rs`
//! combines them.
//!
//! Must not: store more than a pointer for a slot with one flow. There is one for nearly every flow
//! of every node, and its flow contains the key and identifies the unit.

use std::hash::BuildHasher as _;
use std::slice;
use std::sync::{Arc, OnceLock};

use hashbrown::HashTable;
use openflow_rs::EncodedKey;
use rustc_hash::FxBuildHasher;
use weft_schema::internal::DenseTable;

use super::parts;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::unit::Origins;

/// See the [module](self). No key is in both tables.
#[derive(Default, Debug)]
pub(super) struct Slots {
    /// The keys with one contribution, which is the node's own.
    single: DenseTable<Arc<CompiledFlow>>,
    others: HashTable<Box<Contributions>>,
}

/// Where a node has a flow from. A unit may contribute the same flow in both ways.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Source {
    Own,
    Layer,
}

/// The contributions with one key.
#[derive(Clone, Copy)]
pub(super) enum Slot<'a> {
    One(&'a Arc<CompiledFlow>),
    Many(&'a Contributions),
}

/// Flows with the same key, ordered by unit, source and encoded bytes. Never empty.
#[derive(Debug)]
pub(super) struct Contributions {
    all: All,
    /// The effective flows. Computed when they are first needed.
    effective: OnceLock<Vec<Arc<CompiledFlow>>>,
}

/// Not a tree, which has room for eleven. Nearly all have two.
type All = Vec<(Source, Arc<CompiledFlow>)>;

impl Slots {
    pub(super) fn get(&self, key: &EncodedKey) -> Option<Slot<'_>> {
        let hash = hash_of(key);
        let many = || self.others.find(hash, |it| it.key() == key);
        let one = self.single.find(hash, |it| it.key() == key);
        one.map(Slot::One).or_else(|| Some(Slot::Many(many()?)))
    }

    /// Returns the effective flows of a slot; none if it does not exist.
    pub(super) fn effective(&self, key: &EncodedKey) -> &[Arc<CompiledFlow>] {
        self.get(key).map_or(&[], Slot::effective)
    }

    pub(super) fn len(&self) -> usize {
        self.single.len() + self.others.len()
    }

    /// Returns the slots, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Slot<'_>> {
        let others = self.others.iter().map(|it| Slot::Many(it));
        self.single.iter().map(Slot::One).chain(others)
    }

    /// Makes room for more keys. A growing table reads all its flows.
    pub(super) fn reserve(&mut self, keys: usize) {
        self.single.reserve(keys, |it| hash_of(it.key()));
    }

    /// Adds a contribution.
    pub(super) fn put(&mut self, source: Source, flow: &Arc<CompiledFlow>, origins: Origins<'_>) {
        let mut all = self.take(flow.key());
        if all.is_empty() && source == Source::Own {
            return self.insert_single(Arc::clone(flow));
        }
        match search(&all, (source, flow), origins) {
            Ok(at) => all[at].1 = Arc::clone(flow),
            Err(at) => all.insert(at, (source, Arc::clone(flow))),
        }
        self.insert(all);
    }

    /// Removes a contribution, if it exists.
    pub(super) fn remove(&mut self, source: Source, flow: &CompiledFlow, origins: Origins<'_>) {
        let is_it = |it: &Arc<CompiledFlow>| source == Source::Own && std::ptr::eq(&**it, flow);
        if self.single.remove(hash_of(flow.key()), is_it).is_some() {
            return;
        }
        let mut all = self.take(flow.key());
        if let Ok(at) = search(&all, (source, flow), origins) {
            all.remove(at);
        }
        self.insert(all);
    }

    fn take(&mut self, key: &EncodedKey) -> All {
        let hash = hash_of(key);
        if let Some(flow) = self.single.remove(hash, |it| it.key() == key) {
            return vec![(Source::Own, flow)];
        }
        let entry = self.others.find_entry(hash, |it| it.key() == key);
        entry.map_or_else(|_| All::new(), |it| it.remove().0.all)
    }

    fn insert(&mut self, mut all: All) {
        match all[..] {
            [] => {}
            [(Source::Own, _)] => self.insert_single(all.remove(0).1),
            _ => {
                let effective = OnceLock::new();
                let slot = Box::new(Contributions { all, effective });
                (self.others).insert_unique(hash_of(slot.key()), slot, |it| hash_of(it.key()));
            }
        }
    }

    fn insert_single(&mut self, flow: Arc<CompiledFlow>) {
        (self.single).insert_unique(hash_of(flow.key()), flow, |it| hash_of(it.key()));
    }
}

impl<'a> Slot<'a> {
    /// The key of all contributions.
    pub(super) fn key(self) -> &'a EncodedKey {
        match self {
            Slot::One(flow) => flow.key(),
            Slot::Many(contributions) => contributions.key(),
        }
    }

    pub(super) fn effective(self) -> &'a [Arc<CompiledFlow>] {
        match self {
            Slot::One(flow) => slice::from_ref(flow),
            Slot::Many(contributions) => contributions.effective(),
        }
    }

    /// Returns the contribution that is effective, or the first of those that are combined.
    pub(super) fn first(self) -> &'a CompiledFlow {
        match self {
            Slot::One(flow) => flow,
            Slot::Many(it) => it.ordinary().unwrap_or(&it.all[0].1),
        }
    }
}

impl Contributions {
    fn key(&self) -> &EncodedKey {
        self.all[0].1.key()
    }

    fn flows(&self) -> impl Iterator<Item = &Arc<CompiledFlow>> {
        self.all.iter().map(|(_, flow)| flow)
    }

    /// Returns the first ordinary flow. Its actions run even if no conjunctive match is complete,
    /// so it takes precedence.
    fn ordinary(&self) -> Option<&Arc<CompiledFlow>> {
        self.flows().find(|flow| !flow.is_conjunctive())
    }

    fn effective(&self) -> &[Arc<CompiledFlow>] {
        self.effective.get_or_init(|| match self.ordinary() {
            Some(flow) => vec![Arc::clone(flow)],
            None => parts::combined(self.flows()),
        })
    }
}

fn search(
    all: &All,
    (source, flow): (Source, &CompiledFlow),
    origins: Origins<'_>,
) -> Result<usize, usize> {
    let wanted = (origins(flow), source, &flow.packed);
    all.binary_search_by(|(source, it)| (origins(it), *source, &it.packed).cmp(&wanted))
}

fn hash_of(key: &EncodedKey) -> u64 {
    FxBuildHasher.hash_one(key)
}
