//! Replies to the DNS queries that the switch has paused, or resumes them. The node's flows list
//! the records.
//!
//! The switch pauses queries only while it has the [`Attendance`] flow, which expires unless the
//! session renews it. So without a controller, queries go straight to their server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use bytes::Bytes;
use openflow_rs::{EncodedKey, Field, Message, PacketIn2};
use weft_compiler::CompiledFlow;
use weft_compiler::internal::{Attendance, DnsRecord, dns_reply, to_dns_client};
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, Sender, packet_out};

#[derive(Debug)]
pub(in crate::session) struct Dns {
    records: BTreeMap<Name, DnsRecord>,
    /// The names of the flows with a record.
    names: BTreeMap<EncodedKey, Name>,
    /// The flows that need the attendance. It is renewed only while there is one.
    deciding: BTreeSet<EncodedKey>,
    /// Time of the next renewal. `None` while there are none.
    due: Option<Instant>,
    /// True once the session is about to end.
    has_left: bool,
    queries: Allowance,
}

/// The number of a logical switch in flows, and a name on it.
type Name = (u128, String);

impl Dns {
    pub(super) fn new() -> Dns {
        Dns {
            records: BTreeMap::new(),
            names: BTreeMap::new(),
            deciding: BTreeSet::new(),
            due: None,
            has_left: false,
            queries: Allowance::new(QUERIES_MAX, SECOND),
        }
    }

    /// Ends the renewals for good. Returns the message that ends the attendance, if there is one.
    pub(in crate::session) fn leave(&mut self) -> Option<Bytes> {
        self.has_left = true;
        self.due.take()?;
        Message::FlowMod(Box::new(Attendance::withdrawal()))
            .encode(0)
            .ok()
    }

    fn reply(&self, query: &PacketIn2) -> Option<Bytes> {
        let switch = query.metadata.exact_value(Field::Metadata)?;
        let reply = dns_reply(&query.packet, |name| self.records.get(&(switch, name)))?;
        packet_out(to_dns_client(&query.metadata)?, reply)
    }
}

impl Responder for Dns {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        if packet.continuation.is_some() && self.queries.take(1, now) {
            let resume = || Message::Resume(Box::new(packet.clone())).encode(0).ok();
            effects.extend(self.reply(packet).or_else(resume).map(Effect::Answer));
        }
    }
}

impl Sender for Dns {
    fn flow_changed(&mut self, key: &EncodedKey, flow: Option<&CompiledFlow>) {
        if Attendance::is_needed_by(key) {
            match flow {
                Some(_) => self.deciding.insert(key.clone()),
                None => self.deciding.remove(key),
            };
            self.due = self.due.filter(|_| !self.deciding.is_empty());
        } else if DnsRecord::is_in(key) {
            if let Some(name) = self.names.remove(key) {
                self.records.remove(&name);
            }
            if let Some((switch, record)) = flow.and_then(DnsRecord::of) {
                let name = (switch, record.name.clone());
                self.names.insert(key.clone(), name.clone());
                self.records.insert(name, record);
            }
        }
    }

    fn start(&mut self, now: Instant) {
        let attends = !self.deciding.is_empty() && !self.has_left;
        self.due = self.due.or(attends.then_some(now));
    }

    fn stop(&mut self) {
        self.due = None;
    }

    fn deadline(&self) -> Option<Instant> {
        self.due
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self.due.is_some_and(|due| due <= now) {
            self.due = Some(now + Attendance::INTERVAL);
            let renewal = Message::FlowMod(Box::new(Attendance::renewal())).encode(0);
            effects.extend(renewal.ok().map(Effect::Send));
        }
    }
}

/// Queries per second of one node. Enough for ten ports that use their whole meter and its burst.
const QUERIES_MAX: usize = 10_000;
