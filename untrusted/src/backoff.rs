//! Exponential back-off: the delay before a retry doubles with each failure, up to a maximum.

use std::time::Duration;

/// The delays between the attempts of one operation.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    cap: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a back-off with delays that grow from `first` to `cap`.
    #[must_use]
    pub const fn new(first: Duration, cap: Duration) -> Backoff {
        Backoff {
            first,
            cap,
            failures: 0,
        }
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn fail(&mut self) -> Duration {
        let factor = 2u32.saturating_pow(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.first.saturating_mul(factor).min(self.cap)
    }

    /// Like [`Backoff::fail`], but `random` from 0 to 1 shortens the delay by up to half. So peers
    /// that have failed together do not retry together.
    pub fn fail_with_jitter(&mut self, random: f64) -> Duration {
        self.fail().mul_f64(1.0 - random.clamp(0.0, 1.0) / 2.0)
    }

    /// Returns the number of failures since the last reset.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Starts again from the shortest delay.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_cap_and_stay_there_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(9));
        let delays = Vec::from_iter((0..100).map(|_| backoff.fail().as_secs()));
        assert_eq!(delays, [vec![2, 4, 8], vec![9; 97]].concat());
        backoff.reset();
        assert_eq!(backoff.fail_with_jitter(1.0), Duration::from_secs(1));
    }
}
