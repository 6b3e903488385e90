//! Builds the static programs `weft` and `weft-cni`. Images, `make plugin` and releases share this
//! build, so each library is compiled once for all of them.
//!
//! Must not: select other packages for one program than for the other. Cargo would choose other
//! features for their libraries, and compile them again.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    cargo,
    process::{output, run},
};

/// Builds programs with a profile of Cargo.toml, and returns the folder that has them. `options` of
/// `cargo build` select the programs and their features.
pub(crate) fn build(
    root: &Path,
    target: &Path,
    profile: &str,
    options: &[&str],
) -> Result<PathBuf> {
    let rustc = output(Command::new("rustc").arg("-vV"))?;
    let host = rustc.lines().find_map(|line| line.strip_prefix("host: "));
    let host = host.context("rustc -vV does not print its host")?;
    let flags = env::var("RUSTFLAGS").unwrap_or_default();
    let mut cargo = cargo::command();
    cargo.args("build --locked --package weft-cli --package weft-cni".split(' '));
    // With an explicit target, the flag does not apply to build scripts and procedural macros,
    // which cannot be static.
    cargo.args(["--profile", profile, "--target", host]);
    cargo.env(
        "RUSTFLAGS",
        format!("{flags} -C target-feature=+crt-static"),
    );
    cargo.env("CARGO_TARGET_DIR", target).current_dir(root);
    run(cargo.args(options))?;
    Ok(target.join(host).join(profile))
}

/// Copies a program without its symbols.
pub(crate) fn strip(program: &Path, copy: &Path) -> Result<()> {
    run(Command::new("strip").arg("-o").arg(copy).arg(program))
}

/// Fails if an optimised `weft` without symbols is too large.
pub(crate) fn check_size(weft: &Path) -> Result<()> {
    let metadata = fs::metadata(weft).with_context(|| weft.display().to_string())?;
    let length = metadata.len();
    ensure!(
        length <= SIZE_MAX,
        "weft has {length} bytes, above the limit of {SIZE_MAX}; cargo bloat lists the largest crates"
    );
    Ok(())
}

/// Size limit of `weft`, in bytes.
const SIZE_MAX: u64 = 42_000_000;
