//! Replies to the messages of DHCPv4 clients (RFC 2131). The crate `smoltcp` has the codec.
//!
//! | message | reply |
//! | --- | --- |
//! | DISCOVER | OFFER |
//! | REQUEST for the port's address | ACK |
//! | REQUEST for any other address | NAK |
//! | INFORM | ACK without address, netmask and times |
//! | RELEASE, DECLINE, and anything malformed | none |
//!
//! As in OVN, a reply has all options of the row, whichever the client asks for.
//!
//! Invariant: no input causes a panic.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use smoltcp::wire::{
    DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DhcpFlags, DhcpMessageType as MessageType, DhcpOpCode,
    DhcpOption, DhcpPacket,
};

use super::model::{Lease, NEXT_SERVER};
use crate::punts::packet::{Envelope, Ethernet};

/// Returns the frame that replies to a frame.
pub(super) fn reply(lease: &Lease, frame: &[u8]) -> Option<Vec<u8>> {
    let ethernet = Ethernet::parse(frame)?;
    let ip = ethernet.ip()?;
    let request = DhcpPacket::new_checked(ip.datagram()?).ok()?;
    let (IpAddr::V4(own), IpAddr::V4(source)) = (lease.address, ip.source) else {
        return None;
    };
    if request.opcode() != DhcpOpCode::Request || request.magic_number() != MAGIC {
        return None;
    }
    let option = |code| request.options().find(|it| u16::from(it.kind) == code);
    let asked = MessageType::from(*option(MESSAGE_TYPE)?.data.first()?);
    let wanted = option(REQUESTED_ADDRESS).and_then(|it| address(it.data));
    let is_own = wanted.unwrap_or(request.client_ip()) == own;
    let chosen = option(SERVER_ID).and_then(|it| address(it.data));
    let own_id = lease.options.get(SERVER_ID).and_then(address);
    let is_ipxe = option(ETHERBOOT).is_some();
    let mut options = lease.options.for_client(BOOT_FILE, is_ipxe);
    let mut next_server = lease.options.get(NEXT_SERVER).and_then(address);
    let none = Ipv4Addr::UNSPECIFIED;
    let (kind, given, receiver) = match asked {
        MessageType::Discover => (MessageType::Offer, own, own),
        // The client has chosen the offer of another server (RFC 2131 §3.1).
        MessageType::Request if chosen.is_some_and(|it| Some(it) != own_id) => return None,
        MessageType::Request if is_own => (MessageType::Ack, own, own),
        MessageType::Request => {
            options.retain(|code, _| *code == SERVER_ID);
            next_server = None;
            (MessageType::Nak, none, Ipv4Addr::BROADCAST)
        }
        MessageType::Inform => {
            let of_lease = [NETMASK, LEASE_TIME, RENEWAL_TIME, REBINDING_TIME];
            options.retain(|code, _| !of_lease.contains(code));
            let receiver = if source == none { own } else { source };
            (MessageType::Ack, none, receiver)
        }
        _ => return None,
    };
    let receiver = match request.flags().contains(DhcpFlags::BROADCAST) {
        true => Ipv4Addr::BROADCAST,
        false => receiver,
    };
    let addresses = (given, next_server.unwrap_or(none));
    let message = message(request.into_inner(), kind, addresses, &options)?;
    let envelope = Envelope::new(lease.server, (ethernet.source, receiver.into()));
    envelope.udp((DHCP_SERVER_PORT, DHCP_CLIENT_PORT), &message)
}

/// Builds a reply, with the fields of the request that identify the client and its transaction.
fn message(
    request: &[u8],
    kind: MessageType,
    (given, next_server): (Ipv4Addr, Ipv4Addr),
    options: &BTreeMap<u16, &[u8]>,
) -> Option<Vec<u8>> {
    // The longest value that one option holds is 255 bytes. Clients join the parts (RFC 3396).
    let mut parts = Vec::new();
    let kind_byte = [kind.into()];
    let all = options.iter().map(|(code, value)| (*code, *value));
    for (code, value) in [(MESSAGE_TYPE, &kind_byte[..])].into_iter().chain(all) {
        let kind = u8::try_from(code).ok()?;
        parts.extend(value.chunks(255).map(|data| DhcpOption { kind, data }));
    }
    let lengths = parts.iter().map(|it| it.data.len().saturating_add(2));
    let length: usize = lengths.chain([HEADER, 1]).sum();
    let mut bytes = request.get(..HEADER)?.to_vec();
    bytes.resize(length.max(SHORTEST), 0);
    let mut reply = DhcpPacket::new_checked(bytes.as_mut_slice()).ok()?;
    reply.set_opcode(DhcpOpCode::Reply);
    reply.set_hops(0);
    reply.set_secs(0);
    reply.set_your_ip(given);
    reply.set_server_ip(next_server);
    reply.set_sname_and_boot_file_to_zero();
    if kind != MessageType::Ack {
        reply.set_client_ip(Ipv4Addr::UNSPECIFIED);
    }
    let mut writer = reply.options_mut();
    parts.into_iter().try_for_each(|it| writer.emit(it)).ok()?;
    writer.end().ok()?;
    Some(bytes)
}

/// Reads the value of an option with one address.
pub(super) fn address(value: &[u8]) -> Option<Ipv4Addr> {
    <[u8; 4]>::try_from(value).ok().map(Ipv4Addr::from)
}

/// Bytes before the options.
const HEADER: usize = 240;
/// Old clients drop a shorter message (RFC 1542 §2.1).
const SHORTEST: usize = 300;
const MAGIC: u32 = 0x6382_5363;

// Codes of options (RFC 2132).
pub(super) const NETMASK: u16 = 1;
pub(super) const MTU: u16 = 26;
pub(super) const HOSTNAME: u16 = 12;
const REQUESTED_ADDRESS: u16 = 50;
pub(super) const LEASE_TIME: u16 = 51;
const MESSAGE_TYPE: u16 = 53;
pub(super) const SERVER_ID: u16 = 54;
pub(super) const RENEWAL_TIME: u16 = 58;
pub(super) const REBINDING_TIME: u16 = 59;
pub(super) const BOOT_FILE: u16 = 67;
/// iPXE sends this option.
const ETHERBOOT: u16 = 175;
