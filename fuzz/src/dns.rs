//! DNS answers: any message gives bounded names and addresses, in one piece or in TCP segments.
//! DNS queries: a reply is a valid packet within the size limit, with the record's addresses.

use openflow_rs::{Field, Match};
use weft_compiler::internal::{
    Decision, DnsAnswer, DnsRecord, DnsStreams, QueryRules, SendingPort, dns_reply,
};
use weft_compiler::interpret::frame::Frame;
use weft_compiler::pipeline::{DatapathKey, PortKey};
use weft_expr::Symbol;
use weft_schema::internal::domain_name::Pattern;

/// Reads the bytes as one message, as a TCP stream, and as one frame.
pub fn check(data: &[u8]) {
    let answer = DnsAnswer::parse(data);
    if let Some(answer) = &answer {
        assert!((1..=DnsAnswer::ADDRESSES_MAX).contains(&answer.addresses.len()));
        assert!((1..=DnsAnswer::NAMES_MAX).contains(&answer.names.len()));
        let is_plain =
            |it: u8| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'\\');
        for name in &answer.names {
            assert!(
                name.len() <= 4 * 255 && name.bytes().all(is_plain),
                "{name:?}"
            );
        }
    }
    if data.len() < DnsStreams::BYTES_MAX {
        let length = u16::try_from(data.len())
            .expect("it is short")
            .to_be_bytes();
        assert_eq!(streamed(&[&length, data].concat()), Vec::from_iter(answer));
    }
    streamed(data);
    filter(data);
    DnsStreams::default().answers(data);
    replies(data);
}

/// Reads the bytes as a frame and as a query, for names of each kind. Counts the replies.
fn replies(data: &[u8]) -> usize {
    let mut frame = Frame::default();
    frame.fields.set(Symbol::EthType, 0x800u16);
    frame.fields.set(Symbol::IpProto, 17u8);
    frame.payload = data.iter().copied().take(1400).collect();
    let many = "10.0.0.1 fd00::1 ".repeat(16);
    let longest = vec!["a".repeat(62); 4].join(".");
    let mut count = 0;
    for (name, value) in [("a", &many), ("1.in-addr.arpa", &longest)] {
        let record = DnsRecord::parse(name, value, true).expect("it is valid");
        for query in [data, &frame.build()] {
            let Some(reply) = dns_reply(query, |_| Some(&record)) else {
                continue;
            };
            let message = Frame::parse(&reply).expect("a valid frame").payload;
            assert!(message.len() <= 512 && reply[..6] == query[6..12]);
            let addresses = DnsAnswer::parse(&message).map(|it| it.addresses);
            let is_listed = |it: std::net::IpAddr| value.contains(&it.to_string());
            assert!(addresses.into_iter().flatten().all(is_listed));
            count += 1;
        }
    }
    count
}

/// Reads the bytes as a frame and as a query of a port that may ask for one pattern.
fn filter(data: &[u8]) {
    let mut frame = Frame::default();
    frame.fields.set(Symbol::EthType, 0x800u16);
    frame.fields.set(Symbol::IpProto, 17u8);
    frame.payload = data.iter().copied().take(1400).collect();
    let keys = DatapathKey::new(1).zip(PortKey::port(1));
    let (datapath, port) = keys.expect("they are valid");
    let pattern = Pattern::of_cilium("a*.*").expect("it is valid");
    let rules = QueryRules {
        port: SendingPort::new(datapath, port),
        tickets: [(pattern, [1].into())].into(),
    };
    let first = Match::new().exact(Field::Reg(13), 1u8);
    for query in [data, &frame.build()] {
        // A query that returns with its only ticket is refused.
        let decision = match rules.decide(query, &first) {
            Some(Decision::Resume(metadata)) => rules.decide(query, &metadata),
            other => other,
        };
        match decision {
            Some(Decision::Refuse(_, reply)) => {
                let message = Frame::parse(&reply).expect("a valid frame").payload;
                assert!(message.len() <= 512 && message[3] & 15 == 5);
            }
            other => assert_eq!(other, None),
        }
    }
}

/// Returns the answers in a stream. Its last byte chooses the length of its segments.
fn streamed(stream: &[u8]) -> Vec<DnsAnswer> {
    let mut streams = DnsStreams::default();
    // The sequence numbers wrap around.
    let mut number = u32::MAX - 20;
    let mut answers = streams.answers(&segment(number - 1, SYN_ACK, &[]));
    for data in stream.chunks(usize::from(*stream.last().unwrap_or(&0)) + 1) {
        answers.extend(streams.answers(&segment(number, ACK, data)));
        assert!(streams.size().1 <= DnsStreams::BYTES_MAX);
        number = number.wrapping_add(data.len().try_into().expect("it is short"));
    }
    answers
}

/// Returns a frame from port 53 of 10.96.0.10.
fn segment(number: u32, flags: u8, data: &[u8]) -> Vec<u8> {
    let [high, low] = u16::try_from(data.len() + 40)
        .expect("it is short")
        .to_be_bytes();
    [
        &[2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0][..],
        &[
            0x45, 0, high, low, 0, 0, 0, 0, 64, 6, 0, 0, 10, 96, 0, 10, 10, 0, 0, 2,
        ],
        &[0, 53, 0x80, 0],
        &number.to_be_bytes(),
        &[0, 0, 0, 0, 0x50, flags, 1, 0, 0, 0, 0, 0],
        data,
    ]
    .concat()
}

/// An answer with an alias, both families and compressed names; the same in a stream and a frame.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let answer = [
        &b"\0\x07\x81\x80\0\x01\0\x03\0\0\0\0\x03www\x07example\x03com\0\0\x01\0\x01"[..],
        b"\xc0\x0c\0\x05\0\x01\0\0\0\x1e\0\x07\x04edge\xc0\x10",
        b"\xc0\x2d\0\x01\0\x01\0\0\0\x05\0\x04\xcb\0\x71\x05",
        b"\xc0\x2d\0\x1c\0\x01\0\0\0\x05\0\x10\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0\x05",
    ]
    .concat();
    assert_eq!(
        DnsAnswer::parse(&answer).map(|it| it.addresses.len()),
        Some(2)
    );
    let length = u16::try_from(answer.len())
        .expect("it is short")
        .to_be_bytes();
    let stream = [&length, &answer[..]].concat();
    // A query for all types, with EDNS.
    let query = b"\0\x07\x01\0\0\x01\0\0\0\0\0\x01\x01a\0\0\xff\0\x01\0\0\x29\x04\0\0\0\0\0\0\0";
    assert_eq!(replies(query), 2);
    let in_frame = segment(1, SYN_ACK, &stream);
    vec![in_frame, stream.repeat(2), answer, query.to_vec()]
}

const ACK: u8 = 0x10;
const SYN_ACK: u8 = 0x12;
