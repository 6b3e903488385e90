//! Health checks that a node's session sends to endpoints on the node.
//!
//! ```text
//! a directive ─────────▶ switch is ready: probe ──answer or timeout──▶ enough equal results in a row ─▶ online, offline
//!                            ▲                       │
//!                            └────── interval ───────┘
//! ```
//!
//! The endpoint's node gets a directive that describes the check ([`HealthCheck`]), and sends
//! the probes. The first probe waits until the switch has all flows,
//! because answers would be lost before that. While the switch is disconnected, endpoints keep
//! their last state.
//!
//! The time is an argument, so a replayed recording sends the same probes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use openflow_rs::{Field, PacketIn2};
use rustc_hash::FxHashMap;
use weft_compiler::health_check::{Answer, HealthCheck, Response, Token};
use weft_compiler::internal::{Directive, DirectiveKey};
use weft_compiler::pipeline::register;
use weft_schema::health_check::Protocol;
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, Sender, packet_out};

/// Datapath, port, protocol and address of an endpoint.
type Target = (u128, u128, Protocol, SocketAddr);

/// See the [module](self).
#[derive(Debug)]
pub(super) struct HealthChecks {
    by_key: FxHashMap<DirectiveKey, Target>,
    all: BTreeMap<Target, CheckedEndpoint>,
    /// Next probes and timeouts.
    due: BTreeSet<(Instant, Target)>,
    /// Endpoints without a probe since the switch connected, or since they were added.
    idle: BTreeSet<Target>,
    /// Number of probes so far.
    sent: u32,
    /// Unexpected answers that are no flood yet.
    strays: Allowance,
    /// Time of the last flood of unexpected answers. Real ones may be lost in it, so probes from
    /// before it do not count as timed out.
    flooded: Option<Instant>,
}

#[derive(Debug)]
struct CheckedEndpoint {
    check: HealthCheck,
    /// Number of directives with this check. Two load balancers may check an endpoint from
    /// different addresses.
    directives: usize,
    next: Option<Instant>,
    /// The pending probe, and when it was sent.
    open: Option<(Token, Instant)>,
    /// The latest result (true: success), and the number of equal results in a row.
    streak: (bool, u16),
    online: Option<bool>,
}

impl Sender for HealthChecks {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        let check = match new {
            Some(Directive::Check(check)) => Some(check.clone()),
            _ => None,
        };
        let target = check.as_ref().map(target_of);
        if let Some(before) = self.by_key.get(key).copied()
            && target != Some(before)
        {
            self.by_key.remove(key);
            self.forget(&before);
        }
        if let (Some(check), Some(target)) = (check, target) {
            let is_new = self.by_key.insert(key.clone(), target).is_none();
            let endpoint = self.all.entry(target).or_insert_with(|| {
                self.idle.insert(target);
                CheckedEndpoint::new(&check)
            });
            endpoint.check = check;
            endpoint.directives += usize::from(is_new);
        }
    }

    fn start(&mut self, now: Instant) {
        // Spread over time, so that the answers do not arrive all at once.
        let mut first = now;
        for target in std::mem::take(&mut self.idle) {
            self.schedule(&target, first);
            first += SPACING;
        }
    }

    fn stop(&mut self) {
        self.due.clear();
        for (target, endpoint) in &mut self.all {
            (endpoint.next, endpoint.open, endpoint.streak) = (None, None, (false, 0));
            self.idle.insert(*target);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut probes = BytesMut::new();
        while let Some((at, target)) = self.due.first().copied()
            && at <= now
        {
            let Some(endpoint) = self.all.get_mut(&target) else {
                self.due.pop_first();
                continue;
            };
            let next = match endpoint.open.take() {
                Some((_, sent)) => {
                    if self.flooded.is_none_or(|at| at < sent) {
                        // A TCP endpoint must accept the connection. A UDP endpoint need not
                        // answer.
                        let is_success = target.2 == Protocol::Udp;
                        effects.extend(endpoint.add_result(is_success));
                    }
                    (sent + endpoint.check.pace.interval).max(now)
                }
                None => {
                    self.sent = self.sent.wrapping_add(1);
                    let [.., port] = self.sent.to_be_bytes();
                    let token = Token {
                        port,
                        sequence: self.sent.wrapping_mul(SEQUENCE_STEP),
                    };
                    let frame = endpoint.check.probe(token);
                    let probe =
                        frame.and_then(|frame| packet_out(endpoint.check.output_actions(), frame));
                    probes.extend_from_slice(&probe.unwrap_or_default());
                    endpoint.open = Some((token, now));
                    now + endpoint.check.pace.timeout
                }
            };
            self.schedule(&target, next);
        }
        if !probes.is_empty() {
            effects.push(Effect::Send(probes.freeze()));
        }
    }
}

impl Responder for HealthChecks {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        if !self.evaluate(packet, effects) && !self.strays.take(1, now) {
            self.flooded = Some(now);
        }
    }
}

impl HealthChecks {
    pub(super) fn new() -> HealthChecks {
        HealthChecks {
            by_key: FxHashMap::default(),
            all: BTreeMap::new(),
            due: BTreeSet::new(),
            idle: BTreeSet::new(),
            sent: 0,
            strays: Allowance::new(FLOOD, SECOND),
            flooded: None,
        }
    }

    /// Evaluates an answer. Returns whether it belongs to a pending probe.
    fn evaluate(&mut self, packet: &PacketIn2, effects: &mut Vec<Effect>) -> bool {
        let field = |field| packet.metadata.exact_value(field);
        let (Some(answer), Some(datapath), Some(port)) = (
            Answer::read(&packet.packet),
            field(Field::Metadata),
            field(Field::Reg(register::INPORT)),
        ) else {
            return false;
        };
        let target = (datapath, port, answer.protocol, answer.endpoint);
        let Some(endpoint) = self.all.get_mut(&target) else {
            return false;
        };
        if let Response::Accepted(sequence) = answer.said {
            // Close the connection even after a timeout, since the endpoint keeps it open.
            let port = answer.port;
            let frame = endpoint.check.reset(Token { port, sequence });
            let end = frame.and_then(|frame| packet_out(endpoint.check.output_actions(), frame));
            effects.extend(end.map(Effect::Answer));
        }
        let is_to = |token: &Token| {
            let is_same = match answer.said {
                Response::Accepted(sequence) => sequence == token.sequence,
                Response::Something | Response::Refused => true,
            };
            is_same && answer.port == token.port
        };
        let Some((_, sent)) = endpoint.open.take_if(|(token, _)| is_to(token)) else {
            return false;
        };
        effects.extend(endpoint.add_result(answer.said != Response::Refused));
        let next = sent + endpoint.check.pace.interval;
        self.schedule(&target, next);
        true
    }

    fn schedule(&mut self, target: &Target, next: Instant) {
        if let Some(endpoint) = self.all.get_mut(target) {
            if let Some(before) = endpoint.next.replace(next) {
                self.due.remove(&(before, *target));
            }
            self.due.insert((next, *target));
        }
    }

    fn forget(&mut self, target: &Target) {
        if let Some(endpoint) = self.all.get_mut(target)
            && endpoint.directives > 1
        {
            endpoint.directives -= 1;
            return;
        }
        self.idle.remove(target);
        if let Some(next) = self.all.remove(target).and_then(|endpoint| endpoint.next) {
            self.due.remove(&(next, *target));
        }
    }
}

impl CheckedEndpoint {
    fn new(check: &HealthCheck) -> CheckedEndpoint {
        CheckedEndpoint {
            check: check.clone(),
            directives: 0,
            next: None,
            open: None,
            streak: (false, 0),
            online: None,
        }
    }

    /// Adds a result. Returns an effect if it changes the endpoint's state.
    fn add_result(&mut self, is_success: bool) -> Option<Effect> {
        let before = match self.streak.0 == is_success {
            true => self.streak.1,
            false => 0,
        };
        self.streak = (is_success, before.saturating_add(1));
        let pace = &self.check.pace;
        let enough = match is_success {
            true => pace.success_count,
            false => pace.failure_count,
        };
        let is_change = self.streak.1 >= enough && self.online != Some(is_success);
        is_change.then(|| {
            self.online = Some(is_success);
            Effect::Judged(self.check.endpoint.clone(), is_success)
        })
    }
}

fn target_of(check: &HealthCheck) -> Target {
    (
        check.datapath.get().into(),
        check.port.get().into(),
        check.endpoint.protocol,
        check.endpoint.address,
    )
}

/// Time between the first probes of two endpoints.
const SPACING: Duration = Duration::from_millis(2);
/// Number of unexpected answers in a second that counts as a flood. It may use up the rate of the
/// meter, so that real answers are dropped.
const FLOOD: usize = 200;
/// Distance between the sequence numbers of consecutive probes. An endpoint that still tracks an
/// earlier connection from the same port accepts a new one only with a higher sequence number.
const SEQUENCE_STEP: u32 = 0x0101_0101;

#[cfg(test)]
mod tests;
