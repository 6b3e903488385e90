//! Probes of a node's host: whether its kernel still has what the node's set-up created.
//!
//! ```text
//!   session                                weft0                 kernel of the host
//!   source:285     → host:30000 ─────────────▶ a node port: translated, forwarded, masqueraded
//!   host:285       → 169.254.77.2:30000 ◀───── this flow ends in the controller, and not at a Service
//!   169.254.77.2:30000 → host:285 ───────────▶ the answer: translated back, and routed to the pods' network
//!   host:30000     → source:285 ◀───────────── the host works
//! ```
//!
//! The *host* is the node's own network stack, and `weft0` its interface to the switch. The
//! *session* is the controller's connection to that switch. The host treats a probe like a pod's
//! packet to a node port. So one exchange needs the address and the routes of `weft0`, forwarding,
//! and the packet filter, and it needs nothing on the node that only serves probes. The source is
//! an address of the pods' network that no pod has. Probes pass no table after the first one.
//!
//! If the exchange is not completed, what does arrive names the cause ([`Sighting`]).
//!
//! A directive describes the probe to the session ([`HostProbe`]), and `flow.rs` writes the flows.
//!
//! Wire format: version, opcode, family, a zero byte, then the fields of [`HostProbe`] with fixed
//! widths.
//!
//! Invariant: decoding accepts any bytes and never panics.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub(crate) mod flow;

use std::net::IpAddr;

use bytes::{BufMut, Bytes};
use openflow_rs::{Action, PortNo};
use weft_expr::Mac;
use weft_schema::service;

use crate::network::node::Ofport;
use crate::punts::packet::kind::Kind;
use crate::punts::packet::userdata::{family, put_address, take, take_address, take_u16};
use crate::punts::packet::{Envelope, Ethernet, port_unreachable};
use crate::service::health_check::MAC;

/// A host, and how to probe it with one address family.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostProbe {
    /// MAC of `weft0`.
    pub mac: Mac,
    /// OpenFlow number of its port on the node's bridge.
    pub ofport: Ofport,
    /// First and last node port.
    pub ports: (u16, u16),
    /// Source address of the probes.
    pub source: IpAddr,
    /// Address of `weft0`, of the same family.
    pub host: IpAddr,
}

/// A packet of a probe that the switch has sent to the controller. The number is the node port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sighting {
    /// The switch has sent the probe to the host.
    Sent(u16),
    /// The host has translated and forwarded the probe.
    Forwarded(u16),
    /// The host has returned the answer.
    Answered(u16),
    /// The host has not translated the probe: nothing listens on the port.
    Refused,
    /// The host has answered a ping.
    Pinged,
}

/// Userdata that only marks a packet of a probe.
fn short_userdata() -> Vec<u8> {
    Kind::HostProbe.userdata(&[])
}

impl HostProbe {
    /// Encodes the probe as userdata.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Kind::HostProbe.userdata(&[family(self.source), 0]);
        bytes.put_slice(&self.mac.0);
        bytes.put_u16(self.ofport.get());
        bytes.put_u16(self.ports.0);
        bytes.put_u16(self.ports.1);
        put_address(&mut bytes, self.source);
        put_address(&mut bytes, self.host);
        bytes.into()
    }

    /// Decodes userdata. Returns `None` if it does not describe a probe.
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<HostProbe> {
        let mut rest = Kind::HostProbe.body(userdata)?;
        let [family, 0] = take(&mut rest)? else {
            return None;
        };
        let mac = Mac(take(&mut rest)?);
        let mut short = || take_u16(&mut rest);
        let (ofport, ports) = (Ofport::new(short()?)?, (short()?, short()?));
        let mut address = || take_address(&mut rest, family);
        let (source, host) = (address()?, address()?);
        (rest.is_empty() && ports.0 <= ports.1).then_some(HostProbe {
            mac,
            ofport,
            ports,
            source,
            host,
        })
    }

    /// Returns whether a packet with this userdata belongs to a probe.
    #[must_use]
    pub fn is_answer(userdata: &[u8]) -> bool {
        Kind::of(userdata) == Some(Kind::HostProbe)
    }

    /// Returns the node port of the probe with this number.
    ///
    /// Each probe needs another port. The host's connection tracking remembers translations, so it
    /// would continue them without the packet filter. And a program of the node may have one of the
    /// ports.
    #[must_use]
    pub fn port(&self, number: u32) -> u16 {
        let (first, last) = self.ports;
        let count = u32::from(last.saturating_sub(first)).saturating_add(1);
        let offset = number.wrapping_mul(STRIDE).checked_rem(count);
        let offset = offset.and_then(|offset| u16::try_from(offset).ok());
        first.saturating_add(offset.unwrap_or_default())
    }

    /// Returns the frame of a probe.
    #[must_use]
    pub fn probe(&self, port: u16) -> Option<Vec<u8>> {
        self.datagram(self.source, PORT, port)
    }

    /// Returns the frame that answers a forwarded probe.
    #[must_use]
    pub fn answer(&self, port: u16) -> Option<Vec<u8>> {
        self.datagram(self.node_ports(), port, PORT)
    }

    /// Returns the frame of an echo request. Its answer shows that the host has its address, and a
    /// route to the source.
    #[must_use]
    pub fn ping(&self) -> Option<Vec<u8>> {
        let echo_request = if self.source.is_ipv4() { 8 } else { 128 };
        let identifier = u32::from(PORT) << 16;
        self.envelope(self.source)
            .icmp((echo_request, 0), identifier, &[])
    }

    /// Returns the actions that send a frame to the host.
    #[must_use]
    pub fn output_actions(&self) -> Vec<Action> {
        vec![Action::Output(PortNo(self.ofport.get().into()))]
    }

    /// Returns the actions that send a probe to the host, and a copy of it back to the controller.
    /// The copy shows that the switch has executed them.
    #[must_use]
    pub fn probe_actions(&self) -> Vec<Action> {
        let mut actions = self.output_actions();
        actions.push(Kind::HostProbe.action(short_userdata()));
        actions
    }

    /// Parses a frame. Returns `None` if it does not belong to this probe.
    #[must_use]
    pub fn read(&self, frame: &[u8]) -> Option<Sighting> {
        let ip = Ethernet::parse(frame)?.ip()?;
        if let Some((message, _)) = ip.icmp() {
            let echo_reply = if ip.source.is_ipv4() { 0 } else { 129 };
            return match message {
                _ if ip.destination != self.source => None,
                _ if message == (echo_reply, 0) => Some(Sighting::Pinged),
                _ => (message == port_unreachable(ip.source)).then_some(Sighting::Refused),
            };
        }
        let (from, to) = ip.udp()?;
        match (ip.source, ip.destination) {
            ends if ends == (self.source, self.host) && from == PORT => Some(Sighting::Sent(to)),
            ends if ends == (self.host, self.node_ports()) && from == PORT => {
                Some(Sighting::Forwarded(to))
            }
            ends if ends == (self.host, self.source) && to == PORT => {
                Some(Sighting::Answered(from))
            }
            _ => None,
        }
    }

    /// The address that the host sends packets for its node ports to.
    fn node_ports(&self) -> IpAddr {
        match self.host {
            IpAddr::V4(_) => service::NODE_PORTS.0.into(),
            IpAddr::V6(_) => service::NODE_PORTS.1.into(),
        }
    }

    fn datagram(&self, source: IpAddr, from: u16, to: u16) -> Option<Vec<u8>> {
        self.envelope(source).udp((from, to), &[])
    }

    fn envelope(&self, source: IpAddr) -> Envelope {
        Envelope {
            hops: HOPS,
            ..Envelope::new((MAC, source), (self.mac, self.host))
        }
    }
}

/// Source port of probes.
const PORT: u16 = service::PROBES;
/// Distance between the node ports of consecutive probes. A prime number, so that all ports have
/// their turn.
const STRIDE: u32 = 7919;
/// TTL of probes: the host can forward them once. A host without its address would otherwise return
/// them until the TTL expires, or send them on to other networks.
const HOPS: u8 = 2;

#[cfg(test)]
mod tests;
