//! Types that describe on which nodes ports and subnets are, and how far a flood reaches.
//!
//! A *location prefix* is a route that sends a range of addresses to the node that has them
//! (`location.rs`).

use std::sync::Arc;

use super::activation::Activation;
use crate::network::node::{NodeName, Ofport};

/// The node and the OpenFlow port that a logical switch port is bound to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) node: NodeName,
    pub(crate) ofport: Ofport,
    /// See [`Binding`](crate::Binding).
    pub(crate) enforced_mtu: Option<u16>,
    /// The port's second place, while it [migrates](crate::guest::live_migration).
    pub(crate) target: Option<Arc<Place>>,
    /// How the port is opened here. `None` unless this is the target of a migration.
    pub(crate) activation: Option<Activation>,
}

impl Place {
    /// Returns this place, and the target of a migration.
    pub(crate) fn with_target(&self) -> impl Iterator<Item = &Place> {
        [self].into_iter().chain(self.target.as_deref())
    }

    pub(crate) const fn is_target(&self) -> bool {
        self.activation.is_some()
    }

    /// Returns true if the port passes no packet here until the machine has announced itself.
    pub(crate) fn is_closed(&self) -> bool {
        self.activation.is_some_and(Activation::is_awaited)
    }
}

/// A distribution of a subnet's ports over the nodes that lets the router use fewer flows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SubnetPlacement {
    /// All ports are on one node. The router's address in the subnet is then served by that node,
    /// so one location prefix can cover the whole subnet.
    OneNode(NodeName),
    /// A block of addresses that northd has reserved for the pods of one node. None is attached
    /// yet.
    Vacant,
    /// An IPv4 subnet that spans nodes, in which each port's MAC is derived from its IP address.
    /// The router computes the destination MAC, and the switch looks it up. Every node needs one
    /// flow for each port anyway, so the subnet gets no location prefixes.
    Switched,
}

/// The nodes that receive the broadcast and multicast packets of a switch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FloodReach {
    /// Only the sender's node.
    OwnNode,
    /// All nodes with a port of the switch. They share one OpenFlow group that lists them all.
    SharedList,
    /// The same nodes, but each has its own OpenFlow group. This lets it leave out the nodes that
    /// it reaches through a physical network.
    ListOfEachNode,
}
