//! Limits how often the connection problems of a peer are logged.
//!
//! A problem is logged when it begins or changes. If it keeps changing, it is logged at most once a
//! minute.

use std::time::{Duration, Instant};

/// The problems reported for one peer since it was last reachable.
#[derive(Debug, Default)]
pub struct Trouble {
    /// How long a problem must last before it is reported.
    grace: Duration,
    /// Start of the current period without a connection.
    since: Option<Instant>,
    /// The last problem that was reported, and when.
    reported: Option<(String, Instant)>,
    /// Number of reports in this period.
    count: u32,
}

impl Trouble {
    /// Creates a value that reports a problem only if it lasts longer than `grace`.
    #[must_use]
    pub fn after(grace: Duration) -> Trouble {
        Trouble {
            grace,
            ..Trouble::default()
        }
    }

    /// Records a problem, and returns whether the caller should report it now.
    pub fn is_news(&mut self, reason: &str, now: Instant) -> bool {
        let since = *self.since.get_or_insert(now);
        if now.saturating_duration_since(since) < self.grace {
            return false;
        }
        let is_news = match &self.reported {
            None => true,
            Some((last, at)) => {
                let is_due = now.saturating_duration_since(*at) >= INTERVAL;
                last != reason && (self.count < BURST || is_due)
            }
        };
        if is_news {
            self.reported = Some((reason.to_owned(), now));
            self.count = self.count.saturating_add(1);
        }
        is_news
    }

    /// Returns whether a problem was reported and the peer has not been reachable since.
    #[must_use]
    pub fn is_said(&self) -> bool {
        self.reported.is_some()
    }

    /// Records that the peer is reachable. The next problem is new.
    pub fn end(&mut self) {
        *self = Trouble::after(self.grace);
    }
}

/// Number of different problems that are reported without a pause. After that, there is at most one
/// report in each [`INTERVAL`].
const BURST: u32 = 3;
const INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_reported_once_and_ever_changing_ones_rarely() {
        let start = Instant::now();
        let mut trouble = Trouble::after(Duration::from_secs(2));
        for (seconds, reason, expected) in [
            (0, "refused", false),
            (1, "refused", false),
            (2, "refused", true),
            (3, "refused", false),
            (9000, "refused", false),
            (9001, "timed out", true),
            (9002, "refused", true),
            (9003, "noise 1", false),
            (9004, "noise 2", false),
            (9062, "noise 3", true),
            (9063, "noise 4", false),
        ] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(
                trouble.is_news(reason, now),
                expected,
                "{reason} at {seconds} s"
            );
        }
        trouble.end();
        assert!(!trouble.is_news("refused", start + Duration::from_secs(9100)));
        assert!(trouble.is_news("refused", start + Duration::from_secs(9102)));
    }
}
