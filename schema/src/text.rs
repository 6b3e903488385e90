//! Types for columns of text that share their memory with the database's row.
//!
//! `String`, `BTreeSet` and `BTreeMap` copy each text, and the smallest tree takes 280 to 540
//! bytes. These types read like them, but a conversion from or to a row only counts a reference.
//!
//! Invariant: sets and maps contain only strings.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use weft_ovsdb::{Atom, AtomType, BaseType, ColumnType, Datum, Map, Set};

use crate::column::{AtomValue, Shape, Value};

/// A string.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Arc<str>);

/// A sorted set of strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextSet(Set);

/// A sorted map from string to string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextMap(Map);

impl Text {
    /// Like `from`, but does not copy a word that most rows contain.
    #[must_use]
    pub fn word(text: &str) -> Text {
        Text(crate::words::text(text))
    }

    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the text without copying it.
    #[must_use]
    pub fn shared(&self) -> Arc<str> {
        Arc::clone(&self.0)
    }
}

impl TextSet {
    /// Returns the strings in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.iter().filter_map(Atom::as_str)
    }

    /// Returns the number of strings.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there is no string.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the set has a string.
    #[must_use]
    pub fn contains(&self, text: &str) -> bool {
        self.iter().any(|it| it == text)
    }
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
        let pairs = self.0.as_slice();
        let at = match pairs.len() {
            // A key of another length is not even read.
            ..=SCANNED_MAX => pairs.iter().position(|it| it.0.as_str() == Some(key)),
            _ => (pairs.binary_search_by(|it| it.0.as_str().cmp(&Some(key)))).ok(),
        };
        match pairs.get(at?)? {
            (_, Atom::String(value)) => Some(value),
            _ => None,
        }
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
        let pairs = self.0.as_slice().iter();
        pairs.filter_map(|(key, value)| key.as_str().zip(value.as_str()))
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
        self.0.insert(word(key), Atom::String(value.into()));
    }

    /// Removes a key. Copies the list of pairs.
    pub fn remove(&mut self, key: &str) {
        self.0.remove(&word(key));
    }
}

impl<T: Into<Arc<str>>> From<T> for Text {
    fn from(text: T) -> Text {
        Text(text.into())
    }
}

impl<T: Into<Arc<str>>> FromIterator<T> for TextSet {
    fn from_iter<I: IntoIterator<Item = T>>(texts: I) -> TextSet {
        TextSet(
            texts
                .into_iter()
                .map(|it| Atom::String(it.into()))
                .collect(),
        )
    }
}

/// If several pairs have the same key, the last one counts.
impl<K: AsRef<str>, V: Into<Arc<str>>> FromIterator<(K, V)> for TextMap {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> TextMap {
        let atoms = |(key, value): (K, V)| (word(key.as_ref()), Atom::String(value.into()));
        TextMap(pairs.into_iter().map(atoms).collect())
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl AtomValue for Text {
    const TYPE: AtomType = AtomType::String;

    fn from_atom(atom: &Atom) -> Option<Text> {
        match atom {
            Atom::String(text) => Some(Text(Arc::clone(text))),
            _ => None,
        }
    }

    fn to_atom(&self) -> Atom {
        Atom::String(self.shared())
    }
}

impl Value for TextSet {
    const SHAPE: Shape = Shape::Set;

    fn column_type() -> ColumnType {
        ColumnType::set(BaseType::new(AtomType::String))
    }

    fn from_datum(datum: &Datum) -> Option<TextSet> {
        match datum {
            Datum::Set(set) if set.iter().all(is_text) => Some(TextSet(set.clone())),
            _ => None,
        }
    }

    fn to_datum(&self) -> Datum {
        Datum::Set(self.0.clone())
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
                Some(TextMap(map.clone()))
            }
            // Some messages write an empty map as an empty set.
            Datum::Set(set) if set.is_empty() => Some(TextMap::default()),
            _ => None,
        }
    }

    fn to_datum(&self) -> Datum {
        Datum::Map(self.0.clone())
    }
}

fn is_text(atom: &Atom) -> bool {
    atom.as_str().is_some()
}

fn word(key: &str) -> Atom {
    Atom::String(crate::words::text(key))
}

/// Most pairs of a map in which a scan is faster than a binary search.
const SCANNED_MAX: usize = 32;
