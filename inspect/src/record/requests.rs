//! The requests that the proxies on this replica's nodes report, by sender, receiver and port.
//!
//! Another replica may have the line of their connections, so they are kept apart from the lines.
//! Beyond [`LINES`], the namespace that has the most loses the requests of its oldest pairs.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use weft_compiler::{NodeName, Ofport};
use weft_requests::internal::{Recorded, Report, Requests};

use super::Record;
use super::lines::{Key, Line};
use super::naming::Naming;
use super::selection::{Extent, Filter};
use crate::connections::{End, Requested, Transport, Verdict};
use crate::directory::Directory;

#[derive(Debug, Default)]
pub(super) struct AllRequests {
    pairs: FxHashMap<Key, Pair>,
    /// Number of lines in all pairs.
    lines: usize,
    /// Rises whenever the number of lines of a pair changes.
    pub(super) of_lines: u64,
    /// Rises with each count.
    pub(super) of_counts: u64,
    /// Requests that a proxy or this record had no room for.
    pub(super) lost: u64,
}

/// Times are in milliseconds since the Unix epoch.
#[derive(Debug)]
struct Pair {
    /// Those of the proxies for ingress and for egress rules.
    proxies: [Requests; 2],
    first_ms: u64,
    last_ms: u64,
}

impl Record {
    /// Adds the report of the proxy at a port.
    pub(crate) fn take_requests(
        &mut self,
        (node, ofport): (&NodeName, Ofport),
        report: &Report,
        directory: &Directory,
        now_ms: u64,
    ) {
        if self.is_off {
            return;
        }
        self.requests.lost = self.requests.lost.saturating_add(report.uncounted);
        let mut naming = Naming {
            peers: &self.peers,
            realms: &mut self.realms,
            directory,
            local: self.peers.at(node, ofport),
            last_ms: now_ms,
        };
        for count in &report.counts {
            let ends = naming.ends(count.client, count.server.ip());
            let line = Recorded {
                last_ms: now_ms,
                ..count.line.borrowed()
            };
            let key = key(ends, count.server.port());
            self.requests.add(key, (report.is_egress, now_ms), &line);
        }
    }
}

impl AllRequests {
    fn add(&mut self, key: Key, (is_egress, first_ms): (bool, u64), line: &Recorded<&str>) {
        if self.lines >= LINES {
            self.displace();
        }
        let pair = self.pairs.entry(key).or_insert_with(|| Pair {
            proxies: Default::default(),
            first_ms,
            last_ms: 0,
        });
        pair.first_ms = pair.first_ms.min(first_ms);
        pair.last_ms = pair.last_ms.max(line.last_ms);
        let [ingress, egress] = &mut pair.proxies;
        let requests = if is_egress { egress } else { ingress };
        let before = requests.len();
        requests.add(line, true);
        self.lines = self.lines + requests.len() - before;
        self.of_lines += u64::from(requests.len() != before);
        self.of_counts += 1;
    }

    /// Removes the oldest pairs of the largest namespace, with a sixteenth of its lines.
    fn displace(&mut self) {
        let mut sizes = FxHashMap::<&str, usize>::default();
        for (key, pair) in &self.pairs {
            *sizes.entry(&key.owner().namespace).or_default() += pair.len();
        }
        let Some((largest, size)) = sizes.into_iter().max_by_key(|it| it.1) else {
            return;
        };
        let own = self.pairs.iter();
        let own = own.filter(|it| it.0.owner().namespace == largest);
        let mut own = Vec::from_iter(own.map(|(key, pair)| (pair.last_ms, key.clone())));
        own.sort_unstable_by_key(|it| it.0);
        let wanted = self.lines - size.div_ceil(16);
        for (_, key) in own {
            if self.lines > wanted
                && let Some(pair) = self.pairs.remove(&key)
            {
                self.lines -= pair.len();
                let lines = pair.proxies.iter().flat_map(Requests::lines);
                self.lost = lines.fold(self.lost, |sum, it| sum.saturating_add(it.count));
            }
        }
    }

    /// Returns the requests that a filter selects, or else all.
    pub(super) fn list(&self, filter: Option<&Filter<'_>>) -> Vec<Requested> {
        let listed = self.pairs.iter().filter_map(|(key, pair)| {
            let extent = filter.map_or(Extent::Whole, |it| it.extent(key, &Line::default()));
            let may_be_resolved = key.to.address.is_some();
            (extent != Extent::Nothing || may_be_resolved).then_some(())?;
            let is_selected = |line: &Recorded| {
                filter.is_none_or(|it| it.takes_request(key, pair.first_ms, line))
            };
            let [ingress, egress] = (pair.proxies.each_ref())
                .map(|it| Vec::from_iter(it.lines().into_iter().filter(is_selected)));
            (ingress.len() + egress.len() > 0).then(|| Requested {
                from: End::clone(&key.from),
                to: End::clone(&key.to),
                port: key.port.unwrap_or(0),
                first_ms: pair.first_ms,
                ingress,
                egress,
                needs_line: extent != Extent::Whole,
            })
        });
        listed.collect()
    }

    /// Adds the requests that a replica has stored before its end.
    pub(super) fn restore(&mut self, stored: Requested) {
        let key = key([stored.from, stored.to].map(Arc::new), stored.port);
        for (is_egress, lines) in [(false, stored.ingress), (true, stored.egress)] {
            for line in lines {
                self.add(key.clone(), (is_egress, stored.first_ms), &line.borrowed());
            }
        }
    }
}

impl Pair {
    fn len(&self) -> usize {
        self.proxies.iter().map(Requests::len).sum()
    }
}

fn key([from, to]: [Arc<End>; 2], port: u16) -> Key {
    Key {
        from,
        to,
        protocol: Some(Transport::Tcp),
        port: Some(port),
        verdict: Verdict::Allowed,
    }
}

/// Most lines of requests in a replica.
const LINES: usize = 50_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::EndKind;

    #[test]
    fn stored_requests_return_unchanged_and_keep_their_format() {
        let stored = serde_json::json!({
            "from": {"kind": "workload", "namespace": "shop", "name": "web", "owner": "Deployment"},
            "to": {"kind": "outside", "address": "192.0.2.7"},
            "port": 80,
            "first_ms": 5,
            "ingress": [{"path": "/a/{any}", "method": "GET", "host": "api", "status": 200,
                "count": 3, "with_query": 1, "last_ms": 9}],
            "egress": [{"path": "/{rest}", "method": "{any}", "host": "{any}", "status": 403,
                "is_denied": true, "count": 1, "last_ms": 7}],
        });
        let mut all = AllRequests::default();
        all.restore(serde_json::from_value(stored.clone()).unwrap());
        assert_eq!(
            serde_json::json!(all.list(None)),
            serde_json::json!([stored])
        );
    }

    #[test]
    fn a_namespace_that_fills_the_record_displaces_only_its_own_oldest_requests() {
        let mut all = AllRequests::default();
        let mut add = |namespace: &str, port: u16, last_ms: u64| {
            let end = Arc::new(End::all(EndKind::Workload, namespace));
            let line = Recorded {
                path: "/",
                method: "GET",
                host: "web",
                count: 1,
                last_ms,
                ..Recorded::default()
            };
            all.add(key([Arc::clone(&end), end], port), (false, 0), &line);
        };
        add("shop", 1, 0);
        (1..=60_000).for_each(|port| add("noisy", port, port.into()));
        let listed = all.list(None);
        assert!(listed.len() <= LINES);
        assert_eq!(all.lost + listed.len() as u64, 60_001);
        let old = listed.iter().filter(|it| it.port < 10_000);
        assert_eq!(Vec::from_iter(old.map(|it| &it.from.namespace)), ["shop"]);
    }
}
