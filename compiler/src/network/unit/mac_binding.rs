//! The flows of a `Static_MAC_Binding` row, which tells a router the MAC of a next hop that no port
//! lists.
//!
//! Must not: override a port that has the address.

use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb;

use super::draft::Draft;
use super::gateway::resolve_at;
use super::neighbour;
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::address;
use crate::output::logical_flow::Scope;
use crate::pipeline::priority;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, binding: Uuid) {
    let row = reader.read(cell::MacBindingRow(binding));
    let Some(row) = row.cloned() else {
        return;
    };
    draft.own("Static_MAC_Binding", binding, "");
    let ip = row.ip.parse::<IpAddr>().map_err(|_| {
        let message = format!(
            "{:?} is not an address; write one such as 192.0.2.1",
            row.ip
        );
        ("ip", message)
    });
    let mac = address::parse_mac(&row.mac).map_err(|message| ("mac", message));
    let port = reader.first(cell::RouterPortsNamed(Arc::from(row.logical_port.as_str())));
    let port = port.ok_or_else(|| {
        let message = format!(
            "there is no router port {:?}; correct the name",
            row.logical_port
        );
        ("logical_port", message)
    });
    let (ip, mac, port) = match (ip, mac, port) {
        (Ok(ip), Ok(mac), Ok(port)) => (ip, mac, port),
        (Err(problem), ..) | (_, Err(problem), _) | (.., Err(problem)) => {
            return report(reader, &row, problem);
        }
    };
    if let Some(router_port) = reader.read(cell::RouterPort(port)).cloned() {
        let scope = Scope::domain(router_port.router);
        // The look-up of learned MACs has a priority between these two.
        let priority = match row.override_dynamic_mac {
            true => priority::HOP_OVERRIDE,
            false => priority::HOP_CONFIGURED,
        };
        resolve_at(draft, priority, &router_port, mac, ip, &scope);
        if !row.override_dynamic_mac {
            neighbour::assume(reader, draft, (port, &router_port), (mac, ip));
        }
    }
}

fn report(
    reader: &mut Reader<'_>,
    row: &nb::StaticMacBinding,
    (column, message): (&'static str, String),
) {
    let name = format!("{} {}", row.logical_port, row.ip);
    let message = format!("the row is ignored: {message}");
    reader.diagnose(Diagnostic::of(row, &name, column, message));
}
