//! `weft connections --follow`: the news in a series of answers.
//!
//! A *line* counts the connections with one sender, receiver, protocol, port and verdict. Replicas
//! keep no state for a follower. It remembers the count of each line, and reports each *rise* of
//! it. The *coverage* of an answer gives the start of the recording and its gaps.
//!
//! Must not: report a count again because a replica was absent from an answer.

use rustc_hash::FxHashMap;

use super::{Connection, Connections, Coverage, LineKey, Selection};

/// See the [module](self).
#[derive(Debug)]
pub struct Follower {
    selection: Selection,
    counts: FxHashMap<LineKey, u64>,
    /// `None` before the first answer.
    coverage: Option<Coverage>,
    /// Time of the last answer with all nodes, in milliseconds since the Unix epoch.
    complete_ms: Option<u64>,
}

/// The difference between two answers.
#[derive(Debug)]
pub struct News {
    /// The coverage, if this is the first answer or more is missing.
    pub coverage: Option<Coverage>,
    /// Lines with the number of their new connections, the oldest first.
    pub rises: Vec<(Connection, u64)>,
}

impl Follower {
    /// Starts to follow. The first answer is news only as far as [`Selection::within_ms`] asks.
    #[must_use]
    pub fn new(selection: Selection) -> Follower {
        Follower {
            selection,
            counts: FxHashMap::default(),
            coverage: None,
            complete_ms: None,
        }
    }

    /// Returns the selection for the next answer.
    #[must_use]
    pub fn selection(&self, now_ms: u64) -> Selection {
        let since = self.complete_ms.filter(|_| self.counts.len() <= COUNTS);
        Selection {
            within_ms: since.map(|it| now_ms.saturating_sub(it).saturating_add(LATE_MS)),
            ..self.selection.clone()
        }
    }

    /// Takes the answer to [`Follower::selection`].
    pub fn take(&mut self, answer: Connections, now_ms: u64) -> News {
        let Connections {
            connections,
            coverage,
            ..
        } = answer;
        let (is_first, is_complete) = (self.coverage.is_none(), coverage.absent_nodes.is_empty());
        // The answer then has all lines, so the counts of displaced ones can go.
        let mut before = match self.counts.len() > COUNTS {
            true => std::mem::take(&mut self.counts),
            false => FxHashMap::default(),
        };
        let mut rises = Vec::new();
        for line in connections {
            let key = line.key();
            let first = before.remove(&key).unwrap_or(0);
            let known = self.counts.entry(key).or_insert(first);
            let rise = line.count.saturating_sub(*known);
            if is_complete || rise > 0 {
                // While nodes are absent, a lower count may only lack their share, so it is not
                // stored.
                *known = line.count;
            }
            let age = coverage.now_ms.saturating_sub(line.last_ms);
            if rise > 0 && (!is_first || self.selection.within_ms.is_some_and(|it| age <= it)) {
                rises.push((line, rise));
            }
        }
        rises.sort_by_key(|(line, _)| line.last_ms);
        if is_complete || is_first {
            self.complete_ms = Some(now_ms);
        }
        let is_news = self.coverage.as_ref().is_none_or(|old| {
            (old.since_ms, &old.absent_nodes) != (coverage.since_ms, &coverage.absent_nodes)
                || old.missed < coverage.missed
                || old.displaced < coverage.displaced
        });
        self.coverage = Some(coverage.clone());
        News {
            coverage: is_news.then_some(coverage),
            rises,
        }
    }
}

/// Number of remembered counts at which the follower asks for all lines again.
const COUNTS: usize = 500_000;
/// Longest time from a connection until its count reaches the replica, with a reserve.
const LATE_MS: u64 = 180_000;
