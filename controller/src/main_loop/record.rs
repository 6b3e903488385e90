//! Joins the [record of connections](crate::record) of the sessions to that of the observer.
//!
//! Must not: end the controller because of a trace.

use std::panic::{AssertUnwindSafe, catch_unwind};

use weft_compiler::NodeName;
use weft_inspect::internal::connections::{Selection, find_rules, nodes_to_read, tallied};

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
            let find = || find_rules(&mut self.observer, None, compiler, now_ms);
            if catch_unwind(AssertUnwindSafe(find)).is_err() {
                tracing::error!("the trace of a denied connection panicked; please report this");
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
