//! Serializes transactions to a monitored database: each is planned after the changes of the
//! previous one have arrived.
//!
//! ```text
//! Free ──begin──▶ InFlight ──committed──▶ Free
//!                     └──────refused──▶ Paused ──time──▶ Free
//! ```
//!
//! The result of a transaction must be reported after its changes have arrived by the monitor
//! ([`weft_ovsdb::Monitor::told`]). Otherwise the next transaction would repeat them.

use std::time::{Duration, Instant};

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The next transaction may be planned.
    #[default]
    Free,
    /// A transaction was sent.
    InFlight,
    /// A transaction was refused. The next one may be sent at this time.
    Paused(Instant),
}

impl Turn {
    /// Returns whether a transaction may be planned now.
    pub(crate) fn is_free(self, now: Instant) -> bool {
        match self {
            Turn::Free => true,
            Turn::InFlight => false,
            Turn::Paused(until) => now >= until,
        }
    }

    /// Returns the end of a pause, if there is one.
    pub(crate) fn free_at(self) -> Option<Instant> {
        match self {
            Turn::Paused(until) => Some(until),
            Turn::Free | Turn::InFlight => None,
        }
    }

    /// Returns the state after a transaction. `pause` is the time until the next one, if it was
    /// refused.
    pub(crate) fn ended(now: Instant, pause: Option<Duration>) -> Turn {
        pause.map_or(Turn::Free, |pause| Turn::Paused(now + pause))
    }
}
