//! HTTP rules: their format, the normal form of a request, the matcher, and the record of requests.
//!
//! ```text
//!   Rules ──to_json──▶ ConfigMap ──from_json──▶ Table ──┐
//!                                                       ├──▶ allowed or denied
//!   method, target, headers ──normalise──▶ Normal ──────┘
//!                                 └──▶ Refusal: a status, or a redirect
//! ```
//!
//! An *entry* describes requests by method, host, path and headers. A *rule* is a named list of
//! entries. A *ticket* is the number of the rules that apply to a connection. A request is allowed
//! if it matches one entry of one of these rules.
//!
//! Invariant: the proxy forwards the same normal form that the entries have matched.
//!
//! Must not: do IO or read the clock. The proxy and `weft trace` both use this crate.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod chunks;
mod decision;
mod entry;
mod normal;
mod pattern;
mod record;
mod rules;
mod table;
mod target;
#[cfg(test)]
mod tests;

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::chunks::{CHUNK_LINE_MAX, chunk_size};
    pub use crate::decision::{Decision, Request, RequestError, decide};
    pub use crate::entry::{Entry, EntryError, Header};
    pub use crate::normal::{Field, Framing, Normal, content_length, is_token, normalise, tokens};
    pub use crate::record::Recorded;
    pub use crate::record::replay::{Replay, Share};
    pub use crate::record::report::{Report, Reported};
    pub use crate::record::shape::{is_folded, path_pattern};
    pub use crate::record::tree::Requests;
    pub use crate::rules::{Rule, Rules, RulesError};
    pub use crate::table::Table;
    pub use crate::target::Refusal;
}
