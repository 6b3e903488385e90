//! The flows for [host routes](crate::routing::host_route::row), by which a router reaches single
//! addresses outside its subnets. The *gateway* is the router address that the ports with such
//! addresses use.
//!
//! A domain (connected switches and routers) is *plain* if the destination address alone determines
//! the node of a packet (`network/topology/domain.rs`). There, other nodes find the address by a
//! *location prefix*, which covers many ports of one node. A *unit* is a piece of the network that
//! is compiled by itself.
//!
//! | flows | unit | nodes |
//! | --- | --- | --- |
//! | the router answers packets to a gateway | the gateway | all of the domain |
//! | the switch answers ARP and ND for a gateway | the router port | those with a port of the switch |
//! | in a plain domain, delivery to an address | the switch port | only the port's node |
//! | otherwise, the route to an address | the switch port | all of the domain |
//!
//! Must not: add a flow for an address on another node of a plain domain.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;

use crate::cells::cell::Reader;
use crate::network::model::{Link, RouterPort};
use crate::network::unit::draft::{Draft, datapath_name};
use crate::network::unit::gateway;
use crate::output::expression::destined_to;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::stage::Stage;
use crate::routing::route::flow::{Rank, route_priority, towards_destination};

/// Adds the flows that answer packets to a gateway address. Many ports of the router share the
/// address, so the flows belong to the router.
pub(crate) fn compile_gateway(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    own: IpAddr,
) {
    let name = datapath_name(reader, router);
    draft.own("Logical_Router", router, &name);
    gateway::local(reader, draft, router, own, None);
}

/// Adds the flows that answer ARP and ND for a router port's gateway addresses, and those that drop
/// packets with these addresses as a forged source.
pub(crate) fn gateways(reader: &mut Reader<'_>, draft: &mut Draft, router_port: &RouterPort) {
    let Link::Switch { switch, .. } = router_port.link else {
        return;
    };
    let router = Datapath::router(router_port.router);
    for own in router_port.gateways.iter().copied() {
        let askers = NodeSet::Switch(switch);
        gateway::answer(reader, draft, router_port, switch, askers, own);
        gateway::own_sources(draft, router, router_port, own.into(), switch);
    }
}

/// Routes packets to an address out of the router port, in a domain that is not plain.
pub(crate) fn route(draft: &mut Draft, router_port: &RouterPort, address: IpAddr, domain: &Scope) {
    let host = IpNet::from(address);
    let router = Datapath::router(router_port.router);
    draft.flows(router, domain)(
        Stage::LrInIpRouting,
        route_priority(host, Rank::Connected),
        destined_to(host),
        towards_destination(router_port, host),
    );
}
