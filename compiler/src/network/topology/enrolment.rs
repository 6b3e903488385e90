//! Enrols a switch port: registers it under its identity and in its port groups, and demands the
//! units with its flows.
//!
//! An *identity* is a number that pods with the same labels share. A *unit* is a piece of the
//! network with flows that are compiled together. The three jobs share one cell, because they read
//! the same values, and each further cell costs every pod about 150 bytes.
//!
//! Invariant: a node gets the same flows, whichever other nodes its controller owns.

use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::network::model::{Enrolment, PortUnits};
use crate::network::unit::port::stays_on_its_node;
use crate::output::compilation::unit::Unit;
use crate::policy::{acl, identity};

/// See the [module](self).
pub(crate) fn enrol(reader: &mut Reader<'_>, port: Uuid) -> Enrolment {
    let identified = identity::row::read(reader, port);
    acl::row::join_groups(reader, port, identified.map(|it| it.identity));
    let units = demand_units(reader, port);
    Enrolment { identified, units }
}

fn demand_units(reader: &mut Reader<'_>, port: Uuid) -> Option<PortUnits> {
    let place = reader.read(cell::Place(port)).cloned()?;
    let switch_port = reader.read(cell::SwitchPort(port)).cloned()?;
    let (switch, node) = (switch_port.switch, &place.node);
    if !reader.options().keeps_logical_flows
        && reader.is(cell::IsRemote(node.clone()))
        && stays_on_its_node(reader, &switch_port, &place)
    {
        reader.put(cell::UncompiledAt(node.clone()), port);
        return Some(PortUnits::Remote);
    }
    reader.demand(cell::CompiledUnit(Unit::Port(port)));
    if switch_port.is_covered {
        return Some(PortUnits::Separate);
    }
    // A scheduler spreads the pods of a namespace, so most are alone on their node.
    if place.target.is_none()
        && reader.is(cell::FloodsLocally(switch))
        && reader.count(cell::PortsAt(switch, node.clone())) == 1
    {
        return Some(PortUnits::WithFlood);
    }
    for place in place.with_target() {
        reader.demand(cell::CompiledUnit(Unit::Groups(switch, place.node.clone())));
    }
    Some(PortUnits::Separate)
}
