//! DNS records of a switch: the controller replies for the names in its rows of `DNS`, whichever
//! server a port asks.
//!
//! ```text
//!   DNS ──row.rs──▶ DnsRecord ──flow.rs──▶ a directive ──▶ the node's session
//!
//!   query ─▶ attendance ─▶ dns_query ─┬─ no controller ───────────────────────────▶ the server
//!                                     └─ paused ─▶ session ─┬─ unknown: resumed ──▶ the server
//!                                                           └─ reply.rs ──────────▶ the port
//! ```
//!
//! `docs/design/punts.md` has the reasons.
//!
//! The *session* is the controller's connection to a node.
//! The table `attendance` has a flow for as long as a controller renews it.
//!
//! Must not: add a flow or a cell for a switch without `dns_records`.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub(crate) mod attendance;
pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod reply;
pub(crate) mod row;
