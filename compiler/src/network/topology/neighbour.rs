//! Detects switches that have *unlisted hosts*: hosts with an IP address that is in no port's
//! `addresses`, such as virtual machines behind a port.
//!
//! A router normally takes MACs from the rows. For unlisted hosts it has to send ARP and ND
//! requests (`unit/neighbour.rs`), which rules out the shortcuts of a plain domain (`domain.rs`).
//!
//! Must not: assume such hosts only because port security is off. Most switches that are written by
//! hand would then lose these shortcuts.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use super::domain::nodes_of_domain;
use super::residence::homes_of_port;
use crate::cells::cell::{self, Obstacle, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::Link;
use crate::network::node::NodeName;
use crate::output::compilation::unit::Unit;
use crate::routing::route::model::NextHop;

/// Records that a port suggests unlisted hosts on its switch.
pub(super) fn of_port(reader: &mut Reader<'_>, switch: Uuid, port: Uuid) {
    reader.put(cell::Obstacles(switch), Obstacle::UnknownAddresses);
    record(reader, switch, port);
}

/// Records that a switch has unlisted hosts if no port has the next hop of this route.
pub(crate) fn of_route(reader: &mut Reader<'_>, route: Uuid, hop: &NextHop) {
    if let Some(port) = reader.read(cell::RouterPort(hop.port)).cloned()
        && let Link::Switch { switch, .. } = port.link
        && reader.is_empty(cell::AddressClaims(switch, hop.address))
    {
        reader.put(cell::UnlistedHops(port.router), route);
        record(reader, switch, route);
    }
}

fn record(reader: &mut Reader<'_>, switch: Uuid, row: Uuid) {
    reader.put(cell::UnlistedHosts(switch), row);
    reader.demand(cell::AskingNodes(switch));
}

/// Returns the nodes on which a router may have to resolve unlisted hosts of a switch, or `None` if
/// there are none. Requests are flooded, so each of these nodes needs the switch's multicast
/// groups, even if it holds no port of the switch.
pub(crate) fn asking_nodes(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> Option<Arc<BTreeSet<NodeName>>> {
    if reader.is_empty(cell::UnlistedHosts(switch)) {
        return None;
    }
    let mut nodes = BTreeSet::new();
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let port = reader.read(cell::RouterPort(port)).cloned()?;
        let domain = nodes_of_domain(reader, port.router);
        match homes_of_port(reader, &port) {
            homes if homes.is_empty() => nodes.extend(reader.members(domain)),
            homes => nodes.extend(homes),
        }
    }
    for node in &nodes {
        reader.demand(cell::CompiledUnit(Unit::Groups(switch, node.clone())));
    }
    (!nodes.is_empty()).then(|| Arc::new(nodes))
}

/// Returns the shortest time in `options:mac_binding_age_threshold` of a router, such as `300` or
/// `10.0.0.0/24:60;300`. `None` if it has no time above 0.
pub(crate) fn age(reader: &mut Reader<'_>, router: Uuid) -> Option<u16> {
    let row = reader.read(cell::RouterRow(router)).cloned()?;
    let text = row.options.get(AGE)?;
    let entries = text.split(';').filter(|it| !it.is_empty());
    let times = entries.map(|it| it.rsplit(':').next()?.trim().parse().ok());
    let times: Option<Vec<u32>> = times.collect();
    if times.is_none() {
        let message = format!("{AGE}={text:?} is ignored; write a number of seconds");
        reader.diagnose(Diagnostic::of(&*row, &row.name, "options", message));
    }
    times?
        .into_iter()
        .filter(|it| *it > 0)
        .min()?
        .try_into()
        .ok()
}

const AGE: &str = "mac_binding_age_threshold";
