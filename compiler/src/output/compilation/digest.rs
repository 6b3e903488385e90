//! Digests: short sums of flows or groups (*entries*), which show whether two sets of them differ.
//!
//! The entries of one kind are divided into [`PARTS`]: flows by their table, and groups by the last
//! byte of their number. Each part has a digest. It does not depend on the order of the entries, so
//! a change costs one hash.
//!
//! Must not: replace a comparison of the entries. Equal digests may only postpone that.

use std::hash::{DefaultHasher, Hasher as _};
use std::ops::{Add, Sub};

use super::{CompiledFlow, CompiledGroup};
use crate::pipeline::table;

/// Number of parts of one kind of entries.
pub const PARTS: usize = 256;
/// Number of the table in which a switch stores its digests.
pub const MARKER_TABLE: u8 = table::MARKERS.get();

/// The digest of some entries, or the difference of two digests. All sums wrap around.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Digest {
    /// Number of entries.
    pub count: u32,
    /// Sum of their hashes.
    pub sum: u64,
    /// Sum of the hashes of groups, each multiplied by the number of its group.
    pub weighted: u64,
}

/// An entry with a digest.
pub trait Digested {
    /// Returns its part, and its digest.
    fn digest(&self) -> (u8, Digest);
}

/// The digests of those parts that have had an entry, sorted by part.
#[derive(Clone, Default, Debug)]
pub struct Digests(Vec<(u8, Digest)>);

impl Digest {
    /// Returns the part of a group.
    #[must_use]
    pub fn part_of(group: u32) -> u8 {
        group.to_le_bytes()[0]
    }

    /// Returns the number of the group that explains this difference: one that was added, changed
    /// or removed. `None` if there are several, or none.
    #[must_use]
    pub fn only_group(self) -> Option<u32> {
        // `weighted` is `sum` times the number. Only an odd factor has an inverse, and each step of
        // Newton's method doubles the correct bits of that.
        let shift = Some(self.sum.trailing_zeros()).filter(|it| *it <= u32::BITS)?;
        let odd = self.sum >> shift;
        let improve = |it: u64, _| it.wrapping_mul(2u64.wrapping_sub(odd.wrapping_mul(it)));
        let quotient = (self.weighted >> shift).wrapping_mul((0..4).fold(odd, improve));
        let number = u32::try_from(quotient & u64::from(u32::MAX)).ok()?;
        (self.sum.wrapping_mul(number.into()) == self.weighted).then_some(number)
    }

    /// Another version of Rust may have another hash. Then all parts seem to differ, once.
    pub(super) fn of(message: &[u8], number: u32) -> Digest {
        let mut hasher = DefaultHasher::new();
        hasher.write(message);
        let sum = hasher.finish();
        Digest {
            count: 1,
            sum,
            weighted: sum.wrapping_mul(number.into()),
        }
    }
}

impl Digests {
    /// Takes one entry out, and another one in.
    pub fn replace<V: Digested>(&mut self, old: Option<&V>, new: Option<&V>) {
        let negated = |(part, digest)| (part, Digest::default() - digest);
        let changes = [old.map(V::digest).map(negated), new.map(V::digest)];
        for (part, change) in changes.into_iter().flatten() {
            match self.0.binary_search_by_key(&part, |it| it.0) {
                Ok(at) => self.0[at].1 = self.0[at].1 + change,
                Err(at) => {
                    // Each session has a list, which seldom grows once it is filled.
                    self.0.reserve_exact(1);
                    self.0.insert(at, (part, change));
                }
            }
        }
    }

    /// Returns the parts with their digests.
    pub fn iter(&self) -> impl Iterator<Item = (u8, Digest)> {
        self.0.iter().copied()
    }
}

impl Digested for CompiledFlow {
    fn digest(&self) -> (u8, Digest) {
        (self.key().table(), self.packed.read(|it| Digest::of(it, 0)))
    }
}

impl Digested for CompiledGroup {
    fn digest(&self) -> (u8, Digest) {
        (Digest::part_of(self.id), Digest::of(self.add(), self.id))
    }
}

impl Add for Digest {
    type Output = Digest;

    fn add(self, other: Digest) -> Digest {
        Digest {
            count: self.count.wrapping_add(other.count),
            sum: self.sum.wrapping_add(other.sum),
            weighted: self.weighted.wrapping_add(other.weighted),
        }
    }
}

impl Sub for Digest {
    type Output = Digest;

    fn sub(self, other: Digest) -> Digest {
        Digest {
            count: self.count.wrapping_sub(other.count),
            sum: self.sum.wrapping_sub(other.sum),
            weighted: self.weighted.wrapping_sub(other.weighted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_names_its_group_if_there_is_only_one() {
        for number in (0..=u32::MAX).step_by(4_294_967) {
            let [old, new] = [0, 1].map(|it| Digest::of(&(number ^ it).to_le_bytes(), number));
            for difference in [new, new - old, Digest::default() - old] {
                assert_eq!(difference.only_group(), Some(number));
                let other = Digest::of(b"other", number ^ 256);
                assert_eq!((difference + other).only_group(), None);
            }
        }
        assert_eq!(Digest::default().only_group(), None);
    }
}
