//! Matches and actions for *physical* flows, which are written directly in OpenFlow.
//!
//! OpenFlow has separate fields for IPv4 and IPv6. The functions here choose them by the family of
//! an address, so that their callers serve both.

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action, Field, Flow, Match};

use crate::pipeline::register::{FLAGS, FROM_OUTSIDE};
use crate::punts::packet::{IP4, IP6};

/// Returns the action that writes `value` into the bits `mask` of a field.
pub(crate) fn set_bits(field: Field, value: impl Into<u128>, mask: impl Into<u128>) -> Action {
    let (value, mask) = (value.into(), mask.into());
    Action::SetField { field, value, mask }
}

/// Returns the action that sets the bits `flag` of a field, and keeps the others.
pub(crate) fn set_flag(field: Field, flag: impl Into<u128> + Copy) -> Action {
    set_bits(field, flag, flag)
}

/// Returns the action that lets a packet leave by the port on which it has arrived. Open vSwitch
/// never sends a packet out of its `in_port`, so the action writes `OFPP_NONE` there.
pub(crate) fn forget_ingress_port() -> Action {
    Action::set(Field::InPort, 0xffffu16)
}

/// Limits a flow to packets that came neither from the tunnel nor from a physical network.
pub(crate) fn from_inside(mut flow: Flow) -> Flow {
    flow.matches = flow.matches.masked(Field::Reg(FLAGS), 0u8, FROM_OUTSIDE);
    flow
}

/// Returns an address as the value of a field of its family.
pub(crate) fn address_bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Returns the `eth_type` of an address's family.
pub(crate) const fn ethernet_type(address: IpAddr) -> u16 {
    if address.is_ipv4() { IP4 } else { IP6 }
}

/// Returns the fields of the source and the destination in an address's family.
pub(crate) const fn ip_fields(address: IpAddr) -> [Field; 2] {
    match address {
        IpAddr::V4(_) => [Field::Ipv4Src, Field::Ipv4Dst],
        IpAddr::V6(_) => [Field::Ipv6Src, Field::Ipv6Dst],
    }
}

/// Like [`ip_fields`], for the outer header of the tunnel.
pub(crate) const fn tunnel_fields(address: IpAddr) -> [Field; 2] {
    match address {
        IpAddr::V4(_) => [Field::TunSrc, Field::TunDst],
        IpAddr::V6(_) => [Field::TunIpv6Src, Field::TunIpv6Dst],
    }
}

/// Returns two matches: all IPv4 packets, and all IPv6 packets.
pub(crate) fn families() -> [Match; 2] {
    [IP4, IP6].map(|family| Match::new().exact(Field::EthType, family))
}

/// Limits a match to packets with this source.
pub(crate) fn from_address(matches: Match, address: IpAddr) -> Match {
    let [source, _] = ip_fields(address);
    let matches = matches.exact(Field::EthType, ethernet_type(address));
    matches.exact(source, address_bits(address))
}

/// Limits a match to packets with this destination.
pub(crate) fn to_address(matches: Match, address: IpAddr) -> Match {
    let [_, destination] = ip_fields(address);
    let matches = matches.exact(Field::EthType, ethernet_type(address));
    matches.exact(destination, address_bits(address))
}

/// Limits a match to packets in which `field` has an address of a network.
pub(crate) fn in_network(matches: Match, field: Field, network: IpNet) -> Match {
    let [value, mask] = [network.network(), network.netmask()].map(address_bits);
    matches.masked(field, value, mask)
}

/// Returns the action that sets the destination of the tunnel.
pub(crate) fn set_tunnel(address: IpAddr) -> Action {
    let [_, destination] = tunnel_fields(address);
    Action::set(destination, address_bits(address))
}

/// Limits a match to packets for which [`set_tunnel`] has set this address.
pub(crate) fn to_tunnel_address(matches: Match, address: IpAddr) -> Match {
    let [_, destination] = tunnel_fields(address);
    matches.exact(destination, address_bits(address))
}

/// The bit of a MAC that multicast addresses have.
pub(crate) const MULTICAST: u64 = 1 << 40;
