//! A sorted map from members to values: a single entry, a vector while it is small, and a tree once
//! it is large.
//!
//! The engine stores each of its sets, called *relations*, in such a map. Most have one member. The
//! smallest B-tree reserves space for eleven, which is too much for a hundred thousand relations.

use std::collections::BTreeMap;

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) enum Members<M, V> {
    One((M, V)),
    /// Sorted, each member once.
    Few(Vec<(M, V)>),
    Many(BTreeMap<M, V>),
}

impl<M: 'static, V: 'static> Members<M, V> {
    /// No members, for a relation that does not exist.
    pub(super) const NONE: &'static Members<M, V> = &Members::Few(Vec::new());
}

impl<M, V> Members<M, V> {
    pub(super) const EMPTY: Members<M, V> = Members::Few(Vec::new());
}

impl<M: Ord, V> Members<M, V> {
    pub(crate) fn get(&self, member: &M) -> Option<&V> {
        match self {
            Members::One((one, value)) => (one == member).then_some(value),
            Members::Few(few) => find(few, member)
                .ok()
                .and_then(|at| few.get(at))
                .map(|(_, value)| value),
            Members::Many(many) => many.get(member),
        }
    }

    pub(crate) fn contains(&self, member: &M) -> bool {
        self.get(member).is_some()
    }

    /// Returns the value of a member. Adds the member with this value if it is missing.
    pub(crate) fn get_or_insert(&mut self, member: M, value: V) -> &mut V {
        if matches!(self, Members::Few(few) if few.is_empty()) {
            *self = Members::One((member, value));
            let Members::One((_, value)) = self else {
                unreachable!("it was just assigned");
            };
            return value;
        }
        if matches!(self, Members::One((one, _)) if *one != member) {
            let mut few = Vec::with_capacity(2);
            few.extend(self.take_one());
            *self = Members::Few(few);
        }
        if let Members::Few(few) = self
            && few.len() >= FEW
            && find(few, &member).is_err()
        {
            *self = Members::Many(std::mem::take(few).into_iter().collect());
        }
        match self {
            Members::One((_, value)) => value,
            Members::Few(few) => {
                let at = find(few, &member).unwrap_or_else(|at| {
                    // Most relations do not grow, so no more space is reserved.
                    few.reserve_exact(1);
                    few.insert(at, (member, value));
                    at
                });
                &mut few[at].1
            }
            Members::Many(many) => many.entry(member).or_insert(value),
        }
    }

    pub(crate) fn remove(&mut self, member: &M) -> Option<V> {
        match self {
            Members::One((one, _)) if one != member => None,
            Members::One(_) => self.take_one().map(|(_, value)| value),
            Members::Few(few) => find(few, member).ok().map(|at| few.remove(at).1),
            Members::Many(many) => many.remove(member),
        }
    }

    /// Empties the map. Returns its entry if it had the form `One`.
    fn take_one(&mut self) -> Option<(M, V)> {
        match std::mem::take(self) {
            Members::One(one) => Some(one),
            Members::Few(_) | Members::Many(_) => None,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&M, &V)> {
        let (few, many) = match self {
            Members::One(one) => (std::slice::from_ref(one), None),
            Members::Few(few) => (&few[..], None),
            Members::Many(many) => (&[][..], Some(many)),
        };
        let few = few.iter().map(|(member, value)| (member, value));
        few.chain(many.into_iter().flatten())
    }

    /// The members, sorted.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &M> {
        self.iter().map(|(member, _)| member)
    }

    /// The lowest member.
    pub(crate) fn first(&self) -> Option<&M> {
        match self {
            Members::One((one, _)) => Some(one),
            Members::Few(few) => few.first().map(|(member, _)| member),
            Members::Many(many) => many.first_key_value().map(|(member, _)| member),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Members::One(_) => 1,
            Members::Few(few) => few.len(),
            Members::Many(many) => many.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<M, V> Default for Members<M, V> {
    fn default() -> Self {
        Members::EMPTY
    }
}

impl<M: Ord, V: PartialEq> PartialEq for Members<M, V> {
    /// Compares the entries, because equal maps may differ in form: one that was large once stays a
    /// tree.
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

fn find<M: Ord, V>(few: &[(M, V)], member: &M) -> Result<usize, usize> {
    few.binary_search_by(|(known, _)| known.cmp(member))
}

const FEW: usize = 16;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_tree_does(steps in proptest::collection::vec((0..40u8, 0..3u8), 0..200)) {
            let (mut members, mut model) = (Members::EMPTY, BTreeMap::new());
            for (member, step) in steps {
                if step == 0 {
                    prop_assert_eq!(members.remove(&member), model.remove(&member));
                } else {
                    let known = model.entry(member).or_insert(member);
                    prop_assert_eq!(&*members.get_or_insert(member, member), &*known);
                }
                prop_assert!(members.iter().eq(model.iter()));
                prop_assert_eq!(members.first(), model.keys().next());
                prop_assert_eq!(members.len(), model.len());
            }
            let rebuilt = model.into_iter().fold(Members::EMPTY, |mut all, (member, value)| {
                all.get_or_insert(member, value);
                all
            });
            prop_assert_eq!(members, rebuilt);
        }
    }
}
