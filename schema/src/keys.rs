//! Keys of `external_ids` and `options` in the databases. weft's crates, its later versions and
//! OVN's tools look values up by them.
//!
//! | row | written by | read by |
//! | --- | --- | --- |
//! | `Interface.external_ids` [`IFACE_ID`], [`IFACE_ID_VER`] | CNI plugin | controller |
//! | `Interface.external_ids` [`SANDBOX`] | CNI plugin | CNI plugin |
//! | `Interface.external_ids` [`MAC`], [`ADDRESSES`], [`GATEWAYS`], [`PEERS`], [`SECONDARY`], [`MTU`], [`OVN_INSTALLED`] | controller | CNI plugin |
//! | `Logical_Switch_Port.external_ids` [`NAMESPACE`], [`POD`], [`UID`] | northd | northd after a restart |
//! | `Logical_Switch_Port.external_ids` [`IDENTITY`], [`RELABELLED`] | northd | compiler, northd after a restart |
//! | `Logical_Switch_Port.external_ids` [`ADDRESSES`], [`GATEWAYS`], [`SECONDARY`] | northd | controller |
//! | `Logical_Switch_Port.options` [`REQUESTED_CHASSIS`], [`IFACE_ID_VER`] | northd | controller |
//! | `Logical_Switch_Port.options` [`HOST`], [`HOST_PROBES`] | northd | compiler |
//! | `Logical_Switch_Port.options` [`PEERS`] | northd | compiler, controller |
//! | `Logical_Switch_Port.options` [`ASKERS`] | northd | compiler |
//! | `Logical_Switch_Port.external_ids` [`NODE`], [`ZONE`] of a host's port | northd | compiler |
//! | `Logical_Router_Static_Route.options` [`NODE`] | northd | compiler |
//! | `Load_Balancer.external_ids` [`NAMESPACE`], [`SERVICE`] | northd | users |
//! | `ACL.external_ids` [`NAMESPACE`], [`POLICY`] | northd | `weft trace`, users |
//! | `ACL.external_ids` `weft-domain-name`, `weft-dns-servers` | northd | compiler |
//! | `Port_Group.external_ids` [`SELECTOR`], [`ROUTER`], [`PORT`] | northd | users |
//! | `Load_Balancer_Health_Check.external_ids`: see [`crate::health`] | controller | compiler, users |
//! | `Load_Balancer.options`: see [`crate::service`] | northd | compiler |
//! | `Open_vSwitch.external_ids` [`SYSTEM_ID`], [`OVN_ENCAP_IP`], … | node set-up by OVN or weft | controller |
//! | `Open_vSwitch.external_ids` `weft-problem-TOPIC`, `weft-connections`, `weft-own-addresses` | node set-up, Open vSwitch pod | controller |
//! | `Open_vSwitch.external_ids` `weft-encryption` | controller | all controllers, the script that runs strongSwan |
//! | `Open_vSwitch.external_ids` [`TERM`], [`FORMAT`] | controller | other controllers |
//!
//! Must not: change a key. The databases of existing deployments contain it.

/// Start of the keys that OVN does not have.
pub const OWN_PREFIX: &str = "weft-";

/// Name of the logical switch port of an interface.
pub const IFACE_ID: &str = "iface-id";
/// UID of the pod. If a port has it, only an interface with the same UID may claim the port.
pub const IFACE_ID_VER: &str = "iface-id-ver";
/// Container ID of the sandbox that an interface was created for.
pub const SANDBOX: &str = "weft-sandbox";
/// MAC address for the pod's interface.
pub const MAC: &str = "weft-mac";
/// Addresses with prefix lengths, separated by spaces, IPv4 first: `10.128.0.9/32 fd00::a80:9/128`.
pub const ADDRESSES: &str = "weft-addresses";
/// Gateways, separated by spaces, IPv4 first: `10.128.0.8 fd00::a80:8`.
pub const GATEWAYS: &str = "weft-gateways";
/// Secondary interfaces of a pod with their ports, separated by spaces: `net1=shop_web-0_net1`.
/// Only the port of the first interface has this key. The node creates all interfaces together.
/// [`crate::secondary`] describes further words.
pub const SECONDARY: &str = "weft-further";
/// The former name of [`SECONDARY`].
#[deprecated(note = "renamed to `SECONDARY`")]
pub const FURTHER: &str = SECONDARY;
/// Networks that a port can communicate with, separated by spaces, IPv4 first:
/// `100.64.0.5/32 10.96.0.10/32`. All others are blocked. The interface has a route to each of
/// these networks, and no default route.
pub const PEERS: &str = "weft-peers";
/// Networks among [`PEERS`] that may open connections to the port. The port itself can only answer
/// them.
pub const ASKERS: &str = "weft-askers";
/// Identity of a pod: 12 hexadecimal digits. Pods of a network that start with the same labels
/// share it. It never changes.
pub const IDENTITY: &str = "weft-identity";
/// `true` if a pod's labels differ from those that its [`IDENTITY`] stands for. Absent otherwise.
pub const RELABELLED: &str = "weft-relabelled";
/// MTU for the pod's interface, in bytes.
pub const MTU: &str = "weft-mtu";
/// `true` once the node has acknowledged the port's flows.
pub const OVN_INSTALLED: &str = "ovn-installed";
/// Time at which [`OVN_INSTALLED`] was set, in milliseconds since the epoch.
pub const OVN_INSTALLED_TS: &str = "ovn-installed-ts";

/// Kubernetes namespace of a row.
pub const NAMESPACE: &str = "namespace";
/// Name of the pod of a row.
pub const POD: &str = "pod";
/// UID of the pod of a row.
pub const UID: &str = "weft-uid";
/// `northd` on every row that northd has created. northd does not change rows without this key.
pub const OWNER: &str = "weft-owner";
/// Value of [`OWNER`] on rows that northd has created.
pub const OWNER_NORTHD: &str = "northd";

/// Name of the Service of a row.
pub const SERVICE: &str = "service";
/// The policy of an ACL, as `KIND/NAME`.
pub const POLICY: &str = "weft-policy";
/// The pods of a port group: `NAMESPACE: LABELS`, as `kubectl --selector` writes labels.
pub const SELECTOR: &str = "weft-selector";
/// The router of a port group.
pub const ROUTER: &str = "weft-router";
/// The named port that all pods of a port group have: `NAME=PROTOCOL/NUMBER`.
pub const PORT: &str = "weft-port";
/// `true` in the options of a switch port that belongs to the host of a node (`weft0`) and not to a
/// pod.
pub const HOST: &str = "weft-host";
/// How the controller probes such a host: the range of node ports, then a source address for each
/// family that no pod and no host has, all separated by spaces:
/// `30000-32767 10.131.255.255 fd00::ffff`. Without this option the host is not probed.
pub const HOST_PROBES: &str = "weft-host-probes";
/// Name of a node. On the port of a host, it is the host's node. In the options of a static route,
/// it is the only node that uses the route.
pub const NODE: &str = "weft-node";
/// Topology zone of that node, if it is known.
pub const ZONE: &str = "weft-zone";

/// The only node that may claim a port.
pub const REQUESTED_CHASSIS: &str = "requested-chassis";
/// On a switch port of type `router`: the router port that it is connected to.
pub const ROUTER_PORT: &str = "router-port";

/// On a switch port of type `localnet`: the name of its physical network in
/// [`OVN_BRIDGE_MAPPINGS`].
pub const NETWORK_NAME: &str = "network_name";
/// On both patch ports between the integration bridge and another one: the name of their `localnet`
/// port.
pub const OVN_LOCALNET_PORT: &str = "ovn-localnet-port";

/// Name of the chassis.
pub const SYSTEM_ID: &str = "system-id";
/// Tunnel address of the chassis.
pub const OVN_ENCAP_IP: &str = "ovn-encap-ip";
/// Tunnel type of the chassis.
pub const OVN_ENCAP_TYPE: &str = "ovn-encap-type";
/// Name of the integration bridge. The default is [`DEFAULT_BRIDGE`].
pub const OVN_BRIDGE: &str = "ovn-bridge";
/// Datapath type of the integration bridge, `netdev` or `system`. If it is absent, Open vSwitch
/// decides.
pub const OVN_BRIDGE_DATAPATH_TYPE: &str = "ovn-bridge-datapath-type";
/// Term of the controller that keeps the node: a number that grows whenever the list of controllers
/// changes. A controller with an earlier term cannot write to the node's database.
pub const TERM: &str = "weft-term";
/// [`FORMAT_NUMBER`] of the controller that keeps the node. If it is absent, the number is 1.
pub const FORMAT: &str = "weft-format";
/// Number of the format of everything that the controllers of a cluster share with each other and
/// with the nodes: annotations of Leases, keys in the nodes' databases, and Geneve options.
///
/// Increase it with a change that the previous version cannot read, and describe the change in
/// `docs/reference/formats.md`. Controllers with different numbers do not share the nodes, and a
/// controller does not change a node with a higher number.
pub const FORMAT_NUMBER: u32 = 2;
/// `network:bridge,…` for `localnet` ports.
pub const OVN_BRIDGE_MAPPINGS: &str = "ovn-bridge-mappings";
/// MTU of the network between the nodes, in bytes.
pub const UNDERLAY_MTU: &str = "weft-underlay-mtu";

/// Name of the integration bridge if [`OVN_BRIDGE`] is absent.
pub const DEFAULT_BRIDGE: &str = "br-int";

/// Bytes that a tunnel over IPv4 adds to an IP packet: IPv4 20, UDP 8, Geneve 8, Geneve options 12
/// and inner Ethernet 14.
pub const TUNNEL_OVERHEAD_IPV4: u16 = 62;
/// Bytes that a tunnel over IPv6 adds to an IP packet. The outer header is 20 bytes longer than
/// with IPv4.
pub const TUNNEL_OVERHEAD_IPV6: u16 = 82;

/// Returns the name of the port of a pod's first interface. The name is unique, because neither
/// part can contain an underscore.
#[must_use]
pub fn pod_port(namespace: &str, pod: &str) -> String {
    [namespace, pod].join("_")
}

/// Returns the name of the port of a secondary interface, such as `net1`. It may be on another
/// network than the first one.
#[must_use]
pub fn further_pod_port(namespace: &str, pod: &str, interface: &str) -> String {
    [namespace, pod, interface].join("_")
}

/// Returns whether an option is set to `true`. As in OVN, upper and lower case are the same.
#[must_use]
pub fn is_true(options: &std::collections::BTreeMap<String, String>, key: &str) -> bool {
    options
        .get(key)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
