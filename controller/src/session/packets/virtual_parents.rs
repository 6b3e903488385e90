//! Collects the parents that announce the addresses of virtual ports, for the main loop.
//!
//! A *virtual port* is an address that moves between other ports, its *parents*, as with VRRP. The
//! switch reports an announcement by a packet-in that names both ports.

use std::time::{Duration, Instant};

use openflow_rs::PacketIn2;
use uuid::Uuid;
use weft_compiler::internal::{Kind, read_virtual_parent};
use weft_untrusted::Allowance;

use super::{Effect, Responder};

#[derive(Debug)]
pub(in crate::session) struct VirtualParents {
    /// Virtual ports with their parents, oldest first.
    pub(in crate::session) heard: Vec<(Uuid, Uuid)>,
    allowance: Allowance,
}

impl VirtualParents {
    pub(super) fn new() -> VirtualParents {
        VirtualParents {
            heard: Vec::new(),
            allowance: Allowance::new(RATE, Duration::from_secs(1)),
        }
    }
}

impl Responder for VirtualParents {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, _: &mut Vec<Effect>) {
        if self.heard.len() < RATE && self.allowance.take(1, now) {
            self.heard.extend(read_virtual_parent(&packet.userdata));
        }
    }
}

/// Reports per second.
const RATE: usize = Kind::VirtualParent.most_per_second();
