//! The rows of HTTP rules: the ACLs that send connections to the proxy, and the proxy's ports.
//!
//! ```text
//!   ACL          drop   outport == @web && ip4.src == $api_ip4 && tcp.dst == 80
//!                weft-http=2318871046   weft-http-rules=[…]
//!   Port_Group   weft_proxy_ingress         all ports of the proxy for ingress rules
//!                weft_proxy_ingress_ready   those that get new connections
//! ```
//!
//! A *ticket* is the number of the rules that apply to a connection. Switches pass it to the proxy.
//! The action of the ACL is `drop`, so a reader that does not know the key fails closed.

use std::ops::RangeInclusive;

use super::AclRow;

/// The direction of a rule, seen from the pod that has it. Each direction has its own proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    /// The pod is the server.
    Ingress,
    /// The pod is the client.
    Egress,
}

impl Direction {
    /// Both directions.
    pub const ALL: [Self; 2] = [Self::Ingress, Self::Egress];

    /// Returns the name of the proxy's Deployment and of its service account, in weft's namespace.
    #[must_use]
    pub const fn proxy(self) -> &'static str {
        match self {
            Self::Ingress => "weft-proxy-ingress",
            Self::Egress => "weft-proxy-egress",
        }
    }

    /// Returns the name of the port group with all ports of the proxy, ready or not.
    #[must_use]
    pub const fn replicas(self) -> &'static str {
        match self {
            Self::Ingress => "weft_proxy_ingress",
            Self::Egress => "weft_proxy_egress",
        }
    }

    /// Returns the name of the port group with the replicas that get new connections.
    #[must_use]
    pub const fn ready_replicas(self) -> &'static str {
        match self {
            Self::Ingress => "weft_proxy_ingress_ready",
            Self::Egress => "weft_proxy_egress_ready",
        }
    }
}

/// Returns the ticket of an ACL that sends its connections to the proxy. `None` for other ACLs, and
/// if the highest bit of the number is not set.
#[must_use]
pub fn ticket_of(acl: &AclRow) -> Option<u32> {
    let ticket = acl.external_ids.get(TICKET)?.parse::<u32>().ok()?;
    (acl.action == "drop" && ticket >> 31 == 1).then_some(ticket)
}

/// Returns whether a MAC address is reserved for packets to and from the proxy.
#[must_use]
pub fn is_reserved(mac: [u8; 6]) -> bool {
    RESERVED.contains(&u16::from_be_bytes([mac[0], mac[1]]))
}

/// Key of `ACL.external_ids`: the ticket in decimal. See [`ticket_of`].
pub const TICKET: &str = "weft-http";
/// Key of `ACL.external_ids`: the rules of the ticket as JSON, for traces. Switches ignore it.
pub const RULES: &str = "weft-http-rules";
/// The first two bytes of the reserved MAC addresses.
pub const RESERVED: RangeInclusive<u16> = 0x0e77..=0x0e79;
