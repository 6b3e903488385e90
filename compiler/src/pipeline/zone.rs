//! The layout of conntrack zones. A zone is a separate table of tracked connections on a node.
//!
//! A port's zone is its OpenFlow port number. So ports need no allocation of zones, and flows read
//! the zone from a register.
//!
//! Other zones borrow the numbers of *watches*: ports that only check by BFD whether a node is
//! alive (`edge/holder.rs`). An *egress address* is a source address that pods get towards the
//! outside.

use weft_expr::NatSide;
use weft_schema::internal::http::Direction;

use super::stage::DatapathKind;

/// A range of zones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Zones {
    /// Owners of the zones, for `docs/design/pipeline.md`.
    pub name: &'static str,
    /// First zone.
    pub first: u16,
    /// Last zone.
    pub last: u16,
    /// Description of the connections in these zones.
    pub job: &'static str,
}

/// Zones of ports: one for each OpenFlow port number that an interface can have.
pub const PORTS: Zones = Zones {
    name: "ports",
    first: 1,
    last: 65_279,
    job: "the number of the port's OpenFlow port; tracks the port's connections to load balancers, and all of them if it has ACLs. Egress addresses use the zones from 33002 to 63001, whose numbers belong to watches. Routers with a gateway port use two each from 63002 to 64999, and the proxy 65004 to 65007",
};

/// Zones of routers that translate addresses or have load balancers.
pub const ROUTERS: Zones = Zones {
    name: "routers",
    first: 65_280,
    last: 65_533,
    job: "two for each router with `options:chassis` that translates addresses: one for destinations and one for sources",
};

/// Maximum number of such routers.
pub const TRANSLATING_ROUTERS: u32 = 127;

/// Maximum number of routers with a gateway port that translate addresses.
pub(crate) const GATEWAY_ROUTERS: u32 = 999;

/// First of four zones for the connections to and from the proxy. No interface has these numbers.
const PROXY: u16 = 65_004;

/// Returns the zones of the connections to and from the proxy of a direction.
pub(crate) const fn of_proxy(direction: Direction) -> [u16; 2] {
    let first = PROXY + 2 * direction as u16;
    [first, first + 1]
}

/// Zones in which a node's host reaches load balancers.
pub const HOSTS: Zones = Zones {
    name: "hosts",
    first: 65_534,
    last: 65_535,
    job: "translate the source of packets that the node's host sends to load balancers: one to the host's own address, one to the masquerade address",
};

/// Returns the zone in which datapaths of this kind translate the source of packets from a node's
/// host. Switches translate to the host's own address, and routers to the masquerade address. The
/// zones differ because one packet may need both translations.
#[must_use]
pub const fn of_hosts(kind: DatapathKind) -> u16 {
    match kind {
        DatapathKind::Switch => HOSTS.first,
        DatapathKind::Router => HOSTS.last,
    }
}

/// Returns the zone in which a router translates destinations or sources. The zones differ because
/// one packet may need both translations. `number` is the router's zone number, from 1 to
/// [`TRANSLATING_ROUTERS`]. Returns `None` for other numbers.
#[must_use]
pub fn of_router(number: u32, side: NatSide) -> Option<u16> {
    pair(ROUTERS.first, TRANSLATING_ROUTERS, number, side)
}

/// Like [`of_router`], for a router with a gateway port. No interface has these numbers: they lie
/// between the ports of watches and the tunnel.
pub(crate) fn of_gateway_router(number: u32, side: NatSide) -> Option<u16> {
    pair(63_002, GATEWAY_ROUTERS, number, side)
}

/// Returns a zone of one of `count` pairs, which begin at the zone `first`.
fn pair(first: u16, count: u32, number: u32, side: NatSide) -> Option<u16> {
    if !(1..=count).contains(&number) {
        return None;
    }
    let which = match side {
        NatSide::Destination => 0,
        NatSide::Source => 1,
    };
    let offset = number.checked_sub(1)?.checked_mul(2)?.checked_add(which)?;
    first.checked_add(u16::try_from(offset).ok()?)
}

/// Returns the zone of the egress address with this hash. It has the number of a watch's port,
/// which tracks nothing. Two addresses may share a zone. They seldom do, so a port that gets
/// another address does not meet the connections of its old one.
pub(crate) fn of_egress(hash: u64) -> u16 {
    33_002 + u16::try_from(hash % 30_000).unwrap_or(0)
}

/// All ranges. Zone 0 is missing, because the host's own connections are there.
pub const ALL: &[Zones] = &[PORTS, ROUTERS, HOSTS];
