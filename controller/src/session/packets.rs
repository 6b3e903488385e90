//! Answers packet-ins: creates a packet according to the [`Request`] of the flow that sent the packet to the controller.
//!
//! ```text
//!   PACKET_IN2 { packet, registers, userdata } ──▶ Request ──▶ answer ──▶ PACKET_OUT { registers set, actions, answer }
//! ```
//!
//! A meter on the switch limits packet-ins. If a switch exceeds the limit, its session drops some of them, and other sessions are not affected. An answer
//! is sent only to the switch of the packet-in, so a compromised node that forges requests affects only itself.
//!
//! A pure part of the session: the time is an argument, so a replayed recording has the same answers.
//!
//! Must not: depend on the logical network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::{Action, Field, Match, Message, NO_BUFFER, PacketIn2, PacketOut, PortNo};
use weft_compiler::acl_log::AclLog;
use weft_compiler::pipeline::meter;
use weft_compiler::punt::{Request, packet};
use weft_untrusted::Allowance;

use super::Note;

pub(super) mod announcements;
pub(super) mod health_checks;
pub(super) mod host_probes;

/// Rate limit for the packet-ins of one switch.
#[derive(Debug)]
pub(crate) struct Punts {
    /// Number of packet-ins that may be handled now, in thousandths.
    credit: u64,
    since: Instant,
    /// Rates of the node's meters for reports of ACLs, by meter.
    report_rates: BTreeMap<u32, u32>,
    /// Limits the reports to what these meters let pass.
    reports: Allowance,
}

impl Punts {
    pub(crate) fn new(now: Instant) -> Punts {
        Punts {
            credit: BURST * 1000,
            since: now,
            report_rates: BTreeMap::new(),
            reports: Allowance::new(0, SECOND),
        }
    }

    /// Notes whether the node should have a meter.
    pub(crate) fn meter_changed(&mut self, id: u32, is_wanted: bool) {
        let Some(rate) = meter::rate_of_reports(id) else {
            return;
        };
        match is_wanted {
            true => self.report_rates.insert(id, rate),
            false => self.report_rates.remove(&id),
        };
        // A meter's burst is as large as its rate.
        let most = self.report_rates.values().map(|rate| *rate as usize * 2);
        self.reports = Allowance::new(most.sum(), SECOND);
    }

    /// Returns the log line for the report of an ACL. `None` if it is invalid, or if the node sends more reports than its meters allow.
    pub(crate) fn report(&mut self, packet: &PacketIn2, now: Instant) -> Option<Note> {
        let is_allowed = self.reports.take(1, now) && self.is_affordable(now);
        let report = is_allowed.then(|| AclLog::decode(&packet.userdata))??;
        Some(Note::Acl(report.severity, report.line(&packet.packet)))
    }

    /// Returns the packet-out that answers a packet. `None` if it needs no answer, or the rate limit is exceeded.
    pub(crate) fn answer(&mut self, packet: &PacketIn2, xid: u32, now: Instant) -> Option<Bytes> {
        if !self.is_affordable(now) {
            return None;
        }
        let request = Request::decode(&packet.userdata).ok()?;
        let answer = packet::make(&request, &packet.packet)?;
        let mut actions = restored(&packet.metadata);
        actions.extend(request.actions);
        packet_out(actions, answer, xid)
    }

    /// Returns whether another packet-in may be handled now.
    fn is_affordable(&mut self, now: Instant) -> bool {
        let passed = now.saturating_duration_since(self.since);
        let earned = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX);
        // Times below a millisecond count towards the next call.
        if earned > 0 {
            self.since += Duration::from_millis(earned);
        }
        let earned = earned.saturating_mul(RATE);
        self.credit = self.credit.saturating_add(earned).min(BURST * 1000);
        match self.credit.checked_sub(1000) {
            Some(left) => {
                self.credit = left;
                true
            }
            None => false,
        }
    }
}

/// Returns the message that makes a switch apply actions to a packet. `None` if the actions cannot be encoded.
pub(crate) fn packet_out(actions: Vec<Action>, packet: Vec<u8>, xid: u32) -> Option<Bytes> {
    let message = Message::PacketOut(PacketOut {
        buffer_id: NO_BUFFER,
        metadata: Match::new().exact(Field::InPort, PortNo::CONTROLLER.0),
        actions,
        packet: packet.into(),
    });
    message.encode(xid).ok()
}

/// Returns the actions that restore the registers and the metadata of a packet-in.
fn restored(metadata: &Match) -> Vec<Action> {
    let is_ours = |field| matches!(field, Field::Reg(_) | Field::Metadata | Field::PktMark);
    let fields = metadata.iter().filter(|entry| is_ours(entry.field));
    let set = |entry: &openflow_rs::MatchField| Action::SetField {
        field: entry.field,
        value: entry.value,
        mask: entry.mask,
    };
    fields.map(set).collect()
}

/// Maximum number of packet-ins per second, with or without an answer. Twice the rate of all meters together.
const RATE: u64 = 800;
/// Maximum number of packet-ins at once.
const BURST: u64 = 800;
const SECOND: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
