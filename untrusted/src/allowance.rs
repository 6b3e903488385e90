//! Limits how much a peer may cause in a period: bytes of answers, or lines in the log.

use std::time::{Duration, Instant};

/// An amount that may be used in each period. A period starts with its first use.
#[derive(Clone, Debug)]
pub struct Allowance {
    most: usize,
    period: Duration,
    began: Option<Instant>,
    used: usize,
}

impl Allowance {
    /// Creates an allowance of `most` units for each period.
    #[must_use]
    pub const fn new(most: usize, period: Duration) -> Allowance {
        Allowance {
            most,
            period,
            began: None,
            used: 0,
        }
    }

    /// Creates an allowance of log lines about the problems of one peer: ten a minute.
    #[must_use]
    pub const fn of_log_lines() -> Allowance {
        Allowance::new(LINES, LINES_PERIOD)
    }

    /// Uses `amount` units. Returns false, and uses nothing, if fewer are left.
    pub fn take(&mut self, amount: usize, now: Instant) -> bool {
        if self.renews_at().is_none_or(|at| now >= at) {
            self.began = Some(now);
            self.used = 0;
        }
        let used = self.used.saturating_add(amount);
        let is_allowed = used <= self.most;
        if is_allowed {
            self.used = used;
        }
        is_allowed
    }

    /// Returns the end of the current period. `None` before the first use.
    #[must_use]
    pub fn renews_at(&self) -> Option<Instant> {
        self.began?.checked_add(self.period)
    }
}

/// Number of lines about one peer in each [`LINES_PERIOD`].
const LINES: usize = 10;
const LINES_PERIOD: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowance_is_renewed_when_its_period_ends() {
        let start = Instant::now();
        let mut allowance = Allowance::new(10, Duration::from_secs(5));
        for (second, amount, is_allowed) in [
            (0, 6, true),
            (1, 5, false),
            (2, 4, true),
            (4, 1, false),
            (5, 10, true),
            (9, 1, false),
            (10, 11, false),
            (10, 10, true),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(allowance.take(amount, now), is_allowed, "at {second} s");
        }
    }
}
