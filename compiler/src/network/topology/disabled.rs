//! Recognizes rows that lack their router port only because a user has disabled it.
//!
//! A route or NAT rule without its port is normally reported as an error. Callers use these
//! functions to leave that message out.

use std::net::IpAddr;

use uuid::Uuid;
use weft_schema::internal::is_gateway;
use weft_schema::nb::LogicalRouterPort;

use super::router_port::addresses;
use crate::cells::cell::{self, Reader};

/// Returns whether a disabled port of a router has the network of an address.
pub(crate) fn leads_to(reader: &mut Reader<'_>, router: Uuid, address: IpAddr) -> bool {
    any(reader, router, |port| {
        addresses(port)
            .networks
            .iter()
            .any(|it| it.contains(&address))
    })
}

/// Returns whether a router has a disabled *gateway port*: one that lists nodes in
/// `gateway_chassis` or `ha_chassis_group`.
pub(crate) fn has_gateway(reader: &mut Reader<'_>, router: Uuid) -> bool {
    any(reader, router, is_gateway)
}

fn any(reader: &mut Reader<'_>, router: Uuid, is: impl Fn(&LogicalRouterPort) -> bool) -> bool {
    let mut ports = reader.members(cell::DisabledPorts(router)).into_iter();
    ports.any(|port| {
        reader
            .read(cell::RouterPortRow(port))
            .is_some_and(|it| is(it))
    })
}
