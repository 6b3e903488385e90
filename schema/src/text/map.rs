//! A sorted map from string to string, for columns such as `external_ids`.
//!
//! The rows of pods, Services and policies have the same few keys. So a map with only
//! [usual keys](crate::words::usual_keys) stores a bit for each, and takes a third of the memory.
//!
//! Invariant: equal maps have the same form.

use std::fmt;
use std::sync::Arc;

use weft_ovsdb::{Atom, AtomType, BaseType, ColumnType, Datum, Map};

use super::is_text;
use crate::column::{Shape, Value};
use crate::words::{self, usual_keys};

/// See the [module](self).
#[derive(Clone, PartialEq, Eq)]
pub struct TextMap(Form);

#[derive(Clone, PartialEq, Eq)]
enum Form {
    /// The positions of its keys among the usual ones, as bits, and their values. Not empty.
    Usual(u32, Arc<[Arc<str>]>),
    Other(Map),
}

impl TextMap {
    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.shared(key).map(|it| &**it)
    }

    /// Returns the value of a key, for callers that keep it.
    #[must_use]
    pub fn shared(&self, key: &str) -> Option<&Arc<str>> {
        let pairs = match &self.0 {
            // A key of another length is not even read.
            Form::Usual(bits, values) => {
                return values.get(keys(*bits).position(|it| **it == *key)?);
            }
            Form::Other(map) => map.as_slice(),
        };
        let at = match pairs.len() {
            ..=SCANNED_MAX => pairs.iter().position(|it| it.0.as_str() == Some(key)),
            _ => (pairs.binary_search_by(|it| it.0.as_str().cmp(&Some(key)))).ok(),
        };
        text_of(&pairs.get(at?)?.1)
    }

    /// Returns whether a key has a value.
    #[must_use]
    pub fn contains_key(&self, key: &str) -> bool {
        self.shared(key).is_some()
    }

    /// Like [`keys::is_true`](crate::keys::is_true).
    #[must_use]
    pub fn is_true(&self, key: &str) -> bool {
        self.get(key)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// Returns the pairs in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let (bits, values, others) = match &self.0 {
            Form::Usual(bits, values) => (*bits, &values[..], &[][..]),
            Form::Other(map) => (0, &[][..], map.as_slice()),
        };
        let usual = keys(bits).zip(values).map(|(key, it)| (&**key, &**it));
        usual.chain((others.iter()).filter_map(|(key, it)| key.as_str().zip(it.as_str())))
    }

    /// Returns the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &str> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &str> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// Sets the value of a key. Copies the list of pairs.
    pub fn insert(&mut self, key: &str, value: impl Into<Arc<str>>) {
        let mut map = self.to_map();
        map.insert(word(key), Atom::String(value.into()));
        *self = TextMap::of(&map);
    }

    /// Removes a key. Copies the list of pairs.
    pub fn remove(&mut self, key: &str) {
        let mut map = self.to_map();
        map.remove(&word(key));
        *self = TextMap::of(&map);
    }

    /// Converts a map that contains only strings.
    fn of(map: &Map) -> TextMap {
        TextMap::usual(map.as_slice()).unwrap_or_else(|| TextMap(Form::Other(map.clone())))
    }

    /// Returns `None` unless there are pairs, and their keys are usual, ascending and distinct.
    fn usual(pairs: &[(Atom, Atom)]) -> Option<TextMap> {
        let mut usual = usual_keys().iter().zip(0..u32::BITS);
        let bits = pairs.iter().try_fold(0, |bits, (key, _)| {
            let (_, position) = usual.find(|(it, _)| Some(&***it) == key.as_str())?;
            Some(bits | 1 << position)
        })?;
        let values = pairs
            .iter()
            .map(|it| text_of(&it.1).cloned().unwrap_or_default());
        (bits != 0).then(|| TextMap(Form::Usual(bits, values.collect())))
    }

    fn to_map(&self) -> Map {
        match &self.0 {
            Form::Usual(bits, values) => {
                let mut keys = keys(*bits).cloned();
                let pair = |it: &Arc<str>| (keys.next().unwrap_or_default(), Arc::clone(it));
                values.iter().map(pair).collect()
            }
            Form::Other(map) => map.clone(),
        }
    }
}

impl Default for TextMap {
    fn default() -> TextMap {
        TextMap(Form::Other(Map::new()))
    }
}

impl fmt::Debug for TextMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// If several pairs have the same key, the last one counts.
impl<K: AsRef<str>, V: Into<Arc<str>>> FromIterator<(K, V)> for TextMap {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> TextMap {
        let atoms = |(key, value): (K, V)| (word(key.as_ref()), Atom::String(value.into()));
        let mut pairs = Vec::from_iter(pairs.into_iter().map(atoms));
        pairs.sort_by(|one, other| one.0.cmp(&other.0));
        TextMap::usual(&pairs).unwrap_or_else(|| TextMap::of(&pairs.into_iter().collect()))
    }
}

impl Value for TextMap {
    const SHAPE: Shape = Shape::Map;

    fn column_type() -> ColumnType {
        let text = || BaseType::new(AtomType::String);
        ColumnType::map(text(), text())
    }

    fn from_datum(datum: &Datum) -> Option<TextMap> {
        match datum {
            Datum::Map(map) if map.keys().chain(map.values()).all(is_text) => {
                Some(TextMap::of(map))
            }
            // Some messages write an empty map as an empty set.
            Datum::Set(set) if set.is_empty() => Some(TextMap::default()),
            _ => None,
        }
    }

    fn to_datum(&self) -> Datum {
        Datum::Map(self.to_map())
    }
}

/// Returns the usual keys at the positions of these bits.
fn keys(mut bits: u32) -> impl Iterator<Item = &'static Arc<str>> + Clone {
    let usual = usual_keys();
    std::iter::from_fn(move || {
        let key = usual.get(usize::try_from(bits.trailing_zeros()).ok()?)?;
        bits &= bits.wrapping_sub(1);
        Some(key)
    })
}

fn text_of(atom: &Atom) -> Option<&Arc<str>> {
    match atom {
        Atom::String(text) => Some(text),
        _ => None,
    }
}

fn word(key: &str) -> Atom {
    Atom::String(words::text(key))
}

/// Most pairs of a map in which a scan is faster than a binary search.
const SCANNED_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_does_what_a_map_does(steps in prop::collection::vec((0..36usize, 0..3u8), 0..40)) {
            let (mut map, mut model) = (TextMap::default(), BTreeMap::new());
            for (number, step) in steps {
                let key = usual_keys().get(number).map_or("rare", |it| &**it);
                match step {
                    0 => (map.remove(key), model.remove(key)),
                    _ => (map.insert(key, format!("{step}")), model.insert(key, format!("{step}"))),
                };
                prop_assert_eq!(map.get(key), model.get(key).map(String::as_str));
                prop_assert!(map.iter().eq(model.iter().map(|(key, it)| (*key, &**it))));
                prop_assert_eq!(&map, &TextMap::from_iter(model.clone()));
                prop_assert_eq!(Some(map.clone()), TextMap::from_datum(&map.to_datum()));
                let is_usual = !model.is_empty() && !model.contains_key("rare");
                prop_assert_eq!(matches!(map.0, Form::Usual(..)), is_usual);
            }
        }
    }
}
