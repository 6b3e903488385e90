//! Keys and columns for addresses that one of several nodes holds (docs/design/edge.md).

use std::collections::BTreeMap;

use crate::table::table;
use crate::text::{Text, TextMap};

/// Key of `HA_Chassis_Group.external_ids`: milliseconds between two packets of a watch.
pub const WATCH_INTERVAL: &str = "weft-watch-interval";

/// Key of `HA_Chassis_Group.external_ids`: addresses that routers send to all live candidates. No
/// candidate answers ARP or neighbour discovery for them.
pub const ROUTED_ADDRESSES: &str = "weft-routed-addresses";

/// Key of `HA_Chassis_Group.external_ids`: further nodes, separated by spaces, the preferred one
/// first. Each may replace a member that lacks the network of an address.
pub const SPARES: &str = "weft-spares";

/// Key of `Open_vSwitch.external_ids`: the networks for which the node's host passes ARP and
/// neighbour discovery to its switch. Commas separate entries. Each is `NETWORK MAC connected` if
/// the interface with that MAC has a subnet around the network, or else `NETWORK MAC routed`.
/// The [direct path](super::direct) and [VXLAN](super::vxlan) have entries of other kinds.
pub const UPLINKS: &str = "weft-uplinks";

/// First word of an entry of [`UPLINKS`] with a further address of the node.
pub const OWN_ADDRESS: &str = "own";
/// Most such entries of a node.
pub const OWN_ADDRESSES_MAX: usize = 16;

/// Key of `Open_vSwitch.external_ids`: the further addresses that the node has now, separated by
/// spaces. The Open vSwitch pod updates it. They count like entries with [`OWN_ADDRESS`].
pub const CURRENT_ADDRESSES: &str = "weft-own-addresses";

/// First word of an entry of [`UPLINKS`] with a destination that the host refuses to pods.
pub const BLOCKED: &str = "blocked";

/// Key of `Interface.external_ids` on a port that shows the link of an uplink: the name of that
/// interface, then its networks, separated by spaces.
pub const LINK_OF: &str = "weft-link-of";

/// Replaces `connected` in an entry of [`UPLINKS`] while its interface has no link. It is never
/// stored.
pub const NO_LINK: &str = "down";

/// Key of `Port.external_ids` on both patch ports of a watch: the name of the watched node.
pub const WATCHED: &str = "weft-watched";

/// Key of `external_ids` in the rows of an egress address: the name of its EgressIP.
pub const EGRESS_IP: &str = "weft-egress-ip";

/// Name of an address set without a row, for the matches of `Logical_Router_Policy`. It has the
/// tunnel addresses of all nodes.
pub const TUNNEL_ADDRESSES: &str = "weft_tunnel_addresses";

/// Name of another such set. It has the [further addresses](OWN_ADDRESS) of all nodes.
pub const HOST_ADDRESSES: &str = "weft_host_addresses";

/// Returns the addresses in the `external_ids` of an `HA_Chassis_Group`, whether held or routed.
#[must_use]
pub fn addresses_in(ids: &BTreeMap<String, String>) -> Option<&String> {
    ids.get(crate::keys::ADDRESSES)
        .or_else(|| ids.get(ROUTED_ADDRESSES))
}

table! {
    /// The columns for a watch that [`crate::vswitch::Interface`] lacks.
    "Open_vSwitch", "Interface" as InterfaceBfd;

    /// Settings of Bidirectional Forwarding Detection.
    bfd: BTreeMap<String, String>;
    /// State of the session. `forwarding` is `true` while its packets return.
    bfd_status: BTreeMap<String, String>;
    /// For a tunnel: the interface by which it leaves, and whether that has a link.
    status: BTreeMap<String, String>;
}

table! {
    /// The columns that the controller reads of every interface.
    "Open_vSwitch", "Interface" as AnyInterface;

    /// Name of the device.
    name: Text;
    /// Empty (a system device), `internal`, `geneve`, …
    kind = "type": Text;
    /// OpenFlow port number. -1 means that the device could not be opened.
    ofport: Option<i64>;
    /// MTU in use.
    mtu: Option<i64>;
    /// `up` or `down`. `None` if the switch has not opened the device.
    link_state: Option<Text>;
    /// `iface-id` and others; see [`crate::keys`].
    external_ids: TextMap;
}
