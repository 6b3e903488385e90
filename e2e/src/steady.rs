//! A steady stream of echo requests, like `ping -i 0.01`, that counts lost packets.
//!
//! ```text
//! every 10 ms ─▶ a request with a new token ─▶ its reply within a second, or it counts as lost
//! ```
//!
//! Must not: send a request again, which would hide a loss.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    task::{JoinHandle, JoinSet},
    time::{MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::CancellationToken;

use weft_fabric::{patience::scaled, pod::Pod, probe::Family};

/// Result of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Requests sent.
    pub sent: usize,
    /// Send times of the unanswered requests, in order, from the start of the stream.
    pub lost: Vec<Duration>,
    /// Lengths of the gaps, in requests: a gap is a run of unanswered requests.
    pub gaps: Vec<usize>,
}

impl Tally {
    fn of(requests: impl IntoIterator<Item = (Duration, bool)>) -> Tally {
        let mut tally = Tally::default();
        let mut is_gap = false;
        for (sent, is_answered) in requests {
            tally.sent += 1;
            if !is_answered {
                tally.lost.push(sent);
                match tally.gaps.last_mut() {
                    Some(gap) if is_gap => *gap += 1,
                    _ => tally.gaps.push(1),
                }
            }
            is_gap = !is_answered;
        }
        tally
    }

    /// Time from the first lost request to the last.
    #[must_use]
    pub fn outage(&self) -> Duration {
        match (self.lost.first(), self.lost.last()) {
            (Some(first), Some(last)) => last.saturating_sub(*first),
            _ => Duration::ZERO,
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sent, lost) = (self.sent, self.lost.len());
        write!(f, "{lost} of {sent} lost within {:?}", self.outage())
    }
}

/// A stream that runs until [`Steady::stop`], or until it is dropped.
#[derive(Debug)]
pub struct Steady {
    cancel: CancellationToken,
    task: JoinHandle<Tally>,
}

impl Drop for Steady {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

impl Steady {
    /// Starts a stream. Returns `None` if the receiver has no address of this family.
    #[must_use]
    pub fn start(from: &Arc<Pod>, to: &Arc<Pod>, family: Family) -> Option<Steady> {
        let address = to.address(family)?;
        let from = Arc::clone(from);
        let cancel = CancellationToken::new();
        let until = cancel.clone();
        let task = tokio::spawn(async move {
            let started = Instant::now();
            let mut ticks = interval(EVERY);
            // A busy machine sends fewer requests, not a burst later.
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            // A task keeps its memory until it is joined, and a stream can run for an hour.
            let mut requests = JoinSet::new();
            let mut results = Vec::new();
            loop {
                tokio::select! {
                    () = until.cancelled() => break,
                    Some(result) = requests.join_next() => {
                        results.extend(result);
                        continue;
                    }
                    _ = ticks.tick() => {}
                }
                let (from, sent) = (Arc::clone(&from), started.elapsed());
                requests.spawn(async move {
                    let reply = from.ping(address);
                    let answered = matches!(timeout(scaled(PATIENCE), reply).await, Ok(Some(_)));
                    (sent, answered)
                });
            }
            results.extend(requests.join_all().await);
            results.sort_unstable();
            Tally::of(results)
        });
        Some(Steady { cancel, task })
    }

    /// Ends the stream, waits for outstanding replies, and returns the result.
    pub async fn stop(mut self) -> Tally {
        self.cancel.cancel();
        // After a panic, which was printed, this returns a tally without packets. Callers reject
        // that.
        (&mut self.task).await.unwrap_or_default()
    }
}

const EVERY: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_lasts_from_the_first_loss_to_the_last() {
        let lost = [3, 4, 9];
        let requests = (0..20).map(|i| (Duration::from_millis(i * 10), !lost.contains(&i)));
        let tally = Tally::of(requests);
        assert_eq!(tally.outage(), Duration::from_millis(60));
        assert_eq!(tally.gaps, [2, 1]);
        assert_eq!(tally.to_string(), "3 of 20 lost within 60ms");
        assert_eq!(Tally::default().outage(), Duration::ZERO);
    }
}
