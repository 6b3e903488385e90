//! `cargo xtask e2e`: builds the images, then runs the tests, which create a cluster with them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::cargo;
use crate::images::{self, Profile};
use crate::process::run as run_command;

/// A group of cases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Suite {
    Usual,
    Faults,
    /// The move from another network.
    Migration,
    /// Suites of the Kubernetes project.
    Conformance,
    /// An upgrade from this tag or commit. Empty means the newest tag.
    Upgrade(String),
}

/// Runs a suite, or only its cases with one of these words in their names.
pub(crate) fn run(root: &Path, suite: &Suite, cases: &[String]) -> Result<()> {
    if let Suite::Upgrade(version) = suite {
        previous(root, version)?;
    }
    images::build(root, &cargo::target(root), Profile::Dev)?;
    // With --workspace, cargo uses the libraries that `make test` has built. A single package may
    // select other features.
    let mut test = cargo::command();
    test.args("test --locked --workspace --test kind --".split(' '));
    test.args(cases).current_dir(root);
    match suite {
        Suite::Usual => &mut test,
        Suite::Faults => test.env("WEFT_SUITE", "faults"),
        Suite::Migration => test.env("WEFT_SUITE", "migration"),
        Suite::Conformance => test.env("WEFT_SUITE", "conformance"),
        Suite::Upgrade(_) => test.env("WEFT_SUITE", "upgrade"),
    };
    run_command(&mut test)
}

/// Builds the images of another version, with the tag `previous`, and checks its tree out into
/// `target/previous`.
fn previous(root: &Path, version: &str) -> Result<()> {
    let version = match version {
        "" => newest_tag(root)?,
        version => version.to_owned(),
    };
    let tree = root.join("target/previous");
    let git = |words: &[&str]| run_in(root, "git", words);
    // `make clean` deletes the worktree without telling git.
    git(&["worktree", "prune"])?;
    if tree.exists() {
        git(&["worktree", "remove", "--force", "target/previous"])?;
    }
    let add = ["worktree", "add", "--detach", "target/previous", &version];
    git(&add).with_context(|| format!("{version} is not a tag or commit of this repository"))?;
    // A separate target folder: cargo confuses crates of the same name and version in different
    // trees.
    images::build(
        &tree,
        &cargo::target(root).join("previous-build"),
        Profile::Dev,
    )?;
    for image in ["weft", "weft-openvswitch", "weft-setup"] {
        let [from, to] = ["local", "previous"].map(|tag| format!("{image}:{tag}"));
        run_in(root, "docker", &["tag", &from, &to])?;
    }
    Ok(())
}

fn newest_tag(root: &Path) -> Result<String> {
    let mut describe = Command::new("git");
    describe.args(["describe", "--tags", "--abbrev=0"]);
    let described = describe.current_dir(root).output().context("git")?;
    ensure!(
        described.status.success(),
        "the repository has no tag to upgrade from: name a commit, FROM=COMMIT make e2e-upgrade"
    );
    Ok(String::from_utf8(described.stdout)?.trim().to_owned())
}

fn run_in(folder: &Path, program: &str, words: &[&str]) -> Result<()> {
    run_command(Command::new(program).args(words).current_dir(folder))
}
