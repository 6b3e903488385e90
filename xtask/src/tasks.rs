//! Tasks that run other tools one after the other, and stop at the first that fails.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::process::{output, run, succeeds};
use crate::{api, cargo, generated, tidy, unselected};

/// Checks formatting, tidy rules, clippy, documentation, the public API, dependencies, and that
/// every test runs somewhere; the cheapest first.
pub(crate) fn lint(root: &Path) -> Result<()> {
    cargo(root, &["fmt", "--all", "--check"]).context("the code is not formatted: run make fmt")?;
    tidy::run(root)?;
    cargo(
        root,
        &[
            "clippy",
            "--workspace",
            "--all-targets",
            // --all-targets omits it, because its manifest excludes it from `cargo test`.
            "--test=kind",
            "--locked",
            "--",
            "--deny",
            "warnings",
        ],
    )?;
    api::check(root)?;
    run(Command::new(cargo_deny(root)?)
        .args(["--log-level=error", "check", "bans", "licenses", "sources"])
        .current_dir(root))
    .context("deny.toml does not allow a dependency: see the message above")?;
    unselected::check(root)
}

/// Finds cargo-deny on PATH, or installs it once for each version of cargo: from conda-forge, or
/// from its sources. A debug build takes half the time, and is fast enough.
fn cargo_deny(root: &Path) -> Result<PathBuf> {
    if succeeds(Command::new("cargo-deny").arg("--version")) {
        return Ok(PathBuf::from("cargo-deny"));
    }
    let version = output(cargo::command().arg("--version"))?;
    let folder = weft_lab::cache::for_all_clones("cargo-deny", &version, |folder| {
        let create = "create -q -y -c conda-forge cargo-deny -p".split(' ');
        if succeeds(
            Command::new("micromamba")
                .args(create)
                .arg(folder.join("conda")),
        ) {
            return Ok(std::os::unix::fs::symlink("conda/bin", folder.join("bin"))?);
        }
        run(cargo::command()
            .args(["install", "--locked", "--debug", "--root"])
            .arg(folder)
            .arg("cargo-deny")
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env_remove("CARGO_TARGET_DIR")
            .current_dir(root))
    })?;
    Ok(folder.join("bin/cargo-deny"))
}

/// Writes the generated documents, then builds the API documentation.
pub(crate) fn docs(root: &Path) -> Result<()> {
    write_generated(root)?;
    api::documentation(root)
}

/// Writes the files that are generated from tables in weft's crates.
pub(crate) fn write_generated(root: &Path) -> Result<()> {
    for (path, text) in generated::files(root)? {
        let path = root.join(path);
        if std::fs::read_to_string(&path).is_ok_and(|present| present == text) {
            continue;
        }
        std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        println!("wrote {}", path.display());
    }
    Ok(())
}

/// Compiles each crate alone, because features of one crate can hide a missing feature of another.
pub(crate) fn crates_alone(root: &Path) -> Result<()> {
    for package in tidy::workspace_packages(root)? {
        cargo(
            root,
            &["check", "--locked", "--all-targets", "--package", &package],
        )
        .with_context(|| format!("{package} does not compile alone"))?;
    }
    Ok(())
}

/// Fails if a dependency has an advisory, or if the database of advisories cannot be fetched.
pub(crate) fn advisories(root: &Path) -> Result<()> {
    let mut deny = Command::new(cargo_deny(root)?);
    run(deny.args(["check", "advisories"]).current_dir(root))
}

/// Installs the last commit with cargo, and runs the demo outside the checkout.
pub(crate) fn demo_after_cargo_install(root: &Path) -> Result<()> {
    let folder = cargo::target(root).join("installed");
    let mut install = cargo::command();
    install.args([
        "install",
        "--locked",
        "--force",
        "--profile=demo",
        "weft-cli",
    ]);
    install.arg(format!("--git=file://{}", root.display()));
    run(install.arg("--root").arg(&folder))?;
    let mut demo = Command::new(root.join("xtask/as-root.sh"));
    run(demo
        .arg(folder.join("bin/weft"))
        .arg("demo")
        .current_dir("/"))
}

pub(crate) fn cargo(root: &Path, arguments: &[&str]) -> Result<()> {
    run(cargo::command().args(arguments).current_dir(root))
}
