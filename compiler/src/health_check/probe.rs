//! The packets of a health check: the probes that a session sends, and the answers to them.
//!
//! ```text
//!   session ──packet-out: SYN, or a datagram──▶ output of the port ──▶ endpoint
//!   session ◀──controller(userdata = HealthCheck)── a flow of the port ◀── SYN ACK · RST · port unreachable
//! ```
//!
//! Neither probes nor answers pass through the logical network. A flow in the first table matches the answers, by both addresses and by the port
//! that probes come from, and sends them to the controller. Its userdata is a [`HealthCheck`], which contains all that a session needs to probe
//! the endpoint. So the endpoint is probed by the session of the node that has this flow, and by no other.
//!
//! Wire format: version, opcode, protocol, family, then the other fields of [`HealthCheck`] with fixed widths. The port's name takes the rest.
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

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use openflow_rs::{Action, Field};
use weft_expr::Mac;
use weft_schema::health_check::{Endpoint, Pace, Protocol};

use crate::node::Ofport;
use crate::pipeline::{DatapathKey, PortKey, register, table};
use crate::punt::VERSION;
use crate::punt::packet::{self, ACK, HOPS_MAX, ICMP, ICMP6, IP4, IP6, RST, SYN, TCP, UDP};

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
/// Source MAC of probes, locally administered. If no port has the source address of the probes, flows resolve it to this MAC.
pub const MAC: Mac = Mac([0x0a, 0x77, 0x65, 0x66, 0x74, 0x01]);

impl HealthCheck {
    /// Encodes the health check as userdata.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        let family = if self.source.is_ipv4() { 4 } else { 6 };
        let protocol = match self.endpoint.protocol {
            Protocol::Tcp => TCP,
            Protocol::Udp => UDP,
        };
        bytes.put_slice(&[VERSION, OPCODE, protocol, family]);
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
        for address in [self.source, self.endpoint.address.ip()] {
            match address {
                IpAddr::V4(address) => bytes.put_slice(&address.octets()),
                IpAddr::V6(address) => bytes.put_slice(&address.octets()),
            }
        }
        bytes.put_slice(self.endpoint.port.as_bytes());
        bytes.freeze()
    }

    /// Decodes userdata. Returns `None` if it is not that of a health check, or of an ICMP error about one ([`HealthCheck::icmp_userdata`]).
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<HealthCheck> {
        let mut rest = userdata;
        let [VERSION, OPCODE, protocol, family] = take(&mut rest)? else {
            return None;
        };
        let protocol = match protocol {
            TCP => Protocol::Tcp,
            UDP => Protocol::Udp,
            _ => return None,
        };
        let mut short = || take(&mut rest).map(u16::from_be_bytes);
        let pace = Pace {
            interval: Duration::from_secs(short()?.into()),
            timeout: Duration::from_secs(short()?.into()),
            success_count: short()?,
            failure_count: short()?,
        };
        let mac = Mac(take(&mut rest)?);
        let datapath = DatapathKey::new(u32::from_be_bytes(take(&mut rest)?))?;
        let mut short = || take(&mut rest).map(u16::from_be_bytes);
        let (port, ofport) = (PortKey::port(short()?)?, Ofport::new(short()?)?);
        let number = short()?;
        let mut address = || -> Option<IpAddr> {
            match family {
                4 => take::<4>(&mut rest).map(|bytes| Ipv4Addr::from(bytes).into()),
                6 => take::<16>(&mut rest).map(|bytes| Ipv6Addr::from(bytes).into()),
                _ => None,
            }
        };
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
        userdata.starts_with(&[VERSION, OPCODE])
    }

    /// Returns the userdata of flows for ICMP errors. The probed port is known only from the packet that such an error quotes.
    #[must_use]
    pub fn icmp_userdata() -> Vec<u8> {
        vec![VERSION, OPCODE]
    }

    /// Returns the frame of a probe.
    #[must_use]
    pub fn probe(&self, token: Token) -> Option<Vec<u8>> {
        match self.endpoint.protocol {
            Protocol::Tcp => self.segment(token, SYN),
            Protocol::Udp => {
                let mut message = self.ports(token);
                // Length, checksum, and 8 bytes of data: some servers ignore an empty datagram.
                message.extend_from_slice(&[0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
                self.frame(UDP, message, 6)
            }
        }
    }

    /// Returns the frame that resets a connection after the endpoint has accepted it.
    #[must_use]
    pub fn reset(&self, token: Token) -> Option<Vec<u8>> {
        let sequence = token.sequence.wrapping_add(1);
        self.segment(Token { sequence, ..token }, RST)
    }

    /// Returns the actions that send a frame out of the port, past the logical network.
    #[must_use]
    pub fn output_actions(&self) -> Vec<Action> {
        vec![
            Action::set(Field::Metadata, self.datapath.get()),
            Action::set(Field::Reg(register::OUTPORT), self.port.get()),
            Action::set(Field::Reg(register::OFPORT), self.ofport.get()),
            Action::Resubmit {
                table: table::DELIVER.get(),
            },
        ]
    }

    fn segment(&self, token: Token, flags: u8) -> Option<Vec<u8>> {
        let mut message = self.ports(token);
        message.extend_from_slice(&token.sequence.to_be_bytes());
        message.extend_from_slice(&[0, 0, 0, 0, 5 << 4, flags, 0xff, 0xff, 0, 0, 0, 0]);
        self.frame(TCP, message, 16)
    }

    fn ports(&self, token: Token) -> Vec<u8> {
        let (from, to) = (
            SOURCE_PORTS | u16::from(token.port),
            self.endpoint.address.port(),
        );
        [from.to_be_bytes(), to.to_be_bytes()].concat()
    }

    fn frame(&self, protocol: u8, message: Vec<u8>, sum_at: usize) -> Option<Vec<u8>> {
        let destination = self.endpoint.address.ip();
        let kind = if destination.is_ipv4() { IP4 } else { IP6 };
        let packet = packet::between(
            self.source,
            destination,
            HOPS_MAX,
            protocol,
            message,
            sum_at,
        )?;
        Some([&self.mac.0[..], &MAC.0, &kind.to_be_bytes(), &packet].concat())
    }
}

impl Answer {
    /// Parses a frame. Returns `None` if it is not an answer to a probe.
    #[must_use]
    pub fn read(frame: &[u8]) -> Option<Answer> {
        let mut rest = frame.get(12..)?;
        let ip = Header::read(u16::from_be_bytes(take(&mut rest)?), rest)?;
        let mut rest = ip.payload;
        match ip.protocol {
            TCP | UDP => {
                let (from, to) = (short(&mut rest)?, short(&mut rest)?);
                let protocol = if ip.protocol == TCP {
                    Protocol::Tcp
                } else {
                    Protocol::Udp
                };
                let said = match protocol {
                    Protocol::Udp => Response::Something,
                    Protocol::Tcp => {
                        let _sequence: [u8; 4] = take(&mut rest)?;
                        let acknowledged = u32::from_be_bytes(take(&mut rest)?);
                        let [_, flags] = take(&mut rest)?;
                        match flags & (SYN | ACK | RST) {
                            flags if flags & RST != 0 => Response::Refused,
                            flags if flags == SYN | ACK => {
                                Response::Accepted(acknowledged.wrapping_sub(1))
                            }
                            _ => return None,
                        }
                    }
                };
                Answer::new(protocol, SocketAddr::new(ip.source, from), to, said)
            }
            ICMP | ICMP6 => {
                // Type, code, checksum and 4 unused bytes. The quoted probe follows.
                let _message: [u8; 8] = take(&mut rest)?;
                let kind = if ip.source.is_ipv4() { IP4 } else { IP6 };
                let sent = Header::read(kind, rest).filter(|sent| sent.protocol == UDP)?;
                let mut rest = sent.payload;
                let (from, to) = (short(&mut rest)?, short(&mut rest)?);
                let endpoint = SocketAddr::new(sent.destination, to);
                Answer::new(Protocol::Udp, endpoint, from, Response::Refused)
            }
            _ => None,
        }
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

/// Fields of an IP header, and its payload. IPv6 extension headers are not supported: answers to probes have none.
pub(crate) struct Header<'a> {
    pub(crate) protocol: u8,
    pub(crate) source: IpAddr,
    pub(crate) destination: IpAddr,
    pub(crate) payload: &'a [u8],
}

impl Header<'_> {
    /// Parses a packet of this Ethernet type.
    pub(crate) fn read(kind: u16, packet: &[u8]) -> Option<Header<'_>> {
        match kind {
            IP4 => {
                let length = usize::from(packet.first()? & 0xf).checked_mul(4)?;
                let address = |at: usize| -> Option<IpAddr> {
                    let bytes = packet.get(at..at.checked_add(4)?)?;
                    Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into())
                };
                Some(Header {
                    protocol: *packet.get(9)?,
                    source: address(12)?,
                    destination: address(16)?,
                    payload: packet.get(length.max(20)..)?,
                })
            }
            IP6 => {
                let address = |at: usize| -> Option<IpAddr> {
                    let bytes = packet.get(at..at.checked_add(16)?)?;
                    Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into())
                };
                Some(Header {
                    protocol: *packet.get(6)?,
                    source: address(8)?,
                    destination: address(24)?,
                    payload: packet.get(40..)?,
                })
            }
            _ => None,
        }
    }
}

pub(crate) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

fn short(rest: &mut &[u8]) -> Option<u16> {
    take(rest).map(u16::from_be_bytes)
}

/// Marks the userdata of health checks. [`crate::punt::Opcode`] does not use this value.
const OPCODE: u8 = 5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interpret::frame::Frame;
    use crate::punt::{Opcode, Request};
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
