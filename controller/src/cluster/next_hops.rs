//! Writes the `status` of `BFD` rows, from what the switches report of their sessions.
//!
//! A row is `up` if a node that runs its session says so. It is `down` if the others say no, are
//! unreachable, or do not exist.
//!
//! Invariant: a restart of the controller changes no row. A row keeps its state while one of its
//! nodes is connected or being dialled, and has not reported. A session over IPv6 passes the
//! controller and falls without it, so it gets [`RECOVERY`] after its switch has connected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use uuid::Uuid;
use weft_compiler::NodeName;
use weft_ovsdb::Operation;
use weft_schema::{Table as _, nb};

use super::Cluster;
use crate::maps::SetOrRemove as _;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct NextHops {
    rows: BTreeMap<Uuid, nb::Bfd>,
    /// The nodes that run the session of each compiled row.
    nodes: BTreeMap<Uuid, Vec<NodeName>>,
    /// The sessions that are up on each connected node. `None` until it has reported.
    up: BTreeMap<NodeName, Option<BTreeSet<Uuid>>>,
    /// Rows that may need a write.
    stale: BTreeSet<Uuid>,
    /// The end of [`RECOVERY`] for the switches that have just connected.
    recovering: BTreeMap<NodeName, Instant>,
}

impl NextHops {
    pub(super) fn set_row(&mut self, uuid: Uuid, row: Option<&nb::Bfd>) {
        self.rows.set_or_remove(uuid, row.cloned());
        self.stale.extend(row.map(|_| uuid));
    }

    /// Takes the nodes of the rows that a compilation has changed.
    pub(super) fn set_nodes(&mut self, changes: BTreeMap<Uuid, Option<Vec<NodeName>>>) {
        for (row, nodes) in changes {
            self.stale.insert(row);
            self.nodes.set_or_remove(row, nodes);
        }
    }

    /// Notes that the session with a node's database has begun or ended.
    pub(super) fn set_watching(&mut self, node: NodeName, is_connected: bool) {
        self.touch(&node);
        match is_connected {
            true => drop(self.up.entry(node).or_default()),
            false => drop(self.up.remove(&node)),
        }
    }

    /// Replaces the sessions that are up on a node, by their rows.
    pub(super) fn set_up(&mut self, node: NodeName, rows: BTreeSet<Uuid>) {
        self.touch(&node);
        self.up.insert(node, Some(rows));
    }

    /// Notes that the session with a node's switch has begun.
    pub(super) fn connected(&mut self, node: &NodeName, now: Instant) {
        if self.rows.values().any(needs_recovery) {
            self.recovering.insert(node.clone(), now + RECOVERY);
        }
    }

    /// Returns the times at which a row may have to be written.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        self.recovering.values().copied()
    }

    fn touch(&mut self, node: &NodeName) {
        let rows = self.nodes.iter().filter(|(_, nodes)| nodes.contains(node));
        self.stale.extend(rows.map(|(row, _)| row));
    }

    /// Returns the operations for outdated rows. Returns them again until the rows have changed.
    fn write_back(&mut self, is_pending: impl Fn(&NodeName) -> bool) -> Vec<Operation> {
        let mut operations = Vec::new();
        self.stale.retain(|uuid| {
            let Some((row, nodes)) = self.rows.get(uuid).zip(self.nodes.get(uuid)) else {
                return false;
            };
            let is_recovering = |node| is_pending(node) || self.recovering.contains_key(node);
            let says = |node| match self.up.get(node) {
                _ if needs_recovery(row) && is_recovering(node) => None,
                Some(up) => Some(up.as_ref()?.contains(uuid)),
                None => (!is_pending(node)).then_some(false),
            };
            let all = Vec::from_iter(nodes.iter().map(says));
            let status = match (all.contains(&Some(true)), all.contains(&None)) {
                (true, _) => "up",
                (false, true) => return true,
                (false, false) => "down",
            };
            let mut wanted = row.clone();
            wanted.status = Some(status.to_owned());
            operations.extend(wanted.update_from(row));
            wanted != *row
        });
        operations
    }
}

impl Cluster {
    pub(super) fn write_next_hops(&mut self, now: Instant) -> Vec<Operation> {
        self.next_hops.recovering.retain(|_, end| *end > now);
        let is_pending = |node: &NodeName| self.members.get(node).is_some_and(|it| it.is_pending());
        self.next_hops.write_back(is_pending)
    }
}

/// Returns whether a row has routes that the mere absence of a controller would remove.
fn needs_recovery(row: &nb::Bfd) -> bool {
    row.dst_ip.contains(':') && row.status.as_deref() == Some("up")
}

/// A session that is down sends a packet each second, and needs three to return.
const RECOVERY: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_down_only_when_no_node_may_still_report_it_up() {
        let (uuid, [a, b]) = (Uuid::from_u128(1), ["a", "b"].map(NodeName::from));
        let (up, down) = (Some(BTreeSet::from([uuid])), Some(BTreeSet::new()));
        for (case, of_a, is_pending, writes) in [
            ("the holder says up", Some(up), false, false),
            ("it says down", Some(down.clone()), false, true),
            ("it has not reported", Some(None), false, false),
            ("it is being dialled", None, true, false),
            ("it is unreachable", None, false, true),
        ] {
            let row = nb::Bfd {
                uuid,
                status: Some("up".to_owned()),
                ..nb::Bfd::default()
            };
            let mut all = NextHops {
                rows: [(uuid, row)].into(),
                nodes: [(uuid, vec![a.clone(), b.clone()])].into(),
                up: [(b.clone(), down.clone())].into(),
                stale: [uuid].into(),
                recovering: BTreeMap::new(),
            };
            all.up.extend(of_a.map(|it| (a.clone(), it)));
            assert_eq!(!all.write_back(|_| is_pending).is_empty(), writes, "{case}");
        }
    }
}
