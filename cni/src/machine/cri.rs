//! One call of the Container Runtime Interface: `runtime.v1.RuntimeService/Status`.
//!
//! The request is constant and the reply is short, so the call needs only the frames of HTTP/2
//! (RFC 9113 §4.1) and two kinds of protobuf field. A gRPC library would double the size of a
//! program that starts with every pod.

use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
};

/// Returns the value of a key in the runtime's verbose status. `None` if there is no such key,
/// or the server does not have the interface.
pub(super) async fn status_info(mut stream: UnixStream, key: &str) -> io::Result<Option<Vec<u8>>> {
    stream.write_all(&request()).await?;
    let mut body = Vec::new();
    loop {
        let mut header = [0; 9];
        stream.read_exact(&mut header).await?;
        let [l2, l1, l0, kind, flags, ..] = header;
        let mut payload = vec![0; u32::from_be_bytes([0, l2, l1, l0]) as usize];
        stream.read_exact(&mut payload).await?;
        match kind {
            DATA if body.len() < WINDOW as usize => body.extend(payload),
            SETTINGS if flags & ACK == 0 => stream.write_all(&frame(SETTINGS, ACK, 0, &[])).await?,
            DATA | RESET | GO_AWAY => return Ok(None),
            _ => {}
        }
        if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
            return Ok(info(&body, key).map(<[u8]>::to_vec));
        }
    }
}

fn request() -> Vec<u8> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/runtime.v1.RuntimeService/Status"),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        // A literal field that is not indexed (RFC 7541 §6.2.2).
        headers.push(0);
        for text in [name, value] {
            headers.push(u8::try_from(text.len()).unwrap_or_default());
            headers.extend(text.as_bytes());
        }
    }
    let window = WINDOW.to_be_bytes();
    let initial_window = [&[0, 4][..], &window].concat();
    // Not compressed, two bytes long: `StatusRequest {verbose: true}`.
    let message = [0, 0, 0, 0, 2, 0x08, 1];
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &initial_window),
        frame(WINDOW_UPDATE, 0, 0, &window),
        frame(HEADERS, END_HEADERS, 1, &headers),
        frame(DATA, END_STREAM, 1, &message),
    ]
    .concat()
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let [.., l2, l1, l0] = payload.len().to_be_bytes();
    [&[l2, l1, l0, kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Finds a key in the map `info`, which is field 2 of a `StatusResponse`.
fn info<'a>(body: &'a [u8], key: &str) -> Option<&'a [u8]> {
    // gRPC puts five bytes before each message.
    let mut entries = fields(body.get(5..)?, 2);
    let entry = entries.find(|entry| fields(entry, 1).next() == Some(key.as_bytes()))?;
    fields(entry, 2).next()
}

/// Returns the texts or messages that a protobuf message has in the field with this number.
fn fields(mut rest: &[u8], number: usize) -> impl Iterator<Item = &[u8]> {
    const NUMBER: usize = 0;
    const BYTES: usize = 2;
    std::iter::from_fn(move || {
        loop {
            let (tag, length) = (varint(&mut rest)?, varint(&mut rest)?);
            match tag & 7 {
                NUMBER => continue,
                BYTES => {}
                _ => return None,
            }
            let value = rest.split_off(..length)?;
            if tag >> 3 == number {
                return Some(value);
            }
        }
    })
}

fn varint(rest: &mut &[u8]) -> Option<usize> {
    let last = rest.iter().position(|byte| byte & 0x80 == 0)?;
    let mut digits = rest.split_off(..=last)?.iter().rev();
    digits.try_fold(0usize, |value, byte| {
        Some(value.checked_mul(0x80)? | usize::from(byte & 0x7f))
    })
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// Maximum length of the reply, in bytes.
const WINDOW: u32 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_among_other_fields_and_a_truncated_reply_has_none() {
        let body = b"\0\0\0\0\0\x0a\x02\x08\x01\x18\x81\x01\x12\x06\x0a\x01a\x12\x01x\x12\x06\x0a\x01b\x12\x01y";
        assert_eq!(info(body, "a"), Some(&b"x"[..]));
        assert_eq!(info(body, "b"), Some(&b"y"[..]));
        assert_eq!(info(body, "c"), None);
        for end in 0..body.len() {
            assert_eq!(info(&body[..end], "b"), None);
        }
        assert_eq!(info(&[0xff; 64], "b"), None);
    }
}
