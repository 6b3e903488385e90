//! The probe of `weft trace --send`: a SYN out of a port's interface, to see whether a program listens there.
//!
//! The answer ends at the controller, and a reset follows. So the program accepts no connection, and the sender receives nothing.
//!
//! Must not: pass the pipeline, or use a source port that a client may have.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use openflow_rs::{Action, Field, Flow, Match, NO_BUFFER, PacketIn2, PacketOut, PortNo};
use weft_expr::{Packet, Symbol};
use weft_schema::service::PROBES;

use crate::pipeline::table;
use crate::punt::packet::{IP4, IP6, between};
use crate::unit::draft::physical_flow;

/// A TCP probe of one address and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SynProbe {
    ofport: u16,
    ethernet_type: u16,
    /// Destination and source.
    macs: Vec<u8>,
    source: IpAddr,
    /// The probed address.
    pub address: IpAddr,
    /// The probed port.
    pub port: u16,
}

impl SynProbe {
    /// Returns a probe like a packet that leaves by this OpenFlow port. `None` unless that is TCP.
    #[must_use]
    pub fn like(packet: &Packet, ofport: u16) -> Option<SynProbe> {
        let ethernet_type = packet.get(Symbol::EthType).try_into().ok()?;
        let address = |ipv4, ipv6| match ethernet_type {
            IP4 => Some(Ipv4Addr::from_bits(packet.get(ipv4).try_into().ok()?).into()),
            IP6 => Some(Ipv6Addr::from_bits(packet.get(ipv6)).into()),
            _ => None,
        };
        let macs = packet.get(Symbol::EthDst) << 48 | packet.get(Symbol::EthSrc);
        (packet.get(Symbol::IpProto) == TCP.into()).then_some(SynProbe {
            ofport,
            ethernet_type,
            macs: macs.to_be_bytes().get(4..)?.to_vec(),
            source: address(Symbol::Ip4Src, Symbol::Ip6Src)?,
            address: address(Symbol::Ip4Dst, Symbol::Ip6Dst)?,
            port: packet.get(Symbol::TcpDst).try_into().ok()?,
        })
    }

    /// Returns the tap for its answer.
    #[must_use]
    pub fn tap(&self) -> Flow {
        let answers = Match::new()
            .exact(Field::InPort, self.ofport)
            .exact(Field::EthType, self.ethernet_type)
            .exact(Field::IpProto, TCP)
            .exact(Field::TcpSrc, self.port)
            .exact(Field::TcpDst, PROBES);
        // Below the tap of a capture, which also sees the answer.
        physical_flow(table::CLASSIFY, u16::MAX - 1, answers, Vec::new())
    }

    /// Returns the SYN.
    #[must_use]
    pub fn request(&self) -> Option<PacketOut> {
        self.segment(SYN, 0)
    }

    /// Returns the reset that ends the half-open connection.
    #[must_use]
    pub fn reset(&self) -> Option<PacketOut> {
        self.segment(RST, 1)
    }

    /// Returns whether a caught packet shows that a program listens. `None` if it is no answer to this probe.
    #[must_use]
    pub fn read(&self, caught: &PacketIn2) -> Option<bool> {
        // The checksum is not verified, because a pod may leave it to its interface.
        let ip = caught.packet.get(super::HEADER..)?;
        let tcp = ip.get(
            match self.ethernet_type {
                IP4 => usize::from(ip.first()? & 0xf) * 4,
                _ => 40,
            }..,
        )?;
        let is_own = caught.metadata.exact_value(Field::InPort) == Some(self.ofport.into())
            && tcp.starts_with(&self.port.to_be_bytes());
        let flags = tcp.get(13)? & (SYN | RST);
        (is_own && flags != 0).then_some(flags == SYN)
    }

    fn segment(&self, flags: u8, sequence: u32) -> Option<PacketOut> {
        let header = [
            &PROBES.to_be_bytes()[..],
            &self.port.to_be_bytes(),
            &sequence.to_be_bytes(),
            &[0, 0, 0, 0, 5 << 4, flags, 0xff, 0xff, 0, 0, 0, 0],
        ];
        let ip = between(self.source, self.address, 64, TCP, header.concat(), 16)?;
        Some(PacketOut {
            buffer_id: NO_BUFFER,
            metadata: Match::new().exact(Field::InPortOxm, PortNo::CONTROLLER.0),
            actions: vec![Action::Output(PortNo::from_u16(self.ofport))],
            packet: [&self.macs[..], &self.ethernet_type.to_be_bytes(), &ip]
                .concat()
                .into(),
        })
    }
}

const TCP: u8 = 6;
const SYN: u8 = 2;
const RST: u8 = 4;
