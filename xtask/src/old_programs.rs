//! Compiles the programs, tests and examples of earlier commits against the libraries of the
//! work tree. They are real users of the API, so they find what the lists of [`crate::api`] miss.
//!
//! A commit is unpacked into `target/old-programs`. Each package gets the prefix `old-`, an empty
//! library, and a dependency on today's package of its name. `cli` keeps its library, because
//! that is the program.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};

use crate::{
    cargo,
    process::{output, run},
};

/// The commit at which upgrades start by default.
pub(crate) const PREVIOUS: &str = "7a71c02e";
/// The commits whose programs keep compiling, each with the packages that are left out.
///
/// Leave a package out only if it uses an item of a module `internal` that has changed since.
/// Those items are no part of the API.
const COMMITS: [(&str, &[&str]); 2] = [("c228228", &[]), (PREVIOUS, &[])];

pub(crate) fn check(root: &Path) -> Result<()> {
    COMMITS
        .iter()
        .try_for_each(|(commit, left_out)| check_commit(root, commit, left_out))
}

fn check_commit(root: &Path, commit: &str, left_out: &[&str]) -> Result<()> {
    let tree = root.join("target/old-programs");
    unpack(root, commit, &tree)?;
    edit(&tree.join("Cargo.toml"), |manifest| {
        Ok(manifest.replace("{ path = \"", "{ path = \"../../"))
    })?;
    // Today's versions of dependencies, which are compiled already.
    fs::copy(root.join("Cargo.lock"), tree.join("Cargo.lock"))?;
    for entry in fs::read_dir(&tree)? {
        let entry = entry?;
        if entry.path().join("Cargo.toml").is_file() {
            redirect(&entry.path(), &entry.file_name().to_string_lossy())?;
        }
    }
    // --all-targets omits `kind`, because its manifest excludes it from `cargo test`. It also
    // overrides --test, so that needs a command of its own.
    for targets in ["--all-targets", "--test=*"] {
        run(cargo::command()
            .args(["check", "--workspace", targets])
            .args(left_out.iter().map(|it| format!("--exclude=old-{it}")))
            .args(["--keep-going", "--message-format=short", "--target-dir"])
            .arg(cargo::target(root))
            .current_dir(&tree))
        .with_context(|| {
            format!("programs of {commit} no longer compile: restore the API that they use")
        })?;
    }
    Ok(())
}

/// Replaces the folder `tree` with the files of a tag or commit. Returns the commit's full hash.
pub(crate) fn unpack(root: &Path, version: &str, tree: &Path) -> Result<String> {
    let mut resolve = Command::new("git");
    resolve.args(["rev-parse", "--verify", &format!("{version}^{{commit}}")]);
    let commit = output(resolve.current_dir(root)).with_context(|| {
        format!("this clone lacks {version}: check the name, or run git fetch --unshallow")
    })?;
    let commit = commit.trim();
    if tree.exists() {
        fs::remove_dir_all(tree)?;
    }
    fs::create_dir_all(tree)?;
    let archive = tempfile::NamedTempFile::new()?;
    run(Command::new("git")
        .args(["archive", "--format=tar", commit, "--output"])
        .arg(archive.path())
        .current_dir(root))?;
    // -m gives the files the present time, so that cargo does not reuse an earlier result.
    run(Command::new("tar")
        .arg("-xmf")
        .arg(archive.path())
        .current_dir(tree))?;
    Ok(commit.to_owned())
}

/// Renames the old package, and replaces its library with today's.
fn redirect(package: &Path, folder: &str) -> Result<()> {
    let library = package.join("src/lib.rs");
    edit(&package.join("Cargo.toml"), |manifest| {
        let mut lines = manifest.lines();
        let name = lines.find_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"'));
        let name = name.context("the package has no name")?;
        let manifest = manifest.replacen("name = \"", "name = \"old-", 1);
        if !library.exists() && package.join("src/main.rs").exists() {
            // Tests find a program by its name, which would follow the package's.
            let program = format!("[[bin]]\nname = \"{name}\"\npath = \"src/main.rs\"\n");
            return Ok(format!("{manifest}\n{program}"));
        }
        if folder == "cli" || !library.exists() {
            return Ok(manifest);
        }
        fs::write(&library, "//! Replaced by today's library.\n")?;
        let manifest = manifest.replace("[lib]\nname = \"", "[lib]\nname = \"old_");
        Ok(format!(
            "{manifest}\n[dependencies.{name}]\npath = \"../../../{folder}\"\n"
        ))
    })
}

fn edit(path: &Path, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let edited = || anyhow::Ok(fs::write(path, change(&fs::read_to_string(path)?)?)?);
    edited().with_context(|| format!("editing {}", path.display()))
}
