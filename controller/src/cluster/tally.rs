//! How many nodes have each value, so that the lowest value is found without a visit of each node.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Tally<T>(BTreeMap<T, usize>);

impl<T: Copy + Ord> Tally<T> {
    /// Sets the value of one node, which is stored in `place`.
    pub(super) fn set(&mut self, place: &mut Option<T>, value: Option<T>) {
        if let Some(old) = std::mem::replace(place, value)
            && let Entry::Occupied(mut count) = self.0.entry(old)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        if let Some(value) = value {
            *self.0.entry(value).or_default() += 1;
        }
    }

    /// Returns the values that some node has, in ascending order.
    pub(super) fn values(&self) -> impl Iterator<Item = T> {
        self.0.keys().copied()
    }

    /// Returns the lowest value above `limit`.
    pub(super) fn first_above(&self, limit: T) -> Option<T> {
        let mut above = self.0.range((Bound::Excluded(limit), Bound::Unbounded));
        above.next().map(|(value, _)| *value)
    }
}

impl<T> Default for Tally<T> {
    fn default() -> Self {
        Tally(BTreeMap::new())
    }
}
