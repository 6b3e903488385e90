//! Matches and actions that the logical flows of several features need.
//!
//! OVN's language has separate fields for IPv4 and IPv6. The functions here choose them by the
//! family of an address, so that their callers serve both.

use std::net::IpAddr;

use ipnet::IpNet;
use weft_expr::{Action, Expr, NatSide, Predicate, Symbol};

/// Returns the predicate of an address's family.
pub(crate) const fn family_of(address: IpAddr) -> Predicate {
    match address {
        IpAddr::V4(_) => Predicate::Ip4,
        IpAddr::V6(_) => Predicate::Ip6,
    }
}

/// Returns the field of the source in an address's family.
pub(crate) const fn source_field(address: IpAddr) -> Symbol {
    match address {
        IpAddr::V4(_) => Symbol::Ip4Src,
        IpAddr::V6(_) => Symbol::Ip6Src,
    }
}

/// Returns the field of the destination in an address's family.
pub(crate) const fn destination_field(address: IpAddr) -> Symbol {
    match address {
        IpAddr::V4(_) => Symbol::Ip4Dst,
        IpAddr::V6(_) => Symbol::Ip6Dst,
    }
}

/// Matches packets to a network, or to one address.
pub(crate) fn destined_to(network: impl Into<IpNet>) -> Expr {
    within(network.into(), destination_field)
}

/// Matches packets from a network, or from one address.
pub(crate) fn sent_from(network: impl Into<IpNet>) -> Expr {
    within(network.into(), source_field)
}

/// Matches packets in which the field of the network's family is in the network.
fn within(network: IpNet, field: fn(IpAddr) -> Symbol) -> Expr {
    let address = network.addr();
    match network.prefix_len() {
        0 => family_of(address).into(),
        length => field(address).in_prefix(address, length),
    }
}

/// Returns `ct_snat` or `ct_dnat`, which translates the packets of known connections. With an
/// address, it also translates new connections to that address, and to a range of `ports`.
pub(crate) const fn ct_nat(
    side: NatSide,
    address: Option<IpAddr>,
    ports: Option<(u16, u16)>,
) -> Action {
    Action::CtNat {
        side,
        address,
        ports,
    }
}

/// Returns the action that commits an allowed connection without a label.
pub(crate) const fn ct_commit() -> Action {
    Action::CtCommit {
        is_blocked: false,
        label: None,
    }
}
