//! The parsed form of a `Logical_Router_Static_Route` row.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;

use crate::network::node::NodeName;

/// A static route of a router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    pub(crate) router: Uuid,
    pub(crate) table: RouteTable,
    /// The address of a packet that the prefix is compared with.
    pub(crate) side: Side,
    pub(crate) prefix: IpNet,
    /// `None` if the route discards packets.
    pub(crate) next_hop: Option<NextHop>,
    /// The only node that uses it. `None` for every node.
    pub(crate) node: Option<NodeName>,
}

impl Route {
    /// Returns a UUID that identifies the route's table: the router's for the main table, and
    /// otherwise that of the table's first port.
    pub(crate) const fn table_row(&self) -> Uuid {
        match self.table {
            RouteTable::Only | RouteTable::Main => self.router,
            RouteTable::Of(port) => port,
        }
    }
}

/// The route table of a route. It applies to packets that entered the router by a port with the
/// same table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RouteTable {
    /// The main table of a router on which no port selects a table. Flows need not match the table.
    Only,
    /// The main table of a router that has others too. It applies to ports without a table.
    Main,
    /// A named table, identified by the first router port that selects it.
    Of(Uuid),
}

/// The address of a packet that a route matches (ovn-nb(5), `policy`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Side {
    /// `dst-ip`, which is the default.
    Destination,
    /// `src-ip`. It takes precedence over shorter routes by destination, but not over those of the
    /// same length.
    Source,
}

/// The next hop of a route.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NextHop {
    pub(crate) address: IpAddr,
    /// The router port through which it is reached.
    pub(crate) port: Uuid,
}
