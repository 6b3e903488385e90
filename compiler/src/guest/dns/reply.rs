//! Builds the reply to a DNS query over UDP. The crate `domain` parses and writes the messages.
//!
//! Invariants: no input causes a panic, and a reply has at most 512 bytes of DNS (RFC 1035 §4.2.1).

use std::net::IpAddr;
use std::str::FromStr as _;

use domain::base::iana::{Class, Opcode, Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name, StaticCompressor};
use domain::dep::octseq::Array;
use domain::rdata::{A, Aaaa, Ptr};
use openflow_rs::{Action, Field, Match};

use super::model::{DnsRecord, Value};
use crate::output::lowering::resubmit;
use crate::pipeline::{register, table};
use crate::policy::domain_name::answer::text;
use crate::punts::packet::{Envelope, Ethernet};

/// Returns the frame that replies in the name of the server that a query is addressed to. `find`
/// returns the record of a name. `None` if the frame has to continue to that server.
#[must_use]
pub fn dns_reply<'a>(
    frame: &[u8],
    find: impl FnOnce(String) -> Option<&'a DnsRecord>,
) -> Option<Vec<u8>> {
    let ethernet = Ethernet::parse(frame)?;
    let ip = ethernet.ip()?;
    // No server can have such a source.
    if ethernet.destination.is_multicast() || ip.destination.is_multicast() {
        return None;
    }
    let (client, server) = ip.udp()?;
    let message = message(ip.datagram()?, find)?;
    let from = (ethernet.destination, ip.destination);
    Envelope::new(from, (ethernet.source, ip.source)).udp((server, client), &message)
}

/// Returns the actions that send a reply to the port that has asked. It passes the egress pipeline,
/// which restores the address of a load balancer as its source.
#[must_use]
pub fn to_dns_client(query: &Match) -> Option<Vec<Action>> {
    let port = query.exact_value(Field::Reg(register::INPORT))?;
    Some(vec![
        Action::set(Field::Metadata, query.exact_value(Field::Metadata)?),
        Action::set(Field::Reg(register::INPORT), port),
        Action::set(Field::Reg(register::OUTPORT), port),
        Action::set(Field::Reg(register::FLAGS), register::LOOPBACK),
        resubmit(table::OUTPUT),
    ])
}

fn message<'a>(
    query: &[u8],
    find: impl FnOnce(String) -> Option<&'a DnsRecord>,
) -> Option<Vec<u8>> {
    let query = Message::from_slice(query).ok()?;
    let question = query.sole_question().ok()?;
    let header = query.header();
    if header.qr() || header.opcode() != Opcode::QUERY || question.qclass() != Class::IN {
        return None;
    }
    let (name, kind) = (question.qname(), question.qtype());
    let record = find(text(name))?;
    let is_asked = |wanted| kind == wanted || kind == Rtype::ANY;
    let builder = MessageBuilder::from_target(StaticCompressor::new(Array::<512>::new())).ok()?;
    let mut reply = builder.start_answer(query, Rcode::NOERROR).ok()?;
    // Without this flag, glibc takes an empty reply for a referral, and asks its next server.
    reply.header_mut().set_ra(true);
    match &record.value {
        Value::Addresses(addresses) => {
            for address in addresses {
                // The addresses that do not fit are left out.
                let _fits = match *address {
                    IpAddr::V4(it) if is_asked(Rtype::A) => reply.push((name, TTL, A::new(it))),
                    IpAddr::V6(it) if is_asked(Rtype::AAAA) => {
                        reply.push((name, TTL, Aaaa::new(it)))
                    }
                    _ => Ok(()),
                };
            }
        }
        Value::Pointer(target) if is_asked(Rtype::PTR) => {
            let target = Name::<Array<255>>::from_str(target).ok()?;
            reply.push((name, TTL, Ptr::new(target))).ok()?;
        }
        Value::Pointer(_) => {}
    }
    // With `options:ovn-owned`, no other server has an address for the name, so an empty reply is
    // final. Any other query without a result continues to its server.
    let has_none = record.is_owned && (kind == Rtype::A || kind == Rtype::AAAA);
    if reply.counts().ancount() == 0 && !has_none {
        return None;
    }
    let mut reply = reply.additional();
    if query.opt().is_some() {
        // A client concludes from a reply without this record that the server has no EDNS.
        let _fits = reply.opt(|opt| {
            opt.set_udp_payload_size(512);
            Ok(())
        });
    }
    Some(reply.as_slice().to_vec())
}

/// Lifetime of a record in a client's cache, in seconds.
const TTL: u32 = 3600;
