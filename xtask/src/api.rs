//! The lists of the libraries' public API in `compat/api/`: writes them, and checks the code
//! against them.
//!
//! ```text
//! cargo doc ─▶ rustdoc's JSON ─▶ names ─▶ list ─▶ today's lines ─▶ promise ◀─ lists, their history
//! ```
//!
//! Invariant: a line holds everything that a user may rely on for its item. So each break makes a
//! line disappear, and each compatible addition only adds lines.

mod list;
mod names;
mod promise;
#[cfg(all(test, feature = "api"))]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{cargo, process, tidy};
use promise::Promise;

/// rustdoc's JSON of each library, by the name of its crate.
type Libraries = BTreeMap<String, Value>;
/// The lines of each library, by the name of its crate.
type Lists = BTreeMap<String, Vec<String>>;

/// Builds the API documentation. Fails if the API breaks the promise, or differs from the lists.
pub(crate) fn check(root: &Path) -> Result<()> {
    let promise = Promise::read(root)?;
    let lists = list::of(document(root)?, &promise.listed)?;
    report(&promise.check(&lines(&lists)))
}

/// Builds the API documentation, and writes the lists unless the API breaks the promise.
pub(crate) fn write(root: &Path) -> Result<()> {
    let promise = Promise::read(root)?;
    let lists = list::of(document(root)?, &promise.listed)?;
    store(root, &promise, &lists)
}

fn store(root: &Path, promise: &Promise, lists: &Lists) -> Result<()> {
    report(&promise.violations(&lines(lists)))?;
    let folder = root.join(FOLDER);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    for (library, lines) in lists {
        let path = folder.join(format!("{library}.txt"));
        let text = format!("{HEADER}\n{}\n", lines.join("\n"));
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

fn lines(lists: &Lists) -> BTreeSet<String> {
    lists.values().flatten().cloned().collect()
}

fn report(findings: &[String]) -> Result<()> {
    for finding in findings {
        eprintln!("api: {finding}");
    }
    ensure!(
        findings.is_empty(),
        "the public API has changed: see the messages above, and docs/design/tooling.md#the-public-api"
    );
    Ok(())
}

/// Builds the API documentation, and returns the JSON of the libraries that have users.
fn document(root: &Path) -> Result<Libraries> {
    documentation(root)?;
    let metadata = tidy::cargo_metadata(root, &["--no-deps"])?;
    let target = metadata["target_directory"].as_str();
    let folder = PathBuf::from(target.context("cargo metadata names no target folder")?);
    tidy::packages(&metadata)
        .filter(|package| {
            package["publish"].is_null() || UNPUBLISHED.iter().any(|it| package["name"] == *it)
        })
        .flat_map(|package| array(&package["targets"]))
        .filter(|target| target["kind"][0] == "lib")
        .filter_map(|target| target["name"].as_str())
        .map(|name| Ok((name.to_owned(), read_json(&folder.join("doc"), name)?)))
        .collect()
}

fn read_json(folder: &Path, library: &str) -> Result<Value> {
    let path = folder.join(format!("{library}.json"));
    let context = || format!("reading {}; run cargo clean --doc", path.display());
    let text = fs::read_to_string(&path).with_context(context)?;
    serde_json::from_str(&text).with_context(context)
}

/// Returns the elements of an array, and nothing for any other value.
fn array(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

const FOLDER: &str = "compat/api";
const HEADER: &str = "// Written by `make api`. See docs/design/tooling.md#the-public-api.";
/// Packages with `publish = false` that users could already depend on through git.
const UNPUBLISHED: [&str; 3] = ["weft-e2e", "weft-fabric", "weft-fuzz"];

/// Builds the API documentation, and beside it the JSON of each library.
pub(crate) fn documentation(root: &Path) -> Result<()> {
    process::run(
        cargo::command()
            .args(["doc", "--workspace", "--no-deps", "--locked"])
            .env("RUSTDOC", root.join("xtask/rustdoc.sh"))
            // cargo does not notice another RUSTDOC. Without the cfg, it would take the output of a
            // plain `cargo doc` as fresh, and the JSON would be stale.
            .env("RUSTDOCFLAGS", "--deny warnings --cfg with_json")
            .current_dir(root),
    )
}
