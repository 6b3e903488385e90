//! Reads the packets that switches send to the controller about the
//! [neighbours](crate::network::unit::neighbour) of routers.
//!
//! A *neighbour* is a next hop that no port lists, so its MAC has to be learned by ARP or ND. If
//! the MAC is unknown, the packet waits in the controller for the reply, at most once. If the MAC
//! is only *stale*, the switch forwards the packet and sends a copy, so that the controller asks
//! again.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use openflow_rs::{Action, Field, Match, PacketIn2};
use weft_expr::{Part, Symbol};

use super::{Opcode, Request};
use crate::output::lowering::{resubmit, subfield};
use crate::pipeline::ct_state::{DNAT, REPLY};
use crate::pipeline::register::{NEIGHBOURS_SWITCH, balancing};
use crate::pipeline::table;
use crate::punts::packet::Ethernet;
use crate::punts::packet::kind::Kind;

/// An address on a switch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Neighbour {
    switch: u32,
    address: IpAddr,
}

impl Neighbour {
    /// Returns the sender of an ARP reply or a neighbour advertisement.
    #[must_use]
    pub fn of_reply(packet: &PacketIn2) -> Option<Neighbour> {
        Kind::NeighbourReply.body(&packet.userdata)?;
        let frame = Ethernet::parse(&packet.packet)?;
        let address = match frame.arp() {
            Some(arp) => arp.sender_ipv4.into(),
            None => IpAddr::from(*frame.ip()?.icmp()?.1.first_chunk::<16>()?),
        };
        let switch = value(&packet.metadata, Field::Metadata).try_into().ok()?;
        Some(Neighbour { switch, address })
    }
}

/// A routed packet whose next hop is unknown, or has to be confirmed.
#[derive(Debug)]
pub struct Unresolved {
    /// The next hop.
    pub neighbour: Neighbour,
    /// The ARP request or neighbour solicitation for it.
    pub request: Request,
    /// The actions that let the packet continue after the reply, given its registers. `None` if the
    /// switch has sent it on already, or if it has waited before.
    pub resumption: Option<Vec<Action>>,
}

impl Unresolved {
    /// Returns `None` for a packet of another kind.
    #[must_use]
    pub fn of(packet: &PacketIn2) -> Option<Unresolved> {
        let stale = Kind::StaleNeighbour.body(&packet.userdata);
        let request = Request::decode(stale.unwrap_or(&packet.userdata)).ok()?;
        let register = |number| value(&packet.metadata, Field::Reg(number));
        // Routing has left the next hop in `reg0`, or for IPv6 in `reg0` to `reg3`.
        let address = match request.opcode {
            Opcode::Arp => Ipv4Addr::from_bits(register(0).try_into().ok()?).into(),
            Opcode::NeighbourSolicitation => {
                Ipv6Addr::from_bits((0..4).fold(0, |high, it| high << 32 | register(it))).into()
            }
            _ => return None,
        };
        let switch = register(NEIGHBOURS_SWITCH).try_into().ok()?;
        let waited = subfield(has_waited());
        let may_wait =
            stale.is_none() && value(&packet.metadata, waited.field) & waited.mask() == 0;
        Some(Unresolved {
            neighbour: Neighbour { switch, address },
            request,
            resumption: may_wait.then(|| resumption(value(&packet.metadata, Field::CtState))),
        })
    }
}

/// Returns the actions that repeat the look-up of the MAC. A packet from the controller has lost
/// its connection state, which was `state`. The router's egress pipeline reads two bits of that,
/// and has a register bit with the same effect for each.
fn resumption(state: u128) -> Vec<Action> {
    let bits = [
        (true, has_waited()),
        (state & REPLY != 0, balancing::is_answer()),
        (state & DNAT != 0, balancing::is_stateless()),
    ];
    let set = bits.into_iter().filter(|(is_set, _)| *is_set);
    let set = set.map(|(_, bit)| Action::load(subfield(bit), 1u8));
    set.chain([table::NEIGHBOUR, table::RESOLVED].map(resubmit))
        .collect()
}

/// A switch leaves out the fields that are zero.
fn value(metadata: &Match, field: Field) -> u128 {
    let entry = metadata.iter().find(|it| it.field == field);
    entry.map_or(0, |it| it.value)
}

fn has_waited() -> Part {
    Symbol::Reg9.bit(18)
}
