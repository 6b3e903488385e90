//! The record of requests: counts by method, host, path and status.
//!
//! ```text
//!   proxy: Normal ─▶ Requests ─▶ Report ══▶ controller: Requests ─▶ Recorded ─▶ replay, suggestion
//! ```
//!
//! A *line* counts requests that differ only in their *placeholders*, such as `/orders/{number}`.
//!
//! | file | job |
//! | --- | --- |
//! | `shape.rs` | the placeholders |
//! | `tree.rs` | the lines between one client and one server, within their bounds |
//! | `report.rs` | the datagrams from a proxy to the controller |
//! | `replay.rs` | whether an entry matches the requests of a line |
//!
//! Must not: keep a query, or any header except `Host`.

pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod shape;
#[cfg(test)]
mod tests;
pub(crate) mod tree;

use serde::{Deserialize, Serialize};

use crate::normal::Normal;

/// A line of the record of requests. Users store its JSON, so a field must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Recorded<Text = String> {
    /// The normal form of the path, with placeholders and without the query.
    pub path: Text,
    /// The method, or `{any}` in a line for requests beyond the bounds.
    pub method: Text,
    /// The host as the client has sent it, or `{any}`.
    pub host: Text,
    /// The status of the response. A line beyond the bounds has 200, 400 or 403 for its kind.
    pub status: u16,
    /// True if no entry has matched, so the proxy has replied.
    #[serde(skip_serializing_if = "is_default")]
    pub is_denied: bool,
    /// Number of requests.
    pub count: u64,
    /// The part of `count` that had a query.
    #[serde(skip_serializing_if = "is_default")]
    pub with_query: u64,
    /// Time at which the controller got the last count, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub last_ms: u64,
}

impl<'a> Recorded<&'a str> {
    /// Returns the line for one request that a server has responded to. Its path has no
    /// placeholders yet.
    #[must_use]
    pub fn of(request: &'a Normal<'_>, status: u16) -> Self {
        let split = request.target.split_once('?');
        Self {
            path: split.map_or(&request.target, |it| it.0),
            method: request.method,
            host: request.host,
            status,
            is_denied: false,
            count: 1,
            with_query: split.is_some().into(),
            last_ms: 0,
        }
    }
}

impl Recorded {
    /// Returns the same line with borrowed texts.
    #[must_use]
    pub fn borrowed(&self) -> Recorded<&str> {
        Recorded {
            path: &self.path,
            method: &self.method,
            host: &self.host,
            status: self.status,
            is_denied: self.is_denied,
            count: self.count,
            with_query: self.with_query,
            last_ms: self.last_ms,
        }
    }
}

impl<Text: AsRef<str>> Recorded<Text> {
    /// Returns whether the server has responded with a status below 400.
    pub fn has_succeeded(&self) -> bool {
        !self.is_denied && self.status < 400
    }

    /// Returns whether it counts requests for which there was no room, whatever their method,
    /// host and path.
    pub fn is_overflow(&self) -> bool {
        self.method.as_ref() == shape::ANY
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
