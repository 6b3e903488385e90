//! Assigns small unique numbers (*keys*) to rows, such as the tunnel key of a datapath.
//!
//! Keys are not stored anywhere, yet every replica and every restart must arrive at the same ones.
//! So they are computed from the set of rows alone. Hashing a row's UUID gives a sequence of
//! candidate keys, and the row gets the first candidate that no row with a lower UUID holds. Only
//! one assignment satisfies this rule.
//!
//! The price is that a new row can take the key of an existing one, which then moves to its next
//! free candidate. The probability of that is about the share of keys that are in use.
//!
//! Must not: depend on the order of calls (tested).

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_schema::internal::SmallSet;

/// Keys from 1 to a limit, and the rows that have them.
#[derive(Debug)]
pub(crate) struct KeyTable {
    limit: u32,
    holders: FxHashMap<u32, Uuid>,
    /// For each row without its first choice, the position of its key among its candidates. Other
    /// rows hold all earlier ones.
    places: FxHashMap<Uuid, u32>,
    /// For each key, the rows that would prefer it to their current one. When the key is freed, the
    /// lowest of them takes it.
    waiting: BTreeMap<u32, SmallSet<Uuid>>,
}

impl KeyTable {
    pub(crate) fn new(limit: u32) -> KeyTable {
        KeyTable {
            limit,
            holders: FxHashMap::default(),
            places: FxHashMap::default(),
            waiting: BTreeMap::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty() && self.places.is_empty()
    }

    /// Adds or removes a row. Returns each row with a changed key, and the new key. `None` means
    /// that the row was removed, or that no key is free.
    pub(crate) fn change(&mut self, row: Uuid, is_added: bool) -> BTreeMap<Uuid, Option<u32>> {
        let mut changed = BTreeMap::new();
        let has_first_choice = self.holders.get(&self.key_at(row, 0)) == Some(&row);
        match (is_added, has_first_choice || self.places.contains_key(&row)) {
            (true, false) => self.assign(row, 0, &mut changed),
            (false, true) => self.remove(row, &mut changed),
            _ => {}
        }
        changed
    }

    /// Gives a row the first of its candidates, from `place` on, that no lower row holds. If that
    /// displaces a higher row, continues with that one.
    fn assign(&mut self, row: Uuid, place: u32, changed: &mut BTreeMap<Uuid, Option<u32>>) {
        let (mut row, mut place) = (row, place);
        loop {
            if place >= PLACES_MAX {
                // The table is full, or almost full, so this row gets no key.
                self.places.insert(row, place);
                changed.insert(row, None);
                return;
            }
            let key = self.key_at(row, place);
            match self.holders.get(&key).copied() {
                Some(holder) if holder <= row => {
                    if holder != row {
                        self.waiting.entry(key).or_default().insert(row);
                    }
                    place += 1;
                }
                holder => {
                    self.hold(key, row, place);
                    changed.insert(row, Some(key));
                    let Some(displaced) = holder else { return };
                    self.waiting.entry(key).or_default().insert(displaced);
                    place = self.places.get(&displaced).map_or(1, |place| place + 1);
                    row = displaced;
                }
            }
        }
    }

    /// Gives a key to a row. A row that had an entry in `places` has a later place now, or was
    /// released.
    fn hold(&mut self, key: u32, row: Uuid, place: u32) {
        self.holders.insert(key, row);
        if place > 0 {
            self.places.insert(row, place);
        }
    }

    fn remove(&mut self, row: Uuid, changed: &mut BTreeMap<Uuid, Option<u32>>) {
        let Some(key) = self.release(row) else {
            changed.insert(row, None);
            return;
        };
        changed.insert(row, None);
        self.holders.remove(&key);
        // Rows that waited for this key may take it, the lowest UUID first, and free their own keys
        // in turn.
        let mut freed = BTreeSet::from([key]);
        while let Some(key) = freed.pop_first() {
            let Some(next) = self
                .waiting
                .get(&key)
                .and_then(|rows| rows.iter().next().copied())
            else {
                continue;
            };
            if let Some(left) = self.release(next) {
                self.holders.remove(&left);
                freed.insert(left);
            }
            let place = (0..PLACES_MAX).find(|place| self.key_at(next, *place) == key);
            for place in 0..place.unwrap_or(0) {
                let refused = self.key_at(next, place);
                if refused != key {
                    self.waiting.entry(refused).or_default().insert(next);
                }
            }
            self.hold(key, next, place.unwrap_or(0));
            changed.insert(next, Some(key));
        }
    }

    /// Forgets a row's position, and removes it from `waiting`. Returns the key that it held, which
    /// the caller has to remove from `holders`.
    fn release(&mut self, row: Uuid) -> Option<u32> {
        let place = self.places.remove(&row).unwrap_or(0);
        for earlier in 0..place {
            let key = self.key_at(row, earlier);
            if let Some(rows) = self.waiting.get_mut(&key) {
                rows.remove(&row);
                if rows.is_empty() {
                    self.waiting.remove(&key);
                }
            }
        }
        (place < PLACES_MAX).then(|| self.key_at(row, place))
    }

    fn key_at(&self, row: Uuid, place: u32) -> u32 {
        key_at(row, place, self.limit)
    }
}

/// Returns a row's first candidate, which is its key unless there is a collision.
pub(crate) fn first_choice(row: Uuid, limit: u32) -> u32 {
    key_at(row, 0, limit)
}

/// Returns the candidate at position `place`, from 1 to `limit`. The hash is SplitMix64.
fn key_at(row: Uuid, place: u32, limit: u32) -> u32 {
    let (high, low) = row.as_u64_pair();
    let mixed = mix(high ^ mix(low.wrapping_add(u64::from(place).wrapping_mul(GOLDEN))));
    u32::try_from(mixed % u64::from(limit)).map_or(1, |key| key + 1)
}

const fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(GOLDEN);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
/// Number of candidates that a row tries. This is enough while at most 90 % of the keys are in use.
const PLACES_MAX: u32 = 4096;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_depend_only_on_the_current_rows_and_not_on_removed_ones(
            steps in prop::collection::vec((0u128..40, any::<bool>()), 0..120),
        ) {
            // Few keys, so that rows often want the same one. More keys than rows, so that every
            // row gets one.
            let mut table = KeyTable::new(48);
            let mut keys: BTreeMap<Uuid, Option<u32>> = BTreeMap::new();
            let mut rows = BTreeSet::new();
            for (row, is_added) in steps {
                let row = Uuid::from_u128(row);
                for (row, key) in table.change(row, is_added) {
                    keys.insert(row, key);
                }
                if is_added { rows.insert(row); } else { rows.remove(&row); }
                keys.retain(|row, _| rows.contains(row));
            }
            let mut fresh = KeyTable::new(48);
            let mut expected = BTreeMap::new();
            for row in &rows {
                expected.extend(fresh.change(*row, true));
            }
            prop_assert_eq!(&keys, &expected);
            let distinct: BTreeSet<_> = keys.values().collect();
            prop_assert_eq!(distinct.len(), rows.len());
            prop_assert!(keys.values().all(|key| key.is_some_and(|key| (1..=48).contains(&key))));
        }
    }
}
