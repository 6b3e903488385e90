//! The cells that read a cell: an array while there are few, then a list, and at last a hash set.
//!
//! Both cases are common: one cell with ten thousand readers, and ten thousand cells with one
//! reader each.
//!
//! Must not: take more than two words, because every cell has a set.

use rustc_hash::FxHashSet;

use super::CellId;

/// See the [module](self). The number before an array is that of its entries in use.
#[derive(Debug)]
pub(super) enum CellSet {
    Few(u8, [CellId; 3]),
    Several(u8, Box<[CellId; SEVERAL]>),
    /// Takes half the memory of a hash set.
    #[expect(clippy::box_collection, reason = "a vector takes three words")]
    Listed(Box<Vec<CellId>>),
    Many(Box<FxHashSet<CellId>>),
}

impl Default for CellSet {
    fn default() -> CellSet {
        CellSet::NONE
    }
}

impl CellSet {
    /// The empty set.
    pub(super) const NONE: CellSet = CellSet::Few(0, [0; 3]);

    /// Adds a cell that is not in the set.
    pub(super) fn add(&mut self, cell: CellId) {
        debug_assert!(!self.contains(cell));
        let (len, array) = match self {
            CellSet::Few(len, few) => (len, &mut few[..]),
            CellSet::Several(len, several) => (len, &mut several[..]),
            CellSet::Listed(list) if list.len() < LISTED => {
                if list.len() == list.capacity() {
                    list.reserve_exact(list.len() / 2);
                }
                return list.push(cell);
            }
            CellSet::Listed(list) => {
                *self = CellSet::Many(Box::new(list.iter().copied().chain([cell]).collect()));
                return;
            }
            CellSet::Many(many) => return many.extend([cell]),
        };
        let used = usize::from(*len);
        if used < array.len() {
            array[used] = cell;
            *len += 1;
        } else if used < SEVERAL {
            let mut several = Box::new([cell; SEVERAL]);
            several[..used].copy_from_slice(array);
            *self = CellSet::Several(*len + 1, several);
        } else {
            *self = CellSet::Listed(Box::new(array.iter().copied().chain([cell]).collect()));
        }
    }

    pub(super) fn contains(&self, cell: CellId) -> bool {
        let (array, many) = self.parts();
        array.contains(&cell) || many.is_some_and(|it| it.contains(&cell))
    }

    pub(super) fn remove(&mut self, cell: CellId) {
        let (len, array) = match self {
            CellSet::Few(len, few) => (len, &mut few[..]),
            CellSet::Several(len, several) => (len, &mut several[..]),
            CellSet::Listed(list) => {
                if let Some(at) = list.iter().position(|it| *it == cell) {
                    list.swap_remove(at);
                }
                return;
            }
            CellSet::Many(many) => {
                many.remove(&cell);
                return;
            }
        };
        if let Some(at) = array[..usize::from(*len)].iter().position(|it| *it == cell) {
            *len -= 1;
            array[at] = array[usize::from(*len)];
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        let (array, many) = self.parts();
        array.is_empty() && many.is_none_or(FxHashSet::is_empty)
    }

    /// The cells, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = CellId> {
        let (array, many) = self.parts();
        array.iter().chain(many.into_iter().flatten()).copied()
    }

    fn parts(&self) -> (&[CellId], Option<&FxHashSet<CellId>>) {
        match self {
            CellSet::Few(len, few) => (&few[..usize::from(*len)], None),
            CellSet::Several(len, several) => (&several[..usize::from(*len)], None),
            CellSet::Listed(list) => (list, None),
            CellSet::Many(many) => (&[], Some(many)),
        }
    }
}

/// Enough for the readers of a port, and for those of a workload with a few pods.
const SEVERAL: usize = 8;
/// Most cells of a list. Searching it takes about as long as two cache misses.
const LISTED: usize = if cfg!(test) { 20 } else { 512 };

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_set_does(steps in proptest::collection::vec((0..40u32, 0..3u8), 0..200)) {
            let (mut readers, mut model) = (CellSet::default(), BTreeSet::new());
            for (number, step) in steps {
                match step {
                    0 => {
                        readers.remove(number);
                        model.remove(&number);
                    }
                    _ => {
                        prop_assert_eq!(readers.contains(number), model.contains(&number));
                        if model.insert(number) {
                            readers.add(number);
                        }
                    }
                }
                let mut all: Vec<CellId> = readers.iter().collect();
                all.sort_unstable();
                prop_assert!(all.iter().eq(&model));
                prop_assert_eq!(readers.is_empty(), model.is_empty());
            }
        }
    }
}
