//! Types for columns of text that share their memory with the database's row.
//!
//! `String`, `BTreeSet` and `BTreeMap` copy each text, and the smallest tree takes 280 to 540
//! bytes. These types read like them, but a conversion from or to a row copies no text.
//!
//! Invariant: sets and maps contain only strings.

mod map;

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use weft_ovsdb::{Atom, AtomType, BaseType, ColumnType, Datum, Set};

use crate::column::{AtomValue, Shape, Value};

pub use map::TextMap;

/// A string.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Arc<str>);

/// A sorted set of strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextSet(Set);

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

fn is_text(atom: &Atom) -> bool {
    atom.as_str().is_some()
}
