//! Finds DNS messages in the packets that a switch copies to the controller.
//!
//! A UDP datagram is one message. On a TCP connection, each message follows its length, and may
//! span segments. A connection is followed from its SYN-ACK, and only without a gap. Otherwise the
//! data of a record, which anybody can publish, could be taken for the start of a message.

use std::collections::VecDeque;
use std::net::IpAddr;

use etherparse::UdpHeader;
use openflow_rs::{Field, PacketIn2};

use super::answer::DnsAnswer;
use super::rule::SendingPort;
use crate::network::node::Ofport;
use crate::pipeline::register;
use crate::punts::packet::Ethernet;

/// The receiver of a copied packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DnsCopy {
    /// The port that has asked.
    pub port: SendingPort,
    /// Its OpenFlow port.
    pub ofport: Ofport,
}

impl DnsCopy {
    /// Reads the metadata of a packet-in.
    #[must_use]
    pub fn of(packet: &PacketIn2) -> Option<DnsCopy> {
        let ofport = packet.metadata.exact_value(Field::Reg(register::OFPORT))?;
        Some(DnsCopy {
            port: SendingPort::of(&packet.metadata, register::OUTPORT)?,
            ofport: Ofport::new(ofport.try_into().ok()?)?,
        })
    }
}

/// The TCP connections of one port to DNS servers, from the least recently used one on.
#[derive(Debug, Default)]
pub struct DnsStreams(VecDeque<Stream>);

#[derive(Debug)]
struct Stream {
    /// The server's address and the client's port.
    ends: (IpAddr, u16),
    /// The sequence number of the next byte.
    next: u32,
    /// The start of a message, with its length.
    pending: Vec<u8>,
}

impl DnsStreams {
    /// Most connections that are followed.
    pub const STREAMS_MAX: usize = 64;
    /// Most bytes of incomplete messages in all connections together.
    pub const BYTES_MAX: usize = 32 << 10;

    /// Takes a frame from a server, and returns the answers that it completes.
    pub fn answers(&mut self, frame: &[u8]) -> Vec<DnsAnswer> {
        self.take(frame).unwrap_or_default()
    }

    /// Returns the numbers of connections and of bytes that are kept.
    #[must_use]
    pub fn size(&self) -> (usize, usize) {
        (self.0.len(), self.0.iter().map(|it| it.pending.len()).sum())
    }

    fn take(&mut self, frame: &[u8]) -> Option<Vec<DnsAnswer>> {
        let ip = Ethernet::parse(frame)?
            .ip()
            .filter(|it| !it.is_later_fragment)?;
        if ip.udp().is_some() {
            return Some(vec![DnsAnswer::parse(ip.transport.get(UdpHeader::LEN..)?)?]);
        }
        let tcp = ip.tcp()?;
        let ends = (ip.source, tcp.destination_port());
        let known = self.0.iter().position(|it| it.ends == ends);
        let known = known.and_then(|at| self.0.remove(at));
        let first = tcp.sequence_number().wrapping_add(tcp.syn().into());
        let mut stream = match tcp.syn() {
            true => Stream {
                ends,
                next: first,
                pending: Vec::new(),
            },
            false => known?,
        };
        let answers = stream.append(first, ip.transport.get(tcp.slice().len()..)?);
        if !tcp.fin() && !tcp.rst() {
            self.0.push_back(stream);
        }
        // Idle connections go first if there are too many, but dropping them would free no bytes.
        while self.size().1 > DnsStreams::BYTES_MAX {
            let oldest = self.0.iter().position(|it| !it.pending.is_empty())?;
            self.0.remove(oldest);
        }
        if self.0.len() > DnsStreams::STREAMS_MAX {
            self.0.pop_front();
        }
        Some(answers)
    }
}

impl Stream {
    /// Appends the new part of a segment that starts at the sequence number `first`. After a gap,
    /// the segment has no such part.
    fn append(&mut self, first: u32, data: &[u8]) -> Vec<DnsAnswer> {
        let repeated = usize::try_from(self.next.wrapping_sub(first)).ok();
        let new = repeated.and_then(|it| data.get(it..)).unwrap_or_default();
        self.next = self.next.wrapping_add(new.len().try_into().unwrap_or(0));
        self.pending.extend(new);
        let (mut rest, mut answers) = (self.pending.as_slice(), Vec::new());
        while let Some((length, after)) = rest.split_first_chunk()
            && let Some((message, after)) =
                after.split_at_checked(u16::from_be_bytes(*length).into())
        {
            answers.extend(DnsAnswer::parse(message));
            rest = after;
        }
        self.pending = rest.to_vec();
        answers
    }
}
