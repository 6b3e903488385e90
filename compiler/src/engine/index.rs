//! Finds a cell by its key: by its subject (`subjects.rs`), or else in a hash table. That table
//! stores only the cells' numbers, because even a hash of each key would double its size.
//!
//! In a large network, a look-up spends most of its time on cache misses. A key is an enum, and a
//! computation often reads several variants with the same fields, such as the rows and the binding
//! with a port's name. So the position in the table depends only on the fields, and such keys are
//! stored next to each other.

use std::hash::{Hash, Hasher};

use rustc_hash::FxHasher;
use weft_schema::internal::DenseTable;

use super::cells::Cells;
use super::{CellId, Program};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Index(DenseTable<CellId>);

impl Index {
    /// The cell under a key.
    pub(super) fn find<P: Program>(&self, cells: &Cells<P>, key: &P::Key) -> Option<CellId> {
        if let Some(subject) = P::subject(key) {
            return cells.about(subject, P::level(key));
        }
        let has_key = |id: &CellId| cells.has_key(*id, key);
        self.0.find(KeyHash::of(key).spread(), has_key).copied()
    }

    /// Adds a cell without a value, under a key that has none. Returns its number.
    pub(super) fn insert<P: Program>(&mut self, cells: &mut Cells<P>, key: P::Key) -> CellId {
        let hash = P::subject(&key).is_none().then(|| KeyHash::of(&key));
        let id = cells.insert(key);
        if let Some(hash) = hash {
            self.list(cells, hash, id);
        }
        id
    }

    /// Adds the only one of `cells` that the table lacks.
    fn list<P: Program>(&mut self, cells: &Cells<P>, hash: KeyHash, id: CellId) {
        let hash_of = |id: &CellId| KeyHash::of(&cells.key(*id)).spread();
        if self.0.fits(1) {
            self.0.insert_unique(hash.spread(), id, hash_of);
            return;
        }
        // The table would grow by reading the cells in its own order, with a cache miss for each.
        self.0 = DenseTable::with_capacity(self.0.len() + 1);
        for id in cells.ids().filter(|id| cells.subject(*id).is_none()) {
            self.0.insert_unique(hash_of(&id), id, hash_of);
        }
    }

    /// Removes the cell under a key. The caller has taken its value, members and edges.
    pub(super) fn remove<P: Program>(&mut self, cells: &mut Cells<P>, key: &P::Key, id: CellId) {
        if P::subject(key).is_none() {
            let hash = KeyHash::of(key).spread();
            self.0.remove(hash, |known| *known == id);
        }
        cells.remove(id);
    }
}

/// The hash of a key. The key's enum variant changes only the highest 7 bits. The table uses these
/// to distinguish adjacent entries, and the lowest bits to choose the position.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct KeyHash(pub(super) u32);

impl KeyHash {
    pub(super) fn of(key: &impl Hash) -> KeyHash {
        let mut hasher = KeyHasher::default();
        key.hash(&mut hasher);
        let [a, b, c, d, ..] = hasher.finish().to_le_bytes();
        KeyHash(u32::from_le_bytes([a, b, c, d]))
    }

    /// The table uses both the lowest and the highest bits of a hash.
    fn spread(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

#[derive(Default)]
struct KeyHasher {
    fields: FxHasher,
    variants: u64,
}

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.fields.write(bytes);
    }

    /// A derived `Hash` writes variants in this way.
    fn write_isize(&mut self, variant: isize) {
        let variant = variant.unsigned_abs() as u64;
        self.variants = self.variants.wrapping_mul(29).wrapping_add(variant);
    }

    fn finish(&self) -> u64 {
        self.fields.finish() ^ (self.variants << 25)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_the_same_fields_are_neighbours() {
        let [one, sibling, other] = [Ok(7_u64), Err(7_u64), Ok(8)].map(|it| KeyHash::of(&it).0);
        assert_ne!(one, sibling);
        assert_eq!(one << 7, sibling << 7);
        assert_ne!(one << 7, other << 7);
    }
}
