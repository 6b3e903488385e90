//! The values of gateway ports: the candidates of a router, and floating addresses.

use std::time::Duration;

use uuid::Uuid;
use weft_expr::Mac;

use crate::network::node::NodeName;

/// The nodes that may hold a router. The first live one, the *holder*, translates for the router
/// and connects it to physical networks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Candidates {
    /// The gateway port that lists them, or else the router's first port on a physical network.
    pub(crate) port: Uuid,
    /// False if weft has chosen them. The router then translates nothing.
    pub(crate) is_listed: bool,
    /// The known ones, the preferred one first. Never empty.
    pub(crate) nodes: Vec<NodeName>,
    /// Time between two BFD packets by which other nodes check that a candidate is alive.
    pub(crate) interval: Duration,
}

/// Where a `NAT` row with `external_mac` is translated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Floating {
    /// The gateway port.
    pub(crate) port: Uuid,
    /// The node of the row's `logical_port`.
    pub(crate) node: NodeName,
    pub(crate) mac: Mac,
}
