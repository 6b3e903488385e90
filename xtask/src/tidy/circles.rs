//! Rule about circles: the files of a crate must not depend on each other in a loop.
//!
//! A *circle* is a set of files in which each one reaches all others through the items that it
//! uses. None of them can be understood or changed before the others. A file may use the items of
//! the modules that enclose it (`super`), because a file and its children are one concept.
//!
//! The file [`LIST`] has the circles that are accepted. It must match the code exactly, so a circle
//! cannot grow unnoticed, and one that was opened cannot return.

mod imports;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result};
use petgraph::{algo::tarjan_scc, graphmap::DiGraphMap};

use super::Finding;
use imports::Crate;

/// The accepted circles. Each is a paragraph: a comment with the reason, and a line for each file.
const LIST: &str = "xtask/circles.txt";

/// The files of a circle.
type Files<'a> = BTreeSet<&'a str>;

pub(super) fn check(root: &Path, files: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let read = |file: &str| {
        std::fs::read_to_string(root.join(file)).with_context(|| format!("reading {file}"))
    };
    let mut crates: BTreeMap<&str, Crate> = BTreeMap::new();
    for file in files.iter().filter(|file| file.ends_with(".rs")) {
        let Some((folder, path)) = file.split_once("/src/") else {
            continue;
        };
        // Next to a library, `main.rs` is a crate of one file.
        if path != "main.rs" || !files.contains(&format!("{folder}/src/lib.rs")) {
            let modules = crates.entry(folder).or_default();
            modules.add(file, path, &read(file)?)?;
        }
    }
    let uses = Vec::from_iter(crates.values().flat_map(Crate::uses));
    Ok(compare(&uses, &read(LIST)?))
}

/// Compares the circles with the list. Each of `uses` is a file, a file that it depends on, and the
/// name of an item that it uses.
fn compare(uses: &[[&str; 3]], list: &str) -> Vec<Finding> {
    let graph = DiGraphMap::<&str, ()>::from_edges(uses.iter().map(|[from, to, _]| (*from, *to)));
    let circles = tarjan_scc(&graph).into_iter().filter(|it| it.len() > 1);
    let found = BTreeSet::from_iter(circles.map(Files::from_iter));
    let listed = BTreeSet::from_iter(list.split("\n\n").map(|paragraph| {
        let lines = paragraph.lines().map(str::trim);
        Files::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')))
    }));
    let mut findings = Vec::new();
    for circle in found.difference(&listed) {
        let mut message = "these files depend on each other in a circle:\n".to_owned();
        let mut ties: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        for [from, to, item] in uses {
            if circle.contains(from) && circle.contains(to) {
                ties.entry((from, to)).or_default().insert(item);
            }
        }
        for ((from, to), items) in ties {
            let items = Vec::from_iter(items).join(", ");
            message += &format!("  {from} uses {to}: {items}\n");
        }
        let files = Vec::from_iter(circle.iter().copied());
        message += &format!(
            "Move the shared items to a file that the others import. If the circle has to stay, \
             add this paragraph to {LIST}, after an empty line:\n# REASON\n{}",
            files.join("\n")
        );
        findings.push(Finding::new(files[0], message));
    }
    for circle in listed.difference(&found).filter(|it| !it.is_empty()) {
        let files = Vec::from_iter(circle.iter().copied()).join(", ");
        let message = format!("this circle is gone or has changed; delete its paragraph: {files}");
        findings.push(Finding::new(LIST, message));
    }
    findings
}

#[cfg(test)]
mod tests;
