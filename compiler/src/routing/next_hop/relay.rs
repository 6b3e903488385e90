//! Carries BFD between Open vSwitch, which speaks it only over IPv4, and an IPv6 next hop.
//!
//! No action changes the family of a packet, so the controller does. The switch keeps the session's
//! state. The userdata has the new source and destination, and then the actions for the new packet.

use std::net::{IpAddr, Ipv6Addr};

use openflow_rs::Action;

use crate::punts::packet::kind::Kind;
use crate::punts::packet::{Envelope, Ethernet};

/// Returns the action that gives a packet these addresses, and then applies `actions` to it. An
/// IPv4 address is written as a mapped one.
pub(super) fn relay(addresses: [Ipv6Addr; 2], actions: &[Action]) -> Option<Action> {
    let (addresses, actions) = (
        addresses.map(|it| it.octets()),
        Action::encode_list(actions).ok()?,
    );
    let userdata = Kind::Bfd.userdata(&[addresses.as_flattened(), &actions].concat());
    Some(Kind::Bfd.action(userdata))
}

/// Returns the actions and the packet that such an action asks for.
#[must_use]
pub fn relayed_bfd(userdata: &[u8], frame: &[u8]) -> Option<(Vec<Action>, Vec<u8>)> {
    let (source, rest) = Kind::Bfd.body(userdata)?.split_first_chunk::<16>()?;
    let (destination, actions) = rest.split_first_chunk()?;
    let [source, destination] = [source, destination].map(|it| IpAddr::from(*it).to_canonical());
    let ethernet = Ethernet::parse(frame)?;
    let envelope = Envelope::new(
        (ethernet.source, source),
        (ethernet.destination, destination),
    );
    let ip = ethernet.ip()?;
    let packet = envelope.udp(ip.udp()?, ip.datagram()?)?;
    Some((Action::decode_list(actions).ok()?, packet))
}
