//! A hash table that stays about three quarters full, for the tables with an entry for each flow.
//!
//! The size of a [`HashTable`] is a power of two, so more than half of it may be empty. This one
//! consists of two: a full one, and one of at most half its size for the rest.
//!
//! As with a `HashTable`, callers pass the hash of a value, and a function that computes any other.

use hashbrown::HashTable;

/// See the [module](self).
#[derive(Debug)]
pub struct DenseTable<T> {
    main: HashTable<T>,
    rest: HashTable<T>,
}

impl<T> DenseTable<T> {
    /// Creates a table with room for this number of values, and for a few more.
    #[must_use]
    pub fn with_capacity(values: usize) -> DenseTable<T> {
        let values = values.saturating_add(values / 16);
        // A table uses seven of eight places.
        let full = (values / 7).checked_ilog2().map_or(0, |it| 7 << it);
        let (main, rest) = match values.saturating_sub(full) {
            rest if rest <= full / 2 => (full, rest),
            _ => (values, 0),
        };
        DenseTable {
            main: HashTable::with_capacity(main),
            rest: HashTable::with_capacity(rest),
        }
    }

    /// Returns the value with this hash for which `is_it` holds.
    pub fn find(&self, hash: u64, is_it: impl Fn(&T) -> bool) -> Option<&T> {
        (self.main.find(hash, &is_it)).or_else(|| self.rest.find(hash, &is_it))
    }

    /// Like [`DenseTable::find`], and removes the value.
    pub fn remove(&mut self, hash: u64, is_it: impl Fn(&T) -> bool) -> Option<T> {
        let in_main = self.main.find_entry(hash, &is_it).ok();
        let entry = in_main.or_else(|| self.rest.find_entry(hash, &is_it).ok())?;
        Some(entry.remove().0)
    }

    /// Adds a value that the table lacks.
    pub fn insert_unique(&mut self, hash: u64, value: T, hash_of: impl Fn(&T) -> u64) {
        self.reserve(1, &hash_of);
        let table = match room(&self.main) {
            0 => &mut self.rest,
            _ => &mut self.main,
        };
        table.insert_unique(hash, value, hash_of);
    }

    /// Makes room for more values.
    pub fn reserve(&mut self, more: usize, hash_of: impl Fn(&T) -> u64) {
        if self.fits(more) {
            let more = more.saturating_sub(room(&self.main));
            return self.rest.reserve(more, hash_of);
        }
        let larger = DenseTable::with_capacity(self.len().saturating_add(more));
        let old = std::mem::replace(self, larger);
        for value in old.main.into_iter().chain(old.rest) {
            let table = match room(&self.main) {
                0 => &mut self.rest,
                _ => &mut self.main,
            };
            table.insert_unique(hash_of(&value), value, &hash_of);
        }
    }

    /// Returns whether more values can be added without moving most of the others.
    #[must_use]
    pub fn fits(&self, more: usize) -> bool {
        let (more, half) = (
            more.saturating_sub(room(&self.main)),
            self.main.capacity() / 2,
        );
        more <= room(&self.rest)
            || self.rest.capacity() < half && self.rest.len().saturating_add(more) <= half
    }

    /// Removes and returns all values, and keeps their room.
    pub fn drain(&mut self) -> impl Iterator<Item = T> {
        self.main.drain().chain(self.rest.drain())
    }

    /// Returns the values, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.main.iter().chain(&self.rest)
    }

    /// Returns the number of values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.main.len().saturating_add(self.rest.len())
    }

    /// Returns the number of values for which it has room.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.main.capacity().saturating_add(self.rest.capacity())
    }

    /// Returns whether there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<T> Default for DenseTable<T> {
    fn default() -> Self {
        DenseTable::with_capacity(0)
    }
}

fn room<T>(table: &HashTable<T>) -> usize {
    table.capacity().saturating_sub(table.len())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;
    use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

    use proptest::prelude::*;

    use super::*;

    fn hash_of(value: &u32) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
    }

    proptest! {
        #[test]
        fn it_does_what_a_set_does(steps in prop::collection::vec(0..150u32, 0..600)) {
            let (mut table, mut model) = (DenseTable::default(), BTreeSet::new());
            for value in steps {
                let removed = table.remove(hash_of(&value), |it| *it == value);
                prop_assert_eq!(removed, model.take(&value));
                if removed.is_none() {
                    table.insert_unique(hash_of(&value), value, hash_of);
                    model.insert(value);
                }
                prop_assert_eq!(table.find(hash_of(&value), |it| *it == value), model.get(&value));
                prop_assert_eq!(table.len(), model.len());
            }
            prop_assert_eq!(BTreeSet::from_iter(table.drain()), model);
        }
    }

    #[test]
    fn a_growing_table_stays_full_and_seldom_moves_its_values_even_while_they_come_and_go() {
        let (mut table, moves) = (DenseTable::default(), Cell::new(0));
        let counted = |it: &u32| {
            moves.update(|it| it + 1);
            hash_of(it)
        };
        for value in 0..20_000 {
            table.insert_unique(hash_of(&value), value, counted);
            assert!(
                value < 100 || table.len() * 10 >= table.capacity() * 7,
                "{value}"
            );
        }
        for value in 20_000..200_000 {
            let oldest = value - 20_000;
            assert!(table.remove(hash_of(&oldest), |it| *it == oldest).is_some());
            table.insert_unique(hash_of(&value), value, counted);
        }
        assert!(moves.get() < 5 * 200_000, "{moves:?}");
    }
}
