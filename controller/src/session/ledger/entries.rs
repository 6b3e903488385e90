//! The desired entries of a ledger, by key.
//!
//! Must not: store more than a pointer for an entry. Every flow of every pod is here.

use std::hash::BuildHasher as _;

use rustc_hash::FxBuildHasher;
use weft_schema::internal::DenseTable;

use super::{ByKey, Keyed};

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Entries<V>(DenseTable<ByKey<V>>);

impl<V: Keyed> Entries<V> {
    pub(super) fn get(&self, key: &V::Key) -> Option<&ByKey<V>> {
        let hash = FxBuildHasher.hash_one(key);
        self.0.find(hash, |it| it.0.key() == key)
    }

    pub(super) fn contains(&self, key: &V::Key) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn take(&mut self, key: &V::Key) -> Option<ByKey<V>> {
        let hash = FxBuildHasher.hash_one(key);
        self.0.remove(hash, |it| it.0.key() == key)
    }

    /// Adds an entry with a key that no other has.
    pub(super) fn insert(&mut self, entry: ByKey<V>) {
        debug_assert!(self.get(entry.0.key()).is_none());
        self.0.insert_unique(hash_of(&entry), entry, hash_of);
    }

    pub(super) fn reserve(&mut self, more: usize) {
        self.0.reserve(more, hash_of);
    }

    /// Releases unused room, if that is most of it.
    pub(super) fn shrink(&mut self) {
        if self.len() < self.0.capacity() / 4 {
            let smaller = DenseTable::with_capacity(self.len());
            let mut old = std::mem::replace(&mut self.0, smaller);
            old.drain().for_each(|it| self.insert(it));
        }
    }

    /// Moves all entries of `other` here. No key may be in both.
    pub(super) fn append(&mut self, other: &mut Entries<V>) {
        if self.len() < other.len() {
            std::mem::swap(self, other);
        }
        other.0.drain().for_each(|it| self.insert(it));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ByKey<V>> {
        self.0.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

impl<V> Default for Entries<V> {
    fn default() -> Self {
        Entries(DenseTable::default())
    }
}

fn hash_of<V: Keyed>(entry: &ByKey<V>) -> u64 {
    FxBuildHasher.hash_one(entry)
}
