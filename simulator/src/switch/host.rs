//! The node's host, as far as a controller's probes see it (`compiler/src/punts/host_probe.rs`).
//!
//! A working host forwards a probe to the address of the node ports, and returns the reply from
//! there to the probe's source. Only addresses are rewritten: the controller verifies no checksum.

use bytes::Bytes;
use openflow_rs::{Action, Match, Message, NO_BUFFER, PacketIn2, PacketOut};
use weft_schema::service::{NODE_PORTS, PROBES};

use super::short;

#[derive(Default)]
pub(super) struct Host {
    /// Source addresses of the last probes of IPv4 and IPv6.
    sources: [Vec<u8>; 2],
    /// The userdata that marks packets of probes.
    userdata: Bytes,
}

impl Host {
    /// Returns the packet-ins that a packet-out causes.
    pub(super) fn replies(&mut self, sent: &PacketOut) -> Vec<Message> {
        let frame = &sent.packet[..];
        let (family, source_at, node_ports) = match short(frame, 12) {
            0x0800 => (0, 26, NODE_PORTS.0.octets().to_vec()),
            0x86dd => (1, 22, NODE_PORTS.1.octets().to_vec()),
            _ => return Vec::new(),
        };
        let destination_at = source_at + node_ports.len();
        let ports_at = destination_at + node_ports.len();
        let forwarded_to = |address: &[u8]| {
            let (head, host) = (&frame[..source_at], &frame[destination_at..ports_at]);
            [head, host, address, &frame[ports_at..]].concat()
        };
        let copy = sent.actions.iter().find_map(|action| match action {
            Action::Controller(controller) => Some(&controller.userdata),
            _ => None,
        });
        let frames = match copy {
            Some(userdata) if short(frame, ports_at) == PROBES => {
                self.userdata = Bytes::copy_from_slice(userdata);
                self.sources[family] = frame[source_at..destination_at].to_vec();
                vec![frame.to_vec(), forwarded_to(&node_ports)]
            }
            None if short(frame, ports_at + 2) == PROBES && !self.sources[family].is_empty() => {
                vec![forwarded_to(&self.sources[family])]
            }
            _ => Vec::new(),
        };
        frames.into_iter().map(|it| self.packet_in(it)).collect()
    }

    fn packet_in(&self, frame: Vec<u8>) -> Message {
        Message::PacketIn2(Box::new(PacketIn2 {
            packet: frame.into(),
            full_length: None,
            buffer_id: NO_BUFFER,
            table: 0,
            cookie: 0,
            reason: 1,
            metadata: Match::new(),
            userdata: self.userdata.clone(),
            continuation: None,
        }))
    }
}
