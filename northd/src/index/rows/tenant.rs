//! Routes the *shown* addresses of a tenant's pod, those in its status, on the tenant's network.
//!
//! A *tenant* is a namespace with its own router. Its pods have `tenant0` on that router, and their
//! first interface, `eth0`, with the shown addresses on the cluster's router.
//!
//! ```text
//!   router red: 10.128.1.9/32 via 10.9.8.5 ─▶ tenant0 (10.9.8.5) ─ pod ─ eth0 (10.128.1.9)
//! ```
//!
//! Names of headless Services resolve to the addresses of first interfaces. Linux accepts packets
//! for any of its addresses on any interface, so the tenant's router sends them to `tenant0`. That
//! port lists them too, for port security and for the address sets of policies.
//!
//! Must not: connect a tenant's router to another one.

use std::net::IpAddr;

use uuid::Uuid;

use crate::index::cluster::Cluster;
use crate::index::objects::id::{NetworkId, PortId};
use crate::index::row::{Row, static_route};

/// The shown addresses of a port's pod, each with the port's own address of that family. Empty
/// unless the port is on a tenant's network.
pub(super) fn shown_addresses(port: &PortId, cluster: &Cluster<'_>) -> Vec<(IpAddr, IpAddr)> {
    let (addresses, first) = (cluster.addresses, PortId::first(&port.interface.pod));
    let is_of_tenant = matches!(port.network, NetworkId::Tenant(_));
    if !(is_of_tenant && addresses.has_row(port) && addresses.has_row(&first)) {
        return Vec::new();
    }
    // If no private network is left for tenants, a shown address may be another pod's own.
    let settings = cluster.settings;
    if settings.tenants_space.overlaps(settings.space) {
        return Vec::new();
    }
    let own = addresses.addresses_of(port);
    let own_like = |shown: IpAddr| own.iter().find(|it| it.is_ipv4() == shown.is_ipv4());
    let shown = addresses.addresses_of(&first).into_iter();
    shown.filter_map(|it| Some((it, *own_like(it)?))).collect()
}

/// The IPv4 and the IPv6 route to a port's shown addresses; `None` for one that does not exist.
pub(super) fn routes(port: &PortId, cluster: &Cluster<'_>) -> [(Uuid, Option<Row>); 2] {
    let shown = shown_addresses(port, cluster);
    let [ipv4, ipv6] = route_ids(port.interface.port_uuid());
    [(ipv4, true), (ipv6, false)].map(|(uuid, is_ipv4)| {
        let of_family = shown.iter().find(|(it, _)| it.is_ipv4() == is_ipv4);
        let row = of_family.map(|&(shown, own)| static_route(uuid, shown.into(), &own.to_string()));
        (uuid, row)
    })
}

/// UUIDs of all routes that the ports on a router can have.
pub(super) fn possible_routes(router: &str, cluster: &Cluster<'_>) -> Vec<Uuid> {
    let networks = cluster.networks.on_router(router);
    let networks = networks.filter(|it| matches!(it, NetworkId::Tenant(_)));
    let ports = networks.flat_map(|it| cluster.addresses.ports_on(it));
    ports.flat_map(route_ids).collect()
}

/// UUIDs of a port's routes. They need no hash of their own, because a router lists all of them
/// whenever one changes.
fn route_ids(port: Uuid) -> [Uuid; 2] {
    [4, 6].map(|family| Uuid::from_u128(port.as_u128() ^ family))
}
