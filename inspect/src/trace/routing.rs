//! Reads from the flows of a router what they do to a packet: its next hop, and its translations.
//!
//! Flows keep the next hop in `reg0` for IPv4, and in `xxreg0` for IPv6.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weft_compiler::internal::LogicalFlow;
use weft_expr::{Action, Field, NatSide, Symbol};

/// The next hop that a route or a policy chooses.
#[derive(Clone, Copy, Default)]
pub(super) enum NextHop {
    /// The destination is in a network of the router.
    #[default]
    Destination,
    Router(IpAddr),
}

/// `None` if the flow chooses no next hop.
pub(super) fn next_hop(flow: &LogicalFlow) -> Option<NextHop> {
    flow.actions.iter().find_map(|action| match *action {
        Action::Assign { value, .. } if *action == Symbol::XxReg0.set(value) => {
            Some(NextHop::Router(Ipv6Addr::from_bits(value).into()))
        }
        Action::Assign { value, .. } => {
            let address = ipv4(value)?;
            (*action == Symbol::Reg0.set(value)).then_some(NextHop::Router(address))
        }
        _ => {
            let copies = [
                Symbol::Reg0.copy_from(Symbol::Ip4Dst),
                Symbol::XxReg0.copy_from(Symbol::Ip6Dst),
            ];
            copies.contains(action).then_some(NextHop::Destination)
        }
    })
}

/// Returns the address that a flow writes into a packet, with or without connection tracking.
pub(super) fn translation(flow: &LogicalFlow) -> Option<(NatSide, IpAddr)> {
    flow.actions.iter().find_map(|action| match *action {
        Action::CtNat { side, address, .. } => Some((side, address?)),
        Action::Assign { destination, value } => match destination.field() {
            Field::Ip4Src => Some((NatSide::Source, ipv4(value)?)),
            Field::Ip4Dst => Some((NatSide::Destination, ipv4(value)?)),
            Field::Ip6Src => Some((NatSide::Source, Ipv6Addr::from_bits(value).into())),
            Field::Ip6Dst => Some((NatSide::Destination, Ipv6Addr::from_bits(value).into())),
            _ => None,
        },
        _ => None,
    })
}

fn ipv4(value: u128) -> Option<IpAddr> {
    Some(Ipv4Addr::from_bits(value.try_into().ok()?).into())
}
