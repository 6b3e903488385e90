//! Rules about purity: some crates and folders do no IO, know no clock and start no task, so that
//! tests drive them with plain values.
//!
//! ```text
//! CRATES   what `cargo tree` lists for them      has none of RUNTIMES
//! SOURCES  the code in these files and folders   has none of WORDS
//! ```
//!
//! Must not: pass if a guarded crate or folder does not exist.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context, Result, bail};

use super::Finding;
use crate::cargo;

/// Pure crates, by folder and name. They are checked without their default features: the feature
/// `io` of `openflow` and `ovsdb` adds connections.
const CRATES: &[(&str, &str)] = &[
    ("compiler", "weft-compiler"),
    ("expr", "weft-expr"),
    ("inspect", "weft-inspect"),
    ("requests", "weft-requests"),
    ("schema", "weft-schema"),
    ("openflow", "openflow-rs"),
    ("ovsdb", "weft-ovsdb"),
    ("untrusted", "weft-untrusted"),
];
/// Crates that a pure crate must not depend on.
const RUNTIMES: &[&str] = &["tokio", "rustls", "nix"];

/// Pure files and folders.
const SOURCES: &[&str] = &[
    "bgp/src/bfd/machine.rs",
    "bgp/src/session.rs",
    "bgp/src/table.rs",
    "bgp/src/wire",
    "bgp/src/wire.rs",
    "compiler/src",
    "expr/src",
    "inspect/src",
    "northd/src/index",
    "ovsdb/src/database",
    "ovsdb/src/record.rs",
    "preview/src",
    "requests/src",
    "schema/src",
    "untrusted/src",
];
/// Paths that pure code must not name.
const WORDS: &[&str] = &[
    "tokio::",
    "kube::",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::os::unix::net",
    "std::process",
    "std::thread",
    "Instant::now",
    "SystemTime::now",
    "rand::",
    "env::var",
];

pub(super) fn check(root: &Path, files: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let mut findings = missing(SOURCES, files);
    for file in files.iter().filter(|file| file.ends_with(".rs")) {
        if SOURCES.iter().any(|guarded| is_within(file, guarded)) {
            let text = std::fs::read_to_string(root.join(file))
                .with_context(|| format!("reading {file}"))?;
            findings.extend(check_text(file, &text));
        }
    }
    for (folder, package) in CRATES {
        let manifest = format!("{folder}/Cargo.toml");
        if !files.contains(&manifest) {
            findings.push(gone(&manifest, "CRATES"));
            continue;
        }
        findings.extend(check_tree(&manifest, &tree(root, package)?));
    }
    Ok(findings)
}

/// Findings about the code of one pure file. Tests may do IO.
fn check_text(file: &str, text: &str) -> Vec<Finding> {
    if file.ends_with("/tests.rs") || file.contains("/tests/") {
        return Vec::new();
    }
    let code = text
        .split("\n#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or(text);
    let mut findings = Vec::new();
    for (number, line) in (1..).zip(code.lines()) {
        let line = line.split("//").next().unwrap_or(line);
        for word in WORDS.iter().filter(|word| names(line, word)) {
            findings.push(Finding::new(
                format!("{file}:{number}"),
                format!("names `{word}` in pure code: take the value as an argument, or move this code to where IO is done"),
            ));
        }
    }
    findings
}

/// Findings about guarded paths that hold no file any more.
fn missing(guarded: &[&str], files: &BTreeSet<String>) -> Vec<Finding> {
    let is_gone = |path: &&&str| !files.iter().any(|file| is_within(file, path));
    guarded
        .iter()
        .filter(is_gone)
        .map(|path| gone(path, "SOURCES"))
        .collect()
}

fn gone(path: &str, list: &str) -> Finding {
    Finding::new(
        path,
        format!(
            "does not exist, but xtask/src/tidy/purity.rs lists it in {list} as pure: replace the entry with the new place of the code, or \
             remove it if the code was deleted"
        ),
    )
}

fn is_within(file: &str, path: &str) -> bool {
    file.strip_prefix(path)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether the line has the word, and not only as the end of a longer one.
fn names(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        !line[..at].ends_with(|before: char| before.is_alphanumeric() || before == '_')
    })
}

/// Lists what a package links, without its default features: a line for each crate, its depth
/// before its name.
fn tree(root: &Path, package: &str) -> Result<String> {
    let output = cargo::command()
        .args(["tree", "--locked", "--no-default-features", "--package"])
        .arg(package)
        .args(["--edges=normal,no-proc-macro", "--prefix=depth"])
        .arg("--format= {p}")
        // A user may have configured cargo to unify features across the workspace, which would add
        // `io`. Cargo that does not know the setting ignores it.
        .arg("--config=resolver.feature-unification=\"selected\"")
        .current_dir(root)
        .output()
        .context("starting cargo tree")?;
    if !output.status.success() {
        bail!(
            "cargo tree --package {package}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Findings about the first path to each runtime in the output of [`tree`].
fn check_tree(manifest: &str, tree: &str) -> Vec<Finding> {
    let mut path: Vec<&str> = Vec::new();
    let mut findings: Vec<(&str, Finding)> = Vec::new();
    for line in tree.lines() {
        let mut words = line.split_whitespace();
        let (Some(depth), Some(name)) = (
            words.next().and_then(|depth| depth.parse().ok()),
            words.next(),
        ) else {
            continue;
        };
        path.truncate(depth);
        path.push(name);
        if RUNTIMES.contains(&name) && !findings.iter().any(|(found, _)| *found == name) {
            let message = format!(
                "is pure, but depends on {name}: {}. Take the dependency without its IO (openflow-rs and weft-ovsdb: without the feature `io`), or \
                 move the code that needs it to a crate that does IO",
                path.join(" → ")
            );
            findings.push((name, Finding::new(manifest, message)));
        }
    }
    findings.into_iter().map(|(_, finding)| finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_among_the_dependencies_is_found_with_the_path_to_it() {
        let tree = "0 weft-compiler v0.1.0 (/weft/compiler)\n1 bytes v1.0.0\n1 weft-schema v0.1.0 (/weft/schema)\n\
                    2 weft-ovsdb v0.1.0 (/weft/ovsdb)\n3 tokio v1.0.0\n4 mio v1.0.0\n1 tokio v1.0.0 (*)\n";
        let found = check_tree("compiler/Cargo.toml", tree);
        assert_eq!(found.len(), 1, "{found:?}");
        let found = found[0].to_string();
        assert!(
            found.starts_with("compiler/Cargo.toml: is pure, but depends on tokio: weft-compiler → weft-schema → weft-ovsdb → tokio."),
            "{found}"
        );
        let pure = "0 weft-expr v0.1.0 (/weft/expr)\n1 tokio-free v1.0.0\n";
        assert_eq!(check_tree("expr/Cargo.toml", pure), []);
    }

    #[test]
    fn a_guarded_path_without_files_is_found() {
        let files =
            BTreeSet::from(["northd/src/index/pod.rs", "northd/src/record.rs"].map(str::to_owned));
        assert_eq!(
            missing(&["northd/src/index", "northd/src/record.rs"], &files),
            []
        );
        let found = missing(&["northd/src/ipam", "northd/src/rec"], &files);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(
            found[0]
                .to_string()
                .starts_with("northd/src/ipam: does not exist"),
            "{found:?}"
        );
    }

    #[test]
    fn a_clock_in_pure_code_is_found_and_a_comment_about_one_is_not() {
        let found = check_text(
            "compiler/src/network/unit.rs",
            "//! Unit.\nlet now = Instant::now();\n// never Instant::now\n",
        );
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].place, "compiler/src/network/unit.rs:2");
        let clock = "//! Unit.\nlet now = Instant::now();\n";
        assert_eq!(check_text("compiler/src/network/unit/tests.rs", clock), []);
        let longer_word = "//! Unit.\nuse operand::X;\n";
        assert_eq!(check_text("compiler/src/network/unit.rs", longer_word), []);
    }
}
