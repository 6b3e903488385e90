//! What DNS messages teach, alone and in packets.

use std::net::{IpAddr, Ipv4Addr};

use etherparse::PacketBuilder;

use super::answer::DnsAnswer;
use super::transport::DnsStreams;

/// Returns a name in the format of DNS. `/` stands for a dot inside a label.
fn name(text: &str) -> Vec<u8> {
    let label = |it: &str| [&[it.len() as u8], it.replace('/', ".").as_bytes()].concat();
    text.split('.').flat_map(label).chain([0]).collect()
}

/// Returns an answer. Each record is `OWNER TTL ADDRESS` or `OWNER TTL ALIAS`.
fn message(question: &str, records: &[impl AsRef<str>]) -> Vec<u8> {
    let [high, low] = (records.len() as u16).to_be_bytes();
    let mut bytes = vec![0, 7, 0x81, 0x80, 0, 1, high, low, 0, 0, 0, 0];
    bytes.extend(name(question));
    bytes.extend([0, 1, 0, 1]);
    for record in records {
        let words = Vec::from_iter(record.as_ref().split(' '));
        let (kind, data) = match words[2].parse() {
            Ok(IpAddr::V4(it)) => (1, it.octets().to_vec()),
            Ok(IpAddr::V6(it)) => (28, it.octets().to_vec()),
            Err(_) => (5, name(words[2])),
        };
        bytes.extend(name(words[0]));
        bytes.extend([0, kind, 0, 1]);
        bytes.extend(words[1].parse::<u32>().unwrap().to_be_bytes());
        bytes.extend([0, data.len() as u8]);
        bytes.extend(data);
    }
    bytes
}

/// Returns `NAMES ADDRESSES TTL`, or an empty text if the message teaches nothing.
fn taught(message: &[u8]) -> String {
    let text = |it: DnsAnswer| format!("{} {:?} {}", it.names.join(">"), it.addresses, it.ttl);
    DnsAnswer::parse(message).map(text).unwrap_or_default()
}

/// Returns an answer for `a.b` with this number of addresses.
fn with_addresses(count: u32) -> Vec<u8> {
    let record = |number| format!("a.b 9 {}", Ipv4Addr::from_bits(number));
    message("a.b", &Vec::from_iter((0..count).map(record)))
}

#[test]
fn only_addresses_at_the_end_of_the_chain_of_aliases_count() {
    let cases: [(&str, &[&str], &str); 9] = [
        (
            "A.b",
            &["a.B 0 1.1.1.1", "a.b 9 ::1"],
            "a.b [1.1.1.1, ::1] 0",
        ),
        (
            "a.b",
            &["a.b 60 c.d", "c.d 7 e.f", "e.f 30 1.1.1.1"],
            "a.b>c.d>e.f [1.1.1.1] 7",
        ),
        (
            "a.b",
            &["x.y 1 2.2.2.2", "a.b 9 1.1.1.1"],
            "a.b [1.1.1.1] 9",
        ),
        ("a.b", &["a.b 9 c.d", "a.b 9 2.2.2.2"], ""),
        // The alias must not give the address before it another name.
        ("a.b", &["a.b 9 1.1.1.1", "a.b 9 c.d"], "a.b [1.1.1.1] 9"),
        ("a.b", &["a.b 9 c.d", "c.d 9 a.b"], ""),
        ("a.b", &["a.b 2147483648 1.1.1.1"], "a.b [1.1.1.1] 0"),
        ("a/b.c", &["a/b.c 9 1.1.1.1"], "a\\046b.c [1.1.1.1] 9"),
        ("*.b", &["*.b 9 1.1.1.1"], "\\042.b [1.1.1.1] 9"),
    ];
    for (question, records, expected) in cases {
        assert_eq!(taught(&message(question, records)), expected, "{records:?}");
    }
}

#[test]
fn queries_errors_and_other_sections_teach_nothing() {
    let good = message("a.b", &["a.b 9 1.1.1.1"]);
    let changes: [&[(usize, u8)]; 6] = [
        &[(2, 0x01)],       // a query
        &[(2, 0xa9)],       // an update
        &[(3, 0x83)],       // NXDOMAIN
        &[(5, 2)],          // two questions
        &[(7, 0), (11, 1)], // an additional record
        &[(29, 3)],         // the class CHAOS
    ];
    assert_ne!(taught(&good), "");
    for change in changes {
        let mut bytes = good.clone();
        change.iter().for_each(|(at, value)| bytes[*at] = *value);
        assert_eq!(taught(&bytes), "", "{change:?}");
    }
}

#[test]
fn huge_and_truncated_answers_count_up_to_the_limits() {
    let count = |bytes: &[u8]| DnsAnswer::parse(bytes).map(|it| it.addresses.len());
    assert_eq!(count(&with_addresses(100)), Some(100));
    assert_eq!(count(&with_addresses(3_000)), Some(256));
    let whole = with_addresses(3);
    assert_eq!(count(&whole[..whole.len() - 1]), Some(2));
    for (aliases, expected) in [(16, Some(1)), (17, None)] {
        let mut records = Vec::from_iter((0..aliases).map(|it| format!("n{it}.b 9 n{}.b", it + 1)));
        records.push(format!("n{aliases}.b 9 1.1.1.1"));
        assert_eq!(count(&message("n0.b", &records)), expected);
    }
}

/// Returns a segment to a client's port. The one with the sequence number 0 is the SYN-ACK.
fn segment(port: u16, number: usize, data: &[u8]) -> Vec<u8> {
    let ip = PacketBuilder::ethernet2([2; 6], [4; 6]).ipv6([1; 16], [2; 16], 64);
    let (tcp, mut frame) = (ip.tcp(53, port, number as u32, 1_000).ack(1), Vec::new());
    let tcp = if number == 0 { tcp.syn() } else { tcp };
    tcp.write_to_vec(&mut frame, data).unwrap();
    frame
}

fn framed(message: &[u8]) -> Vec<u8> {
    [&(message.len() as u16).to_be_bytes(), message].concat()
}

#[test]
fn messages_may_span_and_share_segments_that_repeat() {
    let stream = [framed(&with_addresses(100)), framed(&with_addresses(2))].concat();
    for size in [1, 500, 9_000] {
        let mut streams = DnsStreams::default();
        let mut answers = streams.answers(&segment(7, 0, &[]));
        for (at, data) in (1..).step_by(size).zip(stream.chunks(size)) {
            answers.extend(streams.answers(&segment(7, at, data)));
            answers.extend(streams.answers(&segment(7, at, data)));
        }
        assert_eq!(
            Vec::from_iter(answers.iter().map(|it| it.addresses.len())),
            [100, 2]
        );
        assert_eq!(streams.size(), (1, 0));
    }
}

#[test]
fn a_segment_that_only_looks_like_a_message_teaches_nothing() {
    let forged = framed(&with_addresses(1));
    let mut streams = DnsStreams::default();
    // Without the start of the connection, after a gap, and inside a longer message.
    assert_eq!(streams.answers(&segment(7, 1, &forged)), []);
    streams.answers(&segment(7, 0, &[]));
    assert_eq!(streams.answers(&segment(7, 500, &forged)), []);
    streams.answers(&segment(7, 1, &[9, 0]));
    assert_eq!(streams.answers(&segment(7, 3, &forged)), []);
}

#[test]
fn unfinished_connections_take_bounded_memory_and_leave_room_for_a_new_one() {
    let mut streams = DnsStreams::default();
    for port in 1..1_000 {
        streams.answers(&segment(port, 0, &[]));
        streams.answers(&segment(
            port,
            1,
            &vec![0xff; usize::from(port % 2) * 9_000],
        ));
        let (count, bytes) = streams.size();
        assert!(count <= 64 && bytes <= 32 << 10, "{count} {bytes}");
    }
    streams.answers(&segment(0, 0, &[]));
    assert_eq!(
        streams
            .answers(&segment(0, 1, &framed(&with_addresses(1))))
            .len(),
        1
    );
}
