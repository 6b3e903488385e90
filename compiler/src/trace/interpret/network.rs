//! The interpreter's view of a network, and the result of a run.
//!
//! The interpreter (`interpret.rs`) follows a packet through logical flows, for `weft trace` and
//! the tests. A *datapath* is a logical switch or router.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use weft_expr::{Mac, Packet, Pipeline, Sets};

use super::{Connections, CtState, Trace};
use crate::legacy::flows as frozen;
use crate::network::node::NodeName;
use crate::output::logical_flow::{DatapathRef, LogicalFlow, Owner};
use crate::pipeline::stage::Stage;

/// The network that packets cross.
pub trait Network {
    /// Flows of a datapath's stage on `node`, in any order. Includes those that apply to every
    /// datapath of its kind.
    fn flows(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: frozen::Stage,
    ) -> Vec<&frozen::LogicalFlow>;
    /// The flows of a stage that match a packet.
    fn matching(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: frozen::Stage,
        packet: &Packet,
    ) -> Vec<Cow<'_, frozen::LogicalFlow>> {
        let flows = self.flows(node, datapath, stage).into_iter();
        flows
            .filter(|flow| flow.matches.holds(packet, self.sets()))
            .map(Cow::Borrowed)
            .collect()
    }
    /// Like [`Network::matching`], for all stages. The interpreter calls only this one.
    #[doc(hidden)]
    fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> Vec<Cow<'_, LogicalFlow>> {
        frozen::look_up(stage, |stage| self.matching(node, datapath, stage, packet))
    }
    /// The state that connection tracking reports in a pipeline. `None`: it follows from earlier
    /// packets.
    fn given_state(&self, _pipeline: Pipeline) -> Option<CtState> {
        None
    }
    /// Returns the switch that the action `deliver(name, port)` refers to. Names of switches need
    /// not be unique, so an implementation can use the port to choose.
    fn switch_with(&self, name: &str, _port: &str) -> Option<DatapathRef> {
        self.datapath(name)
    }
    /// The switch or router with this name. `None` if there is none.
    fn datapath(&self, name: &str) -> Option<DatapathRef>;
    /// Name of a switch or router.
    fn datapath_name(&self, datapath: DatapathRef) -> Arc<str>;
    /// Returns what is at the other end of a port. `None` if the datapath has no such port.
    fn outlet(&self, datapath: DatapathRef, port: &str) -> Option<Outlet>;
    /// All ports of a datapath: the members of its multicast groups.
    fn ports(&self, datapath: DatapathRef) -> Vec<Arc<str>>;
    /// The localnet port that connects a switch to a physical network on this node, if there is
    /// one.
    fn uplink(&self, _datapath: DatapathRef, _node: &NodeName) -> Option<Arc<str>> {
        None
    }
    /// The node that a router is bound to. `None` if the router is on every node.
    fn residence(&self, _datapath: DatapathRef) -> Option<NodeName> {
        None
    }
    /// The *holder* of a router with a gateway port: the one node that runs that port. `None` for
    /// other routers.
    #[doc(hidden)]
    fn holder(&self, _router: DatapathRef) -> Option<NodeName> {
        None
    }
    /// The only node on which a port of such a router has this MAC: the holder, or the node that
    /// translates a NAT row with this `external_mac`. `None` if it has the MAC on every node, or on
    /// none.
    #[doc(hidden)]
    fn node_with_mac(&self, _port: &str, _mac: Mac) -> Option<NodeName> {
        None
    }
    /// The MAC of the router that has or translates an address on a switch.
    #[doc(hidden)]
    fn router_with(&self, _switch: DatapathRef, _address: IpAddr) -> Option<Mac> {
        None
    }
    /// Returns whether a packet continues if its next hop may be on a physical network. It gets
    /// the MAC 0, because only the switch learns the real one.
    #[doc(hidden)]
    fn assumes_neighbours(&self) -> bool {
        false
    }
    /// Returns whether the floods of a switch reach other nodes than the sender's.
    #[doc(hidden)]
    fn floods_to_others(&self, _datapath: DatapathRef) -> bool {
        true
    }
    /// Returns whether a localport has an interface on a node. Its outlet is [`Outlet::Unbound`].
    #[doc(hidden)]
    fn has_localport(&self, _port: &str, _node: &NodeName) -> bool {
        false
    }
    /// Returns the node that a switch port migrates to, and whether the port is closed there.
    #[doc(hidden)]
    fn migration_target(&self, _port: &str) -> Option<(NodeName, bool)> {
        None
    }
    /// Returns the switch and the name of the port that has an address of another pod network.
    #[doc(hidden)]
    fn covered_port(&self, _address: IpAddr) -> Option<(DatapathRef, Arc<str>)> {
        None
    }

    /// Returns whether a port only stands for a host, beside another pod network.
    #[doc(hidden)]
    fn is_other_host(&self, _port: &str) -> bool {
        false
    }

    /// Ports of a datapath that accept packets to unknown MACs.
    fn unknown_ports(&self, datapath: DatapathRef) -> Vec<Arc<str>>;
    /// Address sets and port groups.
    fn sets(&self) -> &dyn Sets;
    /// Describes the rule that a flow was made from, for users. `None` if the row is not a rule.
    fn rule(&self, _owner: Owner) -> Option<Arc<str>> {
        None
    }
}

/// The other end of a logical port.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Outlet {
    /// An interface on the given node.
    Bound(NodeName),
    /// Nothing, because no interface is bound to the port yet.
    Unbound,
    /// A physical network, on each of these nodes.
    Localnet(BTreeSet<NodeName>),
    /// The ingress pipeline of another datapath. Packets stay on their node, unless the other
    /// datapath is a router that is bound to one node.
    Joined {
        /// The other datapath.
        datapath: DatapathRef,
        /// Its port.
        port: Arc<str>,
    },
}

/// A packet that left the network.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Delivery {
    /// The node that sent it.
    pub node: NodeName,
    /// The port that it left by.
    pub port: Arc<str>,
    /// The packet, without registers, flags and ports.
    pub packet: Packet,
}

/// The result of sending a packet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// Copies of the packet that left the network. If a hash selects among several paths, the
    /// copies of all paths are included.
    pub deliveries: BTreeSet<Delivery>,
    /// The path of the packet.
    pub trace: Trace,
    /// Tracked connections: those from before, and those that the packet created.
    pub connections: Connections,
    /// True if the run was stopped early, because the flows form a loop.
    pub is_cut: bool,
}
