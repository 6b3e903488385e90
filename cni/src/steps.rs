//! Durations of an attachment's steps, which show why a pod starts slowly.

use std::{
    fmt,
    time::{Duration, Instant},
};

/// The steps of an attachment, in order, each with its duration.
#[derive(Clone, Debug, Default)]
pub struct Steps(Vec<(&'static str, Duration)>);

/// `NAME=MILLISECONDS …`
impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (name, took)) in self.0.iter().enumerate() {
            let gap = if number == 0 { "" } else { " " };
            write!(f, "{gap}{name}={}", took.as_millis())?;
        }
        Ok(())
    }
}

/// Measures consecutive steps.
pub(crate) struct Stopwatch {
    since: Instant,
    steps: Steps,
}

impl Stopwatch {
    pub(crate) fn start() -> Stopwatch {
        Stopwatch {
            since: Instant::now(),
            steps: Steps::default(),
        }
    }

    /// Ends a step and starts the next one.
    pub(crate) fn done(&mut self, step: &'static str) {
        let now = Instant::now();
        let took = now.saturating_duration_since(self.since);
        self.steps.0.push((step, took));
        self.since = now;
    }

    pub(crate) fn stop(self) -> Steps {
        self.steps
    }
}
