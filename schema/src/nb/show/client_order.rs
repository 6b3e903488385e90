//! The order in which OVS' C client library iterates over the rows of a table.
//!
//! The library stores rows in a hash table with chained buckets (OVS lib/hmap.h, lib/hmap.c). The
//! first 32 bits of the UUID, under a mask, select the bucket. A new row becomes the head of its
//! chain, and the table grows with the number of rows.
//!
//! Rows are inserted in the order of the JSON object that contained them. That object is a hash
//! table as well, by the hash of the UUID's text (lib/shash.c, lib/hash.h). It is filled in the
//! order of the message, which weft's server sorts by UUID.
//!
//! Invariant: the order depends only on the set of UUIDs. Must not: be used for anything but
//! printing.

#![allow(
    clippy::arithmetic_side_effects,
    reason = "shifts and masks of fixed width; sizes of small tables"
)]

use std::collections::BTreeMap;

use uuid::Uuid;

/// Returns the rows in the order of the client library.
pub fn sort<T>(rows: BTreeMap<Uuid, T>) -> Vec<T> {
    let mut message = ChainedTable::default();
    for (uuid, row) in rows {
        message.insert(text_hash(&uuid.to_string()), (uuid, row));
    }
    let mut table = ChainedTable::default();
    for (uuid, row) in message.into_values() {
        let (first, ..) = uuid.as_fields();
        table.insert(first, row);
    }
    table.into_values().collect()
}

/// Returns pairs in the order of a map of the client library (lib/smap.c) into which they were
/// inserted in this order.
pub fn pairs<T>(pairs: impl IntoIterator<Item = (String, T)>) -> Vec<(String, T)> {
    let mut map = ChainedTable::default();
    for pair in pairs {
        map.insert(text_hash(&pair.0), pair);
    }
    map.into_values().collect()
}

/// A hash table with chained buckets. The newest row is the first of its chain.
struct ChainedTable<T> {
    /// The chains in reverse order: the last element is the head.
    buckets: Vec<Vec<(u32, T)>>,
    count: usize,
}

impl<T> Default for ChainedTable<T> {
    fn default() -> Self {
        Self {
            buckets: vec![Vec::new()],
            count: 0,
        }
    }
}

impl<T> ChainedTable<T> {
    fn insert(&mut self, hash: u32, value: T) {
        self.push(hash, value);
        self.count += 1;
        if self.count / 2 > self.buckets.len() - 1 {
            self.grow();
        }
    }

    /// Doubles the number of buckets, to at least four. Rows are moved starting at the head, which
    /// reverses each chain.
    fn grow(&mut self) {
        let size = (self.count / 2 + 1).next_power_of_two().max(4);
        let old = std::mem::take(&mut self.buckets);
        self.buckets.resize_with(size, Vec::new);
        for (hash, value) in old.into_iter().flat_map(|chain| chain.into_iter().rev()) {
            self.push(hash, value);
        }
    }

    fn push(&mut self, hash: u32, value: T) {
        let bucket = usize::try_from(hash).unwrap_or(usize::MAX) & (self.buckets.len() - 1);
        if let Some(chain) = self.buckets.get_mut(bucket) {
            chain.push((hash, value));
        }
    }

    fn into_values(self) -> impl Iterator<Item = T> {
        self.buckets
            .into_iter()
            .flat_map(|chain| chain.into_iter().rev().map(|(_, value)| value))
    }
}

/// Returns the hash of a text: the 32-bit variant of MurmurHash3 with basis 0.
fn text_hash(text: &str) -> u32 {
    let mut hash = 0_u32;
    for word in text.as_bytes().chunks(4) {
        let mut bytes = [0; 4];
        for (to, from) in bytes.iter_mut().zip(word) {
            *to = *from;
        }
        let mixed = u32::from_le_bytes(bytes)
            .wrapping_mul(0xcc9e_2d51)
            .rotate_left(15)
            .wrapping_mul(0x1b87_3593);
        hash = (hash ^ mixed)
            .rotate_left(13)
            .wrapping_mul(5)
            .wrapping_add(0xe654_6b64);
    }
    hash ^= u32::try_from(text.len()).unwrap_or(u32::MAX);
    hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ (hash >> 13)).wrapping_mul(0xc2b2_ae35);
    hash ^ (hash >> 16)
}
