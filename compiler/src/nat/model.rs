//! Address translations of routers.
//!
//! Must not: know the node of a router.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Expr;

use crate::route::model::Side;

/// A parsed translation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Nat {
    pub(crate) router: Uuid,
    /// The address that is seen outside.
    pub(crate) external: IpAddr,
    /// The inside addresses. If destinations are translated, this is a single address.
    pub(crate) logical: IpNet,
    /// `snat`, `dnat_and_snat`
    pub(crate) of_sources: bool,
    /// `dnat`, `dnat_and_snat`
    pub(crate) of_destinations: bool,
    /// First and last port for translated sources.
    pub(crate) ports: Option<(u16, u16)>,
    /// First and last port for translated destinations.
    pub(crate) inside_ports: Option<(u16, u16)>,
    /// True if each packet is translated by itself, without connection tracking.
    pub(crate) is_stateless: bool,
    /// The hosts outside for which the translation holds.
    pub(crate) others: Others,
    /// An additional match, and the row's priority. Rows with a higher priority are matched first, and rows without a condition last.
    pub(crate) condition: Option<(Expr, u16)>,
}

impl Nat {
    /// Addresses that no other translation of the router may match: the outside address for destinations, the inside ones for sources. A translation
    /// with a condition shares both.
    pub(crate) fn claims(&self) -> Vec<(Side, IpNet)> {
        if self.condition.is_some() {
            return Vec::new();
        }
        let destination = (Side::Destination, IpNet::from(self.external));
        let mut claims = Vec::new();
        claims.extend(self.of_destinations.then_some(destination));
        claims.extend(self.of_sources.then_some((Side::Source, self.logical)));
        claims
    }
}

/// A limit on the hosts outside: destinations of outgoing packets, sources of incoming ones. Contains the UUID of an address set, not its addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Others {
    /// Every address.
    All,
    /// Only those in this set.
    Only(Uuid),
    /// Every address except those in this set.
    AllBut(Uuid),
}
