//! The engine's cells (its cached values), by number, in blocks of fixed size. A single vector of a
//! hundred thousand cells would be copied when it grows, and reserve space for as many again.

use std::ops::{Index, IndexMut};

use super::CellId;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Cells<T>(Vec<Vec<T>>);

impl<T> Cells<T> {
    /// No cells.
    pub(super) const EMPTY: Cells<T> = Cells(Vec::new());

    /// Appends a cell and returns its number.
    pub(super) fn push(&mut self, cell: T) -> CellId {
        if self.0.last().is_none_or(|last| last.len() == BLOCK) {
            self.0.push(Vec::with_capacity(BLOCK));
        }
        let full = self.0.len() - 1;
        let last = &mut self.0[full];
        last.push(cell);
        CellId::try_from(full * BLOCK + last.len() - 1)
            .expect("fewer than 2^32 cells fit in memory")
    }

    /// Every cell, by number.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flatten()
    }
}

impl<T> Index<CellId> for Cells<T> {
    type Output = T;

    fn index(&self, id: CellId) -> &T {
        &self.0[id as usize / BLOCK][id as usize % BLOCK]
    }
}

impl<T> IndexMut<CellId> for Cells<T> {
    fn index_mut(&mut self, id: CellId) -> &mut T {
        &mut self.0[id as usize / BLOCK][id as usize % BLOCK]
    }
}

const BLOCK: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_found_by_the_number_they_were_given() {
        let mut cells = Cells::EMPTY;
        for number in 0..1000 {
            assert_eq!(cells.push(number), number);
        }
        cells[700] = 7;
        assert_eq!(
            (cells[0], cells[255], cells[256], cells[999]),
            (0, 255, 256, 999)
        );
        assert_eq!((cells[700], cells.iter().count()), (7, 1000));
    }
}
