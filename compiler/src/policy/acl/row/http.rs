//! Requests the flows of the detour (`acl/flow/detour.rs`) for an ACL with a
//! [ticket](weft_schema::internal::http).
//!
//! Must not: add a cell to a port while no such ACL applies to it.

use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::output::compilation::unit::Unit;
use crate::policy::acl::model::{Acl, PortSet};

/// Requests the flows for the nodes and the ports that an ACL applies to.
pub(super) fn register(reader: &mut Reader<'_>, acl: &Acl) {
    let Some((direction, _)) = acl.ticket else {
        return;
    };
    reader.demand(cell::CompiledUnit(Unit::Proxy(direction)));
    for group in acl.groups.iter().copied() {
        reader.put(cell::ProxiedSets(direction), PortSet::Group(group));
        reader.demand(cell::ProxiedGroup(group));
    }
    // Only the ports of groups get replies. The others need the shared flows to fail closed.
    for switch in acl.switches.iter().copied() {
        reader.put(cell::ProxiedSets(direction), PortSet::Switch(switch));
    }
}

/// Requests the flows of each port of a group.
pub(crate) fn proxied_group(reader: &mut Reader<'_>, group: Uuid) {
    let row = reader.read(cell::PortGroupRow(group)).cloned();
    for port in row.iter().flat_map(|row| &row.ports) {
        reader.demand(cell::CompiledUnit(Unit::Proxied(*port)));
    }
}
