//! Rule about sentences: plain technical English in comments, documents and messages.
//!
//! ```text
//! files ─▶ text.rs: lines of prose ─▶ phrases of PHRASES, counted for each folder ─▶ more than LIMITS: the folder's worst lines
//! ```
//!
//! A phrase is a place to look, not an error: a folder may have a few of them. Names of tests are
//! not counted.

mod text;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result};

use super::Finding;
use text::{Line, words};

/// A kind of phrase that makes a sentence hard to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Speaks of a process, a node, a packet or a row as of a person.
    Person,
    /// Is no longer usual.
    Archaic,
    /// Opens a comment or a message with a fragment, so that it has no subject.
    Opener,
}

/// For each kind, how many phrases a folder may have per 1,000 words.
const LIMITS: &[(Kind, f64)] = &[
    (Kind::Person, 0.5),
    (Kind::Archaic, 1.0),
    (Kind::Opener, 1.0),
];

/// The words of each phrase, in lower case, and what to write instead.
const PHRASES: &[(Kind, &[&str], &str)] = &[
    (Kind::Person, &["who"], COMPONENT),
    (Kind::Person, &["whose"], COMPONENT),
    (Kind::Person, &["whom"], COMPONENT),
    (Kind::Person, &["whoever"], COMPONENT),
    (Kind::Person, &["nobody"], NONE),
    (Kind::Person, &["somebody"], NONE),
    (Kind::Person, &["everybody"], NONE),
    (Kind::Person, &["everyone"], NONE),
    (Kind::Person, &["he"], COMPONENT),
    (Kind::Person, &["his"], COMPONENT),
    (Kind::Person, &["him"], COMPONENT),
    (
        Kind::Archaic,
        &["anew"],
        "again, or a verb with re-: restart, recreate",
    ),
    (Kind::Archaic, &["beside"], "next to, or in addition to"),
    (Kind::Archaic, &["besides"], "also, or in addition to"),
    (Kind::Archaic, &["whatever"], "any, or the cases by name"),
    (Kind::Archaic, &["whoever"], COMPONENT),
    (Kind::Archaic, &["thereby"], "so"),
    (Kind::Archaic, &["whereof"], "of which"),
    (Kind::Archaic, &["all", "the", "same"], "still"),
    (Kind::Archaic, &["goes", "on"], "continues"),
    (Kind::Archaic, &["go", "on"], "continue"),
    (Kind::Archaic, &["had", "better"], "should"),
    (Kind::Archaic, &["be", "it"], "whether it is"),
    (Kind::Archaic, &["one", "has", "to"], "an imperative"),
    (
        Kind::Archaic,
        &["has", "to", "be", "told"],
        "needs, or takes",
    ),
    (Kind::Archaic, &["tell", "of"], "report"),
    (Kind::Archaic, &["tells", "of"], "reports"),
    (Kind::Archaic, &["say", "so"], "report it"),
    (Kind::Archaic, &["says", "so"], "reports it"),
    (Kind::Opener, &["what"], SUBJECT),
    (Kind::Opener, &["whose"], SUBJECT),
    (Kind::Opener, &["whom"], SUBJECT),
    (Kind::Opener, &["who"], SUBJECT),
    (Kind::Opener, &["that"], SUBJECT),
    (
        Kind::Opener,
        &["whether"],
        "Returns whether, True if, or a noun phrase",
    ),
    (Kind::Opener, &["of"], SUBJECT),
    (Kind::Opener, &["to"], SUBJECT),
];
const COMPONENT: &str = "the component's name, it, which or that; users and operators are people";
const NONE: &str = "none, another, all, or the components by name";
const SUBJECT: &str = "a noun phrase or a verb: The address of, Returns, Sends";

/// Folders that may still have more phrases. The list can only get shorter: a folder that passes
/// must leave it.
const NOT_REWRITTEN: &[&str] = &[];

/// Lines that are shown of a folder that fails.
const SHOWN_MAX: usize = 20;

pub(super) fn check(root: &Path, files: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let mut folders: BTreeMap<&str, Folder> = BTreeMap::new();
    for file in files {
        let Some(read) = text::reader(file) else {
            continue;
        };
        let text =
            std::fs::read_to_string(root.join(file)).with_context(|| format!("reading {file}"))?;
        let folder = file.split_once('/').map_or(ROOT, |(folder, _)| folder);
        folders.entry(folder).or_default().add(file, &read(&text));
    }
    Ok(check_rates(&folders, NOT_REWRITTEN))
}

/// The phrases of a top-level folder.
#[derive(Debug, Default)]
struct Folder {
    words: usize,
    found: Vec<Found>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    place: String,
    kind: Kind,
    phrase: String,
    instead: &'static str,
}

impl Folder {
    fn add(&mut self, file: &str, lines: &[Line]) {
        for line in lines {
            self.words = self.words.saturating_add(line.word_count());
            self.found
                .extend(phrases(line).map(|(kind, phrase, instead)| Found {
                    place: format!("{file}:{}", line.number),
                    kind,
                    phrase: phrase.join(" "),
                    instead,
                }));
        }
    }

    fn per_thousand(&self, kind: Kind) -> f64 {
        let count = self.found.iter().filter(|found| found.kind == kind).count();
        1000.0 * count as f64 / self.words.max(1) as f64
    }

    /// Kinds of which the folder has too many, with their numbers.
    fn excess(&self) -> Vec<(Kind, f64, f64)> {
        let rates = LIMITS
            .iter()
            .map(|(kind, limit)| (*kind, self.per_thousand(*kind), *limit));
        rates.filter(|(_, rate, limit)| rate > limit).collect()
    }
}

fn check_rates(folders: &BTreeMap<&str, Folder>, not_rewritten: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in not_rewritten {
        let problem = match folders.get(name) {
            None => "has no prose",
            Some(folder) if folder.excess().is_empty() => "is written in plain English now",
            Some(_) => continue,
        };
        let message = format!("{problem}: remove it from NOT_REWRITTEN in xtask/src/tidy/prose.rs");
        findings.push(Finding::new(*name, message));
    }
    for (name, folder) in folders {
        if not_rewritten.contains(name) {
            continue;
        }
        for (kind, rate, limit) in folder.excess() {
            findings.push(Finding::new(
                *name,
                format!(
                    "has {rate:.1} phrases of the kind {kind:?} per 1,000 words, and may have {limit}: rewrite the lines below by their meaning, with \
                     the code in view"
                ),
            ));
            findings.extend(worst(folder, kind));
        }
    }
    findings
}

/// The lines with the most phrases of a kind.
fn worst(folder: &Folder, kind: Kind) -> impl Iterator<Item = Finding> {
    let mut lines: BTreeMap<&str, Vec<&Found>> = BTreeMap::new();
    for found in folder.found.iter().filter(|found| found.kind == kind) {
        lines.entry(&found.place).or_default().push(found);
    }
    let mut lines: Vec<_> = lines.into_iter().collect();
    lines.sort_by_key(|(_, found)| std::cmp::Reverse(found.len()));
    lines.into_iter().take(SHOWN_MAX).map(|(place, found)| {
        let phrases = found
            .iter()
            .map(|found| format!("{:?}: write {}", found.phrase, found.instead));
        Finding::new(place, phrases.collect::<Vec<_>>().join("; "))
    })
}

/// The phrases of a line.
fn phrases(line: &Line) -> impl Iterator<Item = (Kind, &'static [&'static str], &'static str)> {
    let words = words(&line.text);
    PHRASES.iter().flat_map(move |(kind, phrase, instead)| {
        let count = match kind {
            Kind::Opener => usize::from(line.can_open && opens(&line.text, phrase[0])),
            _ => words
                .windows(phrase.len())
                .filter(|found| found == phrase)
                .count(),
        };
        std::iter::repeat_n((*kind, *phrase, *instead), count)
    })
}

/// Returns whether the text begins with the word, capitalized, and then a word in lower case.
fn opens(text: &str, word: &str) -> bool {
    let Some((first, rest)) = text.split_once(' ') else {
        return false;
    };
    first.starts_with(|first: char| first.is_ascii_uppercase())
        && first.eq_ignore_ascii_case(word)
        && rest.starts_with(|next: char| next.is_ascii_lowercase())
}

/// Files that are in no folder.
const ROOT: &str = "(root)";

#[cfg(test)]
mod tests;
