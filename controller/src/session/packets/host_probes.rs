//! Probes that a session sends to the host of its node, and what they show.
//!
//! ```text
//! flow with a probe ─▶ switch is ready: probe ─▶ copy from the switch ─▶ answer ─▶ the host works ─▶ next after INTERVAL
//!                          ▲                          └─▶ none within a probe interval: a miss
//!                          └── at once, with a ping ──────────┘           └─▶ MISSES in a row: the host does not answer
//! ```
//!
//! The *host* is the node's own network stack. A probe is a packet to a node port, which the host
//! must translate and forward back to the switch. The session then sends an answer, which the host
//! must route back too. `compiler/src/punts/host_probe.rs` has the flows and the packets.
//!
//! Invariants: a busy controller or switch is not a silent host. A probe counts as missed only if
//! the switch has returned its copy, which takes the same path as the answer. Misses are counted
//! anew after each disconnect.
//!
//! The time is an argument, so a replayed recording sends the same probes.

use std::time::{Duration, Instant};

use openflow_rs::PacketIn2;
use weft_compiler::Ofport;
use weft_compiler::host_probe::{HostProbe, Sighting};
use weft_compiler::internal::{Directive, DirectiveKey};

use super::{Effect, Responder, Sender, packet_out};
use crate::status::HostStatus;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct HostProbes {
    /// One for each address family, sorted by the key of its flow.
    targets: Vec<Target>,
    /// Number of probes so far.
    sent: u32,
    /// Time for the answer to a probe: the probe interval of the session.
    timeout: Duration,
}

#[derive(Debug)]
struct Target {
    key: DirectiveKey,
    probe: HostProbe,
    /// Time of the next probe, or of the timeout of the pending one. `None` until the switch has
    /// all flows.
    next: Option<Instant>,
    pending: Option<Pending>,
    has_answered: bool,
    /// Number of consecutive probes without an answer.
    misses: u32,
    /// What the last missed probe has shown.
    cause: Cause,
}

#[derive(Debug)]
struct Pending {
    /// The node port that the probe was sent to, which identifies it.
    port: u16,
    sent: Instant,
    /// True once the switch has returned its copy.
    is_executed: bool,
    cause: Cause,
}

/// How far a probe came. Later causes are more specific.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// Nothing came back.
    #[default]
    Silent,
    /// The host has answered a ping, and nothing else.
    NotForwarded,
    /// The host has refused the probe, because no rule translates it.
    NotTranslated,
    /// The host has forwarded the probe, but not the answer.
    NotRouted,
}

impl Sender for HostProbes {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        let probe = match new {
            Some(Directive::Probe(probe)) => Some(probe.clone()),
            _ => None,
        };
        let is_same = |it: &Target| it.key == *key && Some(&it.probe) == probe.as_ref();
        if !self.targets.iter().any(is_same) {
            self.targets.retain(|target| target.key != *key);
            let target = probe.map(|probe| Target::new(key.clone(), probe));
            self.targets.extend(target);
            self.targets.sort_by_key(|target| target.probe.host);
        }
    }

    fn start(&mut self, now: Instant) {
        for target in &mut self.targets {
            target.next.get_or_insert(now);
        }
    }

    fn stop(&mut self) {
        for target in &mut self.targets {
            (target.next, target.pending, target.misses) = (None, None, 0);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.targets.iter().filter_map(|target| target.next).min()
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut is_silent = false;
        for target in &mut self.targets {
            if target.next.is_none_or(|next| now < next) {
                continue;
            }
            if let Some(missed) = target.pending.take_if(|pending| pending.is_executed) {
                target.misses = target.misses.saturating_add(1);
                target.cause = missed.cause;
                is_silent |= target.misses >= MISSES;
            }
            self.sent = self.sent.wrapping_add(1);
            let port = target.probe.port(self.sent);
            let send = |actions, frame| packet_out(actions, frame).map(Effect::Send);
            if target.misses > 0 {
                let ping = target.probe.ping();
                effects.extend(ping.and_then(|ping| send(target.probe.output_actions(), ping)));
            }
            let frame = target.probe.probe(port);
            effects.extend(frame.and_then(|frame| send(target.probe.probe_actions(), frame)));
            target.next = Some(now + self.timeout);
            target.pending = Some(Pending {
                port,
                sent: now,
                is_executed: false,
                cause: Cause::Silent,
            });
        }
        if is_silent {
            effects.extend(self.status().map(Effect::Host));
        }
    }
}

impl Responder for HostProbes {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        let mut targets = self.targets.iter_mut();
        let found = targets.find_map(|target| Some((target.probe.read(&packet.packet)?, target)));
        let Some((sighting, target)) = found else {
            return;
        };
        let Some(pending) = &mut target.pending else {
            return;
        };
        match sighting {
            Sighting::Sent(port) if port == pending.port && !pending.is_executed => {
                pending.is_executed = true;
                // The timeout restarts, because the probe and its copy may have waited in a queue.
                target.next = Some(now + self.timeout);
            }
            Sighting::Forwarded(port)
                if port == pending.port && pending.cause != Cause::NotRouted =>
            {
                pending.cause = Cause::NotRouted;
                let answer = target.probe.answer(port);
                let answer =
                    answer.and_then(|answer| packet_out(target.probe.output_actions(), answer));
                effects.extend(answer.map(Effect::Send));
            }
            Sighting::Answered(port)
                if port == pending.port && pending.cause == Cause::NotRouted =>
            {
                let is_first = !std::mem::replace(&mut target.has_answered, true);
                let interval = self.timeout.saturating_mul(INTERVAL);
                // Many sessions start at the same time. The second probe spreads them.
                let pause = match is_first {
                    true => interval.mul_f64(share(&target.probe)),
                    false => interval,
                };
                target.next = Some(pending.sent + pause.max(self.timeout));
                let is_repaired = target.misses >= MISSES;
                (target.misses, target.pending) = (0, None);
                if is_repaired {
                    // The other family may be about to answer as well. Its earlier misses would
                    // only change the reported reason for a moment.
                    let others = self.targets.iter_mut();
                    others.for_each(|target| target.misses = target.misses.min(1));
                }
                // If the other family stays silent, its misses report that.
                let status = self.status().filter(|it| *it == HostStatus::Answers);
                effects.extend(status.map(Effect::Host));
            }
            Sighting::Refused => pending.cause = pending.cause.max(Cause::NotTranslated),
            Sighting::Pinged => pending.cause = pending.cause.max(Cause::NotForwarded),
            Sighting::Sent(_) | Sighting::Forwarded(_) | Sighting::Answered(_) => {}
        }
    }
}

impl HostProbes {
    /// Returns the port of the host. `None` if there is no host to probe.
    pub(super) fn ofport(&self) -> Option<Ofport> {
        self.targets.first().map(|target| target.probe.ofport)
    }

    pub(super) fn new(timeout: Duration) -> HostProbes {
        HostProbes {
            targets: Vec::new(),
            sent: 0,
            timeout,
        }
    }

    /// Returns the result for both address families. `None` until it is known.
    fn status(&self) -> Option<HostStatus> {
        let mut targets = self.targets.iter();
        match targets.find(|target| target.misses >= MISSES) {
            Some(silent) => Some(HostStatus::Silent(silent.reason())),
            None => {
                let works = |target: &Target| target.has_answered && target.misses == 0;
                self.targets
                    .iter()
                    .all(works)
                    .then_some(HostStatus::Answers)
            }
        }
    }
}

impl Target {
    fn new(key: DirectiveKey, probe: HostProbe) -> Target {
        Target {
            key,
            probe,
            next: None,
            pending: None,
            has_answered: false,
            misses: 0,
            cause: Cause::Silent,
        }
    }

    fn reason(&self) -> String {
        let family = if self.probe.host.is_ipv4() {
            "IPv4"
        } else {
            "IPv6"
        };
        match self.cause {
            Cause::Silent => format!("the {family} address or the routes of weft0 are missing"),
            Cause::NotForwarded => {
                format!(
                    "it forwards no {family} packets, another packet filter drops them, or a pool has lost its routing rules or its interface"
                )
            }
            Cause::NotTranslated => {
                format!(
                    "the {family} rules of the nftables table \"inet weft\" are missing, or the table \"netdev weft\""
                )
            }
            Cause::NotRouted => format!("the {family} route to the pods' network is missing"),
        }
    }
}

/// Returns a number from 0 to 1 that follows from the host's address.
fn share(probe: &HostProbe) -> f64 {
    let last = match probe.host {
        std::net::IpAddr::V4(address) => address.octets()[3],
        std::net::IpAddr::V6(address) => address.octets()[15],
    };
    f64::from(last) / 255.0
}

/// Time between two probes that are answered, in probe intervals of the session: 15 s by default.
const INTERVAL: u32 = 3;
/// Number of consecutive misses after which a host counts as silent. With the default probe
/// interval, a lost address is reported after 20 to 35 s.
const MISSES: u32 = 4;

#[cfg(test)]
mod tests;
