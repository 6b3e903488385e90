//! Counts the ports, nodes and flows that an event visits, for tests that bound the work of an
//! event.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use uuid::Uuid;
use weft_schema::internal::SmallMap;

use crate::maps::SetOrRemove as _;

/// A map of all ports or nodes. Each entry that is looked up or passed counts as a visit.
///
/// It is a hash table, because a search in a tree of all ports mostly waits for memory. The order
/// of its entries differs between runs.
#[derive(Debug)]
pub(crate) struct CountedMap<K, V>(HashMap<K, V>);

/// Like [`CountedMap`], for the rows of one node. It is sorted, and has almost no unused room.
#[derive(Debug)]
pub(crate) struct CountedRows<V>(SmallMap<Uuid, V>);

impl<K: Eq + Hash, V> CountedMap<K, V> {
    pub(crate) fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        visit();
        self.0.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        visit();
        self.0.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        visit();
        self.0.insert(key, value)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        visit();
        self.0.remove(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().inspect(|_| visit())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<V> CountedRows<V> {
    pub(crate) fn get(&self, row: &Uuid) -> Option<&V> {
        visit();
        self.0.get(row)
    }

    pub(crate) fn get_mut(&mut self, row: &Uuid) -> Option<&mut V> {
        visit();
        self.0.get_mut(row)
    }

    pub(crate) fn get_or_insert(&mut self, row: Uuid, value: V) -> &mut V {
        visit();
        self.0.get_or_insert(row, value)
    }

    /// Sets or removes the value of a row, and returns the one before.
    pub(crate) fn set(&mut self, row: Uuid, value: Option<V>) -> Option<V> {
        visit();
        self.0.set_or_remove(row, value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Uuid, &V)> {
        self.0.iter().inspect(|_| visit())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Uuid> {
        self.iter().map(|(row, _)| row)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<V> Default for CountedRows<V> {
    fn default() -> Self {
        CountedRows(SmallMap::default())
    }
}

impl<K, V> Default for CountedMap<K, V> {
    fn default() -> Self {
        CountedMap(HashMap::new())
    }
}

/// Counts a visit of a port, a node or a flow.
pub(crate) fn visit() {
    #[cfg(test)]
    VISITS.set(VISITS.get() + 1);
}

#[cfg(test)]
thread_local! {
    /// Number of visits in this thread.
    pub(crate) static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
