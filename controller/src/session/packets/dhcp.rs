//! Replies to DHCP requests. The flow's userdata has the address and the options.
//!
//! Must not: keep a lease. Another replica may get the next request.

use std::time::Instant;

use openflow_rs::PacketIn2;
use weft_compiler::internal::{back_to_asker, dhcp_reply};

use super::replies::restored;
use super::{Effect, Responder, packet_out};

#[derive(Debug)]
pub(super) struct Dhcp;

impl Responder for Dhcp {
    fn respond(&mut self, packet: &PacketIn2, _: Instant, effects: &mut Vec<Effect>) {
        if let Some(reply) = dhcp_reply(&packet.userdata, &packet.packet) {
            let actions = [restored(&packet.metadata), back_to_asker()].concat();
            effects.extend(packet_out(actions, reply).map(Effect::Answer));
        }
    }
}
