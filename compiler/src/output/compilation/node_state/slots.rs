//! The flows of a node that are in no shared layer, by key (table, priority and match).
//!
//! Several units of compilation may *contribute* a flow with the same key, but a switch holds only
//! one. A *slot* keeps all contributions with one key, and computes the *effective* flows that the
//! switch gets. That is the first ordinary flow. If all have only `conjunction` actions, `parts.rs`
//! combines them.
//!
//! Must not: store a key, or take more than 24 bytes for a slot with one flow. There is one for
//! nearly every flow of every node, and its flow contains the key.

use std::collections::BTreeMap;
use std::slice;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hashbrown::HashTable;
use openflow_rs::EncodedKey;

use super::parts;
use crate::engine::KeyHash;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::unit::Unit;

/// See the [module](self).
#[derive(Default, Debug)]
pub(super) struct Slots(HashTable<Slot>);

/// The unit that contributes a flow. The order of units decides between flows with the same key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::output::compilation) struct Contributor {
    unit: Arc<Unit>,
    /// True if the flow is from a layer. The unit may also place the same flow on the node itself.
    is_borrowed: bool,
}

impl Contributor {
    pub(in crate::output::compilation) fn own(unit: Unit) -> Contributor {
        Contributor {
            unit: Arc::new(unit),
            is_borrowed: false,
        }
    }

    pub(super) fn borrowed(unit: &Arc<Unit>) -> Contributor {
        Contributor {
            unit: Arc::clone(unit),
            is_borrowed: true,
        }
    }
}

/// Each variant starts with the hash of the key, so that the table grows without reading flows.
#[derive(Debug)]
pub(super) enum Slot {
    /// The fields of a [`Contributor`], and its flow.
    One(KeyHash, bool, Arc<Unit>, Arc<CompiledFlow>),
    /// Two or more.
    Many(KeyHash, Box<Contributions>),
}

/// Flows with the same key, ordered by unit and encoded bytes.
#[derive(Debug)]
pub(super) struct Contributions {
    all: All,
    /// The effective flows. Computed when they are first needed.
    effective: OnceLock<Vec<Arc<CompiledFlow>>>,
}

type All = BTreeMap<(Contributor, Bytes), Arc<CompiledFlow>>;

impl Slots {
    pub(super) fn get(&self, key: &EncodedKey) -> Option<&Slot> {
        let hash = KeyHash::of(key);
        self.0.find(hash.spread(), |slot| slot.has(hash, key))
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

    /// Adds a contribution.
    pub(super) fn put(&mut self, contributor: &Contributor, flow: &Arc<CompiledFlow>) {
        let hash = KeyHash::of(flow.key());
        let (contributor, flow) = (contributor.clone(), Arc::clone(flow));
        match self.take(hash, flow.key()) {
            None => self.insert(Slot::one(hash, contributor, flow)),
            Some(mut all) => {
                all.insert((contributor, flow.add().clone()), flow);
                self.insert_all(hash, all);
            }
        }
    }

    /// Removes a contribution, if it exists.
    pub(super) fn remove(&mut self, contributor: &Contributor, flow: &CompiledFlow) {
        let hash = KeyHash::of(flow.key());
        if let Some(mut all) = self.take(hash, flow.key()) {
            all.remove(&(contributor.clone(), flow.add().clone()));
            self.insert_all(hash, all);
        }
    }

    fn take(&mut self, hash: KeyHash, key: &EncodedKey) -> Option<All> {
        let entry = self.0.find_entry(hash.spread(), |slot| slot.has(hash, key));
        Some(match entry.ok()?.remove().0 {
            Slot::One(_, is_borrowed, unit, flow) => {
                let contributor = Contributor { unit, is_borrowed };
                BTreeMap::from([((contributor, flow.add().clone()), flow)])
            }
            Slot::Many(_, contributions) => contributions.all,
        })
    }

    fn insert_all(&mut self, hash: KeyHash, mut all: All) {
        if all.len() > 1 {
            let effective = OnceLock::new();
            self.insert(Slot::Many(hash, Box::new(Contributions { all, effective })));
        } else if let Some(((contributor, _), flow)) = all.pop_first() {
            self.insert(Slot::one(hash, contributor, flow));
        }
    }

    fn insert(&mut self, slot: Slot) {
        let hash = |slot: &Slot| slot.hash().spread();
        self.0.insert_unique(hash(&slot), slot, hash);
    }
}

impl Slot {
    fn one(hash: KeyHash, contributor: Contributor, flow: Arc<CompiledFlow>) -> Slot {
        Slot::One(hash, contributor.is_borrowed, contributor.unit, flow)
    }

    /// The key of all contributions.
    pub(super) fn key(&self) -> &EncodedKey {
        match self {
            Slot::One(.., flow) => flow.key(),
            Slot::Many(_, it) => it.all.values().next().expect("there are two or more").key(),
        }
    }

    pub(super) fn effective(&self) -> &[Arc<CompiledFlow>] {
        match self {
            Slot::One(.., flow) => slice::from_ref(flow),
            Slot::Many(_, contributions) => contributions.effective(),
        }
    }

    /// Returns the unit of the effective flow. If that combines the flows of several units, returns
    /// the first of these.
    pub(super) fn contributor(&self) -> Option<&Unit> {
        let all = match self {
            Slot::One(_, _, unit, _) => return Some(unit),
            Slot::Many(_, contributions) => &contributions.all,
        };
        let mut ordinary = all.iter().filter(|(_, flow)| !flow.is_conjunctive());
        let (contributor, _) = ordinary.next().or_else(|| all.iter().next())?.0;
        Some(&contributor.unit)
    }

    fn hash(&self) -> KeyHash {
        let (Slot::One(hash, ..) | Slot::Many(hash, _)) = self;
        *hash
    }

    fn has(&self, hash: KeyHash, key: &EncodedKey) -> bool {
        self.hash() == hash && self.key() == key
    }
}

impl Contributions {
    fn effective(&self) -> &[Arc<CompiledFlow>] {
        let find = || {
            let mut ordinary = self.all.values().filter(|flow| !flow.is_conjunctive());
            // The actions of an ordinary flow run even if no conjunctive match is complete, so it
            // comes first.
            match ordinary.next() {
                Some(flow) => vec![Arc::clone(flow)],
                None => parts::combined(self.all.values()),
            }
        };
        self.effective.get_or_init(find)
    }
}

const _: () = assert!(size_of::<Slot>() <= 24);
