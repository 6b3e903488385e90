//! From facts to the answer of a command: the verdict first, then the reason and the remedy.
//!
//! A *snapshot* is the merged `Facts` of all replicas. A *finding* is one sentence with a level,
//! such as problem or warning, and further sentences with the reason and the remedy.
//!
//! Must not: report good news that the facts do not prove.

mod changes;
pub(crate) mod connections;
mod covered;
mod doctor;
mod edge;
mod exam;
mod nodes;
mod pod;
pub(crate) mod report;
mod requests;
mod status;
pub(crate) mod trace;
mod wording;

use serde_json::{Value, json};
use weft_untrusted::printable;

use crate::document::{Block, Finding, Layout, Level, render};
use crate::facts::Facts;
use crate::query::Query;
use crate::shared::Failure;
use crate::words::list;

pub(crate) use nodes::last_heard;
pub(crate) use trace::path_finding;

/// The answer to a query.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The exit status of the command.
    pub exit: Exit,
    pub(crate) blocks: Vec<Block>,
    /// An object with the facts that belong to the query.
    facts: Value,
}

/// The exit status of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Exit {
    /// No problem was found.
    Fine = 0,
    /// A problem was found.
    Problem = 1,
    /// The command line is wrong.
    Usage = 2,
    /// The facts are not sufficient for a verdict.
    Unknown = 3,
}

impl Facts {
    /// Judges the merged facts of all replicas. `now_ms` is the time since the Unix epoch.
    #[must_use]
    pub fn answer(&self, query: &Query, now_ms: u64) -> Answer {
        let snapshot = self;
        let mut answer = match (query, &snapshot.failure, &snapshot.pod, &snapshot.trace) {
            (Query::Status | Query::Metrics, ..) => return status::answer(snapshot),
            _ if !snapshot.is_ready => Answer::unknown(NOT_READY),
            (_, Some(failure), ..) => failed(failure, snapshot),
            (Query::Exam(exam), ..) => exam::answer(exam, snapshot, now_ms),
            (Query::Nodes, ..) => nodes::answer(snapshot),
            (Query::Connections(it), ..) => connections::answer(snapshot, it.has_requests),
            (Query::Changes(limit, _), ..) => changes::answer(snapshot, *limit, now_ms),
            (Query::Pod(_), _, Some(pod), _) => pod::answer(pod, snapshot, now_ms),
            (Query::Trace(_), .., Some(traced)) => trace::answer(traced, snapshot),
            _ => Answer::unknown("the controller's reply is incomplete"),
        };
        answer.blocks.extend(caveats(snapshot).map(Block::Finding));
        if let (Query::Trace(request), Some(traced), true) =
            (query, &snapshot.trace, snapshot.is_ready)
        {
            trace::finish(&mut answer, request, traced);
        }
        answer
    }
}

impl Answer {
    /// Returns the answer of a command that got no facts.
    #[must_use]
    pub fn unknown(reason: &str) -> Answer {
        Answer::of(
            vec![Finding::unknown(format!("Not known: {reason}."))],
            json!({}),
        )
    }

    /// Returns the answer to a wrong command line.
    #[must_use]
    pub fn usage(sentence: &str) -> Answer {
        failed(&sentence.to_owned().into(), &Facts::default())
    }

    /// Returns an answer with the exit status of its first finding.
    fn of(findings: Vec<Finding>, facts: Value) -> Answer {
        let exit = findings
            .first()
            .map_or(Exit::Fine, |first| first.level.into());
        Answer {
            exit,
            blocks: findings.into_iter().map(Block::Finding).collect(),
            facts,
        }
    }

    /// Returns the answer as text.
    #[must_use]
    pub fn text(&self, layout: Layout) -> String {
        render(&self.blocks, layout)
    }

    /// Returns one line with an object: `verdict`, `findings`, and the facts.
    #[must_use]
    pub fn json(&self) -> String {
        let mut object = self.facts.as_object().cloned().unwrap_or_default();
        object.insert("verdict".to_owned(), json!(self.exit));
        object
            .entry("findings")
            .or_insert_with(|| json!(self.findings()));
        json_line(&Value::Object(object))
    }

    pub(crate) fn findings(&self) -> Vec<&Finding> {
        let findings = self.blocks.iter().filter_map(|block| match block {
            Block::Finding(finding) => Some(finding),
            _ => None,
        });
        findings.collect()
    }
}

impl From<Level> for Exit {
    fn from(level: Level) -> Exit {
        match level {
            Level::Problem => Exit::Problem,
            Level::Unknown => Exit::Unknown,
            Level::Warning | Level::Fine => Exit::Fine,
        }
    }
}

/// Returns one line without control characters. JSON itself escapes only those of ASCII.
fn json_line(value: &Value) -> String {
    let mut line = String::new();
    for character in value.to_string().chars() {
        match character < '\u{7f}' || printable(character, 2).starts_with(character) {
            true => line.push(character),
            false => line += &format!("\\u{:04x}", u32::from(character)),
        }
    }
    line + "\n"
}

fn failed(failure: &Failure, snapshot: &Facts) -> Answer {
    let facts = json!({ "nearest": failure.nearest });
    if let Some(first) = snapshot.problems.first() {
        let finding =
            Finding::problem(format!("{} has no network: weft refused it.", first.object));
        return Answer::of(
            vec![finding.with(snapshot.problems.iter().map(|it| &it.message))],
            facts,
        );
    }
    let nearest =
        (!failure.nearest.is_empty()).then(|| format!("Nearest: {}.", list(&failure.nearest)));
    let finding = Finding::problem(&failure.message).with(nearest);
    Answer {
        exit: Exit::Usage,
        ..Answer::of(vec![finding], facts)
    }
}

/// Reasons why the facts may be outdated or incomplete.
fn caveats(snapshot: &Facts) -> impl Iterator<Item = Finding> {
    let blind = snapshot.source_trouble.iter().map(|reason| {
        Finding::problem(format!("weft receives no changes: {reason}."))
            .with(["The nodes keep their flows. New pods get no network."])
    });
    blind.chain(snapshot.gaps.iter().map(Finding::unknown))
}

/// The problems of objects and rows.
fn warnings(snapshot: &Facts) -> impl Iterator<Item = Finding> {
    snapshot.problems.iter().map(|problem| {
        let level = match problem.is_failure {
            true => Level::Problem,
            false => Level::Warning,
        };
        Finding::new(level, format!("{}: {}", problem.object, problem.message))
    })
}

const NOT_READY: &str =
    "the controller has compiled no flows yet, because it waits for the database or the nodes";
