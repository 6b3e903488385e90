//! Patterns: regular expressions in RE2's syntax that must match a whole value.
//!
//! The crate `regex` reads a few constructs differently, such as `[a&&b]` and `\<`. [`translate`]
//! rewrites them. Values are always ASCII, so Unicode's tables are switched off.
//!
//! Invariant: a match takes time proportional to the length of the value.

use std::collections::HashMap;
use std::sync::Arc;

use regex::bytes::{Regex, RegexBuilder};

/// A compiled pattern.
#[derive(Clone, Debug)]
pub(crate) enum Pattern {
    Any,
    Literal(Arc<str>),
    Expression(Arc<Regex>),
}

impl Pattern {
    /// Compiles a pattern. Empty text matches all values. The error includes a remedy.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        if text.len() > LENGTH_MAX {
            let length = text.len();
            return Err(format!(
                "the pattern has {length} bytes, the limit is {LENGTH_MAX}; split it into several entries"
            ));
        }
        if text.is_empty() {
            return Ok(Self::Any);
        }
        if !text.contains(|character| SPECIAL.contains(character)) {
            return Ok(Self::Literal(text.into()));
        }
        Ok(Self::Expression(Arc::new(compile(&anchored(text)?)?)))
    }

    pub(crate) fn matches(&self, value: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Literal(text) => **text == *value,
            Self::Expression(regex) => regex.is_match(value.as_bytes()),
        }
    }
}

/// Compiled patterns by their text, so that each is compiled once.
#[derive(Debug, Default)]
pub(crate) struct Patterns(HashMap<String, Result<Pattern, String>>);

impl Patterns {
    /// Returns a pattern from this set or from `previous`. Compiles it if neither has it.
    pub(crate) fn compile(&mut self, text: &str, previous: &Self) -> Result<Pattern, String> {
        let known = previous.0.get(text).cloned();
        let slot = self.0.entry(text.to_owned());
        slot.or_insert_with(|| known.unwrap_or_else(|| Pattern::new(text)))
            .clone()
    }
}

/// Returns the expression for the crate `regex` that matches the same whole values as a pattern.
pub(crate) fn anchored(text: &str) -> Result<String, String> {
    let translated = translate(text)?;
    // Between the anchors, `a)|(b` would be valid, and each half would have only one anchor.
    if translated.contains(')') {
        compile(&translated)?;
    }
    Ok(format!(r"\A(?:{translated})\z"))
}

fn compile(text: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(text)
        .unicode(false)
        .octal(true)
        .nest_limit(NESTING_MAX)
        .size_limit(COMPILED_MAX)
        .dfa_size_limit(CACHE_MAX)
        .build();
    built.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => format!(
            "the pattern compiles to more than {} KiB; replace large counts such as {{1000}} with + or *",
            COMPILED_MAX / 1024
        ),
        // The other lines of the message repeat the pattern.
        error => {
            let message = error.to_string();
            let reason = message.lines().last().unwrap_or_default();
            invalid(reason.trim_start_matches("error: "))
        }
    })
}

fn invalid(reason: &str) -> String {
    format!(
        r"not a valid regular expression: {reason}; use RE2's syntax, and write \ before a special character to match it"
    )
}

/// Rewrites a pattern of RE2 so that it has the same meaning for the crate `regex`.
fn translate(text: &str) -> Result<String, String> {
    let mut output = String::new();
    let mut rest = text;
    while let Some(character) = take(&mut rest) {
        match character {
            '\\' if rest.starts_with('Q') => {
                take(&mut rest);
                let quoted;
                (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                output.push_str(&regex::escape(quoted));
            }
            '\\' => translate_escape(&mut rest, &mut output)?,
            '[' => translate_class(&mut rest, &mut output)?,
            '{' if !starts_with_count(rest) => output.push_str(r"\{"),
            '(' if has_foreign_flag(rest) => return Err(invalid("unknown flag")),
            _ => output.push(character),
        }
    }
    Ok(output)
}

/// Translates the text after a backslash.
fn translate_escape(rest: &mut &str, output: &mut String) -> Result<(), String> {
    let is_octal = |character: char| character.is_digit(8);
    match take(rest).ok_or_else(|| invalid("it ends with a backslash"))? {
        literal @ ('<' | '>') => output.push(literal),
        '1'..='7' if !rest.starts_with(is_octal) => {
            return Err(invalid("backreferences are not supported"));
        }
        'p' | 'P' | 'u' | 'U' => return Err(invalid("Unicode is not supported")),
        'x' if rest.starts_with('{') => {
            let digits;
            (digits, *rest) = rest.split_once('}').unwrap_or((rest, ""));
            output.extend([r"\x", digits, "}"]);
        }
        other => output.extend(['\\', other]),
    }
    Ok(())
}

/// Translates the text after the `[` that opens a class. RE2 has no nested classes and no
/// operators for sets.
fn translate_class(rest: &mut &str, output: &mut String) -> Result<(), String> {
    output.push('[');
    if rest.starts_with('^') {
        output.extend(take(rest));
    }
    loop {
        let named = rest.strip_prefix("[:").and_then(|it| it.split_once(":]"));
        if let Some((name, after)) = named {
            if !CLASSES.contains(&name.strip_prefix('^').unwrap_or(name)) {
                return Err(invalid("unknown character class"));
            }
            output.extend(["[:", name, ":]"]);
            *rest = after;
        } else {
            let is_set = SETS.iter().any(|set| rest.starts_with(set));
            translate_member(rest, output)?;
            if !is_set && rest.starts_with('-') && !rest.starts_with("-]") {
                output.extend(take(rest));
                translate_member(rest, output)?;
            }
        }
        if rest.starts_with(']') {
            output.extend(take(rest));
            return Ok(());
        }
    }
}

fn translate_member(rest: &mut &str, output: &mut String) -> Result<(), String> {
    match take(rest).ok_or_else(|| invalid("unclosed character class"))? {
        '\\' => translate_escape(rest, output)?,
        special @ ('[' | ']' | '&' | '~' | '-' | '^') => output.extend(['\\', special]),
        other => output.push(other),
    }
    Ok(())
}

/// Returns whether the text after a `{` is `2}`, `2,}` or `2,5}`. Otherwise, the brace is literal.
fn starts_with_count(rest: &str) -> bool {
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    rest.split_once('}').is_some_and(|(count, _)| {
        let (least, most) = count.split_once(',').unwrap_or((count, ""));
        !least.is_empty() && is_number(least) && is_number(most)
    })
}

/// Returns whether the text after a `(` sets a flag that RE2 does not have.
fn has_foreign_flag(rest: &str) -> bool {
    let flags = rest.strip_prefix('?').unwrap_or_default().chars();
    flags
        .take_while(|flag| flag.is_ascii_alphabetic() || *flag == '-')
        .any(|flag| "xuR".contains(flag))
}

fn take(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next();
    *rest = characters.as_str();
    first
}

const SPECIAL: &str = r"\.+*?()|[]{}^$";
/// Escapes that stand for several characters, and so cannot start a range.
const SETS: [&str; 6] = [r"\d", r"\D", r"\s", r"\S", r"\w", r"\W"];
const CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];
/// Limit for the text of a pattern, in bytes.
const LENGTH_MAX: usize = 1024;
/// Limit for the automaton of a pattern, in bytes. It also bounds the work for each byte of input.
const COMPILED_MAX: usize = 64 << 10;
/// Limit for the states that matching caches for one pattern and thread, in bytes.
const CACHE_MAX: usize = 128 << 10;
const NESTING_MAX: u32 = 64;
