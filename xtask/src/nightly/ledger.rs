//! The results of nightly's steps, with the tree that each ran on.
//!
//! The file has a line for each run of a step: name, tree, result and minutes, separated by tabs.
//! Lines are only appended, so an interrupted run keeps its results.

use std::{
    fs,
    io::{Read, Write},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::process::output;

/// The file of results.
pub(super) struct Ledger {
    file: fs::File,
    entries: Vec<Entry>,
}

/// One run of a step.
pub(super) struct Entry {
    pub step: String,
    /// The hash that [`tree`] returns.
    pub tree: String,
    pub has_passed: bool,
    pub minutes: f64,
}

impl Ledger {
    /// Reads or creates the file. A damaged line counts as a step that has not run.
    pub(super) fn open(path: PathBuf) -> Result<Ledger> {
        let mut options = fs::File::options();
        let file = options.read(true).append(true).create(true).open(&path);
        let mut file = file.with_context(|| path.display().to_string())?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        if bytes.last().is_some_and(|last| *last != b'\n') {
            writeln!(file)?;
        }
        let text = String::from_utf8_lossy(&bytes);
        let entries = text.lines().filter_map(Entry::parse).collect();
        Ok(Ledger { file, entries })
    }

    pub(super) fn record(&mut self, entry: Entry) -> Result<()> {
        let Entry {
            step,
            tree,
            minutes,
            ..
        } = &entry;
        let line = format!("{step}\t{tree}\t{}\t{minutes:.1}\n", entry.result());
        self.file.write_all(line.as_bytes())?;
        self.entries.push(entry);
        Ok(())
    }

    /// Returns the last run of a step on this tree, or else on any tree.
    pub(super) fn last(&self, step: &str, tree: &str) -> Option<&Entry> {
        let runs = self.entries.iter().filter(|it| it.step == step);
        runs.max_by_key(|it| it.tree == tree)
    }

    pub(super) fn has_passed(&self, step: &str, tree: &str) -> bool {
        let last = self.last(step, tree);
        last.is_some_and(|it| it.has_passed && it.tree == tree)
    }
}

impl Entry {
    pub(super) fn result(&self) -> &'static str {
        if self.has_passed { "passed" } else { "failed" }
    }

    fn parse(line: &str) -> Option<Entry> {
        let [step, tree, result, minutes] = Vec::from_iter(line.split('\t')).try_into().ok()?;
        Some(Entry {
            step: str::to_owned(step),
            tree: str::to_owned(tree),
            has_passed: result == "passed",
            minutes: minutes.parse().ok()?,
        })
    }
}

/// Returns git's hash of the files as they are now, committed or not. Ignored files do not count.
pub(super) fn tree(root: &Path) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        git.env("GIT_INDEX_FILE", folder.path().join("index"));
        output(git.args(words).current_dir(root))
    };
    git(&["add", "--all"])?;
    Ok(git(&["write-tree"])?.trim().to_owned())
}
