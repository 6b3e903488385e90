//! Creates the tunnel ports of a node's mirrors, and finds the interfaces that receive copies.
//!
//! The compiler decides which tunnels a node needs. The name of a port contains all its settings.
//!
//! Invariant: no port is removed before the list of tunnels has arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_compiler::Ofport;
use weft_compiler::internal::MirrorTunnels;
use weft_ovsdb::Operation;
use weft_schema::Table;
use weft_schema::internal::mirror::{TUNNEL_PREFIX, Tunnel, plug_of};
use weft_schema::vswitch::{Interface, Port};

use super::patch::{interface_of, ports_of};
use super::rows::{new_port, with_comment};
use super::{Rows, ofport};

/// Returns the operations that give the integration bridge these tunnels, and no others.
pub(super) fn plan(
    rows: &Rows,
    integration: &str,
    tunnels: Option<&MirrorTunnels>,
) -> Vec<Operation> {
    let Some((bridge, tunnels)) = rows.bridge(integration).zip(tunnels) else {
        return Vec::new();
    };
    let ports = ports_of(rows, bridge).filter(|port| port.name.starts_with(TUNNEL_PREFIX));
    let mut stale: BTreeMap<&str, &Port> = ports.map(|it| (it.name.as_str(), it)).collect();
    let (mut operations, mut wanted) = (Vec::new(), bridge.clone());
    for tunnel in tunnels {
        let name = tunnel.to_string();
        if let Some(port) = stale.remove(name.as_str()) {
            let known = interface_of(rows, port).into_iter();
            operations.extend(known.flat_map(|it| configured(it.clone(), tunnel).update_from(it)));
            continue;
        }
        let (port, interface) = new_port(&name);
        wanted.ports.push(port.uuid);
        operations.extend([configured(interface, tunnel).insert(), port.insert()]);
    }
    wanted
        .ports
        .retain(|port| !stale.values().any(|it| it.uuid == *port));
    operations.extend(wanted.update_from(bridge));
    with_comment(operations, "weft: tunnels of mirrors")
}

/// Returns the interfaces of the integration bridge that can receive copies, by the names that the
/// compiler has for them.
pub(super) fn sinks(rows: &Rows) -> impl Iterator<Item = (Arc<str>, Ofport)> {
    let attached = rows
        .interfaces
        .values()
        .filter(|it| rows.is_attached(&it.uuid));
    attached.filter_map(|it| Some((plug_of(it)?.into(), it.ofport.and_then(ofport)?)))
}

fn configured(mut interface: Interface, tunnel: &Tunnel) -> Interface {
    tunnel.kind().clone_into(&mut interface.kind);
    let mut options = vec![
        ("remote_ip", tunnel.remote.to_string()),
        ("key", tunnel.key.to_string()),
    ];
    if tunnel.is_erspan {
        // Open vSwitch reads the index as a hexadecimal number.
        let index = format!("{:x}", tunnel.key);
        options.extend([("erspan_ver", "1".to_owned()), ("erspan_idx", index)]);
    }
    let options = options.into_iter();
    interface.options = options.map(|(key, it)| (key.to_owned(), it)).collect();
    interface
}
