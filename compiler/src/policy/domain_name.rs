//! What a node's session needs for ACLs that allow a domain name.
//!
//! ```text
//!   DNS answer ─┬─▶ pod ─▶ first packet ─▶ denied, and held ───────────────┐
//!               └─▶ copy ─▶ session ─▶ flows of the addresses ─▶ evaluated again
//! ```
//!
//! `acl/flow/domain.rs` writes the constant flows, and
//! `controller/src/session/packets/domain_names.rs` keeps the addresses.
//! `docs/design/domain-names.md` has the reasons.
//!
//! | file | job |
//! | --- | --- |
//! | `rule.rs` | the names of a port, for the session |
//! | `transport.rs` | finds DNS messages in the copies of UDP and TCP packets |
//! | `answer.rs` | finds the names and addresses in a message |
//! | `address.rs` | the flow that lets a port reach one address |
//! | `held.rs` | a paused packet, and the messages that resume it |
//! | `query.rs` | passes or refuses a query, for a port that may ask only for some names |
//!
//! Invariant: no input causes a panic.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub(crate) mod address;
pub(crate) mod answer;
pub(crate) mod held;
pub(crate) mod query;
pub(crate) mod rule;
pub(crate) mod transport;

#[cfg(test)]
mod tests;
