//! Compiles *units*: small pieces of the network, such as one port, one route or one ACL.
//!
//! A unit is the granularity of recompilation. When something that it has read changes, all its
//! flows are written again, and those of other units are not.
//!
//! ```text
//!   Unit ──(its file)──▶ Draft: logical flows, physical flows, groups ──finish──▶ CompiledUnit ──place──▶ PlacedUnit
//! ```
//!
//! *Logical* flows are written in OVN's language, and lowered to OpenFlow. *Physical* flows are
//! written in OpenFlow directly, mostly for the tables between the logical pipelines. Each flow is
//! encoded once for all nodes, and an unchanged flow keeps its encoded bytes.
//!
//! Must not: depend on the order in which units are compiled.

pub(crate) mod announce;
pub(crate) mod covered;
pub(crate) mod defaults;
mod derived;
pub(crate) mod draft;
mod echo_reply;
pub(crate) mod entrance;
pub(crate) mod fragments;
mod full_frames;
pub(crate) mod gateway;
mod groups;
pub(crate) mod host;
mod localnet;
mod localport;
pub(crate) mod location;
mod mac_binding;
pub(crate) mod neighbour;
mod node;
pub(crate) mod packet_length;
mod placement;
pub(crate) mod port;
mod port_security;
mod proxy;
pub(crate) mod responder;
mod router_port;
mod tagged;
pub(crate) mod tunnel_entry;
pub(crate) mod virtual_port;

use std::sync::Arc;

use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::edge::{gateway_port, holder};
use crate::guest::dns;
use crate::guest::{advertisement, dhcp};
use crate::output::compilation::unit::{CompiledUnit, Unit};
use crate::output::logical_flow::LogicalFlow;
use crate::policy::{acl, identity, mirror, qos, record};
use crate::routing::{forwarding_group, host_route, nat, next_hop, route, router_policy};
use crate::service::balancer;
use crate::tunnel::{direct, vxlan};

pub(crate) use placement::{is_on, nodes_of, nodes_of_layer, place};

/// Compiles the flows and groups of a unit. `None` if it has none.
pub(crate) fn compile(reader: &mut Reader<'_>, unit: Unit) -> Option<Arc<CompiledUnit>> {
    reader.count_unit();
    let compiled = write(reader, &unit).finish(reader)?;
    if compiled.parts.need_placement() {
        reader.demand(cell::PlacedUnit(unit));
    }
    Some(Arc::new(compiled))
}

/// Writes the logical flows of a unit without lowering them. A controller does not keep logical
/// flows, so a trace gets them this way.
pub(crate) fn logical_flows(engine: &mut cell::Engine, unit: &Unit) -> Option<Vec<LogicalFlow>> {
    let key = cell::CompiledUnit(unit.clone()).into();
    let Unit::Acl(uuid) = *unit else {
        let flows = |reader: &mut Reader<'_>| write(reader, unit).into_logical(reader);
        // A unit that is not compiled has no cell, so it borrows the reader of another.
        let common = cell::CompiledUnit(Unit::Common).into();
        return (engine.reread(&key, flows)).or_else(|| engine.reread(&common, flows));
    };
    let acl = engine.reread(&cell::Acl(uuid).into(), |reader| {
        acl::row::read_with_logical_forms(reader, uuid)
    })??;
    engine.reread(&key, |reader| {
        let mut draft = draft::Draft::default();
        acl::flow::describe_acl(reader, &mut draft, uuid, &acl);
        draft.into_logical(reader)
    })
}

/// Calls the function that writes the flows of this kind of unit.
fn write(reader: &mut Reader<'_>, unit: &Unit) -> draft::Draft {
    let mut draft = draft::Draft::default();
    match unit {
        Unit::Common => {
            derived::compile(&mut draft);
            defaults::compile(&mut draft, record::flow::count_delivery(reader));
            record::flow::compile_common(reader, &mut draft);
            identity::flow::compile_common(&mut draft);
            vxlan::compile_common(reader, &mut draft);
            acl::flow::compile_common(reader, &mut draft);
            node::compile_common(reader, &mut draft);
        }
        Unit::Covered => covered::compile_shared(reader, &mut draft),
        Unit::Node(node) => {
            let is_accepted = vxlan::check_node(reader, &mut draft, node);
            node::compile(reader, &mut draft, node, is_accepted);
            direct::flow::compile_node(reader, &mut draft, node);
        }
        Unit::RouterPort(port) => router_port::compile(reader, &mut draft, *port),
        Unit::Gateway(router, own) if is_router(reader, *router) => {
            host_route::flow::compile_gateway(reader, &mut draft, *router, own.addr());
        }
        Unit::Gateway(port, network) => gateway::compile(reader, &mut draft, *port, *network),
        Unit::Redirect(router) => gateway_port::flow::compile(reader, &mut draft, *router),
        Unit::NextHop(row) => next_hop::flow::compile(reader, &mut draft, *row).unwrap_or(()),
        Unit::Route(route) => route::flow::compile(reader, &mut draft, *route),
        Unit::Location(router, node) => {
            location::compile(reader, &mut draft, *router, node);
            vxlan::compile_location(reader, &mut draft, *router, node);
            direct::flow::compile_location(reader, &mut draft, *router, node);
        }
        Unit::Groups(switch, node) if node.as_str().is_empty() => {
            groups::compile_shared(reader, &mut draft, *switch);
        }
        Unit::Groups(switch, node) => groups::compile(reader, &mut draft, *switch, node),
        Unit::BalancedSwitch(switch) => balancer::flow::compile_switch(reader, &mut draft, *switch),
        Unit::BalancerSet(set) => balancer::flow::compile_set(reader, &mut draft, *set),
        Unit::Balancer(balancer) => balancer::flow::compile(reader, &mut draft, *balancer),
        Unit::BalancedRouter(router) => {
            balancer::flow::compile_router(reader, &mut draft, *router);
        }
        Unit::RouterBalancer(router, balancer) => {
            balancer::flow::compile_of_router(reader, &mut draft, *router, *balancer);
        }
        Unit::Nat(nat) => nat::flow::compile(reader, &mut draft, *nat),
        Unit::Acl(acl) => acl::flow::compile_acl(reader, &mut draft, *acl),
        Unit::PolicedPort(port) => acl::flow::compile_port(reader, &mut draft, *port),
        Unit::Proxy(direction) => acl::flow::detour::compile(reader, &mut draft, *direction),
        Unit::Proxied(it) => acl::flow::detour::compile_pod(reader, &mut draft, *it).unwrap_or(()),
        Unit::AddressSet(set, part) => acl::flow::compile_set(reader, &mut draft, *set, *part),
        Unit::MacBinding(binding) => mac_binding::compile(reader, &mut draft, *binding),
        Unit::Holder(group, user) => holder::address::compile(reader, &mut draft, *group, user),
        Unit::Watch(user, gateway) => {
            holder::flow::compile_watch(reader, &mut draft, user, gateway)
        }
        Unit::RouterPolicy(it) => router_policy::rule::compile(reader, &mut draft, *it),
        Unit::Rerouting(it) => router_policy::flow::compile_router(reader, &mut draft, *it),
        Unit::Rerouted(port) => router_policy::flow::compile_port(reader, &mut draft, *port),
        Unit::Qos(rule) => qos::flow::compile(reader, &mut draft, *rule),
        Unit::PortRate(port) => qos::port::compile(reader, &mut draft, *port),
        Unit::Mirrored(port) => mirror::flow::compile_port(reader, &mut draft, *port),
        Unit::MirrorSink(port) => mirror::flow::compile_sink(reader, &mut draft, *port),
        Unit::ForwardingGroup(group) => forwarding_group::compile(reader, &mut draft, *group),
        Unit::Port(port) => port::compile(reader, &mut draft, *port),
        Unit::Dhcp(port) => dhcp::flow::compile(reader, &mut draft, *port),
        Unit::DnsRecords(switch) => dns::flow::compile_switch(reader, &mut draft, *switch),
        Unit::DnsQueries(port) => dns::flow::compile_port(reader, &mut draft, *port),
        Unit::Solicitations(port) => advertisement::flow::compile(reader, &mut draft, *port),
        Unit::Localnet(port) => localnet::compile(reader, &mut draft, *port),
        Unit::Localport(port, node) => localport::compile(reader, &mut draft, *port, node),
        Unit::TaggedSwitch(switch) => tagged::compile_switch(reader, &mut draft, *switch),
        Unit::TaggedPort(port) => tagged::compile_port(reader, &mut draft, *port),
    };
    draft
}

/// Returns true if a UUID is that of a router, and not of a router port.
fn is_router(reader: &mut Reader<'_>, uuid: Uuid) -> bool {
    // Test for a port first. Its units read that cell anyway, so they gain no dependency.
    reader.read(cell::RouterPort(uuid)).is_none() && reader.is(cell::RouterIsOn(uuid))
}
