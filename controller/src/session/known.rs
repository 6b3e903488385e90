//! Recognizes the entries of layers by the bytes with which switches list them.
//!
//! ```text
//! listed bytes ─look-up─▶ number ─▶ bit in the read's set ─┐
//! layer ──────────────────────────▶ the layer's set ───────┴─▶ missing and surplus entries
//! ```
//!
//! A *layer* is a set of flows or groups (*entries*) that many nodes share. In a *read*, a switch
//! lists all of its entries. Decoding the same ones for each switch would be slow.
//!
//! All sessions of a controller share one table, which numbers entries by their contents. An entry
//! of a layer is decoded for the first switch that lists it. For all others it costs one look-up
//! and one bit. At the end of a read, the bits are compared with those of the layers, 64 at a time.
//!
//! Switches list the same entries in nearly the same order. So the table keeps the listed bytes in
//! that order, and a look-up first tries the entry after the last match, which is in the cache.
//!
//! Invariant: a switch gets the same entries with any contents of the table.
//! Must not: grow without limit, whatever switches list, or with the changes of the past.

use std::hash::{BuildHasher as _, Hash};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::{Listed, PackedFlow};
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use weft_compiler::internal::{Layer, LayerId, SharedMap, packed};
use weft_compiler::{CompiledFlow, CompiledGroup};

use super::bits::Bits;
use super::ledger::Keyed;
use crate::visits::visit;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct KnownEntries {
    pub(super) flows: Known<CompiledFlow>,
    pub(super) groups: Known<CompiledGroup>,
}

/// A flow or a group.
pub(super) trait Encoded: Keyed<Key: std::fmt::Debug> {
    /// The message that adds an entry. It differs between any two entries that a switch can tell
    /// apart.
    type Message: Clone + Eq + Hash + std::fmt::Debug;

    fn message(&self) -> &Self::Message;

    /// Returns the length of the message, in bytes.
    fn length(&self) -> usize;
}

/// The current table for one kind of entries.
#[derive(Debug)]
pub(super) struct Known<V: Encoded>(Mutex<Arc<RwLock<Table<V>>>>);

/// The known entries that one read has met.
#[derive(Debug)]
pub(super) struct Seen<V: Encoded> {
    /// The same during the whole read, because numbers mean nothing in another table.
    table: Arc<RwLock<Table<V>>>,
    numbers: Bits,
}

#[derive(Debug)]
struct Table<V: Encoded> {
    /// The listed bytes of all entries, one after the other.
    listed: Vec<u8>,
    /// For each listing, its place in `listed` and the number of its entry.
    listings: Vec<(Range<usize>, usize)>,
    /// Positions in `listings`, by the hash of the bytes. After a collision, one entry stays
    /// unknown.
    by_hash: FxHashMap<u64, usize>,
    by_message: FxHashMap<V::Message, usize>,
    /// By number.
    entries: Vec<Arc<V>>,
    /// The version of each layer that was last compared, and the numbers of its entries.
    layers: FxHashMap<LayerId, (SharedMap<V::Key, V>, Bits)>,
    /// Estimate of the table's memory.
    bytes: usize,
    /// Time of its first read.
    began: Option<Instant>,
}

impl<V: Encoded> Known<V> {
    /// Begins a read.
    pub(super) fn begin(&self, now: Instant) -> Seen<V> {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Entries that have left their layer end only this way. The next read fills the table
        // again.
        if write(&current).is_spent(now) {
            *current = Arc::default();
        }
        write(&current).began.get_or_insert(now);
        Seen {
            table: Arc::clone(&current),
            numbers: Bits::default(),
        }
    }
}

impl<V: Encoded> Seen<V> {
    /// Notes the listed entries that are known. Returns the others.
    pub(super) fn recognize<'a>(&mut self, listed: &[Listed<'a>]) -> Vec<Listed<'a>> {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        let (mut next, mut unknown) = (0, Vec::new());
        for listed in listed {
            let at = |position| Some((position, table.number_at(position, listed)?));
            match at(next).or_else(|| at(*table.by_hash.get(&hash_of(listed))?)) {
                Some((position, number)) => {
                    self.numbers.insert(number);
                    next = position + 1;
                }
                None => unknown.push(*listed),
            }
        }
        unknown
    }

    /// Adds an entry of a layer that the listed bytes were found to equal.
    pub(super) fn learn(&self, listed: &Listed<'_>, entry: &Arc<V>) {
        let mut table = write(&self.table);
        let hash = hash_of(listed);
        if table.bytes > BYTES_MAX || table.by_hash.contains_key(&hash) {
            return;
        }
        let (start, number) = (table.listed.len(), table.number_of(entry));
        for part in listed.lasting {
            table.listed.extend_from_slice(part);
        }
        let (place, position) = (start..table.listed.len(), table.listings.len());
        table.bytes += place.len() + SLOT;
        table.by_hash.insert(hash, position);
        table.listings.push((place, number));
    }

    /// Removes the entries of a layer from those that the read has met, except the hidden ones,
    /// which the node does not take from this layer. Returns the keys of the layer's other entries,
    /// or `None` if these are all.
    pub(super) fn take_layer(&mut self, layer: &Layer<V::Key, V>) -> Option<FxHashSet<V::Key>> {
        if self.numbers.is_empty() {
            return None;
        }
        let mut table = write(&self.table);
        let all = table.numbers_of(layer);
        let mut found = all.intersection(&self.numbers);
        for hidden in layer.hidden.iter().filter_map(|key| layer.entries.get(key)) {
            found.remove(table.number_of(hidden));
        }
        if found.is_empty() {
            return None;
        }
        self.numbers = self.numbers.difference(&found);
        let missing = all.difference(&found);
        let entries = missing.iter().filter_map(|it| table.entries.get(it));
        Some(entries.map(|entry| entry.key().clone()).collect())
    }

    /// Returns the entries that no layer has taken.
    pub(super) fn into_rest(self) -> Vec<Arc<V>> {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        let rest = self.numbers.iter();
        rest.filter_map(|it| table.entries.get(it).cloned())
            .collect()
    }
}

impl<V: Encoded> Table<V> {
    fn is_spent(&self, now: Instant) -> bool {
        self.bytes > BYTES_MAX || self.began.is_some_and(|at| now >= at + LIFETIME)
    }

    /// Returns the number of the entry at a position of `listings`, if it has these bytes.
    fn number_at(&self, position: usize, listed: &Listed<'_>) -> Option<usize> {
        let (place, number) = self.listings.get(position)?;
        let [head, tail] = listed.lasting;
        (self.listed.get(place.clone())?.strip_prefix(head)? == tail).then_some(*number)
    }

    fn number_of(&mut self, entry: &Arc<V>) -> usize {
        visit();
        let number = self.by_message.entry(entry.message().clone());
        *number.or_insert_with(|| {
            self.bytes += entry.length() + SLOT;
            self.entries.push(Arc::clone(entry));
            self.entries.len() - 1
        })
    }

    /// Returns the numbers of all entries of a layer. Visits only those that differ from the last
    /// version.
    fn numbers_of(&mut self, layer: &Layer<V::Key, V>) -> Bits {
        let (before, mut numbers) = self.layers.remove(&layer.id).unwrap_or_else(|| {
            self.bytes += LAYER;
            Default::default()
        });
        for (_, old, new) in before.differences(&layer.entries) {
            if let Some(old) = old {
                numbers.remove(self.number_of(old));
            }
            if let Some(new) = new {
                numbers.insert(self.number_of(new));
            }
        }
        let version = (layer.entries.clone(), numbers.clone());
        self.layers.insert(layer.id, version);
        numbers
    }
}

fn hash_of(listed: &Listed<'_>) -> u64 {
    FxBuildHasher.hash_one(listed.lasting)
}

fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    // A panic cannot leave an entry incomplete, so a poisoned lock is safe to use.
    lock.write().unwrap_or_else(PoisonError::into_inner)
}

impl Encoded for CompiledFlow {
    type Message = PackedFlow;

    fn message(&self) -> &PackedFlow {
        packed(self)
    }

    fn length(&self) -> usize {
        packed(self).length()
    }
}

impl Encoded for CompiledGroup {
    type Message = Bytes;

    fn message(&self) -> &Bytes {
        self.add()
    }

    fn length(&self) -> usize {
        self.add().len()
    }
}

impl<V: Encoded> Default for Known<V> {
    fn default() -> Self {
        Known(Mutex::default())
    }
}

impl<V: Encoded> Default for Table<V> {
    fn default() -> Self {
        Table {
            listed: Vec::new(),
            listings: Vec::new(),
            by_hash: FxHashMap::default(),
            by_message: FxHashMap::default(),
            entries: Vec::new(),
            layers: FxHashMap::default(),
            bytes: 0,
            began: None,
        }
    }
}

/// Size from which a table is replaced, in bytes. Enough for about 200,000 flows. While they are in
/// a layer, their messages count but take no further memory.
const BYTES_MAX: usize = 96 << 20;
/// Age from which a table is replaced. That costs one more decoding of the layers.
pub(super) const LIFETIME: Duration = Duration::from_secs(600);
/// Bytes for an entry in a hash table.
const SLOT: usize = 64;
/// Bytes for a layer's shards and bits.
const LAYER: usize = 16 << 10;
