//! Inputs of the compiler: northbound rows, nodes, and the interfaces that logical ports are bound
//! to.
//!
//! Each input contains the complete current state of one object, and replaces the previous input
//! for that object. Inputs may arrive in any order.

use std::sync::Arc;

use weft_schema::nb;

use crate::network::node::{Binding, Node, NodeName, Ofport};

/// A change to one object.
#[derive(Clone, Debug)]
pub enum Input {
    /// A northbound row was added, changed or removed.
    Nb(nb::Change),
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
}

/// Inputs that [`Input`] cannot have, because it gains no variant.
pub(crate) mod extra {
    use std::sync::Arc;

    use weft_schema::internal::ExtraChange;
    use weft_schema::internal::encryption::Step;

    use crate::edge::holder::model::Uplinks;
    use crate::network::node::{Binding, NodeName};

    /// A change to one object.
    #[derive(Clone, Debug)]
    pub enum ExtraInput {
        /// A row was added, changed or removed, in a table that `nb::Change` has no variant for.
        Nb(ExtraChange),
        /// The networks for which a node's host passes ARP and neighbour discovery to its switch.
        /// `None`: there are none.
        Uplinks(NodeName, Option<Uplinks>),
        /// Length of the longest IP packet that fits through the tunnels, in bytes.
        TunnelMtu(Option<u16>),
        /// How far the tunnels of all nodes are encrypted.
        Encryption(Step),
        /// The interface of the switch port with this name on the node that it migrates to. `None`:
        /// it has none.
        Target(Arc<str>, Option<Binding>),
    }
}

/// Settings of the compiler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Enables a shortcut for simple networks with one router ("plain domains"). The sender's node
    /// finds the destination's node by an address prefix, and only that node knows the port.
    /// Without this option the network behaves the same, with more flows.
    pub plain_path: bool,
    /// Enables shared flows for ports with the same 32-bit number in their MAC and IP addresses, so
    /// that one can be computed from the other. Without this option the network behaves the same,
    /// with more flows.
    pub derived_ports: bool,
    /// Logical flows are kept after lowering, for [`Compiler::view`](crate::Compiler::view). They
    /// take more memory than everything else, so a controller, which does not need them, disables
    /// this option.
    pub keeps_logical_flows: bool,
    /// If rows contradict each other, such as two ports with the same address, the row that was
    /// compiled first keeps its claim. So a bad row does not disturb existing ones. Without this
    /// option, and among rows that arrive together, the row with the lowest UUID wins, so that the
    /// result depends on the rows alone.
    pub is_first_come: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            plain_path: true,
            derived_ports: true,
            keeps_logical_flows: true,
            is_first_come: false,
        }
    }
}
