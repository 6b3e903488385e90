//! An entry of an HTTP rule, and its compiled form.
//!
//! A request matches an entry if it matches all of its fields.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::normal::{Normal, is_token};
use crate::pattern::Pattern;

/// A description of requests. Each pattern must match the whole value. An empty one matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
// A field of a later version restricts the entry, so ignoring it would allow too much.
#[serde(default, deny_unknown_fields)]
pub struct Entry {
    /// Pattern for the method.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub method: String,
    /// Pattern for the host as the client has sent it, with its case and port.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host: String,
    /// Pattern for the normal form of the path, followed by the query.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// Headers that the request must have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<Header>,
}

/// A header that a request must have.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The name, in any case.
    pub name: String,
    /// The exact value, or `None` for any. The values of a repeated header are joined with commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// Why an entry is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct EntryError {
    /// `method`, `host`, `path` or `headers`.
    pub field: &'static str,
    /// The fault and its remedy, in one line.
    pub message: String,
}

impl Entry {
    /// Checks that the proxy can use this entry.
    ///
    /// # Errors
    /// If a pattern or a header is invalid, or exceeds a limit.
    pub fn check(&self) -> Result<(), EntryError> {
        Matcher::new(self, Pattern::new).map(drop)
    }

    /// Returns whether all fields are empty, so that every request matches.
    #[must_use]
    pub fn allows_all(&self) -> bool {
        *self == Self::default()
    }
}

/// Writes text such as `GET /public/.*`. Values of headers may be secret, and are left out.
impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.method.as_str(), self.path.as_str()) {
            ("", "") => write!(formatter, "any request")?,
            ("", path) => write!(formatter, "any method {path}")?,
            (method, "") => write!(formatter, "{method} any path")?,
            (method, path) => write!(formatter, "{method} {path}")?,
        }
        if !self.host.is_empty() {
            write!(formatter, ", host {}", self.host)?;
        }
        self.headers.iter().try_for_each(|header| {
            let value = if header.value.is_some() { ": …" } else { "" };
            write!(formatter, ", header {}{value}", header.name)
        })
    }
}

/// A compiled entry.
#[derive(Debug)]
pub(crate) struct Matcher {
    method: Pattern,
    host: Pattern,
    path: Pattern,
    headers: Vec<Header>,
}

impl Matcher {
    pub(crate) fn new(
        entry: &Entry,
        mut compile: impl FnMut(&str) -> Result<Pattern, String>,
    ) -> Result<Self, EntryError> {
        let in_field = |field| move |message| EntryError { field, message };
        check_headers(&entry.headers).map_err(in_field("headers"))?;
        Ok(Self {
            method: compile(&entry.method).map_err(in_field("method"))?,
            host: compile(&entry.host).map_err(in_field("host"))?,
            path: compile(&entry.path).map_err(in_field("path"))?,
            headers: entry.headers.clone(),
        })
    }

    pub(crate) fn matches(&self, request: &Normal<'_>) -> bool {
        self.method.matches(request.method)
            && self.host.matches(request.host)
            && self.path.matches(&request.target)
            && self.headers.iter().all(|header| has(request, header))
    }
}

fn has(request: &Normal<'_>, header: &Header) -> bool {
    let mut fields = request.fields.iter().filter(|it| it.is(&header.name));
    let Some(first) = fields.next() else {
        return false;
    };
    header.value.as_ref().is_none_or(|value| {
        let rest = value.as_bytes().strip_prefix(first.value);
        let rest = fields.fold(rest, |rest, field| {
            rest?.strip_prefix(b",")?.strip_prefix(field.value)
        });
        rest.is_some_and(<[u8]>::is_empty)
    })
}

fn check_headers(headers: &[Header]) -> Result<(), String> {
    if headers.len() > HEADERS_MAX {
        let count = headers.len();
        return Err(format!(
            "the entry has {count} headers, the limit is {HEADERS_MAX}; remove some"
        ));
    }
    for Header { name, value } in headers {
        let length = name
            .len()
            .saturating_add(value.as_ref().map_or(0, String::len));
        if length > HEADER_MAX {
            return Err(format!(
                "a header has {length} bytes, the limit is {HEADER_MAX}; shorten it"
            ));
        }
        if !is_token(name) {
            return Err(format!(
                "{name:?} is not the name of a header; use letters, digits and -"
            ));
        }
    }
    Ok(())
}

const HEADERS_MAX: usize = 32;
/// Limit for the name and the value of a header together, in bytes.
const HEADER_MAX: usize = 4096;
