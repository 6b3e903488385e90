//! Decides about a DNS query that the switch has paused, because a rule allows only some names.
//!
//! A *ticket* is a number that stands for the names of one rule. The controller knows the names,
//! and only the switch knows whether a rule also has the query's server as a peer. So the query
//! resumes with the ticket of a rule that has its name. If no ACL accepts that ticket, the switch
//! pauses the query again, and it gets the next one. After the last one it is refused.
//!
//! Must not: send a refusal through connection tracking. The client's next query could then pass
//! as a reply.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use domain::base::iana::{Opcode, Rcode};
use domain::base::{Message, MessageBuilder};
use domain::dep::octseq::Array;
use openflow_rs::{Field, Match, PacketIn2, PortNo};
use weft_schema::internal::domain_name::Pattern;

use super::answer::text;
use super::rule::SendingPort;
use crate::pipeline::register;
use crate::punts::packet::{Envelope, Ethernet};

/// The names that a port may ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueryRules {
    /// The port.
    pub port: SendingPort,
    /// Each name, with the tickets of the rules that have it.
    pub tickets: BTreeMap<Pattern, BTreeSet<u32>>,
}

/// The fate of a query.
#[derive(PartialEq, Eq, Debug)]
pub enum Decision {
    /// The switch evaluates the port's ACLs again, with this metadata.
    Resume(Match),
    /// This frame goes straight to this port, in the name of the server.
    Refuse(PortNo, Vec<u8>),
}

impl QueryRules {
    /// Returns the port that has sent a paused query.
    #[must_use]
    pub fn sender(paused: &PacketIn2) -> Option<SendingPort> {
        paused.continuation.as_ref()?;
        SendingPort::of(&paused.metadata, register::INPORT)
    }

    /// `None` drops a packet that is no query with one question.
    #[must_use]
    pub fn decide(&self, frame: &[u8], metadata: &Match) -> Option<Decision> {
        let ethernet = Ethernet::parse(frame)?;
        let ip = ethernet.ip()?;
        let ((client, server), query) = (ip.udp()?, Message::from_slice(ip.datagram()?).ok()?);
        if query.header().qr() || query.header().opcode() != Opcode::QUERY {
            return None;
        }
        let name = text(query.sole_question().ok()?.qname());
        let tickets = Pattern::look_up(&name, |it| self.tickets.range(it)).flat_map(|it| it.1);
        let tickets = BTreeSet::from_iter(tickets.map(|it| u128::from(*it)));
        let field = Field::Reg(register::TICKET);
        let tried = metadata
            .exact_value(field)
            .filter(|it| tickets.contains(it));
        if let Some(next) = tickets.iter().find(|it| Some(**it) > tried) {
            let mut metadata = metadata.clone();
            metadata.insert(field, *next, field.all_ones());
            return Some(Decision::Resume(metadata));
        }
        let builder = MessageBuilder::from_target(Array::<512>::new()).ok()?;
        let refusal = builder.start_answer(query, Rcode::REFUSED).ok()?;
        // The client knows the server by its address before load balancing.
        let (address, port) = asked(metadata).unwrap_or((ip.destination, server));
        let from = (ethernet.destination, address);
        let envelope = Envelope::new(from, (ethernet.source, ip.source));
        let ofport = metadata.exact_value(Field::Reg(register::OFPORT))? & 0xffff;
        let frame = envelope.udp((port, client), refusal.as_slice())?;
        Some(Decision::Refuse(PortNo(ofport.try_into().ok()?), frame))
    }
}

/// Returns the destination with which a tracked packet's connection began.
fn asked(metadata: &Match) -> Option<(IpAddr, u16)> {
    let address = match metadata.exact_value(Field::CtNwDst) {
        Some(bits) => Ipv4Addr::from_bits(bits.try_into().ok()?).into(),
        None => Ipv6Addr::from_bits(metadata.exact_value(Field::CtIpv6Dst)?).into(),
    };
    Some((
        address,
        metadata.exact_value(Field::CtTpDst)?.try_into().ok()?,
    ))
}
