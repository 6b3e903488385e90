//! Sends router advertisements to the ports of the node: as replies to their solicitations, and
//! periodically.
//!
//! The first periodic one is sent when the switch has the port's flow, and so after each change of
//! its content. The pauses vary between the router's intervals (RFC 4861 §6.2.4). They follow from
//! a hash, so that a replayed recording has the same packets.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::{Action, Field, PacketIn2};
use weft_compiler::internal::{Advertisement, Directive, DirectiveKey};
use weft_compiler::pipeline::{register, table};

use super::replies::to_asker;
use super::{Effect, Responder, Sender, packet_out};

/// The periodic advertisements of all ports.
#[derive(Debug, Default)]
pub(super) struct Advertisements {
    series: BTreeMap<Key, Series>,
    /// The series that wait for the switch to have their flow.
    waiting: BTreeSet<Key>,
    /// All other series, by the time of their next packet.
    schedule: BTreeSet<(Instant, Key)>,
}

/// The directive of a port, and the position of a router in it.
type Key = (DirectiveKey, usize);

/// The advertisements of one router to one port.
#[derive(Debug)]
struct Series {
    /// The packet-out that sends one.
    message: Bytes,
    /// The shortest and the longest pause, in seconds.
    interval: (u16, u16),
    due: Option<Instant>,
    sent: u32,
}

impl Responder for Advertisements {
    fn respond(&mut self, packet: &PacketIn2, _: Instant, effects: &mut Vec<Effect>) {
        let reply = Advertisement::decode(&packet.userdata).and_then(|it| it.reply(&packet.packet));
        effects.extend(reply.and_then(|reply| to_asker(packet, reply)));
    }
}

impl Sender for Advertisements {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        if !self.series.is_empty() {
            let of_flow = (key.clone(), 0)..=(key.clone(), usize::MAX);
            for (key, series) in self.series.extract_if(of_flow, |_, _| true) {
                match series.due {
                    Some(due) => self.schedule.remove(&(due, key)),
                    None => self.waiting.remove(&key),
                };
            }
        }
        let Some(Directive::Advertise(switch, port, all)) = new else {
            return;
        };
        let actions = vec![
            Action::set(Field::Metadata, switch.get()),
            Action::set(Field::Reg(register::OUTPORT), port.get()),
            Action::Resubmit {
                table: table::OUTPUT.get(),
            },
        ];
        for (index, it) in all.iter().enumerate() {
            if let Some(interval) = it.interval
                && let Some(frame) = it.periodic()
                && let Some(message) = packet_out(actions.clone(), frame)
            {
                let series = Series {
                    message,
                    interval,
                    due: None,
                    sent: 0,
                };
                self.series.insert((key.clone(), index), series);
                self.waiting.insert((key.clone(), index));
            }
        }
    }

    fn start(&mut self, now: Instant) {
        for key in std::mem::take(&mut self.waiting) {
            if let Some(series) = self.series.get_mut(&key) {
                series.due = Some(now);
                self.schedule.insert((now, key));
            }
        }
    }

    fn stop(&mut self) {
        self.series.values_mut().for_each(|it| it.due = None);
        let scheduled = std::mem::take(&mut self.schedule);
        self.waiting.extend(scheduled.into_iter().map(|it| it.1));
    }

    fn deadline(&self) -> Option<Instant> {
        self.schedule.first().map(|(due, _)| *due)
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut messages = Vec::new();
        while self.deadline().is_some_and(|due| due <= now)
            && let Some((_, key)) = self.schedule.pop_first()
            && let Some(series) = self.series.get_mut(&key)
        {
            messages.extend_from_slice(&series.message);
            series.sent = series.sent.saturating_add(1);
            let due = now + series.pause();
            series.due = Some(due);
            self.schedule.insert((due, key));
        }
        effects.extend((!messages.is_empty()).then(|| Effect::Send(messages.into())));
    }
}

impl Series {
    /// Returns the time until the next advertisement.
    fn pause(&self) -> Duration {
        let (shortest, longest) = (u64::from(self.interval.0), u64::from(self.interval.1));
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let chance = hasher.hash_one((&self.message, self.sent));
        let pause = Duration::from_secs(shortest + chance % (longest - shortest + 1));
        match self.sent < FIRST_ONES {
            true => pause.min(FIRST_PAUSE),
            false => pause,
        }
    }
}

/// The first advertisements follow each other sooner, because one may be lost.
const FIRST_ONES: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_secs(16);

#[cfg(test)]
mod tests;
