//! A replica's record of connections: the counts of its switches, under the names that users know.
//!
//! A switch sends the first packet of an unknown connection to the controller, as a *report*. The
//! node's *session*, the controller's connection to it, then installs an *entry*: a flow that
//! counts later connections with the same *pattern* of addresses, protocol and port. The session
//! passes reports and its *readings* of these counters here (`docs/design/connections.md`).
//!
//! The record sums them in *lines*: one for each sender, receiver, protocol, port and verdict. The
//! two *ends* of a line are workloads, nodes or the outside, and its *pairs* are their addresses.
//!
//! ```text
//!  Tally ─naming.rs─▶ ends ─▶ lines.rs ─selection.rs, listing.rs─▶ Connections
//!            │                   └─▶ rules.rs: traces ─▶ denials.rs: metrics
//!            │                       staging.rs: what staged policies would deny
//!  a proxy's Report ─naming.rs─▶ ends ─▶ requests.rs ─▶ Connections
//!   peers.rs, realms.rs, services.rs: find the port, network and Service of an address
//! ```
//!
//! Both ends are named when a count arrives, because pods end and their addresses are used again.
//! Entries outlive sessions, so a new session reads counts that an earlier one has passed on.
//!
//! Invariant: no sender of packets can make the record grow beyond the bounds of `lines.rs`.

mod denials;
mod history;
mod lines;
mod listing;
mod naming;
mod peers;
mod realms;
mod requests;
mod rules;
mod selection;
mod services;
mod staging;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use weft_compiler::internal::{Pattern, Point, Update};
use weft_compiler::{NodeName, Ofport};
use weft_schema::internal::{RECORD, RECORD_FRESH, RowUpdate, is_record_off};

use crate::connections::{ANY, Coverage, EndKind, Verdict};
use crate::directory::Directory;
use denials::Denials;
pub use history::Changes;
use lines::{Key, Lines, Pair};
use peers::Peers;
use realms::Realms;
use requests::AllRequests;
use rules::Rules;
use services::Services;

/// The new counts of one node. A session sends one for each reading, and at most one more a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Time since this session began to record. `None` if the record is off.
    pub recorded_for: Option<Duration>,
    /// First packets since then that matched no entry and were not counted as a report either, as
    /// when the switch limits the rate of reports.
    ///
    /// This total replaces the previous one. It may fall slightly, when late reports arrive.
    pub uncounted: u64,
    /// The patterns with counts that have risen.
    pub counts: Vec<Count>,
    /// First packets of pairs that are not known, because the switch had no room to note them.
    pub gaps: Vec<Count>,
    /// Ports that may have been bound before the record began, and have got their first flows only
    /// with it or later. They have no older connections.
    pub started: BTreeSet<Ofport>,
}

/// New connections of one pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count {
    /// The fields that these connections share, and the place at which the switch counts them.
    pub pattern: Pattern,
    /// Connections since the pattern was last reported. At least 1.
    pub rise: u64,
    /// Time since the last of them.
    pub idle: Duration,
    /// True if the session has found the entry on the switch. The rise is then all that the entry
    /// has ever counted, and an earlier session may have reported a part of it.
    pub is_inherited: bool,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Record {
    peers: Peers,
    realms: Realms,
    services: Services,
    lines: Lines,
    requests: AllRequests,
    rules: Rules,
    denials: Denials,
    /// The connections that staged policies would deny.
    staged_denials: Denials,
    /// True while the setting `connections` is off.
    is_off: bool,
    /// True from [`RECORD_FRESH`] until the record has begun.
    is_fresh: bool,
    /// The nodes of this replica that record.
    sessions: BTreeMap<NodeName, Session>,
    /// The gaps, and the packets that ended sessions have not counted.
    losses: Coverage,
    /// Start of the time that the record covers, in milliseconds since the Unix epoch.
    since_ms: Option<u64>,
    /// An earlier start, if the replicas have all lines of their predecessors.
    continued_ms: Option<u64>,
    /// True if replicas store their lines for their successors.
    is_stored: bool,
    /// Number of tallies with counts, and of those with gaps.
    tallies: [u64; 2],
}

#[derive(Debug, Default)]
struct Session {
    recorded_for: Duration,
    uncounted: u64,
    /// True once this replica has counts of the node, also from an earlier session.
    has_counted: bool,
}

impl Record {
    /// Takes the inputs of a compilation, before the directory does.
    pub(crate) fn apply(&mut self, inputs: &[Update], directory: &Directory, now_ms: u64) {
        for row in self.peers.expire(directory, now_ms) {
            self.realms.forget(row);
        }
        for input in inputs {
            if let Update::Nb(RowUpdate::NbGlobal(_, row)) = input {
                let option = row.as_ref().and_then(|it| it.options.get(RECORD));
                self.is_fresh |= self.is_off && option.is_some_and(|it| it == RECORD_FRESH);
                self.is_off = row.as_deref().is_some_and(is_record_off);
                if self.is_off {
                    (self.lines, self.requests, self.losses, self.sessions) = Default::default();
                    (self.since_ms, self.continued_ms) = (None, None);
                }
            }
            if let Update::Nb(change) = input {
                self.peers.apply_row(change, now_ms);
                self.realms.apply(change);
                self.services.apply(change);
                self.rules.apply(change);
            }
        }
        for input in inputs {
            self.peers.apply_place(input, directory, now_ms);
        }
    }

    /// Takes the nodes, each with true if this replica owns it.
    pub(crate) fn set_nodes(&mut self, nodes: &BTreeMap<NodeName, bool>, now_ms: u64) {
        let mut handed_over = BTreeSet::new();
        self.sessions.retain(|name, session| {
            let is_kept = nodes.get(name).copied();
            if is_kept != Some(true) {
                self.losses.uncounted = self.losses.uncounted.saturating_add(session.uncounted);
                handed_over.extend(is_kept.map(|_| name.clone()));
            }
            is_kept == Some(true)
        });
        if !handed_over.is_empty() {
            // The next replica reads the entries of these nodes, with all that they have counted.
            // So those counts are removed here.
            let is_held = |it: &Pair| has_entry(it, &self.peers, now_ms);
            self.lines
                .retract(|it| handed_over.contains(&it.node) && is_held(it));
        }
    }

    /// Adds the new counts of a node.
    pub(crate) fn take(
        &mut self,
        node: &NodeName,
        tally: &Tally,
        directory: &Directory,
        now_ms: u64,
    ) {
        let Some(recorded_for) = tally.recorded_for.filter(|_| !self.is_off) else {
            let ended = self.sessions.remove(node).map_or(0, |it| it.uncounted);
            self.losses.uncounted = self.losses.uncounted.saturating_add(ended);
            self.since_ms = self.since_ms.filter(|_| !self.sessions.is_empty());
            return;
        };
        let session = self.sessions.entry(node.clone()).or_default();
        // A shorter time means that the recording has restarted, and with it the total `uncounted`.
        if recorded_for < std::mem::replace(&mut session.recorded_for, recorded_for) {
            self.losses.uncounted = self.losses.uncounted.saturating_add(session.uncounted);
        }
        session.uncounted = tally.uncounted;
        // Inherited counts are new to this replica only if it has none of the node yet.
        let is_taken_over = !session.has_counted && tally.counts.iter().any(|it| it.is_inherited);
        session.has_counted |= !tally.counts.is_empty();
        // The history of the node's previous replica may have ended with it.
        if is_taken_over || self.since_ms.is_none() {
            let start = now_ms.saturating_sub(milliseconds(recorded_for));
            self.since_ms = self.since_ms.max(Some(start));
            if std::mem::take(&mut self.is_fresh) {
                self.peers.restart_all(start.saturating_add(1));
            }
        }
        for ofport in &tally.started {
            self.peers
                .started_after((node, *ofport), self.since_ms.unwrap_or(now_ms));
        }
        self.continued_ms.take_if(|_| is_taken_over);
        for (number, counts) in self.tallies.iter_mut().zip([&tally.counts, &tally.gaps]) {
            *number += u64::from(!counts.is_empty());
        }
        for gap in &tally.gaps {
            self.add_gap(node, gap, now_ms);
        }
        for count in &tally.counts {
            let is_repeated = count.is_inherited && !is_taken_over;
            self.add(node, count, is_repeated, directory, now_ms);
        }
    }

    /// Adds a gap for the workload at the port that has lost pairs, or else for their sender's.
    fn add_gap(&mut self, node: &NodeName, gap: &Count, now_ms: u64) {
        let pattern = &gap.pattern;
        let local = self.peers.at(node, pattern.ofport).map(|it| &it.group);
        let local = local.filter(|it| it.kind == EndKind::Workload).cloned();
        let end = local.or_else(|| self.peers.identified(pattern.identity?));
        let name = end.map_or_else(|| ANY.to_owned(), |it| it.to_string());
        // No change can break a connection that was denied.
        let is_allowed = matches!(pattern.point, Point::Delivered | Point::Balanced);
        let at_ms = now_ms.saturating_sub(milliseconds(gap.idle));
        self.losses.add_gaps(is_allowed.then_some((name, at_ms)));
        self.losses.missed = self.losses.missed.saturating_add(gap.rise);
    }

    /// `is_repeated`: the count includes what this replica has already got from the same entry.
    fn add(
        &mut self,
        node: &NodeName,
        count: &Count,
        is_repeated: bool,
        directory: &Directory,
        now_ms: u64,
    ) {
        let (pattern, last_ms) = (
            &count.pattern,
            now_ms.saturating_sub(milliseconds(count.idle)),
        );
        let mut naming = naming::Naming {
            peers: &self.peers,
            realms: &mut self.realms,
            directory,
            local: self.peers.at(node, pattern.ofport),
            last_ms,
        };
        let Some((key, [from, to])) = naming.key(pattern) else {
            return;
        };
        // The sender of an inherited entry may be a pod that has ended. The line with its name is
        // then in this replica, or in a stored record.
        let is_known = self.is_stored || is_repeated && key.from.kind == EndKind::Any;
        if count.is_inherited && is_known && !key.has_named_sender() {
            return;
        }
        let is_opening = pattern.point != Point::Ongoing;
        let opened = if is_opening { count.rise } else { 0 };
        let pair = Pair {
            from,
            to,
            node: node.clone(),
            count: opened,
            last_ms,
        };
        if pattern.point == Point::Balanced {
            return self.add_service(key, &pair, pattern);
        }
        let line = self.lines.entry(&key, &pair.from);
        line.add(pair, is_repeated, &self.peers);
        line.has_opened |= is_opening;
        if let (EndKind::Outside, Some(address)) = (key.to.kind, key.to.address) {
            line.add_domains(self.peers.domains(&key.from, address));
        }
        if key.verdict == Verdict::Denied && !count.is_inherited {
            let subject = match pattern.point {
                Point::DeniedAtSender => &key.from,
                _ => &key.to,
            };
            match self.rules.policy_of(line) {
                Some(policy) => self.denials.add(subject, policy, count.rise, now_ms),
                None => self.denials.postpone(&key, subject, count.rise, now_ms),
            }
        }
        if !count.is_inherited && opened > 0 {
            self.count_staged(&key, opened, directory, now_ms);
        }
    }

    /// Adds the name of the Service that a client has connected to. Adds no count, because the
    /// same connections are counted again where they are delivered or denied.
    fn add_service(&mut self, key: Key, pair: &Pair, pattern: &Pattern) {
        let service = pattern.service.filter(|_| key.to.kind != EndKind::Any);
        let Some((name, is_local)) = service.and_then(|it| self.services.find(it, key.protocol))
        else {
            return;
        };
        // With the traffic policy `Cluster`, the endpoint's node sees a host as the sender.
        let host = self.peers.at(&pair.node, pattern.ofport);
        let host = host.filter(|_| key.from.kind == EndKind::Outside && !is_local);
        let masqueraded = host.map(|host| Key {
            from: naming::group_of(host, &pair.to),
            ..key.clone()
        });
        for key in masqueraded.iter().chain([&key]) {
            let line = self.lines.entry(key, &pair.from);
            line.add_service(&name, pair.last_ms);
        }
    }

    /// Records that the pod at a port has resolved a domain name to addresses.
    pub(crate) fn resolved(&mut self, port: (&NodeName, Ofport), name: &str, addresses: &[IpAddr]) {
        self.peers.resolved(port, name, addresses);
    }

    /// Returns the denials by namespace and policy, and then those that staged policies would
    /// cause.
    pub(crate) fn denials(&self, now_ms: u64) -> [Vec<([String; 2], u64)>; 2] {
        [&self.denials, &self.staged_denials].map(|it| it.series(now_ms))
    }

    pub(crate) fn coverage(&self, now_ms: u64) -> Coverage {
        let uncounted = self.sessions.values().map(|it| it.uncounted);
        let mut coverage = Coverage {
            since_ms: self
                .since_ms
                .map(|it| it.min(self.continued_ms.unwrap_or(it))),
            now_ms,
            lost_requests: self.requests.lost,
            uncounted: uncounted.fold(0, u64::saturating_add),
            ..Coverage::default()
        };
        coverage.add_losses(&self.losses);
        coverage.add_losses(self.lines.losses());
        coverage
    }
}

/// Returns whether a switch still has the entry that has counted a pair. A session deletes an entry
/// that is idle, or after the port of one of its ends has left.
fn has_entry(pair: &Pair, peers: &Peers, now_ms: u64) -> bool {
    now_ms.saturating_sub(pair.last_ms) < ENTRY_IDLE_MS && pair.is_present(peers)
}

fn milliseconds(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Time without a connection after which a session removes an entry from its switch.
const ENTRY_IDLE_MS: u64 = 3_600_000;
