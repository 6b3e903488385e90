//! Rule about layers: some modules of the compiler may import only the modules below them
//! (`LAYERS`).
//!
//! The engine, for example, is generic, so it may import only itself.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context, Result};

use super::Finding;

/// Files that start with the first path may name only modules of the crate that start with one of
/// the others.
const LAYERS: &[(&str, &[&str])] = &[
    ("compiler/src/engine", &["engine"]),
    ("compiler/src/network/model", MODELS),
    ("compiler/src/policy/acl/model", MODELS),
    ("compiler/src/service/balancer/model", MODELS),
    ("compiler/src/tunnel/direct/model", MODELS),
    ("compiler/src/edge/holder/model", MODELS),
    ("compiler/src/policy/identity/model", MODELS),
    ("compiler/src/routing/nat/model", MODELS),
    ("compiler/src/routing/route/model", MODELS),
    ("compiler/src/routing/router_policy/model", MODELS),
];

/// The modules that the values of cells may use.
const MODELS: &[&str] = &[
    "network::model",
    "policy::acl::model",
    "policy::acl::step",
    "service::balancer::model",
    "edge::holder::model",
    "policy::identity::model",
    "routing::nat::model",
    "routing::route::model",
    "network::node",
    "pipeline",
    "output::compilation::unit",
];

pub(super) fn check(root: &Path, files: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for (layer, below) in LAYERS {
        let mut guarded = files
            .iter()
            .filter(|file| file.starts_with(layer))
            .peekable();
        if guarded.peek().is_none() {
            findings.push(Finding::new(
                *layer,
                "does not exist: correct LAYERS in xtask/src/tidy/layers.rs",
            ));
        }
        for file in guarded {
            let text = std::fs::read_to_string(root.join(file))
                .with_context(|| format!("reading {file}"))?;
            findings.extend(check_text(file, &text, below));
        }
    }
    Ok(findings)
}

fn check_text(file: &str, text: &str, below: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or(line);
        for (at, found) in code.match_indices("crate::") {
            let path = &code[at + found.len()..];
            let end = path.find(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
            let path = &path[..end.unwrap_or(path.len())];
            if !below.iter().any(|module| path.starts_with(module)) {
                let message = format!("imports `crate::{path}`, which is not below it");
                findings.push(Finding::new(format!("{file}:{}", number + 1), message));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_may_import_only_what_is_below_it() {
        let text = "use crate::engine::Key;\n// crate::unit\nuse crate::unit::Unit;\n";
        let found = check_text("compiler/src/engine.rs", text, &["engine"]);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].place, "compiler/src/engine.rs:3");
    }
}
