//! Inputs of the compiler: northbound rows, nodes, and the interfaces that logical ports are bound
//! to.
//!
//! Each input contains the complete current state of one object, and replaces the previous input
//! for that object. Inputs may arrive in any order.

use std::collections::BTreeSet;
use std::sync::Arc;

use weft_schema::internal::RowUpdate;
use weft_schema::internal::encryption::Step;

use crate::edge::holder::model::Uplinks;
use crate::network::node::{Binding, Node, NodeName, Ofport};

/// A change to one object.
#[derive(Clone, Debug)]
pub enum Update {
    /// A northbound row was added, changed or removed.
    Nb(RowUpdate),
    /// A node was added or changed. `None`: it was removed.
    Node(NodeName, Option<Node>),
    /// Whether this controller owns the node (`true`, the default) or another one does. Flows are
    /// computed only for the nodes that it owns.
    Kept(NodeName, bool),
    /// The logical switch port with this name is bound to an interface on a node. `None`: it no
    /// longer is.
    Binding(Arc<str>, Option<Binding>),
    /// On this node, the localnet port with this name reaches its physical network through this
    /// OpenFlow port, or the port of type `localport` has this interface. `None`: it no longer
    /// does.
    Plug(NodeName, Arc<str>, Option<Ofport>),
    /// The node has this `system-id`, by which routers and gateway ports may name it. `None`: it
    /// has none.
    SystemId(NodeName, Option<Arc<str>>),
    /// The networks for which a node's host passes ARP and neighbour discovery to its switch, so
    /// that the switch can answer for addresses there (`edge/holder.rs`). `None`: there are none.
    Uplinks(NodeName, Option<Uplinks>),
    /// The physical networks that a node maps to a bridge without a link.
    DeadNetworks(NodeName, BTreeSet<String>),
    /// Length of the longest IP packet that fits through the tunnels, in bytes.
    TunnelMtu(Option<u16>),
    /// How far the tunnels of all nodes are encrypted.
    Encryption(Step),
    /// The interface of the switch port with this name on the node that it migrates to. `None`: it
    /// has none.
    Target(Arc<str>, Option<Binding>),
}
