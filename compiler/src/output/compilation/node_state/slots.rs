//! The flows of a node that are in no shared layer, by key (table, priority and match).
//!
//! Several units of compilation may *contribute* a flow with the same key, but a switch holds only
//! one. A *slot* keeps all contributions with one key, and computes the *effective* flows that the
//! switch gets. That is the first ordinary flow. If all have only `conjunction` actions, `parts.rs`
//! combines them.
//!
//! Must not: store a key, or take more than 16 bytes for a slot with one flow. There is one for
//! nearly every flow of every node, and its flow contains the key.

use std::hash::BuildHasher as _;
use std::slice;
use std::sync::{Arc, OnceLock};

use hashbrown::HashTable;
use openflow_rs::EncodedKey;
use rustc_hash::FxBuildHasher;

use super::parts;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::unit::Unit;

/// See the [module](self).
#[derive(Default, Debug)]
pub(super) struct Slots(HashTable<Slot>);

/// The unit that contributes a flow. The order of units decides between flows with the same key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::output::compilation) struct Contributor(Arc<Origin>);

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Origin {
    unit: Unit,
    /// True if the flow is from a layer. The unit may also place the same flow on the node itself.
    is_borrowed: bool,
}

impl Contributor {
    pub(in crate::output::compilation) fn own(unit: Unit) -> Contributor {
        let is_borrowed = false;
        Contributor(Arc::new(Origin { unit, is_borrowed }))
    }

    pub(super) fn borrowed(unit: &Unit) -> Contributor {
        let (unit, is_borrowed) = (unit.clone(), true);
        Contributor(Arc::new(Origin { unit, is_borrowed }))
    }
}

#[derive(Debug)]
pub(super) enum Slot {
    One(Contributor, Arc<CompiledFlow>),
    /// Two or more.
    Many(Box<Contributions>),
}

/// Flows with the same key, ordered by unit and encoded bytes.
#[derive(Debug)]
pub(super) struct Contributions {
    all: All,
    /// The effective flows. Computed when they are first needed.
    effective: OnceLock<Vec<Arc<CompiledFlow>>>,
}

/// Not a tree, which has room for eleven. Nearly all have two.
type All = Vec<(Contributor, Arc<CompiledFlow>)>;

impl Slots {
    pub(super) fn get(&self, key: &EncodedKey) -> Option<&Slot> {
        self.0.find(hash_of(key), |slot| slot.key() == key)
    }

    /// Returns the effective flows of a slot; none if it does not exist.
    pub(super) fn effective(&self, key: &EncodedKey) -> &[Arc<CompiledFlow>] {
        self.get(key).map_or(&[], Slot::effective)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the slots, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.0.iter()
    }

    /// Makes room for more keys. A growing table reads all its flows.
    pub(super) fn reserve(&mut self, keys: usize) {
        self.0.reserve(keys, |slot| hash_of(slot.key()));
    }

    /// Adds a contribution.
    pub(super) fn put(&mut self, contributor: &Contributor, flow: &Arc<CompiledFlow>) {
        let (contributor, flow) = (contributor.clone(), Arc::clone(flow));
        match self.take(flow.key()) {
            None => self.insert(Slot::One(contributor, flow)),
            Some(mut all) => {
                match search(&all, &contributor, &flow) {
                    Ok(at) => all[at].1 = flow,
                    Err(at) => all.insert(at, (contributor, flow)),
                }
                self.insert_all(all);
            }
        }
    }

    /// Removes a contribution, if it exists.
    pub(super) fn remove(&mut self, contributor: &Contributor, flow: &CompiledFlow) {
        if let Some(mut all) = self.take(flow.key()) {
            if let Ok(at) = search(&all, contributor, flow) {
                all.remove(at);
            }
            self.insert_all(all);
        }
    }

    fn take(&mut self, key: &EncodedKey) -> Option<All> {
        let entry = self.0.find_entry(hash_of(key), |slot| slot.key() == key);
        Some(match entry.ok()?.remove().0 {
            Slot::One(contributor, flow) => vec![(contributor, flow)],
            Slot::Many(contributions) => contributions.all,
        })
    }

    fn insert_all(&mut self, mut all: All) {
        if all.len() > 1 {
            let effective = OnceLock::new();
            self.insert(Slot::Many(Box::new(Contributions { all, effective })));
        } else if let Some((contributor, flow)) = all.pop() {
            self.insert(Slot::One(contributor, flow));
        }
    }

    fn insert(&mut self, slot: Slot) {
        let hash = |slot: &Slot| hash_of(slot.key());
        self.0.insert_unique(hash(&slot), slot, hash);
    }
}

impl Slot {
    /// The key of all contributions.
    pub(super) fn key(&self) -> &EncodedKey {
        match self {
            Slot::One(_, flow) => flow.key(),
            Slot::Many(it) => it.all[0].1.key(),
        }
    }

    pub(super) fn effective(&self) -> &[Arc<CompiledFlow>] {
        match self {
            Slot::One(_, flow) => slice::from_ref(flow),
            Slot::Many(contributions) => contributions.effective(),
        }
    }

    /// Returns the unit of the effective flow. If that combines the flows of several units, returns
    /// the first of these.
    pub(super) fn contributor(&self) -> Option<&Unit> {
        let all = match self {
            Slot::One(contributor, _) => return Some(&contributor.0.unit),
            Slot::Many(contributions) => &contributions.all,
        };
        let mut ordinary = all.iter().filter(|(_, flow)| !flow.is_conjunctive());
        let (contributor, _) = ordinary.next().or_else(|| all.first())?;
        Some(&contributor.0.unit)
    }
}

impl Contributions {
    fn effective(&self) -> &[Arc<CompiledFlow>] {
        let find = || {
            let all = || self.all.iter().map(|(_, flow)| flow);
            let mut ordinary = all().filter(|flow| !flow.is_conjunctive());
            // The actions of an ordinary flow run even if no conjunctive match is complete, so it
            // comes first.
            match ordinary.next() {
                Some(flow) => vec![Arc::clone(flow)],
                None => parts::combined(all()),
            }
        };
        self.effective.get_or_init(find)
    }
}

fn search(all: &All, contributor: &Contributor, flow: &CompiledFlow) -> Result<usize, usize> {
    all.binary_search_by(|it| (&it.0, &it.1.packed).cmp(&(contributor, &flow.packed)))
}

fn hash_of(key: &EncodedKey) -> u64 {
    FxBuildHasher.hash_one(key)
}

const _: () = assert!(size_of::<Slot>() <= 16);
