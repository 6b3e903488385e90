//! Replies to the messages of DHCPv6 clients (RFC 8415).
//!
//! | message | reply |
//! | --- | --- |
//! | Solicit | Advertise with the port's address |
//! | Request, Renew, Rebind | Reply with it. Another address in a Renew or Rebind expires |
//! | Confirm | Reply with it, or with `NotOnLink` if the client has another address |
//! | Information-request | Reply without an address |
//! | Release, Decline | Reply with `Success` |
//! | one for another server, and anything malformed | none |
//!
//! A message is a type, 3 bytes of transaction ID, and options in the form that userdata has too.
//! As in OVN, an address never expires, and a stateless server leaves it out of all replies.
//!
//! Invariant: no input causes a panic.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use super::model::{Lease, put_option, take_option};
use crate::punts::packet::userdata::{take, take_u16};
use crate::punts::packet::{Envelope, Ethernet};

/// Returns the frame that replies to a frame.
pub(super) fn reply(lease: &Lease, frame: &[u8]) -> Option<Vec<u8>> {
    let ethernet = Ethernet::parse(frame)?;
    let ip = ethernet.ip()?;
    let mut rest = ip.datagram()?;
    let [asked, a, b, c] = take(&mut rest)?;
    let request = options(rest)?;
    let server = [&DUID_OF_MAC[..], &lease.server.0.0].concat();
    if request.get(&SERVER_ID).is_some_and(|it| *it != server) {
        return None;
    }
    let kind = if asked == SOLICIT { ADVERTISE } else { REPLY };
    let mut message = vec![kind, a, b, c];
    match request.get(&CLIENT_ID) {
        Some(client) if client.len() <= DUID_MAX => put_option(&mut message, CLIENT_ID, client),
        None if asked == INFORMATION_REQUEST => {}
        _ => return None,
    }
    put_option(&mut message, SERVER_ID, &server);
    match asked {
        RELEASE | DECLINE => put_option(&mut message, STATUS, &SUCCESS),
        INFORMATION_REQUEST => put_configuration(&mut message, lease, &request),
        SOLICIT | REQUEST | CONFIRM | RENEW | REBIND => {
            put_address(&mut message, lease, asked, request.get(&IA_NA)?)?;
            put_configuration(&mut message, lease, &request);
        }
        _ => return None,
    }
    let envelope = Envelope::new(lease.server, (ethernet.source, ip.source));
    envelope.udp((SERVER_PORT, CLIENT_PORT), &message)
}

/// Splits options. Of several with one code, the first counts. `None` if one is truncated.
fn options(mut rest: &[u8]) -> Option<BTreeMap<u16, &[u8]>> {
    let mut options = BTreeMap::new();
    while !rest.is_empty() {
        let (code, value) = take_option(&mut rest)?;
        options.entry(code).or_insert(value);
    }
    Some(options)
}

/// Appends the reply to the client's option `IA_NA`. `None` if that is malformed.
fn put_address(message: &mut Vec<u8>, lease: &Lease, asked: u8, mut wanted: &[u8]) -> Option<()> {
    let (id, _times) = (take::<4>(&mut wanted)?, take::<8>(&mut wanted)?);
    let IpAddr::V6(own) = lease.address else {
        return None;
    };
    if own.is_unspecified() {
        return Some(());
    }
    let mut other = None;
    while !wanted.is_empty() {
        if let (IA_ADDRESS, mut value) = take_option(&mut wanted)? {
            let held = Ipv6Addr::from(take::<16>(&mut value)?);
            other = other.or((held != own).then_some(held));
        }
    }
    if asked == CONFIRM {
        let status = other.map_or(SUCCESS, |_| NOT_ON_LINK);
        put_option(message, STATUS, &status);
        if other.is_some() {
            return Some(());
        }
    }
    let address = |it: Ipv6Addr, lifetimes: [u8; 8]| [&it.octets()[..], &lifetimes].concat();
    let mut given = [&id[..], &FOR_EVER].concat();
    put_option(&mut given, IA_ADDRESS, &address(own, FOR_EVER));
    if let (RENEW | REBIND, Some(other)) = (asked, other) {
        put_option(&mut given, IA_ADDRESS, &address(other, [0; 8]));
    }
    put_option(message, IA_NA, &given);
    Some(())
}

/// Appends the options of the row.
fn put_configuration(message: &mut Vec<u8>, lease: &Lease, request: &BTreeMap<u16, &[u8]>) {
    let is_ipxe = request.get(&USER_CLASS).is_some_and(|it| has_ipxe(it));
    let asks_for_name = request.get(&FQDN).and_then(|it| it.first());
    for (code, value) in lease.options.for_client(BOOT_FILE, is_ipxe) {
        match (code, asks_for_name) {
            (FQDN, None) => {}
            // The server updates no DNS records, even if the client asks for that (RFC 4704 §4.1).
            (FQDN, Some(flags)) => {
                let overridden = if flags & 1 == 1 { 2 } else { 0 };
                put_option(message, code, &[&[4 | overridden], value].concat());
            }
            _ => put_option(message, code, value),
        }
    }
}

/// Returns true if a list of user classes has that of iPXE.
fn has_ipxe(mut classes: &[u8]) -> bool {
    let next = || {
        let length = take_u16(&mut classes)?;
        classes.split_off(..usize::from(length))
    };
    std::iter::from_fn(next).any(|class| class == b"iPXE")
}

pub(super) const CLIENT_PORT: u16 = 546;
pub(super) const SERVER_PORT: u16 = 547;
/// `All_DHCP_Relay_Agents_and_Servers`
pub(super) const SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
/// The start of a DUID-LL for Ethernet.
const DUID_OF_MAC: [u8; 4] = [0, 3, 0, 1];
const DUID_MAX: usize = 130;
/// Two infinite times.
const FOR_EVER: [u8; 8] = [0xff; 8];
const SUCCESS: [u8; 2] = [0, 0];
const NOT_ON_LINK: [u8; 2] = [0, 4];

// Types of messages.
const SOLICIT: u8 = 1;
const ADVERTISE: u8 = 2;
const REQUEST: u8 = 3;
const CONFIRM: u8 = 4;
const RENEW: u8 = 5;
const REBIND: u8 = 6;
const REPLY: u8 = 7;
const RELEASE: u8 = 8;
const DECLINE: u8 = 9;
const INFORMATION_REQUEST: u8 = 11;

// Codes of options.
const CLIENT_ID: u16 = 1;
const SERVER_ID: u16 = 2;
const IA_NA: u16 = 3;
const IA_ADDRESS: u16 = 5;
const STATUS: u16 = 13;
const USER_CLASS: u16 = 15;
pub(super) const FQDN: u16 = 39;
pub(super) const BOOT_FILE: u16 = 59;
