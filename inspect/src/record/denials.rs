//! Denied connections by namespace and policy, for metrics.
//!
//! A *line* has the recorded connections with one sender, receiver, protocol, port and verdict. A
//! switch does not report the policy, so the denials of a new line wait until a trace finds it.
//!
//! Invariant: there are at most [`SERIES`] series, and one for all others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::lines::Key;
use crate::connections::End;

#[derive(Debug, Default)]
pub(super) struct Denials {
    /// By namespace and policy: the count, and the time of its last rise.
    series: BTreeMap<String, BTreeMap<String, (u64, u64)>>,
    series_count: usize,
    /// Denials for which there is no series.
    others: u64,
    /// Time at which idle series were last removed.
    pruned_ms: u64,
    /// For each line that waits: the end that the policy applies to, and the count.
    waiting: FxHashMap<Key, (Arc<End>, u64)>,
    /// The same lines, the oldest first.
    queue: VecDeque<Key>,
}

impl Denials {
    /// Counts denials by a policy of `subject`.
    pub(super) fn add(&mut self, subject: &End, policy: &str, count: u64, now_ms: u64) {
        if now_ms.saturating_sub(self.pruned_ms) > IDLE_MS / 60 {
            self.prune(now_ms);
        }
        let of_namespace = self.series.get(&subject.namespace);
        let is_new = of_namespace.is_none_or(|it| !it.contains_key(policy));
        let is_full =
            self.series_count >= SERIES || of_namespace.is_some_and(|it| it.len() >= OF_NAMESPACE);
        if is_new && is_full {
            self.others = self.others.saturating_add(count);
            return;
        }
        self.series_count += usize::from(is_new);
        let of_namespace = self.series.entry(subject.namespace.clone()).or_default();
        let series = of_namespace.entry(policy.to_owned()).or_default();
        *series = (series.0.saturating_add(count), now_ms);
    }

    /// Keeps denials until their line was traced.
    pub(super) fn postpone(&mut self, key: &Key, subject: &Arc<End>, count: u64, now_ms: u64) {
        if let Some((_, waiting)) = self.waiting.get_mut(key) {
            *waiting = waiting.saturating_add(count);
        } else if self.waiting.len() < WAITING {
            self.waiting
                .insert(key.clone(), (Arc::clone(subject), count));
            self.queue.push_back(key.clone());
        } else {
            self.add(subject, UNKNOWN, count, now_ms);
        }
    }

    /// Removes the line that has waited longest. Returns it with its subject and count.
    pub(super) fn next(&mut self) -> Option<(Key, (Arc<End>, u64))> {
        self.waiting.remove_entry(&self.queue.pop_front()?)
    }

    fn prune(&mut self, now_ms: u64) {
        self.series.retain(|_, policies| {
            policies.retain(|_, it| now_ms.saturating_sub(it.1) <= IDLE_MS);
            !policies.is_empty()
        });
        self.series_count = self.series.values().map(BTreeMap::len).sum();
        self.pruned_ms = now_ms;
    }

    pub(super) fn series(&self, now_ms: u64) -> Vec<([String; 2], u64)> {
        let series = self.series.iter().flat_map(|(namespace, policies)| {
            let recent = policies.iter();
            let recent = recent.filter(move |(_, it)| now_ms.saturating_sub(it.1) <= IDLE_MS);
            recent.map(|(policy, it)| ([namespace.clone(), policy.clone()], it.0))
        });
        let others = ([String::new(), "other".to_owned()], self.others);
        series.chain([others]).collect()
    }
}

/// The policy of denials for which no trace has found one.
pub(super) const UNKNOWN: &str = "unknown";
const SERIES: usize = 500;
const OF_NAMESPACE: usize = 20;
/// Time without a denial after which a series ends.
const IDLE_MS: u64 = 3_600_000;
/// Lines that may wait for a trace.
const WAITING: usize = 5_000;
