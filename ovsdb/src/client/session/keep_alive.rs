//! When a client probes a silent server with an echo request, and when it gives up.
//!
//! A caller *vouches* for a server while it sees by other means that the machine is reachable. An
//! idle connection is then probed less often, since only the server's own process may have failed.
//!
//! Invariant: a probe always has a whole interval for its answer.

use std::time::{Duration, Instant};

/// See the [module](self).
#[derive(Debug)]
pub(super) struct KeepAlive {
    interval: Duration,
    heard_at: Instant,
    /// When the unanswered probe was sent.
    probed_at: Option<Instant>,
    pub(super) is_vouched: bool,
}

impl KeepAlive {
    pub(super) fn new(interval: Duration, now: Instant) -> KeepAlive {
        KeepAlive {
            interval,
            heard_at: now,
            probed_at: None,
            is_vouched: false,
        }
    }

    /// Notes that bytes of the server have arrived.
    pub(super) fn heard(&mut self, now: Instant) {
        (self.heard_at, self.probed_at) = (now, None);
    }

    pub(super) fn heard_at(&self) -> Instant {
        self.heard_at
    }

    pub(super) fn is_probing(&self) -> bool {
        self.probed_at.is_some()
    }

    /// Returns when the next probe is due, or the answer to the last one. `is_idle` is true if the
    /// client waits for nothing else.
    pub(super) fn deadline(&self, is_idle: bool) -> Instant {
        let (since, intervals) = match self.probed_at {
            Some(probed_at) => (probed_at, 1),
            None if is_idle && self.is_vouched => (self.heard_at, VOUCHED_INTERVALS),
            None => (self.heard_at, 1),
        };
        let wait = self.interval.saturating_mul(intervals);
        since.checked_add(wait).unwrap_or(since)
    }

    /// Returns whether the caller has to send a probe now.
    ///
    /// # Errors
    /// If the server has not answered the last one.
    pub(super) fn needs_probe(&mut self, now: Instant, is_idle: bool) -> Result<bool, String> {
        if now < self.deadline(is_idle) {
            return Ok(false);
        }
        match self.probed_at.replace(now) {
            None => Ok(true),
            // The least time, not the measured one: a reason that differs each time would be logged
            // each time.
            Some(_) => Err(format!(
                "silent for {} s",
                self.interval.saturating_mul(2).as_secs()
            )),
        }
    }
}

/// Intervals between two probes of an idle connection to a server that the caller vouches for.
const VOUCHED_INTERVALS: u32 = 6;
