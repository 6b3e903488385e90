//! Finds the candidates of egress addresses that have been away, so that their sessions flush the
//! connections from before (`session/packets/standby.rs`).
//!
//! A *candidate* is a node that may translate to an egress address. Other nodes watch it with BFD.
//! It is *absent* once none of them has seen it for longer than a new watch needs. Its own watches
//! cannot tell that from the death of the others.
//!
//! Must not: count a false alarm, or the start of a new watch. A flush interrupts idle connections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use weft_compiler::NodeName;

/// For each dead candidate, the time at which it is absent. `None` once that was reported.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeName, Option<Instant>>);

impl Absences {
    /// Replaces the candidates that no node sees alive. `interval` returns that of their watches.
    pub(super) fn set_dead(
        &mut self,
        dead: BTreeSet<NodeName>,
        interval: impl Fn(&NodeName) -> Option<Duration>,
        now: Instant,
    ) {
        self.0.retain(|node, _| dead.contains(node));
        for node in dead {
            self.0.entry(node).or_insert_with_key(|node| {
                let start = interval(node).unwrap_or_default().saturating_mul(START);
                Some(now + start.max(ABSENCE))
            });
        }
    }

    /// Returns whether a candidate's absence was reported, and lasts.
    pub(super) fn contains(&self, node: &NodeName) -> bool {
        self.0.get(node) == Some(&None)
    }

    /// Returns the time at which the next candidate is absent.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.0.values().flatten().min().copied()
    }

    /// Returns the candidates that have become absent since the last call.
    pub(super) fn take(&mut self, now: Instant) -> impl Iterator<Item = &NodeName> {
        let all = self.0.iter_mut();
        all.filter_map(move |(node, due)| due.take_if(|it| *it <= now).map(|_| node))
    }
}

/// The shortest absence.
const ABSENCE: Duration = Duration::from_secs(5);
/// A new watch needs up to this many intervals to come up. Each lasts at least a second.
const START: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_absence_is_reported_and_only_once() {
        let (mut all, start) = (Absences::default(), Instant::now());
        for (second, is_dead, reports) in [
            (0, true, 0),
            (4, false, 0),
            (5, true, 0),
            (9, true, 0),
            (10, true, 1),
            (20, true, 0),
            (21, false, 0),
            (22, true, 0),
            (27, true, 1),
        ] {
            let now = start + Duration::from_secs(second);
            let dead = BTreeSet::from_iter(is_dead.then(|| "n1".into()));
            all.set_dead(dead, |_| Some(Duration::from_millis(200)), now);
            assert_eq!(all.take(now).count(), reports, "second {second}");
            assert!(all.due_at().is_none_or(|it| it > now), "second {second}");
        }
    }
}
