//! Units, and the two results that the compiler computes for each.
//!
//! A *unit* is a piece of the network with flows that are compiled together, such as a port. In its
//! [`CompiledUnit`], each flow has a *scope* that describes its nodes, such as "the nodes with a
//! port of this switch". Its [`PlacedUnit`] resolves the scopes. Unless there is only one node,
//! each becomes a [`Part`] with a list of nodes, or a [`SharedPart`] for a *layer*, which stores
//! flows once for many nodes.

use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::http::Direction;

use super::{CompiledFlow, CompiledGroup};
use crate::network::node::NodeName;
use crate::output::directive::Directive;
use crate::output::logical_flow::{LogicalFlow, NodeSet, Scope};
use crate::output::lowering::Conjunction;
use crate::policy::acl::model::AddressSet;

/// A piece of the network. Its flows are compiled together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Unit {
    /// Flows that every topology has.
    Common,
    /// Flows that all covered ports share.
    Covered,
    /// A node: the flows of other nodes for packets from its tunnel, and its path without tunnels.
    Node(NodeName),
    /// A router port, and the port of the switch or router it is joined to.
    RouterPort(Uuid),
    /// A network of a router port, and the port's address in it. With the UUID of a router, a
    /// gateway of host routes that its ports share.
    Gateway(Uuid, IpNet),
    /// The flows that bring the packets of a router with a gateway port to its *holder*: the first
    /// live node among the port's candidates (`edge/gateway_port.rs`).
    Redirect(Uuid),
    /// The flows of a `BFD` row.
    NextHop(Uuid),
    /// A static route.
    Route(Uuid),
    /// A router's routes to the addresses on one node (`network/model/location.rs`).
    Location(Uuid, NodeName),
    /// The multicast groups of a switch on a node. With an empty name, those that its nodes share.
    Groups(Uuid, NodeName),
    /// A switch port.
    Port(Uuid),
    /// A switch port that connects a physical network.
    Localnet(Uuid),
    /// The interface of a localport on a node.
    Localport(Uuid, NodeName),
    /// The flows of a switch that carries frames with a VLAN tag.
    TaggedSwitch(Uuid),
    /// The flows that accept such frames from one of its ports.
    TaggedPort(Uuid),
    /// Flows that mark packets of a switch with its set of load balancers.
    BalancedSwitch(Uuid),
    /// Flows that the load balancers of a set share.
    BalancerSet(Uuid),
    /// A load balancer.
    Balancer(Uuid),
    /// Flows that the load balancers of a router share.
    BalancedRouter(Uuid),
    /// A load balancer, on a router that has it.
    RouterBalancer(Uuid, Uuid),
    /// A translation of a router.
    Nat(Uuid),
    /// An ACL.
    Acl(Uuid),
    /// The flows that apply ACLs to one switch port.
    PolicedPort(Uuid),
    /// The flows that all ports with HTTP rules of a direction share, and those of its proxy.
    Proxy(Direction),
    /// The flows that connect one such port to the proxy.
    Proxied(Uuid),
    /// One of the 256 parts of an address set that ACLs name.
    AddressSet(AddressSet, u8),
    /// A next hop's MAC that is configured (`Static_MAC_Binding`).
    MacBinding(Uuid),
    /// A group of candidates for addresses, on a node that has to know their holder.
    Holder(Uuid, NodeName),
    /// The flows by which the first node sees whether the second, a candidate, is alive.
    Watch(NodeName, NodeName),
    /// A policy of a router.
    RouterPolicy(Uuid),
    /// Flows that the rerouted ports of a router share.
    Rerouting(Uuid),
    /// The flows that send the packets of a switch port to the holder of its egress address.
    Rerouted(Uuid),
    /// A QoS rule.
    Qos(Uuid),
    /// The limit for the rate of a switch port.
    PortRate(Uuid),
    /// The flows that copy the packets of a switch port for its mirrors.
    Mirrored(Uuid),
    /// The flow by which a switch port receives the copies of mirrors.
    MirrorSink(Uuid),
    /// A forwarding group.
    ForwardingGroup(Uuid),
    /// The flows that send the DHCP requests of a switch port to the controller.
    Dhcp(Uuid),
    /// The DNS records of a switch.
    DnsRecords(Uuid),
    /// The flow that sends the DNS queries of a switch port to the controller.
    DnsQueries(Uuid),
    /// The flow that copies the router solicitations of a switch port to the controller.
    Solicitations(Uuid),
}

impl Unit {
    /// Returns the unit of the groups that all nodes of a switch share.
    pub(crate) fn shared_groups(switch: Uuid) -> Unit {
        Unit::Groups(switch, NodeName::from(""))
    }
}

/// Returns the unit that has compiled a flow. It also knows units that the last run has dropped.
pub(crate) type Origins<'a> = &'a dyn Fn(&CompiledFlow) -> Unit;

/// The hash under which the [index of traces](crate::trace::index) lists a logical flow's unit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TraceKey(pub(crate) u32);

/// The flows and groups of a unit.
#[derive(PartialEq, Debug)]
pub(crate) struct CompiledUnit {
    /// Empty unless [`Options::keeps_logical_flows`](crate::Options::keeps_logical_flows).
    pub(crate) logical: Box<[LogicalFlow]>,
    /// The keys of its logical flows, sorted.
    pub(crate) trace_keys: Box<[TraceKey]>,
    pub(crate) parts: Parts,
}

/// The entries of a unit, by their scope.
#[derive(PartialEq, Debug)]
pub(crate) enum Parts {
    /// All are for one known node, and no flow is conjunctive. The units of pods are such.
    Local(NodeName, Entries),
    /// The entries of all other units. They need placement.
    Scoped {
        /// One part for each scope. None is empty.
        parts: Box<[(Scope, Arc<Entries>)]>,
        conjunctive: Box<[ConjunctiveFlow]>,
    },
}

impl Parts {
    /// Returns the entries of each scope.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entries> {
        let (local, scoped) = match self {
            Parts::Local(_, entries) => (Some(entries), &[][..]),
            Parts::Scoped { parts, .. } => (None, &parts[..]),
        };
        local.into_iter().chain(scoped.iter().map(|it| &*it.1))
    }

    /// Returns whether the scopes have to be resolved to nodes.
    pub(crate) fn need_placement(&self) -> bool {
        matches!(self, Parts::Scoped { parts, .. } if !parts.is_empty())
    }
}

/// Flows, groups and directives that go to the same nodes.
#[derive(Clone, Default, Debug)]
pub(crate) struct Entries {
    pub(crate) flows: Box<[Arc<CompiledFlow>]>,
    pub(crate) groups: Box<[Arc<CompiledGroup>]>,
    pub(crate) directives: Box<[Arc<Directive>]>,
}

impl Entries {
    pub(crate) fn is_empty(&self) -> bool {
        self.flows.is_empty() && self.groups.is_empty() && self.directives.is_empty()
    }
}

impl PartialEq for Entries {
    /// Compares flows and groups by address in memory, which is cheap. Unchanged ones keep their
    /// address.
    fn eq(&self, other: &Entries) -> bool {
        same(&self.flows, &other.flows)
            && same(&self.groups, &other.groups)
            && self.directives == other.directives
    }
}

/// A flow that belongs to a conjunctive match.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct ConjunctiveFlow {
    /// Position among the parts of [`Parts::Scoped`].
    pub(crate) part: usize,
    /// Position among the flows of that part.
    pub(crate) position: usize,
    pub(crate) conjunction: Conjunction,
}

/// A unit's flows by node.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum PlacedUnit {
    /// There was nothing to resolve.
    AsCompiled(Arc<CompiledUnit>),
    Resolved(Arc<Resolved>),
}

/// The parts of a unit with scopes that had to be resolved.
#[derive(PartialEq, Debug)]
pub(crate) struct Resolved {
    /// One part for each set of nodes.
    pub(crate) parts: Box<[Part]>,
    /// One part for each scope with a layer.
    pub(crate) shared: Box<[SharedPart]>,
}

impl PlacedUnit {
    /// Returns a unit that needs no placement. `None` for others.
    pub(crate) fn of(unit: &Arc<CompiledUnit>) -> Option<PlacedUnit> {
        (!unit.parts.need_placement()).then(|| PlacedUnit::AsCompiled(Arc::clone(unit)))
    }

    /// Returns the sorted nodes and the entries of each part that is in no layer.
    pub(crate) fn parts(&self) -> impl Iterator<Item = (&[NodeName], &Entries)> {
        let (local, resolved): (_, &[_]) = match self {
            PlacedUnit::AsCompiled(unit) => match &unit.parts {
                Parts::Local(node, entries) => (Some((std::slice::from_ref(node), entries)), &[]),
                Parts::Scoped { .. } => (None, &[]),
            },
            PlacedUnit::Resolved(unit) => (None, &unit.parts),
        };
        let resolved = resolved.iter().map(|it| (&*it.nodes, &*it.entries));
        local.into_iter().chain(resolved)
    }

    pub(crate) fn shared(&self) -> &[SharedPart] {
        match self {
            PlacedUnit::AsCompiled(_) => &[],
            PlacedUnit::Resolved(unit) => &unit.shared,
        }
    }
}

/// Compares by address in memory.
fn same<T>(one: &[Arc<T>], two: &[Arc<T>]) -> bool {
    one.len() == two.len() && one.iter().zip(two).all(|(one, two)| Arc::ptr_eq(one, two))
}

/// Flows and groups that go to the nodes of a layer.
#[derive(Debug)]
pub(crate) struct SharedPart {
    pub(crate) layer: Arc<NodeSet>,
    /// A node of the layer that does not get them. Only for a part without groups.
    pub(crate) except: Option<NodeName>,
    pub(crate) flows: Box<[Arc<CompiledFlow>]>,
    pub(crate) groups: Box<[Arc<CompiledGroup>]>,
}

impl PartialEq for SharedPart {
    fn eq(&self, other: &SharedPart) -> bool {
        self.layer == other.layer
            && self.except == other.except
            && same(&self.flows, &other.flows)
            && same(&self.groups, &other.groups)
    }
}

/// A set of nodes, and the entries that go to each of them.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Part {
    /// Sorted.
    pub(crate) nodes: Box<[NodeName]>,
    /// Shared with the [`CompiledUnit`], unless placement has changed them.
    pub(crate) entries: Arc<Entries>,
}
