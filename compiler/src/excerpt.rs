//! Traces in a compiler that keeps no logical flows: writes those of the nodes on a packet's path again.
//!
//! ```text
//!  nodes = {sender's} ─▶ units placed there ─▶ their logical flows ─▶ interpret ─▶ tunnels to other nodes? add them, repeat
//! ```
//!
//! Invariant: the result equals that of [`interpret`] on the complete [`View`].
//! Must not: change a cell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_expr::Packet;

use crate::cell::{Key, Value};
use crate::compilation::unit::{PlacedUnit, Unit};
use crate::compiler::Compiler;
use crate::interpret::{Event, Outcome, interpret};
use crate::logical_flow::{DatapathRef, LogicalFlow};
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
        loop {
            let is_needed = |(unit, placed): &mut Candidate| match placed {
                Some(placed) => placed.parts.iter().any(|it| has_any(&it.nodes, &nodes)),
                None => !unit::described_on(self.engine(), unit).is_disjoint(&nodes),
            };
            let needed: Vec<Candidate> = unwritten.extract_if(.., is_needed).collect();
            for (unit, _) in needed {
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
            if nodes.len() == before {
                return outcome;
            }
        }
    }

    /// Returns all units and all datapaths. It is one pass, because a large network has millions of cells.
    fn survey(&self) -> (Vec<Candidate>, Vec<(Arc<str>, DatapathRef)>) {
        let (mut units, mut datapaths) = (Vec::new(), Vec::new());
        for cell in self.engine().values() {
            match cell {
                (Key::PlacedUnit(unit), Value::PlacedUnit(placed)) => {
                    units.push((unit.clone(), Some(Arc::clone(placed))));
                }
                (Key::AclRow(acl), _) => units.push((Unit::Acl(*acl), None)),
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

/// A unit with its OpenFlow flows. `None` for logical flows that the flows of other units carry out.
type Candidate = (Unit, Option<Arc<PlacedUnit>>);
