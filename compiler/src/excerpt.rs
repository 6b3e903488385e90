//! Traces in a compiler that keeps no logical flows: writes those of the nodes on a packet's path again.
//!
//! ```text
//!  nodes = {sender's} ─▶ units placed there ─▶ their logical flows ─▶ interpret ─▶ tunnels to other nodes? add them, repeat
//! ```
//!
//! ACLs are added in the same way, by the ports on the path.
//!
//! Invariant: the result equals that of [`interpret`] on the complete [`View`].
//! Must not: change a cell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_expr::Packet;

use crate::cell::{self, Key, Value};
use crate::compilation::unit::{PlacedUnit, Unit};
use crate::compiler::Compiler;
use crate::interpret::{Event, Outcome, interpret};
use crate::logical_flow::{DatapathRef, LogicalFlow};
use crate::model::PortSet;
use crate::node::NodeName;
use crate::unit;
use crate::view::View;

impl Compiler {
    /// Returns a view of the topology alone, without flows. Takes constant time.
    #[must_use]
    pub fn topology(&self) -> View<'_> {
        View::new(self, Vec::new())
    }

    /// Sends `packet` into `port` of `datapath` on `node`, as [`interpret`] does. Works without
    /// [`Options::keeps_logical_flows`](crate::Options::keeps_logical_flows). All inputs must have been compiled.
    pub fn trace(
        &mut self,
        node: &NodeName,
        datapath: DatapathRef,
        port: &str,
        packet: &Packet,
    ) -> Outcome {
        let (mut unwritten, datapaths) = self.survey();
        let mut written: BTreeMap<Unit, Vec<LogicalFlow>> = BTreeMap::new();
        let mut nodes = BTreeSet::from([node.clone()]);
        let mut acls = self.acls_about(port);
        loop {
            let is_needed = |(_, placed): &mut Candidate| {
                placed.parts.iter().any(|it| has_any(&it.nodes, &nodes))
            };
            let placed = unwritten.extract_if(.., is_needed).map(|(unit, _)| unit);
            for unit in placed.chain(acls) {
                let flows = unit::logical_flows(self.engine_mut(), &unit);
                written.insert(unit, flows.unwrap_or_default());
            }
            let view = View::new(self, written.values().flatten().collect());
            let view = view.with_datapaths(datapaths.clone());
            let outcome = interpret(&view, node, datapath, port, packet);
            let before = nodes.len();
            nodes.extend(outcome.trace.iter().filter_map(|event| match event {
                Event::Tunnelled { to, .. } => Some(to.clone()),
                _ => None,
            }));
            let ports = outcome.trace.iter().filter_map(|event| match event {
                Event::Entered { port, .. } => Some(&**port),
                _ => None,
            });
            let ports: BTreeSet<&str> = ports.collect();
            acls = ports
                .into_iter()
                .flat_map(|port| self.acls_about(port))
                .collect();
            acls.retain(|acl| !written.contains_key(acl));
            if nodes.len() == before && acls.is_empty() {
                return outcome;
            }
        }
    }

    /// Returns the ACLs that may judge packets of a switch port. Its node may have thousands of others.
    fn acls_about(&self, name: &str) -> BTreeSet<Unit> {
        let engine = self.engine();
        let mut sets = vec![PortSet::Port(name.into())];
        for port in engine.all(cell::SwitchPortsNamed(name.into())) {
            sets.extend(
                engine
                    .all(cell::GroupsOfPort(*port))
                    .copied()
                    .map(PortSet::Group),
            );
            sets.extend(
                engine
                    .all(cell::SwitchesOf(*port))
                    .copied()
                    .map(PortSet::Switch),
            );
        }
        let acls = sets
            .into_iter()
            .flat_map(|set| engine.all(cell::AclsAbout(set)));
        acls.copied().map(Unit::Acl).collect()
    }

    /// Returns all units but ACLs, and all datapaths. It is one pass, because a large network has millions of cells.
    fn survey(&self) -> (Vec<Candidate>, Vec<(Arc<str>, DatapathRef)>) {
        let (mut units, mut datapaths) = (Vec::new(), Vec::new());
        for cell in self.engine().values() {
            match cell {
                (Key::PlacedUnit(Unit::Acl(_)), _) => {}
                (Key::PlacedUnit(unit), Value::PlacedUnit(placed)) => {
                    units.push((unit.clone(), Arc::clone(placed)));
                }
                (_, Value::SwitchRow(row)) => {
                    datapaths.push((row.name.as_str().into(), DatapathRef::switch(row.uuid)));
                }
                (_, Value::RouterRow(row)) => {
                    datapaths.push((row.name.as_str().into(), DatapathRef::router(row.uuid)));
                }
                _ => {}
            }
        }
        datapaths.sort();
        (units, datapaths)
    }
}

/// Returns whether two sets share a node. Searches in the larger one.
fn has_any(sorted: &[NodeName], nodes: &BTreeSet<NodeName>) -> bool {
    match sorted.len() < nodes.len() {
        true => sorted.iter().any(|node| nodes.contains(node)),
        false => nodes.iter().any(|node| sorted.binary_search(node).is_ok()),
    }
}

/// A unit with its OpenFlow flows.
type Candidate = (Unit, Arc<PlacedUnit>);
