//! Checks which text counts as prose, and when a folder fails.

use super::*;

fn found(file: &str, text: &str) -> Vec<(usize, Kind, String)> {
    let mut folder = Folder::default();
    let read = text::reader(file).expect("a kind of file that has prose");
    folder.add(file, &read(text));
    let number = |place: &str| place.rsplit(':').next().and_then(|n| n.parse().ok());
    let found = folder.found.into_iter();
    found
        .map(|found| {
            (
                number(&found.place).expect("a line"),
                found.kind,
                found.phrase,
            )
        })
        .collect()
}

fn phrase(line: usize, kind: Kind, phrase: &str) -> (usize, Kind, String) {
    (line, kind, phrase.to_owned())
}

// The examples are raw strings of several lines, so that they do not count as this file's own
// prose.

#[test]
fn phrases_are_found_in_comments_and_messages_and_not_in_code() {
    let text = r##"//! The node, which who_is knows.
fn who(he: &str) -> char {
    // Nobody listens.
    let x = ('"', "he", b"nobody is there at all", r"who asked for");
    bail!("the server \
           starts anew, {he}"); // who's next
}
"##;
    assert_eq!(
        found("a/src/lib.rs", text),
        [
            phrase(3, Kind::Person, "nobody"),
            phrase(4, Kind::Person, "who"),
            phrase(6, Kind::Archaic, "anew"),
            phrase(6, Kind::Person, "who"),
        ]
    );
}

#[test]
fn data_in_string_literals_is_not_prose() {
    let text = r##"let a = ["table=3, who=he actions=drop", "^(who|he) [a-z]+$", "he", "who_is_it"];
let b = r#"
name: his
who: nobody knows it at all
"#;
let c: &'static str = "nobody answers here";
"##;
    assert_eq!(
        found("a/src/lib.rs", text),
        [phrase(6, Kind::Person, "nobody")]
    );
}

#[test]
fn a_phrase_of_several_words_is_found_only_as_a_whole() {
    let text = r"# All the same, it goes on.
# All the others are the same: it goes. On is a word.
";
    assert_eq!(
        found("a/run.sh", text),
        [
            phrase(1, Kind::Archaic, "all the same"),
            phrase(1, Kind::Archaic, "goes on")
        ]
    );
}

#[test]
fn openers_are_found_where_a_comment_or_message_begins() {
    let text = r#"/// What it does.
/// What? Whether it does.
/// To X.
let a = "Whether it is there";
"#;
    assert_eq!(
        found("a/src/lib.rs", text),
        [
            phrase(1, Kind::Opener, "what"),
            phrase(4, Kind::Opener, "whether")
        ]
    );
    assert_eq!(found("a/README.md", text), []);
}

#[test]
fn code_blocks_of_markdown_and_unknown_files_are_skipped() {
    let text = r"Nobody.
```sh
who # who
```
His.
";
    assert_eq!(
        found("a/README.md", text),
        [
            phrase(1, Kind::Person, "nobody"),
            phrase(5, Kind::Person, "his")
        ]
    );
    assert!(text::reader("a/tests/flows.txt").is_none());
    assert!(text::reader("Makefile").is_some());
}

/// A folder with this many phrases among 1,000 words.
fn folder(phrases: usize) -> Folder {
    let mut folder = Folder::default();
    let other = "word ".repeat(1000 - phrases);
    folder.add(
        "a/README.md",
        &text::reader("README.md").expect("has prose")(&format!(
            "{other}\n{}",
            "nobody\n".repeat(phrases)
        )),
    );
    folder
}

#[test]
fn a_folder_with_too_many_phrases_fails_with_its_lines() {
    let findings = check_rates(
        &BTreeMap::from([("good", folder(0)), ("bad", folder(2))]),
        &[],
    );
    let texts: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert_eq!(texts.len(), 3, "{texts:?}");
    assert!(
        texts[0].starts_with(
            "bad: has 2.0 phrases of the kind Person per 1,000 words, and may have 0.5"
        ),
        "{texts:?}"
    );
    assert!(
        texts[1].starts_with("a/README.md:2: \"nobody\": write "),
        "{texts:?}"
    );
}

#[test]
fn a_folder_that_is_not_rewritten_yet_is_left_alone_until_it_passes() {
    let folders = BTreeMap::from([("good", folder(0)), ("bad", folder(2))]);
    assert_eq!(check_rates(&folders, &["bad"]), []);
    let findings = check_rates(&folders, &["bad", "good", "gone"]);
    let places: Vec<&str> = findings
        .iter()
        .map(|finding| finding.place.as_str())
        .collect();
    assert_eq!(places, ["good", "gone"]);
}
