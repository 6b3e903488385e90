//! The public functions that take or return a [`Snapshot`], or the compiler's public inputs.
//!
//! They keep the public API of earlier versions. Each converts to the types that weft uses now,
//! `Facts` and `Update`, and calls their function.
//!
//! Must not: be on the path of `weft run`.

use weft_compiler::internal::Update;
use weft_compiler::{Compiler, Input, NodeName};

use super::snapshot::{Problem, Snapshot, parse_fault};
use crate::answer::Answer;
use crate::facts::Facts;
use crate::observer::{Observer, set_faults};
use crate::page::{Controllers, render_page};
use crate::query::Query;
use crate::shared::ProblemKind;

impl Snapshot {
    /// Returns the snapshot of a replica that has not read its source yet.
    #[must_use]
    pub fn blind(reason: &str) -> Snapshot {
        Facts::blind(reason).into_snapshot()
    }

    /// Counts a problem, and lists it unless too many of its kind are listed.
    pub fn add_problem(&mut self, kind: ProblemKind, problem: impl FnOnce() -> Problem) {
        let mut facts = Facts::from_snapshot(std::mem::take(self));
        facts.add_problem(kind, || problem().parse());
        *self = facts.into_snapshot();
    }

    /// Takes the logical network from the leader, and each node from the replica that keeps it.
    /// `None` without snapshots.
    #[must_use]
    pub fn merge(snapshots: Vec<Snapshot>) -> Option<Snapshot> {
        let all = snapshots.into_iter().map(Facts::from_snapshot);
        Facts::merge(all.collect()).map(Facts::into_snapshot)
    }
}

impl Answer {
    /// Judges the merged snapshots of all replicas. `now_ms` is the time since the Unix epoch.
    #[must_use]
    pub fn new(query: &Query, snapshot: &Snapshot, now_ms: u64) -> Answer {
        Facts::from_snapshot(snapshot.clone()).answer(query, now_ms)
    }
}

impl Observer {
    /// Notes the start of a compilation.
    pub fn compiling(&mut self, inputs: &[Input], now_ms: u64) {
        let updates = Vec::from_iter(inputs.iter().cloned().map(Update::from_input));
        self.begin_compilation(&updates, now_ms);
    }

    /// Takes the current problems in a node's database.
    pub fn set_faults(&mut self, name: &NodeName, faults: Vec<String>) {
        set_faults(self, name, faults.into_iter().map(parse_fault).collect());
    }

    /// Answers a query. A trace needs the compiler that has compiled the inputs. The caller adds
    /// the state of the nodes' sessions.
    #[must_use]
    pub fn answer(&self, query: &Query, compiler: Option<&mut Compiler>, now_ms: u64) -> Snapshot {
        self.facts(query, compiler, now_ms).into_snapshot()
    }
}

/// Returns the metrics of the answer to [`Query::Metrics`].
#[must_use]
pub fn encode(snapshot: Snapshot) -> String {
    Facts::from_snapshot(snapshot).into_metrics()
}

/// Returns an SVG document with the answer to a trace.
#[must_use]
pub fn picture(answer: &Answer, snapshot: &Snapshot) -> String {
    Facts::from_snapshot(snapshot.clone()).picture(answer)
}

/// The controllers that pages are about.
pub trait Source {
    /// Returns the merged snapshots of all replicas, or the reason why there is none.
    fn ask(&self, query: &Query) -> impl Future<Output = Result<Snapshot, String>>;
}

/// Returns the page at the path and query string of a URL. `None` if there is no such page.
pub async fn render(
    path: &str,
    parameters: &str,
    source: &impl Source,
    now_ms: u64,
) -> Option<String> {
    render_page(path, parameters, &Parsing(source), now_ms).await
}

struct Parsing<'a, S>(&'a S);

impl<S: Source> Controllers for Parsing<'_, S> {
    async fn ask(&self, query: &Query) -> Result<Facts, String> {
        self.0.ask(query).await.map(Facts::from_snapshot)
    }
}
