//! The [`table!`] of all cells: everything that weft computes.
//!
//! A *cell* is a cached value, which the [engine](crate::engine) computes again when a cell that it
//! has read changes. Each row of the table is one kind of cell, in one of seven forms:
//!
//! ```text
//! input     Name(fields) -> value;             set by the controller
//! number    Name(fields) -> value;             assigned to a row that requests one, see `Context`
//! relation  Name(fields) -> member;            a set that other cells put members into
//! computed  Name(fields) -> value = function;  computed by this function
//! sparse    like `relation`                    takes no cell for a key that was never filled
//! rare      like `number`                      takes no cell for a key without a value
//! demanded  like `computed`                    ends with its last demand, even if it is read
//! ```
//!
//! **The order matters.** A cell reads only cells above it in the table, and puts members only into
//! relations below it. So the position of a row is its level in the [engine](crate::engine), which
//! asserts both rules. Only [`Contest`] puts members into a relation above it.
//!
//! A new kind of cell is one more row, and its function. Each row becomes a type by which the cell
//! is read: `reader.read(cell::SwitchPort(port))` is an `Option<&Arc<SwitchPort>>`. A computed cell
//! of type `()` exists only for its effects: it fills relations, demands other cells, or reports a
//! problem.
//!
//! The rows use these terms:
//!
//! - A *datapath* is a logical switch or router, and its *key* is its number in flows.
//! - A *domain*, or *component*, is a set of datapaths that router ports join. It is *plain* if the
//!   destination address alone determines the node of a routed packet.
//! - A *location prefix* contains only addresses of one node, and unused ones.
//! - A port *claims* an address that only one port can have. The first claim wins.
//! - A *localnet* port connects a switch to a physical network.
//! - An *identity* is a number that pods with the same labels share. ACLs can match it instead of
//!   their addresses.
//! - A *unit* is a piece of the network with flows that are compiled together, such as a port.
//! - A *layer* stores the flows that many nodes share.
//! - The *holder* of an address or router is the first live node among its *candidates*. Nodes
//!   *watch* each candidate by BFD (`edge/holder.rs`).
//! - A router with a gateway port is *split*: every node routes between its inside switches, and
//!   its holder does the rest (`edge/gateway_port.rs`).
//! - The *direct path* carries packets between pods without a tunnel (`tunnel/direct.rs`).

mod context;
mod define;
mod member;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;
use weft_schema::internal::{PortRow, held};
use weft_schema::nb::{self, support::Setting};

use crate::edge::gateway_port::model as gateway_port;
use crate::edge::holder::model as holder;
use crate::engine::{Column, Kind, Typed, Upkeep};
use crate::guest::advertisement::model as advertisement;
use crate::guest::dhcp::model as dhcp;
use crate::guest::dns::model as dns;
use crate::network::model;
use crate::network::node::{self, NodeName, Ofport};
use crate::output::compilation::{CompiledFlow, unit};
use crate::output::logical_flow::NodeSet;
use crate::policy::acl::model::{self as acl, PortSet};
use crate::policy::identity::model as identity;
use crate::policy::mirror::model as mirror;
use crate::policy::qos::model as qos;
use crate::routing::nat::model as nat;
use crate::routing::next_hop::model as next_hop;
use crate::routing::route::model as route;
use crate::routing::router_policy::model as router_policy;
use crate::service::balancer::model as balancer;
use crate::tunnel::direct::model as direct;
use define::{about, define_cells, implement, kind_of, subject_of, upkeep_of, value_of};

pub use context::{Assignments, HolderChanges};
pub(crate) use context::{Context, Contribution, Replaced, first_port_number};
pub(crate) use member::{
    Claim, Claimed, ConnectedNetwork, Entry, Holder, Joined, Loss, Member, Obstacle,
};
pub(crate) use reader::Reader;

/// The engine that computes the cells.
pub(crate) type Engine = crate::engine::Engine<Context>;

/// Something that a cell emits.
pub(crate) type Emission = crate::engine::Emission<Key, Member, Contribution>;

/// A cell that holds a value: the type by which it is read.
pub(crate) trait Holding: Typed<Context> + Into<Key> {
    /// Wraps the value for the engine.
    fn hold(value: Self::Value) -> Value {
        Self::wrap(value)
    }

    /// Unwraps the value. `None` if it belongs to another kind of cell.
    fn held(value: &Value) -> Option<&Self::Value>;
}

/// A relation: the type by which its members are read.
pub(crate) trait Relation: Into<Key> {
    /// Its members.
    type Member: Entry;
}

/// The table, as the argument of the macro `$then`. [`define_cells`](define) makes the types from
/// it, and `program.rs` the calls of the functions.
macro_rules! table {
    ($then:ident) => { $then! {

    // Rows of the northbound database, by UUID.

    /// A logical switch.
    input SwitchRow(switch: Uuid) -> Arc<nb::LogicalSwitch>;
    /// A port of a logical switch.
    input SwitchPortRow(port: Uuid) -> Arc<PortRow>;
    /// A logical router.
    input RouterRow(router: Uuid) -> Arc<nb::LogicalRouter>;
    /// A port of a logical router.
    input RouterPortRow(port: Uuid) -> Arc<nb::LogicalRouterPort>;
    /// A static route.
    input RouteRow(route: Uuid) -> Arc<nb::LogicalRouterStaticRoute>;
    /// A load balancer.
    input BalancerRow(balancer: Uuid) -> Arc<held::LoadBalancer>;
    /// A group of load balancers.
    input BalancerGroupRow(group: Uuid) -> Arc<nb::LoadBalancerGroup>;
    /// A health check of a load balancer.
    input HealthCheckRow(check: Uuid) -> Arc<nb::LoadBalancerHealthCheck>;
    /// An address translation of a router.
    input NatRow(nat: Uuid) -> Arc<nb::Nat>;
    /// A node that may have a gateway port.
    input GatewayChassisRow(chassis: Uuid) -> Arc<nb::GatewayChassis>;
    /// A node in a group of those that may have a gateway port.
    input HaChassisRow(chassis: Uuid) -> Arc<nb::HaChassis>;
    /// A group of nodes that may have a gateway port.
    input HaChassisGroupRow(group: Uuid) -> Arc<nb::HaChassisGroup>;
    /// A configured MAC of a next hop.
    input MacBindingRow(binding: Uuid) -> Arc<nb::StaticMacBinding>;
    /// A set of addresses.
    input AddressSetRow(set: Uuid) -> Arc<nb::AddressSet>;
    /// An ACL.
    input AclRow(acl: Uuid) -> Arc<held::Acl>;
    /// A group of switch ports.
    input PortGroupRow(group: Uuid) -> Arc<held::PortGroup>;
    /// A meter, which limits the rate at which ACLs log packets.
    input MeterRow(meter: Uuid) -> Arc<nb::Meter>;
    /// The rate of a meter.
    input MeterBandRow(band: Uuid) -> Arc<nb::MeterBand>;
    /// A watched next hop.
    input BfdRow(row: Uuid) -> Arc<nb::Bfd>;
    /// The options of DHCP leases.
    input DhcpOptionsRow(row: Uuid) -> Arc<nb::DhcpOptions>;
    /// DNS records of switches.
    input DnsRow(row: Uuid) -> Arc<nb::Dns>;
    /// A forwarding group.
    input ForwardingGroupRow(row: Uuid) -> Arc<nb::ForwardingGroup>;
    /// A policy of a router.
    input RouterPolicyRow(row: Uuid) -> Arc<nb::LogicalRouterPolicy>;
    /// A mirror.
    input MirrorRow(row: Uuid) -> Arc<nb::Mirror>;
    /// A rule of a mirror.
    input MirrorRuleRow(row: Uuid) -> Arc<nb::MirrorRule>;
    /// A QoS rule.
    input QosRow(row: Uuid) -> Arc<nb::Qos>;
    /// The samples that an ACL takes.
    input SampleRow(row: Uuid) -> Arc<nb::Sample>;
    /// A receiver of samples.
    input SampleCollectorRow(row: Uuid) -> Arc<nb::SampleCollector>;
    /// The number of a kind of samples.
    input SamplingAppRow(row: Uuid) -> Arc<nb::SamplingApp>;
    /// True if packets that match no ACL are dropped, on switches that have ACLs.
    input DefaultDrop -> bool;
    /// True if ARP and ND are answered only for ports that are on a node.
    input AnswersBoundOnly -> bool;
    /// True if switches keep no record of connections (`policy/record.rs`).
    input RecordIsOff -> bool;
    /// The columns and options that a row sets, but that weft does not implement. `None` if there
    /// are none.
    input UnservedSettings(row: Uuid) -> Arc<model::UnservedSettings>;

    // Nodes, and what is connected there.

    /// A known node.
    input Node(node: NodeName) -> node::Node;
    /// True if another controller owns a node. Flows for that node alone are not encoded here.
    input IsRemote(node: NodeName) -> bool;
    /// The `system-id` of a node.
    input SystemId(node: NodeName) -> Arc<str>;
    /// The interface of a switch port, by the port's name.
    input Binding(port: Arc<str>) -> node::Binding;
    /// The interface of a switch port on the node that it migrates to.
    input TargetBinding(port: Arc<str>) -> node::Binding;
    /// The port of a node's bridge that connects the physical network of a localnet port, by the
    /// localnet port's name. For a localport, its interface on the node. Also the interfaces of
    /// mirrors, by names that no port can have.
    input Plug(node: NodeName, port: Arc<str>) -> Ofport;
    /// The networks for which a node's host passes ARP and neighbour discovery to its switch.
    input Uplinks(node: NodeName) -> holder::Uplinks;
    /// The physical networks that a node maps to a bridge without a link. Never empty.
    input DeadNetworks(node: NodeName) -> Arc<std::collections::BTreeSet<String>>;
    /// Length of the longest IP packet that fits through the tunnels, in bytes.
    input TunnelMtu -> u16;
    /// How far the tunnels are encrypted.
    input EncryptionStep -> weft_schema::internal::encryption::Step;
    /// True if nodes send encrypted packets. It changes less often than the step.
    input SendsEncrypted -> bool;

    // Numbers of rows, and relations that rows fill without being parsed.

    /// Key of a datapath.
    number DatapathNumber(datapath: Uuid) -> u32;
    /// Key of a port that another port has displaced from its first choice. 0 if no key is free.
    rare MovedPortNumber(datapath: Uuid, port: Uuid) -> u32;
    /// Switch ports with a name.
    relation SwitchPortsNamed(name: Arc<str>) -> Uuid;
    /// Router ports with a name.
    relation RouterPortsNamed(name: Arc<str>) -> Uuid;
    /// Address sets with a name.
    sparse AddressSetsNamed(name: Arc<str>) -> Uuid;
    /// Groups of switch ports with a name.
    relation PortGroupsNamed(name: Arc<str>) -> Uuid;
    /// Meters with a name.
    relation MetersNamed(name: Arc<str>) -> Uuid;
    /// All rows of `Sampling_App`.
    relation SamplingApps -> Uuid;
    /// Groups that a switch port is in.
    sparse GroupsOfPort(port: Uuid) -> Uuid;
    /// Switches and groups that list an ACL.
    relation OwnersOfAcl(acl: Uuid) -> PortSet;
    /// Switches that list a port.
    sparse SwitchesOf(port: Uuid) -> Uuid;
    /// Routers that list a port.
    relation RoutersOf(port: Uuid) -> Uuid;
    /// Routers that list a static route.
    relation RoutersOfRoute(route: Uuid) -> Uuid;
    /// Routers that list an address translation.
    relation RoutersOfNat(nat: Uuid) -> Uuid;
    /// Routers that list a policy.
    relation RoutersOfPolicy(policy: Uuid) -> Uuid;
    /// Switches that list a QoS rule.
    relation SwitchesOfQos(rule: Uuid) -> Uuid;
    /// Switches that list a forwarding group.
    relation SwitchesOfForwarding(group: Uuid) -> Uuid;
    /// Switch ports of type `router` that name a router port.
    relation SwitchSides(router_port: Arc<str>) -> Uuid;
    /// Configured MACs that name a router port.
    sparse MacBindingsOf(router_port: Arc<str>) -> Uuid;
    /// All known nodes.
    relation Nodes -> NodeName;
    /// Nodes with a `system-id`.
    relation NodesWithId(id: Arc<str>) -> NodeName;
    /// Nodes with a [`Plug`] of a port, by its name.
    relation PluggedNodes(port: Arc<str>) -> NodeName;
    /// Networks that a subnet of some node contains.
    relation ConnectedUplinks -> IpNet;
    /// The addresses that nodes have besides those of their tunnels.
    relation HostAddresses -> IpAddr;
    /// Nodes in a topology zone, according to the ports of their hosts.
    relation NodesInZone(zone: Arc<str>) -> NodeName;
    /// Sets and routers that list a load balancer directly, not in a group.
    sparse HoldersOf(balancer: Uuid) -> Holder;
    /// Sets and routers that list a group of load balancers.
    relation HoldersOfGroup(group: Uuid) -> Holder;
    /// Groups that list a load balancer.
    relation GroupsOf(balancer: Uuid) -> Uuid;
    /// Load balancers that name the networks of Services.
    relation NetworkRows -> Uuid;
    /// Router ports that name networks for the direct path.
    relation DirectPorts -> Uuid;
    /// Router ports that name the networks of pods, for the classes of peers.
    relation PodNetworkPorts -> Uuid;
    /// Switches that name them, beside another pod network.
    relation PodNetworkSwitches -> Uuid;
    /// Router ports that make all tunnels use VXLAN.
    relation VxlanPorts -> Uuid;
    /// Rows that set a column or option that weft does not implement.
    relation RowsWith(setting: &'static Setting) -> Uuid;

    // Rows, read one by one.

    /// The name of a switch or router.
    computed DatapathName(datapath: Uuid) -> Arc<str> = row::datapath_name;
    /// True if a router is enabled. Its row changes with every port, this seldom does.
    computed RouterIsOn(router: Uuid) -> bool = row::router_is_on;
    /// True if a switch carries frames with a VLAN tag (`other_config:vlan-passthru`).
    computed PassesTags(switch: Uuid) -> bool = row::passes_tags;
    /// The node that a router's row names (`options:chassis`).
    computed RouterChassis(router: Uuid) -> Arc<str> = residence::read_chassis;
    /// Seconds after which a router wants the MACs of its neighbours confirmed.
    computed NeighbourAge(router: Uuid) -> u16 = neighbour::age;
    /// Warns that a type of switch ports is not supported.
    computed UnservedType(kind: Arc<str>) -> () = switch_port::unserved_type;
    /// What a switch port claims, but another port has. Filled by [`Contest`].
    sparse Losses(port: Uuid) -> Loss;
    /// A switch port with the addresses that it owns.
    computed SwitchPort(port: Uuid) -> Arc<model::SwitchPort> = switch_port::parse;
    /// A router port, parsed from its row.
    computed ParsedRouterPort(port: Uuid) -> Arc<model::ParsedRouterPort> = router_port::parse;
    /// Reports invalid members of a set of addresses.
    computed CheckedSet(set: Uuid) -> () = named_sets::check;
    /// An address translation.
    computed Nat(nat: Uuid) -> Arc<nat::Nat> = nat::row::parse;
    /// A row of `DHCP_Options`.
    computed DhcpSubnet(row: Uuid) -> Arc<dhcp::Subnet> = dhcp::row::parse;
    /// The records in a row of `DNS`.
    computed DnsRecords(row: Uuid) -> Arc<[dns::DnsRecord]> = dns::row::parse;
    /// The rows of `DNS` that a switch lists. `None` if there are none.
    computed DnsRowsOf(switch: Uuid) -> Arc<[Uuid]> = dns::row::of_switch;
    /// A load balancer.
    computed Balancer(balancer: Uuid) -> Arc<balancer::Balancer> = balancer::row::parse;
    /// Requests a number for a set: the load balancers of a switch, and of every other switch that
    /// lists the same ones.
    computed BalancerSet(set: Uuid) -> () = balancer::row::set;
    /// The set of load balancers that a switch has.
    computed BalancerSetOf(switch: Uuid) -> Uuid = balancer::row::set_of;

    // Numbers and relations that follow from parsed rows.

    /// Number of a set of load balancers, or of a router with load balancers.
    number SetNumber(set: Uuid) -> u32;
    /// Number of an OpenFlow group that chooses endpoints, by the UUID that identifies it.
    number GroupNumber(group: Uuid) -> u32;
    /// Number of a router with `options:chassis` that translates addresses. Its conntrack zones
    /// follow from it.
    number ZoneNumber(router: Uuid) -> u32;
    /// Translations of a router that match the same addresses: an outside address, or inside ones.
    relation NatClaims(router: Uuid, side: route::Side, network: IpNet) -> Uuid;
    /// Translations and load balancers that need the replies of this address on a router's holder.
    relation RepliesFrom(router: Uuid, address: IpAddr) -> Uuid;
    /// Plain translations of a router that give connections this source.
    relation SnatsTo(router: Uuid, address: IpAddr) -> Uuid;
    /// Load balancers of a set, or of a router, that have the same virtual address.
    relation VipClaims(set: Uuid, vip: balancer::Vip) -> Uuid;
    /// Ports that list this address, or name it in port security, and may use another one.
    relation PortsWithAlias(switch: Uuid, address: IpAddr) -> Uuid;
    /// Ports of a switch that have such addresses.
    relation PortsWithAliases(switch: Uuid) -> Uuid;
    /// Hairpin addresses in a set of load balancers.
    relation HairpinsOf(set: Uuid) -> IpAddr;
    /// Sources of hairpins to an endpoint in a set. Not filled for Services.
    relation HairpinsTo(set: Uuid, endpoint: IpAddr) -> IpAddr;
    /// Ports of a router with a route table.
    relation TabledPorts(router: Uuid) -> Uuid;
    /// Ports of a router with this route table.
    relation PortsOfTable(router: Uuid, table: Arc<str>) -> Uuid;
    /// Datapaths that are joined by ports.
    relation Links -> Joined;
    /// The switch of a valid port without a [`SwitchPort`], such as one of type `router`.
    relation SwitchOfPassive(port: Uuid) -> Uuid;
    /// Router ports on a switch.
    relation RouterPortsOn(switch: Uuid) -> Uuid;
    /// Ports that claim a MAC on a switch.
    relation MacClaims(switch: Uuid, mac: Mac) -> Claim;
    /// Ports that claim an address on a switch.
    relation AddressClaims(switch: Uuid, address: IpAddr) -> Claim;
    /// Nested ports that claim a VLAN tag on the interface of another port, by its name.
    relation TagClaims(parent: Arc<str>, tag: u16) -> Claim;
    /// Ports of a router that claim to be connected to a network.
    relation NetworkClaims(router: Uuid, network: IpNet) -> Uuid;
    /// Ports of a router that are disabled on either side, or all if the router is.
    relation DisabledPorts(router: Uuid) -> Uuid;
    /// Ports of a router.
    relation PortsOfRouter(router: Uuid) -> Uuid;
    /// Switches to which a router has host routes.
    relation HostRoutedOf(router: Uuid) -> Uuid;
    /// Ports of a router that only some nodes may have.
    relation GatewaysOf(router: Uuid) -> Uuid;

    // Ports and addresses, each with one owner.

    /// Decides between several claims.
    computed Contest(claimed: Claimed) -> () = claims::contest;
    /// A router port without its networks, which change more often than the rest.
    computed RouterPort(port: Uuid) -> Arc<model::RouterPort> = router_port::summarize;
    /// Further addresses of a router port in its networks. `None` if it has none.
    computed SecondaryAddresses(port: Uuid) -> Arc<Vec<IpNet>> = router_port::secondary;
    /// Networks that are connected to a router by a port.
    computed Connected(port: Uuid) -> Arc<Vec<IpNet>> = router_port::connected;
    /// The component that each joined datapath is in, named by its lowest datapath.
    computed Components -> Arc<model::Domains> = domain::components;
    /// A QoS rule.
    computed QosRule(rule: Uuid) -> Arc<qos::Rule> = qos::row::parse;
    /// Warns that a setting has no effect. Holds the row that the message names.
    computed UnservedWarning(setting: &'static Setting) -> Uuid = unserved::warn;

    // Domains: datapaths that are joined.

    /// Networks that are connected to a router.
    relation ConnectedOf(router: Uuid) -> ConnectedNetwork;
    /// The connected network of a router with this prefix.
    relation ConnectedAt(router: Uuid, prefix: IpNet) -> ConnectedNetwork;
    /// Sizes of the networks that are connected to a router, each as the first prefix of that
    /// length.
    relation ConnectedSizes(router: Uuid) -> IpNet;
    /// Reasons why a switch can be in no plain domain.
    sparse Obstacles(switch: Uuid) -> Obstacle;
    /// Localnet ports of a switch.
    relation LocalnetsOf(switch: Uuid) -> Uuid;
    /// The component that a datapath is in.
    computed Component(datapath: Uuid) -> Uuid = domain::component;
    /// The router with the lowest UUID in a domain.
    computed FirstRouter(component: Uuid) -> Uuid = domain::first_router;
    /// Networks that are connected to a switch, longest first.
    computed Subnets(switch: Uuid) -> Arc<Vec<ConnectedNetwork>> = domain::subnets;
    /// The router port with host routes to the addresses of a switch. `None` if there is none.
    computed HostRoutes(switch: Uuid) -> Arc<model::HostRoutes> = host_route::row::of_switch;
    /// Checks whether a router port allows a plain domain.
    computed PortShape(port: Uuid) -> () = domain::port_shape;
    /// Ports of a router that prevent a plain domain.
    relation IrregularPorts(router: Uuid) -> Uuid;
    /// True if the datapaths of a router's domain allow a plain one. Addresses and routes may still
    /// prevent it.
    computed PlainShape(router: Uuid) -> bool = domain::plain_shape;
    /// Ports of a router on switches with a physical network.
    relation PhysicalPorts(router: Uuid) -> Uuid;
    /// The nodes that may hold a router.
    computed Candidates(router: Uuid) -> Arc<gateway_port::Candidates> = gateway_port::row::candidates;
    /// Like [`ZoneNumber`], for a router with a gateway port.
    number GatewayZoneNumber(router: Uuid) -> u32;
    /// The node that a router is on, if it is on one node alone.
    computed Residence(router: Uuid) -> NodeName = residence::read;
    /// A `BFD` row, and the nodes that run its session.
    computed NextHopSession(row: Uuid) -> Arc<next_hop::Session> = next_hop::row::parse;
    /// A static route.
    computed Route(route: Uuid) -> Arc<route::Route> = route::row::parse;
    /// A policy of a router.
    computed RouterPolicy(policy: Uuid) -> Arc<router_policy::Policy> = router_policy::row::parse;
    /// Policies in a chain, by the UUID that follows from its name.
    relation PoliciesOfChain(chain: Uuid) -> Uuid;
    /// Policies that jump to a chain.
    relation JumpsTo(chain: Uuid) -> Uuid;
    /// Requests a number for a chain of policies, and reports jumps to an empty one.
    computed PolicyChain(chain: Uuid) -> () = router_policy::row::chain;
    /// Number of a row with a meter, of a policy with several next hops, or of a chain of policies.
    number RuleNumber(rule: Uuid) -> u32;
    /// Policies that reroute the ports of a group.
    relation ReroutesOf(group: Uuid) -> Uuid;
    /// Policies of a router with this egress address.
    relation ReroutesVia(router: Uuid, address: IpAddr) -> Uuid;
    /// Port groups that the policies of a router reroute.
    relation ReroutedGroups(router: Uuid) -> Uuid;
    /// Policies of a router that are neither for egress addresses nor possible exceptions to them.
    relation OwnPolicies(router: Uuid) -> Uuid;
    /// True if a router has such a policy.
    computed HasOwnPolicies(router: Uuid) -> bool = router_policy::row::has_own;
    /// The longest network of a switch that an address is in.
    computed SubnetOf(switch: Uuid, address: IpAddr) -> ConnectedNetwork = domain::subnet_of;
    /// Routes of one table for the same prefix, by the same side of a packet. The router stands for
    /// its main table, a port for its own.
    relation RouteGroup(table: Uuid, side: route::Side, prefix: IpNet) -> Uuid;
    /// Routes of a router with the same next hop.
    sparse RoutesVia(router: Uuid, next_hop: IpAddr) -> Uuid;
    /// Routes through a router port.
    sparse RoutesThrough(port: Uuid) -> Uuid;
    /// Prefixes of a router's static routes that do not apply to every packet: they go by source or
    /// by route table, or count on one node alone.
    relation PartialRoutes(router: Uuid) -> IpNet;
    /// Ports and routes which show that a switch has hosts with addresses that no port lists.
    relation UnlistedHosts(switch: Uuid) -> Uuid;
    /// Routes of a router with a next hop that no port lists.
    relation UnlistedHops(router: Uuid) -> Uuid;

    // Where ports are, and the sets of nodes that follow from it.

    /// Where a switch port is. Adds its node to every set of nodes that it belongs to.
    computed Place(port: Uuid) -> model::Place = place::place;
    /// The same for a localport, which is on many nodes.
    computed Localport(port: Uuid) -> Arc<[model::Place]> = localport::interfaces;
    /// Localports of a switch.
    relation LocalportsOf(switch: Uuid) -> Uuid;
    /// The nodes that serve an external port, the preferred one first.
    computed ExternalNodes(port: Uuid) -> Arc<[NodeName]> = external::nodes;
    /// External ports of a switch.
    relation ExternalPortsOn(switch: Uuid) -> Uuid;
    /// Records the prefix of a static route, so that no location prefix overrides the route.
    computed StaticPrefix(route: Uuid) -> () = route::row::static_prefix;
    /// Adds the node of a router that is on one node alone to those of its domain.
    computed ResidentNode(router: Uuid) -> () = place::resident_node;
    /// Adds the candidates of a split router to the nodes of its domain.
    computed PlacedCandidates(router: Uuid) -> () = gateway_port::row::place;
    /// Router ports on a switch that need a flow for each other one. `None` if all do.
    computed StaticRouterPortsOn(switch: Uuid) -> Arc<[Uuid]> = gateway_port::row::static_ports;
    /// Candidates that the nodes of a domain have to watch.
    relation GatewaysOfDomain(component: Uuid) -> NodeName;
    /// Prefixes of a router's static routes that may forward packets.
    relation StaticPrefixes(router: Uuid) -> IpNet;
    /// Prefixes of a router's static routes that discard packets. Longer prefixes take precedence.
    relation DiscardedPrefixes(router: Uuid) -> IpNet;
    /// Ports of a switch on a node that its floods reach.
    relation PortsAt(switch: Uuid, node: NodeName) -> Uuid;
    /// Ports of a switch on a node that take unknown MACs.
    relation UnknownPortsAt(switch: Uuid, node: NodeName) -> Uuid;
    /// Nodes with a port of a switch.
    relation NodesOfSwitch(switch: Uuid) -> NodeName;
    /// Nodes with a port of a switch that takes unknown MACs.
    relation NodesOfUnknown(switch: Uuid) -> NodeName;
    /// Nodes with a port in a subnet of a switch.
    relation NodesOfSubnet(switch: Uuid, subnet: IpNet) -> NodeName;
    /// Nodes with a port of a switch that is in no subnet.
    relation NodesOfNoSubnet(switch: Uuid) -> NodeName;
    /// Nodes with a port of a switch that may send from any address.
    sparse NodesUnguarded(switch: Uuid) -> NodeName;
    /// Nodes with a port in a subnet that needs flows of its own, because its MAC and addresses do
    /// not follow from one number.
    relation NodesApart(switch: Uuid, subnet: IpNet) -> NodeName;
    /// Ports in a subnet with a MAC that does not follow from their address.
    relation Underived(switch: Uuid, subnet: IpNet) -> Uuid;
    /// Nodes with a port of a domain, which is named by its component.
    relation NodesOfDomain(component: Uuid) -> NodeName;
    /// Ports of hosts on a node.
    relation HostsAt(node: NodeName) -> Uuid;

    // Locations: which node a routed packet has to go to.

    /// The nodes that the floods of a switch reach.
    computed FloodReach(switch: Uuid) -> model::FloodReach = flood::reach;
    /// How a subnet of a router port is placed on the nodes.
    computed SubnetPlacement(port: Uuid, subnet: IpNet) -> model::SubnetPlacement = place::subnet_placement;
    /// Nodes on which a localnet port is in use, each with the port of its bridge that connects the
    /// network.
    computed Plugs(port: Uuid) -> Arc<BTreeMap<NodeName, Ofport>> = localnet::plugs;
    /// Nodes with a router that asks the ports of a switch for unlisted addresses. `None` if the
    /// switch has no such hosts.
    computed AskingNodes(switch: Uuid) -> Arc<BTreeSet<NodeName>> = neighbour::asking_nodes;
    /// True if the floods of a switch reach only its ports on the sender's node.
    computed FloodsLocally(switch: Uuid) -> bool = flood::is_local;
    /// Adds the nodes and routers of a switch with load balancers to those of its set.
    computed BalancedNodes(switch: Uuid) -> () = balancer::row::nodes;
    /// Nodes with a port of a switch that has a set of load balancers.
    relation NodesOfSet(set: Uuid) -> NodeName;
    /// Adds the nodes of a set to [`NodesOfAnySet`].
    computed SetNodes(set: Uuid) -> () = balancer::row::set_nodes;
    /// Nodes with a port of a switch that has load balancers.
    relation NodesOfAnySet -> NodeName;
    /// Routers of the switches that have a set of load balancers.
    relation RoutersOfSet(set: Uuid) -> Uuid;
    /// Those switches of a set whose ports may use addresses that they do not list.
    relation OpenSwitchesOf(set: Uuid) -> Uuid;
    /// Networks of a router port that are reached by switching, not by location.
    sparse SwitchedNetworks(port: Uuid) -> IpNet;
    /// Location prefixes of a node in the domain of a router.
    relation LocationPrefixes(router: Uuid, node: NodeName) -> IpNet;
    /// Addresses that two ports of the domain of a router have, or that have a host route within a
    /// connected network.
    relation DuplicateAddresses(router: Uuid) -> IpAddr;
    /// Localnet ports of all switches in a domain.
    relation LocalnetsIn(component: Uuid) -> Uuid;
    /// Nodes on which a localnet port is in use.
    relation NodesOfLocalnet(port: Uuid) -> NodeName;
    /// The localnet port of a switch that is in use on a node: one at most.
    relation Uplink(switch: Uuid, node: NodeName) -> Uuid;
    /// The node that translates a *floating* address: a NAT row with `external_mac`. `None` if the
    /// router's holder does.
    computed Floating(nat: Uuid) -> gateway_port::Floating = gateway_port::floating::read;
    /// Nodes with a floating address of a gateway port.
    relation FloatingNodes(port: Uuid) -> NodeName;
    /// The node with this `external_mac` of a gateway port.
    relation FloatingMac(port: Uuid, mac: Mac) -> NodeName;
    /// True if the domain of a router is plain.
    computed Plain(router: Uuid) -> bool = domain::plain;
    /// The router that sends packets on the direct path.
    computed DirectRouter -> Arc<direct::DirectRouter> = direct::row::read;
    /// The router of a switch in a plain domain.
    computed PlainRouter(switch: Uuid) -> Arc<model::PlainRouter> = domain::plain_router;

    // Addresses that the first live node of a group holds.

    /// The addresses that the row of a group of nodes lists.
    computed ParsedHolderGroup(group: Uuid) -> Arc<holder::ParsedGroup> = holder::row::parse;
    /// The node that watches the only candidate of a routed address.
    computed Witness(candidate: NodeName) -> NodeName = holder::row::witness;
    /// Groups that claim an address.
    relation HolderClaims(address: IpAddr) -> Uuid;
    /// The addresses of a group or of a split router, and the nodes that can hold them. An external
    /// port has only such nodes.
    computed HolderGroup(group: Uuid) -> Arc<holder::HolderGroup> = holder::row::resolve;
    /// Demands [`Rerouted`] for each port of a group.
    computed ReroutedGroup(group: Uuid) -> () = router_policy::row::group;
    /// The egress addresses of a port. Makes its node a user of their candidates.
    computed Rerouted(port: Uuid) -> Arc<[router_policy::Reroute]> = router_policy::row::port;
    /// Requests a number for a gateway: a node that others watch.
    computed Gateway(node: NodeName) -> () = holder::row::gateway;
    /// Number of the OpenFlow group that chooses a holder.
    number HolderNumber(group: Uuid) -> u32;
    /// Number of a gateway, by the UUID that follows from its name.
    number GatewayNumber(gateway: Uuid) -> u32;
    /// The intervals at which the groups of a gateway want it watched.
    relation WatchIntervals(gateway: NodeName) -> Duration;
    /// How nodes watch a gateway.
    computed Watch(gateway: NodeName) -> holder::Watch = holder::row::watch;
    /// Demands the flows and watches with which a node finds the holder of a group.
    computed HolderUse(group: Uuid, user: NodeName) -> () = holder::row::use_on;
    /// Demands the watches of all nodes of a domain for the candidates of its routers.
    computed DomainWatches(component: Uuid) -> () = gateway_port::row::domain_watches;
    /// Gateways that a node watches.
    relation WatchedBy(user: NodeName) -> NodeName;
    /// The watches of a node.
    computed Watches(user: NodeName) -> Arc<holder::Watches> = holder::row::watches;

    // Mirrors and forwarding groups.

    /// A mirror with its rules.
    computed Mirror(mirror: Uuid) -> Arc<mirror::Mirror> = mirror::row::parse;
    /// The valid mirrors of a bound port.
    computed MirrorsOf(port: Uuid) -> Arc<[Uuid]> = mirror::row::of_port;
    /// Mirrors with a tunnel that the ports of a node list.
    relation TunnelledMirrorsAt(node: NodeName) -> Uuid;
    /// The tunnels of these mirrors.
    computed MirrorTunnels(node: NodeName) -> Arc<mirror::Tunnels> = mirror::row::tunnels;
    /// Indexes a forwarding group.
    computed ForwardingClaims(group: Uuid) -> () = forwarding_group::claim;
    /// Forwarding groups of a switch with an address.
    relation ForwardingAt(switch: Uuid, address: IpAddr) -> Uuid;
    /// Forwarding groups of a switch with a MAC.
    relation ForwardingTo(switch: Uuid, mac: Mac) -> Uuid;

    // Router advertisements.

    /// The advertisement of a router port.
    computed Advertisement(port: Uuid) -> Arc<advertisement::Advertisement> = advertisement::row::parse;
    /// Router ports on a switch that have an advertisement.
    relation AdvertisersOn(switch: Uuid) -> Uuid;
    /// Those of them that send it. Demands the flows of all ports of the switch.
    computed Advertisers(switch: Uuid) -> Arc<[Uuid]> = advertisement::row::of_switch;

    // Identities.

    /// Registers a switch port under its identity and in its port groups, and demands its flows.
    computed Enrolled(port: Uuid) -> model::Enrolment = enrolment::enrol;
    /// Ports on a node of another controller, for which no unit is compiled.
    sparse UncompiledAt(node: NodeName) -> Uuid;
    /// Switches with a port that has an identity.
    relation SwitchesWith(identity: identity::Identity) -> Uuid;
    /// Ports with an identity.
    relation PortsWith(identity: identity::Identity) -> Uuid;

    // Access control.

    /// Nodes with a port of a group.
    sparse NodesOfGroup(group: Uuid) -> NodeName;
    /// Switches with a port of a group.
    relation SwitchesOfGroup(group: Uuid) -> Uuid;
    /// Switches with a port of a group that has no identity.
    sparse UnidentifiedOf(group: Uuid) -> Uuid;
    /// Ports of a group with an identity.
    relation PortsOfGroupWith(group: Uuid, identity: identity::Identity) -> Uuid;
    /// True if northd selects the members of a group by their labels alone.
    computed SelectedByLabel(group: Uuid) -> bool = identity::row::is_by_label;
    /// True if ACLs may match an identity instead of the addresses of its ports, because all of
    /// these are in the group.
    computed StandsFor(group: Uuid, identity: identity::Identity) -> bool = identity::row::stands_for;
    /// True if all ports of a group have an identity.
    computed IsIdentified(group: Uuid) -> bool = identity::row::covers;
    /// True if a port of a group is on a node.
    computed IsPlaced(group: Uuid) -> bool = acl::row::is_placed;
    /// A parsed ACL. `None` if nothing lists it, or if its policy selects no pod on any node.
    computed Acl(acl: Uuid) -> Arc<acl::Acl> = acl::row::read;
    /// ACLs that compare the class of a peer.
    relation ClassifyingAcls -> Uuid;
    /// The pods and hosts of another pod network, if weft runs beside one.
    computed CoveredNetworks -> Arc<acl::PeerNetworks> = acl::row::covered_networks;
    /// The networks of these classes, while there is such an ACL. Demands the flows of all hosts.
    computed PeerNetworks -> Arc<acl::PeerNetworks> = acl::row::peer_networks;
    /// Demands the ACL flows of every port of a switch, because an ACL applies to all of them.
    computed PolicedSwitch(switch: Uuid) -> () = acl::row::policed_switch;
    /// The ports that ACLs with HTTP rules of a direction apply to.
    relation ProxiedSets(direction: weft_schema::internal::http::Direction) -> PortSet;
    /// Demands the flows that connect each port of such a group to the proxy.
    computed ProxiedGroup(group: Uuid) -> () = acl::row::proxied_group;
    /// ACLs that apply to these ports.
    sparse AclsAbout(ports: PortSet) -> Uuid;
    /// ACLs on a switch. Only filled with [`DefaultDrop`].
    relation AclsOn(switch: Uuid) -> Uuid;
    /// ACLs that name a set of addresses.
    relation AclsNaming(set: acl::AddressSet) -> Uuid;
    /// The ways in which ACLs recognize the members of a group: by address, or by identity.
    sparse UsesOf(group: Uuid) -> acl::Recognition;
    /// Adds the addresses of a port to those address sets of its groups that ACLs name. Demands its
    /// flows for the ACLs of its groups.
    computed SetMember(port: Uuid) -> () = acl::row::set_member;
    /// Addresses in one of the 256 parts into which a set is hashed.
    relation AddressesIn(set: acl::AddressSet, part: u8) -> IpNet;
    /// Members in a part of a group's set, for the ACLs that may match senders by identity.
    relation SendersIn(set: acl::AddressSet, part: u8) -> identity::Sender;
    /// ID of the conjunctive match for one term of an ACL, by the term's UUID.
    number TermNumber(term: Uuid) -> u32;

    // Flows.

    /// The flows of a unit. Demands [`PlacedUnit`], unless all are for one known node.
    demanded CompiledUnit(unit: unit::Unit) -> Arc<unit::CompiledUnit> = unit::compile;
    /// Nodes with a port that ACLs apply to.
    relation PolicedNodes -> NodeName;
    /// The ports of a node that ACLs apply to.
    relation PolicedAt(node: NodeName) -> Uuid;
    /// Number of a conjunctive match, by the UUID that identifies it.
    number ConjunctionNumber(conjunction: Uuid) -> u32;
    /// The flows of a unit by node.
    computed PlacedUnit(unit: unit::Unit) -> Arc<unit::Resolved> = unit::place;
    /// The nodes that have the layer of a set, sorted.
    computed NodesOfLayer(set: Arc<NodeSet>) -> Arc<[NodeName]> = unit::nodes_of_layer;

    } };
}

table!(define_cells);
pub(crate) use table;

impl Emission {
    /// A member of a relation.
    pub(crate) fn member<R: Relation>(relation: R, member: R::Member) -> Emission {
        Emission::Member(relation.into(), member.into())
    }

    /// A demand for a cell.
    pub(crate) fn demand(cell: impl Into<Key>) -> Emission {
        Emission::Demand(cell.into())
    }
}

impl Engine {
    /// The value of a cell, as of the last run.
    pub(crate) fn get<C: Holding>(&self, cell: C) -> Option<&C::Value> {
        self.value(&cell)
    }

    /// The members of a relation, sorted, as of the last run.
    pub(crate) fn all<R: Relation>(&self, relation: R) -> impl Iterator<Item = &R::Member> {
        let members = self.members(&relation.into()).keys();
        members.filter_map(R::Member::of)
    }

    /// The values of all cells of one row of the table, as of the last run, in no particular order.
    pub(crate) fn every<C: Holding>(&self) -> impl Iterator<Item = &C::Value> {
        self.values::<C>()
    }

    /// The unit that has compiled a flow. The flows that a node makes itself count as common ones.
    pub(crate) fn origin_of(&self, flow: &CompiledFlow) -> unit::Unit {
        let cell = flow.origin().map(|it| self.key(it));
        (cell.and_then(CompiledUnit::from_key)).map_or(unit::Unit::Common, |it| it.0)
    }

    /// Every unit with its flows.
    pub(crate) fn units(&self) -> impl Iterator<Item = (&unit::Unit, &Arc<unit::CompiledUnit>)> {
        self.entries::<CompiledUnit>()
            .map(|(key, unit)| (&key.0, unit))
    }

    /// Every unit with its flows by node.
    pub(crate) fn placed(&self) -> impl Iterator<Item = (&unit::Unit, unit::PlacedUnit)> {
        let compiled = self.units();
        let compiled = compiled.filter_map(|(key, it)| Some((key, unit::PlacedUnit::of(it)?)));
        let resolved = self.entries::<PlacedUnit>();
        compiled.chain(resolved.map(|(key, it)| (&key.0, unit::PlacedUnit::Resolved(it.clone()))))
    }
}
