//! Creates the patch ports with which a node watches gateways, and reads what they have found.
//!
//! ```text
//!   br-int [patch-watch-N] ◀──peers──▶ [patch-watch-N-peer] br-int
//!           runs BFD                    flows carry its packets to the gateway N and back
//! ```
//!
//! The compiler decides which gateways a node watches, and the numbers of the ports. Both ports of
//! a pair have the gateway's name in `external_ids:weft-watched`.
//!
//! Invariant: no port is removed before the list of watches has arrived. Otherwise a restart of the
//! controller would start a failover.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;
use weft_compiler::NodeName;
use weft_compiler::internal::Watches;
use weft_ovsdb::Operation;
use weft_schema::Table;
use weft_schema::internal::holder::{InterfaceBfd, WATCHED};
use weft_schema::vswitch::{Interface, Port};

use super::Rows;
use super::patch::{Patch, interface_of, ports_of};
use super::rows::with_comment;

/// Returns the operations that give the integration bridge these watches, and no others.
pub(super) fn plan(rows: &Rows, integration: &str, watches: Option<&Watches>) -> Vec<Operation> {
    let Some((bridge, watches)) = rows.bridge(integration).zip(watches) else {
        return Vec::new();
    };
    let ports = ports_of(rows, bridge).filter(|port| port.external_ids.contains_key(WATCHED));
    let mut stale: BTreeMap<&str, &Port> = ports.map(|it| (it.name.as_str(), it)).collect();
    let (mut operations, mut wanted) = (Vec::new(), bridge.clone());
    for (gateway, watch) in watches {
        let name = format!("patch-watch-{}", watch.number);
        let peer = format!("{name}-peer");
        let ends = [
            (&name, &peer, watch.port(), watch.interval),
            (&peer, &name, watch.peer(), None),
        ];
        for (own, peer, ofport, interval) in ends {
            let patch = Patch {
                label: (WATCHED, gateway.as_str()),
                peer: peer.clone(),
                ofport: Some(ofport),
            };
            let interface = match stale.remove(own.as_str()) {
                Some(port) => {
                    operations.extend(patch.repair(rows, port));
                    port.interfaces.first().copied()
                }
                None => {
                    let (port, interface, insertions) = patch.insert(own);
                    wanted.ports.push(port);
                    operations.extend(insertions);
                    Some(interface)
                }
            };
            if let Some(interface) = interface {
                operations.extend(set_bfd(rows, interface, interval));
            }
        }
    }
    let is_stale = |port: &Uuid| stale.values().any(|it| it.uuid == *port);
    wanted.ports.retain(|port| !is_stale(port));
    operations.extend(wanted.update_from(bridge));
    with_comment(operations, "weft: watch gateways")
}

/// Returns for each other node that the switch watches whether it is alive.
pub(super) fn verdicts(rows: &Rows) -> BTreeMap<NodeName, bool> {
    let verdict = |port: &Port| {
        let gateway = port.external_ids.get(WATCHED)?;
        let Interface { uuid, .. } = interface_of(rows, port)?;
        let state = rows.bfd.get(uuid).filter(|it| !it.bfd.is_empty())?;
        let is_alive = state.bfd_status.get("forwarding");
        Some((
            gateway.as_str().into(),
            is_alive.is_some_and(|it| it == "true"),
        ))
    };
    rows.ports.values().filter_map(verdict).collect()
}

/// Returns the operations that make an interface run BFD at this interval, or none.
fn set_bfd(rows: &Rows, uuid: Uuid, interval: Option<Duration>) -> Vec<Operation> {
    let known = rows.bfd.get(&uuid).cloned().unwrap_or(InterfaceBfd {
        uuid,
        ..InterfaceBfd::default()
    });
    // Open vSwitch gives a peer up after three intervals without a packet.
    let settings = interval.into_iter().flat_map(|interval| {
        let ms = interval.as_millis().to_string();
        [
            ("enable", "true".to_owned()),
            ("min_rx", ms.clone()),
            ("min_tx", ms),
        ]
    });
    let wanted = InterfaceBfd {
        bfd: settings.map(|(key, it)| (key.to_owned(), it)).collect(),
        ..known.clone()
    };
    wanted.update_from(&known)
}
