//! Asks for the MACs of a router's neighbours, and holds the first packets until the reply
//! (RFC 1812 §3.3.2, RFC 4861 §7.2.2).
//!
//! The switch learns a MAC before it reports the reply, so a released packet finds it there.
//!
//! Must not: remember a MAC. The switch has the only cache.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::PacketIn2;
use weft_compiler::internal::{Neighbour, Unresolved};

use super::replies::{created, restored};
use super::{Effect, Responder, packet_out};

/// The recent requests and the waiting packets of one node, oldest first.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    /// Each request with whether it has had a reply.
    asked: VecDeque<(Instant, Neighbour, bool)>,
    /// Each packet as the message that releases it.
    waiting: VecDeque<(Instant, Neighbour, Bytes)>,
}

impl Responder for Neighbours {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        self.asked.retain(|(at, ..)| now < *at + PAUSE);
        self.waiting.retain(|(at, ..)| now < *at + PATIENCE);
        if let Some(sender) = Neighbour::of_reply(packet) {
            return self.release(sender, effects);
        }
        let Some(Unresolved {
            neighbour,
            request,
            resumption,
        }) = Unresolved::of(packet)
        else {
            return;
        };
        if let Some(actions) = resumption {
            let actions = [restored(&packet.metadata), actions].concat();
            if let Some(message) = packet_out(actions, packet.packet.to_vec()) {
                // The datapath's cache reports packets for a moment after the reply.
                match self.asked.iter().any(|it| it.1 == neighbour && it.2) {
                    true => effects.push(Effect::Answer(message)),
                    false => self.hold(neighbour, message, now),
                }
            }
        }
        if self.asked.len() < REQUESTS_MAX && self.asked.iter().all(|it| it.1 != neighbour) {
            self.asked.push_back((now, neighbour, false));
            effects.extend(created(request, packet).map(Effect::Answer));
        }
    }
}

impl Neighbours {
    /// Without space, drops the oldest packets. Their neighbours are least likely to reply.
    fn hold(&mut self, neighbour: Neighbour, message: Bytes, now: Instant) {
        if self.waiting.iter().filter(|it| it.1 == neighbour).count() < PACKETS_MAX {
            self.waiting.push_back((now, neighbour, message));
        }
        let mut bytes: usize = self.waiting.iter().map(|it| it.2.len()).sum();
        while bytes > BYTES_MAX
            && let Some((.., oldest)) = self.waiting.pop_front()
        {
            bytes -= oldest.len();
        }
    }

    fn release(&mut self, neighbour: Neighbour, effects: &mut Vec<Effect>) {
        let own = self.waiting.iter().filter(|it| it.1 == neighbour);
        effects.extend(own.map(|it| Effect::Answer(it.2.clone())));
        self.waiting.retain(|it| it.1 != neighbour);
        for (_, asked, has_reply) in &mut self.asked {
            *has_reply |= *asked == neighbour;
        }
    }
}

/// Shortest time between two requests for one neighbour.
const PAUSE: Duration = Duration::from_millis(500);
/// Most requests within [`PAUSE`]. The switch's meters pass fewer.
const REQUESTS_MAX: usize = 400;
/// Longest wait of a packet, as on Linux.
const PATIENCE: Duration = Duration::from_secs(3);
/// Most waiting packets for one neighbour, and their bytes for all.
const PACKETS_MAX: usize = 16;
const BYTES_MAX: usize = 128 << 10;

#[cfg(test)]
mod tests {
    use openflow_rs::{Field, Match};
    use weft_compiler::internal::Kind;

    use super::*;

    fn packet(userdata: Vec<u8>, metadata: Match, frame: Vec<u8>) -> PacketIn2 {
        PacketIn2 {
            userdata: userdata.into(),
            metadata,
            packet: frame.into(),
            full_length: None,
            buffer_id: openflow_rs::NO_BUFFER,
            table: 0,
            cookie: 0,
            reason: 1,
            continuation: None,
        }
    }

    /// Returns a packet to the unknown neighbour 0.0.0.`host` on switch 7.
    fn unresolved(host: u8) -> PacketIn2 {
        let registers = Match::new()
            .exact(Field::Reg(0), host)
            .exact(Field::Reg(5), 7u8);
        packet(Kind::Arp.userdata(&[0; 6]), registers, vec![0; 1_500])
    }

    fn reply(switch: u8, host: u8) -> PacketIn2 {
        let header = [8, 6, 0, 1, 8, 0, 6, 4, 0, 2];
        let frame = [&[2; 12][..], &header, &[2; 6], &[0, 0, 0, host], &[0; 10]].concat();
        let metadata = Match::new().exact(Field::Metadata, switch);
        packet(Kind::NeighbourReply.userdata(&[]), metadata, frame)
    }

    #[test]
    fn a_reply_releases_the_recent_packets_to_its_sender_and_floods_are_bounded() {
        let (mut neighbours, start) = (Neighbours::default(), Instant::now());
        let mut sent = |seconds, packets: Vec<PacketIn2>| {
            let (now, mut effects) = (start + Duration::from_secs(seconds), Vec::new());
            for packet in &packets {
                neighbours.respond(packet, now, &mut effects);
            }
            effects.len()
        };
        assert_eq!(sent(0, vec![unresolved(1); 100]), 1, "one request");
        assert_eq!(sent(0, vec![reply(7, 2), reply(8, 1)]), 0);
        assert_eq!(sent(0, vec![reply(7, 1); 2]), PACKETS_MAX);
        assert_eq!(sent(0, vec![unresolved(1); 3]), 3, "they follow the reply");
        assert_eq!(sent(1, (1..=200).map(unresolved).collect()), 200);
        assert_eq!(
            sent(1, vec![reply(7, 1)]),
            0,
            "newer packets took its place"
        );
        assert_eq!(sent(1, vec![reply(7, 200)]), 1);
        assert_eq!(sent(4, vec![reply(7, 199)]), 0, "it has expired");
    }
}
