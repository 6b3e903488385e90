//! Resumes or refuses the paused DNS queries of ports that may ask only for some names.
//!
//! Must not: let one port use the allowance of another, or answer for a port without a directive.
//! Its rules may not be known yet.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use openflow_rs::{Action, Message, PacketIn2};
use weft_compiler::internal::{Decision, Directive, DirectiveKey, QueryRules, SendingPort};
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, Sender, packet_out};

#[derive(Debug, Default)]
pub(super) struct FilteredQueries {
    ports: BTreeMap<SendingPort, (QueryRules, Allowance)>,
    /// The port in each directive.
    listed: BTreeMap<DirectiveKey, SendingPort>,
}

impl FilteredQueries {
    fn answer(&mut self, paused: &PacketIn2, now: Instant) -> Option<Bytes> {
        let (rules, allowance) = self.ports.get_mut(&QueryRules::sender(paused)?)?;
        allowance.take(1, now).then_some(())?;
        match rules.decide(&paused.packet, &paused.metadata)? {
            Decision::Resume(metadata) => {
                let mut resumed = Box::new(paused.clone());
                resumed.metadata = metadata;
                Message::Resume(resumed).encode(0).ok()
            }
            Decision::Refuse(port, frame) => packet_out(vec![Action::Output(port)], frame),
        }
    }
}

impl Responder for FilteredQueries {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        effects.extend(self.answer(packet, now).map(Effect::Answer));
    }
}

/// It only needs the directives, and has no schedule.
impl Sender for FilteredQueries {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        if let Some(port) = self.listed.remove(key) {
            self.ports.remove(&port);
        }
        if let Some(Directive::Queries(rules)) = new {
            self.listed.insert(key.clone(), rules.port);
            let allowance = Allowance::new(QUERIES_MAX, SECOND);
            self.ports.insert(rules.port, (rules.clone(), allowance));
        }
    }

    fn start(&mut self, _: Instant) {}

    fn stop(&mut self) {}

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn run(&mut self, _: Instant, _: &mut Vec<Effect>) {}
}

/// Most queries of one port in a second: the rate of its meter, and the burst.
const QUERIES_MAX: usize = 1_000;
