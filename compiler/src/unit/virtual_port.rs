//! The flows of a *virtual* port: an address that moves between its *parents*, as with VRRP.
//!
//! The port has no interface, and the switch does not answer for its address. So the parent that
//! has the address answers itself, and routers learn its MAC like that of any
//! [neighbour](super::neighbour). The flows here keep them from learning it from other ports.
//!
//! Must not: depend on the parent that has the address. It moves without the controller.

use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::VIRTUAL_PARENTS;

use super::draft::{Draft, datapath_key, port_key};
use super::neighbour;
use crate::cell::{self, Reader};
use crate::logical_flow::{NodeSet, Scope};
use crate::model::SwitchPort;
use crate::topology::switch_port::diagnostic;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, port: &SwitchPort) {
    let Some(row) = reader.read(cell::SwitchPortRow(uuid)).cloned() else {
        return;
    };
    let option = |key| row.options.get(key).map_or("", String::as_str);
    let address = option(ADDRESS).parse::<IpAddr>().ok();
    let Some(address) = address.filter(|it| !it.is_unspecified() && !it.is_multicast()) else {
        let message = format!(
            "any port may take the address: options:{ADDRESS} is missing or malformed; set it to one unicast address"
        );
        return reader.diagnose(diagnostic(&row, "options", message));
    };
    let has_routers = !reader.is_empty(cell::RouterPortsOn(port.switch));
    let Some(switch) = datapath_key(reader, port.switch).filter(|_| has_routers) else {
        return;
    };
    // Clients may name a parent before they create it, so only `weft status` reports that.
    let parents = option(VIRTUAL_PARENTS).split(',').filter_map(|name| {
        let parent = reader.first(cell::SwitchPortsNamed(Arc::from(name.trim())))?;
        port_key(reader, port.switch, parent)
    });
    let parents = Vec::from_iter(parents);
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let (nodes, except) = (NodeSet::Domain(port.switch), None);
    let domain = Scope::On { nodes, except };
    neighbour::learn_only_from(
        reader,
        draft,
        &domain,
        (port.switch, switch, address),
        &parents,
    );
}

const ADDRESS: &str = "virtual-ip";
