//! A first packet that ACLs have denied, and that the switch has paused (`NXT_RESUME`).
//!
//! The packet may have overtaken the flow that allows its destination, which the controller writes
//! when it sees the DNS answer (`policy/domain_name.rs`).
//!
//! The switch keeps nothing. The packet-in has all state, and the controller returns it.

use std::net::IpAddr;

use bytes::Bytes;
use openflow_rs::{Field, Message, PacketIn2};

use super::rule::SendingPort;
use crate::pipeline::register::{self, access};
use crate::punts::packet::Ethernet;

/// See the [module](self).
#[derive(Debug)]
pub struct HeldPacket {
    /// The port that has sent it.
    pub port: SendingPort,
    /// Its destination, after load balancing.
    pub destination: IpAddr,
    paused: Box<PacketIn2>,
}

impl HeldPacket {
    /// Reads a packet-in. `None` if it has no paused IP packet.
    #[must_use]
    pub fn of(packet: &PacketIn2) -> Option<HeldPacket> {
        packet.continuation.as_ref()?;
        Some(HeldPacket {
            port: SendingPort::of(&packet.metadata, register::INPORT)?,
            destination: Ethernet::parse(&packet.packet)?.ip()?.destination,
            paused: Box::new(packet.clone()),
        })
    }

    /// Returns the message that lets the switch evaluate the port's ACLs again.
    #[must_use]
    pub fn evaluate(mut self) -> Option<Bytes> {
        // The packet was paused in the step `Denied` (`policy/acl/step.rs`). Both messages resume
        // it in the stage with the ACLs, and differ only in the step.
        let step = Field::Reg(register::STEP);
        let metadata = &mut self.paused.metadata;
        metadata.insert(step, access::CONNECTION.into(), step.all_ones());
        self.deny()
    }

    /// Returns the message that lets the switch count and drop the packet, like any denied one.
    #[must_use]
    pub fn deny(self) -> Option<Bytes> {
        Message::Resume(self.paused).encode(0).ok()
    }
}
