//! The document that the controller writes and the proxy reads.
//!
//! ```json
//! {"format":1,
//!  "rules":{"cilium:shop/web:ingress[0]":[{"method":"GET","path":"/public/.*"}]},
//!  "tickets":{"2318871046":["cilium:shop/web:ingress[0]"]}}
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::entry::Entry;

/// A list of entries with the name of its origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rule {
    /// A name such as `cilium:shop/web:ingress[0]`.
    pub name: String,
    /// A request must match one of them. An empty list allows nothing.
    pub entries: Vec<Entry>,
}

/// All HTTP rules of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The entries of each rule, by its name.
    pub rules: BTreeMap<String, Vec<Entry>>,
    /// The names of the rules of each ticket. An unknown name allows nothing.
    pub tickets: BTreeMap<u32, Vec<String>>,
}

/// Why a document cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// The text is not JSON, or has another shape. It may hold secrets, so it is not quoted.
    #[error(
        "not a document of HTTP rules at line {line}, column {column}; write a JSON object with format, rules and tickets"
    )]
    Syntax {
        /// The line of the fault, from 1.
        line: usize,
        /// The column of the fault.
        column: usize,
    },
    /// The document has this unknown format number.
    #[error(
        "the HTTP rules have format {0}, but this version reads format {FORMAT}; run the same version as the controller"
    )]
    Format(u64),
}

impl Rules {
    /// Returns the document. Equal rules give equal text.
    #[must_use]
    pub fn to_json(&self) -> String {
        json!({ "format": FORMAT, "rules": self.rules, "tickets": self.tickets }).to_string()
    }

    /// Reads a document. An entry that cannot be parsed is left out, so it allows nothing.
    ///
    /// # Errors
    /// If the text is no such document, or has another format number.
    pub fn from_json(text: &str) -> Result<Self, RulesError> {
        let syntax = |error: serde_json::Error| RulesError::Syntax {
            line: error.line(),
            column: error.column(),
        };
        let Version { format } = serde_json::from_str(text).map_err(syntax)?;
        if format != FORMAT {
            return Err(RulesError::Format(format));
        }
        let Document { rules, tickets } = serde_json::from_str(text).map_err(syntax)?;
        let rules = rules.into_iter().map(|(name, list)| (name, entries(&list)));
        Ok(Self {
            rules: rules.collect(),
            tickets,
        })
    }
}

#[derive(Deserialize)]
struct Version {
    format: u64,
}

#[derive(Deserialize)]
struct Document {
    rules: BTreeMap<String, Value>,
    tickets: BTreeMap<u32, Vec<String>>,
}

fn entries(list: &Value) -> Vec<Entry> {
    // serde would read `[]` as an entry without fields, which allows all.
    let objects = list.as_array().into_iter().flatten();
    objects
        .filter(|value| value.is_object())
        .filter_map(|value| Entry::deserialize(value).ok())
        .collect()
}

const FORMAT: u64 = 1;
