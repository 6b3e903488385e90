//! Finds the cells that are *about a subject*, such as a row, without a search for each.
//!
//! ```text
//!   subject ──hash table──▶ number ──page──▶ an array for each level ──▶ cell
//! ```
//!
//! A subject has about ten cells, which mostly read each other. So it gets a number once, and its
//! cells store that number instead of a key. Subjects share a page if their first cells have the
//! same level. They are then of one type, and fill the same arrays.
//!
//! Invariant: a subject has a number exactly while it has a cell.

use std::hash::{BuildHasher as _, Hash};

use rustc_hash::FxBuildHasher;
use weft_schema::internal::DenseTable;

use super::CellId;

/// The number of a subject.
pub(super) type Number = u32;

/// See the [module](self).
pub(super) struct Subjects<S> {
    pages: Vec<Page<S>>,
    numbers: DenseTable<Number>,
    /// By the level of their page: the numbers that no subject has. The last is used first.
    free: Vec<Vec<Number>>,
    /// The subject that the next look-ups probably name.
    expected: Option<(S, Number)>,
}

struct Page<S> {
    /// Level of the first cell of each subject.
    origin: usize,
    /// Each with the number of its cells, which is 0 for a free entry.
    subjects: Vec<(S, u16)>,
    /// The levels that have an array.
    levels: Vec<u16>,
    /// In the order of `levels`. An entry without a cell is [`NONE`].
    arrays: Vec<[CellId; PAGE]>,
}

impl<S: Copy + Eq + Hash> Subjects<S> {
    pub(super) fn new(levels: usize) -> Subjects<S> {
        assert!(u16::try_from(levels).is_ok(), "levels have 16 bits");
        Subjects {
            pages: Vec::new(),
            numbers: DenseTable::default(),
            free: vec![Vec::new(); levels],
            expected: None,
        }
    }

    /// Returns the subject that has a number.
    pub(super) fn get(&self, number: Number) -> S {
        subject_in(&self.pages, number)
    }

    /// Makes the look-ups of a subject quicker, until the next call.
    pub(super) fn expect(&mut self, number: Number) {
        self.expected = Some((self.get(number), number));
    }

    /// Returns the cell of a level that is about a subject.
    pub(super) fn find(&self, subject: S, level: usize) -> Option<CellId> {
        let (page, at) = place_of(self.number_of(subject)?);
        let page = &self.pages[page];
        Some(page.arrays[page.array_of(level)?][at]).filter(|it| *it != NONE)
    }

    /// Adds a cell that [`Subjects::find`] does not find. Returns the number of its subject.
    pub(super) fn insert(&mut self, subject: S, level: usize, cell: CellId) -> Number {
        let known = self.number_of(subject);
        let number = known.unwrap_or_else(|| self.add(subject, level));
        let (page, at) = place_of(number);
        let page = &mut self.pages[page];
        let array = page.array_of(level).unwrap_or_else(|| {
            page.levels.extend(u16::try_from(level));
            page.arrays.reserve_exact(1);
            page.arrays.push([NONE; PAGE]);
            page.arrays.len() - 1
        });
        page.arrays[array][at] = cell;
        page.subjects[at].1 += 1;
        number
    }

    /// Reverts [`Subjects::insert`].
    pub(super) fn remove(&mut self, number: Number, level: usize) {
        let (page, at) = place_of(number);
        let page = &mut self.pages[page];
        let array = page.array_of(level).expect("the cell was inserted");
        page.arrays[array][at] = NONE;
        let (subject, cells) = &mut page.subjects[at];
        *cells -= 1;
        if *cells == 0 {
            let hash = FxBuildHasher.hash_one(*subject);
            self.numbers.remove(hash, |it| *it == number);
            self.free[page.origin].push(number);
            self.expected.take_if(|it| it.1 == number);
        }
    }

    fn number_of(&self, subject: S) -> Option<Number> {
        if let Some((_, number)) = self.expected.filter(|it| it.0 == subject) {
            return Some(number);
        }
        let hash = FxBuildHasher.hash_one(subject);
        let is_it = |number: &Number| self.get(*number) == subject;
        self.numbers.find(hash, is_it).copied()
    }

    /// Gives a number to a subject without cells.
    fn add(&mut self, subject: S, level: usize) -> Number {
        let free = &mut self.free[level];
        if free.is_empty() {
            let first = self.pages.len() * PAGE;
            let numbers = (first..first + PAGE).rev();
            free.extend(numbers.filter_map(|it| Number::try_from(it).ok()));
            self.pages.push(Page {
                origin: level,
                subjects: vec![(subject, 0); PAGE],
                levels: Vec::new(),
                arrays: Vec::new(),
            });
        }
        let number = free.pop().expect("fewer than 2^32 subjects fit in memory");
        let (page, at) = place_of(number);
        self.pages[page].subjects[at].0 = subject;
        let hash_of = |it: &Number| FxBuildHasher.hash_one(subject_in(&self.pages, *it));
        self.numbers
            .insert_unique(hash_of(&number), number, hash_of);
        self.expected = Some((subject, number));
        number
    }
}

impl<S> Page<S> {
    fn array_of(&self, level: usize) -> Option<usize> {
        self.levels.iter().position(|it| usize::from(*it) == level)
    }
}

fn subject_in<S: Copy>(pages: &[Page<S>], number: Number) -> S {
    let (page, at) = place_of(number);
    pages[page].subjects[at].0
}

/// Returns the page of a number, and its position there.
const fn place_of(number: Number) -> (usize, usize) {
    (number as usize / PAGE, number as usize % PAGE)
}

/// Subjects of a page.
const PAGE: usize = 128;
/// No cell has this number.
const NONE: CellId = CellId::MAX;

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_map_does(
            steps in prop::collection::vec((0..400u16, 0..2usize, any::<bool>()), 0..1_500),
        ) {
            let (mut subjects, mut model) = (Subjects::new(2), BTreeMap::new());
            for (cell, (subject, level, is_expected)) in (0..).zip(steps) {
                let known: Option<(CellId, Number)> = model.remove(&(subject, level));
                prop_assert_eq!(subjects.find(subject, level), known.map(|it| it.0));
                if let Some((_, number)) = known {
                    prop_assert_eq!(subjects.get(number), subject);
                    if is_expected {
                        subjects.expect(number);
                    }
                    subjects.remove(number, level);
                } else {
                    model.insert((subject, level), (cell, subjects.insert(subject, level, cell)));
                }
            }
            let with_cells = BTreeSet::from_iter(model.keys().map(|it| it.0));
            prop_assert_eq!(subjects.numbers.len(), with_cells.len());
        }
    }

    #[test]
    fn subjects_that_come_and_go_need_one_page() {
        let mut subjects = Subjects::new(1);
        for subject in 0..1_000 {
            let number = subjects.insert(subject, 0, 7);
            subjects.remove(number, 0);
        }
        assert_eq!(subjects.pages.len(), 1);
    }
}
