//! Starts cargo without the environment variables that `cargo xtask` has set for this program.
//!
//! cargo describes the running package in `CARGO_PKG_*` and `CARGO_MANIFEST_*`. ring's build script
//! rebuilds whenever they change, so a cargo that inherited them would rebuild ring, and every
//! crate above it, each time.
//!
//! Must not: be bypassed; every task starts cargo through this file.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

/// A cargo command without arguments.
pub(crate) fn command() -> Command {
    cleaned(Command::new("cargo"))
}

/// Like [`command`], for tests that need root. It runs in the repository's folder.
pub(crate) fn with_root_runner(root: &Path) -> Command {
    let mut cargo = Command::new(root.join("xtask/root-runner.sh"));
    cargo.arg("cargo").current_dir(root);
    cleaned(cargo)
}

/// Removes those variables from a command that starts cargo.
pub(crate) fn cleaned(mut cargo: Command) -> Command {
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// Folder for cargo's output.
pub(crate) fn target(root: &Path) -> PathBuf {
    let target = env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
    target.unwrap_or_else(|| root.join("target"))
}
