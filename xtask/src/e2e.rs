//! `cargo xtask e2e`: builds the images, then runs the tests, which create a cluster with them.

use std::env;
use std::path::Path;

use anyhow::Result;

use crate::cargo;
use crate::images::{self, Profile};
use crate::old_programs::PREVIOUS;
use crate::process::run as run_command;

/// A group of cases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Suite {
    Usual,
    Faults,
    /// The move from another network.
    Migration,
    /// Policy beside another network.
    PolicyOnly,
    /// Suites of the Kubernetes project.
    Conformance,
    /// The files that `make release` has written.
    Release,
    /// An upgrade from this tag or commit. Empty means [`PREVIOUS`].
    Upgrade(String),
}

/// Runs a suite, or only its cases with one of these words in their names.
pub(crate) fn run(root: &Path, suite: &Suite, cases: &[String]) -> Result<()> {
    if let Suite::Upgrade(version) = suite {
        let version = if version.is_empty() {
            PREVIOUS
        } else {
            version
        };
        images::build_previous(root, version)?;
    }
    let target = cargo::target(root);
    match suite {
        Suite::Usual | Suite::Faults => images::build_with_clients(root, &target)?,
        Suite::Release => {}
        _ => images::build(root, &target, Profile::Dev)?,
    }
    // With --workspace, cargo uses the libraries that `make test` has built. A single package may
    // select other features.
    let mut test = cargo::command();
    test.args("test --locked --workspace --test kind --".split(' '));
    test.args(cases).current_dir(root);
    match suite {
        Suite::Usual => &mut test,
        Suite::Faults => test.env("WEFT_SUITE", "faults"),
        Suite::Migration => test.env("WEFT_SUITE", "migration"),
        Suite::PolicyOnly => test.env("WEFT_SUITE", "policy-only"),
        Suite::Conformance => test.env("WEFT_SUITE", "conformance"),
        Suite::Release => test.env("WEFT_SUITE", "release"),
        Suite::Upgrade(_) if env::var("WEFT_SUITE").is_ok_and(|it| it == "upgrade-features") => {
            &mut test
        }
        Suite::Upgrade(_) => test.env("WEFT_SUITE", "upgrade"),
    };
    run_command(&mut test)
}
