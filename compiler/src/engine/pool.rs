//! Values that many cells refer to, each stored once under a number.
//!
//! Invariant: a value stays until it was released as often as it was added.

use std::hash::{BuildHasher as _, Hash};

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Pool<T> {
    /// By number: the value, and the count of its users. `None` for a free number.
    entries: Vec<Option<(T, u32)>>,
    free: Vec<u32>,
    numbers: HashTable<u32>,
}

impl<T: Clone + Eq + Hash> Pool<T> {
    /// Adds a user of a value, and returns the value's number.
    pub(super) fn add(&mut self, value: &T) -> u32 {
        let hash = FxBuildHasher.hash_one(value);
        let entries = &mut self.entries;
        let known = self
            .numbers
            .find(hash, |it| value_of(entries, *it) == value);
        if let Some(&number) = known {
            entries[number as usize].as_mut().expect(IS_IN_USE).1 += 1;
            return number;
        }
        let number = self.free.pop().unwrap_or_else(|| {
            entries.push(None);
            u32::try_from(entries.len() - 1).expect("fewer than 2^32 values fit in memory")
        });
        entries[number as usize] = Some((value.clone(), 1));
        let hash_of = |it: &u32| FxBuildHasher.hash_one(value_of(entries, *it));
        self.numbers.insert_unique(hash, number, hash_of);
        number
    }

    /// Removes a user of a number, and returns its value.
    pub(super) fn release(&mut self, number: u32) -> T {
        let entry = &mut self.entries[number as usize];
        if let Some((value, users @ 2..)) = entry {
            *users -= 1;
            return value.clone();
        }
        let (value, _) = entry.take().expect(IS_IN_USE);
        let hash = FxBuildHasher.hash_one(&value);
        if let Ok(listed) = self.numbers.find_entry(hash, |it| *it == number) {
            listed.remove();
        }
        self.free.push(number);
        value
    }
}

impl<T> Default for Pool<T> {
    fn default() -> Self {
        Pool {
            entries: Vec::new(),
            free: Vec::new(),
            numbers: HashTable::new(),
        }
    }
}

fn value_of<T>(entries: &[Option<(T, u32)>], number: u32) -> &T {
    &entries[number as usize].as_ref().expect(IS_IN_USE).0
}

const IS_IN_USE: &str = "a number with users has a value";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_keeps_its_number_until_its_last_user_is_gone() {
        let mut pool = Pool::default();
        let [red, blue, again] = ["red", "blue", "red"].map(|it| pool.add(&it));
        assert_eq!(red, again);
        assert_eq!(pool.release(red), "red");
        assert!(![red, blue].contains(&pool.add(&"green")));
        assert_eq!(pool.release(red), "red");
        assert_eq!(pool.add(&"white"), red, "the number is free");
        assert_ne!(pool.add(&"red"), red);
    }
}
