//! Values under names, each with a small number by which other tables refer to it.
//!
//! A hash map of large values is about half empty. This table stores them densely, and only their
//! numbers in a hash table.
//!
//! Must not: use a predictable hash. Users choose the names.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use hashbrown::HashTable;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Slab<V> {
    entries: Vec<Option<(Arc<str>, V)>>,
    free: Vec<Slot>,
    slots: HashTable<Slot>,
    hasher: RandomState,
}

/// The number of a name in a [`Slab`]. After the name is removed, another one may get it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(u32);

impl Slot {
    /// Returns the position in a vector that has an entry for each name.
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl<V: Default> Slab<V> {
    /// Returns the number of a name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<Slot> {
        let is_it = |slot: &Slot| name_in(&self.entries, *slot) == name;
        self.slots.find(self.hasher.hash_one(name), is_it).copied()
    }

    /// Returns the number of a name. Adds the name with the default value if it is missing.
    pub fn add(&mut self, name: &Arc<str>) -> Slot {
        if let Some(slot) = self.find(name) {
            return slot;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            let length = self.entries.len();
            if length == self.entries.capacity() {
                self.entries.reserve_exact(length / 8);
            }
            self.entries.push(None);
            Slot(u32::try_from(length).unwrap_or(u32::MAX))
        });
        if let Some(entry) = self.entries.get_mut(slot.index()) {
            *entry = Some((Arc::clone(name), V::default()));
        }
        let hash_of = |it: &Slot| self.hasher.hash_one(name_in(&self.entries, *it));
        self.slots.insert_unique(hash_of(&slot), slot, hash_of);
        slot
    }

    /// Returns the value of a name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&V> {
        Some(self.at(self.find(name)?)?.1)
    }

    /// Returns the name with a number, and its value.
    #[must_use]
    pub fn at(&self, slot: Slot) -> Option<(&Arc<str>, &V)> {
        let (name, value) = self.entries.get(slot.index())?.as_ref()?;
        Some((name, value))
    }

    /// Returns the value with a number, to change it.
    pub fn at_mut(&mut self, slot: Slot) -> Option<&mut V> {
        Some(&mut self.entries.get_mut(slot.index())?.as_mut()?.1)
    }

    /// Removes the name with a number, if its value meets a condition.
    pub fn remove_if(&mut self, slot: Slot, condition: impl FnOnce(&V) -> bool) {
        let entry = self.entries.get_mut(slot.index());
        let Some((name, _)) = entry.and_then(|it| it.take_if(|it| condition(&it.1))) else {
            return;
        };
        let hash = self.hasher.hash_one(&*name);
        if let Ok(listed) = self.slots.find_entry(hash, |it| *it == slot) {
            listed.remove();
        }
        self.free.push(slot);
    }

    /// Returns the names with their values, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &V)> {
        self.entries.iter().flatten().map(|it| (&it.0, &it.1))
    }
}

fn name_in<V>(entries: &[Option<(Arc<str>, V)>], slot: Slot) -> &str {
    let entry = entries.get(slot.index()).and_then(Option::as_ref);
    entry.map_or("", |it| &it.0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_map_does(steps in prop::collection::vec(("[a-c]{0,2}", 0..4u8), 0..200)) {
            let (mut slab, mut model) = (Slab::<u8>::default(), BTreeMap::new());
            for (name, value) in steps {
                let name = Arc::<str>::from(name);
                prop_assert_eq!(slab.get(&name), model.get(&name));
                let slot = slab.add(&name);
                *slab.at_mut(slot).unwrap() = value;
                slab.remove_if(slot, |it| *it == 0);
                model.insert(name, value);
                model.retain(|_, it| *it != 0);
                prop_assert_eq!(BTreeMap::from_iter(slab.iter()), model.iter().collect());
            }
            prop_assert!(slab.entries.len() <= 13, "a free number is used again");
        }
    }
}
