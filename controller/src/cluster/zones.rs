//! Conntrack zones of ports, and when they must be flushed.
//!
//! The number of a port's zone is its OpenFlow port, which Open vSwitch reuses after the port is
//! removed. The new port must not inherit the connections of the old one, so its zone is flushed
//! right before its flows are sent. After a restart of the controller or the switch, a port keeps
//! its connections: its interface is marked as installed (`ovn-installed`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::{NodeName, Ofport};
use weft_schema::internal::SmallMap;

use super::Cluster;
use crate::ports::Bound;

/// Owner of the connections in a zone: an interface and its logical port. It outlives the port, so
/// it has the name and not the slot.
type Holder = (Uuid, Arc<str>);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Zones {
    holders: BTreeMap<NodeName, Holders>,
    /// Ports that were bound since the last compilation started.
    waiting: Vec<Arrival>,
    /// Ports that are part of the running compilation.
    compiling: Vec<Arrival>,
}

/// Owners of the zones of one node.
#[derive(Debug, Default)]
struct Holders {
    by_zone: SmallMap<Ofport, Holder>,
    /// Number of zones that each interface owns.
    zones: SmallMap<Uuid, u32>,
}

impl Holders {
    /// Replaces the owner of a zone, and returns the one before.
    fn replace(&mut self, zone: Ofport, holder: Holder) -> Option<Holder> {
        let zones = self.zones.get_or_insert(holder.0, 0);
        *zones = zones.saturating_add(1);
        let before = self.by_zone.insert(zone, holder);
        if let Some((row, _)) = &before
            && let Some(zones) = self.zones.get_mut(row)
        {
            *zones = zones.saturating_sub(1);
            if *zones == 0 {
                self.zones.remove(row);
            }
        }
        before
    }
}

#[derive(Debug)]
struct Arrival {
    node: NodeName,
    ofport: Ofport,
    holder: Holder,
    was_installed: bool,
}

impl Zones {
    /// Adds a port that was bound to an interface. `was_installed`: its flows existed before this
    /// controller read the interface.
    pub(super) fn bind(&mut self, port: &Arc<str>, bound: &Bound, was_installed: bool) {
        self.waiting.push(Arrival {
            node: bound.node.clone(),
            ofport: bound.ofport,
            holder: (bound.row, port.clone()),
            was_installed,
        });
    }

    /// Starts a compilation, which includes all ports that are bound now.
    pub(super) fn begin(&mut self) {
        self.compiling.extend(std::mem::take(&mut self.waiting));
    }

    /// Ends a compilation. Returns the zones of each node that must be flushed before its flows are
    /// sent.
    pub(super) fn take_stale(&mut self) -> BTreeMap<NodeName, BTreeSet<Ofport>> {
        let mut stale: BTreeMap<NodeName, BTreeSet<Ofport>> = BTreeMap::new();
        for arrival in std::mem::take(&mut self.compiling) {
            let Arrival {
                node,
                ofport,
                holder,
                was_installed,
            } = arrival;
            let holders = self.holders.entry(node.clone()).or_default();
            // The connections of an interface that had another number are in that number's zone.
            let has_moved = holders.zones.contains(&holder.0);
            let keeps = match holders.replace(ofport, holder.clone()) {
                Some(before) => before == holder,
                None => was_installed && !has_moved,
            };
            if !keeps {
                stale.entry(node).or_default().insert(ofport);
            }
        }
        stale
    }

    /// Removes a node.
    pub(super) fn forget(&mut self, node: &NodeName) {
        self.holders.remove(node);
    }
}

impl Cluster {
    /// Adds a port that was bound to an interface.
    pub(super) fn take_zone(&mut self, port: &Arc<str>, bound: &Bound) {
        if self.start.unreported.contains(&bound.node) {
            return;
        }
        let claim = self.ports.claim(&bound.node, &bound.row);
        let was_installed = claim.is_some_and(|claim| claim.is_installed);
        self.zones.bind(port, bound, was_installed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_flushed_once_for_each_new_port() {
        let mut zones = Zones::default();
        let mut bind = |port: &str, row: u128, ofport: u16, was_installed: bool| {
            let bound = Bound {
                node: NodeName::from("n1"),
                row: Uuid::from_u128(row),
                interface: "veth".into(),
                ofport: Ofport::new(ofport).expect("a port"),
                enforced_mtu: None,
            };
            zones.bind(&port.into(), &bound, was_installed);
            zones.begin();
            let stale = zones.take_stale();
            stale.into_values().flatten().map(Ofport::get).collect()
        };
        let none: Vec<u16> = Vec::new();
        for (port, row, ofport, was_installed, expected) in [
            ("a", 1, 5, false, vec![5]),
            // The port was released and bound again, with the same connections.
            ("a", 1, 5, true, none.clone()),
            ("a", 1, 5, false, none.clone()),
            // Another interface, or another port on the same one.
            ("a", 2, 5, false, vec![5]),
            ("b", 2, 5, true, vec![5]),
            // Another number.
            ("b", 2, 6, true, vec![6]),
            ("c", 3, 6, false, vec![6]),
            ("b", 2, 6, true, vec![6]),
            // Installed before the controller started.
            ("d", 4, 7, true, none),
        ] {
            let stale: Vec<u16> = bind(port, row, ofport, was_installed);
            assert_eq!(stale, expected, "{port} {row} {ofport} {was_installed}");
        }
    }

    #[test]
    fn a_port_that_is_bound_during_a_compilation_belongs_to_the_next_one() {
        let mut zones = Zones::default();
        let bound = Bound {
            node: NodeName::from("n1"),
            row: Uuid::nil(),
            interface: "veth".into(),
            ofport: Ofport::new(5).expect("a port"),
            enforced_mtu: None,
        };
        zones.begin();
        zones.bind(&"a".into(), &bound, false);
        assert!(zones.take_stale().is_empty());
        zones.begin();
        assert_eq!(zones.take_stale().len(), 1);
    }
}
