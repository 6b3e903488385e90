//! The datagrams in which a replica of the proxy reports its counts of requests.
//!
//! ```text
//!   replica ─UDP to Report::PORT─▶ classify ─▶ controller ─receipt─▶ the replica's port
//! ```
//!
//! Invariant: only the port of a replica has the flow, so no other pod can add to the record.

use openflow_rs::{Action, Field, Match, PacketIn2};
use weft_requests::internal::Report;

use super::packet::kind::{Kind, PROXY_REPORTS};
use super::packet::{Envelope, Ethernet, IP4, IP6};
use crate::Ofport;

/// A received report.
#[derive(Debug)]
pub struct ProxyDatagram<'a> {
    /// The replica's port.
    pub ofport: Ofport,
    /// The payload.
    pub payload: &'a [u8],
    back: (Envelope, (u16, u16)),
}

impl<'a> ProxyDatagram<'a> {
    /// Reads a packet. `None` unless it is a whole datagram from the flow for reports.
    #[must_use]
    pub fn of(packet: &'a PacketIn2) -> Option<Self> {
        let ofport = Kind::ProxyReport.body(&packet.userdata)?.try_into().ok()?;
        let frame = Ethernet::parse(&packet.packet)?;
        let ip = frame.ip()?;
        let (from, to) = ip.udp()?;
        let back = Envelope::new(
            (frame.destination, ip.destination),
            (frame.source, ip.source),
        );
        Some(Self {
            ofport: Ofport::new(u16::from_be_bytes(ofport))?,
            payload: ip.datagram()?,
            back: (back, (to, from)),
        })
    }

    /// Returns the frame of a reply.
    #[must_use]
    pub fn reply(&self, payload: &[u8]) -> Option<Vec<u8>> {
        self.back.0.udp(self.back.1, payload)
    }
}

/// Returns the matches and actions for the reports from a replica's port.
pub(crate) fn flows(ofport: u16) -> [(Match, Vec<Action>); 2] {
    [IP4, IP6].map(|family| {
        let matches = Match::new()
            .exact(Field::InPort, ofport)
            .exact(Field::EthType, family)
            .exact(Field::IpProto, UDP)
            .exact(Field::UdpDst, Report::PORT);
        let userdata = Kind::ProxyReport.userdata(&ofport.to_be_bytes());
        (matches, vec![PROXY_REPORTS.action(ofport, userdata)])
    })
}

const UDP: u8 = 17;
