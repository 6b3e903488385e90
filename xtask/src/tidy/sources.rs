//! Rules about Rust files: a header, a size, the width of comments, a target that compiles them,
//! and the number of modules in the folders that only group others.
//!
//! The rule finds compiled files as rustc does, by following `mod` lines from each target's root
//! file.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Finding, packages};

/// Limit for the lines of a file. A longer one probably covers two concepts.
const LINES_MAX: usize = 800;
/// Limit for the characters of a line with a comment. rustfmt has the same for code.
const WIDTH_MAX: usize = 100;
/// Folders that gain a module with most features. It belongs in one of their groups.
const GROUPED: [&str; 2] = ["compiler/src/", "northd/src/index/"];
/// Limit for the modules directly in such a folder.
const MODULES_MAX: usize = 20;

pub(super) fn check(
    root: &Path,
    files: &BTreeSet<String>,
    metadata: &Value,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let mut compiled = BTreeSet::new();
    for target in target_roots(metadata) {
        follow(&target, true, &mut compiled);
    }
    for file in files.iter().filter(|file| file.ends_with(".rs")) {
        let path = root.join(file);
        let text = std::fs::read_to_string(&path).with_context(|| format!("reading {file}"))?;
        findings.extend(check_text(file, &text));
        if !compiled.contains(&path) {
            findings.push(Finding::new(
                file,
                "no target compiles this file: name it with `mod` or delete it",
            ));
        }
    }
    findings.extend(GROUPED.iter().filter_map(|it| check_folder(it, files)));
    Ok(findings)
}

fn check_folder(folder: &str, files: &BTreeSet<String>) -> Option<Finding> {
    let below = files.iter().filter_map(|it| it.strip_prefix(folder));
    let names = below.filter_map(|it| it.split(['/', '.']).next());
    let count = BTreeSet::from_iter(names.filter(|it| !["lib", "tests"].contains(it))).len();
    let message = format!("has {count} modules, more than {MODULES_MAX}: move some into a group");
    (count > MODULES_MAX).then(|| Finding::new(folder, message))
}

fn check_text(file: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !text.starts_with("//!") {
        findings.push(Finding::new(
            file,
            "does not start with `//!`: describe the purpose of the file and its model",
        ));
    }
    let lines = text.lines().count();
    if lines > LINES_MAX {
        findings.push(Finding::new(
            file,
            format!("has {lines} lines, more than {LINES_MAX}: find the two concepts in it and split the file"),
        ));
    }
    if let Some(line) = first_wide_comment(text) {
        let message = format!("line {line} is a comment of more than {WIDTH_MAX} columns: wrap it");
        findings.push(Finding::new(file, message));
    }
    findings
}

/// Returns the number of the first line with a comment that is too wide. Tables, code blocks and
/// single words, such as links, cannot be wrapped.
fn first_wide_comment(text: &str) -> Option<usize> {
    let mut is_in_block = false;
    let position = text.lines().position(|line| {
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            return false;
        };
        let comment = comment.trim_start_matches(['/', '!']).trim_start();
        is_in_block ^= comment.starts_with("```");
        let is_prose = !is_in_block && !comment.starts_with('|') && comment.contains(' ');
        is_prose && line.chars().count() > WIDTH_MAX
    });
    position.map(|position| position + 1)
}

/// The root file of each target: library, binaries, tests, benches, examples, build script.
fn target_roots(metadata: &Value) -> Vec<PathBuf> {
    packages(metadata)
        .filter(|package| package.get("source").is_none_or(Value::is_null))
        .filter_map(|package| package.get("targets")?.as_array())
        .flatten()
        .filter_map(|target| Some(PathBuf::from(target.get("src_path")?.as_str()?)))
        .collect()
}

/// Adds the file, and the files that its `mod` lines name. With `owns_folder`, those are in the
/// same folder (`lib.rs`, `mod.rs`).
fn follow(file: &Path, owns_folder: bool, compiled: &mut BTreeSet<PathBuf>) {
    if !compiled.insert(file.to_owned()) {
        return;
    }
    let Ok(text) = std::fs::read_to_string(file) else {
        compiled.remove(file);
        return;
    };
    let beside = file.parent().unwrap_or(Path::new("")).to_owned();
    let children = if owns_folder {
        beside.clone()
    } else {
        file.with_extension("")
    };
    // Modules written inline, outermost first, by the indentation of their `mod name {`.
    let mut inline: Vec<(usize, String)> = Vec::new();
    let mut path_attribute = None;
    for line in text.lines() {
        let indentation = line.len() - line.trim_start().len();
        let line = line.trim();
        if line == "}" {
            inline.retain(|(at, _)| *at < indentation);
        }
        if let Some(rest) = line.strip_prefix("#[path = \"") {
            path_attribute = rest.strip_suffix("\"]").map(str::to_owned);
            continue;
        }
        let declaration = line.strip_prefix("pub ").unwrap_or(line);
        let declaration = match declaration.strip_prefix("pub(") {
            Some(rest) => rest.split_once(") ").map_or(declaration, |(_, rest)| rest),
            None => declaration,
        };
        let Some(declaration) = declaration.strip_prefix("mod ") else {
            if !line.starts_with("#[") {
                path_attribute = None;
            }
            continue;
        };
        if let Some(name) = declaration.strip_suffix(" {") {
            inline.push((indentation, name.to_owned()));
            continue;
        }
        let Some(name) = declaration.split(';').next() else {
            continue;
        };
        if let Some(named) = path_attribute.take() {
            let mut target = beside.clone();
            for part in named.split('/') {
                match part {
                    ".." => _ = target.pop(),
                    _ => target.push(part),
                }
            }
            let owns = target.file_name().is_some_and(|name| name == "mod.rs");
            follow(&target, owns, compiled);
            continue;
        }
        let folder = inline
            .iter()
            .fold(children.clone(), |folder, (_, name)| folder.join(name));
        let flat = folder.join(format!("{name}.rs"));
        if flat.is_file() {
            follow(&flat, false, compiled);
        } else {
            follow(&folder.join(name).join("mod.rs"), true, compiled);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_with_a_folder_counts_once_against_the_limit() {
        let files = |modules| {
            let both = |it| [format!("a/m{it}.rs"), format!("a/m{it}/part.rs")];
            BTreeSet::from_iter((0..modules).flat_map(both).chain(["a/lib.rs".to_owned()]))
        };
        assert_eq!(check_folder("a/", &files(MODULES_MAX)), None);
        assert!(check_folder("a/", &files(MODULES_MAX + 1)).is_some());
    }

    fn messages(file: &str, text: &str) -> Vec<String> {
        check_text(file, text)
            .into_iter()
            .map(|finding| finding.to_string())
            .collect()
    }

    #[test]
    fn a_file_without_a_header_is_found() {
        let found = messages("ovsdb/src/atom.rs", "pub struct Atom;\n");
        assert!(
            found.len() == 1 && found[0].starts_with("ovsdb/src/atom.rs: does not start"),
            "{found:?}"
        );
        assert_eq!(
            messages("ovsdb/src/atom.rs", "//! An atom.\n"),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_long_file_is_found() {
        let long = format!("//! Long.\n{}", "fn f() {}\n".repeat(LINES_MAX));
        for file in ["ovsdb/src/atom.rs", "ovsdb/src/atom/tests.rs"] {
            assert_eq!(messages(file, &long).len(), 1, "{file}");
        }
        assert_eq!(
            messages("ovsdb/src/atom.rs", "//! Short.\n"),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_wide_comment_is_found_unless_it_cannot_be_wrapped() {
        let words = "word ".repeat(20);
        let fixed = format!("//! | {words} |\n//! ```text\n//! {words}\n//! ```\n");
        assert_eq!(first_wide_comment(&fixed), None);
        assert_eq!(
            first_wide_comment(&format!("{fixed}    // {words}\n")),
            Some(5)
        );
    }

    #[test]
    fn every_file_that_a_mod_line_names_is_followed_and_no_other() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let write = |path: &str, text: &str| {
            let path = folder.path().join(path);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            std::fs::write(path, text).expect("written");
        };
        write(
            "lib.rs",
            "mod plain;\npub(crate) mod folder;\nmod inline {\n    mod inner;\n}\n#[cfg(test)]\n#[path = \"odd/name.rs\"]\nmod named;\n",
        );
        write("plain.rs", "mod child;\n");
        write("plain/child.rs", "");
        write("folder/mod.rs", "mod leaf;\n");
        write("folder/leaf.rs", "");
        write("inline/inner.rs", "");
        write("odd/name.rs", "");
        write("forgotten.rs", "");
        let mut compiled = BTreeSet::new();
        follow(&folder.path().join("lib.rs"), true, &mut compiled);
        let names: Vec<_> = compiled
            .iter()
            .map(|path| {
                path.strip_prefix(folder.path())
                    .expect("inside")
                    .display()
                    .to_string()
            })
            .collect();
        assert_eq!(
            names,
            [
                "folder/leaf.rs",
                "folder/mod.rs",
                "inline/inner.rs",
                "lib.rs",
                "odd/name.rs",
                "plain/child.rs",
                "plain.rs"
            ]
        );
    }
}
