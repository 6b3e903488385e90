//! The bound ports, by name, by node, and by the event that they wait for.
//!
//! ```text
//!  Bound ──compilation starts──▶ Compiling ──compilation ends──▶ Compiled ──node acknowledges──▶ Installed
//!    ▲                               │                              ▲  │                             │
//!    └──the node gets no flows yet───┘                              │  └──node refuses a flow──▶ Refused
//!                                                                   └───────node accepts it───────┘
//! ```
//!
//! Ports are listed by their slots in the [`PortTable`], which keeps a name while it is bound.
//!
//! Invariant: the indexes agree with the stages. So each event visits only the ports that it
//! changes, and numbers are kept instead of counted.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use weft_compiler::NodeName;
use weft_schema::internal::{Slot, SmallSet};

use crate::ports::{Bound, PortTable};
use crate::visits::visit;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct BoundPorts {
    /// By slot. Empty while no port is bound.
    ports: Vec<Option<BoundPort>>,
    count: usize,
    /// Only nodes with ports.
    nodes: HashMap<NodeName, NodePorts>,
    stages: Stages,
}

/// The indexes by stage that cover all nodes.
#[derive(Debug, Default)]
struct Stages {
    /// Nodes that have had a port in [`Stage::Bound`] since [`BoundPorts::take_uncompiled`].
    uncompiled: BTreeSet<NodeName>,
    compiling: BTreeSet<Slot>,
    /// Number of ports in [`Stage::Installed`].
    installed: usize,
}

/// A port and the interface that holds it.
#[derive(Clone, Debug)]
pub(super) struct BoundPort {
    pub(super) bound: Arc<Bound>,
    pub(super) stage: Stage,
}

/// Progress of a bound port's flows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Bound,
    Compiling,
    /// The port's node must acknowledge this generation.
    Compiled(u64),
    /// Acknowledged, but the node refuses one of the port's flows.
    Refused,
    /// Acknowledged at this time, in milliseconds since the epoch.
    Installed(u64),
}

/// The ports of one node.
#[derive(Debug, Default)]
struct NodePorts {
    all: SmallSet<Slot>,
    /// Ports in [`Stage::Bound`].
    uncompiled: BTreeSet<Slot>,
    /// Ports in [`Stage::Compiled`], by the generation that they wait for.
    unacknowledged: BTreeSet<(u64, Slot)>,
}

impl BoundPorts {
    pub(super) fn get(&self, table: &PortTable, port: &str) -> Option<&BoundPort> {
        self.at(table.find(port)?)
    }

    /// Adds or replaces a port.
    pub(super) fn insert(&mut self, table: &mut PortTable, port: &Arc<str>, bound: BoundPort) {
        self.remove(table, port);
        let slot = table.pin(port);
        let node = self.nodes.entry(bound.bound.node.clone()).or_default();
        node.all.insert(slot);
        self.stages.enter(node, slot, &bound);
        let length = self.ports.len().max(slot.index().saturating_add(1));
        self.ports.resize(length, None);
        if let Some(entry) = self.ports.get_mut(slot.index()) {
            *entry = Some(bound);
            self.count = self.count.saturating_add(1);
        }
    }

    pub(super) fn remove(&mut self, table: &mut PortTable, port: &str) -> Option<BoundPort> {
        let slot = table.find(port)?;
        let bound = self.ports.get_mut(slot.index())?.take()?;
        if let Some(node) = self.nodes.get_mut(&bound.bound.node) {
            node.all.remove(&slot);
            self.stages.leave(node, slot, bound.stage);
            if node.all.is_empty() {
                self.nodes.remove(&bound.bound.node);
            }
        }
        table.unpin(slot);
        self.count = self.count.saturating_sub(1);
        if self.count == 0 {
            self.ports = Vec::new();
        }
        Some(bound)
    }

    /// Sets the stage of a port. Does nothing if it is not bound.
    pub(super) fn set_stage(&mut self, table: &PortTable, port: &str, stage: Stage) {
        if let Some(slot) = table.find(port)
            && let Some(Some(bound)) = self.ports.get_mut(slot.index())
            && let Some(node) = self.nodes.get_mut(&bound.bound.node)
        {
            self.stages.leave(node, slot, bound.stage);
            bound.stage = stage;
            self.stages.enter(node, slot, bound);
        }
    }

    /// Returns the names of all ports, in no particular order.
    pub(super) fn names<'a>(&'a self, table: &'a PortTable) -> impl Iterator<Item = &'a Arc<str>> {
        let slots = self.nodes.values().flat_map(|it| it.all.iter());
        slots.inspect(|_| visit()).filter_map(|it| table.name(*it))
    }

    /// Returns the ports of a node, in no particular order.
    pub(super) fn on_node<'a>(
        &'a self,
        table: &'a PortTable,
        node: &NodeName,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a BoundPort)> + use<'a> {
        let slots = self.nodes.get(node).map_or(SmallSet::NONE, |it| &it.all);
        let slots = slots.iter().inspect(|_| visit());
        slots.filter_map(|slot| table.name(*slot).zip(self.at(*slot)))
    }

    fn at(&self, slot: Slot) -> Option<&BoundPort> {
        self.ports.get(slot.index())?.as_ref()
    }

    /// Returns the nodes that have got a port in [`Stage::Bound`] since the last call.
    pub(super) fn take_uncompiled(&mut self) -> BTreeSet<NodeName> {
        std::mem::take(&mut self.stages.uncompiled)
    }

    /// Adds the ports of a node that wait for a compilation to the one that starts.
    pub(super) fn compile(&mut self, node: &NodeName) {
        let Some(node) = self.nodes.get_mut(node) else {
            return;
        };
        for port in std::mem::take(&mut node.uncompiled) {
            visit();
            if let Some(Some(bound)) = self.ports.get_mut(port.index()) {
                bound.stage = Stage::Compiling;
                self.stages.compiling.insert(port);
            }
        }
    }

    /// Returns the ports that are part of the running compilation.
    pub(super) fn compiling(&self, table: &PortTable) -> Vec<Arc<str>> {
        let slots = self.stages.compiling.iter();
        slots.filter_map(|it| table.name(*it).cloned()).collect()
    }

    /// Returns the ports that wait for a generation of their node up to this one.
    pub(super) fn acknowledged(
        &self,
        table: &PortTable,
        node: &NodeName,
        generation: u64,
    ) -> Vec<Arc<str>> {
        let waiting = self.nodes.get(node).into_iter();
        let waiting = waiting.flat_map(|node| &node.unacknowledged);
        let reached = waiting.take_while(|(wanted, _)| *wanted <= generation);
        reached.filter_map(|it| table.name(it.1).cloned()).collect()
    }

    /// Returns the number of ports, and of those in [`Stage::Installed`].
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.count, self.stages.installed)
    }
}

impl Stages {
    /// Adds a port to the indexes of its stage.
    fn enter(&mut self, node: &mut NodePorts, port: Slot, bound: &BoundPort) {
        match bound.stage {
            Stage::Bound => {
                node.uncompiled.insert(port);
                self.uncompiled.insert(bound.bound.node.clone());
            }
            Stage::Compiling => _ = self.compiling.insert(port),
            Stage::Compiled(wanted) => _ = node.unacknowledged.insert((wanted, port)),
            Stage::Refused => {}
            Stage::Installed(_) => self.installed = self.installed.saturating_add(1),
        }
    }

    /// Reverts [`Stages::enter`]. The port's node stays in `uncompiled`.
    fn leave(&mut self, node: &mut NodePorts, port: Slot, stage: Stage) {
        match stage {
            Stage::Bound => _ = node.uncompiled.remove(&port),
            Stage::Compiling => _ = self.compiling.remove(&port),
            Stage::Compiled(wanted) => _ = node.unacknowledged.remove(&(wanted, port)),
            Stage::Refused => {}
            Stage::Installed(_) => self.installed = self.installed.saturating_sub(1),
        }
    }
}
