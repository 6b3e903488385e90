//! DHCP requests and router solicitations of ports, and the userdata that a node sends with them: a
//! reply is a valid packet within the size limit, and goes to the sender or to all nodes.
//!
//! An input consists of one byte with the length of the userdata, the userdata, and the frame.

use std::net::Ipv4Addr;

use weft_compiler::internal::{Advertisement, dhcp_reply};
use weft_compiler::interpret::frame::Frame;
use weft_expr::Symbol;

/// Builds the reply to one request.
pub fn check(data: &[u8]) {
    let Some((request, reply)) = exchange(data) else {
        return;
    };
    assert!(reply.len() <= 14 + 1280, "{} bytes", reply.len());
    assert!(reply[..6] == request[6..12] || reply[..6] == [0x33, 0x33, 0, 0, 0, 1]);
    let parsed = Frame::parse(&reply);
    assert!(parsed.is_ok(), "{parsed:?}: {reply:02x?}");
}

fn exchange(data: &[u8]) -> Option<(&[u8], Vec<u8>)> {
    let (length, rest) = data.split_first()?;
    let (userdata, request) = rest.split_at_checked((*length).into())?;
    let advertisement = || Advertisement::decode(userdata)?.reply(request);
    Some((
        request,
        dhcp_reply(userdata, request).or_else(advertisement)?,
    ))
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    [seeds4(), seeds6()].concat()
}

/// Each message of a DHCPv6 client, and a router solicitation.
fn seeds6() -> Vec<Vec<u8>> {
    let seed = |userdata: &[u8], protocol: u8, payload: Vec<u8>| {
        let mut frame = Frame::default();
        frame.fields.set(Symbol::EthType, 0x86ddu16);
        frame.fields.set(Symbol::Ip6Src, (0xfe80u128 << 112) | 2);
        frame.fields.set(Symbol::IpProto, protocol);
        frame.fields.set(Symbol::Icmp6Type, 133u8);
        frame.payload = payload;
        [&[userdata.len() as u8], userdata, &frame.build()].concat()
    };
    let names = [0, 39, 0, 3, 1, b'a', 0, 0xff, 0, 0, 1, b'b'];
    let lease = [&[1, 14, 6, 2, 0, 0, 0, 0, 1][..], &[0xfd; 32], &names].concat();
    let options = [
        &[0, 1, 0, 2, 7, 7, 0, 39, 0, 1, 1, 0, 15, 0, 6, 0, 4][..],
        b"iPXE",
        &[0, 3, 0, 40],
        &[0; 12],
        &[0, 5, 0, 24],
        &[0xfc; 24],
    ]
    .concat();
    let message = |kind| seed(&lease, 17, [&[kind, 1, 2, 3], &options[..]].concat());
    let mut seeds = [1, 3, 4, 5, 6, 8, 9, 11].map(message).to_vec();
    let router = [1, 15, 2, 0, 0, 0, 0, 1, 0, 3, 0, 4, 255, 0, 255, 255];
    seeds.push(seed(&router, 58, vec![0; 4]));
    seeds
}

/// A DISCOVER, a REQUEST and an INFORM, with a lease for network boot.
fn seeds4() -> Vec<Vec<u8>> {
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
