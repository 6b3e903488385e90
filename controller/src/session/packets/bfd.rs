//! Converts the BFD packets between the switch and IPv6 next hops.
//!
//! Open vSwitch speaks BFD only over IPv4, and no action changes the family of a packet. So the
//! controller does, with the addresses and actions in the packet-in's userdata.

use std::time::Instant;

use openflow_rs::PacketIn2;
use weft_compiler::internal::{Kind, relayed_bfd};
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, packet_out};

/// The relay, with a rate limit of its own, so that a flood of other packets ends no BFD session.
#[derive(Debug)]
pub(super) struct Bfd(Allowance);

impl Bfd {
    pub(super) fn new() -> Bfd {
        Bfd(Allowance::new(Kind::Bfd.most_per_second(), SECOND))
    }
}

impl Responder for Bfd {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        if self.0.take(1, now)
            && let Some((actions, frame)) = relayed_bfd(&packet.userdata, &packet.packet)
        {
            effects.extend(packet_out(actions, frame).map(Effect::Answer));
        }
    }
}
