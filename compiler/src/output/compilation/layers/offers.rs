//! The flows or the groups that units have put into layers, by key.
//!
//! A *layer* stores flows or groups (*entries*) once for all nodes that have them. A *unit* is a
//! piece of the network, such as a port. An *offer* is one entry from one unit for one layer.
//! Several may have the same *key*: a flow's table, priority and match, or a group's number. The
//! layer then publishes the first in the order of unit and encoded bytes, as a node does with its
//! own. Nodes see only published entries.

use std::collections::hash_map::Entry;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use openflow_rs::EncodedKey;
use openflow_rs::internal::PackedFlow;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::network::node::NodeName;
use crate::output::compilation::digest::Digested;
use crate::output::compilation::layer::LayerId;
use crate::output::compilation::shared_map::SharedMap;
use crate::output::compilation::unit::Unit;
use crate::output::compilation::{CompiledFlow, CompiledGroup};

/// A flow or a group.
pub(crate) trait Encoded: PartialEq + Digested {
    type Key: Clone + Ord + Hash + Debug;
    type Message: Ord;

    fn key(&self) -> &Self::Key;

    /// Returns the message that adds the entry.
    fn message(&self) -> &Self::Message;
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Offer<V> {
    pub(crate) layer: LayerId,
    pub(crate) unit: Arc<Unit>,
    pub(crate) entry: Arc<V>,
    /// A node of the layer that does not get the entry.
    pub(crate) except: Option<NodeName>,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Offers<V: Encoded> {
    /// Each list is sorted by [`Offer::rank`].
    all: FxHashMap<V::Key, Vec<Offer<V>>>,
    /// Keys that several layers have.
    contested: FxHashSet<V::Key>,
    /// By node, the keys of the offers that leave it out, each with the number of these.
    excepted: FxHashMap<NodeName, FxHashMap<V::Key, usize>>,
    /// By layer, the keys with offers that came or ended in this compilation.
    dirty: FxHashMap<LayerId, FxHashSet<V::Key>>,
    /// Has no empty map.
    published: FxHashMap<LayerId, SharedMap<V::Key, V>>,
}

impl<V: Encoded> Offer<V> {
    fn rank(&self) -> (LayerId, &Unit, &V::Message, &Option<NodeName>) {
        (self.layer, &self.unit, self.entry.message(), &self.except)
    }
}

impl<V: Encoded> Offers<V> {
    pub(super) fn add(&mut self, offer: Offer<V>) {
        let key = offer.entry.key().clone();
        if let Some(node) = &offer.except {
            let keys = self.excepted.entry(node.clone()).or_default();
            *keys.entry(key.clone()).or_default() += 1;
        }
        let dirty = self.dirty.entry(offer.layer).or_default();
        dirty.insert(key.clone());
        // Nearly all keys have one offer.
        let offers = self.all.entry(key).or_insert_with(|| Vec::with_capacity(1));
        let at = offers.partition_point(|known| known.rank() < offer.rank());
        offers.insert(at, offer);
    }

    pub(super) fn remove(&mut self, offer: &Offer<V>) {
        let key = offer.entry.key();
        let Some(offers) = self.all.get_mut(key) else {
            return;
        };
        let Ok(at) = offers.binary_search_by(|known| known.rank().cmp(&offer.rank())) else {
            return;
        };
        offers.remove(at);
        if offers.is_empty() {
            self.all.remove(key);
        }
        let dirty = self.dirty.entry(offer.layer).or_default();
        dirty.insert(key.clone());
        if let Some(node) = &offer.except
            && let Some(keys) = self.excepted.get_mut(node)
            && let Entry::Occupied(mut count) = keys.entry(key.clone())
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
            if keys.is_empty() {
                self.excepted.remove(node);
            }
        }
    }

    /// Makes new versions of the layers with changed offers.
    pub(super) fn publish(&mut self) {
        for (layer, keys) in &self.dirty {
            let mut entries = self.published.remove(layer).unwrap_or_default();
            for key in keys {
                let offers = self.all.get(key).map_or(&[][..], Vec::as_slice);
                match offers.first().map(|it| it.layer) == offers.last().map(|it| it.layer) {
                    true => self.contested.remove(key),
                    false => self.contested.insert(key.clone()),
                };
                let entry = in_layer(offers, *layer).first().map(|it| &it.entry);
                if entries.get(key) != entry {
                    entries.set(key, entry.cloned());
                }
            }
            if !entries.is_empty() {
                self.published.insert(*layer, entries);
            }
        }
    }

    /// Ends a compilation.
    pub(super) fn forget_dirty(&mut self) {
        self.dirty = FxHashMap::default();
    }

    /// Returns the layers with changed offers.
    pub(super) fn dirty_layers(&self) -> impl Iterator<Item = LayerId> {
        self.dirty.keys().copied()
    }

    /// Returns the keys of a layer with changed offers. `None` if there are none.
    pub(crate) fn dirty_keys(&self, layer: LayerId) -> Option<&FxHashSet<V::Key>> {
        self.dirty.get(&layer)
    }

    /// Returns the entries of a layer. `None` if it has none.
    pub(crate) fn published(&self, layer: LayerId) -> Option<&SharedMap<V::Key, V>> {
        self.published.get(&layer)
    }

    /// Returns whether any layer has a key.
    pub(crate) fn contains(&self, key: &V::Key) -> bool {
        self.all.contains_key(key)
    }

    /// Returns for each layer with a key its offers, in their order of precedence.
    pub(crate) fn of(&self, key: &V::Key) -> impl Iterator<Item = (LayerId, &[Offer<V>])> + Clone {
        let offers = self.all.get(key).map_or(&[][..], Vec::as_slice);
        let layers = offers.chunk_by(|one, next| one.layer == next.layer);
        layers.map(|offers| (offers[0].layer, offers))
    }

    /// Returns whether an offer for a key leaves a node out.
    pub(crate) fn excepts(&self, node: &NodeName, key: &V::Key) -> bool {
        let keys = self.excepted.get(node);
        keys.is_some_and(|keys| keys.contains_key(key))
    }

    /// Returns the keys that several layers have, and those of offers that leave a node out. The
    /// node may need another entry for them than its layers publish.
    pub(crate) fn irregular(&self, node: &NodeName) -> impl Iterator<Item = &V::Key> {
        let excepted = self.excepted.get(node).into_iter().flat_map(|it| it.keys());
        self.contested.iter().chain(excepted)
    }
}

fn in_layer<V>(offers: &[Offer<V>], layer: LayerId) -> &[Offer<V>] {
    let start = offers.partition_point(|offer| offer.layer < layer);
    let end = offers.partition_point(|offer| offer.layer <= layer);
    &offers[start..end]
}

impl<V: Encoded> Default for Offers<V> {
    fn default() -> Self {
        Offers {
            all: FxHashMap::default(),
            contested: FxHashSet::default(),
            excepted: FxHashMap::default(),
            dirty: FxHashMap::default(),
            published: FxHashMap::default(),
        }
    }
}

impl Encoded for CompiledFlow {
    type Key = EncodedKey;
    type Message = PackedFlow;

    fn key(&self) -> &EncodedKey {
        CompiledFlow::key(self)
    }

    fn message(&self) -> &PackedFlow {
        &self.packed
    }
}

impl Encoded for CompiledGroup {
    type Key = u32;
    type Message = Bytes;

    fn key(&self) -> &u32 {
        &self.id
    }

    fn message(&self) -> &Bytes {
        self.add()
    }
}
