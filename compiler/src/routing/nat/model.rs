//! The parsed form of a `NAT` row.
//!
//! A row maps *inside* addresses (`logical_ip`) to one *outside* address (`external_ip`). SNAT
//! rewrites the source of outgoing connections, and DNAT the destination of incoming ones.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Expr, Mac};

use crate::routing::route::model::Side;

/// A parsed translation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Nat {
    pub(crate) router: Uuid,
    /// The outside address.
    pub(crate) external: IpAddr,
    /// The inside addresses. If destinations are translated, this is a single address.
    pub(crate) logical: IpNet,
    /// True for the types `snat` and `dnat_and_snat`.
    pub(crate) of_sources: bool,
    /// True for the types `dnat` and `dnat_and_snat`.
    pub(crate) of_destinations: bool,
    /// First and last port that SNAT may choose as the source port. `None` for any.
    pub(crate) ports: Option<(u16, u16)>,
    /// First and last port that DNAT may choose as the destination port. `None` keeps the port.
    pub(crate) inside_ports: Option<(u16, u16)>,
    /// True if each packet is translated by itself, without connection tracking.
    pub(crate) is_stateless: bool,
    /// The remote hosts to which the rule applies.
    pub(crate) others: Others,
    /// An additional match, and the row's priority. Rows with a higher priority are matched first,
    /// and rows without a condition last.
    pub(crate) condition: Option<(Expr, u16)>,
    /// The `external_mac` and the `logical_port` of a `dnat_and_snat` row that has both. The
    /// outside address then *floats*: the node of that port translates it.
    pub(crate) floats: Option<(Mac, Arc<str>)>,
}

impl Nat {
    /// Returns whether the rule only replaces sources, of all connections and with any port.
    pub(crate) fn is_plain_snat(&self) -> bool {
        let is_limited = self.condition.is_some() || self.others != Others::All;
        !self.of_destinations && !is_limited && self.ports.is_none()
    }

    /// Returns whether replies from the inside address have to pass the node that tracks the
    /// router's connections.
    pub(crate) const fn needs_replies(&self) -> bool {
        self.of_destinations && !self.is_stateless
    }

    /// Returns the addresses that this rule needs for itself, because a second rule for them would
    /// be ambiguous: the outside address for DNAT, and the inside prefix for SNAT. A rule with a
    /// condition claims nothing, because its priority orders it.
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

/// A filter on the remote end of a connection: the destination of outgoing packets, and the source
/// of incoming ones. The UUID is that of an `Address_Set` row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Others {
    /// Every address.
    All,
    /// Only the addresses in this set (`allowed_ext_ips`).
    Only(Uuid),
    /// Every address except those in this set (`exempted_ext_ips`).
    AllBut(Uuid),
}
