//! Keeps a node's *record*: the counts of its connections.
//!
//! An *entry* is a flow that counts similar connections. A first packet without an entry comes to
//! the controller as a *report*, and gets one. A *reading* fetches the entries' counters, and a
//! *tally* passes new counts to the main loop. [`entries`] decides which entries there are, and
//! this file when messages are sent. The switch keeps a *note* of each pair without an entry, so a
//! reading also finds the pairs whose reports were lost.
//!
//! ```text
//!   reports ─▶ each second: a tally, and a bundle with new entries
//!   each minute, on request, after a port has left ─▶ reading ─▶ a tally, and a bundle of deletions
//! ```
//!
//! A port can leave unnoticed while the switch is disconnected, and its last reports and notes can
//! follow it. So a reading first lists the ports, and deletes the entries of all others.
//!
//! Each bundle makes the switch revalidate all of its cached flows, so entries are installed
//! together. Bundles and readings are *exchanges*: messages that end with a barrier. One is pending
//! at a time, behind any change of the network. The entry that folds a sweep does not wait for the
//! end of its second, because each step of the sweep costs the switch a note.
//!
//! The record is on while the node should have the meter of reports. That meter counts every first
//! packet without an entry, so the packets that are *uncounted* are those of the meter, less the
//! reports. They hide a pair only if the switch had no room for a note, which is a *gap*.
//!
//! Must not: end the session, or delay an acknowledgement.

mod entries;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::Statistics;
use openflow_rs::{
    BundleAdd, BundleStep, Flow, FlowCommand, FlowDesc, FlowMod, Message, MultipartReply,
    MultipartRequest, PacketIn2, Part, PortNo,
};
use weft_compiler::Ofport;
use weft_compiler::internal::{Kind, Note};
use weft_compiler::pipeline::table;
use weft_untrusted::Allowance;

use super::request;
use crate::record::{Count, Pattern, Point, Tally};
use entries::Entries;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Record {
    /// When the record was switched on. `None` while it is off.
    began: Option<Instant>,
    entries: Entries,
    exchange: Option<Exchange>,
    /// Limit the reports that the session accepts: of first packets, and of later ones.
    allowances: [Allowance; 2],
    /// The notes that the reading in progress has listed.
    notes: Vec<FlowDesc>,
    /// The ports that it has listed, until that list ends.
    ports: BTreeSet<u16>,
    misses: Misses,
    /// Time of the next tally and bundle. `None` if there is nothing for them.
    send_at: Option<Instant>,
    /// Number of reports since the last such time.
    recent: usize,
    /// Limits the bundles that are sent before their time.
    early: Allowance,
    /// Time of the next reading. `None`: at once, before anything else is sent.
    read_at: Option<Instant>,
    /// End of the last reading on this connection.
    last_read: Option<Instant>,
    /// Ports that have left, or were bound again, before that first reading.
    left: BTreeSet<Ofport>,
    /// See [`Tally::started`].
    started: BTreeSet<Ofport>,
    /// True if the switch must delete all entries, because the record was switched off.
    must_clear: bool,
    /// True if the next reading was requested.
    is_requested: bool,
    /// The new counts from the current event.
    pub(super) tally: Option<Tally>,
}

/// Messages with an unanswered barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exchange {
    Bundle { is_committed: bool },
    Reading,
}

/// The first packets that have found no entry.
#[derive(Debug, Default)]
struct Misses {
    /// Those that were reported and counted.
    reported: u64,
    /// The others, at the last reading.
    lost: u64,
    /// All of them, at the last reading.
    all: u64,
    /// The meter's counter at the last reading.
    metered: Option<u64>,
}

impl Record {
    pub(super) fn new() -> Record {
        Record {
            began: None,
            entries: Entries::default(),
            exchange: None,
            allowances: [(); 2].map(|()| Allowance::new(REPORTS_MAX, SECOND)),
            notes: Vec::new(),
            ports: BTreeSet::new(),
            misses: Misses::default(),
            send_at: None,
            recent: 0,
            early: Allowance::new(1, SECOND),
            read_at: None,
            last_read: None,
            left: BTreeSet::new(),
            started: BTreeSet::new(),
            must_clear: false,
            is_requested: false,
            tally: None,
        }
    }

    /// Returns whether the record is on. Otherwise entries on the switch are stale flows.
    pub(super) fn is_on(&self) -> bool {
        self.began.is_some()
    }

    /// Switches the record on or off, if `id` is the meter of reports.
    pub(super) fn meter_changed(&mut self, id: u32, is_wanted: bool, now: Instant) {
        if Some(id) == Kind::Connection.meter() && is_wanted != self.is_on() {
            *self = Record {
                began: is_wanted.then_some(now),
                must_clear: !is_wanted,
                // The replies of a pending reading would be incomplete.
                exchange: self.exchange.map(|_| Exchange::BUNDLE),
                ..Record::new()
            };
            if !is_wanted {
                self.add_tally(now);
            }
        }
    }

    /// Handles the end of the connection.
    pub(super) fn disconnected(&mut self) {
        self.entries.interrupt();
        (self.notes, self.ports) = (Vec::new(), BTreeSet::new());
        (self.exchange, self.last_read, self.read_at) = (None, None, None);
        self.is_requested = false;
    }

    /// Handles a read of the whole switch. Another program may have deleted entries.
    pub(super) fn switch_was_read(&mut self) {
        self.read_at = None;
    }

    /// Counts a report. `host` is the port of the node's host.
    pub(super) fn report(&mut self, packet: &PacketIn2, host: Option<Ofport>, now: Instant) {
        let Some(exact) = Pattern::of_report(packet).filter(|_| self.is_on()) else {
            return;
        };
        let is_first = exact.point != Point::Ongoing;
        let [of_first, of_later] = &mut self.allowances;
        let allowance = if is_first { of_first } else { of_later };
        if allowance.take(1, now) && self.entries.count(exact, host, now) {
            self.misses.reported += u64::from(is_first);
            self.recent = self.recent.saturating_add(is_first.into());
            self.send_at.get_or_insert(now + SECOND);
            let pending = self.entries.pending_for(exact);
            if pending.is_some_and(|it| it.is_folded()) && self.early.take(1, now) {
                self.send_at = Some(now);
            }
        }
    }

    /// Reads and deletes the entries of ports that have left, or that another pod now has.
    pub(super) fn ports_left(&mut self, ports: &BTreeSet<Ofport>) {
        if ports.is_empty() || !self.is_on() {
            return;
        }
        if self.last_read.is_none() {
            self.left.extend(ports);
        }
        if self.entries.leave(|it| ports.contains(&it.ofport)) {
            self.read_at = None;
        }
    }

    /// Takes the ports that wait for their first flows. After the record's first minute, the time
    /// of their binding shows that they are new.
    pub(super) fn ports_start(&mut self, ports: &BTreeSet<Ofport>, now: Instant) {
        if self.began.is_some_and(|at| now < at + READ_INTERVAL) {
            self.started.extend(ports);
        }
    }

    /// Reads and deletes the entries with addresses that another pod now has, or whose pod has left
    /// this node.
    pub(super) fn addresses_reused(&mut self, addresses: &BTreeSet<IpAddr>) {
        let has_one = |it: &Pattern| {
            let mut ends = [it.source, it.destination].into_iter().flatten();
            ends.any(|end| addresses.contains(&end))
        };
        if !addresses.is_empty() && self.entries.leave(has_one) {
            self.read_at = None;
        }
    }

    /// Requests a tally with the current counters of the switch.
    pub(super) fn request(&mut self, now: Instant) {
        if !self.is_on() || self.last_read.is_some_and(|at| now < at + FRESH) {
            return self.add_tally(now);
        }
        self.is_requested = true;
        if self.exchange != Some(Exchange::Reading) {
            self.read_at = None;
        }
    }

    /// Returns whether a requested tally is still to come.
    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Returns whether a message with this transaction ID is for [`Record::receive`].
    pub(super) fn awaits(&self, xid: u32) -> bool {
        xid == XID && self.exchange.is_some()
    }

    /// Handles a reply. `host` is the port of the node's host. Returns the messages to send.
    pub(super) fn receive(
        &mut self,
        message: &Message,
        host: Option<Ofport>,
        now: Instant,
    ) -> Option<Bytes> {
        match (self.exchange.as_mut()?, message) {
            (Exchange::Bundle { is_committed }, Message::BundleControl(control)) => {
                *is_committed |= control.step == BundleStep::CommitReply;
            }
            (Exchange::Bundle { is_committed }, Message::BarrierReply) => {
                self.entries.end_bundle(*is_committed, now);
                self.exchange = None;
            }
            (Exchange::Reading, Message::MultipartReply(part)) => self.read(part, now),
            (Exchange::Reading, Message::BarrierReply) => return self.end_reading(host, now),
            _ => {}
        }
        None
    }

    fn read(&mut self, part: &Part<MultipartReply>, now: Instant) {
        if let MultipartReply::Ports(ports) = &part.body {
            (self.ports).extend(ports.iter().filter_map(|it| it.port.to_u16()));
            if !part.more {
                let ports = std::mem::take(&mut self.ports);
                self.entries.leave(|it| !ports.contains(&it.ofport.get()));
            }
        } else if let MultipartReply::Flows(flows) = &part.body {
            for listed in flows {
                if let Some((pattern, reports)) = Pattern::of_entry(&listed.flow) {
                    self.entries.read(pattern, reports, &listed.stats, now);
                } else if listed.flow.table == Note::TABLE && self.notes.len() < NOTES_MAX {
                    self.notes.push(listed.clone());
                }
            }
        } else if let Some(Statistics::Meters(meters)) = Statistics::of(&part.body)
            && let Some((_, metered, dropped)) = meters.first()
        {
            self.misses.read(*metered, *dropped);
        }
    }

    fn end_reading(&mut self, host: Option<Ofport>, now: Instant) -> Option<Bytes> {
        let (left, notes) = (
            std::mem::take(&mut self.left),
            std::mem::take(&mut self.notes),
        );
        for listed in &notes {
            self.take_note(listed, (host, &left), now);
        }
        let mut expired = self.entries.end_reading(&left, now);
        // Until its entry is installed, a note is all that the next controller would find.
        let is_needed = |note: &Flow| match Note::of(note) {
            Some(Note::Pair(pair)) => self.entries.pending_for(pair).is_some(),
            _ => false,
        };
        let (kept, spent): (Vec<_>, Vec<_>) =
            notes.into_iter().map(|it| it.flow).partition(is_needed);
        expired.extend(spent);
        if kept.len() >= NOTES_URGENT {
            (self.recent, self.send_at) = (REPORTS_URGENT, Some(now));
        } else if self.entries.has_pending() {
            self.send_at.get_or_insert(now + SECOND);
        }
        (self.exchange, self.last_read, self.is_requested) = (None, Some(now), false);
        if self.entries.has_leaving() {
            self.read_at = None;
        }
        self.add_tally(now);
        self.bundle(
            expired
                .into_iter()
                .map(|it| (FlowCommand::DeleteStrict, it)),
        )
    }

    /// Gives a noted pair an entry, or adds a gap. Notes of the ports `left` are of unknown pods.
    fn take_note(
        &mut self,
        listed: &FlowDesc,
        (host, left): (Option<Ofport>, &BTreeSet<Ofport>),
        now: Instant,
    ) {
        let idle = entries::duration(listed.stats.idle);
        let (pattern, is_lost) = match Note::of(&listed.flow) {
            Some(Note::Pair(it)) if left.contains(&it.ofport) => return,
            Some(Note::Pair(it)) => {
                let last = now.checked_sub(idle).unwrap_or(now);
                (it, !self.entries.presume(it, host, last))
            }
            Some(Note::Overflow(it)) => (it, true),
            None => return,
        };
        // A connection that is still in use is noted again once there is room.
        if is_lost && pattern.point != Point::Ongoing {
            self.tally.get_or_insert_default().gaps.push(Count {
                pattern,
                rise: listed.stats.packets.unwrap_or(0).saturating_add(1),
                idle,
                is_inherited: false,
            });
        }
    }

    /// Returns the next time at which [`Record::run`] must be called, while the switch is ready.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let times = [self.send_at, self.read_at].into_iter().flatten();
        times.min().filter(|_| self.exchange.is_none())
    }

    /// Returns the messages that are due. Call it after each event while the switch is ready.
    pub(super) fn run(&mut self, now: Instant) -> Option<Bytes> {
        if self.exchange.is_some() {
            return None;
        }
        if std::mem::take(&mut self.must_clear) {
            let all = Pattern::all_entries().into_iter();
            return self.bundle(all.map(|it| (FlowCommand::Delete, it)));
        }
        if self.is_on() && self.read_at.is_none_or(|at| now >= at) {
            self.read_at = Some(now + READ_INTERVAL);
            self.exchange = Some(Exchange::Reading);
            return reading(!self.entries.is_empty());
        }
        self.send_at.take_if(|at| now >= *at)?;
        self.add_tally(now);
        let is_urgent = std::mem::take(&mut self.recent) >= REPORTS_URGENT;
        let due = self.entries.send(is_urgent, now);
        self.send_at = self.entries.has_pending().then(|| now + SECOND);
        self.bundle(due.into_iter().flat_map(|(pattern, reports)| {
            [
                (FlowCommand::Add, pattern.entry(reports)),
                (FlowCommand::Delete, Note::covered_by(&pattern)),
            ]
        }))
    }

    /// Starts a bundle with these changes. `None` without any. Notes are deleted after it, because
    /// a bundle must not delete learned flows (`session/bundle.rs`).
    fn bundle(&mut self, changes: impl Iterator<Item = (FlowCommand, Flow)>) -> Option<Bytes> {
        let mut changes = changes.peekable();
        changes.peek()?;
        self.exchange = Some(Exchange::BUNDLE);
        let encode = |(command, flow)| {
            let change = FlowMod {
                flow,
                ..FlowMod::new(command)
            };
            change.message(XID).ok()
        };
        let (notes, entries): (Vec<_>, Vec<_>) =
            changes.partition(|(_, flow)| table::is_learnt(flow.table));
        let entries = entries.into_iter().filter_map(encode);
        let mut messages = vec![request::bundle(XID, BUNDLE, BundleStep::OpenRequest)];
        messages.extend(entries.filter_map(|it| BundleAdd::wrap(BUNDLE, XID, &it).ok()));
        messages.push(request::bundle(XID, BUNDLE, BundleStep::CommitRequest));
        messages.extend(notes.into_iter().filter_map(encode));
        messages.push(request::barrier(XID));
        Some(messages.concat().into())
    }

    fn add_tally(&mut self, now: Instant) {
        let tally = self.tally.get_or_insert_default();
        tally.recorded_for = self.began.map(|began| now.saturating_duration_since(began));
        tally.started.append(&mut self.started);
        tally.uncounted = self.misses.lost;
        tally.counts.extend(self.entries.take_counts(now));
    }
}

impl Exchange {
    const BUNDLE: Exchange = Exchange::Bundle {
        is_committed: false,
    };
}

impl Misses {
    /// Takes the meter's counters: all of its packets, and those that it has dropped.
    fn read(&mut self, metered: u64, dropped: u64) {
        let known = self.reported.saturating_add(self.lost);
        self.all = match self.metered.replace(metered) {
            // Earlier packets are from before this record began.
            None => known,
            // The switch has restarted.
            Some(before) if metered < before => known.saturating_add(dropped),
            Some(before) => self.all.saturating_add(metered - before),
        };
        self.lost = self.all.saturating_sub(self.reported);
    }
}

/// Returns the requests for the ports, the entries, the notes and the meter.
fn reading(needs_ports: bool) -> Option<Bytes> {
    let ports = needs_ports.then_some(MultipartRequest::Ports(PortNo::ANY));
    let tables = Pattern::TABLES.into_iter().chain([Note::TABLE]);
    let lists = ports.into_iter().chain(tables.map(request::flows_of));
    let requests = lists.chain([Statistics::meter_request(Kind::Connection.meter()?)]);
    let requests = requests.map(|it| request::encode(XID, request::multipart(it)));
    Some(requests.chain([request::barrier(XID)]).flatten().collect())
}

/// Transaction ID of all exchanges, close to `LAYER_XID` in `session/outgoing.rs`.
const XID: u32 = u32::MAX - 2;
/// ID of their bundles. Each is sent in one piece, so it is never open together with another one.
const BUNDLE: u32 = u32::MAX;
/// Most notes that a reading keeps: the limits of all their sorts.
const NOTES_MAX: usize = 4 * Note::LIMIT as usize;
/// Number of notes from which their entries do not wait, so that other pairs find room.
const NOTES_URGENT: usize = Note::LIMIT as usize / 2;
const SECOND: Duration = Duration::from_secs(1);
const READ_INTERVAL: Duration = Duration::from_secs(60);
/// Age of a reading that answers a request. A switch updates its counters at this interval.
const FRESH: Duration = Duration::from_millis(500);
/// Most reports in a second. A meter passes its burst and its rate, and this leaves some room.
const REPORTS_MAX: usize = 300;
/// Reports in a second from which entries wait for no pause: half the rate of the meter.
const REPORTS_URGENT: usize = 50;

#[cfg(test)]
mod tests;
