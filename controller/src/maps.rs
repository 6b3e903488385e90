//! Changes of maps, in the form that events have: `None` stands for a removal.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use weft_schema::internal::SmallMap;

/// See the [module](self).
pub(crate) trait SetOrRemove<K, V> {
    /// Inserts a value, or removes the key if there is none. Returns the previous value.
    fn set_or_remove(&mut self, key: K, value: Option<V>) -> Option<V>;
}

impl<K: Ord, V> SetOrRemove<K, V> for BTreeMap<K, V> {
    fn set_or_remove(&mut self, key: K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }
}

impl<K: Ord, V> SetOrRemove<K, V> for SmallMap<K, V> {
    fn set_or_remove(&mut self, key: K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }
}

impl<K: Eq + Hash, V> SetOrRemove<K, V> for HashMap<K, V> {
    fn set_or_remove(&mut self, key: K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }
}
