//! Creates and repairs the patch ports that connect a node's integration bridge to its physical
//! networks.
//!
//! ```text
//! Open_vSwitch.external_ids:ovn-bridge-mappings   physnet1:br-eth1,…
//! localnet port LN, options:network_name=physnet1
//!        ⇒  br-int [patch-br-int-to-LN] ◀──peers──▶ [patch-LN-to-br-int] br-eth1
//! ```
//!
//! Both ports have the key `ovn-localnet-port`, which distinguishes them from ports of other
//! programs. Key and names are those of ovn-controller, so weft can take over a node that
//! ovn-controller has set up.
//!
//! Invariants:
//! - On other bridges than the integration bridge, only these ports are changed.
//! - No port is removed before the list of localnet ports has arrived.
//! - A transaction that removes ports creates none, because port names must be unique across all
//!   bridges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::Ofport;
use weft_ovsdb::Operation;
use weft_schema::vswitch::{Bridge, Interface, Port};
use weft_schema::{Table, keys};

use super::rows::{PATCH, datapath_name, new_port, with_comment};
use super::{Rows, ofport};

/// Localnet ports of the northbound database, each with the name of its physical network.
pub type Localnets = BTreeMap<Arc<str>, Arc<str>>;

/// Returns the localnet ports that are connected, each with its port on the integration bridge.
pub(super) fn plugs(rows: &Rows, integration: &str) -> BTreeMap<Arc<str>, Ofport> {
    let Some(bridge) = rows.bridge(integration) else {
        return BTreeMap::new();
    };
    let mut plugs = BTreeMap::new();
    for port in ports_of(rows, bridge) {
        let interface = interface_of(rows, port).filter(|interface| interface.kind == PATCH);
        if let Some(localnet) = port.external_ids.get(keys::OVN_LOCALNET_PORT)
            && let Some(ofport) = interface.and_then(|interface| interface.ofport.and_then(ofport))
        {
            plugs.insert(localnet.as_str().into(), ofport);
        }
    }
    plugs
}

/// Returns the operations that connect these localnet ports to the node's networks, and disconnect
/// all others.
pub(super) fn plan(
    rows: &Rows,
    integration: &str,
    localnets: Option<&Localnets>,
    problems: &mut BTreeSet<String>,
) -> Vec<Operation> {
    let networks = networks(rows, integration, problems);
    let Some(localnets) = localnets.filter(|_| rows.bridge(integration).is_some()) else {
        return Vec::new();
    };
    let mut wanted: BTreeMap<(&str, String), Patch<'_>> = BTreeMap::new();
    for (localnet, network) in localnets {
        let Some(bridge) = networks.get(&**network) else {
            continue;
        };
        let (near, far) = (name(integration, localnet), name(localnet, integration));
        for (bridge, own, peer) in [(integration, &near, &far), (*bridge, &far, &near)] {
            let patch = Patch {
                label: (keys::OVN_LOCALNET_PORT, localnet),
                peer: peer.clone(),
                ofport: None,
            };
            wanted.insert((bridge, own.clone()), patch);
        }
    }
    let removals = removals(rows, integration, &wanted);
    if !removals.is_empty() {
        return removals;
    }
    let mut operations = Vec::new();
    let mut by_bridge: BTreeMap<&str, Vec<(&String, &Patch<'_>)>> = BTreeMap::new();
    for ((bridge, own), patch) in &wanted {
        by_bridge.entry(bridge).or_default().push((own, patch));
    }
    for (bridge, patches) in by_bridge {
        let Some(bridge) = rows.bridge(bridge) else {
            continue;
        };
        let known: BTreeMap<&str, &Port> = ports_of(rows, bridge)
            .map(|port| (port.name.as_str(), port))
            .collect();
        let mut with_more = bridge.clone();
        for (own, patch) in patches {
            match known.get(own.as_str()) {
                Some(port) => operations.extend(patch.repair(rows, port)),
                None => {
                    let (port, _, insertions) = patch.insert(own);
                    with_more.ports.push(port);
                    operations.extend(insertions);
                }
            }
        }
        operations.extend(with_more.update_from(bridge));
    }
    with_comment(operations, "weft: connect localnet ports")
}

/// One end of a pair of patch ports.
pub(super) struct Patch<'a> {
    /// The key and value in the port's `external_ids` that show its purpose.
    pub(super) label: (&'static str, &'a str),
    pub(super) peer: String,
    /// The OpenFlow port to request. `None` leaves the choice to the switch.
    pub(super) ofport: Option<u16>,
}

impl Patch<'_> {
    fn configure(&self, port: &mut Port, interface: &mut Interface) {
        let (key, value) = self.label;
        port.external_ids.insert(key.to_owned(), value.to_owned());
        interface.ofport_request = self.ofport.map(i64::from).or(interface.ofport_request);
        PATCH.clone_into(&mut interface.kind);
        interface
            .options
            .insert("peer".to_owned(), self.peer.clone());
    }

    pub(super) fn repair(&self, rows: &Rows, known: &Port) -> Vec<Operation> {
        let Some(interface) = interface_of(rows, known) else {
            return Vec::new();
        };
        let (mut port, mut repaired) = (known.clone(), interface.clone());
        self.configure(&mut port, &mut repaired);
        let mut operations = port.update_from(known);
        operations.extend(repaired.update_from(interface));
        operations
    }

    /// Returns the UUIDs of the new port and interface, and the operations that insert them.
    pub(super) fn insert(&self, name: &str) -> (Uuid, Uuid, Vec<Operation>) {
        let (mut port, mut interface) = new_port(name);
        self.configure(&mut port, &mut interface);
        let insertions = vec![interface.insert(), port.insert()];
        (port.uuid, interface.uuid, insertions)
    }
}

/// Returns the operations that remove unwanted patch ports with the key. Keeps ports that belong to
/// another integration bridge according to their names, since a machine may have several.
fn removals(
    rows: &Rows,
    integration: &str,
    wanted: &BTreeMap<(&str, String), Patch<'_>>,
) -> Vec<Operation> {
    let mut operations = Vec::new();
    for bridge in rows.bridges.values() {
        let is_stale = |port: &Uuid| {
            rows.ports.get(port).is_some_and(|port| {
                let localnet = port.external_ids.get(keys::OVN_LOCALNET_PORT);
                let is_ours = localnet.is_some_and(|localnet| {
                    [name(integration, localnet), name(localnet, integration)].contains(&port.name)
                });
                is_ours && !wanted.contains_key(&(bridge.name.as_str(), port.name.clone()))
            })
        };
        if bridge.ports.iter().any(is_stale) {
            let mut without = bridge.clone();
            without.ports.retain(|port| !is_stale(port));
            operations.extend(without.update_from(bridge));
        }
    }
    with_comment(operations, "weft: disconnect localnet ports")
}

/// Returns the physical networks of the node, each with its bridge. Reports all invalid mappings as
/// one problem.
pub(super) fn networks<'a>(
    rows: &'a Rows,
    integration: &str,
    problems: &mut BTreeSet<String>,
) -> BTreeMap<&'a str, &'a str> {
    let mut networks = BTreeMap::new();
    let Some(text) = rows.external_id(keys::OVN_BRIDGE_MAPPINGS) else {
        return networks;
    };
    let mut faults = Vec::new();
    for entry in text.split(',').map(str::trim) {
        let pair = entry.split_once(':');
        let pair = pair.map(|(network, bridge)| (network.trim(), bridge.trim()));
        let Some((network, bridge)) =
            pair.filter(|(network, bridge)| !network.is_empty() && !bridge.is_empty())
        else {
            // Extra commas are ignored.
            if !entry.is_empty() {
                faults.push(format!(
                    "{entry:?} is not NETWORK:BRIDGE, such as physnet1:br-eth1"
                ));
            }
            continue;
        };
        match fault(rows, integration, bridge) {
            Some(fault) => faults.push(format!("{entry:?}: {fault}")),
            None if networks.contains_key(network) => {
                faults.push(format!("{entry:?}: the network already has a bridge"));
            }
            None => drop(networks.insert(network, bridge)),
        }
    }
    if !faults.is_empty() {
        problems.insert(format!(
            "Open_vSwitch: external_ids:{}: {}; localnet ports are not connected there",
            keys::OVN_BRIDGE_MAPPINGS,
            faults.join("; ")
        ));
    }
    networks
}

/// Returns why a bridge cannot be connected, if there is a reason.
fn fault(rows: &Rows, integration: &str, name: &str) -> Option<String> {
    if name == integration {
        return Some(format!("{name} is the integration bridge"));
    }
    let Some(bridge) = rows.bridge(name) else {
        return Some(format!(
            "there is no bridge {name} (ovs-vsctl add-br {name})"
        ));
    };
    let here = datapath_name(&rows.bridge(integration)?.datapath_type);
    let there = datapath_name(&bridge.datapath_type);
    (here != there).then(|| {
        format!(
            "{name} uses datapath {there} and {integration} uses {here}; patch ports cannot connect them"
        )
    })
}

fn name(from: &str, to: &str) -> String {
    format!("patch-{from}-to-{to}")
}

pub(super) fn ports_of<'a>(rows: &'a Rows, bridge: &'a Bridge) -> impl Iterator<Item = &'a Port> {
    bridge.ports.iter().filter_map(|port| rows.ports.get(port))
}

pub(super) fn interface_of<'a>(rows: &'a Rows, port: &Port) -> Option<&'a Interface> {
    rows.interfaces.get(port.interfaces.first()?)
}

#[cfg(test)]
mod tests;
