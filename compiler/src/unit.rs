//! Units: the pieces of the network that are compiled one by one.
//!
//! ```text
//!   Unit ──(its file)──▶ Draft: logical flows, physical flows, groups ──finish──▶ CompiledUnit ──place──▶ PlacedUnit
//! ```
//!
//! Each flow is lowered and encoded once for all nodes. An unchanged flow keeps its encoded bytes.
//!
//! Must not: depend on the order in which units are compiled.

mod announce;
mod balancer;
mod defaults;
mod derived;
pub(crate) mod draft;
mod fragments;
mod gateway;
mod groups;
mod host;
mod host_route;
mod identity;
mod localnet;
mod location;
mod mac_binding;
mod nat;
mod neighbour;
mod node;
mod packet_length;
mod placement;
mod policy;
pub(crate) mod port;
mod port_security;
mod responder;
mod route;
mod router_port;

use std::sync::Arc;

use uuid::Uuid;

use crate::cell::{self, Reader};
use crate::compilation::unit::{CompiledUnit, Unit};
use crate::logical_flow::LogicalFlow;
use crate::topology::acl::read_with_cases;

pub(crate) use placement::{is_on, nodes_of, nodes_of_layer, place};

/// Compiles the flows and groups of a unit. `None` if it has none.
pub(crate) fn compile(reader: &mut Reader<'_>, unit: Unit) -> Option<Arc<CompiledUnit>> {
    reader.count_unit();
    write(reader, &unit).finish(reader)
}

/// Writes the logical flows of a compiled unit again, without lowering them.
pub(crate) fn logical_flows(engine: &mut cell::Engine, unit: &Unit) -> Option<Vec<LogicalFlow>> {
    let key = cell::CompiledUnit(unit.clone()).into();
    let Unit::Acl(uuid) = *unit else {
        return engine.reread(&key, |reader| write(reader, unit).into_logical(reader));
    };
    let acl = engine.reread(&cell::Acl(uuid).into(), |reader| {
        read_with_cases(reader, uuid)
    })??;
    engine.reread(&key, |reader| {
        let mut draft = draft::Draft::default();
        policy::describe_acl(reader, &mut draft, uuid, &acl);
        draft.into_logical(reader)
    })
}

fn write(reader: &mut Reader<'_>, unit: &Unit) -> draft::Draft {
    let mut draft = draft::Draft::default();
    match unit {
        Unit::Common => {
            derived::compile(&mut draft);
            defaults::compile(&mut draft);
            identity::compile_common(&mut draft);
            policy::compile_common(reader, &mut draft);
        }
        Unit::Node(node) => node::compile(reader, &mut draft, node),
        Unit::RouterPort(port) => router_port::compile(reader, &mut draft, *port),
        Unit::Gateway(router, own) if is_router(reader, *router) => {
            host_route::compile_gateway(reader, &mut draft, *router, own.addr());
        }
        Unit::Gateway(port, network) => gateway::compile(reader, &mut draft, *port, *network),
        Unit::Route(route) => route::compile(reader, &mut draft, *route),
        Unit::Location(router, node) => location::compile(reader, &mut draft, *router, node),
        Unit::Groups(switch, node) if node.as_str().is_empty() => {
            groups::compile_shared(reader, &mut draft, *switch);
        }
        Unit::Groups(switch, node) => groups::compile(reader, &mut draft, *switch, node),
        Unit::BalancedSwitch(switch) => balancer::compile_switch(reader, &mut draft, *switch),
        Unit::BalancerSet(set) => balancer::compile_set(reader, &mut draft, *set),
        Unit::Balancer(balancer) => balancer::compile(reader, &mut draft, *balancer),
        Unit::BalancedRouter(router) => {
            balancer::compile_router(reader, &mut draft, *router);
        }
        Unit::RouterBalancer(router, balancer) => {
            balancer::compile_of_router(reader, &mut draft, *router, *balancer);
        }
        Unit::Nat(nat) => nat::compile(reader, &mut draft, *nat),
        Unit::Acl(acl) => policy::compile_acl(reader, &mut draft, *acl),
        Unit::PolicedPort(port) => policy::compile_port(reader, &mut draft, *port),
        Unit::AddressSet(set, part) => policy::compile_set(reader, &mut draft, *set, *part),
        Unit::MacBinding(binding) => mac_binding::compile(reader, &mut draft, *binding),
        Unit::Port(port) => port::compile(reader, &mut draft, *port),
        Unit::Localnet(port) => localnet::compile(reader, &mut draft, *port),
    };
    draft
}

/// Returns true if a UUID is that of a router, and not of a router port.
fn is_router(reader: &mut Reader<'_>, uuid: Uuid) -> bool {
    // The units of a port read this cell anyway.
    reader.read(cell::RouterPort(uuid)).is_none() && reader.is(cell::RouterIsOn(uuid))
}

/// The name of a switch or router; empty if it has none.
fn datapath_name(reader: &mut Reader<'_>, datapath: Uuid) -> Arc<str> {
    let name = reader.read(cell::DatapathName(datapath));
    name.cloned().unwrap_or_default()
}
