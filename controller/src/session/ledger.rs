//! Desired and installed entries of a switch: flows, groups or meters.
//!
//! ```text
//! desired ──┐
//!           ├── plan: puts and removals of the keys that may differ ──▶ bundle ──▶ installed
//! installed ┘
//! ```
//!
//! Entries are shared references, so all nodes with the same flow share one copy. A *layer* is a
//! set of entries that many nodes have, and is not even listed for each node (`ledger/layers.rs`).
//! Keys that a node does not take from a layer are *hidden*, and the others are *visible*. A layer
//! that the switch lacks entirely is planned as a whole, and everything else key by key.
//!
//! Invariants:
//! - `installed` and `foreign` have no common key, and `current` shares none with `desired` or
//!   `installed`.
//! - After a plan is applied, there is nothing to plan.
//! - A refused entry is planned again only after it has changed, or after a new connection or
//!   [`Ledger::retry`].

mod entries;
mod layers;

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use openflow_rs::EncodedKey;
use rustc_hash::{FxHashMap, FxHashSet};
use weft_compiler::internal::{Digested, Layer};
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter};

use crate::visits::visit;

use entries::Entries;
use layers::Layers;

/// An entry of a switch, with a unique key.
pub trait Keyed {
    /// Identifies an entry on the switch.
    type Key: Clone + Ord + Hash;

    /// Returns the entry's key.
    fn key(&self) -> &Self::Key;

    /// Returns whether another entry of the same key also has the same contents, so that nothing
    /// needs to be sent.
    fn is_same(&self, other: &Self) -> bool;
}

/// See the [module](self).
#[derive(Debug)]
pub struct Ledger<V: Keyed> {
    layers: Layers<V::Key, V>,
    /// Number of entries in the whole layers of the bundle in flight. They count as installed for
    /// plans.
    in_flight: usize,
    /// Entries that are desired and installed, and in no layer. Nearly all own entries are here.
    current: Entries<V>,
    /// Other desired entries that are in no layer.
    desired: Entries<V>,
    /// Other installed entries that no layer accounts for.
    installed: FxHashSet<ByKey<V>>,
    /// Keys of entries on the switch that are wrong or not desired.
    foreign: FxHashSet<V::Key>,
    /// Refused entries by key, each with the error.
    refused: FxHashMap<V::Key, (ByKey<V>, String)>,
    /// Keys whose refusal came, changed or ended since [`Ledger::take_changed_refusals`].
    changed_refusals: BTreeSet<V::Key>,
    /// Keys that may differ between desired and installed entries.
    dirty: Dirty<V::Key>,
}

/// A difference between desired and installed entries.
#[derive(Debug)]
pub enum Change<V: Keyed> {
    /// Add or replace an entry.
    Put {
        /// The new entry.
        entry: Arc<V>,
        /// The entry that the switch has with this key.
        held: Held<V>,
    },
    /// Remove an entry.
    Remove(V::Key),
}

/// The entry that a switch has with a key.
#[derive(Debug)]
pub enum Held<V> {
    /// No entry.
    Nothing,
    /// An unknown entry.
    Something,
    /// This entry.
    Entry(Arc<V>),
}

impl<V> Held<V> {
    /// Returns the entry, if it is known.
    #[must_use]
    pub fn entry(&self) -> Option<&Arc<V>> {
        match self {
            Held::Entry(entry) => Some(entry),
            Held::Nothing | Held::Something => None,
        }
    }
}

impl<V: Keyed> Ledger<V>
where
    ByKey<V>: Borrow<V::Key>,
{
    /// Sets the desired entry of a key. `None` removes it.
    pub fn want(&mut self, key: &V::Key, entry: Option<Arc<V>>) {
        self.split(key);
        self.desired.take(key);
        if let Some(entry) = entry {
            self.desired.insert(ByKey(entry));
        }
        self.desire_changed(key);
    }

    /// Makes room for changes of this number of keys. A growing table reads all its entries.
    pub(super) fn expect(&mut self, keys: usize) {
        self.desired.reserve(keys);
    }

    /// Sets all layers. A key may be visible in only one, and then [`Ledger::want`] must not set
    /// it. Returns false if the ledger has these versions already.
    pub(super) fn want_layers(&mut self, layers: &[Layer<V::Key, V>]) -> bool {
        if self.layers().eq(layers) {
            return false;
        }
        let replaced = self.layers.replace(layers);
        // The switch still has the entries that left a layer. They are listed as installed, so that
        // the next plan replaces or removes them.
        self.list_installed(replaced.displaced);
        replaced
            .keys
            .iter()
            .for_each(|key| self.desire_changed(key));
        true
    }

    /// Lists entries as installed, unless another one is listed with their key.
    fn list_installed(&mut self, entries: Vec<Arc<V>>) {
        let others = entries
            .into_iter()
            .filter(|it| self.current.get(it.key()).is_none());
        self.installed.extend(others.map(ByKey));
    }

    /// Lists a current entry as desired and as installed, so that one of the two can change.
    fn split(&mut self, key: &V::Key) {
        if let Some(entry) = self.current.take(key) {
            self.installed.insert(entry.clone());
            self.desired.insert(entry);
        }
    }

    /// Lists an entry as installed, in the place of any other with its key.
    fn install(&mut self, entry: Arc<V>) {
        let key = entry.key();
        if (self.desired.get(key)).is_some_and(|it| Arc::ptr_eq(&it.0, &entry)) {
            self.desired.take(key);
            self.installed.remove(key);
            self.current.insert(ByKey(entry));
        } else {
            self.installed.replace(ByKey(entry));
        }
    }

    fn desire_changed(&mut self, key: &V::Key) {
        if self.refused.remove(key).is_some() {
            self.changed_refusals.insert(key.clone());
        }
        self.dirty.mark([key]);
    }

    /// Returns the desired entry of a key.
    #[must_use]
    pub fn wanted(&self, key: &V::Key) -> Option<&Arc<V>> {
        self.own(key).or_else(|| self.layers.wanted(key))
    }

    /// Returns the desired entry of a key, if it is in no layer.
    pub(super) fn own(&self, key: &V::Key) -> Option<&Arc<V>> {
        let own = self.current.get(key).or_else(|| self.desired.get(key));
        own.map(|entry| &entry.0)
    }

    /// Returns the desired layers.
    pub(super) fn layers(&self) -> impl Iterator<Item = &Layer<V::Key, V>> {
        self.layers.iter()
    }

    /// Returns the keys of all desired entries, in no particular order.
    pub(super) fn wanted_keys(&self) -> impl Iterator<Item = &V::Key> {
        let own = self
            .current
            .iter()
            .chain(self.desired.iter())
            .map(|it| &it.0);
        let all = own.chain(self.layers().flat_map(Layer::visible));
        all.map(|it| it.key())
    }

    /// Returns the installed entry of a key, if it is known.
    #[must_use]
    pub fn installed(&self, key: &V::Key) -> Option<&Arc<V>> {
        let own = self.current.get(key).or_else(|| self.installed.get(key));
        own.map(|entry| &entry.0)
            .or_else(|| self.layers.installed(key, self.desired.contains(key)))
    }

    /// Discards the installed entries, because the switch is about to be read.
    pub fn begin_reading(&mut self) {
        self.layers.begin_reading();
        self.in_flight = 0;
        self.desired.append(&mut self.current);
        self.installed.clear();
        self.foreign.clear();
        self.dirty = Dirty::All;
    }

    /// Takes the desired entries as installed, except those that the running read lists. `is_read`
    /// selects their keys, and `has_any` the parts of digests that have such a key.
    pub(super) fn assume(&mut self, has_any: impl Fn(u8) -> bool, is_read: impl Fn(&V::Key) -> bool)
    where
        V: Digested,
    {
        let read = self.desired.iter().filter(|it| is_read(it.0.key()));
        let mut others = Entries::default();
        for entry in Vec::from_iter(read.cloned()) {
            self.desired.take(entry.0.key());
            others.insert(entry);
        }
        (self.current).append(&mut std::mem::replace(&mut self.desired, others));
        self.layers.found_all_but(|layer| {
            let mut others = FxHashSet::clone(&layer.hidden);
            if layer.digests().any(|(part, _)| has_any(part)) {
                let keys = layer.entries.iter().map(|(key, _)| key);
                others.extend(keys.filter(|key| is_read(key)).cloned());
            }
            Some(others)
        });
    }

    /// Discards all refusals, because another switch may be connected now.
    pub(crate) fn discard_refusals(&mut self) {
        let refused = std::mem::take(&mut self.refused);
        self.changed_refusals.extend(refused.into_keys());
    }

    /// Adds an entry that was read from the switch. `is_same` compares it with the desired one.
    /// Returns whether they are equal.
    pub fn found(&mut self, key: V::Key, is_same: impl FnOnce(&V) -> bool) -> bool {
        let is_desired = self.found_desired(&key, is_same);
        if !is_desired {
            self.foreign.insert(key);
        }
        is_desired
    }

    /// Like [`Ledger::found`], but does nothing if the entry is not the desired one.
    fn found_desired(&mut self, key: &V::Key, is_same: impl FnOnce(&V) -> bool) -> bool {
        visit();
        self.split(key);
        if let Some(own) = self.desired.get(key) {
            let own = is_same(&own.0).then(|| Arc::clone(&own.0));
            return own.map(|own| self.install(own)).is_some();
        }
        let shared = self.layers.wanted(key).filter(|it| is_same(it)).cloned();
        shared.map(|shared| self.layers.found(shared)).is_some()
    }

    /// Adds entries of layers that were read from the switch. `others` returns the keys of a layer
    /// that are not among them, or `None` for all keys.
    pub(super) fn found_layers(
        &mut self,
        others: impl FnMut(&Layer<V::Key, V>) -> Option<FxHashSet<V::Key>>,
    ) {
        self.layers.found_all_but(others);
    }

    /// Returns the desired entry of a key, if it is in a layer.
    pub(super) fn shared(&self, key: &V::Key) -> Option<&Arc<V>> {
        self.layers.wanted(key)
    }

    /// Returns the layers that the switch lacks entirely, to be sent before the next
    /// [`Ledger::plan`].
    ///
    /// A whole layer only adds entries. So the returned layers hide each key that the switch
    /// already has or has refused, and the next plan handles these keys one by one.
    ///
    /// `may_send_whole` is false after an error in a bundle with whole layers, because such an
    /// error does not identify its entry. All keys are then planned one by one.
    ///
    /// If the switch does not take all returned layers, it has to be read again.
    pub(super) fn plan_layers(&mut self, may_send_whole: bool) -> Vec<Layer<V::Key, V>> {
        // These entries were read from the switch, and have left their layer since.
        let outdated = self.layers.end_reading();
        self.list_installed(outdated);
        let held = || {
            self.installed
                .iter()
                .chain(self.current.iter())
                .map(|entry| entry.0.key())
        };
        let mut whole = self.layers.take_absent(|layer| match may_send_whole {
            true => {
                let keys = held().chain(&self.foreign).chain(self.refused.keys());
                let keys = keys.filter(|key| layer.entries.get(key).is_some());
                keys.cloned().collect()
            }
            false => layer.entries.iter().map(|(key, _)| key.clone()).collect(),
        });
        self.dirty
            .mark(whole.iter().flat_map(|it| it.hidden.iter()));
        whole.retain(|layer| layer.visible_count() > 0);
        self.in_flight = whole.iter().map(Layer::visible_count).sum();
        whole
    }

    /// Notes that the switch has answered the bundle in flight.
    pub(super) fn landed(&mut self) {
        self.in_flight = 0;
        self.shrink();
    }

    /// Releases the room that a read, a large bundle or a layer that has gone has left in tables.
    fn shrink(&mut self) {
        self.layers.shrink();
        self.desired.shrink();
        self.installed.shrink_to(self.installed.len() * 2);
        self.foreign.shrink_to(self.foreign.len() * 2);
    }

    /// Returns the differences, ordered by key, and marks them as planned.
    pub fn plan(&mut self) -> Vec<Change<V>> {
        self.shrink();
        // For the entries that the plan installs.
        self.current.reserve(self.desired.len());
        let mut keys: Vec<V::Key> = Vec::new();
        match std::mem::replace(&mut self.dirty, Dirty::Some(BTreeSet::new())) {
            Dirty::Some(dirty) => keys.extend(dirty),
            Dirty::All => {
                keys.extend(self.foreign.iter().chain(self.layers.differing()).cloned());
                let is_there = |entry: &ByKey<V>| {
                    self.installed
                        .get(entry.0.key())
                        .is_some_and(|known| is_same(&known.0, &entry.0))
                };
                let missing = self.desired.iter().filter(|entry| !is_there(entry));
                keys.extend(missing.map(|entry| entry.0.key().clone()));
                let excess = self
                    .installed
                    .iter()
                    .filter(|entry| !self.desired.contains(entry.0.key()));
                keys.extend(excess.map(|entry| entry.0.key().clone()));
                keys.sort_unstable();
                keys.dedup();
            }
        }
        keys.iter().for_each(|key| self.move_to_layer(key));
        keys.into_iter()
            .filter_map(|key| self.change(key))
            .collect()
    }

    /// Marks changes that were not applied, so that they are planned again.
    pub fn replan<'a>(&mut self, changes: impl Iterator<Item = &'a Change<V>>)
    where
        V: 'a,
    {
        self.dirty.mark(changes.map(Change::key));
    }

    /// Marks a change as applied.
    pub fn applied(&mut self, change: &Change<V>) {
        self.foreign.remove(change.key());
        self.split(change.key());
        let is_own = self.desired.contains(change.key());
        self.layers.uninstall(change.key(), is_own);
        match change {
            Change::Put { entry, .. } => self.install(Arc::clone(entry)),
            Change::Remove(key) => drop(self.installed.remove(key)),
        }
        self.move_to_layer(change.key());
    }

    /// Stops listing an installed entry if a layer has the same one.
    fn move_to_layer(&mut self, key: &V::Key) {
        if let Some(own) = self.installed.get(key)
            && self.layers.install(key, |shared| is_same(shared, &own.0))
        {
            self.installed.remove(key);
        }
    }

    /// Marks all refused entries, so that they are planned again.
    pub fn retry(&mut self) {
        self.dirty.mark(self.refused.keys());
        self.discard_refusals();
    }

    /// Marks an entry as refused. If the switch has an old entry with this key, the next plan
    /// removes it.
    pub fn refuse(&mut self, entry: &Arc<V>, error: String) {
        let refused = (ByKey(entry.clone()), error);
        self.refused.insert(entry.key().clone(), refused);
        self.changed_refusals.insert(entry.key().clone());
        self.dirty.mark([entry.key()]);
    }

    /// Returns the refused entries with their errors, in no particular order.
    pub fn refusals(&self) -> impl Iterator<Item = (&V, &str)> {
        let refused = self.refused.values();
        refused.map(|(entry, error)| (&*entry.0, error.as_str()))
    }

    /// Returns a refused entry with its error. `None` if the switch does not refuse the entry of
    /// this key.
    pub(super) fn refusal(&self, key: &V::Key) -> Option<(&Arc<V>, &str)> {
        let (entry, error) = self.refused.get(key)?;
        Some((&entry.0, error))
    }

    /// Returns the keys whose refusal came, changed or ended since the last call.
    pub(super) fn take_changed_refusals(&mut self) -> BTreeSet<V::Key> {
        std::mem::take(&mut self.changed_refusals)
    }

    /// Marks the installed entry of a key as unknown, because the switch has another one than
    /// expected.
    pub fn distrust(&mut self, key: &V::Key) {
        self.split(key);
        self.installed.remove(key);
        self.layers.uninstall(key, self.desired.contains(key));
        self.foreign.insert(key.clone());
        self.dirty.mark([key]);
    }

    /// Returns whether there is nothing to plan.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        matches!(&self.dirty, Dirty::Some(keys) if keys.is_empty()) && !self.layers.has_absent()
    }

    /// Returns the numbers of desired, installed and refused entries.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let (desired, installed) = self.layers.counts();
        Counts {
            desired: self.current.len() + self.desired.len() + desired,
            installed: (self.current.len() + self.installed.len() + installed)
                .saturating_sub(self.in_flight),
            refused: self.refused.len(),
        }
    }

    fn change(&self, key: V::Key) -> Option<Change<V>> {
        let on_switch = self.installed(&key);
        let held = match on_switch {
            Some(entry) => Held::Entry(entry.clone()),
            None if self.foreign.contains(&key) => Held::Something,
            None => Held::Nothing,
        };
        let wanted = self.wanted(&key);
        let wanted = wanted.filter(|entry| {
            !self
                .refused
                .get(&key)
                .is_some_and(|(refused, _)| is_same(&refused.0, entry))
        });
        match (wanted, on_switch) {
            (Some(wanted), Some(on_switch)) if is_same(on_switch, wanted) => None,
            (Some(wanted), _) => Some(Change::Put {
                entry: wanted.clone(),
                held,
            }),
            (None, _) if matches!(held, Held::Nothing) => None,
            (None, _) => Some(Change::Remove(key)),
        }
    }
}

impl<V: Keyed> Default for Ledger<V> {
    fn default() -> Self {
        Ledger {
            layers: Layers::default(),
            in_flight: 0,
            current: Entries::default(),
            desired: Entries::default(),
            installed: FxHashSet::default(),
            foreign: FxHashSet::default(),
            refused: FxHashMap::default(),
            changed_refusals: BTreeSet::new(),
            dirty: Dirty::All,
        }
    }
}

impl<V: Keyed> Change<V> {
    /// Returns the key of the changed entry.
    #[must_use]
    pub fn key(&self) -> &V::Key {
        match self {
            Change::Put { entry, .. } => entry.key(),
            Change::Remove(key) => key,
        }
    }
}

/// Sizes of a [`Ledger`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of desired entries.
    pub desired: usize,
    /// Number of entries on the switch, as far as known.
    pub installed: usize,
    /// Number of entries that the switch refuses.
    pub refused: usize,
}

#[derive(Debug)]
enum Dirty<K> {
    All,
    Some(BTreeSet<K>),
}

impl<K: Clone + Ord> Dirty<K> {
    fn mark<'a>(&mut self, keys: impl IntoIterator<Item = &'a K>)
    where
        K: 'a,
    {
        if let Dirty::Some(dirty) = self {
            dirty.extend(keys.into_iter().cloned());
        }
    }
}

/// An entry that is compared and hashed by its key.
///
/// Lookups need `Borrow<Key>`. Each kind of entry has its own implementation, because a generic one
/// would overlap with `Borrow<T> for T`.
#[derive(Debug)]
pub struct ByKey<V>(pub(super) Arc<V>);

/// Compares pointers first. Only entries that were compiled again, or come from a recording, need a
/// full comparison.
fn is_same<V: Keyed>(one: &Arc<V>, other: &Arc<V>) -> bool {
    Arc::ptr_eq(one, other) || one.is_same(other)
}

impl<V> Clone for ByKey<V> {
    fn clone(&self) -> Self {
        ByKey(self.0.clone())
    }
}

impl<V: Keyed> PartialEq for ByKey<V> {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl<V: Keyed> Eq for ByKey<V> {}

impl<V: Keyed> Hash for ByKey<V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.key().hash(state);
    }
}

impl Keyed for CompiledFlow {
    type Key = EncodedKey;

    fn key(&self) -> &EncodedKey {
        CompiledFlow::key(self)
    }

    fn is_same(&self, other: &CompiledFlow) -> bool {
        self == other
    }
}

impl Borrow<EncodedKey> for ByKey<CompiledFlow> {
    fn borrow(&self) -> &EncodedKey {
        CompiledFlow::key(&self.0)
    }
}

impl Keyed for CompiledGroup {
    type Key = u32;

    fn key(&self) -> &u32 {
        &self.id
    }

    fn is_same(&self, other: &CompiledGroup) -> bool {
        self.add() == other.add()
    }
}

impl Borrow<u32> for ByKey<CompiledGroup> {
    fn borrow(&self) -> &u32 {
        &self.0.id
    }
}

impl Keyed for CompiledMeter {
    type Key = u32;

    fn key(&self) -> &u32 {
        &self.meter.id
    }

    fn is_same(&self, other: &CompiledMeter) -> bool {
        self.meter == other.meter
    }
}

impl Borrow<u32> for ByKey<CompiledMeter> {
    fn borrow(&self) -> &u32 {
        &self.0.meter.id
    }
}

#[cfg(test)]
mod tests;
