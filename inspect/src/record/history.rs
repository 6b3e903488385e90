//! Passes a replica's lines on to its successor: writes them for storage, and adds stored ones.
//!
//! A stored *line* has its workloads, and the addresses of outside clients, but no pods. The
//! successor also reads the counts that the switches still hold for known senders, so it leaves
//! those out here.

use std::sync::Arc;

use super::lines::{Key, Pair};
use super::listing::{connection, services};
use super::{Record, has_entry};
use crate::connections::{Connection, Connections, End, EndKind};

/// Numbers that tell whether a record has changed since it was stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Changes with each new line and each gap.
    pub of_lines: u64,
    /// Changes with the counts.
    pub of_counts: u64,
    /// The start of this replica's own record. `None` while it has none, and while it has been told
    /// of an earlier one.
    pub own_start_ms: Option<u64>,
}

impl Record {
    pub(crate) fn changes(&self) -> Changes {
        let [of_counts, gaps] = self.tallies;
        Changes {
            of_lines: self.lines.added() + self.requests.of_lines + gaps,
            of_counts: of_counts + self.requests.of_counts,
            own_start_ms: self.since_ms.filter(|_| self.continued_ms.is_none()),
        }
    }

    /// Notes that replicas store their lines.
    pub(crate) fn expect_stored(&mut self) {
        self.is_stored = true;
    }

    /// Notes that the replicas together have all lines since this time.
    pub(crate) fn continue_from(&mut self, since_ms: u64) {
        self.continued_ms = Some(since_ms);
    }

    /// Returns all lines, as a part of the record that began at `since_ms`.
    pub(crate) fn stored(&self, since_ms: u64, now_ms: u64) -> Connections {
        let mut all = Connections {
            coverage: self.coverage(now_ms),
            requests: self.requests.list(None),
            ..Connections::default()
        };
        all.coverage.since_ms = Some(since_ms);
        all.coverage.older = self
            .peers
            .running_since(since_ms)
            .map(End::to_string)
            .collect();
        let held = |it: &Pair| match self.sessions.contains_key(&it.node)
            && has_entry(it, &self.peers, now_ms)
        {
            true => it.count,
            false => 0,
        };
        for (key, line) in self.lines.iter() {
            all.balanced
                .extend((!line.services.is_empty()).then(|| services((key, line))));
            if line.first_ms.is_none() {
                continue;
            }
            let mut whole = connection(key, line);
            (whole.verdict_now, whole.would_deny) = (None, None);
            if key.from.kind != EndKind::Outside {
                let inherited = line.pairs.iter().filter(|_| key.has_named_sender());
                whole.on_switches = inherited.map(held).fold(0, u64::saturating_add);
                all.connections.push(whole);
                continue;
            }
            all.connections
                .extend(line.pairs.iter().map(|pair| Connection {
                    from: End {
                        address: pair.from.address,
                        ..whole.from.clone()
                    },
                    count: pair.count,
                    last_ms: pair.last_ms,
                    ..whole.clone()
                }));
            whole.count = line.unlisted();
            all.connections
                .extend((whole.count > 0 || line.pairs.is_empty()).then_some(whole));
        }
        all
    }

    /// Adds the lines that a replica has stored before its end.
    pub(crate) fn restore(&mut self, stored: Connections) {
        self.losses.add_losses(&stored.coverage);
        self.peers.mark_older(&stored.coverage.older);
        for old in stored.connections {
            let mut pair = Pair::restored(old.from.address);
            (pair.count, pair.last_ms) = (old.count.saturating_sub(old.on_switches), old.last_ms);
            let line = self.lines.entry(&key_of(&old), &pair.from);
            if old.from.kind == EndKind::Outside {
                line.add(pair, false, &self.peers);
            } else {
                line.count = line.count.saturating_add(pair.count);
                line.last_ms = line.last_ms.max(pair.last_ms);
            }
            line.first_ms = line.first_ms.into_iter().chain([old.first_ms]).min();
            line.has_opened |= !old.is_ongoing;
            let domains = Vec::from_iter(old.to.domains.into_iter().map(Arc::from));
            line.add_domains(domains.iter());
            if line.rules.is_empty() {
                line.rules = old.rules;
            }
        }
        for old in stored.requests {
            self.requests.restore(old);
        }
        for old in stored.balanced {
            let line = self.lines.entry(&key_of(&old), &Pair::restored(None).from);
            old.services
                .iter()
                .for_each(|it| line.add_service(it, old.last_ms));
        }
    }
}

fn key_of(line: &Connection) -> Key {
    let mut to = line.to.clone();
    to.domains.clear();
    Key {
        from: line.from.clone().without_member().into(),
        to: to.into(),
        protocol: line.protocol,
        port: line.port,
        verdict: line.verdict,
    }
}
