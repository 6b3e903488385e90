//! The packets that show whether a tunnel works. Each has the name of its sender as payload.

use std::net::IpAddr;

use openflow_rs::{Field, Match, NO_BUFFER, PacketOut, PortNo};

use crate::network::node::NodeName;
use crate::network::unit::draft::tunnel_to;
use crate::tunnel::encryption;

/// Returns a short probe that is encrypted, also while other packets are still plain.
#[must_use]
pub fn encrypted_probe(from: &NodeName, to: IpAddr) -> PacketOut {
    let mut probe = probe(from, to, SHORT);
    encryption::divert(&mut probe.actions, || true);
    probe
}

/// Returns a plain probe with a payload of at least `length` bytes.
pub(super) fn probe(from: &NodeName, to: IpAddr, length: u16) -> PacketOut {
    // Unicast, because a multicast source would be read as the sending pod's identity, a number
    // that tunnels carry in the source MAC (`policy/identity.rs`).
    let mac = [2, 0, 0, 0, 0, 0];
    let kind = PROBE_TYPE.to_be_bytes();
    let mut frame = [&mac[..], &mac, &kind, from.as_str().as_bytes()].concat();
    frame.resize(frame.len().max(HEADER.saturating_add(length.into())), 0);
    PacketOut {
        buffer_id: NO_BUFFER,
        metadata: Match::new().exact(Field::InPortOxm, PortNo::CONTROLLER.0),
        actions: tunnel_to(to),
        packet: frame.into(),
    }
}

/// Ethernet type for local experiments (IEEE 802).
pub(super) const PROBE_TYPE: u16 = 0x88b5;
/// Length of an Ethernet header.
pub(super) const HEADER: usize = 14;
/// Payload of a short probe, in bytes.
const SHORT: u16 = 64;
