//! `weft changes`: the latest changes, and when the nodes had them.
//!
//! Must not: say "all" if a node has missed a change.

use serde_json::json;

use super::{Answer, Exit};
use crate::document::{Block, Finding};
use crate::facts::Facts;
use crate::shared::Change;
use crate::words::{duration, time_of_day};

pub(super) fn answer(snapshot: &Facts, limit: usize, now_ms: u64) -> Answer {
    let changes = Vec::from_iter(snapshot.changes.iter().take(limit));
    let rows = changes
        .iter()
        .map(|it| vec![time(it, now_ms), it.text.clone(), progress(it)]);
    let since_ms = snapshot.network.changes_since_ms;
    let block = match since_ms.filter(|_| changes.is_empty()) {
        Some(since_ms) => Block::Finding(none_within(now_ms.saturating_sub(since_ms))),
        None => Block::Table(&["utc", "change", "nodes"], rows.collect()),
    };
    Answer {
        exit: Exit::Fine,
        blocks: vec![block],
        facts: json!({ "changes": changes, "since_ms": since_ms }),
    }
}

/// Explains an empty list, which would otherwise look as if nothing had ever changed.
fn none_within(period_ms: u64) -> Finding {
    let period = duration(period_ms);
    Finding::unknown(format!("No such change is known from the last {period}.")).with([
        "A replica keeps only the latest changes, and none from before its start or its last \
         change of settings.",
    ])
}

fn time(change: &Change, now_ms: u64) -> String {
    match now_ms.saturating_sub(change.at_ms) {
        0..86_400_000 => time_of_day(change.at_ms),
        age => format!("{} ago", duration(age)),
    }
}

/// Returns the column `nodes`: how many have not acknowledged the change yet, how many were
/// unreachable, or else how long the slowest took. Empty if no node has had to acknowledge it.
fn progress(change: &Change) -> String {
    match (change.waiting, change.missed, change.took_ms) {
        (0, 0, None) => String::new(),
        (0, 0, Some(took)) => format!("all after {}", duration(took)),
        (0, missed, _) => format!("{missed} unreachable"),
        (waiting, ..) => format!("waiting for {waiting}"),
    }
}
