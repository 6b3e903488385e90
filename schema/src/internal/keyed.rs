//! A hash table of values that contain their keys, such as the rows of ports by name.
//!
//! A map would store each key again. That triples the size of an entry if the value is a pointer.
//!
//! Must not: use a predictable hash. Users choose the names of pods, and clients choose UUIDs.

use std::hash::{BuildHasher as _, Hash, RandomState};
use std::marker::PhantomData;
use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// A value that contains a key of the type `K`.
pub trait HasKey<K: ?Sized> {
    /// Returns the key.
    fn key(&self) -> &K;
}

/// See the [module](self).
#[derive(Debug)]
pub struct KeyedSet<K: ?Sized, V> {
    table: HashTable<V>,
    hasher: RandomState,
    key: PhantomData<fn(&K)>,
}

impl<K: ?Sized + Eq + Hash, V: HasKey<K>> KeyedSet<K, V> {
    /// Returns the value with a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.table
            .find(self.hasher.hash_one(key), |it| it.key() == key)
    }

    /// Like [`KeyedSet::get`], to change the value. Its key must stay.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let hash = self.hasher.hash_one(key);
        self.table.find_mut(hash, |it| it.key() == key)
    }

    /// Returns whether a value has this key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Adds a value, and returns the one that had its key.
    pub fn insert(&mut self, value: V) -> Option<V> {
        let hash_of = |it: &V| self.hasher.hash_one(it.key());
        let is_same = |it: &V| it.key() == value.key();
        match self.table.entry(hash_of(&value), is_same, hash_of) {
            Entry::Occupied(known) => Some(std::mem::replace(known.into_mut(), value)),
            Entry::Vacant(place) => {
                place.insert(value);
                None
            }
        }
    }

    /// Removes and returns the value with a key.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let hash = self.hasher.hash_one(key);
        let known = self.table.find_entry(hash, |it| it.key() == key);
        Some(known.ok()?.remove().0)
    }

    /// The values, in an order that differs with each run.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> + Clone {
        self.table.iter()
    }
}

impl<K: ?Sized, V> Default for KeyedSet<K, V> {
    fn default() -> Self {
        KeyedSet {
            table: HashTable::new(),
            hasher: RandomState::new(),
            key: PhantomData,
        }
    }
}

impl<K: ?Sized, T: HasKey<K>> HasKey<K> for Arc<T> {
    fn key(&self) -> &K {
        T::key(self)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl HasKey<u8> for (u8, u8) {
        fn key(&self) -> &u8 {
            &self.0
        }
    }

    proptest! {
        #[test]
        fn it_does_what_a_map_does(steps in prop::collection::vec((0..40u8, 0..4u8), 0..200)) {
            let (mut set, mut model) = (KeyedSet::<u8, (u8, u8)>::default(), BTreeMap::new());
            for entry @ (key, step) in steps {
                prop_assert_eq!(set.get_mut(&key), model.get_mut(&key));
                match step {
                    0 => prop_assert_eq!(set.remove(&key), model.remove(&key)),
                    _ => prop_assert_eq!(set.insert(entry), model.insert(key, entry)),
                }
                prop_assert_eq!(set.get(&key), model.get(&key));
                prop_assert_eq!(set.values().len(), model.len());
            }
        }
    }
}
