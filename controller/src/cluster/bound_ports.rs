//! The bound ports, by name, by node, and by the event that they wait for.
//!
//! ```text
//!  Bound ──compilation starts──▶ Compiling ──compilation ends──▶ Compiled ──node acknowledges──▶ Installed
//!    ▲                               │                              ▲  │                             │
//!    └──the node gets no flows yet───┘                              │  └──node refuses a flow──▶ Refused
//!                                                                   └───────node accepts it───────┘
//! ```
//!
//! Invariant: the indexes agree with the stages. So each event visits only the ports that it
//! changes, and numbers are kept instead of counted.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use weft_compiler::NodeName;
use weft_schema::internal::SmallSet;

use crate::ports::Bound;
use crate::visits::visit;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct BoundPorts {
    ports: HashMap<Arc<str>, BoundPort>,
    /// Only nodes with ports.
    nodes: HashMap<NodeName, NodePorts>,
    stages: Stages,
}

/// The indexes by stage that cover all nodes.
#[derive(Debug, Default)]
struct Stages {
    /// Nodes that have had a port in [`Stage::Bound`] since [`BoundPorts::take_uncompiled`].
    uncompiled: BTreeSet<NodeName>,
    compiling: BTreeSet<Arc<str>>,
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
    all: SmallSet<Arc<str>>,
    /// Ports in [`Stage::Bound`].
    uncompiled: BTreeSet<Arc<str>>,
    /// Ports in [`Stage::Compiled`], by the generation that they wait for.
    unacknowledged: BTreeSet<(u64, Arc<str>)>,
}

impl BoundPorts {
    pub(super) fn get(&self, port: &str) -> Option<&BoundPort> {
        visit();
        self.ports.get(port)
    }

    /// Adds or replaces a port.
    pub(super) fn insert(&mut self, port: Arc<str>, bound: BoundPort) {
        self.remove(&port);
        let node = self.nodes.entry(bound.bound.node.clone()).or_default();
        node.all.insert(port.clone());
        self.stages.enter(node, &port, &bound);
        self.ports.insert(port, bound);
    }

    pub(super) fn remove(&mut self, port: &str) -> Option<BoundPort> {
        visit();
        let (name, bound) = self.ports.remove_entry(port)?;
        if let Some(node) = self.nodes.get_mut(&bound.bound.node) {
            node.all.remove(&name);
            self.stages.leave(node, &name, bound.stage);
            if node.all.is_empty() {
                self.nodes.remove(&bound.bound.node);
            }
        }
        Some(bound)
    }

    /// Sets the stage of a port. Does nothing if it is not bound.
    pub(super) fn set_stage(&mut self, port: &Arc<str>, stage: Stage) {
        visit();
        if let Some(bound) = self.ports.get_mut(port)
            && let Some(node) = self.nodes.get_mut(&bound.bound.node)
        {
            self.stages.leave(node, port, bound.stage);
            bound.stage = stage;
            self.stages.enter(node, port, bound);
        }
    }

    /// Returns the names of all ports.
    pub(super) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.ports.keys().inspect(|_| visit())
    }

    /// Returns the ports of a node.
    pub(super) fn on_node(&self, node: &NodeName) -> impl Iterator<Item = (&Arc<str>, &BoundPort)> {
        let names = self
            .nodes
            .get(node)
            .into_iter()
            .flat_map(|it| it.all.iter());
        names.filter_map(|name| Some((name, self.get(name)?)))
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
            if let Some(bound) = self.ports.get_mut(&port) {
                bound.stage = Stage::Compiling;
                self.stages.compiling.insert(port);
            }
        }
    }

    /// Returns the ports that are part of the running compilation.
    pub(super) fn compiling(&self) -> Vec<Arc<str>> {
        self.stages.compiling.iter().cloned().collect()
    }

    /// Returns the ports that wait for a generation of their node up to this one.
    pub(super) fn acknowledged(&self, node: &NodeName, generation: u64) -> Vec<Arc<str>> {
        let waiting = self.nodes.get(node).into_iter();
        let waiting = waiting.flat_map(|node| &node.unacknowledged);
        let reached = waiting.take_while(|(wanted, _)| *wanted <= generation);
        reached.map(|(_, port)| port.clone()).collect()
    }

    /// Returns the number of ports, and of those in [`Stage::Installed`].
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.ports.len(), self.stages.installed)
    }
}

impl Stages {
    /// Adds a port to the indexes of its stage.
    fn enter(&mut self, node: &mut NodePorts, port: &Arc<str>, bound: &BoundPort) {
        match bound.stage {
            Stage::Bound => {
                node.uncompiled.insert(port.clone());
                self.uncompiled.insert(bound.bound.node.clone());
            }
            Stage::Compiling => _ = self.compiling.insert(port.clone()),
            Stage::Compiled(wanted) => _ = node.unacknowledged.insert((wanted, port.clone())),
            Stage::Refused => {}
            Stage::Installed(_) => self.installed = self.installed.saturating_add(1),
        }
    }

    /// Reverts [`Stages::enter`]. The port's node stays in `uncompiled`.
    fn leave(&mut self, node: &mut NodePorts, port: &Arc<str>, stage: Stage) {
        match stage {
            Stage::Bound => _ = node.uncompiled.remove(port),
            Stage::Compiling => _ = self.compiling.remove(port),
            Stage::Compiled(wanted) => _ = node.unacknowledged.remove(&(wanted, port.clone())),
            Stage::Refused => {}
            Stage::Installed(_) => self.installed = self.installed.saturating_sub(1),
        }
    }
}
