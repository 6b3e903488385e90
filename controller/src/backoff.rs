//! When the controller reconnects to a node: its parameters for the common back-off.
//!
//! Invariant: only a connection that lasted for [`Backoff::STABLE`] resets the wait. So a peer that
//! accepts and closes connections at once causes no more attempts than one that refuses them.

use std::time::{Duration, Instant};

use weft_untrusted::internal;

/// The wait before the next connection attempt.
#[derive(Clone, Debug)]
pub struct Backoff {
    delays: internal::Backoff,
    connected_at: Option<Instant>,
}

impl Backoff {
    /// Wait after the first failure, before jitter shortens it.
    pub const FIRST: Duration = Duration::from_millis(100);
    /// Maximum wait, before jitter shortens it.
    pub const CAP: Duration = Duration::from_secs(8);
    /// Minimum duration of a connection that resets the wait.
    pub const STABLE: Duration = Duration::from_secs(5);

    /// Returns a back-off that starts with the shortest wait.
    #[must_use]
    pub fn new() -> Backoff {
        Backoff {
            delays: internal::Backoff::new(Self::FIRST, Self::CAP),
            connected_at: None,
        }
    }

    /// Records a successful connection.
    pub fn connected(&mut self, now: Instant) {
        self.connected_at = Some(now);
    }

    /// Records a failed attempt or the end of a connection, and returns the wait. `random` is in
    /// `0.0..1.0` and shortens the wait by up to half, so that many nodes that failed together do
    /// not reconnect at the same moment.
    pub fn failed(&mut self, now: Instant, random: f64) -> Duration {
        if let Some(since) = self.connected_at.take()
            && now.saturating_duration_since(since) >= Self::STABLE
        {
            self.reset();
        }
        self.delays.fail_with_jitter(random)
    }

    /// Resets to the shortest wait, because the peer is known to be reachable.
    pub fn reset(&mut self) {
        self.delays.reset();
    }
}

impl Default for Backoff {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_up_to_the_maximum_and_only_a_stable_connection_resets_it() {
        let start = Instant::now();
        let mut backoff = Backoff::new();
        let waits: Vec<u128> = (0..9)
            .map(|_| backoff.failed(start, 0.0).as_millis())
            .collect();
        assert_eq!(waits, [100, 200, 400, 800, 1600, 3200, 6400, 8000, 8000]);
        backoff.connected(start);
        assert_eq!(
            backoff.failed(start + Duration::from_secs(1), 0.0),
            Backoff::CAP,
            "a short connection resets nothing"
        );
        backoff.connected(start);
        assert_eq!(backoff.failed(start + Backoff::STABLE, 0.0), Backoff::FIRST);
    }

    #[test]
    fn jitter_shortens_the_wait_by_at_most_half() {
        let now = Instant::now();
        assert_eq!(Backoff::new().failed(now, 1.0), Backoff::FIRST / 2);
        assert_eq!(Backoff::new().failed(now, 0.5), Backoff::FIRST * 3 / 4);
    }
}
