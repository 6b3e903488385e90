//! Creates the packet that a flow's [`Request`] asks for: an ICMP error, a TCP reset, an ARP
//! request or a neighbour solicitation.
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
        effects.extend(reply(packet).map(Effect::Answer));
    }
}

fn reply(packet: &PacketIn2) -> Option<Bytes> {
    let request = Request::decode(&packet.userdata).ok()?;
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
