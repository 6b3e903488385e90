//! Reports the MTU of tunnels to machines on a switch with a physical network.
//!
//! Such a machine has the MTU of that network, and only some of its packets take a tunnel. So they
//! are measured where they enter one:
//!
//! ```text
//!   classify   from a port of such a switch   origin.physical = 1
//!   sender     origin.physical                a copy: check_pkt_larger
//!   too_long   the copy is too long           an ICMP error, as if the destination had sent it
//! ```
//!
//! The error takes the way of a reply, so routers and load balancers translate it back. The packet
//! itself continues, because the kernel may fragment the tunnel's packet.
//!
//! Must not: change a flow in a domain without a physical network.

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Symbol};

use super::draft::{Draft, clear_registers};
use super::packet_length::{ETHERNET, is_larger};
use crate::cells::cell::{self, Reader};
use crate::output::logical_flow::Scope;
use crate::output::lowering::{resubmit, subfield};
use crate::pipeline::register::{INPORT, ORIGIN, OUTPORT, PHYSICAL};
use crate::pipeline::stage::Stage;
use crate::pipeline::{PortKey, priority, table};
use crate::punts::packet::{IP4, IP6};
use crate::punts::punt::{Opcode, Request};

/// Returns the action that marks a frame as it enters a switch with a physical network.
pub(super) fn mark() -> OfAction {
    OfAction::set(Field::Reg(ORIGIN), PHYSICAL)
}

/// Adds the flows that measure marked frames and report long ones, in the domain of a switch.
pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let Some(mtu) = reader.read(cell::TunnelMtu).copied() else {
        return;
    };
    let (domain, result) = (Scope::domain(switch), subfield(is_larger()));
    let (inport, outport) = (Field::Reg(INPORT), Field::Reg(OUTPORT));
    for (family, opcode, message, [source, destination]) in [
        (IP4, Opcode::Icmp4, (3, 4), [Symbol::Ip4Src, Symbol::Ip4Dst]),
        (IP6, Opcode::Icmp6, (2, 0), [Symbol::Ip6Src, Symbol::Ip6Dst]),
    ] {
        let swap = [
            Action::exchange(Symbol::EthSrc, Symbol::EthDst),
            Action::exchange(source, destination),
            // Exempts the error from ACLs. Stateless ones cannot relate it to its connection.
            Symbol::OriginHost.set(1),
        ];
        let mut turn = draft.actions(reader, Stage::LsInL2Lkup, &swap);
        turn.extend(clear_registers());
        let error = |port, then| {
            let actions = [&turn[..], &[port, resubmit(then)]].concat();
            let request = Request {
                opcode,
                message,
                frag_mtu: mtu,
                actions,
            };
            Vec::from_iter(request.action().ok())
        };
        let mut add = draft.physical_flows(&domain);
        let marked = Match::new().exact(Field::EthType, family);
        let marked = marked.masked(Field::Reg(ORIGIN), PHYSICAL, PHYSICAL);
        let long = marked
            .clone()
            .masked(result.field, result.mask(), result.mask());
        let check = OfAction::CheckPacketLarger {
            bytes: mtu.saturating_add(ETHERNET),
            destination: result,
        };
        let copy = OfAction::Clone(vec![check, resubmit(table::TOO_LONG)]);
        add(table::SENDER, priority::FRAME_LENGTH, marked, vec![copy]);
        // The router has not changed this packet yet, so the error leaves by its ingress port.
        let redirected = long.clone().exact(outport, PortKey::HOLDER.get());
        let back = error(OfAction::copy(inport, outport), table::DELIVER);
        add(table::TOO_LONG, priority::LONG_REDIRECTED, redirected, back);
        let back = error(OfAction::set(inport, 0u8), Stage::LsInL2Lkup.table());
        add(table::TOO_LONG, priority::LONG_SWITCHED, long, back);
    }
}
