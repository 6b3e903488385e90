//! Logging to stderr, as text or as JSON. stdout contains only a command's result.
//!
//! Invariant: an event is one line without control characters, whatever text it contains.
//!
//! Must not: replace a subscriber that was already set in this process.

use std::io;

use clap::ValueEnum;
use tracing::Subscriber;
use tracing_subscriber::{EnvFilter, util::SubscriberInitExt as _};
use weft_untrusted::log::{JsonWriter, LogFields};

use crate::terminal::Colour;

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Readable lines
    Text,
    /// A JSON object per line
    Json,
}

/// Sends the process's log to stderr.
///
/// `level` is a level such as `info`, or a list of `target=level` in the format of
/// tracing-subscriber's `EnvFilter`.
///
/// # Errors
/// `level` cannot be parsed.
pub(crate) fn start(format: LogFormat, level: &str) -> Result<(), String> {
    let filter = EnvFilter::try_new(level).map_err(|error| {
        format!("--log {level:?}: {error}; give error, warn, info, debug or trace, or a list such as info,weft_controller=debug")
    })?;
    // Ignored: an existing subscriber stays, such as that of a test binary.
    let _ = subscriber(format, filter, Colour::of_stderr(), io::stderr).try_init();
    Ok(())
}

fn subscriber<W: io::Write + 'static>(
    format: LogFormat,
    filter: EnvFilter,
    colour: Colour,
    writer: impl Fn() -> W + Send + Sync + 'static,
) -> Box<dyn Subscriber + Send + Sync> {
    let builder = tracing_subscriber::fmt().with_env_filter(filter);
    match format {
        LogFormat::Text => {
            let builder = builder.with_writer(writer).fmt_fields(LogFields);
            Box::new(builder.with_ansi(colour == Colour::On).finish())
        }
        LogFormat::Json => {
            let builder = builder.with_writer(move || JsonWriter(writer()));
            Box::new(builder.json().flatten_event(true).finish())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Log lines in memory.
    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn logged(format: LogFormat, colour: Colour, log: impl FnOnce()) -> String {
        let lines = Lines::default();
        let writer = lines.clone();
        let subscriber = subscriber(format, EnvFilter::new("info"), colour, move || {
            writer.clone()
        });
        tracing::subscriber::with_default(subscriber, log);
        let bytes = lines.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn text_of_others_can_neither_end_a_line_nor_control_the_terminal() {
        let foreign = "10.0.0.1\n2026-01-01 ERROR forged\r\u{1b}[2J\u{9b}2J\u{202e}";
        let error = io::Error::other(foreign);
        for format in [LogFormat::Text, LogFormat::Json] {
            let text = logged(format, Colour::Off, || {
                let span = tracing::info_span!("node", peer = %foreign, quoted = foreign);
                let _entered = span.enter();
                tracing::warn!(%error, ?foreign, "annotation {foreign}");
                tracing::warn!(
                    error = &error as &(dyn std::error::Error + 'static),
                    message = foreign
                );
            });
            assert_eq!(text.lines().count(), 2, "{text:?}");
            let is_harmless = |character: char| character == '\n' || !character.is_control();
            assert!(text.chars().all(is_harmless), "{text:?}");
            assert!(!text.contains('\u{202e}'), "{text:?}");
            assert!(
                text.matches("forged").count() >= 9,
                "nothing is lost: {text}"
            );
            if format == LogFormat::Json {
                for line in text.lines() {
                    let line: serde_json::Value = serde_json::from_str(line).unwrap();
                    assert_eq!(line["span"]["peer"], foreign, "readers get the text");
                }
            }
        }
    }

    #[test]
    fn usual_lines_look_as_before_and_long_values_are_cut() {
        let log = || tracing::info!(node = %"n1", port = "p1", count = 3, "port \"bound\"");
        let plain = logged(LogFormat::Text, Colour::Off, log);
        let expected = " port \"bound\" node=n1 port=\"p1\" count=3\n";
        assert!(plain.ends_with(expected), "{plain}");
        let coloured = logged(LogFormat::Text, Colour::On, log);
        assert!(coloured.contains("\u{1b}[3mnode\u{1b}[0m"), "{coloured:?}");
        // With escapes at the end, so that one of them is cut.
        let foreign = "x".repeat(8_100) + &"\"\\\n\u{1b}".repeat(1 << 16);
        for format in [LogFormat::Text, LogFormat::Json] {
            let long = logged(format, Colour::Off, || {
                let span = tracing::info_span!("node", peer = foreign);
                let _entered = span.enter();
                tracing::info!(count = 3, "{foreign}");
            });
            // JSON has the span twice.
            assert!(long.len() < 30_000, "{} bytes", long.len());
            if format == LogFormat::Json {
                let line: serde_json::Value = serde_json::from_str(&long).expect("JSON");
                assert_eq!(line["count"], 3);
                for text in [&line["message"], &line["span"]["peer"]] {
                    let text = text.as_str().expect("a string");
                    assert!(text.ends_with('…'), "{text}");
                    assert_eq!(text.chars().count(), 8_192);
                }
            }
        }
    }
}
