//! Limits for input that weft does not control: from nodes, servers and users.
//!
//! ```text
//! text of a peer or user ──▶ printable ──▶ one line for a log, a terminal, an Event or a row
//! requests of a peer ──────▶ Allowance ──▶ at most a fixed amount in each period
//! failed attempts ─────────▶ Backoff ────▶ retries with growing delays
//! problems of objects ─────▶ ProblemQueue ──▶ each reported once, at a limited rate
//! ```
//!
//! The crate has no dependencies, so every crate can use it. The feature `log` adds [`log`] for
//! programs that set up logging.

mod allowance;
mod backoff;
#[cfg(feature = "log")]
pub mod log;
mod problems;
mod text;

pub use allowance::Allowance;
pub use problems::{ProblemQueue, ProblemReport};
pub use text::{Printable, printable};

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::backoff::Backoff;
}
