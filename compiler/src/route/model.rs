//! Static routes.
//!
//! Must not: choose between routes.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;

use crate::node::NodeName;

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
    /// A row that stands for the route's table.
    pub(crate) const fn table_row(&self) -> Uuid {
        match self.table {
            RouteTable::Only | RouteTable::Main => self.router,
            RouteTable::Of(port) => port,
        }
    }
}

/// The route table of a route. It applies to packets that entered the router by a port with the same table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RouteTable {
    /// The main one, which applies to all packets, because no port of the router has another table.
    Only,
    /// The main one, which applies to packets from ports without a table.
    Main,
    /// The table of this router port. If several ports have the table, this is the first one.
    Of(Uuid),
}

/// The address of a packet that a route matches (ovn-nb(5), `policy`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Side {
    /// `dst-ip`, which is the default.
    Destination,
    /// `src-ip`. It takes precedence over shorter routes by destination, but not over those of the same length.
    Source,
}

/// The next hop of a route.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NextHop {
    pub(crate) address: IpAddr,
    /// The router port through which it is reached.
    pub(crate) port: Uuid,
}
