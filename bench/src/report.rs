//! The printed report: one line for each figure. A series of times is printed as its median and
//! 99th percentile.

use std::fmt::Display;
use std::io::{Write as _, stdout};
use std::time::Duration;

use anyhow::Result;

use crate::machine;

/// Writes each line to stdout at once.
pub(crate) struct Report;

impl Report {
    /// Starts a report with a description of the machine.
    pub(crate) fn new() -> Result<Report> {
        let mut report = Report;
        report.line("machine", machine::description()?)?;
        Ok(report)
    }

    /// Prints the title of a section.
    pub(crate) fn title(&mut self, title: &str) -> Result<()> {
        Ok(writeln!(stdout(), "\n{title}")?)
    }

    /// Prints one figure.
    pub(crate) fn line(&mut self, name: &str, value: impl Display) -> Result<()> {
        Ok(writeln!(stdout(), "  {name:<44} {value}")?)
    }

    /// Prints the median and the longest of a short series of times.
    pub(crate) fn worst(&mut self, name: &str, mut times: Vec<Duration>) -> Result<()> {
        times.sort_unstable();
        let [median, worst] = [50, 100].map(|percent| milliseconds(percentile(&times, percent)));
        self.line(name, format_args!("median {median}, worst {worst}"))
    }

    /// Prints a series of times.
    pub(crate) fn times(&mut self, name: &str, mut times: Vec<Duration>) -> Result<()> {
        times.sort_unstable();
        let text = format!(
            "p50 {}  p99 {}  ({} times)",
            milliseconds(percentile(&times, 50)),
            milliseconds(percentile(&times, 99)),
            times.len()
        );
        self.line(name, text)
    }
}

/// Returns the smallest of the sorted times that is at least as long as `percent` of them.
pub(crate) fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let index = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(index).copied().unwrap_or_default()
}

/// Returns the middle value, or the mean of the two in the middle. Not a number if there is none.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let upper = values.get(values.len() / 2);
    upper.map_or(f64::NAN, |it| it.midpoint(values[(values.len() - 1) / 2]))
}

/// Formats a time in milliseconds.
pub(crate) fn milliseconds(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1000.0)
}
