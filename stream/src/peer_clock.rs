//! Time for the timeouts of a peer, without the delays of this process.
//!
//! A busy or suspended process reads an answer late, although the peer has sent it in time. If it
//! closed the connection then, it would have even more to do. So a task measures its peer with a
//! clock that advances by one *step* at most between two readings, and reads it after each step.
//! A delay of any length then counts as one step, and the task can read the answer before the next.
//!
//! Invariant: the clock is never ahead of the real time, and follows it while the task runs on
//! time.
//! Must not: measure anything but peers. Leases and certificates expire in real time.

use std::pin::pin;
use std::time::{Duration, Instant};

/// See the [module](self).
#[derive(Debug)]
pub struct PeerClock {
    step: Duration,
    /// The last reading.
    shown: Instant,
    /// Real time of the last reading.
    read_at: tokio::time::Instant,
}

impl PeerClock {
    /// Starts a clock at the real time. `step` should be at most half of the shortest timeout.
    #[must_use]
    pub fn new(step: Duration) -> PeerClock {
        let read_at = tokio::time::Instant::now();
        PeerClock {
            step: step.clamp(STEP_MIN, STEP_MAX),
            shown: read_at.into_std(),
            read_at,
        }
    }

    /// Reads the clock.
    pub fn now(&mut self) -> Instant {
        let before = std::mem::replace(&mut self.read_at, tokio::time::Instant::now());
        let passed = self.read_at.duration_since(before).min(self.step);
        self.shown = self.shown.checked_add(passed).unwrap_or(self.shown);
        self.shown
    }

    /// Sleeps until this clock reaches `deadline` or has to be read, whichever is earlier.
    pub fn sleep_towards(&self, deadline: Instant) -> tokio::time::Sleep {
        let rest = deadline.saturating_duration_since(self.shown);
        let end = self.read_at.checked_add(rest.min(self.step));
        tokio::time::sleep_until(end.unwrap_or(self.read_at))
    }
}

/// Waits for a peer. Returns `None` after `limit` on a [`PeerClock`].
pub async fn wait_for_peer<T>(limit: Duration, answer: impl Future<Output = T>) -> Option<T> {
    let mut clock = PeerClock::new(limit.checked_div(STEPS).unwrap_or(limit));
    let Some(deadline) = clock.now().checked_add(limit) else {
        return Some(answer.await);
    };
    let mut answer = pin!(answer);
    loop {
        tokio::select! {
            biased;
            answer = &mut answer => return Some(answer),
            () = clock.sleep_towards(deadline) => if clock.now() >= deadline {
                return None;
            },
        }
    }
}

/// Steps of one wait. More than a connection with a TLS handshake needs wake-ups.
const STEPS: u32 = 10;
/// The resolution of timers.
const STEP_MIN: Duration = Duration::from_millis(1);
const STEP_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;
    use tokio::time::advance;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_times_out_after_the_limit() {
        let start = tokio::time::Instant::now();
        let silence = std::future::pending::<()>();
        assert_eq!(wait_for_peer(LIMIT, silence).await, None);
        assert_eq!(start.elapsed().as_secs(), LIMIT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_does_not_time_out_while_this_process_is_held_up() {
        let handshake = async {
            for _ in 0..4 {
                advance(LIMIT * 10).await;
                yield_now().await;
            }
        };
        assert_eq!(wait_for_peer(LIMIT, handshake).await, Some(()));
    }
}
