//! What users were promised, and whether today's API keeps it.
//!
//! Every line that a list has had in any commit is promised. So it does not help to regenerate,
//! edit or delete a list. Only an entry with a reason in `compat/api-exceptions.txt` ends a
//! promise, or allows a new exhaustive type.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};

use super::{
    FOLDER,
    list::{EXHAUSTIVE, subject},
};
use crate::process;

pub(super) struct Promise {
    /// The lines of the lists in the work tree.
    pub(super) listed: BTreeSet<String>,
    /// The lines that each commit has added to the lists, oldest first.
    history: Vec<BTreeSet<String>>,
    exceptions: BTreeSet<String>,
}

impl Promise {
    pub(super) fn read(root: &Path) -> Result<Promise> {
        let mut listed = BTreeSet::new();
        for entry in fs::read_dir(root.join(FOLDER)).into_iter().flatten() {
            listed.extend(items(fs::read_to_string(entry?.path())?.lines()));
        }
        let exceptions = fs::read_to_string(root.join(EXCEPTIONS)).context(EXCEPTIONS)?;
        Ok(Promise {
            listed,
            history: history(root)?,
            exceptions: parse_exceptions(&exceptions)?,
        })
    }

    /// Returns the violations or, if there are none, the differences from the lists.
    pub(super) fn check(&self, today: &BTreeSet<String>) -> Vec<String> {
        let violations = self.violations(today);
        if !violations.is_empty() {
            return violations;
        }
        let new = today.difference(&self.listed).map(|line| {
            format!("not listed: {line}\n  Move it to `internal`. If users need it, run make api")
        });
        let excepted = self.listed.difference(today);
        let excepted = excepted.map(|line| format!("still listed: {line}\n  Run make api"));
        new.chain(excepted).collect()
    }

    /// Returns a message for each promised line that is missing, and each new exhaustive type.
    pub(super) fn violations(&self, today: &BTreeSet<String>) -> Vec<String> {
        let promised = BTreeSet::from_iter(self.history.iter().flatten().chain(&self.listed));
        let mut violations = Vec::new();
        let mut successors = BTreeSet::new();
        for line in &promised {
            if today.contains(*line) || self.exceptions.contains(*line) {
                continue;
            }
            let mut new = today.iter().filter(|it| !promised.contains(it));
            let successor = new.find(|it| subject(it) == subject(line));
            successors.extend(successor);
            violations.push(match successor {
                Some(now) => format!("changed: {line}\n  now: {now}\n  {RESTORE}"),
                None => format!("gone: {line}\n  {RESTORE}"),
            });
        }
        // The types of the first lists are older than the rule.
        let first = self.history.first().unwrap_or(&self.listed);
        let new = today.difference(first).filter(|_| !first.is_empty());
        let new = new.filter(|line| !self.exceptions.contains(*line) && !successors.contains(line));
        violations.extend(new.filter(|line| is_exhaustive_type(line)).map(|line| {
            format!(
                "new exhaustive type: {line}\n  Mark it #[non_exhaustive], or move it to `internal`"
            )
        }));
        violations
    }
}

/// A shallow clone has only the lines of the commits that it has fetched.
fn history(root: &Path) -> Result<Vec<BTreeSet<String>>> {
    let log = process::output(
        Command::new("git")
            .args(["log", "--reverse", "--full-history", "--root", "--patch"])
            .args(["--no-color", "--no-textconv", "--format=%x00", "--", FOLDER])
            .current_dir(root),
    )?;
    let added = |commit: &str| {
        let lines = commit.lines().filter(|line| !line.starts_with("+++"));
        items(lines.filter_map(|line| line.strip_prefix('+')))
    };
    let commits = log.split('\0').map(added);
    Ok(commits.filter(|lines| !lines.is_empty()).collect())
}

/// Parses paragraphs, each of a comment with the reason and the lines that it applies to.
fn parse_exceptions(text: &str) -> Result<BTreeSet<String>> {
    let mut has_reason = false;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        match line.strip_prefix("//") {
            Some(reason) => has_reason |= !reason.is_empty(),
            None if line.is_empty() => has_reason = false,
            None => ensure!(
                has_reason,
                "{EXCEPTIONS}:{number}: this exception has no reason; add a `//` line above it"
            ),
        }
    }
    Ok(items(text.lines()))
}

fn items<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    lines
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .map(str::to_owned)
        .collect()
}

fn is_exhaustive_type(line: &str) -> bool {
    line.contains(EXHAUSTIVE) && (line.starts_with("pub struct ") || line.starts_with("pub enum "))
}

pub(super) const EXCEPTIONS: &str = "compat/api-exceptions.txt";
const RESTORE: &str = "Users' code relies on it. Restore it, and put what is new beside it";
