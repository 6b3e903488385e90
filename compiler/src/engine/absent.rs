//! The reads of sparse cells that do not exist.
//!
//! Each pod asks whether a route names its address, and whether an ACL names its port. Few are
//! named, and an empty cell for each answer would take a hundred bytes. Such a read is recorded by
//! the hash of its key instead, which takes a tenth. After a collision, a reader is computed again
//! without need.

use std::collections::BTreeSet;

use super::index::KeyHash;
use super::{CELLS_MAX, CellId};

/// Each read with its reader.
#[derive(Debug, Default)]
pub(super) struct Absent(BTreeSet<(CellId, CellId)>);

impl Absent {
    /// Records a read. Returns the number that stands for the missing cell, and that no cell has.
    pub(super) fn insert(&mut self, hash: KeyHash, reader: CellId) -> CellId {
        self.0.insert((number(hash), reader));
        number(hash)
    }

    /// Ends a read. Returns false if it is that of a cell.
    pub(super) fn remove(&mut self, read: CellId, reader: CellId) -> bool {
        if read >= CELLS_MAX {
            self.0.remove(&(read, reader));
        }
        read >= CELLS_MAX
    }

    /// Returns the cells that may have read a key.
    pub(super) fn readers(&self, hash: KeyHash) -> impl Iterator<Item = CellId> {
        let read = number(hash);
        let all = self.0.range((read, 0)..=(read, CellId::MAX));
        all.map(|(_, reader)| *reader)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

fn number(hash: KeyHash) -> CellId {
    CELLS_MAX | hash.0
}
