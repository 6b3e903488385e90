//! Tests of the codec with captured messages of Open vSwitch 3.1 and `ovs-ofctl`, and with invalid
//! messages.
//!
//! | file in `golden/` | first line of each pair | second line |
//! | --- | --- | --- |
//! | `flows.txt` | text of a flow | message that `ovs-ofctl -O OpenFlow15 add-flow SWITCH TEXT` sent |
//! | `messages.txt` | `#` and a command | message that the command or the switch sent |

mod arbitrary;
mod golden;
mod hostile;
mod laws;

use bytes::Bytes;
use openflow_rs::{DecodeError, Header, Message};

/// Parses hexadecimal digits.
fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.bytes().filter(|c| !c.is_ascii_whitespace()).collect();
    digits
        .chunks(2)
        .map(|pair| {
            u8::from_str_radix(std::str::from_utf8(pair).expect("ASCII"), 16)
                .expect("hexadecimal digits")
        })
        .collect()
}

/// Formats bytes as hexadecimal digits.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the `# …` lines, each with the message after it.
fn messages() -> Vec<(&'static str, Vec<u8>)> {
    pairs(include_str!("../golden/messages.txt"))
}

/// Returns the texts of flows, each with its flow mod.
fn flows() -> Vec<(&'static str, Vec<u8>)> {
    pairs(include_str!("../golden/flows.txt"))
}

fn pairs(text: &'static str) -> Vec<(&'static str, Vec<u8>)> {
    let lines: Vec<&str> = text.lines().collect();
    lines
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| (pair[0], bytes(pair[1])))
        .collect()
}

/// Decodes bytes that may be invalid. If they are valid, the message must survive encoding and
/// decoding.
fn decode_and_check(bytes: &[u8]) -> Result<(Header, Message), DecodeError> {
    let (header, message) = Message::decode(bytes)?;
    match message.encode(header.xid) {
        Ok(again) => {
            let decoded = Message::decode(&again).map(|(_, message)| message);
            assert_eq!(
                decoded.as_ref(),
                Ok(&message),
                "{}\n{}",
                hex(bytes),
                hex(&again)
            );
        }
        // The encoder adds padding that the sender has left out, which can make the message too
        // long.
        Err(openflow_rs::EncodeError::TooLong { .. }) if bytes.len() > 60_000 => {}
        Err(error) => panic!("{}: {message:?}: {error}", hex(bytes)),
    }
    Ok((header, message))
}

/// Sets the length in a message's header to the number of bytes.
fn with_length(mut bytes: Vec<u8>) -> Bytes {
    let length = u16::try_from(bytes.len())
        .expect("at most 65,535 bytes")
        .to_be_bytes();
    bytes[2..4].copy_from_slice(&length);
    bytes.into()
}
