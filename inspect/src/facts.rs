//! The facts with which a replica answers a query, and the union of those of several replicas.
//!
//! Whatever a verdict depends on has a type here. Texts are only shown.
//!
//! A *snapshot* is one value of `Facts`. Every replica knows the whole logical network, but only
//! the switches of the nodes that it *keeps*, which means that it programs them.
//!
//! Must not: hold a verdict that depends on the state of a node.

mod network;
mod node;
mod trace;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::exam::Examined;
use crate::grid::Grid;
use crate::query::Unresolved;
use crate::shared::{Change, Failure, LISTED, Pod, ProblemKind};
use crate::totals::Totals;

pub(crate) use network::NetworkFacts;
pub use node::{Fault, NodeFacts, Trouble};
pub(crate) use trace::{Entrance, Hop};
pub(crate) use trace::{Filter, Filtered};
pub use trace::{PathFacts, TraceFacts};

/// See the [module](self). Parts that the query does not need are empty.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// True once the network was compiled.
    pub is_ready: bool,
    /// True if the replica leads, or is the only one.
    pub is_leader: bool,
    /// True if the facts come from a database alone, so that nothing is known about nodes.
    pub is_offline: bool,
    /// Why the API server or the database cannot be read.
    pub source_trouble: Option<String>,
    /// A sentence for each replica or part that has not answered.
    pub gaps: Vec<String>,
    /// The compiled `nb_cfg`, and the one that all connected nodes have.
    pub revisions: [i64; 2],
    /// All nodes, by name.
    pub nodes: BTreeMap<String, NodeFacts>,
    /// Number of Services with a virtual address.
    pub services: usize,
    /// Services without endpoints (`shop/db`), each with the reason if that is known. At most
    /// [`LISTED`].
    pub empty_services: BTreeMap<String, Option<String>>,
    /// Problems of objects and rows. At most [`LISTED`] of each kind.
    pub problems: Vec<ProblemFact>,
    /// Numbers of all problems.
    pub problem_counts: BTreeMap<ProblemKind, usize>,
    /// Changes, the latest first.
    pub changes: Vec<Change>,
    /// The pod of the query.
    pub pod: Option<Pod>,
    /// The first [`LISTED`] pods that the query selects.
    pub pods: Vec<Pod>,
    /// Pods by switch and node.
    pub(crate) grid: Grid,
    /// Addresses, routers, encryption and connections.
    pub(crate) network: NetworkFacts,
    /// The result of a trace.
    pub trace: Option<TraceFacts>,
    /// The results of an examination of switches.
    pub exam: Examined,
    /// Why the query has no result.
    pub failure: Option<Failure>,
    /// The objects that the query is about (`shop/web-0`). `None`: all.
    pub subjects: Option<BTreeSet<String>>,
    /// The receiver of a trace that only objects can identify.
    pub unresolved: Option<Unresolved>,
    /// Figures that only metrics need.
    pub totals: Totals,
}

/// A problem of an object or a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemFact {
    /// The object: `Pod shop/web-0`.
    pub object: String,
    /// The field, what was found, and the remedy.
    pub message: String,
    /// True if a node is left out or cut off. All other problems are warnings.
    pub is_failure: bool,
    /// True if a replica may see it although the leader does not.
    pub is_local: bool,
}

impl ProblemFact {
    /// Returns a warning that the leader sees too.
    #[must_use]
    pub const fn warning(object: String, message: String) -> ProblemFact {
        ProblemFact {
            object,
            message,
            is_failure: false,
            is_local: false,
        }
    }
}

impl Facts {
    /// Returns the snapshot of a replica that has not read its source yet.
    #[must_use]
    pub fn blind(reason: &str) -> Facts {
        Facts {
            source_trouble: Some(reason.to_owned()),
            ..Facts::default()
        }
    }

    /// Counts a problem, and lists it unless too many of its kind are listed.
    pub fn add_problem(&mut self, kind: ProblemKind, problem: impl FnOnce() -> ProblemFact) {
        let count = self.problem_counts.entry(kind).or_default();
        *count += 1;
        if *count <= LISTED {
            self.problems.push(problem());
        } else if kind == ProblemKind::Other {
            // Failures have a limit of their own, so that warnings cannot hide them.
            let failure = Some(problem()).filter(|it| it.is_failure);
            let failure = failure.filter(|_| self.failures() < LISTED);
            self.problems.extend(failure);
        }
    }

    /// Returns the number of listed problems that are failures.
    pub(crate) fn failures(&self) -> usize {
        self.problems.iter().filter(|it| it.is_failure).count()
    }

    /// Takes the logical network from the leader, and each node from the replica that keeps it.
    /// `None` without snapshots.
    #[must_use]
    pub fn merge(mut snapshots: Vec<Facts>) -> Option<Facts> {
        snapshots.sort_by_key(|it| (it.is_ready, it.is_leader));
        let mut all = snapshots.pop()?;
        for other in snapshots {
            for (name, node) in other.nodes.into_iter().filter(|it| it.1.is_kept) {
                // During a handover two replicas claim the node, and only one has its switch.
                if all.nodes.get(&name).is_none_or(|known| !known.has_switch) {
                    all.nodes.insert(name, node);
                }
            }
            if let (Some(pod), Some(theirs)) = (&mut all.pod, other.pod) {
                pod.traffic = pod.traffic.or(theirs.traffic);
            }
            if other.is_ready {
                all.source_trouble = all.source_trouble.or(other.source_trouble);
            }
            for problem in other.problems {
                if problem.is_local && !all.problems.contains(&problem) {
                    all.add_problem(ProblemKind::Other, || problem);
                }
            }
            all.network.sessions.extend(other.network.sessions);
            all.network.duplicates.extend(other.network.duplicates);
            all.network.flooding.extend(other.network.flooding);
            if let Some(theirs) = other.network.connections {
                // A workload that has ended is only known to the replicas that have its lines.
                all.failure = all.failure.filter(|_| theirs.connections.is_empty());
                all.network
                    .connections
                    .get_or_insert_default()
                    .merge(theirs);
            }
            all.exam.merge(other.exam);
            all.merge_changes(other.changes);
            let since_ms = &mut all.network.changes_since_ms;
            *since_ms = other.network.changes_since_ms.max(*since_ms);
        }
        Some(all)
    }

    /// Each replica reports the same change, with the progress of its own nodes.
    fn merge_changes(&mut self, mut theirs: Vec<Change>) {
        for change in &mut self.changes {
            let is_same = |other: &Change| {
                other.at_ms.abs_diff(change.at_ms) <= SAME_CHANGE_MS && other.text == change.text
            };
            if let Some(index) = theirs.iter().position(is_same) {
                let other = theirs.remove(index);
                change.took_ms = change.took_ms.max(other.took_ms);
                change.waiting = change.waiting.saturating_add(other.waiting);
                change.missed = change.missed.saturating_add(other.missed);
            }
        }
        self.changes.append(&mut theirs);
        self.changes.sort_by_key(|it| std::cmp::Reverse(it.at_ms));
    }
}

/// Longest time between two replicas' reports of one change.
const SAME_CHANGE_MS: u64 = 5_000;
