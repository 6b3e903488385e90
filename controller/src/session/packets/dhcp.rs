//! Replies to DHCP requests. The flow's userdata has the address and the options.
//!
//! Must not: keep a lease. Another replica may get the next request.

use std::time::Instant;

use openflow_rs::PacketIn2;
use weft_compiler::internal::dhcp_reply;

use super::replies::to_asker;
use super::{Effect, Responder};

#[derive(Debug)]
pub(super) struct Dhcp;

impl Responder for Dhcp {
    fn respond(&mut self, packet: &PacketIn2, _: Instant, effects: &mut Vec<Effect>) {
        let reply = dhcp_reply(&packet.userdata, &packet.packet);
        effects.extend(reply.and_then(|reply| to_asker(packet, reply)));
    }
}
