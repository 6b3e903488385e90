//! Finds the cell under a key. It stores only the cells' numbers and hashes, because the keys are in the cells, and a copy of each would take much memory.
//!
//! Must not: hold a key.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use super::cells::Cells;
use super::{Cell, CellId, Program};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Index(HashTable<(CellId, u32)>);

impl Index {
    /// The cell under a key.
    pub(super) fn find<P: Program>(&self, cells: &Cells<Cell<P>>, key: &P::Key) -> Option<CellId> {
        let hash = hash(key);
        let has_key =
            |(id, known): &(CellId, u32)| *known == hash && cells[*id].key.as_ref() == Some(key);
        self.0.find(spread(hash), has_key).map(|(id, _)| *id)
    }

    /// Adds a cell. Its key must be new.
    pub(super) fn insert<P: Program>(&mut self, cells: &Cells<Cell<P>>, id: CellId) {
        let hash = cells[id].key.as_ref().map_or(0, hash);
        // With its own copy of the hashes, the table grows without reading every cell.
        self.0
            .insert_unique(spread(hash), (id, hash), |(_, hash)| spread(*hash));
    }

    /// Removes the cell that had this key.
    pub(super) fn remove(&mut self, key: &impl Hash, id: CellId) {
        if let Ok(entry) = self
            .0
            .find_entry(spread(hash(key)), |(known, _)| *known == id)
        {
            entry.remove();
        }
    }
}

fn hash(key: &impl Hash) -> u32 {
    let [a, b, c, d, ..] = FxBuildHasher.hash_one(key).to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}

/// The table uses both the lowest and the highest bits of a hash.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
