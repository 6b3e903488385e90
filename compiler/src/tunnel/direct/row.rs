//! Finds the router that uses the [direct path](crate::tunnel::direct). Without a tunnel header, a
//! packet cannot name its router, so there is at most one.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::direct::{NETWORKS, networks};

use super::model::DirectRouter;
use crate::cells::cell::{self, Reader};
use crate::network::topology::router_port_diagnostic;

/// Returns the router of the first port with `options:weft-direct-networks`, and reports the other
/// ports.
pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Arc<DirectRouter>> {
    let ports = reader.members(cell::DirectPorts);
    let (port, others) = ports.split_first()?;
    let row = reader.read(cell::RouterPortRow(*port)).cloned()?;
    for other in others {
        let reason = format!("is ignored, because the port {} has it too", row.name);
        report(reader, *other, &format!("{reason}; remove one of them"));
    }
    if reader.is(cell::SendsEncrypted) {
        let problem = "has no effect, and all packets take tunnels: only those are encrypted; set \
            encapsulation to geneve, or switch encryption off";
        report(reader, *port, problem);
        return None;
    }
    let networks = networks(&row)?;
    if networks.len() < row.options.get(NETWORKS)?.split_whitespace().count() {
        let problem = "has a word that is no network; write networks such as 10.128.0.0/14";
        report(reader, *port, problem);
    }
    let router = reader.read(cell::RouterPort(*port))?.router;
    if !reader.is(cell::Plain(router)) {
        let problem = "has no effect, and all packets take tunnels: the router is not on the \
            plain path; remove the rows that take it off (docs/reference/concepts.md)";
        report(reader, *port, problem);
    }
    Some(Arc::new(DirectRouter { router, networks }))
}

fn report(reader: &mut Reader<'_>, port: Uuid, problem: &str) {
    if let Some(row) = reader.read(cell::RouterPortRow(port)).cloned() {
        let message = format!("{NETWORKS} {problem}");
        reader.diagnose(router_port_diagnostic(&row, "options", message));
    }
}
