//! Makes text safe to print: one line without control characters, and not longer than a limit.
//!
//! Invariant: printable text stays as it is, so text may pass through here more than once.
//!
//! Must not: escape letters of any language, or quotes and backslashes.

use std::fmt::{self, Write};

/// Returns the text in one line of at most `max` characters.
///
/// Control characters are escaped as in Rust, such as `\n` and `\u{1b}`. So are characters that
/// change the direction of the text after them. An ellipsis replaces the rest of a longer text.
#[must_use]
pub fn printable(text: impl fmt::Display, max: usize) -> String {
    Line::of(format_args!("{text}"), max)
}

/// A value that is printed as by [`printable`], in its `Display` or `Debug` form.
#[derive(Clone, Copy)]
pub struct Printable<T> {
    value: T,
    max: usize,
}

impl<T> Printable<T> {
    /// Wraps a value that is printed with at most `max` characters.
    #[must_use]
    pub const fn new(value: T, max: usize) -> Printable<T> {
        Printable { value, max }
    }
}

impl<T: fmt::Display> fmt::Display for Printable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Line::of(format_args!("{}", self.value), self.max))
    }
}

impl<T: fmt::Debug> fmt::Debug for Printable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Line::of(format_args!("{:?}", self.value), self.max))
    }
}

/// The line so far. It takes no more text once it is full.
struct Line {
    text: String,
    /// Number of characters that still fit.
    left: usize,
    /// Length of `text` in bytes before its last character. An ellipsis replaces this character if
    /// more text follows.
    before_last: usize,
    is_cut: bool,
}

impl Line {
    fn of(text: fmt::Arguments<'_>, max: usize) -> String {
        let mut line = Line {
            text: String::new(),
            left: max,
            before_last: 0,
            is_cut: false,
        };
        // An error only ends the formatting of a text that is too long.
        let _is_cut = line.write_fmt(text);
        if line.is_cut {
            line.text.truncate(line.before_last);
            line.text.push('…');
        }
        line.text
    }

    fn put(&mut self, character: char) -> fmt::Result {
        let Some(left) = self.left.checked_sub(1) else {
            self.is_cut = true;
            return Err(fmt::Error);
        };
        self.left = left;
        self.before_last = self.text.len();
        self.text.push(character);
        Ok(())
    }
}

impl Write for Line {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars()
            .try_for_each(|character| match is_unsafe(character) {
                true => character.escape_debug().try_for_each(|part| self.put(part)),
                false => self.put(character),
            })
    }
}

/// Returns whether a character can end a line, control a terminal, or change the direction of the
/// text after it (UAX #9).
pub(crate) fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_becomes_one_line_without_control_characters() {
        for (text, expected) in [
            ("Zürich, 東京 \"a\\b\" 🙂", "Zürich, 東京 \"a\\b\" 🙂"),
            ("a\nERROR forged\r\n", "a\\nERROR forged\\r\\n"),
            ("\u{1b}[2J\u{7}\u{7f}\0", "\\u{1b}[2J\\u{7}\\u{7f}\\0"),
            ("\u{9b}31m\u{85}", "\\u{9b}31m\\u{85}"),
            ("abc\u{202e}cba\u{2028}", "abc\\u{202e}cba\\u{2028}"),
        ] {
            assert_eq!(printable(text, 100), expected);
            assert_eq!(printable(expected, 100), expected, "twice");
        }
    }

    #[test]
    fn text_beyond_the_limit_is_neither_written_nor_formatted() {
        for (text, max, expected) in [
            ("abcd", 4, "abcd"),
            ("abcde", 4, "abc…"),
            ("äöü€€", 4, "äöü…"),
            ("a\n\n", 4, "a\\n…"),
            ("", 0, ""),
        ] {
            assert_eq!(printable(text, max), expected);
        }
        let count = std::cell::Cell::new(0);
        let endless = std::fmt::from_fn(|f| {
            (0..1_000_000).try_for_each(|_| {
                count.set(count.get() + 1);
                f.write_str("0123456789")
            })
        });
        assert_eq!(printable(endless, 15), "01234567890123…");
        assert_eq!(count.get(), 2);
    }

    #[test]
    fn the_debug_form_is_escaped_too() {
        let pair = (Printable::new(vec![1, 2], 9), Printable::new("x", 9));
        assert_eq!(format!("{:?} {}", pair.0, pair.1), "[1, 2] x");
    }
}
