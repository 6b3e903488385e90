//! The layers of a ledger, and which of their entries the switch has.
//!
//! A *layer* is a set of flows or groups (*entries*) that many nodes share. Its *hidden* keys are
//! those that this node does not take from it. A *read* lists all entries of the switch.
//!
//! A layer is held by reference, in its latest version. Only the keys that the switch lacks in that
//! version are listed, so a node that is up to date needs no memory for the entries of its layers.
//!
//! Must not: read all entries of a layer, except after a read of the switch or when it comes or
//! goes.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use rustc_hash::FxHashSet;
use weft_compiler::internal::Layer;

use crate::visits::visit;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Layers<K, V> {
    /// Sorted by ID.
    all: Vec<Tracked<K, V>>,
    /// Entries of layers that the running read has found on the switch.
    found: FxHashSet<ByAddress<V>>,
}

#[derive(Debug)]
struct Tracked<K, V> {
    layer: Layer<K, V>,
    /// Keys of the entries that the switch lacks. `None` if it lacks all.
    missing: Option<FxHashSet<K>>,
}

/// The effect of new versions of the layers.
pub(super) struct Replaced<K, V> {
    /// Keys with another desired entry.
    pub(super) keys: Vec<K>,
    /// Entries on the switch that the layers no longer have.
    pub(super) displaced: Vec<Arc<V>>,
}

impl<K: Clone + Ord + Hash, V> Layers<K, V> {
    /// Takes the latest layers, sorted by ID.
    pub(super) fn replace(&mut self, layers: &[Layer<K, V>]) -> Replaced<K, V> {
        let mut replaced = Replaced {
            keys: Vec::new(),
            displaced: Vec::new(),
        };
        let mut old = std::mem::take(&mut self.all).into_iter().peekable();
        for layer in layers {
            while let Some(gone) = old.next_if(|it| it.layer.id < layer.id) {
                gone.leave(&mut replaced);
            }
            self.all
                .push(match old.next_if(|it| it.layer.id == layer.id) {
                    Some(known) => known.advance(layer, &mut replaced),
                    None => Tracked {
                        layer: layer.clone(),
                        missing: None,
                    },
                });
        }
        old.for_each(|gone| gone.leave(&mut replaced));
        replaced
    }

    /// Returns the latest layers.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Layer<K, V>> {
        self.all.iter().map(|it| &it.layer)
    }

    /// Returns the desired entry of a key.
    pub(super) fn wanted(&self, key: &K) -> Option<&Arc<V>> {
        self.all.iter().find_map(|it| it.layer.get(key))
    }

    /// Returns the entry of a key that the switch has, even if the key is hidden. `is_own`: the
    /// node wants an entry of its own with this key.
    pub(super) fn installed(&self, key: &K, is_own: bool) -> Option<&Arc<V>> {
        let mut all = self.all.iter();
        all.find_map(|it| entry_of(&it.layer, key, is_own).filter(|_| it.may_have(key)))
    }

    /// Notes that the switch has no layer's entry of a key. `is_own` as for [`Layers::installed`].
    pub(super) fn uninstall(&mut self, key: &K, is_own: bool) {
        for Tracked { layer, missing } in &mut self.all {
            if let Some(missing) = missing
                && entry_of(layer, key, is_own).is_some()
            {
                missing.insert(key.clone());
            }
        }
    }

    /// Notes that the switch has the desired entry of a key, if `is_installed` confirms that.
    /// Returns whether a layer accounts for the entry now.
    pub(super) fn install(&mut self, key: &K, is_installed: impl Fn(&Arc<V>) -> bool) -> bool {
        self.all.iter_mut().any(|Tracked { layer, missing }| {
            let missing = missing.as_mut();
            let missing = missing.filter(|_| layer.get(key).is_some_and(&is_installed));
            missing.is_some_and(|missing| missing.remove(key))
        })
    }

    /// Forgets what the switch has.
    pub(super) fn begin_reading(&mut self) {
        self.all.iter_mut().for_each(|it| it.missing = None);
        self.found = FxHashSet::default();
    }

    /// Notes a desired entry that the switch has listed.
    pub(super) fn found(&mut self, entry: Arc<V>) {
        self.found.insert(ByAddress(entry));
    }

    /// Notes that the switch has listed each layer, but for the keys that `others` returns.
    pub(super) fn found_all_but(
        &mut self,
        mut others: impl FnMut(&Layer<K, V>) -> Option<FxHashSet<K>>,
    ) {
        for Tracked { layer, missing } in &mut self.all {
            *missing = others(layer);
        }
    }

    /// Compares the layers with what was read. Returns the found entries that have left them since.
    pub(super) fn end_reading(&mut self) -> Vec<Arc<V>> {
        let mut found = std::mem::take(&mut self.found);
        for Tracked { layer, missing } in &mut self.all {
            if found.is_empty() {
                break;
            }
            let mut was_found = |entry: &Arc<V>| {
                visit();
                found.remove(&ByAddress(Arc::clone(entry)))
            };
            if let Some(missing) = missing {
                missing.retain(|key| !layer.entries.get(key).is_some_and(&mut was_found));
                continue;
            }
            let lacking = layer.entries.iter().filter(|(_, it)| !was_found(it));
            let lacking: Vec<&K> = lacking.map(|(key, _)| key).collect();
            let has_any = lacking.len() < layer.entries.len();
            *missing = has_any.then(|| lacking.into_iter().cloned().collect());
        }
        found.into_iter().map(|entry| entry.0).collect()
    }

    /// Returns whether the switch lacks a layer entirely.
    pub(super) fn has_absent(&self) -> bool {
        self.all.iter().any(|it| it.missing.is_none())
    }

    /// Takes the layers that the switch lacks entirely as installed, and returns them. Each hides
    /// the keys that `one_by_one` returns for it, and these stay missing.
    pub(super) fn take_absent(
        &mut self,
        one_by_one: impl Fn(&Layer<K, V>) -> FxHashSet<K>,
    ) -> Vec<Layer<K, V>> {
        let absent = self.all.iter_mut().filter(|it| it.missing.is_none());
        let take = |Tracked { layer, missing }: &mut Tracked<K, V>| {
            let mut hidden = one_by_one(layer);
            hidden.extend(layer.hidden.iter().cloned());
            *missing = Some(hidden.clone());
            Layer {
                hidden: Arc::new(hidden),
                ..layer.clone()
            }
        };
        absent.map(take).collect()
    }

    /// Returns the keys that may differ between the layers and the switch, except in absent layers.
    pub(super) fn differing(&self) -> impl Iterator<Item = &K> {
        self.all.iter().flat_map(|Tracked { layer, missing }| {
            missing.iter().flatten().chain(layer.hidden.iter())
        })
    }

    /// Releases the memory of keys that are no longer missing.
    pub(super) fn shrink(&mut self) {
        let missing = self.all.iter_mut().filter_map(|it| it.missing.as_mut());
        missing.for_each(|keys| keys.shrink_to(keys.len() * 2));
    }

    /// Returns the numbers of desired and of installed entries.
    pub(super) fn counts(&self) -> (usize, usize) {
        let installed = |Tracked { layer, missing }: &Tracked<K, V>| {
            let missing = missing.as_ref();
            missing.map_or(0, |missing| layer.entries.len() - missing.len())
        };
        let desired = self.all.iter().map(|it| it.layer.visible_count()).sum();
        let installed: usize = self.all.iter().map(installed).sum();
        (desired, installed + self.found.len())
    }
}

impl<K: Clone + Ord + Hash, V> Tracked<K, V> {
    /// Returns whether the switch has the layer's entry of this key, if the layer has one.
    fn may_have(&self, key: &K) -> bool {
        self.missing.as_ref().is_some_and(|it| !it.contains(key))
    }

    /// Moves to another version of the layer.
    fn advance(mut self, newer: &Layer<K, V>, replaced: &mut Replaced<K, V>) -> Self {
        for (key, old, new) in self.layer.entries.differences(&newer.entries) {
            if let Some(missing) = &mut self.missing {
                if !missing.remove(key) {
                    replaced.displaced.extend(old.cloned());
                }
                missing.extend(new.map(|_| key.clone()));
            }
            replaced.keys.push(key.clone());
        }
        let keys = self.layer.hidden_differently(newer);
        replaced.keys.extend(keys.cloned());
        self.layer = newer.clone();
        self
    }

    /// Drops a layer that the node no longer has.
    fn leave(self, replaced: &mut Replaced<K, V>) {
        for (key, entry) in self.layer.entries.iter() {
            if self.may_have(key) {
                replaced.displaced.push(Arc::clone(entry));
            }
            replaced.keys.push(key.clone());
        }
    }
}

/// Returns a layer's entry of a key, even if it is hidden. A layer hides the node's own keys, and
/// its few hidden keys are searched much faster than its entries.
fn entry_of<'a, K: Clone + Ord + Hash, V>(
    layer: &'a Layer<K, V>,
    key: &K,
    is_own: bool,
) -> Option<&'a Arc<V>> {
    if is_own && !layer.hidden.contains(key) {
        debug_assert!(layer.entries.get(key).is_none(), "an own key is visible");
        return None;
    }
    layer.entries.get(key)
}

impl<K, V> Default for Layers<K, V> {
    fn default() -> Self {
        Layers {
            all: Vec::new(),
            found: FxHashSet::default(),
        }
    }
}

/// An entry that is compared and hashed by its address in memory.
#[derive(Debug)]
struct ByAddress<V>(Arc<V>);

impl<V> PartialEq for ByAddress<V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<V> Eq for ByAddress<V> {}

impl<V> Hash for ByAddress<V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}
