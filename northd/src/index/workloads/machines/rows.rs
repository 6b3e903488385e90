//! The parts of rows that only machines have: the launchers of a port, and its DHCP options.
//!
//! A *machine* is a virtual machine of KubeVirt, and a *launcher* is a pod that runs it. During a
//! live migration it has two, source and target, which share its port.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::{ACTIVATION_STRATEGY, IFACE_IDS};
use weft_schema::nb::DhcpOptions;
use weft_schema::{RowId, keys};

use super::launcher::{Attached, PREFIX};
use crate::index::objects::id::{InterfaceId, PortId};
use crate::index::row::owned;

/// Reserves a port of a machine for its launchers.
pub(in crate::index) fn reserve(row: &mut PortRow, port: &PortId, by: &[Attached]) {
    let options = &mut row.options;
    // The launchers have different UIDs, and names that are not used again.
    options.remove(keys::IFACE_ID_VER);
    let nodes = Vec::from_iter(by.iter().map(|it| &*it.node));
    options.insert(keys::REQUESTED_CHASSIS, nodes.join(","));
    if by.len() > 1 {
        // The kernel of the target pod sends ARP and neighbour discovery itself, but no RARP.
        options.insert(ACTIVATION_STRATEGY, "rarp");
    }
    // The plugin finds secondary interfaces by the names of their ports.
    if port.interface.name.is_none() {
        let ids = by
            .iter()
            .map(|it| InterfaceId::first(it.pod.clone()).port_name());
        options.insert(IFACE_IDS, Vec::from_iter(ids).join(" "));
    }
}

/// UUID of the DHCP options of a port.
pub(in crate::index) fn dhcp_id(port: &PortId) -> Uuid {
    RowId::<DhcpOptions>::derived(&port.interface.port_name()).uuid()
}

/// Returns the DHCP options of a machine's port, from its row. `None` without an IPv4 address.
pub(in crate::index) fn dhcp(
    row: &PortRow,
    port: &PortId,
    (router_mac, dns, domain): (String, &[IpAddr], &str),
) -> Option<DhcpOptions> {
    let first = |key| row.external_ids.get(key)?.split(' ').next();
    let network = first(keys::ADDRESSES)?.parse::<IpNet>().ok()?.trunc();
    let gateway = first(keys::GATEWAYS)?.parse::<IpAddr>().ok();
    let gateway = gateway.filter(IpAddr::is_ipv4)?;
    let mut options = BTreeMap::from([
        ("server_id", gateway.to_string()),
        ("server_mac", router_mac),
        ("router", gateway.to_string()),
        ("lease_time", LEASE.to_string()),
    ]);
    // A gateway outside the lease's network needs an on-link route first.
    if !network.contains(&gateway) {
        let routes = format!("{{{gateway}/32,0.0.0.0, 0.0.0.0/0,{gateway}}}");
        options.insert("classless_static_route", routes);
    }
    let servers = dns.iter().filter(|it| it.is_ipv4());
    let servers = Vec::from_iter(servers.map(ToString::to_string));
    if !servers.is_empty() {
        options.insert("dns_server", format!("{{{}}}", servers.join(",")));
    }
    let namespace = &port.interface.pod.namespace;
    let search = format!("\"{namespace}.svc.{domain},svc.{domain},{domain}\"");
    options.insert("domain_search_list", search);
    let name = port.interface.pod.name.strip_prefix(PREFIX)?;
    options.insert("hostname", format!("{name:?}"));
    let options = options.into_iter().map(|(key, it)| (key.to_owned(), it));
    Some(DhcpOptions {
        uuid: dhcp_id(port),
        cidr: network.to_string(),
        options: options.collect(),
        external_ids: owned([]),
    })
}

/// Time of a lease, in seconds. Clients renew it after half of that, so it outlasts an outage of
/// the controller.
const LEASE: u32 = 86_400;
