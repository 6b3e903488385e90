//! Finds tests that neither `.ci/run` nor a step of nightly selects.
//!
//! The two programs of `e2e/` list all their cases, and then those of each command. A packet case
//! counts only on the kernel datapath. All other tests are in `make test`, unless something that
//! [`hiding_lines`] looks for keeps them out.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use anyhow::{Result, ensure};

use crate::{cases, nightly, tidy};

/// Fails if a test runs nowhere.
pub(crate) fn check(root: &Path) -> Result<()> {
    let ci = fs::read_to_string(root.join(".ci/run"))?;
    let of_ci = ci
        .lines()
        .filter_map(|it| Some(it.strip_prefix("step ")?.split_once(' ')?.1));
    let commands = of_ci.chain(nightly::STEPS.iter().map(|step| step.1));
    let calls = Vec::from_iter(commands.filter_map(Call::parse));
    let mut found = Vec::from_iter(of_packets(&cases::build(root, "cases")?, &calls)?);
    found.extend(of_clusters(&cases::build(root, "kind")?, &calls)?);
    if !calls.iter().any(|call| call.verb == "test") {
        found.push("the tests of make test".to_owned());
    }
    for file in tidy::repository_files(root)? {
        let text = fs::read_to_string(root.join(&file)).unwrap_or_default();
        found.extend(hiding_lines(&file, &text).map(|line| format!("{file}: {line}")));
    }
    ensure!(
        found.is_empty(),
        "neither .ci/run nor xtask/src/nightly/steps.rs selects these tests; add a step for them:\n{}",
        found.join("\n")
    );
    Ok(())
}

/// A command of the form `make VERB NAME=VALUE...`.
struct Call<'a> {
    verb: &'a str,
    variables: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> Call<'a> {
    fn parse(command: &'a str) -> Option<Call<'a>> {
        let mut words = command.strip_prefix("make ")?.split_whitespace();
        let verb = words.next()?;
        let mut variables = BTreeMap::<_, Vec<_>>::new();
        let mut name = "";
        for word in words {
            // A word without a name continues a value in quotes.
            let value;
            (name, value) = word.split_once('=').unwrap_or((name, word));
            variables
                .entry(name)
                .or_default()
                .push(value.trim_matches('\''));
        }
        Some(Call { verb, variables })
    }

    fn words(&self, variable: &str) -> &[&'a str] {
        self.variables.get(variable).map_or(&[], Vec::as_slice)
    }
}

fn of_packets(program: &Path, calls: &[Call]) -> Result<BTreeSet<String>> {
    let list = |selection: &str, words: &[&str]| {
        cases::list(
            Command::new(program)
                .env(cases::SELECTION, selection)
                .args(words),
        )
    };
    let mut left = BTreeSet::from_iter(list("all", &[])?);
    for call in calls {
        let selected = match call.verb {
            "e2e-kernel" => list(&call.words(cases::SELECTION).concat(), call.words("CASES"))?,
            "e2e-neutron" => list("neutron", &[])?,
            _ => continue,
        };
        left.retain(|name| !selected.contains(name));
    }
    Ok(left)
}

fn of_clusters(program: &Path, calls: &[Call]) -> Result<BTreeSet<String>> {
    let list = |suite: &str, words: &[&str]| {
        cases::list(Command::new(program).env("WEFT_SUITE", suite).args(words))
    };
    let mut left = BTreeSet::from_iter(list("all", &[])?);
    for call in calls {
        let named = call.words("WEFT_SUITE").first().copied();
        let suite = match call.verb {
            "e2e" => named.unwrap_or("usual"),
            "conformance" => "conformance",
            "e2e-faults" => "faults",
            "e2e-machines" => "machines",
            "e2e-migration" => "migration",
            "e2e-policy-only" => "policy-only",
            "e2e-release" => "release",
            "e2e-upgrade" => named.unwrap_or("upgrade"),
            _ => continue,
        };
        for name in list(suite, call.words("CASES"))? {
            left.remove(&format!("{suite}/{name}"));
        }
    }
    Ok(left)
}

/// Returns the lines of a file that keep a test out of `make test`.
fn hiding_lines<'a>(file: &'a str, text: &'a str) -> impl Iterator<Item = &'a str> {
    let has_no_harness = WITHOUT_HARNESS.iter().any(|it| file.starts_with(it));
    let lines = text
        .lines()
        .filter(|line| !FEATURES.iter().any(|it| line.contains(it)));
    lines.map(str::trim).filter(move |line| {
        let is_test = line.starts_with("#[test]") || line.starts_with("#[tokio::test");
        let needs_feature = line.starts_with("#[cfg(all(test, feature");
        let is_switch = ["test = false", "harness = false", "required-features"];
        match file.rsplit(['.', '/']).next() {
            Some("rs") => {
                line.starts_with("#[ignore") || needs_feature || is_test && has_no_harness
            }
            Some("toml") => {
                !MANIFESTS.contains(&file) && is_switch.iter().any(|it| line.contains(it))
            }
            Some("Makefile") => line.contains("--skip") || line.contains("--exclude"),
            _ => false,
        }
    })
}

/// The manifests with targets in which Rust's harness does not run.
const MANIFESTS: [&str; 2] = ["e2e/Cargo.toml", "fuzz/Cargo.toml"];
/// The folders of these targets. A function with the attribute `test` never runs there.
const WITHOUT_HARNESS: [&str; 3] = ["e2e/tests/", "fuzz/fuzz_targets/", "fuzz/src/seeds.rs"];
/// The features that `make test` switches on.
const FEATURES: [&str; 2] = ["\"api\"", "\"io\""];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_of_make_has_its_verb_and_the_words_of_its_variables() {
        let call = Call::parse("make e2e CASES='a:: b' VM=--minutes=5").unwrap();
        assert_eq!(call.verb, "e2e");
        assert_eq!(call.words("CASES"), ["a::", "b"]);
        assert_eq!(call.words("VM"), ["--minutes=5"]);
        assert!(call.words("FROM").is_empty());
    }

    #[test]
    fn each_way_to_keep_a_test_out_of_make_test_is_found() {
        for (file, line, count) in [
            ("cli/src/a.rs", "    #[test]", 0),
            ("e2e/tests/cases/a.rs", "    #[test]", 1),
            ("cli/src/a.rs", "#[ignore = \"slow\"]", 1),
            ("cli/src/a.rs", "#[cfg(all(test, feature = \"slow\"))]", 1),
            ("cli/Cargo.toml", "doctest = false", 1),
            ("Makefile", "\tcargo test -- --skip=huge_", 1),
        ] {
            assert_eq!(hiding_lines(file, line).count(), count, "{file}: {line}");
        }
    }
}
