//! A sorted map and a sorted set: a single entry, a vector while small, and a tree once large.
//!
//! weft has such a collection for each pod, workload and policy, and most have one or two entries.
//! The smallest B-tree reserves space for eleven. Others have an entry for each pod of a node or a
//! namespace, and a third of a tree or a hash table would be empty.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct SmallMap<K, V>(Form<K, V>);

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct SmallSet<T>(SmallMap<T, ()>);

#[derive(Clone, Debug)]
enum Form<K, V> {
    One((K, V)),
    /// Sorted, each key once.
    Few(Vec<(K, V)>),
    Many(BTreeMap<K, V>),
}

impl<K: 'static, V: 'static> SmallMap<K, V> {
    /// An empty map, in place of one that does not exist.
    pub const NONE: &'static SmallMap<K, V> = &SmallMap(Form::Few(Vec::new()));
}

impl<K: Ord, V> SmallMap<K, V> {
    /// Returns the stored key that equals `key`, and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let entry = match &self.0 {
            Form::One(one) => Some(one).filter(|it| it.0.borrow() == key),
            Form::Few(few) => few.get(find(few, key).ok()?),
            Form::Many(many) => return many.get_key_value(key),
        };
        entry.map(|(key, value)| (key, value))
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        Some(self.get_key_value(key)?.1)
    }

    /// Returns the value of a key, to change it.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match &mut self.0 {
            Form::One((one, value)) => (one == key).then_some(value),
            Form::Few(few) => {
                let at = find(few, key).ok()?;
                few.get_mut(at).map(|(_, value)| value)
            }
            Form::Many(many) => many.get_mut(key),
        }
    }

    /// Returns whether a key has a value.
    pub fn contains(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Sets the value of a key, and returns the one before.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let mut value = Some(value);
        let stored = self.get_or_insert_with(key, || value.take().expect("it is called once"));
        value.map(|new| std::mem::replace(stored, new))
    }

    /// Returns the value of a key. Adds the key with this value if it is missing.
    pub fn get_or_insert(&mut self, key: K, value: V) -> &mut V {
        self.get_or_insert_with(key, || value)
    }

    #[expect(clippy::indexing_slicing, reason = "the entry was found or inserted")]
    fn get_or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        if matches!(&self.0, Form::Few(few) if few.is_empty()) {
            self.0 = Form::One((key, value()));
            let Form::One((_, value)) = &mut self.0 else {
                unreachable!("it was just assigned");
            };
            return value;
        }
        if matches!(&self.0, Form::One((one, _)) if *one != key) {
            let mut few = Vec::with_capacity(2);
            few.extend(self.take_one());
            self.0 = Form::Few(few);
        }
        if let Form::Few(few) = &mut self.0
            && few.len() >= FEW
            && find(few, &key).is_err()
        {
            self.0 = Form::Many(std::mem::take(few).into_iter().collect());
        }
        match &mut self.0 {
            Form::One((_, value)) => value,
            Form::Few(few) => {
                let at = find(few, &key).unwrap_or_else(|at| {
                    // Most maps do not grow, so little space is reserved.
                    if few.len() == few.capacity() {
                        few.reserve_exact(few.len().div_ceil(8));
                    }
                    few.insert(at, (key, value()));
                    at
                });
                &mut few[at].1
            }
            Form::Many(many) => many.entry(key).or_insert_with(value),
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        match &mut self.0 {
            Form::One((one, _)) if one != key => None,
            Form::One(_) => self.take_one().map(|(_, value)| value),
            Form::Few(few) => find(few, key).ok().map(|at| few.remove(at).1),
            Form::Many(many) => many.remove(key),
        }
    }

    /// Empties the map. Returns its entry if it had the form `One`.
    fn take_one(&mut self) -> Option<(K, V)> {
        match std::mem::take(self).0 {
            Form::One(one) => Some(one),
            Form::Few(_) | Form::Many(_) => None,
        }
    }

    /// The entries, sorted.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let (few, many) = self.parts();
        let few = few.iter().map(|(key, value)| (key, value));
        few.chain(many.into_iter().flatten())
    }

    /// The keys, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// The values, sorted by key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Like [`SmallMap::values`], to change them.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let (few, many) = match &mut self.0 {
            Form::One(one) => (std::slice::from_mut(one), None),
            Form::Few(few) => (few.as_mut_slice(), None),
            Form::Many(many) => (Default::default(), Some(many.values_mut())),
        };
        let few = few.iter_mut().map(|(_, value)| value);
        few.chain(many.into_iter().flatten())
    }

    /// The lowest key.
    pub fn first(&self) -> Option<&K> {
        self.keys().next()
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        let (few, many) = self.parts();
        many.map_or(few.len(), BTreeMap::len)
    }

    /// Returns whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn parts(&self) -> Parts<'_, K, V> {
        match &self.0 {
            Form::One(one) => (std::slice::from_ref(one), None),
            Form::Few(few) => (few, None),
            Form::Many(many) => (&[], Some(many)),
        }
    }
}

/// The entries of a map. At most one of the two has any.
type Parts<'a, K, V> = (&'a [(K, V)], Option<&'a BTreeMap<K, V>>);

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap(Form::Few(Vec::new()))
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SmallMap<K, V> {
    /// Compares the entries, because equal maps may differ in form: one that was large once stays a
    /// tree.
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<T: 'static> SmallSet<T> {
    /// An empty set, in place of one that does not exist.
    pub const NONE: &'static SmallSet<T> = &SmallSet(SmallMap(Form::Few(Vec::new())));
}

impl<T: Ord> SmallSet<T> {
    /// Adds a member. Returns true if it is new.
    pub fn insert(&mut self, member: T) -> bool {
        let before = self.0.len();
        self.0.get_or_insert(member, ());
        self.0.len() > before
    }

    /// Removes a member. Returns true if it was there.
    pub fn remove(&mut self, member: &T) -> bool {
        self.0.remove(member).is_some()
    }

    /// Returns whether this is a member.
    pub fn contains(&self, member: &T) -> bool {
        self.0.contains(member)
    }

    /// The members, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.keys()
    }

    /// The members that are not below `lowest`, sorted.
    pub fn iter_from(&self, lowest: T) -> impl Iterator<Item = &T> {
        let (few, many) = self.0.parts();
        let few = few.iter().skip(few.partition_point(|it| it.0 < lowest));
        let many = many.map(|it| it.range(lowest..)).into_iter().flatten();
        few.map(|it| &it.0).chain(many.map(|it| it.0))
    }

    /// Returns whether there is no member.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T> Default for SmallSet<T> {
    fn default() -> Self {
        SmallSet(SmallMap::default())
    }
}

impl<T: Ord> Extend<T> for SmallSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, members: I) {
        for member in members {
            self.insert(member);
        }
    }
}

impl<T: Ord> FromIterator<T> for SmallSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(members: I) -> Self {
        let mut members = Vec::from_iter(members.into_iter().map(|it| (it, ())));
        members.sort_unstable();
        members.dedup();
        SmallSet(SmallMap(match members.len() {
            1 => Form::One(members.swap_remove(0)),
            0..=FEW => Form::Few(members.into_boxed_slice().into()),
            _ => Form::Many(members.into_iter().collect()),
        }))
    }
}

fn find<K: Borrow<Q>, Q: Ord + ?Sized, V>(few: &[(K, V)], key: &Q) -> Result<usize, usize> {
    few.binary_search_by(|(known, _)| known.borrow().cmp(key))
}

/// Most entries of a vector: more than a node has pods. An insertion moves a few kilobytes.
const FEW: usize = if cfg!(test) { 16 } else { 256 };

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_map_does_what_a_tree_does(steps in prop::collection::vec((0..40u8, 0..4u8), 0..200)) {
            let (mut map, mut model) = (SmallMap::default(), BTreeMap::new());
            for (key, step) in steps {
                prop_assert_eq!(map.get_key_value(&key), model.get_key_value(&key));
                prop_assert_eq!(map.get_mut(&key), model.get_mut(&key));
                if step == 0 {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                } else if step == 1 {
                    prop_assert_eq!(map.insert(key, key), model.insert(key, key));
                } else {
                    let known = model.entry(key).or_insert(step);
                    prop_assert_eq!(&*map.get_or_insert(key, step), &*known);
                }
                prop_assert!(map.iter().eq(model.iter()));
                prop_assert!(map.values_mut().eq(model.values_mut()));
                prop_assert_eq!(map.first(), model.keys().next());
                prop_assert_eq!(map.len(), model.len());
            }
            let rebuilt = model.into_iter().fold(SmallMap::default(), |mut all, (key, value)| {
                all.insert(key, value);
                all
            });
            prop_assert_eq!(map, rebuilt);
        }

        #[test]
        fn a_set_does_what_a_tree_does(steps in prop::collection::vec((0..40u8, 0..3u8), 0..200)) {
            let (mut set, mut model) = (SmallSet::default(), BTreeSet::new());
            for (member, step) in steps {
                match step {
                    0 => prop_assert_eq!(set.remove(&member), model.remove(&member)),
                    _ => prop_assert_eq!(set.insert(member), model.insert(member)),
                }
                prop_assert!(set.iter_from(member).eq(model.range(member..)));
            }
            let twice = SmallSet::from_iter(model.iter().rev().chain(&model).copied());
            prop_assert!(twice.iter().eq(&model));
        }
    }
}
