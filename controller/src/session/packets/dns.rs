//! Replies to the DNS queries that the switch has paused, or resumes them. The node's directives
//! list the records.
//!
//! The switch pauses queries only while it has the [`Attendance`] flow, which expires unless the
//! session renews it. So without a controller, queries go straight to their server.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use openflow_rs::{Field, Message, PacketIn2};
use weft_compiler::internal::{
    Attendance, Directive, DirectiveKey, DnsRecord, dns_reply, to_dns_client,
};
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, Sender, packet_out};

#[derive(Debug)]
pub(in crate::session) struct Dns {
    records: BTreeMap<Name, DnsRecord>,
    /// The name in each directive. The attendance is renewed only while there is one.
    names: BTreeMap<DirectiveKey, Name>,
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
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        if let Some(name) = self.names.remove(key) {
            self.records.remove(&name);
        }
        if let Some(Directive::Dns(switch, record)) = new {
            let name = (switch.get().into(), record.name.clone());
            self.names.insert(key.clone(), name.clone());
            self.records.insert(name, record.clone());
        }
        self.due = self.due.filter(|_| !self.names.is_empty());
    }

    fn start(&mut self, now: Instant) {
        let attends = !self.names.is_empty() && !self.has_left;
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
