//! Short rows as bytes, in one allocation instead of the many of a [`Row`].
//!
//! ```text
//! row   = (name  SET count atom… | name  MAP count (key atom)…)…
//! atom  = its tag, then its bytes. A string has its length before them.
//! ```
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

/// The words of some rows. There are at most 256, so that a server cannot make the list grow.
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
                    write_length(SET, set.len(), &mut bytes)?;
                    set.iter().try_for_each(|it| write_atom(it, &mut bytes))?;
                }
                Datum::Map(map) => {
                    write_length(MAP, map.len(), &mut bytes)?;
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
            let ([tag], all) = (take(bytes)?, 0..u16::from_le_bytes(take(bytes)?));
            let mut atom = || self.read_atom(bytes);
            let datum = match (tag, all.end) {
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
        let Ok(position) = u8::try_from(known.unwrap_or(self.0.len())) else {
            return write_atom(&Atom::String(Arc::clone(text)), bytes);
        };
        if known.is_none() {
            self.0.push(Arc::clone(text));
        }
        bytes.extend([WORD, position]);
        Some(())
    }

    fn read_atom(&self, bytes: &mut &[u8]) -> Option<Atom> {
        Some(match take(bytes)? {
            [INTEGER] => Atom::Integer(i64::from_le_bytes(take(bytes)?)),
            [REAL] => Atom::Real(Real::new(f64::from_le_bytes(take(bytes)?))?),
            [BOOLEAN] => Atom::Boolean(take(bytes)? != [0]),
            [UUID] => Atom::Uuid(Uuid::from_bytes(take(bytes)?)),
            [WORD] => {
                let [position] = take(bytes)?;
                Atom::String(Arc::clone(self.0.get(usize::from(position))?))
            }
            _ => {
                let length = usize::from(u16::from_le_bytes(take(bytes)?));
                str::from_utf8(bytes.split_off(..length)?).ok()?.into()
            }
        })
    }
}

fn write_atom(atom: &Atom, bytes: &mut Vec<u8>) -> Option<()> {
    match atom {
        Atom::Integer(it) => write(INTEGER, &it.to_le_bytes(), bytes),
        Atom::Real(it) => write(REAL, &it.get().to_le_bytes(), bytes),
        Atom::Boolean(it) => write(BOOLEAN, &[u8::from(*it)], bytes),
        Atom::Uuid(it) => write(UUID, it.as_bytes(), bytes),
        Atom::String(it) => {
            write_length(STRING, it.len(), bytes)?;
            bytes.extend_from_slice(it.as_bytes());
        }
    }
    Some(())
}

fn write_length(tag: u8, length: usize, bytes: &mut Vec<u8>) -> Option<()> {
    write(tag, &u16::try_from(length).ok()?.to_le_bytes(), bytes);
    Some(())
}

fn write(tag: u8, content: &[u8], bytes: &mut Vec<u8>) {
    bytes.push(tag);
    bytes.extend_from_slice(content);
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

const SET: u8 = 0;
const MAP: u8 = 1;
const INTEGER: u8 = 2;
const REAL: u8 = 3;
const BOOLEAN: u8 = 4;
const UUID: u8 = 5;
const STRING: u8 = 6;
const WORD: u8 = 7;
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
}
