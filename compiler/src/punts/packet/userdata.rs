//! Reads and writes the fields of userdata, the bytes that a flow attaches to a packet for the
//! controller. Numbers are big-endian. Each reader takes its field from the front of `rest`, and
//! returns `None` if too few bytes are left.
//!
//! Must not: trust the bytes. A node can send any.

use std::net::IpAddr;

pub(crate) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

pub(crate) fn take_u16(rest: &mut &[u8]) -> Option<u16> {
    take(rest).map(u16::from_be_bytes)
}

/// Reads an address of the [`family`] 4 or 6.
pub(crate) fn take_address(rest: &mut &[u8], family: u8) -> Option<IpAddr> {
    match family {
        4 => take::<4>(rest).map(IpAddr::from),
        6 => take::<16>(rest).map(IpAddr::from),
        _ => None,
    }
}

pub(crate) fn put_address(bytes: &mut Vec<u8>, address: IpAddr) {
    match address {
        IpAddr::V4(address) => bytes.extend(address.octets()),
        IpAddr::V6(address) => bytes.extend(address.octets()),
    }
}

/// Returns 4 for an IPv4 address, and 6 for an IPv6 address.
pub(crate) fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { 4 } else { 6 }
}
