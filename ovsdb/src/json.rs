//! Parsed JSON that borrows from its text.
//!
//! A [`Value`] takes an allocation for each string, array and object: some fifty for the interface
//! of a pod. A [`Tape`] is one list of tokens, in the order of the text:
//!
//! ```text
//!   {"a":[1,2]}   ─▶   Object(1 member, 5 tokens)  "a"  Array(2 elements, 3 tokens)  1  2
//! ```
//!
//! Decoders read either through [`Json`].
//!
//! Invariant: of several members with the same name, [`Json::get`] and a [`Value`] take the last.
//! [`Json::as_members`] of a tape returns all of them, in the order of the text.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::{Number, Value};

/// A reference to a JSON value. Each `as_` function returns `None` for a value of another type.
pub(crate) trait Json<'a>: Copy + Serialize {
    fn is_null(self) -> bool;

    fn as_bool(self) -> Option<bool>;

    fn as_number(self) -> Option<&'a Number>;

    fn as_str(self) -> Option<&'a str>;

    fn as_elements(self) -> Option<impl ExactSizeIterator<Item = Self>>;

    fn as_members(self) -> Option<impl ExactSizeIterator<Item = (&'a str, Self)>>;

    fn as_u64(self) -> Option<u64> {
        self.as_number()?.as_u64()
    }

    /// Returns the elements of an array that has exactly two.
    fn as_pair(self) -> Option<(Self, Self)> {
        let mut elements = self.as_elements().filter(|it| it.len() == 2)?;
        elements.next().zip(elements.next())
    }

    /// Returns a member of an object.
    fn get(self, name: &str) -> Option<Self> {
        let members = self.as_members()?.filter(|it| it.0 == name);
        members.last().map(|it| it.1)
    }

    fn to_value(self) -> Value {
        // This fails only for keys that are not strings, and there are none.
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// See the [module](self).
pub(crate) struct Tape<'a>(Vec<Token<'a>>);

/// The tokens of one value on a [`Tape`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Node<'a>(&'a [Token<'a>]);

#[derive(Debug)]
enum Token<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(Cow<'a, str>),
    /// The number of its elements, and that of its tokens with this one.
    Array(usize, usize),
    /// The same for members. Each is a `Text` and a value.
    Object(usize, usize),
}

impl<'a> Tape<'a> {
    pub(crate) fn parse(text: &'a [u8]) -> serde_json::Result<Tape<'a>> {
        let mut tape = Tape(Vec::with_capacity((text.len() / 8).min(TOKENS_RESERVED)));
        let mut parser = serde_json::Deserializer::from_slice(text);
        tape.deserialize(&mut parser)?;
        parser.end()?;
        Ok(tape)
    }

    pub(crate) fn root(&self) -> Node<'_> {
        Node(&self.0)
    }

    fn push<E>(&mut self, token: Token<'a>) -> Result<(), E> {
        self.0.push(token);
        Ok(())
    }

    /// Appends an array or an object. `next` appends one entry, or returns false at the end.
    fn nest<E>(
        &mut self,
        token: fn(usize, usize) -> Token<'a>,
        mut next: impl FnMut(&mut Self) -> Result<bool, E>,
    ) -> Result<(), E> {
        let (start, mut entries) = (self.0.len(), 0_usize);
        self.0.push(Token::Null);
        while next(self)? {
            entries = entries.saturating_add(1);
        }
        let tokens = self.0.len().saturating_sub(start);
        if let Some(first) = self.0.get_mut(start) {
            *first = token(entries, tokens);
        }
        Ok(())
    }
}

impl<'a> Node<'a> {
    pub(crate) const NULL: Node<'static> = Node(&[Token::Null]);

    /// Removes the first of several values, and returns it.
    fn take_first(&mut self) -> Node<'a> {
        let tokens = match self.0.first() {
            Some(Token::Array(_, tokens) | Token::Object(_, tokens)) => *tokens,
            _ => 1,
        };
        self.0.split_off(..tokens).map_or(Node::NULL, Node)
    }
}

impl<'a> Json<'a> for Node<'a> {
    fn is_null(self) -> bool {
        matches!(self.0, [Token::Null])
    }

    fn as_bool(self) -> Option<bool> {
        match self.0 {
            [Token::Bool(it)] => Some(*it),
            _ => None,
        }
    }

    fn as_number(self) -> Option<&'a Number> {
        match self.0 {
            [Token::Number(it)] => Some(it),
            _ => None,
        }
    }

    fn as_str(self) -> Option<&'a str> {
        match self.0 {
            [Token::Text(it)] => Some(it),
            _ => None,
        }
    }

    fn as_elements(self) -> Option<impl ExactSizeIterator<Item = Self>> {
        let [Token::Array(count, _), rest @ ..] = self.0 else {
            return None;
        };
        let mut rest = Node(rest);
        Some((0..*count).map(move |_| rest.take_first()))
    }

    fn as_members(self) -> Option<impl ExactSizeIterator<Item = (&'a str, Self)>> {
        let [Token::Object(count, _), rest @ ..] = self.0 else {
            return None;
        };
        let mut rest = Node(rest);
        Some((0..*count).map(move |_| {
            let name = rest.take_first().as_str().unwrap_or_default();
            (name, rest.take_first())
        }))
    }
}

impl<'a> Json<'a> for &'a Value {
    fn is_null(self) -> bool {
        Value::is_null(self)
    }

    fn as_bool(self) -> Option<bool> {
        Value::as_bool(self)
    }

    fn as_number(self) -> Option<&'a Number> {
        Value::as_number(self)
    }

    fn as_str(self) -> Option<&'a str> {
        Value::as_str(self)
    }

    fn as_elements(self) -> Option<impl ExactSizeIterator<Item = Self>> {
        Some(self.as_array()?.iter())
    }

    fn as_members(self) -> Option<impl ExactSizeIterator<Item = (&'a str, Self)>> {
        Some(self.as_object()?.iter().map(|(name, it)| (&**name, it)))
    }
}

impl Serialize for Node<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.first() {
            None | Some(Token::Null) => serializer.serialize_unit(),
            Some(Token::Bool(it)) => serializer.serialize_bool(*it),
            Some(Token::Number(it)) => it.serialize(serializer),
            Some(Token::Text(it)) => serializer.serialize_str(it),
            Some(Token::Array(..)) => {
                serializer.collect_seq(self.as_elements().into_iter().flatten())
            }
            Some(Token::Object(..)) => {
                serializer.collect_map(self.as_members().into_iter().flatten())
            }
        }
    }
}

/// Appends one value.
impl<'a> DeserializeSeed<'a> for &mut Tape<'a> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for &mut Tape<'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.push(Token::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.push(Token::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.push(Token::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.push(Token::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.push(Number::from_f64(value).map_or(Token::Null, Token::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<(), E> {
        self.push(Token::Text(text.into()))
    }

    /// Gets a string with escapes.
    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.push(Token::Text(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
        self.nest(Token::Array, |tape| {
            Ok(elements.next_element_seed(tape)?.is_some())
        })
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<(), A::Error> {
        self.nest(Token::Object, |tape| {
            match members.next_key_seed(&mut *tape)? {
                Some(()) => members.next_value_seed(tape).map(|()| true),
                None => Ok(false),
            }
        })
    }
}

/// Most tokens that are reserved before parsing. A long text may be a single string.
const TOKENS_RESERVED: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text() -> impl Strategy<Value = String> {
        let scalar = prop_oneof![
            "null|true|false|-?[1-9][0-9]{0,21}|0\\.[0-9]{1,3}",
            any::<String>().prop_map(|it| Value::from(it).to_string()),
        ];
        scalar.prop_recursive(4, 40, 4, |inner| {
            // Few names, so that some repeat.
            let member = ("[ab]", inner.clone()).prop_map(|(name, it)| format!("{name:?}:{it}"));
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(|it| format!("[{}]", it.join(","))),
                prop::collection::vec(member, 0..4).prop_map(|it| format!("{{{}}}", it.join(","))),
            ]
        })
    }

    proptest! {
        #[test]
        fn a_tape_reads_like_a_value(text in text(), cut in 0..3_usize) {
            let text = &text.as_bytes()[..text.len().saturating_sub(cut)];
            let (tape, value) = (Tape::parse(text).ok(), serde_json::from_slice::<Value>(text).ok());
            let root = tape.as_ref().map(Tape::root);
            prop_assert_eq!(&root.map(Json::to_value), &value);
            let member = root.and_then(|it| it.get("a")).map(Json::to_value);
            prop_assert_eq!(member.as_ref(), value.as_ref().and_then(|it| it.get("a")));
        }
    }
}
