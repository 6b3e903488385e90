//! A minimal client for generic netlink: it looks up a family's number and sends single commands.
//!
//! Each request has one acknowledgement, over a blocking socket with a receive timeout. It exists
//! because the ioctl alternative needs `unsafe`, and nodes do not always have the `ethtool`
//! program. Source: `linux/netlink.h`, `linux/genetlink.h`.

use std::io;

use nix::sys::socket::SockProtocol;

use crate::netlink::{ACK, Socket};

/// Returns the number of a generic netlink family. The kernel loads the module that provides it.
///
/// # Errors
/// `NotFound` if the kernel has no such family.
pub fn family(name: &str) -> io::Result<u16> {
    const GENL_ID_CTRL: u16 = 0x10;
    const CTRL_CMD_GETFAMILY: u8 = 3;
    const CTRL_ATTR_FAMILY_ID: u16 = 1;
    const CTRL_ATTR_FAMILY_NAME: u16 = 2;
    let mut attributes = Vec::new();
    string(&mut attributes, CTRL_ATTR_FAMILY_NAME, name);
    let answer = request(GENL_ID_CTRL, CTRL_CMD_GETFAMILY, &attributes)?;
    parse(&answer)
        .into_iter()
        .find(|(kind, _)| *kind == CTRL_ATTR_FAMILY_ID)
        .and_then(|(_, value)| Some(u16::from_ne_bytes(value.get(..2)?.try_into().ok()?)))
        .ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("generic netlink family {name}: the kernel's answer has no number"),
            )
        })
}

/// Sends one command in the calling thread's network namespace. Returns the attributes of the
/// answer, which are empty if the kernel only acknowledged.
///
/// # Errors
/// The kernel's error.
pub fn request(family: u16, command: u8, attributes: &[u8]) -> io::Result<Vec<u8>> {
    let (socket, mut answer) = (Socket::open(SockProtocol::NetlinkGeneric)?, Vec::new());
    socket.request((family, ACK), ([command, 1, 0, 0], attributes), |body| {
        answer = body.get(4..).unwrap_or_default().to_vec();
    })?;
    Ok(answer)
}

/// Appends a string attribute.
pub fn string(attributes: &mut Vec<u8>, kind: u16, value: &str) {
    let mut bytes = value.as_bytes().to_vec();
    bytes.push(0);
    attribute(attributes, kind, &bytes);
}

/// Appends an attribute that holds attributes.
pub fn nested(attributes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    const NLA_F_NESTED: u16 = 1 << 15;
    attribute(attributes, kind | NLA_F_NESTED, value);
}

/// Appends an attribute. Skips a value of 64 KiB or more, which netlink cannot encode.
pub fn attribute(attributes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let Ok(length) = u16::try_from(value.len().saturating_add(4)) else {
        return;
    };
    attributes.extend(length.to_ne_bytes());
    attributes.extend(kind.to_ne_bytes());
    attributes.extend(value);
    attributes.resize(attributes.len().next_multiple_of(4), 0);
}

/// Returns type and value of each complete attribute.
pub(crate) fn parse(mut bytes: &[u8]) -> Vec<(u16, &[u8])> {
    let mut attributes = Vec::new();
    while let Some((length, kind)) = u16_at(bytes, 0).zip(u16_at(bytes, 2)) {
        let Some(value) = bytes.get(4..usize::from(length)) else {
            break;
        };
        attributes.push((kind, value));
        let Some(rest) = bytes.get(usize::from(length).next_multiple_of(4)..) else {
            break;
        };
        bytes = rest;
    }
    attributes
}

fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(
        bytes.get(offset..)?.get(..2)?.try_into().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_the_control_family_is_found() {
        assert_eq!(family("nlctrl").unwrap(), 0x10);
    }

    #[test]
    fn an_unknown_family_is_not_found() {
        assert_eq!(
            family("weft-no-such").unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }

    #[test]
    fn a_truncated_answer_causes_no_panic() {
        let mut bytes = Vec::new();
        string(&mut bytes, 2, "nlctrl");
        attribute(&mut bytes, 1, &16u16.to_ne_bytes());
        assert_eq!(parse(&bytes).len(), 2);
        for end in 0..bytes.len() {
            assert!(parse(&bytes[..end]).len() <= 2);
            let _ = crate::netlink::next_message(&bytes[..end]);
        }
    }
}
