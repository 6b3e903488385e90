//! The packets of a health check: the probes that the controller sends, and the answers to them. A
//! *session* is the controller's connection to one node.
//!
//! ```text
//!   session ──packet-out: SYN, or a datagram──▶ output of the port ──▶ endpoint
//!   session ◀──controller(userdata = HealthCheck)── a flow of the port ◀── SYN ACK · RST · port unreachable
//! ```
//!
//! Neither probes nor answers pass through the logical network. A flow in the first table matches
//! the answers, by both addresses and by the port that probes come from, and sends them to the
//! controller. Its userdata is a [`HealthCheck`], which contains all that a session needs to probe
//! the endpoint. So the endpoint is probed by the session of the node that has this flow, and by no
//! other.
//!
//! Wire format: version, opcode, protocol, family, then the other fields of [`HealthCheck`] with
//! fixed widths. The port's name takes the rest.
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

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use etherparse::{IpNumber, TcpHeader};
use openflow_rs::{Action, Field};
use weft_expr::Mac;
use weft_schema::health_check::{Endpoint, Pace, Protocol};

use crate::network::node::Ofport;
use crate::output::lowering::resubmit;
use crate::pipeline::{DatapathKey, PortKey, register, table};
use crate::punts::packet::kind::Kind;
use crate::punts::packet::userdata::{family, put_address, take, take_address, take_u16};
use crate::punts::packet::{Envelope, Ethernet};

/// An endpoint, and how to probe it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthCheck {
    /// Times between probes, and the number of equal results that decide.
    pub pace: Pace,
    /// MAC of the endpoint's port.
    pub mac: Mac,
    /// Key of the port's switch.
    pub datapath: DatapathKey,
    /// Key of the port in that switch.
    pub port: PortKey,
    /// OpenFlow number of the port on its node's bridge.
    pub ofport: Ofport,
    /// Source address of the probes, of the endpoint's family.
    pub source: IpAddr,
    /// The endpoint.
    pub endpoint: Endpoint,
}

/// Distinguishes a probe from others to the same endpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Token {
    /// Lower 8 bits of the probe's source port. The upper 8 bits are those of [`SOURCE_PORTS`].
    pub port: u8,
    /// TCP sequence number of the probe. Not used with UDP.
    pub sequence: u32,
}

/// An endpoint's answer to a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answer {
    /// Protocol of the probe.
    pub protocol: Protocol,
    /// Address and port that were probed.
    pub endpoint: SocketAddr,
    /// Lower 8 bits of the port that the probe came from.
    pub port: u8,
    /// The kind of answer.
    pub said: Response,
}

/// The kind of an [`Answer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Response {
    /// The endpoint accepts a TCP connection. Contains the probe's sequence number.
    Accepted(u32),
    /// The endpoint has sent a UDP datagram.
    Something,
    /// Nothing listens on the port.
    Refused,
}

/// Source ports of probes: those with these upper 8 bits.
pub const SOURCE_PORTS: u16 = 0xc000;
/// Mask of the upper 8 bits of [`SOURCE_PORTS`].
pub const SOURCE_PORTS_MASK: u16 = 0xff00;
/// Source MAC of probes, locally administered. If no port has the source address of the probes,
/// flows resolve it to this MAC.
pub const MAC: Mac = Mac([0x0a, 0x77, 0x65, 0x66, 0x74, 0x01]);

impl HealthCheck {
    /// Encodes the health check as userdata.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let protocol = match self.endpoint.protocol {
            Protocol::Tcp => IpNumber::TCP,
            Protocol::Udp => IpNumber::UDP,
        };
        let mut bytes = Kind::HealthCheck.userdata(&[protocol.0, family(self.source)]);
        for time in [self.pace.interval, self.pace.timeout] {
            bytes.put_u16(u16::try_from(time.as_secs()).unwrap_or(u16::MAX));
        }
        bytes.put_u16(self.pace.success_count);
        bytes.put_u16(self.pace.failure_count);
        bytes.put_slice(&self.mac.0);
        bytes.put_u32(self.datapath.get());
        bytes.put_u16(self.port.get());
        bytes.put_u16(self.ofport.get());
        bytes.put_u16(self.endpoint.address.port());
        put_address(&mut bytes, self.source);
        put_address(&mut bytes, self.endpoint.address.ip());
        bytes.put_slice(self.endpoint.port.as_bytes());
        bytes.into()
    }

    /// Decodes userdata. Returns `None` if it is not that of a health check, or if it is that of an
    /// ICMP error about one ([`HealthCheck::icmp_userdata`]).
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<HealthCheck> {
        let mut rest = Kind::HealthCheck.body(userdata)?;
        let [protocol, family] = take(&mut rest)?;
        let protocol = match IpNumber(protocol) {
            IpNumber::TCP => Protocol::Tcp,
            IpNumber::UDP => Protocol::Udp,
            _ => return None,
        };
        let mut short = || take_u16(&mut rest);
        let pace = Pace {
            interval: Duration::from_secs(short()?.into()),
            timeout: Duration::from_secs(short()?.into()),
            success_count: short()?,
            failure_count: short()?,
        };
        let mac = Mac(take(&mut rest)?);
        let datapath = DatapathKey::new(u32::from_be_bytes(take(&mut rest)?))?;
        let mut short = || take_u16(&mut rest);
        let (port, ofport) = (PortKey::port(short()?)?, Ofport::new(short()?)?);
        let number = short()?;
        let mut address = || take_address(&mut rest, family);
        let (source, address) = (address()?, address()?);
        Some(HealthCheck {
            pace,
            mac,
            datapath,
            port,
            ofport,
            source,
            endpoint: Endpoint {
                port: String::from_utf8(rest.to_vec()).ok()?,
                protocol,
                address: SocketAddr::new(address, number),
            },
        })
    }

    /// Returns whether a packet with this userdata is an answer to a probe.
    #[must_use]
    pub fn is_answer(userdata: &[u8]) -> bool {
        Kind::of(userdata) == Some(Kind::HealthCheck)
    }

    /// Returns the userdata of flows for ICMP errors. The probed port is known only from the packet
    /// that such an error quotes.
    #[must_use]
    pub fn icmp_userdata() -> Vec<u8> {
        Kind::HealthCheck.userdata(&[])
    }

    /// Returns the frame of a probe.
    #[must_use]
    pub fn probe(&self, token: Token) -> Option<Vec<u8>> {
        match self.endpoint.protocol {
            Protocol::Tcp => self.envelope().tcp(TcpHeader {
                syn: true,
                ..self.segment(token)
            }),
            // Some servers ignore an empty datagram.
            Protocol::Udp => self.envelope().udp(self.ports(token), &[0; 8]),
        }
    }

    /// Returns the frame that resets a connection after the endpoint has accepted it.
    #[must_use]
    pub fn reset(&self, token: Token) -> Option<Vec<u8>> {
        let sequence = token.sequence.wrapping_add(1);
        let header = self.segment(Token { sequence, ..token });
        self.envelope().tcp(TcpHeader {
            rst: true,
            ..header
        })
    }

    /// Returns the actions that send a frame out of the port, past the logical network.
    #[must_use]
    pub fn output_actions(&self) -> Vec<Action> {
        vec![
            Action::set(Field::Metadata, self.datapath.get()),
            Action::set(Field::Reg(register::OUTPORT), self.port.get()),
            Action::set(Field::Reg(register::OFPORT), self.ofport.get()),
            resubmit(table::DELIVER),
        ]
    }

    /// Returns a TCP header without flags.
    fn segment(&self, token: Token) -> TcpHeader {
        let (from, to) = self.ports(token);
        TcpHeader::new(from, to, token.sequence, u16::MAX)
    }

    fn ports(&self, token: Token) -> (u16, u16) {
        (
            SOURCE_PORTS | u16::from(token.port),
            self.endpoint.address.port(),
        )
    }

    fn envelope(&self) -> Envelope {
        Envelope::new((MAC, self.source), (self.mac, self.endpoint.address.ip()))
    }
}

impl Answer {
    /// Parses a frame. Returns `None` if it is not an answer to a probe.
    #[must_use]
    pub fn read(frame: &[u8]) -> Option<Answer> {
        let ip = Ethernet::parse(frame)?.ip()?;
        if let Some(probe) = ip.quoted() {
            let (from, to) = probe.udp()?;
            let endpoint = SocketAddr::new(probe.destination, to);
            return Answer::new(Protocol::Udp, endpoint, from, Response::Refused);
        }
        let (protocol, said) = match ip.tcp() {
            Some(tcp) if tcp.rst() => (Protocol::Tcp, Response::Refused),
            Some(tcp) if tcp.syn() && tcp.ack() => {
                let sequence = tcp.acknowledgment_number().wrapping_sub(1);
                (Protocol::Tcp, Response::Accepted(sequence))
            }
            _ if ip.protocol == IpNumber::UDP => (Protocol::Udp, Response::Something),
            _ => return None,
        };
        let (from, to) = ip.ports()?;
        Answer::new(protocol, SocketAddr::new(ip.source, from), to, said)
    }

    fn new(
        protocol: Protocol,
        endpoint: SocketAddr,
        probe_port: u16,
        said: Response,
    ) -> Option<Answer> {
        let [high, port] = probe_port.to_be_bytes();
        let is_probed = [high, 0] == SOURCE_PORTS.to_be_bytes();
        is_probed.then_some(Answer {
            protocol,
            endpoint,
            port,
            said,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interpret::frame::Frame;
    use crate::punts::punt::{Opcode, Request, packet};
    use weft_expr::Symbol;

    fn check(protocol: Protocol, source: &str, endpoint: &str) -> HealthCheck {
        HealthCheck {
            pace: Pace {
                interval: Duration::from_secs(5),
                timeout: Duration::from_secs(3),
                success_count: 1,
                failure_count: 2,
            },
            mac: Mac([2, 0, 0, 0, 0, 9]),
            datapath: DatapathKey::new(7).unwrap(),
            port: PortKey::port(8).unwrap(),
            ofport: Ofport::new(9).unwrap(),
            source: source.parse().unwrap(),
            endpoint: Endpoint {
                port: "sw0-p1".to_owned(),
                protocol,
                address: endpoint.parse().unwrap(),
            },
        }
    }

    fn checks() -> [HealthCheck; 4] {
        [Protocol::Tcp, Protocol::Udp]
            .map(|protocol| {
                [("10.0.0.2", "10.0.0.4:80"), ("fd00::2", "[fd00::4]:80")]
                    .map(|(source, endpoint)| check(protocol, source, endpoint))
            })
            .concat()
            .try_into()
            .unwrap()
    }

    const TOKEN: Token = Token {
        port: 0x17,
        sequence: u32::MAX,
    };

    #[test]
    fn a_health_check_survives_encoding_and_other_userdata_is_none() {
        for check in checks() {
            let bytes = check.encode();
            assert!(HealthCheck::is_answer(&bytes));
            assert_eq!(HealthCheck::decode(&bytes), Some(check));
            for end in 0..bytes.len() - "sw0-p1".len() {
                assert_eq!(HealthCheck::decode(&bytes[..end]), None);
            }
        }
        let icmp = HealthCheck::icmp_userdata();
        assert!(HealthCheck::is_answer(&icmp));
        assert_eq!(HealthCheck::decode(&icmp), None);
        assert!(!HealthCheck::is_answer(&[1, 4, 0, 0]));
    }

    /// Exchanges source and destination of a frame, as an answer does.
    fn reversed(frame: &Frame) -> Frame {
        let mut reversed = frame.clone();
        for (left, right) in [
            (Symbol::EthSrc, Symbol::EthDst),
            (Symbol::Ip4Src, Symbol::Ip4Dst),
            (Symbol::Ip6Src, Symbol::Ip6Dst),
            (Symbol::TcpSrc, Symbol::TcpDst),
            (Symbol::UdpSrc, Symbol::UdpDst),
        ] {
            reversed.fields.set(left, frame.fields.get(right));
            reversed.fields.set(right, frame.fields.get(left));
        }
        reversed
    }

    #[test]
    fn probes_are_valid_packets_and_their_answers_are_parsed() {
        for check in checks() {
            let bytes = check.probe(TOKEN).expect("a frame");
            // Parsing verifies checksums and lengths.
            let frame = Frame::parse(&bytes).expect("a valid frame");
            let refusal = Request {
                opcode: Opcode::Reject,
                message: (0, 0),
                frag_mtu: 0,
                actions: Vec::new(),
            };
            let refusal = packet::make(&refusal, &bytes).expect("a refusal");
            let refusal = Answer::read(&refusal).expect("an answer");
            assert_eq!((refusal.said, refusal.port), (Response::Refused, 0x17));
            assert_eq!(refusal.endpoint, check.endpoint.address);
            let answer = Answer::read(&reversed(&frame).build());
            match check.endpoint.protocol {
                // A SYN without ACK is not an answer.
                Protocol::Tcp => assert_eq!(answer, None),
                Protocol::Udp => {
                    let answer = answer.expect("an answer");
                    assert_eq!((answer.said, answer.port), (Response::Something, 0x17));
                    assert_eq!(answer.endpoint, check.endpoint.address);
                }
            }
        }
    }
}
