//! Compiles the programs, tests and examples of earlier commits against the libraries of the
//! work tree. They are real users of the API, so they find what the lists of [`crate::api`] miss.
//!
//! A commit is unpacked into `target/old-programs`. Each package gets the prefix `old-`, an empty
//! library, and a dependency on today's package of its name. The old library of `cli` is a
//! program too, so it becomes a test.
//!
//! These programs also use `internal` items, which are no part of the API. `xtask/old-errors.txt`
//! lists the lines that no longer compile for that reason. rustc still checks the types of all
//! other lines.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    cargo,
    process::{output, run},
};

/// The commit at which upgrades start by default.
pub(crate) const PREVIOUS: &str = "7a71c02e";
/// The commits with programs that keep compiling.
const COMMITS: [&str; 2] = ["c228228", PREVIOUS];

pub(crate) fn check(root: &Path) -> Result<()> {
    let mut found = BTreeMap::new();
    for commit in COMMITS {
        let output = check_commit(root, commit)?;
        found.extend(errors(&output).map(|(place, error)| (format!("{commit} {place}"), error)));
    }
    let faults = compare(&found, &fs::read_to_string(root.join(ACCEPTED))?);
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

/// Returns the errors in cargo's short messages, each with its place: `FILE:LINE`, or `cargo`.
fn errors(output: &str) -> impl Iterator<Item = (&str, String)> {
    output
        .lines()
        .filter_map(|line| match line.split_once(": error") {
            Some((place, _)) => Some((
                place.rsplit_once(':').map_or(place, |it| it.0),
                line.to_owned(),
            )),
            None if line.starts_with("error: could not compile") => None,
            None => line
                .starts_with("error")
                .then(|| ("cargo", line.to_owned())),
        })
}

/// Returns a message for each error that the list does not accept, and for each needless entry.
fn compare(found: &BTreeMap<String, String>, list: &str) -> Vec<String> {
    let entries = list
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'));
    let accepted = BTreeSet::from_iter(entries);
    let new = found.iter().filter(|it| !accepted.contains(it.0.as_str()));
    let new = new.map(|(place, error)| {
        format!("{place} no longer compiles: restore the API that it uses, or list it in {ACCEPTED} if the item is internal\n    {error}")
    });
    let gone = accepted.iter().filter(|it| !found.contains_key(**it));
    new.chain(gone.map(|it| format!("{it} compiles: remove it from {ACCEPTED}")))
        .collect()
}

/// Returns cargo's messages about the programs of a commit.
fn check_commit(root: &Path, commit: &str) -> Result<String> {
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
    let mut messages = String::new();
    for targets in ["--all-targets", "--test=*"] {
        println!("-- checking {targets} of {commit}");
        let checked = cargo::command()
            .args([
                "check",
                "--workspace",
                targets,
                "--keep-going",
                "--color=never",
            ])
            .args(["--message-format=short", "--target-dir"])
            .arg(cargo::target(root))
            .current_dir(&tree)
            .output()?;
        let text = String::from_utf8_lossy(&checked.stderr);
        let is_explained = checked.status.success() || errors(&text).next().is_some();
        ensure!(is_explained, "cargo ended with {}: {text}", checked.status);
        messages += &text;
    }
    Ok(messages)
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
        let mut manifest = manifest.replacen("name = \"", "name = \"old-", 1);
        if !library.exists() && package.join("src/main.rs").exists() {
            // Tests find a program by its name, which would follow the package's.
            let program = format!("[[bin]]\nname = \"{name}\"\npath = \"src/main.rs\"\n");
            return Ok(format!("{manifest}\n{program}"));
        }
        if !library.exists() {
            return Ok(manifest);
        }
        if folder == "cli" {
            fs::copy(&library, package.join("src/program.rs"))?;
            manifest += "\n[[test]]\nname = \"old-program\"\npath = \"src/program.rs\"\n";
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

const ACCEPTED: &str = "xtask/old-errors.txt";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_lines_may_fail_and_each_of_them_must() {
        let output = "a.rs:1:5: error[E0432]: no item\na.rs:2:1: warning: unused\n\
            a.rs:3:9: error: no type\nerror: could not compile `a`\nerror: no manifest\n";
        let found = errors(output).map(|(place, error)| (place.to_owned(), error));
        let faults = compare(&found.collect(), "# A comment\na.rs:1\nb.rs:7\n");
        let places = Vec::from_iter(faults.iter().filter_map(|it| it.split(' ').next()));
        assert_eq!(places, ["a.rs:3", "cargo", "b.rs:7"]);
    }
}
