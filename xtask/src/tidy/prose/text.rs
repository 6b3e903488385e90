//! Finds the prose of a file: comments and messages of Rust, paragraphs of Markdown, comments of
//! scripts and settings.
//!
//! A string literal is prose if it has three words in a row. Identifiers, flows, JSON and regular
//! expressions do not have them. Byte strings and raw strings of several lines always count as
//! data.

/// A line of prose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// Its number in the file, from 1.
    pub(super) number: usize,
    pub(super) text: String,
    /// True if a comment or message may begin here, so that it needs a subject.
    pub(super) can_open: bool,
}

impl Line {
    fn new(number: usize, text: &str, can_open: bool) -> Line {
        Line {
            number,
            text: text.trim().to_owned(),
            can_open,
        }
    }

    /// Runs of letters and apostrophes.
    pub(super) fn word_count(&self) -> usize {
        let is_word = |word: &&str| word.contains(|c: char| c.is_ascii_alphabetic());
        let split = self
            .text
            .split(|c: char| !c.is_ascii_alphabetic() && c != '\'');
        split.filter(is_word).count()
    }
}

/// The words of a text in lower case, with an empty one where something other than a space is
/// between two.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut gap = String::new();
    for c in text.chars() {
        if c.is_alphanumeric() || c == '_' {
            if !gap.is_empty() {
                if gap != " " {
                    words.push(String::new());
                }
                words.push(String::new());
                gap.clear();
            }
            if let Some(word) = words.last_mut() {
                word.extend(c.to_lowercase());
            }
        } else {
            gap.push(c);
        }
    }
    words
}

/// Returns the function that finds the prose of a file, or `None` if the rule does not cover the
/// file.
pub(super) fn reader(file: &str) -> Option<fn(&str) -> Vec<Line>> {
    let name = file.rsplit('/').next().unwrap_or(file);
    match name
        .rsplit_once('.')
        .map_or(name, |(_, extension)| extension)
    {
        "rs" => Some(rust),
        "md" => Some(markdown),
        "sh" | "yaml" | "yml" | "toml" | "Makefile" => Some(script),
        _ => None,
    }
}

fn markdown(text: &str) -> Vec<Line> {
    let mut is_fenced = false;
    let numbered = (1..).zip(text.lines());
    let prose = numbered.filter(|(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fenced && !is_fence
    });
    prose
        .map(|(number, line)| Line::new(number, line, false))
        .collect()
}

fn script(text: &str) -> Vec<Line> {
    let comments = (1..).zip(text.lines()).filter_map(|(number, line)| {
        let comment = line.trim_start().strip_prefix('#')?;
        (!comment.starts_with('!')).then(|| Line::new(number, comment, true))
    });
    comments.collect()
}

fn rust(text: &str) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut number = 1;
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let token = token(rest, next);
        let (taken, after) = rest.split_at(token.length);
        match token.kind {
            TokenKind::Comment => {
                let comment = taken.trim_start_matches('/').trim_start_matches('!');
                lines.push(Line::new(number, comment, true));
            }
            TokenKind::Text if is_prose(taken) => {
                for (offset, line) in without_placeholders(taken).split('\n').enumerate() {
                    let line = line.replace("\\n", " ").replace("\\\"", "\"");
                    let line = line.trim_matches(['"', '\\', ' ']);
                    lines.push(Line::new(number + offset, line, offset == 0));
                }
            }
            _ => {}
        }
        number += taken.matches('\n').count();
        rest = after;
    }
    lines
}

/// Replaces `{name}` with `{}`: it is the name of a variable.
fn without_placeholders(message: &str) -> String {
    let mut rest = message;
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('{') {
        text.push_str(before);
        text.push('{');
        rest = after;
        if let Some((name, after)) = after.split_once('}')
            && !name.contains([' ', '{'])
        {
            text.push('}');
            rest = after;
        }
    }
    text + rest
}

/// Returns whether a string literal is a message: it has three words in a row.
fn is_prose(literal: &str) -> bool {
    let mut run = 0;
    let words = literal.split([' ', '"', '\n']);
    // A backslash at the end of a line continues the literal.
    let mut words = words.filter(|word| !word.is_empty() && *word != "\\");
    words.any(|word| {
        let word = word.trim_end_matches([',', '.', ':', ';', '?']);
        let is_word = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphabetic());
        run = if is_word { run + 1 } else { 0 };
        run == 3
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Token {
    kind: TokenKind,
    /// In bytes; at least 1.
    length: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TokenKind {
    /// `//`, `///` or `//!` to the end of the line.
    Comment,
    /// A string literal with its quotes.
    Text,
    Other,
}

/// The first token of the code. Distinguishes only comments, strings and the rest.
fn token(code: &str, first: char) -> Token {
    let token = |kind, length| Token { kind, length };
    let word = code
        .find(|c: char| !c.is_alphanumeric() && c != '_')
        .unwrap_or(code.len());
    match first {
        '/' if code.starts_with("//") => {
            token(TokenKind::Comment, code.find('\n').unwrap_or(code.len()))
        }
        '"' => token(TokenKind::Text, quoted(code, '"')),
        // A character, not a lifetime.
        '\'' if code.starts_with("'\\") || code.chars().nth(2) == Some('\'') => {
            token(TokenKind::Other, quoted(code, '\''))
        }
        _ if word == 0 => token(TokenKind::Other, first.len_utf8()),
        _ => {
            let (prefix, after) = code.split_at(word);
            let hashes = after.len() - after.trim_start_matches('#').len();
            match prefix {
                "r" | "br" | "cr" if after[hashes..].starts_with('"') => {
                    let end = format!("\"{}", &after[..hashes]);
                    let content = &after[hashes + 1..];
                    let length = content.find(&end).unwrap_or(content.len());
                    let is_message = prefix == "r" && !content[..length].contains('\n');
                    let kind = if is_message {
                        TokenKind::Text
                    } else {
                        TokenKind::Other
                    };
                    let whole = word + hashes + 1 + length + end.len();
                    token(kind, whole.min(code.len()))
                }
                "b" | "c" if after.starts_with('"') => {
                    token(TokenKind::Other, word + quoted(after, '"'))
                }
                _ => token(TokenKind::Other, word),
            }
        }
    }
}

/// Length of a literal that begins with a quote, up to the next one without a backslash before it.
fn quoted(code: &str, quote: char) -> usize {
    let mut is_escaped = false;
    let end = code.char_indices().skip(1).find(|(_, c)| {
        let is_end = *c == quote && !is_escaped;
        is_escaped = *c == '\\' && !is_escaped;
        is_end
    });
    end.map_or(code.len(), |(at, _)| at + 1)
}
