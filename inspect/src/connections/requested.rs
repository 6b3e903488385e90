//! The recorded requests between two workloads, as users get them.
//!
//! Each direction of HTTP rules has its own proxy. With rules at both ends, both count a request.
//!
//! Must not: change a field, because users store this JSON. Fields may be added.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use weft_requests::internal::{Recorded, Requests};

use super::{Connection, Connections, End, Transport, Verdict};

/// The requests from one end to a TCP port of another. The ends are never single pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Requested {
    /// The client.
    pub from: End,
    /// The server. For a connection to a Service, it is the endpoint.
    pub to: End,
    /// The port at `to`.
    pub port: u16,
    /// Time of the first report, in milliseconds since the Unix epoch.
    pub first_ms: u64,
    /// The lines of the proxy for ingress rules.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ingress: Vec<Recorded>,
    /// The lines of the proxy for egress rules.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub egress: Vec<Recorded>,
    /// True if only a line of connections can show that a query has selected these ends. Only the
    /// answer of a single replica has it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_line: bool,
}

/// The two ends and the port of [`Requested`].
pub type RequestedKey = (End, End, u16);

impl Requested {
    /// Returns the fields that distinguish it from all others.
    #[must_use]
    pub fn key(&self) -> RequestedKey {
        (self.from.clone(), self.to.clone(), self.port)
    }

    /// Returns the lines of both proxies, with each request once.
    #[must_use]
    pub fn lines(&self) -> Vec<Recorded> {
        // The proxy for egress rules takes a denial by the other proxy for the server's response.
        let mut egress = self.egress.clone();
        if self.ingress.iter().any(|it| it.is_denied) {
            let is_relayed = |line: &Recorded| {
                self.ingress
                    .iter()
                    .any(|it| it.is_denied && (&it.path, &it.method) == (&line.path, &line.method))
            };
            for line in egress.iter_mut().filter(|it| it.status == 403) {
                line.is_denied |= is_relayed(line);
            }
        }
        overlaid([&self.ingress, &egress])
    }

    /// Returns the time of the last request, in milliseconds since the Unix epoch.
    fn last_ms(&self) -> u64 {
        self.all().map(|it| it.last_ms).max().unwrap_or(0)
    }

    fn all(&self) -> impl Iterator<Item = &Recorded> {
        self.ingress.iter().chain(&self.egress)
    }
}

impl Connection {
    /// Returns the key of its requests. `None` unless it is an allowed line for one TCP port.
    #[must_use]
    pub fn requested_key(&self) -> Option<RequestedKey> {
        let is_open = self.protocol == Some(Transport::Tcp) && self.verdict == Verdict::Allowed;
        let port = self.port.filter(|_| is_open)?;
        let mut to = self.to.clone().lasting();
        to.domains.clear();
        Some((self.from.clone().without_member(), to, port))
    }
}

impl Connections {
    /// Adds up the requests with the same ends, and removes those that a query has not selected.
    pub fn sum_requests(&mut self) {
        let mut all = std::mem::take(&mut self.requests);
        if all.iter().any(|it| it.needs_line) {
            let keys = self.connections.iter().map(Connection::requested_key);
            let keys = BTreeSet::from_iter(keys.flatten());
            all.retain_mut(|it| !std::mem::take(&mut it.needs_line) || keys.contains(&it.key()));
        }
        self.requests = combined(all, |lines| {
            added(Requests::default(), lines.concat()).lines()
        });
    }

    /// Keeps at most this many lines of requests, those of the latest pairs.
    pub fn truncate_requests(&mut self, most: usize) {
        if self.request_lines() <= most {
            return;
        }
        self.requests.sort_by_key(|it| Reverse(it.last_ms()));
        let mut lines = 0;
        let lost = self.requests.extract_if(.., |it| {
            lines += it.all().count();
            lines > most
        });
        let lost = lost.map(|it| it.all().map(|it| it.count).fold(0, u64::saturating_add));
        self.coverage.lost_requests = lost.fold(self.coverage.lost_requests, u64::saturating_add);
    }

    /// Returns the number of lines of requests.
    #[must_use]
    pub fn request_lines(&self) -> usize {
        self.requests.iter().map(|it| it.all().count()).sum()
    }
}

/// Merges the requests of two answers, which mostly count the same ones.
pub(super) fn union(earlier: Vec<Requested>, later: Vec<Requested>) -> Vec<Requested> {
    combined([earlier, later].concat(), overlaid)
}

/// Sorts by key, and combines the lines of equal keys for each proxy.
fn combined(
    all: Vec<Requested>,
    combine: impl Fn([&[Recorded]; 2]) -> Vec<Recorded>,
) -> Vec<Requested> {
    let mut sums = BTreeMap::<_, Requested>::new();
    for new in all {
        match sums.entry(new.key()) {
            Entry::Vacant(free) => drop(free.insert(new)),
            Entry::Occupied(known) => {
                let known = known.into_mut();
                known.first_ms = known.first_ms.min(new.first_ms);
                known.ingress = combine([&known.ingress, &new.ingress]);
                known.egress = combine([&known.egress, &new.egress]);
            }
        }
    }
    sums.into_values().collect()
}

/// Returns the larger count of each line in two lists. One may have folded what the other has not.
fn overlaid(lists: [&[Recorded]; 2]) -> Vec<Recorded> {
    let shape = |line: &Recorded| Recorded {
        count: 0,
        with_query: 0,
        last_ms: 0,
        ..line.clone()
    };
    let shapes = added(Requests::default(), lists.concat().iter().map(shape));
    let lists = lists.map(|it| added(shapes.clone(), it.iter().cloned()).lines());
    let mut largest = BTreeMap::<_, Recorded>::new();
    for line in lists.iter().flatten().filter(|it| it.count > 0) {
        let known = largest.entry(shape(line)).or_insert_with(|| shape(line));
        let without = |it: &Recorded| it.count.saturating_sub(it.with_query);
        let without = without(known).max(without(line));
        known.with_query = known.with_query.max(line.with_query);
        known.count = known.with_query.saturating_add(without);
        known.last_ms = known.last_ms.max(line.last_ms);
    }
    largest.into_values().collect()
}

fn added(mut requests: Requests, lines: impl IntoIterator<Item = Recorded>) -> Requests {
    for line in lines {
        requests.add(&line.borrowed(), true);
    }
    requests
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(paths: &[(&str, u16, u64)]) -> Vec<Recorded> {
        let line = |(path, status, count): &(&str, u16, u64)| Recorded {
            path: (*path).to_owned(),
            method: "GET".to_owned(),
            host: "web".to_owned(),
            status: *status,
            count: *count,
            ..Recorded::default()
        };
        paths.iter().map(line).collect()
    }

    fn record(paths: &[(&str, u16, u64)]) -> Connections {
        let requested = Requested {
            ingress: lines(paths),
            ..Requested::default()
        };
        Connections {
            requests: vec![requested],
            ..Connections::default()
        }
    }

    #[test]
    fn replicas_add_their_counts_but_answers_of_one_record_count_each_request_once() {
        let early = record(&[("/a", 200, 1), ("/u/x", 200, 2), ("/u/y", 200, 3)]);
        let late = record(&[("/u/{any}", 200, 7)]);
        let mut sum = early.clone();
        sum.merge(late.clone());
        sum.finish();
        assert_eq!(sum, record(&[("/a", 200, 1), ("/u/{any}", 200, 12)]));
        let union = Connections::union(vec![early.clone(), late, early]);
        assert_eq!(union, Some(record(&[("/a", 200, 1), ("/u/{any}", 200, 7)])));
    }

    #[test]
    fn a_request_that_both_proxies_have_seen_is_listed_once() {
        let mut both = Requested {
            ingress: lines(&[("/a", 200, 2), ("/b", 403, 1)]),
            egress: lines(&[("/a", 200, 3), ("/b", 403, 1), ("/c", 403, 1)]),
            ..Requested::default()
        };
        both.ingress[1].is_denied = true;
        let found = both.lines();
        let found = found.iter().map(|it| (&*it.path, it.count, it.is_denied));
        let expected = [("/a", 3, false), ("/b", 1, true), ("/c", 1, false)];
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn the_requests_that_are_cut_off_count_as_lost() {
        let mut all = record(&[("/a", 200, 4), ("/b", 200, 1)]);
        all.requests.extend(record(&[("/c", 200, 1)]).requests);
        all.requests[1].ingress[0].last_ms = 1;
        all.truncate_requests(2);
        assert_eq!((all.request_lines(), all.coverage.lost_requests), (1, 5));
    }
}
