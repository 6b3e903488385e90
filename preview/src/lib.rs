//! The connections that a change of objects would break, close or open, and the policies that allow
//! only recorded connections.
//!
//! ```text
//!  Cluster ─┬─▶ sample ─▶ northd's index ─▶ rows before ─┬─▶ ends ─▶ situations ─▶ compiler, trace
//!  Change ──┘   (one pod of each class)     rows after ──┘               │
//!                               record ─▶ recorded, possible, assertion ◀┘ ─▶ answer
//! ```
//!
//! A *world* is the network before or after the change. Arrays of two values have one for each
//! world, in this order. `docs/design/preview.md` gives the reasons for the design.
//!
//! Must not: do IO, or decide about a packet. Every verdict comes from the compiler's trace.

#![cfg_attr(not(test), deny(clippy::unwrap_used))]

mod addresses;
mod answer;
mod assertion;
mod change;
mod cilium;
mod cluster;
mod domains;
mod doubts;
mod ends;
mod excerpt;
mod gaps;
mod names;
mod ports;
mod possible;
mod recorded;
mod requests;
mod rules;
mod sample;
mod services;
mod situations;
mod suggest;
#[cfg(test)]
mod tests;
mod world;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::answer::{Guard, Preview, Record};
    pub use crate::assertion::Statement;
    pub use crate::change::Change;
    pub use crate::cluster::{Cluster, Origin};
    pub use crate::suggest::{Suggestion, suggest};
}
