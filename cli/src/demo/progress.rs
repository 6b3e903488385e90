//! Progress lines: one for each step, with its duration.
//!
//! They go to stdout with the results, or to stderr if stdout is for the JSON report.

use std::{
    fmt::Display,
    future::Future,
    time::{Duration, Instant},
};

use crate::terminal::{self, Colour, Tone};

/// Where progress lines and results go.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    is_on_stderr: bool,
    colour: Colour,
}

impl Progress {
    /// Writes to stdout, unless that is for the JSON report.
    pub(super) fn new(is_json: bool) -> Progress {
        Progress {
            is_on_stderr: is_json,
            colour: match is_json {
                true => Colour::of_stderr(),
                false => Colour::of_stdout(),
            },
        }
    }

    /// Colour setting of the stream.
    pub(super) fn colour(self) -> Colour {
        self.colour
    }

    /// Runs a step, then prints its name and duration, or that it failed.
    ///
    /// # Errors
    /// The error of the step.
    pub(super) async fn step<T, E>(
        self,
        name: &str,
        detail: &str,
        step: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let begin = Instant::now();
        let outcome = step.await;
        match outcome {
            Ok(_) => self.done(name, begin.elapsed(), detail),
            Err(_) => self.line(format_args!("{} {name}", self.colour.paint(Tone::Bad, "✗"))),
        }
        outcome
    }

    /// Prints the name, the duration and the result of a completed step.
    pub(super) fn done(self, name: &str, took: Duration, detail: &str) {
        let mark = self.colour.paint(Tone::Good, "✓");
        let took = self
            .colour
            .paint(Tone::Faint, format!("{:>6.2} s", took.as_secs_f64()));
        self.line(format_args!("{mark} {took}  {name:<NAME_WIDTH$} {detail}"));
    }

    /// Prints a line.
    pub(super) fn line(self, line: impl Display) {
        self.text(&format!("{line}\n"));
    }

    /// Prints an indented line about something notable that is no failure.
    pub(super) fn notice(self, text: &str) {
        self.line(self.colour.paint(Tone::Notice, format!("  {text}")));
    }

    /// Prints text that already ends with a newline.
    pub(super) fn text(self, text: &str) {
        match self.is_on_stderr {
            // A closed stdout does not stop the run, since the exit status still matters.
            false => drop(terminal::write_stdout(text)),
            true => terminal::write_stderr(text),
        }
    }

    /// Prints a heading after an empty line.
    pub(super) fn heading(self, text: &str) {
        self.line(format_args!("\n{}", self.colour.paint(Tone::Strong, text)));
    }
}

const NAME_WIDTH: usize = 11;
