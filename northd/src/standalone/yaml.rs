//! Values from YAML text, and errors that the author of a manifest can act on.
//!
//! ```text
//! text ─documents─▶ Document (its first line) ──parse─▶ Json ─read─▶ value
//!                                                └─────────────┴────▶ line and column of the file, field, message
//! ```
//!
//! Each document is parsed separately, so its parsing time does not depend on the rest of the file.
//!
//! kubectl reads YAML 1.1, in which an unquoted `no` is false and `0440` is an octal number. These
//! *ambiguous* values are read in the same way, except in a field that takes only text.

mod ambiguous;
mod content;

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde_saphyr::{Error, Location, MessageFormatter, UserMessageFormatter};

use self::content::Node;

pub(crate) use self::content::Json;

/// A document of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Document {
    text: String,
    /// Number of lines before it in the file.
    lines_before: u64,
}

/// An error in a document.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// Line and column in the file, from 1.
    pub(crate) place: Option<(u64, u64)>,
    /// Path of the value; empty for the document as a whole.
    pub(crate) field: String,
    /// The error, in one line.
    pub(crate) message: String,
}

/// Splits a file into documents. A line `---`, which may have content after a space, begins the
/// next document (YAML 1.2 §9.1.2).
pub(crate) fn documents(text: &str) -> Vec<Document> {
    if let Some(objects) = json_objects(text) {
        return objects;
    }
    let mut current = Document {
        text: String::new(),
        lines_before: 0,
    };
    let mut documents = Vec::new();
    for (number, line) in (0..).zip(text.split_inclusive('\n')) {
        let after_dashes = line
            .strip_prefix("---")
            .filter(|rest| rest.trim().is_empty() || rest.starts_with([' ', '\t']));
        if let Some(rest) = after_dashes {
            // The line may have content after the dashes. Spaces in place of the dashes keep its
            // column.
            let next = Document {
                text: format!("   {rest}"),
                lines_before: number,
            };
            documents.push(std::mem::replace(&mut current, next));
        } else {
            current.text.push_str(line);
        }
    }
    documents.push(current);
    documents
}

/// Splits JSON objects that follow each other, as `jq` prints them. `None` for any other text.
fn json_objects(text: &str) -> Option<Vec<Document>> {
    text.trim_start().strip_prefix('{')?;
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut documents, mut start, mut lines_before) = (Vec::new(), 0, 0_u64);
    while stream.next().transpose().ok()?.is_some() {
        let text = text.get(start..stream.byte_offset())?.to_owned();
        let lines = text.matches('\n').count() as u64;
        documents.push(Document { text, lines_before });
        (start, lines_before) = (stream.byte_offset(), lines_before.saturating_add(lines));
    }
    Some(documents)
}

impl Document {
    /// Parses the document.
    pub(crate) fn parse(&self) -> Result<Json, Fault> {
        let mut options = serde_saphyr::Options::default();
        options.with_snippet = false;
        // Ambiguous values arrive as text, because only their field decides about their type.
        options.strict_booleans = true;
        options.leading_zero_numbers_as_strings = true;
        options.allow_numeric_underscores = false;
        options.non_finite_float_policy = serde_saphyr::NonFiniteFloatPolicy::AsString;
        let read = serde_saphyr::from_str_with_options::<Node>(&self.text, options);
        let node = read.map_err(|error| Fault {
            place: error.location().map(|it| self.place(it)),
            field: String::new(),
            message: in_one_line(&Plain.format_message(error.without_snippet())),
        })?;
        Ok(Json::of(&node, self))
    }

    /// Returns the line and column in the file for a location in this document.
    fn place(&self, location: Location) -> (u64, u64) {
        let line = location.line().saturating_add(self.lines_before);
        (line, location.column())
    }
}

/// Writes messages for the author of a manifest. The place of the error is not in the message,
/// because [`Fault`] has it.
struct Plain;

impl MessageFormatter for Plain {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        match error {
            Error::AliasError { error, .. } => self.format_message(error),
            Error::DuplicateMappingKey { key: Some(key), .. } => {
                format!("key \"{key}\" is there twice; remove one").into()
            }
            Error::Budget { .. } => TOO_MUCH.into(),
            other => match UserMessageFormatter.format_message(other) {
                text if text == "recursion limit exceeded" => TOO_MUCH.into(),
                text => text,
            },
        }
    }
}

const TOO_MUCH: &str = "nested too deeply, or too much for one document; split it with ---";

fn in_one_line(text: &str) -> String {
    text.replace(char::is_control, " ").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn documents_keep_their_line_numbers() {
        let all = documents("a: 1\n--- # note\nb: 2\n--- {c: [}\n---- no separator\n");
        let begin: Vec<_> = all
            .iter()
            .map(|document| (document.lines_before, document.text.as_str()))
            .collect();
        assert_eq!(
            begin,
            [
                (0, "a: 1\n"),
                (1, "    # note\nb: 2\n"),
                (3, "    {c: [}\n---- no separator\n")
            ]
        );
        let fault = all[2].parse().unwrap_err();
        let (line, column) = fault.place.unwrap();
        assert_eq!((line, column > 4), (4, true), "{fault:?}");
    }

    #[test]
    fn words_that_other_parsers_take_for_booleans_or_numbers_are_text() {
        let document = &documents("{y: no, on: off, a: 007, b: 1_000, c: 02:00:00:00:00:05}")[0];
        let read: BTreeMap<String, String> = document.parse().unwrap().read().unwrap();
        let values: Vec<&str> = read.values().map(String::as_str).collect();
        assert_eq!(values, ["007", "1_000", "02:00:00:00:00:05", "off", "no"]);
    }

    #[test]
    fn a_hash_that_is_too_large_for_a_number_is_text() {
        let read = documents("[1234e567, '.inf']")[0].parse().unwrap().read();
        assert_eq!(read, Ok(serde_json::json!(["1234e567", ".inf"])));
    }

    #[test]
    fn an_ambiguous_value_is_read_as_kubectl_reads_it_unless_its_field_takes_only_text() {
        let parse = |text: &str| documents(text)[0].parse().unwrap();
        let mixed = parse("[é, 0440, no, 0440, no, &a On, *a, -1_000, 0x1F, 0o17, 089]");
        type Mixed = (
            String,
            i32,
            bool,
            String,
            String,
            bool,
            String,
            i32,
            i32,
            i32,
            i32,
        );
        let text = str::to_owned;
        let expected = (
            text("é"),
            288,
            false,
            text("0440"),
            text("no"),
            true,
            text("On"),
            -1000,
            31,
            15,
            89,
        );
        assert_eq!(mixed.read::<Mixed>(), Ok(expected));
        let untyped = parse("[0440, '0440', y, \"y\", yEs, _1, 1_]");
        let expected = serde_json::json!([288, "0440", true, "y", "yEs", "_1", 1]);
        assert_eq!(untyped.read(), Ok(expected));
        let many = parse(&format!("[{}]", ["no"; 10_000].join(",")));
        assert_eq!(many.read(), Ok(vec![text("no"); 10_000]));
    }

    #[test]
    fn a_fault_has_its_place_its_field_and_a_message_of_one_line() {
        type Text = BTreeMap<String, BTreeMap<String, Vec<i32>>>;
        let deep = format!("a: {}", "[".repeat(5000));
        let bomb: String = (1..12_u8)
            .map(|level| {
                let refer = format!("*a{}", level.saturating_sub(1));
                format!("a{level}: &a{level} [{}]\n", vec![refer; 10].join(","))
            })
            .collect();
        for (text, place, field, message) in [
            (
                "x: {y: [1, many]}",
                Some((2, 12)),
                "x.y[1]",
                "not a whole number",
            ),
            (
                "x: {y: 3}",
                Some((2, 8)),
                "x.y",
                "expected a list, [VALUE, …]",
            ),
            (
                "x: [1]",
                Some((2, 4)),
                "x",
                "expected a mapping, KEY: VALUE",
            ),
            (
                "x: {}\nx: {}",
                Some((3, 1)),
                "",
                "key \"x\" is there twice; remove one",
            ),
            (
                "just text",
                Some((2, 1)),
                "",
                "expected a mapping, KEY: VALUE",
            ),
        ] {
            let document = &documents(&format!("---\n{text}"))[1];
            let read = document.parse().and_then(|json| json.read::<Text>());
            let fault = read.unwrap_err();
            let wanted = Fault {
                place,
                field: field.to_owned(),
                message: message.to_owned(),
            };
            assert_eq!(fault, wanted, "{text}");
        }
        for text in [deep, format!("a0: &a0 [x]\n{bomb}")] {
            let fault = documents(&text)[0].parse().unwrap_err();
            assert!(fault.message.starts_with("nested too deeply"), "{fault:?}");
        }
    }
}
