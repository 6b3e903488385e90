//! Time for the timeouts of a peer, without the delays of this process.
//!
//! A busy or suspended process reads an answer late, although the peer has sent it in time. If it
//! closed the connection then, it would have even more to do. So a task measures its peer with a
//! clock that advances by one *step* at most between two readings, and reads it after each step.
//! A delay of any length then counts as one step, and the task can read the answer before the next.
//!
//! A task that waits for nothing from its peer may *rest*: it sleeps until its deadline at once.
//! Long sleeps end on a *tick* that all clocks share, so that one wake-up of a thread serves many
//! idle peers.
//!
//! Invariant: the clock is never ahead of the real time, and follows it while the task runs on
//! time.
//! Must not: measure anything but peers. Leases and certificates expire in real time.

use std::pin::pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// See the [module](self).
#[derive(Debug)]
pub struct PeerClock {
    step: Duration,
    /// Length of the rest since the last reading, which may be more than a step.
    rest: Duration,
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
            rest: Duration::ZERO,
            shown: read_at.into_std(),
            read_at,
        }
    }

    /// Reads the clock.
    pub fn now(&mut self) -> Instant {
        let before = std::mem::replace(&mut self.read_at, tokio::time::Instant::now());
        let most = self.step.max(std::mem::take(&mut self.rest));
        let slack = if most < LONG { Duration::ZERO } else { TICK };
        let passed = self
            .read_at
            .duration_since(before)
            .min(most.saturating_add(slack));
        self.shown = self.shown.checked_add(passed).unwrap_or(self.shown);
        self.shown
    }

    /// Sleeps until this clock reaches `deadline` or has to be read, whichever is earlier.
    pub fn sleep_towards(&self, deadline: Instant) -> tokio::time::Sleep {
        let left = deadline.saturating_duration_since(self.shown);
        let length = left.min(self.step.max(self.rest));
        let end = self.read_at.checked_add(length);
        let end = end.filter(|_| length >= LONG).and_then(next_tick).or(end);
        tokio::time::sleep_until(end.unwrap_or(self.read_at))
    }

    /// Lets the clock reach `deadline` without steps, until it is read. No timeout may be running.
    pub fn rest_until(&mut self, deadline: Instant) {
        self.rest = deadline.saturating_duration_since(self.shown);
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

/// Returns the first tick that is not before a time.
fn next_tick(time: tokio::time::Instant) -> Option<tokio::time::Instant> {
    static FIRST: LazyLock<tokio::time::Instant> = LazyLock::new(|| Instant::now().into());
    let since = time.checked_duration_since(*FIRST)?.as_nanos();
    let since = since.checked_next_multiple_of(TICK.as_nanos())?;
    FIRST.checked_add(Duration::from_nanos(since.try_into().ok()?))
}

const TICK: Duration = Duration::from_millis(50);
/// Shortest sleep that ends on a tick.
const LONG: Duration = Duration::from_secs(2);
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
    async fn the_long_sleeps_of_many_peers_end_at_few_times_and_never_early() {
        let mut ends = std::collections::BTreeSet::new();
        for _ in 0..1_000 {
            advance(Duration::from_millis(1)).await;
            let mut clock = PeerClock::new(STEP_MAX);
            let deadline = clock.now() + STEP_MAX;
            let end = clock.sleep_towards(deadline).deadline().into_std();
            assert!((deadline..deadline + TICK).contains(&end));
            ends.insert(end);
        }
        assert!(ends.len() <= 21, "{}", ends.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_rest_takes_one_sleep_and_steps_follow_it() {
        let mut clock = PeerClock::new(LIMIT);
        let deadline = clock.now() + LIMIT * 10;
        clock.rest_until(deadline);
        clock.sleep_towards(deadline).await;
        let rested = clock.now();
        assert!(rested >= deadline);
        advance(LIMIT * 10).await;
        assert_eq!(clock.now(), rested + LIMIT + TICK);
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
