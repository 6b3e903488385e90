//! Packets that a switch sends to the controller, with a request for a reply: the reply is a valid
//! packet within the size limit.
//!
//! An input consists of 8 bytes of userdata (without actions) and the packet.

use weft_compiler::interpret::frame::Frame;
use weft_compiler::punt::{Request, packet};

/// Builds the reply to one request.
pub fn check(data: &[u8]) {
    let _ = Request::decode(data);
    let Some((userdata, packet)) = data.split_at_checked(8) else {
        return;
    };
    let Ok(request) = Request::decode(userdata) else {
        return;
    };
    let Some(reply) = packet::make(&request, packet) else {
        return;
    };
    assert!(reply.len() <= 14 + 1280, "{} bytes", reply.len());
    let parsed = Frame::parse(&reply);
    assert!(
        parsed.is_ok(),
        "{parsed:?}: the reply to {packet:02x?} is {reply:02x?}"
    );
}

/// Every request with every packet of [`frame`](crate::frame).
pub fn seeds() -> Vec<Vec<u8>> {
    let packets = crate::frame::seeds();
    let requests = (1u8..=7).map(|opcode| [1, opcode, 3, 4, 5, 120, 0, 0]);
    requests
        .flat_map(|request| {
            packets
                .iter()
                .map(move |packet| [&request[..], packet].concat())
        })
        .collect()
}
