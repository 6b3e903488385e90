//! Records that outlast a cluster's own: merges answers from different times, and shortens them.
//!
//! Each answer counts from the start of its record, so two of them mostly count the same
//! connections. Their counts are added only if a line has begun again after the earlier answer.
//!
//! Invariant: merging an answer twice changes nothing.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::{ANY, Connection, Connections, Coverage, Verdict, requested, summed};

impl Connections {
    /// Sums the lines of pods by workload, and removes what only holds now. So a file that merges
    /// many answers does not grow with each new pod.
    pub fn keep_lasting(&mut self) {
        let lines = self.connections.drain(..).map(|line| Connection {
            from: line.from.lasting(),
            to: line.to.lasting(),
            verdict_now: None,
            would_deny: None,
            trace: None,
            ..line
        });
        self.connections = summed(lines.collect());
        self.coverage.unjudged = 0;
        self.coverage.older_staged.clear();
    }

    /// Merges records in the order of their times. `None` without any.
    #[must_use]
    pub fn union(mut records: Vec<Connections>) -> Option<Connections> {
        records.sort_by_key(|it| (it.coverage.now_ms, it.coverage.since_ms));
        records.into_iter().reduce(Connections::continued)
    }

    fn continued(self, later: Connections) -> Connections {
        let ends = later.connections.iter().flat_map(|it| [&it.from, &it.to]);
        let namespaces = BTreeSet::from_iter(ends.map(|it| it.namespace.as_str()));
        let coverage = self.coverage.continued(later.coverage, &namespaces);
        let earlier = summed(self.connections).into_iter();
        let mut lines = BTreeMap::from_iter(earlier.map(|it| (it.key(), it)));
        for line in summed(later.connections) {
            match lines.entry(line.key()) {
                Entry::Vacant(free) => drop(free.insert(line)),
                Entry::Occupied(known) => {
                    let known = known.into_mut();
                    let shared =
                        (line.first_ms <= known.last_ms).then(|| known.count.max(line.count));
                    known.add(line);
                    known.count = shared.unwrap_or(known.count);
                }
            }
        }
        Connections {
            connections: lines.into_values().collect(),
            coverage,
            balanced: Vec::new(),
            requests: requested::union(self.requests, later.requests),
        }
    }

    /// Keeps at most this many lines: allowed ones first, then those with several connections, then
    /// the latest. The others become gaps.
    pub fn truncate(&mut self, lines: usize) {
        self.balanced.truncate(lines);
        self.truncate_requests(lines);
        if self.connections.len() <= lines {
            return;
        }
        let rank = |it: &Connection| (it.verdict, it.count <= 1, Reverse(it.last_ms));
        self.connections.sort_by_key(rank);
        let lost = self.connections.split_off(lines);
        let allowed = lost.iter().filter(|it| it.verdict == Verdict::Allowed);
        let gaps = allowed.filter_map(|it| Some((it.owner()?.to_string(), it.last_ms)));
        self.coverage.add_gaps(gaps);
        self.coverage.displaced = self.coverage.displaced.saturating_add(lost.len() as u64);
    }

    /// Forgets the gaps from before a time, in milliseconds since the Unix epoch. Earlier lines
    /// stay, because their connections may still be open.
    pub fn start_at(&mut self, time_ms: u64) {
        let coverage = &mut self.coverage;
        coverage.since_ms = coverage.since_ms.map(|it| it.max(time_ms));
        let mut gaps = coverage.all_gaps();
        coverage.chosen_start_ms = time_ms;
        coverage.has_earlier_gaps = gaps.values().any(|it| *it < time_ms);
        gaps.retain(|_, at_ms| *at_ms >= time_ms);
        if gaps.is_empty() {
            (coverage.missed, coverage.displaced, coverage.paused_ms) = (0, 0, 0);
        }
        coverage.gaps = Some(gaps).filter(|it| !it.is_empty());
    }
}

impl Coverage {
    /// Returns the coverage of this record and a later one, which has lines of these namespaces.
    fn continued(mut self, mut later: Coverage, namespaces: &BTreeSet<&str>) -> Coverage {
        let mut gaps = Vec::from_iter(self.all_gaps());
        let mut paused_ms = self.paused_ms.max(later.paused_ms);
        if let (Some(_), Some(start)) = (self.since_ms, later.since_ms)
            && start > self.now_ms
        {
            gaps.push((ANY.to_owned(), start));
            paused_ms = (self.paused_ms.saturating_add(later.paused_ms))
                .saturating_add(start - self.now_ms);
        }
        // The later record has the lines of a node that was silent only for its own period.
        if !self.absent_nodes.is_empty() && later.since_ms > self.since_ms {
            gaps.push((ANY.to_owned(), self.now_ms));
        }
        if !gaps.is_empty() || self.gaps.is_some() {
            later.add_gaps(gaps);
        }
        // The later record knows whether these workloads have restarted.
        let is_known = |it: &String| {
            it.split('/')
                .next()
                .is_some_and(|it| namespaces.contains(it))
        };
        self.older.retain(|it| !is_known(it));
        later.older.extend(self.older);
        let mut since_ms = self.since_ms.into_iter().chain(later.since_ms).min();
        // A record that is off adds no time.
        let mut now_ms = later.since_ms.map_or(self.now_ms, |_| later.now_ms);
        let has_whole_period = later.since_ms == since_ms && later.now_ms == now_ms;
        // A filtered record adds no time for the namespaces that it leaves out.
        let namespaces = match (self.namespaces, later.namespaces.take()) {
            (Some(_), None) if has_whole_period => None,
            (Some(one), Some(other)) if one != other => {
                (since_ms, now_ms) = (self.since_ms.max(later.since_ms), self.now_ms);
                Some(&one | &other)
            }
            (one, other) => one.or(other),
        };
        Coverage {
            since_ms,
            now_ms,
            missed: self.missed.max(later.missed),
            uncounted: self.uncounted.max(later.uncounted),
            displaced: self.displaced.max(later.displaced),
            lost_requests: self.lost_requests.max(later.lost_requests),
            omitted: self.omitted.max(later.omitted),
            namespaces,
            paused_ms,
            ..later
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::{End, EndKind};

    /// Returns a record of a period. Each line has its port, its count, and its first and last
    /// time.
    fn record([since, now_ms]: [u64; 2], lines: &[[u16; 4]]) -> Connections {
        let line = |[port, count, first, last]: &[u16; 4]| Connection {
            from: End::all(EndKind::Workload, "shop"),
            port: Some(*port),
            count: (*count).into(),
            first_ms: (*first).into(),
            last_ms: (*last).into(),
            ..Connection::default()
        };
        Connections {
            connections: lines.iter().map(line).collect(),
            coverage: Coverage {
                since_ms: Some(since),
                now_ms,
                ..Coverage::default()
            },
            ..Connections::default()
        }
    }

    #[test]
    fn answers_of_one_record_count_each_connection_once() {
        let (first, second) = (
            record([0, 10], &[[1, 5, 1, 9], [2, 1, 3, 3]]),
            record([0, 20], &[[1, 7, 1, 19]]),
        );
        let all = Connections::union(vec![second.clone(), first, second]);
        assert_eq!(all, Some(record([0, 20], &[[1, 7, 1, 19], [2, 1, 3, 3]])));
    }

    #[test]
    fn the_time_between_two_records_is_a_gap_until_it_is_cut_off() {
        let (first, second) = (
            record([0, 10], &[[1, 5, 1, 9]]),
            record([15, 20], &[[1, 2, 16, 19]]),
        );
        let mut all = Connections::union(vec![first, second.clone()]).unwrap();
        assert_eq!(
            Connections::union(vec![all.clone(), second]).as_ref(),
            Some(&all)
        );
        assert_eq!((all.connections[0].count, all.coverage.paused_ms), (7, 5));
        assert!(all.coverage.has_gap_for("any", "one"));
        all.start_at(16);
        let expected = Coverage {
            chosen_start_ms: 16,
            has_earlier_gaps: true,
            ..record([16, 20], &[]).coverage
        };
        assert_eq!(all.coverage, expected);
    }

    #[test]
    fn a_later_start_keeps_the_line_of_a_pool_that_may_be_open() {
        let mut all = record([0, 10], &[[1, 5, 1, 2]]);
        all.start_at(5);
        assert_eq!((all.connections.len(), all.coverage.since_ms), (1, Some(5)));
    }

    #[test]
    fn a_silent_node_is_a_gap_unless_a_later_record_covers_that_time() {
        let mut first = record([0, 10], &[]);
        first.coverage.absent_nodes.insert("n1".to_owned());
        let has_gap = |start| {
            let all = Connections::union(vec![first.clone(), record([start, 20], &[])]);
            all.unwrap().coverage.has_gap_for("shop", "web")
        };
        assert_eq!([0, 9].map(has_gap), [false, true]);
    }

    #[test]
    fn a_filtered_record_adds_no_time_for_what_it_leaves_out() {
        let of = |end, namespace: Option<&str>| {
            let mut record = record([0, end], &[]);
            record.coverage.namespaces = namespace.map(|it| [it.to_owned()].into());
            record
        };
        let merged = |records| Connections::union(records).unwrap();
        assert_eq!(
            merged(vec![of(10, None), of(20, Some("a"))]),
            of(20, Some("a"))
        );
        assert_eq!(merged(vec![of(10, Some("a")), of(20, None)]), of(20, None));
        let both = merged(vec![of(10, Some("a")), of(20, Some("b"))]).coverage;
        assert_eq!((both.now_ms, both.namespaces.unwrap().len()), (10, 2));
    }

    #[test]
    fn a_line_that_is_cut_off_is_a_gap_of_its_workloads() {
        let mut all = record([0, 10], &[[1, 5, 1, 2], [2, 1, 9, 9]]);
        all.truncate(1);
        let gaps = ["shop", "office"].map(|it| all.coverage.has_gap_for(it, "web"));
        assert_eq!((all.connections[0].port, gaps), (Some(1), [true, false]));
    }
}
