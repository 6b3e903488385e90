//! Limits how often a log line is written that peers or users can cause at any rate.
//!
//! A limiter belongs to one kind of line, and may be a `static`. For the problems of a known peer,
//! [`Trouble`](crate::Trouble) fits better: it reports each change.
//!
//! ```
//! use std::time::{Duration, Instant};
//! use weft_stream::LogLimit;
//!
//! static REFUSALS: LogLimit = LogLimit::new(1, Duration::from_secs(10));
//! if let Some(permit) = REFUSALS.permit(Instant::now()) {
//!     tracing::warn!(withheld = permit.withheld, "client refused");
//! }
//! ```

use std::sync::Mutex;
use std::time::{Duration, Instant};

use weft_untrusted::Allowance;

/// Permits a number of log lines in each interval. The first line starts an interval.
#[derive(Debug)]
pub struct LogLimit {
    state: Mutex<State>,
}

/// Permission to write one log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    /// Number of lines that were not permitted since the last one that was. `None` if there were
    /// none.
    pub withheld: Option<u64>,
}

#[derive(Debug)]
struct State {
    lines: Allowance,
    /// Lines refused since the last permitted one.
    withheld: u64,
}

impl LogLimit {
    /// Creates a limiter that permits `lines` in each `interval`.
    #[must_use]
    pub const fn new(lines: usize, interval: Duration) -> LogLimit {
        LogLimit {
            state: Mutex::new(State {
                lines: Allowance::new(lines, interval),
                withheld: 0,
            }),
        }
    }

    /// Counts a line. Returns `None` if the caller must not write it.
    #[must_use]
    pub fn permit(&self, now: Instant) -> Option<Permit> {
        let mut state = crate::lock(&self.state);
        if !state.lines.take(1, now) {
            state.withheld = state.withheld.saturating_add(1);
            return None;
        }
        let withheld = std::mem::take(&mut state.withheld);
        Some(Permit {
            withheld: (withheld > 0).then_some(withheld),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_interval_has_a_few_lines_and_the_next_one_counts_the_rest() {
        let limit = LogLimit::new(2, Duration::from_secs(10));
        let start = Instant::now();
        let permitted = |millis| {
            let permit = limit.permit(start + Duration::from_millis(millis));
            permit.map(|permit| permit.withheld)
        };
        assert_eq!(permitted(0), Some(None));
        assert_eq!(permitted(9_000), Some(None));
        for millis in 9_000..9_999 {
            assert_eq!(permitted(millis), None);
        }
        assert_eq!(permitted(10_000), Some(Some(999)));
        assert_eq!(permitted(10_001), Some(None));
        assert_eq!(permitted(19_999), None);
    }
}
