//! Rows as bytes, in one allocation instead of the many of a [`Row`].
//!
//! ```text
//! row   = (name  head(SET, count) atom… | name  head(MAP, count) (key atom)…)…
//! atom  = head(its tag, length) bytes | head(WORD, position) | head(BOOLEAN, value)
//! ```
//!
//! A *head* is a byte with a tag in its upper three bits, and a number in the others. A number from
//! 30 on follows in one or two further bytes.
//!
//! Names of columns and keys of maps repeat in most rows. They become *words*: a row has only their
//! position in a list.
//!
//! Invariant: with the same [`Words`], equal rows have equal bytes. So a text is a word from its
//! first use on, or never.

use std::sync::Arc;

use uuid::Uuid;

use crate::row::Row;
use crate::value::{Atom, Datum, Real};

/// The words of some rows. Their number is limited, so that a server cannot make the list grow.
#[derive(Debug, Default)]
pub(super) struct Words(Vec<Arc<str>>);

impl Words {
    /// Returns the bytes of a row. `None` if a string, set or map is longer than 65,535.
    pub(super) fn pack(&mut self, row: &Row) -> Option<Box<[u8]>> {
        let mut bytes = Vec::with_capacity(USUAL_LENGTH);
        for (column, datum) in row {
            self.write_word(column, &mut bytes)?;
            match datum {
                Datum::Set(set) => {
                    write_head(SET, set.len(), &mut bytes)?;
                    set.iter().try_for_each(|it| write_atom(it, &mut bytes))?;
                }
                Datum::Map(map) => {
                    write_head(MAP, map.len(), &mut bytes)?;
                    for (key, value) in map {
                        match key {
                            Atom::String(key) => self.write_word(key, &mut bytes)?,
                            key => write_atom(key, &mut bytes)?,
                        }
                        write_atom(value, &mut bytes)?;
                    }
                }
            }
        }
        // A copy, because shrinking the vector would leave a hole in the heap.
        Some(bytes.as_slice().into())
    }

    /// Reverts [`Words::pack`]. `None` for other bytes.
    pub(super) fn unpack(&self, mut bytes: &[u8]) -> Option<Row> {
        let (bytes, mut columns) = (&mut bytes, Vec::new());
        while !bytes.is_empty() {
            let Atom::String(column) = self.read_atom(bytes)? else {
                return None;
            };
            let (tag, count) = read_head(bytes)?;
            let all = 0..count;
            let mut atom = || self.read_atom(bytes);
            let datum = match (tag, count) {
                (SET, 1) => Datum::scalar(atom()?),
                (SET, _) => Datum::Set(all.map(|_| atom()).collect::<Option<_>>()?),
                _ => Datum::Map(all.map(|_| atom().zip(atom())).collect::<Option<_>>()?),
            };
            columns.push((column, datum));
        }
        Some(Row::from_iter(columns))
    }

    fn write_word(&mut self, text: &Arc<str>, bytes: &mut Vec<u8>) -> Option<()> {
        let known = self.0.iter().position(|it| it == text);
        let position = known.unwrap_or(self.0.len());
        if position >= WORDS_MAX {
            return write(STRING, text.as_bytes(), bytes);
        }
        if known.is_none() {
            self.0.push(Arc::clone(text));
        }
        write_head(WORD, position, bytes)
    }

    fn read_atom(&self, bytes: &mut &[u8]) -> Option<Atom> {
        let (tag, number) = read_head(bytes)?;
        let mut content = || bytes.split_off(..number);
        Some(match tag {
            INTEGER => {
                let mut all = [0; 8];
                all.get_mut(..number)?.copy_from_slice(content()?);
                Atom::Integer(i64::from_le_bytes(all))
            }
            REAL => Atom::Real(Real::new(f64::from_le_bytes(content()?.try_into().ok()?))?),
            BOOLEAN => Atom::Boolean(number != 0),
            UUID => Atom::Uuid(Uuid::from_slice(content()?).ok()?),
            WORD => Atom::String(Arc::clone(self.0.get(number)?)),
            _ => str::from_utf8(content()?).ok()?.into(),
        })
    }
}

fn write_atom(atom: &Atom, bytes: &mut Vec<u8>) -> Option<()> {
    match atom {
        Atom::Integer(it) => {
            let all = it.to_le_bytes();
            let highest = all.iter().rposition(|byte| *byte != 0);
            write(INTEGER, all.get(..=highest.unwrap_or(0))?, bytes)
        }
        Atom::Real(it) => write(REAL, &it.get().to_le_bytes(), bytes),
        Atom::Boolean(it) => write_head(BOOLEAN, usize::from(*it), bytes),
        Atom::Uuid(it) => write(UUID, it.as_bytes(), bytes),
        Atom::String(it) => write(STRING, it.as_bytes(), bytes),
    }
}

fn write(tag: u8, content: &[u8], bytes: &mut Vec<u8>) -> Option<()> {
    write_head(tag, content.len(), bytes)?;
    bytes.extend_from_slice(content);
    Some(())
}

fn write_head(tag: u8, number: usize, bytes: &mut Vec<u8>) -> Option<()> {
    match u16::try_from(number).ok()?.to_le_bytes() {
        [low @ ..ONE_BYTE, 0] => bytes.push(tag | low),
        [low, 0] => bytes.extend([tag | ONE_BYTE, low]),
        [low, high] => bytes.extend([tag | TWO_BYTES, low, high]),
    }
    Some(())
}

/// Returns a tag and its number.
fn read_head(bytes: &mut &[u8]) -> Option<(u8, usize)> {
    let mut byte = || bytes.split_off_first().copied();
    let head = byte()?;
    let number = match head & !TAG {
        ONE_BYTE => [byte()?, 0],
        TWO_BYTES => [byte()?, byte()?],
        low => [low, 0],
    };
    Some((head & TAG, u16::from_le_bytes(number).into()))
}

/// The bits of a head that have its tag.
const TAG: u8 = 7 << 5;
const SET: u8 = 0;
const MAP: u8 = 1 << 5;
const INTEGER: u8 = 2 << 5;
const REAL: u8 = 3 << 5;
const BOOLEAN: u8 = 4 << 5;
const UUID: u8 = 5 << 5;
const STRING: u8 = 6 << 5;
const WORD: u8 = 7 << 5;
/// In the place of a head's number: it follows in one byte.
const ONE_BYTE: u8 = 30;
const TWO_BYTES: u8 = 31;
const WORDS_MAX: usize = 256;
/// Enough bytes for the interface of a pod.
const USUAL_LENGTH: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_survives_also_when_the_list_of_words_is_full() {
        let mut words = Words::default();
        let rows = Vec::from_iter((0..300_i64).map(|number| {
            let real = Atom::Real(Real::new(-0.5).unwrap());
            Row::new()
                .with("texts", Datum::from_iter([(format!("ä{number}"), "")]))
                .with("tables", Datum::from_iter([(number, Uuid::max())]))
                .with("flags", Datum::Set([true, false].into_iter().collect()))
                .with("real", Datum::scalar(real))
                .with("no set", Datum::empty())
                .with("no map", Datum::empty_map())
        }));
        let packed = Vec::from_iter(rows.iter().map(|row| words.pack(row).unwrap()));
        for (row, bytes) in rows.iter().zip(packed) {
            assert_eq!(words.unpack(&bytes).as_ref(), Some(row));
            assert_eq!(words.pack(row), Some(bytes));
        }
        assert_eq!(words.0.len(), 256);
    }

    #[test]
    fn small_numbers_and_lengths_take_few_bytes() {
        let text = |length| Atom::from("x".repeat(length));
        for (atom, length) in [
            (Atom::Integer(0), 2),
            (Atom::Integer(256), 3),
            (Atom::Integer(-1), 9),
            (text(29), 30),
            (text(30), 32),
            (text(255), 257),
            (text(256), 259),
        ] {
            let (mut words, row) = (Words::default(), Row::new().with("a", Datum::scalar(atom)));
            let bytes = words.pack(&row).unwrap();
            // The name of the column and the head of its set take a byte each.
            assert_eq!(bytes.len(), 2 + length, "{row:?}");
            assert_eq!(words.unpack(&bytes), Some(row));
        }
    }
}
