//! The period that a record of connections covers, and its gaps.
//!
//! A *gap* is a loss that may hide a whole line. Mostly it is known which workloads it can concern:
//! one of them is an end of each lost line.
//!
//! Must not: change a field, because users store this JSON. Fields may be added.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The period that a record covers, and what it may lack. The figures are about the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// Start of the period, in milliseconds since the Unix epoch. Lines may also count earlier
    /// connections. `None` if no node records.
    pub since_ms: Option<u64>,
    /// Time of the answer, by the same clocks.
    pub now_ms: u64,
    /// Milliseconds from `now_ms` until a command has read the record from a file.
    #[serde(skip)]
    pub age_ms: u64,
    /// The start that the user has chosen, in milliseconds since the Unix epoch. 0 without one.
    #[serde(skip)]
    pub chosen_start_ms: u64,
    /// True if gaps before that start were left out.
    #[serde(skip)]
    pub has_earlier_gaps: bool,
    /// First packets that may have no line, because a switch had no room to note their pair.
    pub missed: u64,
    /// First packets that the counts lack, because a switch has limited its reports or had no
    /// controller.
    pub uncounted: u64,
    /// Milliseconds of the period in which nothing was recorded. Only merged files have some.
    pub paused_ms: u64,
    /// The workloads that a gap can concern, each with the time of its last one: `shop/web`,
    /// `shop/*`, or `*`. Read it with [`Coverage::all_gaps`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gaps: Option<BTreeMap<String, u64>>,
    /// The only namespaces of which all lines were selected. `None` if no line was left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<BTreeSet<String>>,
    /// Selected lines for which it is not known whether a staged policy would deny them.
    pub unjudged: u64,
    /// Lines that were removed to make room for others.
    pub displaced: u64,
    /// Requests for which a proxy or the record had no room.
    #[serde(skip_serializing_if = "super::is_zero")]
    pub lost_requests: u64,
    /// Selected lines that the answer leaves out, because it would be too long.
    pub omitted: u64,
    /// Lines that may have selected connections, but have folded their receivers.
    pub folded: u64,
    /// Nodes with connections that are missing: they are unreachable, or their replica is.
    pub absent_nodes: BTreeSet<String>,
    /// Number of nodes with counts that may be a minute old, because they were not read for this
    /// answer.
    pub unread_nodes: usize,
    /// The workloads of the selected namespace with a pod that is older than the record:
    /// `shop/web`. Its earlier connections have a line only if they were used since.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub older: BTreeSet<String>,
    /// Those of them that a staged policy may select.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub older_staged: BTreeSet<String>,
}

impl Coverage {
    /// Returns the gaps in the form of [`Coverage::gaps`]. A loss without that field may concern
    /// all workloads.
    #[must_use]
    pub fn all_gaps(&self) -> BTreeMap<String, u64> {
        let has_lost = self.missed > 0 || self.displaced > 0;
        let unplaced = || BTreeMap::from_iter(has_lost.then(|| (ANY.to_owned(), self.now_ms)));
        self.gaps.clone().unwrap_or_else(unplaced)
    }

    /// Returns whether a gap can concern a workload.
    #[must_use]
    pub fn has_gap_for(&self, namespace: &str, name: &str) -> bool {
        let Some(gaps) = &self.gaps else {
            return !self.all_gaps().is_empty();
        };
        let names = [
            ANY.to_owned(),
            format!("{namespace}/*"),
            format!("{namespace}/{name}"),
        ];
        names.iter().any(|it| gaps.contains_key(it))
    }

    /// Adds gaps. The caller counts their loss afterwards.
    pub(crate) fn add_gaps(&mut self, more: impl IntoIterator<Item = (String, u64)>) {
        let mut gaps = self.gaps.take().unwrap_or_else(|| self.all_gaps());
        for (name, at_ms) in more {
            let has_room = gaps.len() < GAPS_MAX || gaps.contains_key(&name);
            let last = gaps.entry(if has_room { name } else { ANY.to_owned() });
            let last = last.or_default();
            *last = at_ms.max(*last);
        }
        self.gaps = Some(gaps);
    }

    /// Adds the losses of another part of the same record.
    pub(crate) fn add_losses(&mut self, other: &Coverage) {
        if other.missed > 0 || other.displaced > 0 || other.gaps.is_some() {
            self.add_gaps(other.all_gaps());
        }
        self.missed = self.missed.saturating_add(other.missed);
        self.uncounted = self.uncounted.saturating_add(other.uncounted);
        self.displaced = self.displaced.saturating_add(other.displaced);
        self.lost_requests = self.lost_requests.saturating_add(other.lost_requests);
    }

    /// Adds the coverage of another replica.
    pub(super) fn merge(&mut self, other: Coverage) {
        self.add_losses(&other);
        self.since_ms = self.since_ms.max(other.since_ms);
        self.now_ms = self.now_ms.max(other.now_ms);
        self.omitted = self.omitted.saturating_add(other.omitted);
        self.folded = self.folded.saturating_add(other.folded);
        self.unjudged = self.unjudged.saturating_add(other.unjudged);
        self.older.extend(other.older);
        self.older_staged.extend(other.older_staged);
        self.absent_nodes.extend(other.absent_nodes);
        self.unread_nodes = self.unread_nodes.saturating_add(other.unread_nodes);
        self.namespaces = self.namespaces.take().or(other.namespaces);
    }
}

/// Stands for all workloads in [`Coverage::gaps`].
pub(crate) const ANY: &str = "*";
/// Most workloads that the gaps name.
const GAPS_MAX: usize = 10_000;
