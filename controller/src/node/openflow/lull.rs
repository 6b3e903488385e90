//! How long a switch has left an echo request unanswered.
//!
//! ```text
//! request ──a fifth of the interval──▶ late: the database is probed too ──the rest──▶ silent: reported
//! ```
//!
//! Times count from the request, so that a controller that was held up does not blame the switch.

use std::time::{Duration, Instant};

/// See the [module](self).
pub(super) struct Lull {
    interval: Duration,
    asked_at: Option<Instant>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    InTime,
    Late,
    Silent,
}

impl Lull {
    pub(super) fn new(interval: Duration) -> Lull {
        Lull {
            interval,
            asked_at: None,
            stage: Stage::InTime,
        }
    }

    /// `quiet_since` is the time of the switch's last message, while a request is pending. Returns
    /// the length of the silence when it begins, and `Some(None)` when it ends.
    pub(super) fn follow(
        &mut self,
        quiet_since: Option<Instant>,
        now: Instant,
    ) -> Option<Option<Duration>> {
        self.asked_at = quiet_since.map(|_| self.asked_at.unwrap_or(now));
        let was_silent = self.stage == Stage::Silent;
        self.stage = match self.asked_at {
            Some(at) if now >= at + self.interval => Stage::Silent,
            Some(at) if now >= at + self.interval / LATE_PARTS => Stage::Late,
            _ => Stage::InTime,
        };
        let is_silent = self.stage == Stage::Silent;
        (is_silent != was_silent).then(|| quiet_since.filter(|_| is_silent).map(|it| now - it))
    }

    pub(super) fn is_late(&self) -> bool {
        self.stage != Stage::InTime
    }

    /// Returns when [`Lull::follow`] has to be called again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::InTime => Some(self.asked_at? + self.interval / LATE_PARTS),
            Stage::Late => Some(self.asked_at? + self.interval),
            Stage::Silent => None,
        }
    }
}

/// An answer is late after this part of the interval.
const LATE_PARTS: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_late_before_the_switch_is_reported_as_silent() {
        let (mut lull, start) = (Lull::new(Duration::from_secs(5)), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        let silence = Some(Some(Duration::from_secs(65)));
        // The controller was held up for a minute before its request.
        for (now, is_pending, report, is_late, deadline) in [
            (60, true, None, false, Some(61)),
            (61, true, None, true, Some(65)),
            (65, true, silence, true, None),
            (66, true, None, true, None),
            (67, false, Some(None), false, None),
        ] {
            assert_eq!(lull.follow(is_pending.then_some(start), at(now)), report);
            assert_eq!(
                (lull.is_late(), lull.deadline()),
                (is_late, deadline.map(at))
            );
        }
    }
}
