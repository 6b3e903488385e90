//! The advertisement of one router port: as the userdata of a flow, and as a packet.
//!
//! Wire format of the userdata: version, opcode, the router's MAC, the shortest and the longest
//! interval with 2 bytes each, and the message from its hop limit on.
//!
//! Invariant: decoding accepts any bytes and never panics.

use std::net::{IpAddr, Ipv6Addr};

use weft_expr::Mac;

use crate::network::model::address::link_local;
use crate::punts::packet::kind::Kind;
use crate::punts::packet::userdata::{take, take_u16};
use crate::punts::packet::{Envelope, Ethernet};

/// The content and the schedule of a router port's advertisements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advertisement {
    pub(super) mac: Mac,
    /// The shortest and the longest pause between periodic advertisements, in seconds. `None` if
    /// the port only replies to solicitations.
    pub interval: Option<(u16, u16)>,
    /// Hop limit, flags and router lifetime.
    pub(super) header: [u8; 4],
    /// The options as they are sent. At most [`Advertisement::OPTIONS_MAX`] bytes.
    pub(super) options: Vec<u8>,
}

impl Advertisement {
    /// With these bytes of options, a packet has the smallest MTU of IPv6.
    pub(super) const OPTIONS_MAX: usize = 1280 - 40 - 16;

    /// Encodes the advertisement as userdata.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (shortest, longest) = self.interval.unwrap_or_default();
        let interval = [shortest.to_be_bytes(), longest.to_be_bytes()].concat();
        let parts = [&self.mac.0[..], &interval, &self.header, &self.options];
        Kind::RouterSolicitation.userdata(&parts.concat())
    }

    /// Decodes userdata. `None` if it does not describe an advertisement.
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<Advertisement> {
        let mut rest = Kind::RouterSolicitation.body(userdata)?;
        let mac = Mac(take(&mut rest)?);
        let (shortest, longest) = (take_u16(&mut rest)?, take_u16(&mut rest)?);
        let header = take(&mut rest)?;
        (rest.len() <= Advertisement::OPTIONS_MAX).then(|| Advertisement {
            mac,
            interval: (0 < shortest && shortest <= longest).then_some((shortest, longest)),
            header,
            options: rest.to_vec(),
        })
    }

    /// Returns the frame that replies to a solicitation. `None` for any other frame.
    #[must_use]
    pub fn reply(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let ethernet = Ethernet::parse(frame)?;
        let ip = ethernet.ip()?;
        let ((SOLICITATION, 0), _) = ip.icmp()? else {
            return None;
        };
        match ip.source.is_unspecified() {
            true => self.periodic(),
            false => self.frame((ethernet.source, ip.source)),
        }
    }

    /// Returns the frame to all nodes.
    #[must_use]
    pub fn periodic(&self) -> Option<Vec<u8>> {
        let all_nodes = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
        self.frame((Mac([0x33, 0x33, 0, 0, 0, 1]), all_nodes.into()))
    }

    fn frame(&self, destination: (Mac, IpAddr)) -> Option<Vec<u8>> {
        let envelope = Envelope::new((self.mac, link_local(self.mac).into()), destination);
        // The reachable time and the retransmission timer are left to the host.
        let payload = [&[0; 8], &self.options[..]].concat();
        envelope.icmp((TYPE, 0), u32::from_be_bytes(self.header), &payload)
    }
}

// Types of ICMPv6.
const SOLICITATION: u8 = 133;
pub(super) const TYPE: u8 = 134;
