//! The licences and copyright notices of the third-party code in weft's programs and images.
//!
//! The text lists each component with its licence and its source. The components' own files follow,
//! and equal ones appear once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{cargo, process::output};

/// The files that [`write()`] creates.
pub(crate) const FILES: [&str; 2] = ["LICENSE", "THIRD-PARTY-NOTICES"];

/// Writes weft's licence and the notices into `folder`.
pub(crate) fn write(root: &Path, folder: &Path) -> Result<()> {
    let [licence, notices] = FILES;
    fs::copy(root.join(licence), folder.join(licence)).context(licence)?;
    let components = others().into_iter().chain(linked_crates(root)?);
    fs::write(folder.join(notices), text(components)?).context(notices)
}

struct Component {
    name: String,
    /// An SPDX expression.
    licence: String,
    /// The address of its sources.
    source: String,
    /// Its licences and notices. Empty if it ships none.
    files: Vec<PathBuf>,
}

fn text(components: impl Iterator<Item = Component>) -> Result<String> {
    let mut text = format!(
        "weft's programs and images contain the components below. The programs are linked \
         statically.\nTo use another version of a library, build them from {}.\n\n",
        env!("CARGO_PKG_REPOSITORY")
    );
    let mut owners = BTreeMap::<String, BTreeSet<String>>::new();
    for it in components {
        writeln!(text, "{}: {}, {}", it.name, it.licence, it.source)?;
        for file in it.files {
            let bytes = fs::read(&file).with_context(|| file.display().to_string())?;
            let notice = String::from_utf8_lossy(&bytes).trim_end().to_owned();
            owners.entry(notice).or_default().insert(it.name.clone());
        }
    }
    let sections = owners.into_iter().map(|(notice, names)| (names, notice));
    for (names, notice) in BTreeSet::from_iter(sections) {
        let (rule, names) = ("=".repeat(80), Vec::from_iter(names).join("\n"));
        write!(text, "\n{rule}\n{names}\n{rule}\n\n{notice}\n")?;
    }
    Ok(text)
}

/// Returns the components that are no crates, with the files that this machine has for them.
fn others() -> [Component; 4] {
    let component = |[name, licence, source]: [&str; 3], files: &[&str]| {
        let files = files.iter().map(|it| Path::new("/usr/share").join(it));
        Component {
            name: name.to_owned(),
            licence: licence.to_owned(),
            source: source.to_owned(),
            files: files.filter(|it| it.exists()).collect(),
        }
    };
    [
        component(
            [
                "Rust's standard library",
                "MIT OR Apache-2.0",
                "https://github.com/rust-lang/rust",
            ],
            &[],
        ),
        component(
            [
                "The GNU C Library",
                "LGPL-2.1-or-later",
                "https://www.gnu.org/software/libc",
            ],
            &["doc/libc6/copyright", "common-licenses/LGPL-2.1"],
        ),
        component(
            ["BusyBox (in images)", "GPL-2.0-only", "https://busybox.net"],
            &["doc/busybox-static/copyright", "common-licenses/GPL-2"],
        ),
        component(
            [
                "The CNI plugins loopback and portmap (in images)",
                "Apache-2.0",
                "https://github.com/containernetworking/plugins",
            ],
            &["doc/containernetworking-plugins/copyright"],
        ),
    ]
}

/// Returns the crates of others in `weft` and `weft-cni`, for this machine's architecture.
fn linked_crates(root: &Path) -> Result<Vec<Component>> {
    let cargo = |words: &str| output(cargo::command().args(words.split(' ')).current_dir(root));
    // The metadata alone would count the features that tests select.
    let tree = cargo(
        "tree --locked --package=weft-cli --package=weft-cni --edges=normal,no-proc-macro \
         --prefix=none --color=never",
    )?;
    let linked = BTreeSet::from_iter(tree.lines());
    let metadata = cargo("metadata --locked --format-version=1 --filter-platform=host-tuple")?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut crates = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let field = |key: &str| package[key].as_str().unwrap_or_default();
        let (name, version) = (field("name"), field("version"));
        // The line of one of weft's own crates also has its folder.
        if linked.contains(format!("{name} v{version}").as_str()) {
            let folder = Path::new(field("manifest_path")).with_file_name("");
            crates.push(Component {
                name: format!("{name} {version}"),
                licence: field("license").to_owned(),
                source: field("repository").to_owned(),
                files: notices_below(&folder).with_context(|| folder.display().to_string())?,
            });
        }
    }
    Ok(crates)
}

/// Searches all levels, because a crate may bundle code with a licence of its own.
fn notices_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if !entry.file_type()?.is_dir() {
            let is_notice = NAMES.iter().any(|it| name.starts_with(it)) && !name.ends_with(".rs");
            found.extend(is_notice.then(|| entry.path()));
        } else if !name.starts_with('.') {
            found.extend(notices_below(&entry.path())?);
        }
    }
    Ok(found)
}

/// The beginnings of the names of files with notices, in lower case.
const NAMES: [&str; 5] = ["copying", "copyright", "licen", "notice", "unlicense"];
