//! Reports the MTU of tunnels to a replica whose interface has a larger one, as after encryption
//! was switched on.
//!
//! The packets of the [detour](super) skip the check that other pods have
//! (`unit/packet_length.rs`). As there, a copy is measured, and the packet itself continues.

use openflow_rs::{Action, Field, Subfield};

use super::legs::AddPhysical;
use super::wire::{ANY_TICKET, REPLICA};
use crate::edge::holder::flow::Purpose;
use crate::network::unit::packet_length::{ETHERNET, is_larger, is_measured};
use crate::output::lowering::{resubmit, subfield};
use crate::output::physical::set_bits;
use crate::pipeline::{priority, table};
use crate::punts::packet::{IP4, IP6};
use crate::punts::punt::{Opcode, Request};

/// Adds the flows for the replica with this number, on its own node.
pub(super) fn compile(add: &mut impl AddPhysical, number: u16, mtu: u16) {
    let sent = Purpose::FromProxy.matches().exact(REPLICA, number);
    let (measured, larger) = (subfield(is_measured()), subfield(is_larger()));
    let check = Action::CheckPacketLarger {
        bytes: mtu.saturating_add(ETHERNET),
        destination: larger,
    };
    let measure = vec![
        set_bits(measured.field, measured.mask(), measured.mask()),
        Action::Clone(vec![check, resubmit(table::TOO_LONG)]),
        resubmit(table::TO_POD),
    ];
    let pending = sent.clone().masked(measured.field, 0u8, measured.mask());
    add(table::TO_POD, priority::REPLICA_LENGTH, pending, measure);

    let long = sent.masked(larger.field, larger.mask(), larger.mask());
    // "Fragmentation needed" and "packet too big".
    for (family, addresses, opcode, message) in [
        (IP4, [Field::Ipv4Src, Field::Ipv4Dst], Opcode::Icmp4, (3, 4)),
        (IP6, [Field::Ipv6Src, Field::Ipv6Dst], Opcode::Icmp6, (2, 0)),
    ] {
        let addresses = addresses.map(Subfield::whole);
        let mut actions = [addresses.map(Action::Push), addresses.map(Action::Pop)].concat();
        actions.extend([
            Action::set(Field::EthDst, ANY_TICKET),
            Purpose::ToProxy.set(),
            resubmit(table::TUNNEL_IN),
        ]);
        let request = Request {
            opcode,
            message,
            frag_mtu: mtu,
            actions,
        };
        let matches = long.clone().exact(Field::EthType, family);
        let error = Vec::from_iter(request.action());
        add(table::TOO_LONG, priority::LONG_PROXIED, matches, error);
    }
}
