//! The OpenFlow side of one node: installs the desired flows on its switch, and keeps them in
//! place.
//!
//! ```text
//! Connected ─▶ features ─▶ option map ─▶ read flows, groups, meters ─▶ Ready ◀─────────────┐
//!                                               ▲                          │ changes           │ barrier reply:
//!                                               └────── time to check ─────┤                   │ acknowledged
//!                                                                          ▼                   │
//!              (zones flushed) meters │ bundle: open, groups, flows, group deletions, commit │ meter deletions, barrier
//! ```
//!
//! A pure state machine: [`Session::handle`] takes an event and the time, and returns effects. Its
//! events are decoded messages, timers and changes of the desired flows, so a session can be
//! recorded and replayed.
//!
//! A *generation* is the number of the compilation that the desired flows come from. A *ledger*
//! compares desired and installed entries, and a *layer* is a set of entries that nodes share.
//!
//! Invariants:
//! - At most one bundle is in flight. Later changes are merged by key and sent with the next one.
//!   The [`record`] of connections has bundles of its own, which follow those of the network.
//! - A bundle is applied atomically. It adds groups before the flows that use them, and removes
//!   them after these flows, because deleting a group deletes its flows too. Meters cannot be in a
//!   bundle: they are added before it, and deleted once no flow uses them.
//! - A port's conntrack zone is flushed before its first flows are sent, and connections end with
//!   the flow or group that translates them.
//! - A packet-in is answered at once or not at all, unless it waits for a DNS answer. Scheduled
//!   packets wait until the switch has all flows ([`packets`]).
//! - A switch that asks for too many echoes, or does not finish its lists of flows, groups and
//!   meters, is disconnected.
//! - Flows are sent only when the desired flows are known, and the switch was read since it
//!   connected.
//! - If several controllers share the nodes, the previous controller of this node can no longer
//!   write to it.
//! - Flows and groups that the switch refuses are reported and skipped. All others are applied.
//!   Refused ones are retried with increasing delays.
//!
//! Must not: do IO, read the clock, or depend on other nodes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::Listing;
use openflow_rs::{ErrorMessage, Message, MultipartReply, PortReason};
use weft_compiler::internal::Kind;
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter, Ofport};
use weft_expr::Severity;
use weft_schema::health_check::Endpoint;
use weft_untrusted::Allowance;

use crate::mailbox::Delivery;
use crate::record::{ProxyReports, Resolved, Tally};
use crate::status::HostStatus;

use bundle::{Bundle, Start};
use connections::Connections;
use ledger::{Counts, Ledger};
use markers::Markers;
use packets::Packets;
use reading::Reading;
use record::Record;
use refusals::Refusals;
use turn::Turn;

pub(crate) use known::KnownEntries;
pub(crate) use markers::is_marker;
pub use outgoing::Outgoing;
pub use refusals::{Refusal, RefusedKey};
pub(crate) use request::flows_of;
pub(crate) use turn::Need;

mod bits;
mod bundle;
mod connections;
mod disturbance;
mod fence;
mod group;
mod known;
pub mod ledger;
mod markers;
mod options;
mod outgoing;
mod packets;
mod reading;
mod record;
mod refusals;
mod request;
mod sending;
mod short_read;
mod survey;
mod timeouts;
mod turn;

/// An event that changes a session.
#[derive(Debug)]
pub enum Event {
    /// The switch is connected and supports OpenFlow 1.5.
    Connected,
    /// A message has arrived.
    Received {
        /// Transaction ID, which is that of the request in an answer.
        xid: u32,
        /// The message.
        message: Message,
    },
    /// A message has arrived that cannot be decoded.
    Garbled {
        /// Transaction ID, which is that of the request in an answer.
        xid: u32,
        /// Why it cannot be decoded.
        error: String,
    },
    /// The connection was closed.
    Disconnected,
    /// The desired flows, groups or meters have changed.
    Delivered(Delivery),
    /// The time of [`Session::deadline`] was reached.
    Tick,
}

/// An action that the caller must execute.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send these messages.
    Send(Bytes),
    /// Send these messages in order, each encoded when it is written.
    SendAll(Outgoing),
    /// Send this packet-out, or drop it if the switch reads too slowly.
    Answer(Bytes),
    /// Close the connection for this reason, and reconnect later.
    Close(String),
    /// Report that the switch has everything up to this generation.
    Acknowledged(u64),
    /// Report the complete list of refused flows and groups, because it has changed.
    Refused(Vec<Refusal>),
    /// Report that an endpoint is now online (`true`) or offline.
    Judged(Endpoint, bool),
    /// Report what a probe of the node's host has shown. Repeated with each probe.
    Host(HostStatus),
    /// Write this to the log.
    Note(Note),
}

/// An entry for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The switch was read.
    Read {
        /// Number of flows, groups and meters on the switch.
        found: usize,
        /// Number of these that are wrong or not needed.
        stale: usize,
    },
    /// The switch has an entry that cannot be decoded, or too many that are not weft's. One bundle
    /// deletes everything and sends it again.
    Unreadable,
    /// A bundle was acknowledged.
    Applied {
        /// Numbers of flows that were added or replaced, and removed.
        flows: (usize, usize),
        /// Numbers of groups that were added or replaced, and removed.
        groups: (usize, usize),
    },
    /// The switch had another map of tunnel options. It was cleared, together with all flows.
    OptionsReplaced,
    /// An error that belongs to no pending request.
    StrayError(String),
    /// A message that cannot be decoded, and is not needed.
    Garbled(String),
    /// An ACL reports a packet.
    Acl(Severity, String),
}

/// See the [module](self).
#[derive(Debug)]
pub struct Session {
    flows: Ledger<CompiledFlow>,
    groups: Ledger<CompiledGroup>,
    meters: Ledger<CompiledMeter>,
    markers: Markers,
    packets: Packets,
    connections: Connections,
    record: Record,
    /// Generation of the desired flows.
    wanted: Option<u64>,
    acknowledged: u64,
    phase: Phase,
    /// Number that grows with each takeover of the node, if several controllers share the nodes.
    term: Option<u64>,
    /// Idle time after which an echo request is sent.
    probe: Duration,
    next_xid: u32,
    next_bundle: u32,
    /// Time of the switch's last message.
    heard: Instant,
    echo_asked: bool,
    /// Bytes of answers to the switch's echo requests.
    echoes: Allowance,
    read_at: Instant,
    /// True if the switch was read since it connected.
    has_been_read: bool,
    /// True during a full read, and after one that has left entries out (`session/short_read.rs`).
    owes_audit: bool,
    /// True from a bundle until one has ended without a refusal. Markers may be false meanwhile.
    is_unconfirmed: bool,
    /// Time of the last answer to a request.
    answered: Instant,
    /// True if another program has changed flows since they were read.
    disturbed: bool,
    /// True if this connection has had a *tap*, a temporary flow that copies packets (`taps.rs`).
    /// Before that, entries of taps are leftovers.
    has_taps: bool,
    turn: Turn,
    start: Start,
    /// False if the switch has refused a part of a bundle with whole layers since it connected.
    sends_whole_layers: bool,
    refusals: Refusals,
    totals: Totals,
}

/// Totals of a session since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Number of acknowledged bundles.
    pub bundles: u64,
    /// Number of flows and groups in these bundles.
    pub changes: u64,
    /// Number of times that the switch was read.
    pub reads: u64,
}

#[derive(Debug)]
enum Phase {
    Disconnected,
    Features {
        xid: u32,
    },
    /// Waits for the switch's map of Geneve options (`session/options.rs`).
    Options {
        xid: u32,
    },
    OptionsChanged {
        barrier: u32,
    },
    /// The switch has to be read before anything is sent.
    Unread,
    Reading(Reading),
    Ready,
    InFlight(Bundle),
    /// The caller is closing the connection.
    Closed,
}

/// All results of one event.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The actions to execute.
    pub(crate) effects: Vec<Effect>,
    /// New counts of connections. The flag is false while a requested reading is still to come.
    pub(crate) tally: Option<(Tally, bool)>,
    /// The DNS answers that pods with domain names have received since the previous tally.
    pub(crate) resolved: Vec<Resolved>,
    /// The virtual ports that were announced, each with its parent.
    pub(crate) virtual_parents: Vec<(uuid::Uuid, uuid::Uuid)>,
    /// New counts of requests.
    pub(crate) requests: ProxyReports,
}

impl Session {
    /// Creates a session that is not connected. Only the controller with the latest `term` can
    /// write to the switch. `None`: any controller can.
    #[must_use]
    pub fn new(probe: Duration, term: Option<u64>, now: Instant) -> Session {
        Session {
            probe,
            term,
            flows: Ledger::default(),
            groups: Ledger::default(),
            meters: Ledger::default(),
            markers: Markers::new(),
            packets: Packets::new(probe),
            connections: Connections::default(),
            record: Record::new(),
            wanted: None,
            acknowledged: 0,
            phase: Phase::Disconnected,
            next_xid: 1,
            next_bundle: 1,
            heard: now,
            echo_asked: false,
            echoes: Allowance::new(ECHOES_MAX, ECHOES_PERIOD),
            read_at: now,
            has_been_read: false,
            owes_audit: false,
            is_unconfirmed: false,
            answered: now,
            disturbed: false,
            has_taps: false,
            turn: Turn::Always,
            start: Start::Known,
            sends_whole_layers: true,
            refusals: Refusals::default(),
            totals: Totals::default(),
        }
    }

    /// Handles an event.
    pub(crate) fn step(&mut self, event: Event, now: Instant) -> Outcome {
        let mut effects = Vec::new();
        match event {
            Event::Connected => self.connected(now, &mut effects),
            Event::Disconnected => {
                self.phase = Phase::Disconnected;
                self.end_turn();
                self.packets.senders().for_each(|it| it.stop());
                self.record.disconnected();
                self.connections.disconnected(now);
            }
            Event::Delivered(delivery) => self.delivered(delivery, now),
            Event::Received { xid, message } => {
                self.heard = now;
                self.echo_asked = false;
                self.received(xid, message, now, &mut effects);
            }
            Event::Garbled { xid, error } => {
                self.heard = now;
                self.echo_asked = false;
                self.garbled(xid, error, &mut effects);
            }
            Event::Tick => {}
        }
        self.proceed(now, effects)
    }

    /// Like [`Session::step`] with a received message, if it lists flows or groups for a read.
    /// Decodes only the entries that are not `known`. `None` if it is another message.
    pub(crate) fn handle_listing(
        &mut self,
        (xid, message): (u32, &[u8]),
        known: &KnownEntries,
        now: Instant,
    ) -> Option<Outcome> {
        let Phase::Reading(reading) = &mut self.phase else {
            return None;
        };
        let listing = reading.awaits(xid).then(|| Listing::of(message))??;
        (self.heard, self.answered, self.echo_asked) = (now, now, false);
        let ledgers = (&mut self.flows, &mut self.groups, &mut self.meters);
        reading.take_listing(
            (xid, &listing),
            ledgers,
            &mut self.connections,
            (known, now),
        );
        let mut effects = Vec::new();
        self.end_reading(&mut effects);
        Some(self.proceed(now, effects))
    }

    /// Adds the actions that are due after any event.
    fn proceed(&mut self, now: Instant, mut effects: Vec<Effect>) -> Outcome {
        self.keep_alive(now, &mut effects);
        self.advance(now, &mut effects);
        if self.is_up() {
            let next_xid = &mut self.next_xid;
            let flushes = self.connections.flush(now, || take(next_xid));
            effects.extend(flushes.map(Effect::Send));
        }
        if matches!(self.phase, Phase::Ready | Phase::InFlight(_)) {
            effects.extend(self.record.run(now).map(Effect::Send));
        }
        self.packets.run(now, &mut effects);
        let stale = self.packets.standby.flushes.drain(..);
        self.connections.disinherit(stale, now);
        let tally = self.record.tally.take();
        Outcome {
            effects,
            // Only counts use the names, so a flood of answers causes no reports of its own.
            resolved: match tally {
                Some(_) => self.packets.domain_names.take_resolved(),
                None => Vec::new(),
            },
            tally: tally.map(|it| (it, !self.record.is_requested())),
            virtual_parents: std::mem::take(&mut self.packets.virtual_parents.heard),
            requests: std::mem::take(&mut self.packets.proxy_reports.received),
        }
    }

    /// Returns the time for the next [`Event::Tick`], if one is needed.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        if matches!(self.phase, Phase::Disconnected | Phase::Closed) {
            return None;
        }
        let silence = match self.echo_asked {
            true => self.timeout(),
            false => self.probe,
        };
        let is_idle = matches!(self.phase, Phase::Ready);
        let is_ready = matches!(self.phase, Phase::Ready | Phase::InFlight(_));
        let deadlines = [
            Some(self.heard + silence),
            // Pending requests have a deadline of their own, because a switch may send other
            // messages and never answer.
            self.is_waiting().then(|| self.answered + self.timeout()),
            matches!(self.phase, Phase::Reading(_)).then(|| self.read_until()),
            self.connections.flush_at().filter(|_| self.is_up()),
            (is_idle && self.turn != Turn::Awaited).then(|| self.read_again_at()),
            self.refusals.retry_at().filter(|_| is_idle),
            self.record.deadline().filter(|_| is_ready),
            self.packets.deadline,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns whether the desired flows are known, so that a connection is useful.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// Returns whether the switch is ready. A switch that is connected but does not answer is not.
    #[must_use]
    pub fn is_up(&self) -> bool {
        matches!(self.phase, Phase::Ready | Phase::InFlight(_))
            || matches!(self.phase, Phase::Unread | Phase::Reading(_)) && self.has_been_read
    }

    /// Returns the numbers of flows and of groups.
    #[must_use]
    pub fn counts(&self) -> (Counts, Counts) {
        (self.flows.counts(), self.groups.counts())
    }

    /// Returns the totals so far.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Returns the last generation that was acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns whether the switch pauses DNS queries for this session.
    pub(crate) fn attends(&self) -> bool {
        packets::Sender::deadline(&self.packets.dns).is_some()
    }

    /// Returns the message after which the switch pauses no more DNS queries, if it does so now.
    pub(crate) fn leave(&mut self) -> Option<bytes::Bytes> {
        self.packets.dns.leave()
    }

    fn connected(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        self.heard = now;
        self.echo_asked = false;
        self.has_been_read = false;
        self.has_taps = false;
        self.sends_whole_layers = true;
        self.answered = now;
        self.flows.discard_refusals();
        self.groups.discard_refusals();
        self.meters.discard_refusals();
        self.refusals.reset_delay();
        self.markers.set_refused(false);
        self.owes_audit |= std::mem::take(&mut self.is_unconfirmed);
        if let Some(term) = self.term {
            self.send(fence::claim(term), effects);
        }
        let xid = self.send(Message::FeaturesRequest, effects);
        // Needed for asynchronous messages, which Open vSwitch disables by default if it has
        // accepted the connection.
        self.send(request::set_config(), effects);
        self.send(disturbance::watch_groups(), effects);
        self.send(request::packet_in_format(), effects);
        self.phase = Phase::Features { xid };
    }

    fn delivered(&mut self, mut delivery: Delivery, now: Instant) {
        for (key, directive) in delivery.take_directives() {
            for sender in self.packets.senders() {
                sender.directive_changed(&key, directive.as_deref());
            }
        }
        self.markers.have_groups_changed |= !delivery.groups.is_empty();
        self.flows.expect(delivery.first_flows.len());
        for (key, flow) in delivery.own_flows() {
            self.markers.have_flows_changed = true;
            let old = self.flows.own(key).map(|it| &**it);
            self.markers.own_flows.replace(old, flow.map(|it| &**it));
            self.flows.want(key, flow.cloned());
        }
        for (id, group) in delivery.groups {
            let old = self.groups.own(&id).map(|it| &**it);
            self.markers.own_groups.replace(old, group.as_deref());
            self.groups.want(&id, group);
        }
        if let Some(layers) = delivery.layers {
            (self.markers).want_layers(&layers, &mut self.flows, &mut self.groups);
        }
        if delivery.has_turn {
            self.grant_turn();
        }
        self.has_taps |= delivery.has_taps;
        if delivery.is_taking {
            // An echo request would wait behind the bundle.
            (self.heard, self.answered, self.echo_asked) = (now, now, false);
        }
        for (id, meter) in delivery.meters {
            self.packets.meter_changed(id, meter.is_some());
            self.record.meter_changed(id, meter.is_some(), now);
            self.meters.want(&id, meter);
        }
        if let Phase::Reading(reading) = &mut self.phase {
            reading.ignores_taps = self.has_taps;
            reading.ignores_entries = self.record.is_on();
        }
        self.packets.reclaim(&delivery.recovered, now);
        if delivery.was_absent {
            self.packets.standby.note_absence();
        }
        self.record.ports_left(&delivery.stale_zones);
        self.record.addresses_reused(&delivery.reused);
        if delivery.reads_record {
            self.record.request(now);
        }
        self.connections.begin_zones(delivery.stale_zones);
        self.record.ports_start(self.connections.stale_zones(), now);
        self.connections.disinherit(delivery.inherited, now);
        self.wanted = delivery.generation.or(self.wanted);
    }

    fn received(&mut self, xid: u32, message: Message, now: Instant, effects: &mut Vec<Effect>) {
        match message {
            message if self.record.awaits(xid) && !fence::is_over(&message) => {
                let sent = self.record.receive(&message, self.packets.host(), now);
                effects.extend(sent.map(Effect::Send));
            }
            Message::EchoRequest(data) => {
                let reply = request::encode(xid, Message::EchoReply(data));
                if self.echoes.take(reply.len(), now) {
                    effects.push(Effect::Send(reply));
                } else {
                    let reason = format!(
                        "the switch asked for more than {ECHOES_MAX} bytes of echoes in {ECHOES_PERIOD:?}"
                    );
                    self.close(reason, effects);
                }
            }
            Message::Error(error) => self.failed(xid, &error, effects),
            Message::FeaturesReply(_) => {
                if matches!(self.phase, Phase::Features { xid: asked } if asked == xid) {
                    self.answered = now;
                    let xid = self.send(Message::TlvTableRequest, effects);
                    self.phase = Phase::Options { xid };
                }
            }
            Message::TlvTableReply(reply) => {
                if matches!(self.phase, Phase::Options { xid: asked } if asked == xid) {
                    self.answered = now;
                    self.map_options(&reply, effects);
                }
            }
            Message::MultipartReply(reply) => {
                if let Some(disturbed) = disturbance::reports_change(&reply.body) {
                    self.disturbed |= disturbed;
                } else if let MultipartReply::Ports(ports) = &reply.body {
                    self.packets.standby.listed(ports, now);
                } else if let Phase::Reading(reading) = &mut self.phase {
                    self.answered = now;
                    let ledgers = (&mut self.flows, &mut self.groups, &mut self.meters);
                    reading.take_in(xid, reply, ledgers, &mut self.connections);
                    self.end_reading(effects);
                } else if now >= self.read_until() {
                    // After an entry that cannot be decoded, the rest of the list is not needed. It
                    // must end all the same.
                    self.close_unread(effects);
                }
            }
            Message::BundleControl(control) => {
                if let Phase::InFlight(bundle) = &mut self.phase {
                    bundle.control(xid, control);
                }
            }
            Message::BarrierReply if xid == packets::BARRIER_XID => {
                self.packets.domain_names.written()
            }
            Message::BarrierReply => self.barrier(xid, effects),
            message if fence::is_over(&message) => self.close(fence::LOST.to_owned(), effects),
            Message::PacketIn2(packet)
                if matches!(
                    Kind::of(&packet.userdata),
                    Some(Kind::Connection | Kind::Ongoing)
                ) =>
            {
                self.record.report(&packet, self.packets.host(), now);
            }
            Message::PacketIn2(packet) => self.packets.receive(&packet, now, effects),
            Message::PortStatus(status) => {
                self.packets.port_changed(&status, now);
                let port = status.port.port.to_u16().and_then(Ofport::new);
                let left = port.filter(|_| status.reason == PortReason::Delete);
                self.record.ports_left(&BTreeSet::from_iter(left));
            }
            other => self.disturbed |= disturbance::is_forwarded_request(&other),
        }
    }

    fn garbled(&mut self, xid: u32, error: String, effects: &mut Vec<Effect>) {
        if let Phase::Reading(reading) = &mut self.phase {
            reading.note_undecodable(xid);
            if reading.is_broken {
                return self.end_reading(effects);
            }
        }
        effects.push(Effect::Note(Note::Garbled(error)));
    }

    /// Uses what was read, once nothing more is needed.
    fn end_reading(&mut self, effects: &mut Vec<Effect>) {
        let Phase::Reading(reading) = &mut self.phase else {
            return;
        };
        if !reading.is_done() {
            return;
        }
        let mut reading = std::mem::take(reading);
        if !reading.is_broken {
            self.read_on(&mut reading, effects);
        }
        if !reading.is_done() {
            self.phase = Phase::Reading(reading);
            return;
        }
        self.owes_audit = reading.flows.is_partial || reading.groups.is_partial;
        let ledgers = (&mut self.flows, &mut self.groups, &mut self.meters);
        reading.finish(ledgers, &mut self.connections);
        let addresses = std::mem::take(&mut reading.addresses);
        for stale in self.packets.domain_names.listed(addresses, self.heard) {
            reading.found_stale(stale.flow(), &mut self.flows, &mut self.connections);
        }
        effects.push(Effect::Note(reading.note()));
        if reading.is_broken {
            // The next bundle deletes everything first, and sends all flows again.
            self.forget_switch(Start::Blank);
        }
        self.record.switch_was_read();
        self.totals.reads += 1;
        self.has_been_read = true;
        self.phase = Phase::Ready;
    }

    /// Discards what the switch is known to have, and sets what the next bundle starts from.
    fn forget_switch(&mut self, start: Start) {
        self.flows.begin_reading();
        self.groups.begin_reading();
        self.meters.begin_reading();
        self.start = start;
    }

    fn map_options(&mut self, reply: &openflow_rs::TlvTableReply, effects: &mut Vec<Effect>) {
        match options::compare(&reply.mappings) {
            options::Verdict::Good => return self.watch_and_read(effects),
            options::Verdict::Missing => {}
            options::Verdict::Conflict => {
                effects.push(Effect::Note(Note::OptionsReplaced));
                self.send(request::delete_all_flows(), effects);
                self.send(options::clear(), effects);
            }
        }
        self.send(options::add(), effects);
        let barrier = self.send(Message::BarrierRequest, effects);
        self.phase = Phase::OptionsChanged { barrier };
    }

    /// Starts the flow monitor, and then reads the switch, so that no change in between is missed.
    fn watch_and_read(&mut self, effects: &mut Vec<Effect>) {
        self.send(disturbance::watch(), effects);
        self.phase = Phase::Unread;
    }

    fn barrier(&mut self, xid: u32, effects: &mut Vec<Effect>) {
        self.answered = self.heard;
        self.connections.confirm(xid);
        match std::mem::replace(&mut self.phase, Phase::Ready) {
            Phase::OptionsChanged { barrier } if barrier == xid => self.watch_and_read(effects),
            Phase::InFlight(bundle) if bundle.barrier == xid => {
                let is_committed = bundle.outcome() == bundle::Outcome::Committed;
                self.connections.bundle_ended(is_committed, self.heard);
                self.landed(bundle, effects);
            }
            other => self.phase = other,
        }
    }

    fn failed(&mut self, xid: u32, error: &ErrorMessage, effects: &mut Vec<Effect>) {
        let stray = |what: String| Effect::Note(Note::StrayError(what));
        if self.connections.has_sent(xid) {
            return effects.push(stray(format!("flushing connections failed: {error}")));
        }
        if fence::is_refusal(error) {
            return self.close(fence::LOST.to_owned(), effects);
        }
        match &mut self.phase {
            Phase::InFlight(bundle) => match bundle.fail(xid, error) {
                bundle::Fault::Flows(flows) => {
                    for flow in flows {
                        self.flows.refuse(&flow, error.to_string());
                    }
                }
                bundle::Fault::Group(group) => self.groups.refuse(&group, error.to_string()),
                bundle::Fault::Meter(meter) => {
                    // The flows that use the meter will be refused and reported.
                    let what = format!("meter {} is refused: {error}", meter.meter.id);
                    effects.push(stray(what));
                    self.meters.refuse(&meter, error.to_string());
                }
                // The group itself may be valid, but the switch has other buckets than expected.
                // The whole group is sent next.
                bundle::Fault::Buckets(group) => self.groups.distrust(&group.id),
                bundle::Fault::Bundle => {}
                bundle::Fault::Stray => effects.push(stray(error.to_string())),
            },
            Phase::Unread | Phase::Ready | Phase::Disconnected | Phase::Closed => {
                effects.push(stray(error.to_string()));
            }
            Phase::Features { .. } => self.close(
                format!("the switch answered the request for its features with {error}"),
                effects,
            ),
            Phase::Options { .. } | Phase::OptionsChanged { .. } => {
                self.close(
                    format!("the switch answered the map of tunnel options with {error}"),
                    effects,
                );
            }
            // Packets and the flows of domain names are sent during a read too.
            Phase::Reading(_) if xid == 0 => effects.push(stray(error.to_string())),
            Phase::Reading(_) => self.close(format!("the switch cannot be read: {error}"), effects),
        }
    }

    fn close(&mut self, reason: String, effects: &mut Vec<Effect>) {
        self.phase = Phase::Closed;
        effects.push(Effect::Close(reason));
    }

    /// Sends a message with the next transaction ID, and returns that ID.
    fn send(&mut self, message: Message, effects: &mut Vec<Effect>) -> u32 {
        let xid = take(&mut self.next_xid);
        effects.push(Effect::Send(request::encode(xid, message)));
        xid
    }
}

fn take(next_xid: &mut u32) -> u32 {
    let xid = *next_xid;
    *next_xid = after(xid);
    xid
}

/// Returns the transaction ID after `xid`. Skips 0, which switches use for their own messages.
fn after(xid: u32) -> u32 {
    xid.wrapping_add(1).max(1)
}

/// Most bytes of echo replies in each [`ECHOES_PERIOD`]. Enough for one of any length. A switch
/// sends an empty one every few seconds.
const ECHOES_MAX: usize = 64 << 10;
const ECHOES_PERIOD: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
