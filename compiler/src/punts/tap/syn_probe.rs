//! The probe of `weft trace --send`: a SYN out of a port's interface, to see whether a program
//! listens there.
//!
//! The answer ends at the controller, and a reset follows. So the program accepts no connection,
//! and the sender receives nothing.
//!
//! Must not: pass the pipeline, or use a source port that a client may have.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etherparse::{IpNumber, TcpHeader};
use openflow_rs::{Action, Field, Flow, Match, NO_BUFFER, PacketIn2, PacketOut, PortNo};
use weft_expr::{Mac, Packet, Symbol};
use weft_schema::service::PROBES;

use crate::network::unit::draft::physical_flow;
use crate::pipeline::{priority, table};
use crate::punts::packet::{Envelope, Ethernet, IP4, IP6};

/// A TCP probe of one address and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SynProbe {
    ofport: u16,
    ethernet_type: u16,
    source: (Mac, IpAddr),
    /// MAC of the probed address.
    mac: Mac,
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
        let mac = |symbol| packet.get(symbol).try_into().ok().map(Mac::from_bits);
        (packet.get(Symbol::IpProto) == IpNumber::TCP.0.into()).then_some(SynProbe {
            ofport,
            ethernet_type,
            mac: mac(Symbol::EthDst)?,
            source: (
                mac(Symbol::EthSrc)?,
                address(Symbol::Ip4Src, Symbol::Ip6Src)?,
            ),
            address: address(Symbol::Ip4Dst, Symbol::Ip6Dst)?,
            port: packet.get(Symbol::TcpDst).try_into().ok()?,
        })
    }

    /// Returns the *tap* for its answer: a temporary flow, to which the controller adds the action
    /// that reports the packet.
    #[must_use]
    pub fn tap(&self) -> Flow {
        let answers = Match::new()
            .exact(Field::InPort, self.ofport)
            .exact(Field::EthType, self.ethernet_type)
            .exact(Field::IpProto, IpNumber::TCP.0)
            .exact(Field::TcpSrc, self.port)
            .exact(Field::TcpDst, PROBES);
        // Below the tap of a capture, which also sees the answer.
        physical_flow(table::CLASSIFY, priority::PROBE_REPLY, answers, Vec::new())
    }

    /// Returns the SYN.
    #[must_use]
    pub fn request(&self) -> Option<PacketOut> {
        self.send(TcpHeader {
            syn: true,
            ..TcpHeader::new(PROBES, self.port, 0, u16::MAX)
        })
    }

    /// Returns the reset that ends the half-open connection.
    #[must_use]
    pub fn reset(&self) -> Option<PacketOut> {
        self.send(TcpHeader {
            rst: true,
            ..TcpHeader::new(PROBES, self.port, 1, u16::MAX)
        })
    }

    /// Returns whether a caught packet shows that a program listens. `None` if it is no answer to
    /// this probe.
    #[must_use]
    pub fn read(&self, caught: &PacketIn2) -> Option<bool> {
        let tcp = Ethernet::parse(&caught.packet)?.ip()?.tcp()?;
        let is_own = caught.metadata.exact_value(Field::InPort) == Some(self.ofport.into())
            && tcp.source_port() == self.port;
        (is_own && (tcp.syn() || tcp.rst())).then_some(!tcp.rst())
    }

    fn send(&self, header: TcpHeader) -> Option<PacketOut> {
        let envelope = Envelope::new(self.source, (self.mac, self.address));
        Some(PacketOut {
            buffer_id: NO_BUFFER,
            metadata: Match::new().exact(Field::InPortOxm, PortNo::CONTROLLER.0),
            actions: vec![Action::Output(PortNo::from_u16(self.ofport))],
            packet: Envelope {
                hops: 64,
                ..envelope
            }
            .tcp(header)?
            .into(),
        })
    }
}
