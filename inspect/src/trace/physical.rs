//! Finds where the packet of a client on a physical network enters weft's network.
//!
//! It enters at the node that replies to ARP for the destination. For a port's address, that is the
//! port's node. For a router's, it is the node with the `external_mac` of the `NAT` row, or else
//! the router's *holder*: the node on which its gateway port is active.

use std::net::IpAddr;

use weft_compiler::interpret::Network as _;
use weft_compiler::logical_flow::DatapathRef;
use weft_compiler::{Compiler, NodeName};
use weft_expr::Mac;
use weft_schema::internal::PortRow;
use weft_schema::nb::{LogicalRouter, LogicalRouterPort, LogicalSwitch};

use crate::directory::{Directory, addresses_of, networks_of, socket_of};
use crate::holders::Held;

/// The place to which a physical network sends the packets for an address.
pub(super) struct Arrival<'a> {
    /// The localnet port.
    pub(super) port: &'a PortRow,
    pub(super) switch: DatapathRef,
    pub(super) node: NodeName,
    /// The MAC with which that node answers for the address.
    pub(super) mac: Mac,
}

/// `None` if no node answers for the address on a physical network.
pub(super) fn arrival<'a>(
    directory: &'a Directory,
    compiler: &Compiler,
    held: &[Held],
    address: IpAddr,
) -> Option<Arrival<'a>> {
    let topology = compiler.topology();
    let at = |switch: &LogicalSwitch, node: NodeName, mac| {
        let switch = DatapathRef::switch(switch.uuid);
        let port = directory.port(&topology.uplink(switch, &node)?)?;
        Some(Arrival {
            port,
            switch,
            node,
            mac,
        })
    };
    let at_port = |port: &PortRow| {
        let (mac, _) = addresses_of(port).find(|it| it.1 == address)?;
        let node = directory.binding_of(port)?.node.clone();
        at(directory.switch_of(port)?, node, mac)
    };
    let at_router = |port: &LogicalRouterPort| {
        let has_network = networks_of(port).any(|it| it.contains(&address));
        let router = has_network.then(|| directory.router_of(port))??;
        let is_own = networks_of(port).any(|it| it.addr() == address);
        let switch = (is_own || translates(directory, router, address))
            .then(|| directory.switch_at(port))??;
        let rows = directory.nats_of(router);
        let rows = rows.filter(|it| it.external_ip.parse() == Ok(address));
        let mut macs = rows.filter_map(|it| it.external_mac.as_ref()?.parse().ok());
        let floating = macs.find_map(|mac| Some((topology.node_with_mac(&port.name, mac)?, mac)));
        let datapath = DatapathRef::router(router.uuid);
        let (node, mac) = floating.or_else(|| {
            let node = reported_holder(directory, held, router)
                .or_else(|| topology.holder(datapath))
                .or_else(|| topology.residence(datapath));
            node.zip(port.mac.parse().ok())
        })?;
        at(switch, node, mac)
    };
    let ports = directory.ports.values();
    let found = ports.filter_map(|port| Some((&port.name, at_port(port)?)));
    let first = found.min_by_key(|it| it.0).map(|it| it.1);
    let mut router_ports = directory.router_ports.values().map(AsRef::as_ref);
    first.or_else(|| router_ports.find_map(at_router))
}

/// Returns whether a `NAT` row or a load balancer of a router has an outside address.
fn translates(directory: &Directory, router: &LogicalRouter, address: IpAddr) -> bool {
    let balancers = directory.balancers_of(router);
    let outside = directory.nats_of(router).map(|it| &*it.external_ip);
    let mut outside = outside.chain(balancers.flat_map(|it| it.vips.keys()));
    outside.any(|text| socket_of(text).is_some_and(|it| it.0 == address))
}

/// Returns the holder of a router according to the nodes' reports of each other's liveness.
fn reported_holder(
    directory: &Directory,
    held: &[Held],
    router: &LogicalRouter,
) -> Option<NodeName> {
    let mut addresses = directory.router_ports_of(router).flat_map(networks_of);
    let held = addresses.find_map(|own| held.iter().find(|it| it.address == own.addr()))?;
    Some(held.holders.first()?.as_str().into())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use weft_compiler::internal::Update;
    use weft_schema::internal::RowUpdate;
    use weft_schema::nb::{LoadBalancer, LoadBalancerGroup};

    use super::*;

    #[test]
    fn a_router_translates_the_addresses_of_its_groups_of_balancers() {
        let balancer = LoadBalancer {
            uuid: Uuid::from_u128(1),
            vips: [("192.0.2.9:81".into(), "10.0.0.9:80".into())].into(),
            ..LoadBalancer::default()
        };
        let group = LoadBalancerGroup {
            uuid: Uuid::from_u128(2),
            load_balancer: vec![balancer.uuid],
            ..LoadBalancerGroup::default()
        };
        let router = LogicalRouter {
            load_balancer_group: vec![group.uuid],
            ..LogicalRouter::default()
        };
        let mut directory = Directory::default();
        for row in [balancer.into(), group.into()] {
            directory.apply(&Update::Nb(RowUpdate::from_change(row)));
        }
        assert!(translates(&directory, &router, [192, 0, 2, 9].into()));
        assert!(!translates(&directory, &router, [192, 0, 2, 8].into()));
    }
}
