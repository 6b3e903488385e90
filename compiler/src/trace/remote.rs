//! Finds the units that a trace needs on the nodes of other controllers.
//!
//! A *unit* is a piece of the network with flows that are compiled together. Those of most pods are
//! compiled only by the controller that owns their node, so the index of units (`index.rs`) lacks
//! them here. When a trace first reaches such a node, they get an index of their own.
//!
//! Must not: outlive a compilation.

use rustc_hash::FxHashMap;
use weft_expr::Packet;

use super::index::UnitIndex;
use crate::cells::cell::{self, Engine};
use crate::network::node::NodeName;
use crate::output::compilation::unit::Unit;
use crate::output::logical_flow::{DatapathRef, LogicalFlow};
use crate::pipeline::stage::Stage;

/// The nodes that traces have reached.
#[derive(Debug, Default)]
pub(crate) struct RemoteUnits(FxHashMap<NodeName, UnitsOfNode>);

/// The units of one node that are not compiled.
#[derive(Debug)]
pub(crate) struct UnitsOfNode {
    /// Lists each unit by its position in `units`.
    index: UnitIndex,
    units: Vec<Unit>,
}

/// Writes the logical flows of a unit.
pub(crate) type Write = fn(&mut Engine, &Unit) -> Option<Vec<LogicalFlow>>;

impl RemoteUnits {
    pub(crate) fn of(
        &mut self,
        engine: &mut Engine,
        node: &NodeName,
        write: Write,
    ) -> &UnitsOfNode {
        let entry = self.0.entry(node.clone());
        entry.or_insert_with(|| UnitsOfNode::new(engine, node, write))
    }
}

impl UnitsOfNode {
    fn new(engine: &mut Engine, node: &NodeName, write: Write) -> UnitsOfNode {
        let ports = engine.all(cell::UncompiledAt(node.clone()));
        let units = Vec::from_iter(ports.flat_map(|it| [Unit::Port(*it), Unit::PolicedPort(*it)]));
        let mut index = UnitIndex::default();
        for (position, unit) in (0..).zip(&units) {
            let flows = write(engine, unit).unwrap_or_default();
            let keys = index.keys_of(&flows);
            index.replace(position, &[], &keys);
        }
        index.settle();
        UnitsOfNode { index, units }
    }

    /// Returns the units with flows that may match a packet.
    pub(super) fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> impl Iterator<Item = &Unit> {
        let found = self.index.look_up(node, datapath, stage, packet);
        found.into_iter().map(|it| &self.units[it as usize])
    }
}
