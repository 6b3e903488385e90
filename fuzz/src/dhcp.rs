//! DHCP requests of ports, and the userdata that a node sends with them: a reply is a valid packet
//! within the size limit, and goes to the sender of the request.
//!
//! An input consists of one byte with the length of the userdata, the userdata, and the frame.

use std::net::Ipv4Addr;

use weft_compiler::internal::dhcp_reply;
use weft_compiler::interpret::frame::Frame;
use weft_expr::Symbol;

/// Builds the reply to one request.
pub fn check(data: &[u8]) {
    let Some((request, reply)) = exchange(data) else {
        return;
    };
    assert!(reply.len() <= 14 + 1280, "{} bytes", reply.len());
    assert_eq!(reply[..6], request[6..12]);
    let parsed = Frame::parse(&reply);
    assert!(parsed.is_ok(), "{parsed:?}: {reply:02x?}");
}

fn exchange(data: &[u8]) -> Option<(&[u8], Vec<u8>)> {
    let (length, rest) = data.split_first()?;
    let (userdata, request) = rest.split_at_checked((*length).into())?;
    Some((request, dhcp_reply(userdata, request)?))
}

/// A DISCOVER, a REQUEST and an INFORM, with a lease for network boot.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let lease = [
        &[1, 14, 4, 2, 0, 0, 0, 0, 1, 10, 0, 0, 1, 10, 0, 0, 2][..],
        &[0, 54, 0, 4, 10, 0, 0, 1, 0, 67, 0, 1, b'a'],
        &[0xff, 0, 0, 1, b'b', 0xff, 1, 0, 4, 10, 0, 0, 9],
    ]
    .concat();
    let seed = |kind| {
        let mut frame = Frame::default();
        frame.fields.set(Symbol::EthType, 0x800u16);
        frame.fields.set(Symbol::Ip4Dst, Ipv4Addr::BROADCAST);
        frame.fields.set(Symbol::IpProto, 17u8);
        frame.payload = vec![1, 1, 6];
        frame.payload.resize(236, 0);
        let options = [53, 1, kind, 50, 4, 10, 0, 0, 2, 175, 0, 255];
        frame
            .payload
            .extend([99, 130, 83, 99].into_iter().chain(options));
        [&[lease.len() as u8], &lease[..], &frame.build()].concat()
    };
    [1, 3, 8].map(seed).to_vec()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_seed_gets_a_reply() {
        for seed in super::seeds() {
            assert!(super::exchange(&seed).is_some(), "{seed:02x?}");
        }
    }
}
