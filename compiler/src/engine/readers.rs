//! The cells that read a cell: a vector while there are few, and a hash set once there are many.
//!
//! Both cases are common: one cell with ten thousand readers, and ten thousand cells with one reader each.
//!
//! Must not: contain a reader twice.

use rustc_hash::FxHashSet;
use smallvec::SmallVec;

use super::CellId;

/// See the [module](self).
#[derive(Debug)]
pub(super) enum Readers {
    /// Each once. Most cells have so few that these need no allocation.
    Few(SmallVec<[CellId; 3]>),
    Many(Box<FxHashSet<CellId>>),
}

impl Readers {
    pub(super) fn new() -> Readers {
        Readers::Few(SmallVec::new())
    }

    pub(super) fn insert(&mut self, reader: CellId) {
        match self {
            Readers::Few(few) if few.contains(&reader) => {}
            Readers::Few(few) if few.len() < FEW => few.push(reader),
            Readers::Few(few) => {
                let mut many: FxHashSet<CellId> = few.drain(..).collect();
                many.insert(reader);
                *self = Readers::Many(Box::new(many));
            }
            Readers::Many(many) => {
                many.insert(reader);
            }
        }
    }

    pub(super) fn remove(&mut self, reader: CellId) {
        match self {
            Readers::Few(few) => few.retain(|known| *known != reader),
            Readers::Many(many) => {
                many.remove(&reader);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Readers::Few(few) => few.is_empty(),
            Readers::Many(many) => many.is_empty(),
        }
    }

    pub(super) fn to_vec(&self) -> Vec<CellId> {
        match self {
            Readers::Few(few) => few.to_vec(),
            Readers::Many(many) => many.iter().copied().collect(),
        }
    }
}

const FEW: usize = 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_set_does(steps in proptest::collection::vec((0..40u32, 0..3u8), 0..200)) {
            let (mut readers, mut model) = (Readers::new(), BTreeSet::new());
            for (number, step) in steps {
                match step {
                    0 => {
                        readers.remove(number);
                        model.remove(&number);
                    }
                    _ => {
                        readers.insert(number);
                        model.insert(number);
                    }
                }
                let mut all = readers.to_vec();
                all.sort_unstable();
                prop_assert!(all.iter().eq(&model));
                prop_assert_eq!(readers.is_empty(), model.is_empty());
            }
        }
    }
}
