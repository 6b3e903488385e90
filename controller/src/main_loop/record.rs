//! Joins the [record of connections](crate::record) of the sessions to that of the observer.
//!
//! The time of a trace depends on the policies, so traces of denials run in *slices* of time.
//!
//! Must not: end the controller because of a trace, or keep the main loop from its other work.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use weft_compiler::NodeName;
use weft_inspect::internal::connections::{Selection, find_rules_while, nodes_to_read, tallied};

use super::{Main, now};
use crate::inspector::Reply;
use crate::record::Tally;

impl Main {
    /// Adds a node's new counts of connections, and traces new denials to find their rules.
    pub(super) fn take_tally(&mut self, node: &NodeName, tally: &Tally) {
        let now_ms = now().epoch_ms;
        tallied(&mut self.observer, node, tally, now_ms);
        // During a compilation, new denials wait for the next tally or query.
        if let Some(compiler) = self.compiler.as_deref_mut() {
            let began = Instant::now();
            let (is_due, mut slice) = (began >= self.traces_resume, slice());
            let has_time = || is_due && slice();
            let find = || find_rules_while(&mut self.observer, None, compiler, now_ms, has_time);
            if catch_unwind(AssertUnwindSafe(find)).is_err() {
                tracing::error!("the trace of a denied connection panicked; please report this");
            }
            if is_due {
                self.traces_resume = began + began.elapsed() * SHARE;
            }
        }
    }

    /// Asks the switches with selected connections for their counters.
    pub(super) fn read_records(&self, selection: &Selection) -> Reply {
        let (nodes, unread_nodes) = nodes_to_read(&self.observer, selection);
        let is_connected = |node: &&NodeName| {
            let status = self.current.nodes.get(node.as_str());
            status.is_some_and(|it| it.openflow)
        };
        let tasks = nodes.iter().filter(is_connected);
        let tasks = tasks.filter_map(|it| self.nodes.get(it));
        Reply {
            readings: tasks.map(|it| it.read_record()).collect(),
            unread_nodes,
            ..Reply::default()
        }
    }
}

/// Returns a function that says whether a slice has time for another trace. The slice begins with
/// the first call, so it has at least one trace.
pub(super) fn slice() -> impl FnMut() -> bool {
    let mut began = None;
    move || began.get_or_insert_with(Instant::now).elapsed() < SLICE
}

/// No further trace of a denial begins after this time.
const SLICE: Duration = Duration::from_millis(100);
/// Traces for tallies take at most one in this many parts of the main loop's time.
const SHARE: u32 = 5;
