//! Values as JSON, both ways (RFC 7047 §5.1).
//!
//! Decoding is directed by a column's type, since `1` may be an integer or a real. Encoding needs
//! no type: a set of one prints as its atom, any other set as `["set", […]]`, a map as
//! `["map", [[k, v], …]]`.

use std::collections::HashMap;

use serde::{Serialize, Serializer};
use serde_json::{Number, Value};
use uuid::Uuid;

use crate::json::Json;
use crate::row::Row;
use crate::schema::{BaseType, ColumnType, TableSchema};
use crate::value::{Atom, AtomType, Datum, Map, Real, Set};

/// Why a JSON value is not the OVSDB value expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotationError(pub(crate) String);

/// The `uuid-name`s of a transaction.
#[derive(Debug, Default)]
pub(crate) struct Names(HashMap<String, Uuid>);

impl Names {
    /// The UUID behind a name, chosen at its first use.
    pub(crate) fn resolve(&mut self, name: &str) -> Uuid {
        *self.0.entry(name.to_owned()).or_insert_with(Uuid::new_v4)
    }

    /// Fixes the UUID behind a name before its first use.
    pub(crate) fn define(&mut self, name: &str, uuid: Uuid) {
        self.0.insert(name.to_owned(), uuid);
    }
}

/// `[a-zA-Z_][a-zA-Z0-9_]*`
pub(crate) fn is_identifier(name: &str) -> bool {
    !name.starts_with(|c: char| c.is_ascii_digit())
        && !name.is_empty()
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

pub(crate) fn datum_to_json(datum: &Datum) -> Value {
    // Serializing into a Value fails only for keys that are not strings, and there are none.
    serde_json::to_value(datum).unwrap_or(Value::Null)
}

/// Decodes a value of a column. With `names`, `["named-uuid", …]` is understood.
pub(crate) fn datum_from_json<'a>(
    value: impl Json<'a>,
    kind: &ColumnType,
    mut names: Option<&mut Names>,
) -> Result<Datum, NotationError> {
    let (tag, content) = tagged(value).unzip();
    let elements = content.and_then(Json::as_elements);
    if let Some(value_base) = &kind.value {
        return match tag.zip(elements) {
            Some(("map", pairs)) => {
                let mut atoms = Vec::with_capacity(pairs.len());
                for pair in pairs {
                    let Some((key, value)) = pair.as_pair() else {
                        return refuse(format!("{} is not a pair", clip(pair)));
                    };
                    let key = atom_from_json(key, &kind.key, names.as_deref_mut())?;
                    atoms.push((
                        key,
                        atom_from_json(value, value_base, names.as_deref_mut())?,
                    ));
                }
                let given = atoms.len();
                let map: Map = atoms.into_iter().collect();
                if map.len() != given {
                    return refuse("a map holds a key twice".to_owned());
                }
                Ok(Datum::Map(map))
            }
            Some(("set", atoms)) if atoms.len() == 0 => Ok(Datum::empty_map()),
            _ => refuse(format!("{} is not a map", clip(value))),
        };
    }
    if tag == Some("set") {
        let Some(elements) = elements else {
            return refuse(format!("{} is not a set", clip(value)));
        };
        let given = elements.len();
        let atom = |element| atom_from_json(element, &kind.key, names.as_deref_mut());
        let set: Set = elements.map(atom).collect::<Result<_, _>>()?;
        if set.len() != given {
            return refuse("a set holds an element twice".to_owned());
        }
        return Ok(Datum::Set(set));
    }
    Ok(Datum::Set(Set::one(atom_from_json(
        value, &kind.key, names,
    )?)))
}

fn atom_from_json<'a>(
    value: impl Json<'a>,
    base: &BaseType,
    names: Option<&mut Names>,
) -> Result<Atom, NotationError> {
    let number = value.as_number();
    let atom = match base.atom {
        AtomType::Integer => number.and_then(integer).map(Atom::Integer),
        AtomType::Real => number
            .and_then(|it| Real::new(it.as_f64()?))
            .map(Atom::Real),
        AtomType::Boolean => value.as_bool().map(Atom::Boolean),
        // Open vSwitch's own JSON reader refuses U+0000: storing it would break every other client.
        AtomType::String => value.as_str().filter(|s| !s.contains('\0')).map(Atom::from),
        AtomType::Uuid => match tagged(value).and_then(|(tag, it)| Some((tag, it.as_str()?))) {
            Some(("uuid", uuid)) => uuid_from_str(uuid).map(Atom::Uuid),
            Some(("named-uuid", name)) if is_identifier(name) => {
                names.map(|names| Atom::Uuid(names.resolve(name)))
            }
            _ => None,
        },
    };
    atom.ok_or_else(|| NotationError(format!("{} is not of type {}", clip(value), base.atom)))
}

/// Integers may be written as reals without a fraction, as Open vSwitch reads them.
fn integer(value: &Number) -> Option<i64> {
    const EXACT: f64 = 9_007_199_254_740_992.0;
    value.as_i64().or_else(|| {
        let real = value.as_f64()?;
        (real.fract() == 0.0 && real.abs() <= EXACT).then(|| format!("{real:.0}").parse().ok())?
    })
}

/// Reads only the form with hyphens, as Open vSwitch does.
pub(crate) fn uuid_from_str(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|_| text.len() == 36)
}

/// Decodes a row of a table: an object from column to value. Skips `_uuid` and `_version`.
pub(crate) fn row_from_json<'a>(
    value: impl Json<'a>,
    schema: &TableSchema,
    mut names: Option<&mut Names>,
) -> Result<Row, NotationError> {
    let Some(object) = value.as_members() else {
        return refuse(format!("{} is not a row object", clip(value)));
    };
    let mut row = Row::with_capacity(object.len().min(schema.columns.len()));
    for (name, value) in object {
        if name == "_uuid" || name == "_version" {
            continue;
        }
        let Some((column, column_schema)) = schema.columns.get_key_value(name) else {
            return refuse(format!("there is no column {name}"));
        };
        let datum = datum_from_json(value, &column_schema.kind, names.as_deref_mut())
            .map_err(|error| NotationError(format!("column {name}: {error}")))?;
        row.set(column.clone(), datum);
    }
    Ok(row)
}

impl Row {
    /// Decodes a row in the form that `serde` writes and monitors send: an object from column to
    /// value.
    ///
    /// # Errors
    /// If the value is not an object, it names a column that the table does not have, or a value is
    /// not of its column's type.
    pub fn from_json(value: &Value, schema: &TableSchema) -> Result<Row, NotationError> {
        row_from_json(value, schema, None)
    }

    /// Removes the columns that have their default, which a row need not store.
    pub(crate) fn remove_defaults(&mut self, table: &TableSchema) {
        self.retain(|name, datum| {
            !table
                .column(name)
                .is_some_and(|it| it.kind.is_default(datum))
        });
    }
}

/// A JSON value cut to a length fit for a message.
pub(crate) fn clip(value: impl Serialize) -> String {
    const MAX: usize = 100;
    let text = serde_json::to_string(&value).unwrap_or_default();
    match text.char_indices().nth(MAX) {
        Some((at, _)) => format!("{}…", text.get(..at).unwrap_or_default()),
        None => text,
    }
}

fn refuse<T>(problem: String) -> Result<T, NotationError> {
    Err(NotationError(problem))
}

/// `["tag", value]`
pub(crate) fn tagged<'a, J: Json<'a>>(value: J) -> Option<(&'a str, J)> {
    let (tag, value) = value.as_pair()?;
    Some((tag.as_str()?, value))
}

impl Serialize for Atom {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Atom::Integer(i) => serializer.serialize_i64(*i),
            Atom::Real(r) => serializer.serialize_f64(r.get()),
            Atom::Boolean(b) => serializer.serialize_bool(*b),
            Atom::String(s) => serializer.serialize_str(s),
            Atom::Uuid(uuid) => ("uuid", uuid).serialize(serializer),
        }
    }
}

impl Serialize for Datum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Datum::Set(set) => match set.as_slice() {
                [atom] => atom.serialize(serializer),
                atoms => ("set", atoms).serialize(serializer),
            },
            Datum::Map(map) => ("map", map.as_slice()).serialize(serializer),
        }
    }
}

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|(column, datum)| (&**column, datum)))
    }
}

#[cfg(all(test, feature = "io"))]
mod tests;
