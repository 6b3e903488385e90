//! `cargo xtask e2e-machines`: builds the images, then runs the cluster tests on virtual machines.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use nix::unistd::{getgid, getuid};

use crate::images::{self, Profile};
use crate::process::run as run_command;
use crate::{cargo, old_programs, vm};

/// Runs all cases, or only those with one of these words in their names. With `qemu`, the nodes
/// boot the distribution's kernel even without KVM.
pub(crate) fn run(root: &Path, qemu: bool, cases: &[String]) -> Result<()> {
    images::build(root, &cargo::target(root), Profile::Dev)?;
    // All groups share one disk, so it has these images even if no case upgrades.
    images::build_previous(root, old_programs::PREVIOUS)?;
    let (variable, engine) = vm::engine_of_nodes(root, qemu)?;
    let mut test = cargo::with_root_runner(root);
    test.args("test --locked --workspace --test kind --".split(' '));
    test.args(cases).env("WEFT_SUITE", "machines");
    let outcome = run_command(test.env(variable, engine));
    outcome.and(reclaim(root))
}

/// Gives the files that the tests have written as root to the user, so that `make clean` works.
fn reclaim(root: &Path) -> Result<()> {
    let folders = ["target/e2e", "target/machines"].map(|folder| root.join(folder));
    for folder in folders
        .iter()
        .filter(|it| !getuid().is_root() && it.exists())
    {
        let mut chown = Command::new(root.join("xtask/as-root.sh"));
        chown.args(["chown", "-R", &format!("{}:{}", getuid(), getgid())]);
        run_command(chown.arg(folder))?;
    }
    Ok(())
}
