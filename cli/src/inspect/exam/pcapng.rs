//! The three blocks of pcapng that a capture needs (draft-ietf-opsawg-pcapng §4.1 to §4.3), in
//! big-endian order.

use weft_inspect::exam::Frame;

/// A section of version 1.0 and unknown length, and an Ethernet interface with times in
/// microseconds.
pub(super) fn header() -> Vec<u8> {
    let section = block(
        0x0a0d_0d0a,
        &words(&[0x1a2b_3c4d, 1 << 16, u32::MAX, u32::MAX]),
    );
    [section, block(1, &words(&[1 << 16, 0]))].concat()
}

/// An enhanced packet block, with the direction in `epb_flags`.
pub(super) fn packet(frame: &Frame) -> Vec<u8> {
    let length = frame.bytes.len() as u32;
    let mut body = words(&[
        0,
        (frame.at_us >> 32) as u32,
        frame.at_us as u32,
        length,
        length,
    ]);
    body.extend(&frame.bytes);
    body.resize(body.len().next_multiple_of(4), 0);
    body.extend(words(&[
        (2 << 16) | 4,
        if frame.is_sent { 2 } else { 1 },
        0,
    ]));
    block(6, &body)
}

fn block(kind: u32, body: &[u8]) -> Vec<u8> {
    let length = body.len() as u32 + 12;
    [&words(&[kind, length]), body, &words(&[length])].concat()
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}
