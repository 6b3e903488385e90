//! The observer's part in the [record of connections](crate::record): the calls of the controller.
//!
//! Switches count connections, and a *tally* has the new counts of one. They do not report which
//! policy decides, so a trace through the compiler finds its *rules*. A *selection* is the filter
//! of a query, and a node is *read* to get its latest counts.

use std::net::IpAddr;

use weft_compiler::{Compiler, NodeName, Ofport};
use weft_requests::internal::Report;

use super::Observer;
use crate::connections::{Connections, Detail, Selection};
use crate::facts::Facts;
use crate::query::Query;
use crate::record::{Changes, Tally};

/// Takes the news of a node's switch.
pub fn tallied(observer: &mut Observer, node: &NodeName, tally: &Tally, now_ms: u64) {
    if observer.nodes.get(node).is_some_and(|it| it.is_kept) {
        observer
            .record
            .take(node, tally, &observer.directory, now_ms);
    }
}

/// Notes that the pod at a port of a node has resolved a name to addresses.
pub fn resolved(observer: &mut Observer, port: (&NodeName, Ofport), name: &str, to: &[IpAddr]) {
    observer.record.resolved(port, name, to);
}

/// Takes the counts of requests that the proxy at a port of a node has reported.
pub fn requested(observer: &mut Observer, port: (&NodeName, Ofport), report: &Report, now_ms: u64) {
    (observer.record).take_requests(port, report, &observer.directory, now_ms);
}

/// Finds the rules of new denials, and those that the answer to a query needs. The compiler must
/// have compiled all inputs.
pub fn find_rules(
    observer: &mut Observer,
    query: Option<&Query>,
    compiler: &mut Compiler,
    now_ms: u64,
) {
    find_rules_while(observer, query, compiler, now_ms, || true);
}

/// Like [`find_rules`]. Once `has_time` returns false, further denials wait for the next call.
pub fn find_rules_while(
    observer: &mut Observer,
    query: Option<&Query>,
    compiler: &mut Compiler,
    now_ms: u64,
    has_time: impl FnMut() -> bool,
) {
    let Observer {
        record, directory, ..
    } = observer;
    record.trace_denials(directory, compiler, now_ms, has_time);
    record.judge_counted(directory, now_ms);
    if let Some(Query::Connections(selection)) = query {
        if selection.detail != Detail::Namespaces {
            record.trace_selected(selection, directory, compiler, now_ms);
        }
        record.judge_selected(selection, directory, now_ms);
    }
}

/// Returns how far the record has changed. `None` before the first compilation.
#[must_use]
pub fn changes(observer: &Observer) -> Option<Changes> {
    observer.is_ready.then(|| observer.record.changes())
}

/// Returns this replica's lines for storage, as a part of the record that began at `since_ms`.
#[must_use]
pub fn stored(observer: &Observer, since_ms: u64, now_ms: u64) -> Connections {
    observer.record.stored(since_ms, now_ms)
}

/// Notes that replicas store their lines. Call it before the switches are read.
pub fn expect_stored(observer: &mut Observer) {
    observer.record.expect_stored();
}

/// Adds the lines that a replica has [`stored`] before its end.
pub fn restore(observer: &mut Observer, stored: Connections) {
    observer.record.restore(stored);
}

/// Notes that the replicas together have all lines since this time. That holds until this replica
/// takes over a node.
pub fn continue_from(observer: &mut Observer, since_ms: u64) {
    observer.record.continue_from(since_ms);
}

/// Returns the nodes to read before a selection is answered, and the number of further nodes with
/// counts that will be older.
#[must_use]
pub fn nodes_to_read(observer: &Observer, selection: &Selection) -> (Vec<NodeName>, usize) {
    observer.record.nodes_to_read(selection)
}

impl Observer {
    pub(super) fn add_connections(&self, selection: &Selection, to: &mut Facts, now_ms: u64) {
        let listed = self.record.list(selection, &self.directory, now_ms);
        if listed.connections.is_empty() && listed.requests.iter().all(|it| it.needs_line) {
            to.failure = self.record.unknown(selection, &self.directory);
        }
        to.network.connections = Some(listed);
    }
}
