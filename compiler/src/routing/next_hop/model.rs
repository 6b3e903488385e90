//! The parsed form of a `BFD` row, and the name under which nodes watch its next hop.
//!
//! A *watch* is a port on which Open vSwitch runs BFD. Other watches observe a *gateway* node, and
//! are named after it (`edge/holder.rs`).

use std::net::IpAddr;

use uuid::Uuid;

use crate::network::node::NodeName;

/// A `BFD` row.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Session {
    /// `None` if the row is invalid.
    pub(crate) ends: Option<Ends>,
    /// The nodes that may run the router port. Only the active one's packets reach the next hop.
    pub(crate) nodes: Vec<NodeName>,
}

/// The two ends of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ends {
    /// The router port.
    pub(crate) port: Uuid,
    pub(crate) own: IpAddr,
    pub(crate) peer: IpAddr,
}

/// Returns the name of a row's watch. It stands in the place of a gateway's name.
pub(crate) fn watch_name(row: Uuid) -> NodeName {
    NodeName::from(format!("{PREFIX}{row}"))
}

/// Returns the `BFD` row of a watch. `None` for the watch of a gateway.
#[must_use]
pub fn bfd_row(watched: &NodeName) -> Option<Uuid> {
    watched.as_str().strip_prefix(PREFIX)?.parse().ok()
}

const PREFIX: &str = "BFD:";
