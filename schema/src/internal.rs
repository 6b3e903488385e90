//! Items that weft's crates share. They are no part of the supported API.
//!
//! Must not: be used by other programs.

mod address_range;
pub mod cilium;
pub mod cover;
mod dense;
pub mod direct;
pub mod domain_name;
pub mod encryption;
pub mod holder;
pub mod http;
mod keyed;
pub mod kinds;
pub mod live_migration;
pub mod migration;
pub mod mirror;
pub mod node;
mod packing;
mod protocol;
mod row_update;
pub mod settings;
mod slab;
mod small;
pub mod southbound;
pub mod staged;
mod virtual_port;
pub mod vxlan;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub use crate::held::{Convert, Viewed};
pub use crate::nb::logical_switch_port::{PortRow, RareColumns, RareStorage};
pub use crate::nb::{acl::AclRow, port_group::GroupRow};
pub use crate::text::{Text, TextMap, TextSet};
pub use address_range::AddressRange;
pub use dense::DenseTable;
pub use keyed::{HasKey, KeyedSet};
pub use packing::packings;
pub use protocol::Protocol;
pub use row_update::{RowUpdate, held};
pub use slab::{Slab, Slot};
pub use small::{SmallMap, SmallSet};
pub use virtual_port::{VIRTUAL_PARENTS, virtual_parents};

/// Start of the keys of `Open_vSwitch.external_ids` in which a node reports its own problems. A
/// topic follows. The value is a sentence with the remedy.
pub const PROBLEM_PREFIX: &str = "weft-problem-";
/// Key of `Open_vSwitch.external_ids` for the entries in the kernel's table of connections, and
/// their limit: `1310/131072`.
pub const CONNECTIONS: &str = "weft-connections";

/// Key of `Logical_Switch_Port.external_ids`: the workload of the port's pod, such as
/// `Deployment/web`. A pod without this key is a workload of its own.
pub const WORKLOAD: &str = "weft-workload";

/// Key of `NB_Global.options`. With `off`, switches keep no record of connections.
pub const RECORD: &str = "weft-record";

/// Value of [`RECORD`]. After `off`, it switches the record on, and states that no pod has an open
/// connection. The demo knows that after its probes.
pub const RECORD_FRESH: &str = "fresh";

/// Key of `Logical_Switch.external_ids`. With `false`, floods stay on the sender's node.
pub const MULTICAST: &str = "weft-multicast";

/// Key of `Logical_Router_Port.options`. With `true`, the router has a route to each address of the
/// switch's ports that is in no network. The port's /32 and /128 are the gateways of these
/// addresses, and other ports of the router may have the same ones.
pub const HOST_ROUTES: &str = "weft-host-routes";

/// Key of `Load_Balancer.options`: the networks of the cluster addresses of Services, separated by
/// spaces. Switches that list this row share one flow for each Service.
pub const SERVICE_NETWORKS: &str = "weft-service-networks";

/// Key of `Load_Balancer.options`: the networks from which clients may open connections, separated
/// by spaces. An empty value admits no client. Without the key, all clients are admitted.
pub const SOURCE_RANGES: &str = "weft-source-ranges";

/// Key of `Logical_Switch.other_config`: `true` if the switch carries frames with a VLAN tag.
pub const PASSTHRU: &str = "vlan-passthru";
/// The TTL with which a host offers its switch a packet that it would otherwise forward itself. The
/// router returns the packet if no Service takes it.
pub const OFFERED_TTL: u8 = 30;

/// Source addresses that Istio's ambient mode gives the kubelet's probes. They count as the
/// host's own, so hosts forward no packet from them to pods.
pub const MESH_PROBES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 7, 127)),
    IpAddr::V6(Ipv6Addr::from_bits(
        0xfd16_9254_7127_1337_ffff_ffff_ffff_ffff,
    )),
];

/// Returns true for a gateway port: one that lists the nodes which may run it.
#[must_use]
pub fn is_gateway(port: &crate::nb::LogicalRouterPort) -> bool {
    !port.gateway_chassis.is_empty() || port.ha_chassis_group.is_some()
}

/// Returns true if the option [`RECORD`] switches the record of connections off.
#[must_use]
pub fn is_record_off(row: &crate::nb::NbGlobal) -> bool {
    row.options.get(RECORD).is_some_and(|it| it == "off")
}
