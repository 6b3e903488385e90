//! Log lines that foreign text cannot end, forge or colour. They need no care where a line is
//! logged.
//!
//! ```text
//! text  fields ──▶ LogFields ───▶ escaped and shortened values ──▶ writer
//! JSON  a line ──▶ JsonWriter ──▶ shortened strings, and escapes for what serde_json leaves as it is ──▶ writer
//! ```

use std::error::Error;
use std::fmt::{self, Debug};
use std::io;

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput as _};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

use crate::text::{Printable, is_unsafe};

/// Formats fields as `tracing-subscriber` does by default, with a [`Printable`] value for each.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogFields;

impl<'writer> FormatFields<'writer> for LogFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut visitor = DefaultVisitor::new(writer, true);
        fields.record(&mut Escaping(&mut visitor));
        visitor.finish()
    }
}

struct Escaping<'a, 'writer>(&'a mut DefaultVisitor<'writer>);

impl Visit for Escaping<'_, '_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0
            .record_debug(field, &Printable::new(value, VALUE_MAX));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == MESSAGE {
            self.record_debug(field, &format_args!("{value}"));
        } else {
            self.record_debug(field, &value);
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        let mut text = value.to_string();
        let mut next = value.source();
        while let Some(cause) = next {
            text.push_str(": ");
            text.push_str(&cause.to_string());
            next = cause.source();
        }
        self.record_debug(field, &format_args!("{text}"));
    }
}

/// Writes JSON. Escapes characters that are valid in JSON but control a terminal, and shortens
/// strings as [`LogFields`] does. Each write must be complete JSON text.
#[derive(Debug)]
pub struct JsonWriter<W>(pub W);

impl<W: io::Write> io::Write for JsonWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_unsafe = |character: char| character != '\n' && is_unsafe(character);
        let text = String::from_utf8_lossy(line);
        if line.len() > VALUE_MAX || text.chars().any(is_unsafe) {
            self.0.write_all(limit_strings(&text).as_bytes())?;
        } else {
            self.0.write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns JSON text with escaped characters, and strings of at most [`VALUE_MAX`] characters.
fn limit_strings(json: &str) -> String {
    let mut out = String::with_capacity(json.len().min(2 * VALUE_MAX));
    let mut characters = json.chars();
    while let Some(character) = characters.next() {
        out.push(character);
        if character == '"' {
            copy_string(&mut characters, &mut out);
        }
    }
    out
}

/// Copies a string, after its first quote.
fn copy_string(characters: &mut std::str::Chars<'_>, out: &mut String) {
    let mut left = VALUE_MAX;
    // Length of `out` before the last character, which an ellipsis replaces if the string is too
    // long.
    let mut before_last = out.len();
    while let Some(character) = characters.next() {
        if character == '"' {
            return out.push('"');
        }
        let start = out.len();
        match character {
            '\\' => {
                let escaped = characters.next().unwrap_or_default();
                out.extend([character, escaped]);
                if escaped == 'u' {
                    out.extend(characters.by_ref().take(4));
                }
            }
            // All of them are in the Basic Multilingual Plane, so that four digits are enough.
            unsafe_one if is_unsafe(unsafe_one) => {
                out.push_str(&format!("\\u{:04x}", u32::from(unsafe_one)));
            }
            printable => out.push(printable),
        }
        match left.checked_sub(1) {
            Some(fewer) => {
                left = fewer;
                before_last = start;
            }
            None => {
                out.truncate(before_last);
                out.push('…');
                skip_string(characters);
                return out.push('"');
            }
        }
    }
}

/// Skips the rest of a string, and its last quote.
fn skip_string(characters: &mut std::str::Chars<'_>) {
    while let Some(character) = characters.next() {
        match character {
            '"' => return,
            '\\' => drop(characters.next()),
            _ => {}
        }
    }
}

const MESSAGE: &str = "message";
/// Maximum length of a value, in characters.
const VALUE_MAX: usize = 8_192;
