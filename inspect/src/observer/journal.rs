//! The latest changes, and how long the nodes took for each.
//!
//! A *batch* is the changes of one compilation, or one event of a node. It is complete when every
//! reachable node that it affects has acknowledged it.
//!
//! A node acknowledges a *generation*, a rising number, and with it all earlier ones. A node is
//! *behind* while it has not acknowledged a change, even if no batch waits for it any more.
//!
//! Must not: grow with time, or with the changes that an unreachable node misses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rustc_hash::FxHashMap;
use weft_compiler::NodeName;
use weft_untrusted::printable;

use crate::shared::{Change, ChangeKind};
use crate::totals::{Totals, seconds};
use crate::words::count;

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// By a number that rises.
    batches: BTreeMap<u64, Batch>,
    /// Number and time of the last compilation's batch.
    compiled: (u64, u64),
    /// Interfaces that the last compilation attaches, by node.
    attached: FxHashMap<NodeName, usize>,
    /// Unacknowledged changes, the oldest first.
    pending: FxHashMap<NodeName, VecDeque<Pending>>,
}

#[derive(Debug, Default)]
struct Batch {
    texts: Vec<String>,
    kinds: BTreeSet<ChangeKind>,
    /// Everything but the text.
    progress: Change,
}

#[derive(Debug)]
struct Pending {
    generation: u64,
    at_ms: u64,
    /// The batch that waits for the node, if one does.
    batch: Option<u64>,
    attached: usize,
}

impl Journal {
    /// Adds an event that no node has to acknowledge. A repetition is left out, so that one node
    /// cannot displace all other entries.
    pub(super) fn note(&mut self, text: String, now_ms: u64) {
        let texts = vec![text];
        let last = self.batches.values().next_back();
        if last.is_none_or(|last| last.texts != texts) {
            self.add(
                Batch {
                    texts,
                    ..Batch::default()
                },
                now_ms,
            );
        }
    }

    /// Starts the first compilation, which changes nothing that existed before.
    pub(super) fn begin_first(&mut self, now_ms: u64) {
        self.note("a controller started".to_owned(), now_ms);
        self.compiled = (0, now_ms);
    }

    pub(super) fn begin<'a>(
        &mut self,
        changes: impl Iterator<Item = (ChangeKind, String)>,
        attached: impl Iterator<Item = &'a NodeName>,
        now_ms: u64,
    ) {
        let (mut batch, mut more) = (Batch::default(), 0);
        for (kind, text) in changes {
            batch.kinds.insert(kind);
            if batch.texts.len() >= TEXTS {
                more += 1;
            } else if !batch.texts.contains(&text) {
                batch.texts.push(printable(text, TEXT_MAX));
            }
        }
        batch
            .texts
            .extend((more > 0).then(|| count(more, "more change")));
        self.attached = FxHashMap::default();
        for node in attached {
            *self.attached.entry(node.clone()).or_default() += 1;
        }
        // Numbers start at 1, so 0 refers to no batch.
        let number = if batch.texts.is_empty() {
            0
        } else {
            self.add(batch, now_ms)
        };
        self.compiled = (number, now_ms);
    }

    fn add(&mut self, mut batch: Batch, now_ms: u64) -> u64 {
        batch.progress.at_ms = now_ms;
        let number = self.batches.keys().next_back().map_or(1, |last| last + 1);
        self.batches.insert(number, batch);
        if self.batches.len() > BATCHES {
            self.batches.pop_first();
        }
        number
    }

    /// Makes the last compilation wait for a node.
    pub(super) fn await_node(&mut self, node: &NodeName, generation: u64) {
        let (number, at_ms) = self.compiled;
        let pending = self.pending.entry(node.clone()).or_default();
        if pending.len() >= BATCHES {
            return self.miss_node(node, generation);
        }
        let attached = self.attached.remove(node).unwrap_or(0);
        pending.push_back(Pending {
            generation,
            at_ms,
            batch: Some(number),
            attached,
        });
        if let Some(batch) = self.batches.get_mut(&number) {
            batch.progress.waiting += 1;
        }
    }

    /// Notes that an unreachable node needs the last compilation.
    pub(super) fn miss_node(&mut self, node: &NodeName, generation: u64) {
        if let Some(batch) = self.batches.get_mut(&self.compiled.0) {
            batch.progress.missed += 1;
        }
        self.fall_behind(node, generation);
    }

    /// Notes that a node lacks the last compilation, which does not wait for it.
    pub(super) fn fall_behind(&mut self, node: &NodeName, generation: u64) {
        let pending = self.pending.entry(node.clone()).or_default();
        if pending.is_empty() {
            let at_ms = self.compiled.1;
            pending.push_back(Pending {
                generation,
                at_ms,
                batch: None,
                attached: 0,
            });
        }
    }

    pub(super) fn acknowledged(
        &mut self,
        node: &NodeName,
        generation: u64,
        now_ms: u64,
        totals: &Totals,
    ) {
        let Some(pending) = self.pending.get_mut(node) else {
            return;
        };
        let reached = pending.partition_point(|it| it.generation <= generation);
        for change in pending.drain(..reached) {
            let took = now_ms.saturating_sub(change.at_ms);
            (0..change.attached).for_each(|_| totals.attachments.observe(seconds(took)));
            if let Some(batch) = change.batch.and_then(|it| self.batches.get_mut(&it)) {
                batch.progress.took_ms = Some(took);
                batch.release(totals);
            }
        }
    }

    /// Stops waiting for a node. It stays behind.
    pub(super) fn stop_waiting(&mut self, node: &NodeName, totals: &Totals) {
        for change in self.pending.get_mut(node).into_iter().flatten() {
            if let Some(batch) = change.batch.take().and_then(|it| self.batches.get_mut(&it)) {
                batch.progress.missed += 1;
                batch.release(totals);
            }
        }
    }

    pub(super) fn forget(&mut self, node: &NodeName, totals: &Totals) {
        self.stop_waiting(node, totals);
        self.pending.remove(node);
    }

    /// The time of the oldest change that a node has not acknowledged.
    pub(super) fn behind_since(&self, node: &NodeName) -> Option<u64> {
        Some(self.pending.get(node)?.front()?.at_ms)
    }

    /// The time of the oldest batch. `None` before the first one.
    pub(super) fn since_ms(&self) -> Option<u64> {
        Some(self.batches.values().next()?.progress.at_ms)
    }

    /// The latest changes with a wanted text, the latest first.
    pub(super) fn latest(&self, limit: usize, is_wanted: impl Fn(&str) -> bool) -> Vec<Change> {
        let batches = self.batches.values().rev();
        let all = batches.flat_map(|batch| batch.texts.iter().map(move |text| (batch, text)));
        let wanted = all.filter(|(_, text)| is_wanted(text)).take(limit);
        wanted
            .map(|(batch, text)| Change {
                text: text.clone(),
                ..batch.progress
            })
            .collect()
    }
}

impl Batch {
    /// Waits for one node less.
    fn release(&mut self, totals: &Totals) {
        self.progress.waiting = self.progress.waiting.saturating_sub(1);
        if let (0, Some(took)) = (self.progress.waiting, self.progress.took_ms) {
            for histogram in self
                .kinds
                .iter()
                .filter_map(|kind| totals.changes.get(kind))
            {
                histogram.observe(seconds(took));
            }
        }
    }
}

/// Number of batches that are kept.
const BATCHES: usize = 2_000;
/// Number of changes that a batch names.
const TEXTS: usize = 20;
/// Length of a description, in characters.
const TEXT_MAX: usize = 400;
