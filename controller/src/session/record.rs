//! Keeps a node's *record*: the counts of its connections.
//!
//! An *entry* is a flow that counts similar connections. A first packet without an entry comes to
//! the controller as a *report*, and gets one. A *reading* fetches the entries' counters, and a
//! *tally* passes new counts to the main loop. [`entries`] decides which entries there are, and
//! this file when messages are sent.
//!
//! ```text
//!   reports ─▶ each second: a tally, and a bundle with new entries
//!   each minute, on request, after a port has left ─▶ reading ─▶ a tally, and a bundle of deletions
//! ```
//!
//! Each bundle makes the switch revalidate all of its cached flows, so entries are installed
//! together. Bundles and readings are *exchanges*: messages that end with a barrier. One is pending
//! at a time, behind any change of the network.
//!
//! The record is on while the node should have the meter of reports. That meter counts every first
//! packet without an entry, so the packets that were *missed* are those of the meter, less the
//! reports.
//!
//! Must not: end the session, or delay an acknowledgement.

mod entries;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::Statistics;
use openflow_rs::{
    BundleAdd, BundleStep, Flow, FlowCommand, FlowMod, FlowRequest, Message, MultipartReply,
    MultipartRequest, PacketIn2,
};
use weft_compiler::Ofport;
use weft_compiler::internal::Kind;
use weft_untrusted::Allowance;

use super::request;
use crate::record::{Pattern, Tally};
use entries::Entries;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Record {
    /// When the record was switched on. `None` while it is off.
    began: Option<Instant>,
    entries: Entries,
    exchange: Option<Exchange>,
    /// Limits the reports that the session accepts.
    allowance: Allowance,
    misses: Misses,
    /// Time of the next tally and bundle. `None` if there is nothing for them.
    send_at: Option<Instant>,
    /// Number of reports since the last such time.
    recent: usize,
    /// Time of the next reading. `None`: at once, before anything else is sent.
    read_at: Option<Instant>,
    /// End of the last reading on this connection.
    last_read: Option<Instant>,
    /// Ports that have left, or were bound again, before that first reading.
    left: BTreeSet<Ofport>,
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
            allowance: Allowance::new(REPORTS_MAX, SECOND),
            misses: Misses::default(),
            send_at: None,
            recent: 0,
            read_at: None,
            last_read: None,
            left: BTreeSet::new(),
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
        (self.exchange, self.last_read, self.read_at) = (None, None, None);
        self.is_requested = false;
    }

    /// Handles a read of the whole switch. Another program may have deleted entries.
    pub(super) fn switch_was_read(&mut self) {
        self.read_at = None;
    }

    /// Counts a report. `host` is the port of the node's host.
    pub(super) fn report(&mut self, packet: &PacketIn2, host: Option<Ofport>, now: Instant) {
        if self.is_on()
            && self.allowance.take(1, now)
            && let Some(exact) = Pattern::of_report(packet)
            && self.entries.count(exact, host, now)
        {
            self.misses.reported += 1;
            self.recent = self.recent.saturating_add(1);
            self.send_at.get_or_insert(now + SECOND);
        }
    }

    /// Reads and deletes the entries of ports that have left, or that another pod now has.
    pub(super) fn ports_left(&mut self, ports: &BTreeSet<Ofport>, now: Instant) {
        if ports.is_empty() || !self.is_on() {
            return;
        }
        if self.last_read.is_none() {
            self.left.extend(ports);
        }
        if self.entries.leave(|it| ports.contains(&it.ofport), now) {
            self.read_at = None;
        }
    }

    /// Reads and deletes the entries with addresses that another pod now has.
    pub(super) fn addresses_reused(&mut self, addresses: &BTreeSet<IpAddr>, now: Instant) {
        let has_one = |it: &Pattern| {
            let mut ends = [it.source, it.destination].into_iter().flatten();
            ends.any(|end| addresses.contains(&end))
        };
        if !addresses.is_empty() && self.entries.leave(has_one, now) {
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

    /// Handles a reply. Returns the messages to send.
    pub(super) fn receive(&mut self, message: &Message, now: Instant) -> Option<Bytes> {
        match (self.exchange.as_mut()?, message) {
            (Exchange::Bundle { is_committed }, Message::BundleControl(control)) => {
                *is_committed |= control.step == BundleStep::CommitReply;
            }
            (Exchange::Bundle { is_committed }, Message::BarrierReply) => {
                self.entries.end_bundle(*is_committed, now);
                self.exchange = None;
            }
            (Exchange::Reading, Message::MultipartReply(part)) => self.read(&part.body, now),
            (Exchange::Reading, Message::BarrierReply) => return self.end_reading(now),
            _ => {}
        }
        None
    }

    fn read(&mut self, reply: &MultipartReply, now: Instant) {
        if let MultipartReply::Flows(flows) = reply {
            for listed in flows {
                if let Some((pattern, reports)) = Pattern::of_entry(&listed.flow) {
                    self.entries.read(pattern, reports, &listed.stats, now);
                }
            }
        } else if let Some(Statistics::Meters(meters)) = Statistics::of(reply)
            && let Some((_, metered, dropped)) = meters.first()
        {
            self.misses.read(*metered, *dropped);
        }
    }

    fn end_reading(&mut self, now: Instant) -> Option<Bytes> {
        let left = std::mem::take(&mut self.left);
        let expired = self.entries.end_reading(&left, now);
        (self.exchange, self.last_read, self.is_requested) = (None, Some(now), false);
        if self.entries.has_leaving() {
            self.read_at = None;
        }
        self.add_tally(now);
        self.bundle(FlowCommand::DeleteStrict, expired)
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
            return self.bundle(FlowCommand::Delete, Pattern::all_entries().into());
        }
        if self.is_on() && self.read_at.is_none_or(|at| now >= at) {
            self.read_at = Some(now + READ_INTERVAL);
            self.exchange = Some(Exchange::Reading);
            return reading();
        }
        self.send_at.take_if(|at| now >= *at)?;
        self.add_tally(now);
        let is_urgent = std::mem::take(&mut self.recent) >= REPORTS_URGENT;
        let flows = self.entries.send(is_urgent, now);
        self.send_at = self.entries.has_pending().then(|| now + SECOND);
        self.bundle(FlowCommand::Add, flows)
    }

    /// Starts a bundle with this command for each flow. `None` without flows.
    fn bundle(&mut self, command: FlowCommand, flows: Vec<Flow>) -> Option<Bytes> {
        if flows.is_empty() {
            return None;
        }
        self.exchange = Some(Exchange::BUNDLE);
        let changes = flows.into_iter().filter_map(|flow| {
            let change = FlowMod {
                flow,
                ..FlowMod::new(command)
            };
            BundleAdd::wrap(BUNDLE, XID, &change.message(XID).ok()?).ok()
        });
        let mut messages = vec![request::bundle(XID, BUNDLE, BundleStep::OpenRequest)];
        messages.extend(changes);
        messages.push(request::bundle(XID, BUNDLE, BundleStep::CommitRequest));
        messages.push(request::barrier(XID));
        Some(messages.concat().into())
    }

    fn add_tally(&mut self, now: Instant) {
        let tally = self.tally.get_or_insert_default();
        tally.recorded_for = self.began.map(|began| now.saturating_duration_since(began));
        tally.missed = self.misses.lost;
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

/// Returns the requests for the entries and for the meter.
fn reading() -> Option<Bytes> {
    let entries = MultipartRequest::Flows(FlowRequest {
        table: Pattern::TABLE,
        ..FlowRequest::all()
    });
    let requests = [
        entries,
        Statistics::meter_request(Kind::Connection.meter()?),
    ];
    let encode = |it| request::encode(XID, request::multipart(it));
    let [entries, meter] = requests.map(encode);
    Some([entries, meter, request::barrier(XID)].concat().into())
}

/// Transaction ID of all exchanges, close to `LAYER_XID` in `session/outgoing.rs`.
const XID: u32 = u32::MAX - 2;
/// ID of their bundles. Each is sent in one piece, so it is never open together with another one.
const BUNDLE: u32 = u32::MAX;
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
