//! Parses `rules.http` of an entry of `toPorts`.
//!
//! A request is allowed if it matches all fields of one *entry* of that list. An invalid entry is
//! reported and left out, so it allows nothing. The other entries stay in force.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use uuid::Uuid;
use weft_requests::internal::{Entry, Header};

use super::rule::RuleReader;
use crate::index::objects::document::part;
use crate::index::objects::protocol::Protocol;
use crate::index::policies::spec::Port;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenEntry {
    method: Option<String>,
    host: Option<String>,
    path: Option<String>,
    headers: Option<Vec<String>>,
    header_matches: Option<Vec<WrittenMatch>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WrittenMatch {
    name: String,
    value: Option<String>,
    secret: Option<Value>,
    mismatch: Option<String>,
}

impl RuleReader<'_, '_> {
    /// Returns the valid entries of `rules.http`. The inner `None` stands for a missing or empty
    /// list. `written` is the entry of `toPorts`, and `ports` are its ports.
    pub(super) fn requests(
        &mut self,
        field: &str,
        written: &Value,
        ports: &[Port],
    ) -> Option<Option<Vec<Entry>>> {
        let (field, rules) = (format!("{field}.rules.http"), part(written, "rules"));
        let listed = match part(rules, "http") {
            Value::Null => return Some(None),
            Value::Array(listed) if listed.is_empty() => return Some(None),
            Value::Array(listed) => listed,
            _ => {
                return (self.reading)
                    .reject(field, "is not a list; write a dash before each entry");
            }
        };
        let has_names = (part(rules, "dns").as_array()).is_some_and(|it| !it.is_empty());
        self.limits.entries = self.limits.entries.saturating_add(listed.len());
        let message = if !ports.iter().all(is_tcp) {
            "needs protocol: TCP in each port, and Cilium ignores a policy without it; add it"
                .into()
        } else if has_names {
            "excludes rules.dns; write an entry of toPorts for each".into()
        } else if self.limits.entries > ENTRIES_MAX {
            format!(
                "is beyond the {ENTRIES_MAX} HTTP entries that a policy may have; join patterns"
            )
        } else {
            let before = self.reading.problems.len();
            let entries = listed.iter().enumerate();
            let entries =
                entries.filter_map(|(at, it)| self.request(&format!("{field}[{at}]"), it));
            let entries = entries.collect();
            (self.reading).add_consequence(before, "the entry allows nothing");
            return Some(Some(entries));
        };
        self.reading.reject(field, message)
    }

    fn request(&mut self, field: &str, written: &Value) -> Option<Entry> {
        let written: WrittenEntry = self.reading.parse(field, written)?;
        let mut headers = Vec::from_iter(written.headers.iter().flatten().map(|it| header(it)));
        let has_only_matches = headers.is_empty();
        for (at, it) in written.header_matches.into_iter().flatten().enumerate() {
            let unserved = match (it.secret, it.mismatch.filter(|it| !it.is_empty())) {
                (None, None) => {
                    let (name, value) = (it.name, it.value.filter(|it| !it.is_empty()));
                    headers.push(Header { name, value });
                    continue;
                }
                (Some(_), _) => "secret",
                (None, Some(_)) => "mismatch",
            };
            let field = format!("{field}.headerMatches[{at}].{unserved}");
            return (self.reading).reject(field, "is not served by weft; remove it");
        }
        let entry = Entry {
            method: written.method.unwrap_or_default(),
            host: written.host.unwrap_or_default(),
            path: written.path.unwrap_or_default(),
            headers,
        };
        let Err(error) = entry.check() else {
            return Some(entry);
        };
        let below = match error.field {
            "headers" if has_only_matches => "headerMatches",
            other => other,
        };
        (self.reading).reject(format!("{field}.{below}"), error.message)
    }
}

/// Returns a hash of the fields of a rule that name its peers.
pub(super) fn hash_of_peers(rule: &Value) -> Uuid {
    let fields = rule.as_object().into_iter().flatten();
    let peers = BTreeMap::from_iter(fields.filter(|it| it.0 != "toPorts"));
    let text = serde_json::to_vec(&peers).unwrap_or_default();
    Uuid::new_v5(&Uuid::nil(), &text)
}

/// Reads `Name` or `Name: value`. Like Cilium, it splits at the first space.
fn header(text: &str) -> Header {
    let (name, value) = match text.split_once(' ') {
        Some((name, value)) => (name.trim_end_matches(':'), Some(value.to_owned())),
        None => (text, None),
    };
    let name = name.to_owned();
    Header { name, value }
}

fn is_tcp(port: &Port) -> bool {
    matches!(
        port,
        Port::All(Protocol::Tcp)
            | Port::Range(Protocol::Tcp, ..)
            | Port::Named(Some(Protocol::Tcp), _)
    )
}

/// Most entries in one policy. It limits the time for checking their patterns.
const ENTRIES_MAX: usize = 1_000;
