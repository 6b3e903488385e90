//! Checks the repository's rules that no other tool covers (CONTRIBUTING.md, Style).
//!
//! Each rule is a function from the repository to findings. All rules run, and any finding fails
//! the check. The checked files are those that git tracks or would add; ignored files are skipped.

mod circles;
mod documents;
mod layers;
mod prose;
mod purity;
mod sources;

use std::{collections::BTreeSet, fmt, path::Path, process::Command};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::{cargo, generated, manifests};

/// A violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    /// A path from the repository's root, with `:line` if the finding is about one.
    place: String,
    /// The problem, and how to fix it.
    message: String,
}

impl Finding {
    fn new(place: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding {
            place: place.into(),
            message: message.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.message)
    }
}

/// Checks every rule.
pub(crate) fn run(root: &Path) -> Result<()> {
    let files = repository_files(root)?;
    let metadata = cargo_metadata(root, &[])?;
    let mut findings = Vec::new();
    findings.extend(sources::check(root, &files, &metadata)?);
    findings.extend(documents::check(root, &files)?);
    findings.extend(purity::check(root, &files)?);
    findings.extend(layers::check(root, &files)?);
    findings.extend(circles::check(root, &files)?);
    findings.extend(prose::check(root, &files)?);
    for (verb, files) in [
        ("docs", generated::files(root)?),
        ("manifests", manifests::chart(root)?.into()),
    ] {
        for (path, text) in files {
            if std::fs::read_to_string(root.join(path)).ok() != Some(text) {
                let message = format!("differs from what the code generates: run make {verb}");
                findings.push(Finding::new(path, message));
            }
        }
    }
    findings.sort();
    for finding in &findings {
        eprintln!("tidy: {finding}");
    }
    match findings.len() {
        0 => Ok(()),
        1 => bail!("tidy: one finding"),
        count => bail!("tidy: {count} findings"),
    }
}

/// The names of the workspace's crates.
pub(crate) fn workspace_packages(root: &Path) -> Result<Vec<String>> {
    let metadata = cargo_metadata(root, &["--no-deps"])?;
    Ok(packages(&metadata)
        .filter_map(|package| Some(package.get("name")?.as_str()?.to_owned()))
        .collect())
}

/// The files that git tracks or would add.
pub(crate) fn repository_files(root: &Path) -> Result<BTreeSet<String>> {
    let listed = Command::new("git")
        .args([
            "ls-files",
            "--cached",
            "--others",
            "--exclude-standard",
            "-z",
        ])
        .current_dir(root)
        .output()
        .context("starting git")?;
    if !listed.status.success() {
        bail!(
            "git ls-files: {}",
            String::from_utf8_lossy(&listed.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&listed.stdout)
        .split('\0')
        // git also lists files that are deleted in the work tree but not in the index.
        .filter(|path| !path.is_empty() && root.join(path).is_file())
        .map(str::to_owned)
        .collect())
}

pub(crate) fn cargo_metadata(root: &Path, arguments: &[&str]) -> Result<Value> {
    let output = cargo::command()
        .args(["metadata", "--format-version=1"])
        .args(arguments)
        .current_dir(root)
        .output()
        .context("starting cargo")?;
    if !output.status.success() {
        bail!(
            "cargo metadata: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

pub(crate) fn packages(metadata: &Value) -> impl Iterator<Item = &Value> {
    metadata
        .get("packages")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}
