//! DNS answers: any message gives bounded names and addresses, in one piece or in TCP segments.

use weft_compiler::internal::{DnsAnswer, DnsStreams};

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
    DnsStreams::default().answers(data);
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
    vec![segment(1, SYN_ACK, &stream), stream.repeat(2), answer]
}

const ACK: u8 = 0x10;
const SYN_ACK: u8 = 0x12;
