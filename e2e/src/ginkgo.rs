//! Compares the report of a Ginkgo suite, such as Kubernetes' `e2e.test`, with the expected
//! results.
//!
//! Every test has to pass, except for those in a list of lines: `skip REGEX`, and `fail TEXT` for a
//! test with that text in its name. `pass NUMBER` is the least number of tests that pass, since
//! tests can also skip themselves.
//!
//! Must not: accept a run that was cut short, or that ran nothing.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

/// The tests that are not expected to pass.
#[derive(Debug, Default)]
pub struct Expected<'a> {
    skipped: Vec<&'a str>,
    failing: Vec<&'a str>,
    passing: usize,
}

impl<'a> Expected<'a> {
    /// Reads the list. Comments begin with `#`.
    ///
    /// # Errors
    /// A line has another form.
    pub fn read(text: &'a str) -> Result<Self> {
        let mut expected = Self::default();
        let lines = text.lines().map(str::trim);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.split_once(' ') {
                Some(("skip", pattern)) => expected.skipped.push(pattern),
                Some(("fail", name)) => expected.failing.push(name),
                Some(("pass", number)) => {
                    expected.passing = number.parse().context(line.to_owned())?
                }
                _ => bail!("{line:?}: write \"pass NUMBER\", \"skip REGEX\" or \"fail TEXT\""),
            }
        }
        Ok(expected)
    }

    /// The value of `--ginkgo.skip`.
    #[must_use]
    pub fn skipped(&self) -> String {
        self.skipped.join("|")
    }

    /// Checks the file of `--ginkgo.json-report`. Returns the number of tests that passed.
    ///
    /// # Errors
    /// All differences, a line for each.
    pub fn check(&self, report: &str) -> Result<usize> {
        let report: Value = serde_json::from_str(report)?;
        let suite = &report[0];
        let mut differences = texts(&suite["SpecialSuiteFailureReasons"]);
        let (mut passed, mut unseen) = (0, self.failing.clone());
        for test in suite["SpecReports"]
            .as_array()
            .context("the report lists no tests")?
        {
            let text = |key: &str| test[key].as_str().unwrap_or_default();
            let containers = texts(&test["ContainerHierarchyTexts"]).join(" ");
            let name = format!("{containers} {}", text("LeafNodeText"));
            match text("State") {
                "passed" => passed += usize::from(text("LeafNodeType") == "It"),
                "skipped" | "pending" => {}
                "failed" if self.failing.iter().any(|it| name.contains(it)) => {
                    unseen.retain(|it| !name.contains(it))
                }
                state => differences.push(format!("{state}: [{}] {name}", text("LeafNodeType"))),
            }
        }
        differences.extend(
            unseen
                .iter()
                .map(|it| format!("did not fail, so remove its line: {it}")),
        );
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        ensure!(passed > 0, "no test has passed");
        ensure!(
            passed >= self.passing,
            "only {passed} of {} tests have passed: the log says why the others skipped themselves",
            self.passing
        );
        Ok(passed)
    }
}

fn texts(list: &Value) -> Vec<String> {
    let texts = list.as_array().into_iter().flatten();
    texts.filter_map(Value::as_str).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_passes_only_with_exactly_the_expected_failures() {
        let expected = Expected::read("# A reason.\nfail DNS second\n").unwrap();
        let test = |name, state| json!({"ContainerHierarchyTexts": ["DNS"], "LeafNodeType": "It", "LeafNodeText": name, "State": state});
        for (first, second, reasons, outcome) in [
            ("passed", "failed", None, "1"),
            ("failed", "failed", None, "failed: [It] DNS first"),
            (
                "passed",
                "passed",
                None,
                "did not fail, so remove its line: DNS second",
            ),
            ("skipped", "failed", None, "no test has passed"),
            ("passed", "failed", Some(["Interrupted"]), "Interrupted"),
        ] {
            let tests = [test("first", first), test("second", second)];
            let report = json!([{"SpecReports": tests, "SpecialSuiteFailureReasons": reasons}]);
            let found = expected.check(&report.to_string());
            assert_eq!(
                found.map_or_else(|it| it.to_string(), |it| it.to_string()),
                outcome
            );
        }
    }

    #[test]
    fn a_run_with_too_few_passed_tests_fails() {
        let tests = ["passed", "skipped"].map(|it| json!({"LeafNodeType": "It", "State": it}));
        let report = json!([{"SpecReports": tests}]).to_string();
        let check = |list| Expected::read(list).unwrap().check(&report).is_ok();
        assert_eq!(["pass 1", "pass 2"].map(check), [true, false]);
    }

    #[test]
    fn the_list_of_the_repository_is_valid() {
        let expected = Expected::read(include_str!("../tests/kind/sig-network.txt")).unwrap();
        assert!(expected.skipped().contains("Disruptive"));
        assert!(Expected::read("fail").is_err());
    }
}
