//! A map with versions that share most of their memory. It stores a *layer*, the flows or groups
//! that many nodes have, so that the controller can keep a version for each node.
//!
//! Entries are divided into [`SHARDS`] sorted lists by the hash of their key. A clone shares all
//! of them, and a change copies one. Two versions are compared without reading shared shards.
//!
//! Invariant: the order of entries depends on their keys alone.

use std::cmp::Ordering;
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rustc_hash::FxBuildHasher;

use super::digest::{Digested, Digests};

/// Number of shards. With 10,000 Services, the messages of one shard fill about one write.
pub const SHARDS: usize = 256;

/// See the [module](self).
#[derive(Debug)]
pub struct SharedMap<K, V> {
    shards: Arc<[Shared<K, V>; SHARDS]>,
    len: usize,
    digests: Arc<Digests>,
}

/// `None` if the shard has never had an entry.
type Shared<K, V> = Option<Arc<Shard<K, V>>>;

#[derive(Debug)]
struct Shard<K, V> {
    /// In the order of hash and key.
    slots: Vec<Slot<K, V>>,
    filter: Filter,
    /// See [`SharedMap::packed`].
    packed: OnceLock<Packed>,
}

/// A Bloom filter of a shard's hashes. Most look-ups are for a node's own flows, which no layer
/// has, and the filter ends these without a search.
#[derive(Clone, Copy, Default, Debug)]
struct Filter([u64; 16]);

impl Filter {
    fn insert(&mut self, hash: u64) {
        let (word, bits) = Filter::place(hash);
        self.0[word] |= bits;
    }

    fn may_contain(&self, hash: u64) -> bool {
        let (word, bits) = Filter::place(hash);
        self.0[word] & bits == bits
    }

    /// Returns a word, and two bits in it. The lowest byte of the hash is the same in a shard.
    fn place(hash: u64) -> (usize, u64) {
        let [_, word, one, other, ..] = hash.to_le_bytes();
        (usize::from(word % 16), 1 << (one % 64) | 1 << (other % 64))
    }
}

/// The bytes of a shard's values, one after the other.
#[derive(Default, Debug)]
pub struct Packed {
    bytes: Bytes,
    /// Offset of the end of each value.
    ends: Box<[usize]>,
}

impl Packed {
    /// Returns the bytes of all values except those at the sorted positions `left_out`, in as few
    /// pieces as possible. Nothing is copied.
    #[must_use]
    pub fn without(&self, left_out: &[usize]) -> Vec<Bytes> {
        let start_of = |position: usize| position.checked_sub(1).map_or(0, |it| self.ends[it]);
        let starts = [0].into_iter().chain(left_out.iter().map(|it| it + 1));
        let ends = left_out.iter().copied().chain([self.ends.len()]);
        let runs = starts.zip(ends).filter(|(start, end)| start < end);
        runs.map(|(start, end)| self.bytes.slice(start_of(start)..start_of(end)))
            .collect()
    }
}

#[derive(Debug)]
struct Slot<K, V> {
    hash: u64,
    key: K,
    value: Arc<V>,
}

/// A key, with its value in an older and in a newer version of a map.
pub type Difference<'a, K, V> = (&'a K, Option<&'a Arc<V>>, Option<&'a Arc<V>>);

impl<K, V> SharedMap<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns whether neither map has changed since one was cloned from the other.
    #[must_use]
    pub fn is_version_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shards, &other.shards)
    }

    /// Returns the digests of all values.
    #[must_use]
    pub fn digests(&self) -> &Digests {
        &self.digests
    }

    /// Returns all entries, shard by shard.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Arc<V>)> {
        (0..SHARDS).flat_map(|number| self.shard(number))
    }

    /// Returns the entries of one shard. Numbers from [`SHARDS`] on have none.
    pub fn shard(&self, number: usize) -> impl ExactSizeIterator<Item = (&K, &Arc<V>)> {
        let slots = self.shards.get(number).map_or(&[][..], slots);
        slots.iter().map(|slot| (&slot.key, &slot.value))
    }

    /// Returns the values of a shard in one block of memory; `None` if it has never had any.
    ///
    /// The values themselves are scattered over the heap, so reading them for each node would
    /// mostly wait for memory. The block is built once for all versions that share the shard, so
    /// all callers must pass the same `append`, which adds the bytes of one value to the block.
    pub fn packed(&self, number: usize, append: impl Fn(&mut Vec<u8>, &V)) -> Option<&Packed> {
        let shard = self.shards.get(number)?.as_ref()?;
        Some(shard.packed.get_or_init(|| {
            let mut bytes = Vec::new();
            let ends = shard.slots.iter().map(|slot| {
                append(&mut bytes, &slot.value);
                bytes.len()
            });
            let ends = ends.collect();
            let bytes = bytes.into_boxed_slice().into();
            Packed { bytes, ends }
        }))
    }
}

impl<K: Clone + Ord + Hash, V> SharedMap<K, V> {
    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<&Arc<V>> {
        let (shard, position) = self.position(key)?;
        Some(&slots(&self.shards[shard])[position].value)
    }

    /// Returns the shard of a key, and its position there.
    #[must_use]
    pub fn position(&self, key: &K) -> Option<(usize, usize)> {
        let hash = FxBuildHasher.hash_one(key);
        let number = shard_of(hash);
        let shard = self.shards[number].as_ref();
        let shard = shard.filter(|shard| shard.filter.may_contain(hash))?;
        Some((number, find(&shard.slots, hash, key).ok()?))
    }

    /// Sets the value of a key. `None` removes it.
    pub fn set(&mut self, key: &K, value: Option<Arc<V>>)
    where
        V: Digested,
    {
        let hash = FxBuildHasher.hash_one(key);
        let shard = &mut Arc::make_mut(&mut self.shards)[shard_of(hash)];
        let Shard {
            slots,
            filter,
            packed,
        } = Arc::make_mut(shard.get_or_insert_default());
        packed.take();
        let place = find(slots, hash, key);
        let old = place.ok().map(|at| &*slots[at].value);
        Arc::make_mut(&mut self.digests).replace(old, value.as_deref());
        match (place, value) {
            (Ok(at), Some(value)) => {
                // The old key may share its bytes with the old value, and would keep them alive.
                let key = key.clone();
                slots[at] = Slot { hash, key, value };
            }
            (Ok(at), None) => {
                slots.remove(at);
                *filter = Filter::default();
                slots.iter().for_each(|slot| filter.insert(slot.hash));
                self.len -= 1;
            }
            (Err(at), Some(value)) => {
                let key = key.clone();
                slots.insert(at, Slot { hash, key, value });
                filter.insert(hash);
                self.len += 1;
            }
            (Err(_), None) => {}
        }
    }

    /// Returns the keys that have another value in `newer`. Values are compared by address.
    #[must_use]
    pub fn differences<'a>(&'a self, newer: &'a Self) -> Vec<Difference<'a, K, V>> {
        let mut differences = Vec::new();
        if self.is_version_of(newer) {
            return differences;
        }
        for (old, new) in self.shards.iter().zip(newer.shards.iter()) {
            if old.as_ref().map(Arc::as_ptr) != new.as_ref().map(Arc::as_ptr) {
                compare(slots(old), slots(new), &mut differences);
            }
        }
        differences
    }
}

/// Merges two versions of a shard, and appends their differences.
fn compare<'a, K: Ord, V>(
    mut old: &'a [Slot<K, V>],
    mut new: &'a [Slot<K, V>],
    differences: &mut Vec<Difference<'a, K, V>>,
) {
    while let ([before, older @ ..], [after, newer @ ..]) = (old, new) {
        if before.hash == after.hash && Arc::ptr_eq(&before.value, &after.value) {
            (old, new) = (older, newer);
            continue;
        }
        match (before.hash, &before.key).cmp(&(after.hash, &after.key)) {
            Ordering::Less => {
                differences.push((&before.key, Some(&before.value), None));
                old = older;
            }
            Ordering::Greater => {
                differences.push((&after.key, None, Some(&after.value)));
                new = newer;
            }
            Ordering::Equal => {
                differences.push((&after.key, Some(&before.value), Some(&after.value)));
                (old, new) = (older, newer);
            }
        }
    }
    differences.extend(old.iter().map(|it| (&it.key, Some(&it.value), None)));
    differences.extend(new.iter().map(|it| (&it.key, None, Some(&it.value))));
}

fn slots<K, V>(shard: &Shared<K, V>) -> &[Slot<K, V>] {
    shard.as_ref().map_or(&[], |shard| &shard.slots)
}

fn find<K: Ord, V>(slots: &[Slot<K, V>], hash: u64, key: &K) -> Result<usize, usize> {
    slots.binary_search_by(|slot| (slot.hash, &slot.key).cmp(&(hash, key)))
}

fn shard_of(hash: u64) -> usize {
    usize::from(hash.to_le_bytes()[0])
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap {
            shards: Arc::new([const { None }; SHARDS]),
            len: 0,
            digests: Arc::default(),
        }
    }
}

// Not derived, because values are shared and need not be `Clone`.
impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        SharedMap {
            shards: Arc::clone(&self.shards),
            len: self.len,
            digests: Arc::clone(&self.digests),
        }
    }
}

impl<K, V> Default for Shard<K, V> {
    fn default() -> Self {
        Shard {
            slots: Vec::new(),
            filter: Filter::default(),
            packed: OnceLock::new(),
        }
    }
}

/// A shard is only cloned to be changed, so the clone is not packed.
impl<K: Clone, V> Clone for Shard<K, V> {
    fn clone(&self) -> Self {
        Shard {
            slots: self.slots.clone(),
            filter: self.filter,
            packed: OnceLock::new(),
        }
    }
}

impl<K: Clone, V> Clone for Slot<K, V> {
    fn clone(&self) -> Self {
        Slot {
            hash: self.hash,
            key: self.key.clone(),
            value: Arc::clone(&self.value),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::digest::Digest;
    use super::*;

    impl Digested for u8 {
        fn digest(&self) -> (u8, Digest) {
            (0, Digest::of(&[*self], 0))
        }
    }

    type Changes = Vec<(u16, Option<u8>)>;

    fn changes() -> impl Strategy<Value = Changes> {
        prop::collection::vec((0..900u16, any::<Option<u8>>()), 0..700)
    }

    fn apply(map: &mut SharedMap<u16, u8>, model: &mut BTreeMap<u16, u8>, changes: Changes) {
        for (key, value) in changes {
            map.set(&key, value.map(Arc::new));
            match value {
                Some(value) => model.insert(key, value),
                None => model.remove(&key),
            };
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn an_old_version_stays_and_its_differences_lead_to_the_new_one(
            first in changes(),
            second in changes(),
        ) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            apply(&mut map, &mut model, first);
            let (old, mut patched) = (map.clone(), model.clone());
            apply(&mut map, &mut model, second);
            let listed: BTreeMap<u16, u8> = old.iter().map(|(key, it)| (*key, **it)).collect();
            prop_assert_eq!(&listed, &patched);
            for (key, before, after) in old.differences(&map) {
                prop_assert_eq!(before.map(|it| **it), patched.remove(key));
                patched.extend(after.map(|it| (*key, **it)));
            }
            prop_assert_eq!(&patched, &model);
            prop_assert_eq!(map.len(), model.len());
            for key in 0..900 {
                prop_assert_eq!(map.get(&key).map(|it| &**it), model.get(&key));
            }
        }
    }

    #[test]
    fn values_that_are_left_out_divide_a_packed_shard() {
        let packed = Packed {
            bytes: Bytes::from_static(b"aabccc"),
            ends: [2, 3, 6].into(),
        };
        assert_eq!(packed.without(&[]), ["aabccc"]);
        assert_eq!(packed.without(&[1]), ["aa", "ccc"]);
        assert_eq!(packed.without(&[0, 2]), ["b"]);
        assert!(packed.without(&[0, 1, 2]).is_empty());
    }

    #[test]
    fn a_change_copies_one_shard() {
        let mut map = SharedMap::default();
        (0..25_600u32).for_each(|key| map.set(&key, Some(Arc::new(0u8))));
        let old = map.clone();
        map.set(&7, None);
        let copied = old.iter().filter(|(_, it)| Arc::strong_count(it) > 1);
        assert!((50..200).contains(&copied.count()));
        assert_eq!(old.differences(&map).len(), 1);
    }
}
