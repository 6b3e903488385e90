//! Creates the packet that a flow's [`Request`] asks for: an ICMP error or a TCP reset.
//!
//! ```text
//!   packet-in { packet, registers, Request } ──▶ packet-out { new packet, same registers, the request's actions }
//! ```

use std::time::Instant;

use bytes::Bytes;
use openflow_rs::{Action, Field, Match, PacketIn2};
use weft_compiler::internal::back_to_asker;
use weft_compiler::punt::{Request, packet};

use super::{Effect, Responder, packet_out};

#[derive(Debug)]
pub(super) struct Replies;

impl Responder for Replies {
    fn respond(&mut self, packet: &PacketIn2, _: Instant, effects: &mut Vec<Effect>) {
        if let Ok(request) = Request::decode(&packet.userdata) {
            effects.extend(created(request, packet).map(Effect::Answer));
        }
    }
}

/// Returns the message with the packet that a request asks for.
pub(super) fn created(request: Request, packet: &PacketIn2) -> Option<Bytes> {
    let reply = packet::make(&request, &packet.packet)?;
    let mut actions = restored(&packet.metadata);
    actions.extend(request.actions);
    packet_out(actions, reply)
}

/// Sends a reply out of the port that the request came from.
pub(super) fn to_asker(request: &PacketIn2, reply: Vec<u8>) -> Option<Effect> {
    let actions = [restored(&request.metadata), back_to_asker()].concat();
    packet_out(actions, reply).map(Effect::Answer)
}

/// Returns the actions that restore the registers and the metadata of a packet-in.
pub(super) fn restored(metadata: &Match) -> Vec<Action> {
    let is_ours = |field| matches!(field, Field::Reg(_) | Field::Metadata | Field::PktMark);
    let fields = metadata.iter().filter(|entry| is_ours(entry.field));
    let set = |entry: &openflow_rs::MatchField| Action::SetField {
        field: entry.field,
        value: entry.value,
        mask: entry.mask,
    };
    fields.map(set).collect()
}
