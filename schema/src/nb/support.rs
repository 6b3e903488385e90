//! What weft does with each column of the northbound schema, and with each option of ovn-nb(5).
//!
//! ```text
//!   TABLES ──▶ unserved(row) ──▶ compiler: one message for each setting without effect
//!          ──▶ markdown()    ──▶ docs/reference/columns.md
//!          ◀── tests: every column of the schema is here
//! ```
//!
//! To serve a column or option, change its line in `table.rs`, and run `make docs`. If a whole
//! table is served now, replace its reason by lines for its columns. Its rows then reach the
//! compiler.

mod markdown;
mod table;

use std::collections::BTreeMap;

use crate::internal::TextMap;
use crate::{keys, table::Fields};

pub use markdown::markdown;
pub use table::TABLES;

/// A table of the schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TableSupport {
    /// Name of the table.
    pub name: &'static str,
    /// Its columns and options. Empty if no row of the table has an effect.
    pub settings: &'static [Setting],
    /// Why no row of the table has an effect. Empty if rows have one.
    pub reason: &'static str,
}

/// A column, or a key of a column that is a map.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Setting {
    /// Name of the table.
    pub table: &'static str,
    /// Name of the column.
    pub column: &'static str,
    /// The key. `None` for the column as a whole.
    pub key: Option<&'static str>,
    /// The value of the key that means the same as no value. Empty if there is none.
    pub default: &'static str,
    /// What weft does with it.
    pub support: Support,
    /// Limits of what is served, or the reason why it has no effect. Empty if there is nothing to
    /// add.
    pub text: &'static str,
}

/// What weft does with a setting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Support {
    /// It has the effect that ovn-nb(5) describes.
    Served,
    /// It has no effect. A user who sets it expects one, so the compiler reports it.
    Refused,
    /// It has no effect, and needs none.
    Idle,
    /// A map with keys of its own. The compiler reports keys that are not listed.
    Keys,
}

/// A setting of a row that has no effect, and that the compiler reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unserved {
    /// The setting, or the map with the unknown key.
    pub setting: &'static Setting,
    /// The unknown key.
    pub unknown: Option<String>,
}

impl Unserved {
    /// Returns the text of the report: what has no effect, and why.
    #[must_use]
    pub fn message(&self) -> String {
        let Setting { key, text, .. } = self.setting;
        match (&self.unknown, key) {
            (Some(unknown), _) => {
                format!("{unknown} has no effect: weft knows no such key of this column")
            }
            (None, Some(key)) if self.setting.support == Support::Served => {
                format!("{key} has no effect: write true or false")
            }
            (None, Some(key)) => format!("{key} has no effect: {text}"),
            (None, None) => format!("the column has no effect: {text}"),
        }
    }
}

/// Returns the settings of a row that have no effect and are to be reported. A map with several
/// unknown keys is returned once.
#[must_use]
pub fn unserved(table: &str, row: &impl Fields) -> Vec<Unserved> {
    let support = TABLES.iter().find(|support| support.name == table);
    let settings = support.map_or(&[][..], |support| support.settings);
    let mut found = Vec::new();
    for setting in settings.iter().filter(|setting| setting.key.is_none()) {
        let column = setting.column;
        match setting.support {
            Support::Refused if row.is_set(column) => found.push(Unserved {
                setting,
                unknown: None,
            }),
            Support::Keys => {
                let copied = row.field::<BTreeMap<String, String>>(column).into_iter();
                let copied = copied.flatten().map(|(key, value)| (&**key, &**value));
                let shared = row
                    .field::<TextMap>(column)
                    .into_iter()
                    .flat_map(TextMap::iter);
                found.extend(keys(settings, setting, copied.chain(shared)));
            }
            _ => {}
        }
    }
    found
}

/// Returns the keys of a map that are refused or have no valid value, and one unknown key.
fn keys<'a>(
    settings: &'static [Setting],
    map: &'static Setting,
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
) -> Vec<Unserved> {
    let mut found = Vec::new();
    let mut first_unknown = None;
    for (key, value) in pairs {
        let is_it = |setting: &&Setting| setting.column == map.column && setting.key == Some(key);
        match settings.iter().find(is_it) {
            Some(setting) if is_without_effect(setting, value) => {
                found.push(Unserved {
                    setting,
                    unknown: None,
                });
            }
            Some(_) => {}
            None if key.starts_with(keys::OWN_PREFIX) => {}
            None => first_unknown = first_unknown.or(Some(key)),
        }
    }
    found.extend(first_unknown.map(|key| Unserved {
        setting: map,
        unknown: Some(key.to_owned()),
    }));
    found
}

fn is_without_effect(setting: &Setting, value: &str) -> bool {
    let is = |word| value.eq_ignore_ascii_case(word);
    match setting.support {
        Support::Refused => !is(setting.default),
        Support::Served => !(setting.default.is_empty() || is("true") || is("false")),
        Support::Idle | Support::Keys => false,
    }
}

#[cfg(test)]
mod tests;
