//! The desired state of all nodes that this controller owns: applies the results of a run of the
//! engine to them and to their layers.
//!
//! The engine compiles *units*, pieces of the network such as a port, and reports those with
//! changed flows or nodes. A unit's flows go to single nodes, or into a *layer*, which stores them
//! once for many nodes (`layers.rs`). The result is one change for each affected node.
//!
//! Must not: visit a node that the run has not affected.

use std::collections::BTreeSet;

use rustc_hash::FxHashSet;

use super::apply::{self, States};
use super::change::NodeChange;
use super::layers::Layers;
use super::unit::{PlacedUnit, SharedPart};
use super::{CompiledFlow, NodeState};
use crate::cells::cell::{self, Engine, Replaced};
use crate::network::node::NodeName;

/// See the [module](self).
#[derive(Default, Debug)]
pub(crate) struct Nodes {
    states: States,
    layers: Layers,
    /// All nodes of the last compilation, including those of other controllers.
    known: FxHashSet<NodeName>,
    /// Nodes that may have come, gone or changed their owner since the last compilation.
    dirty: BTreeSet<NodeName>,
}

impl Nodes {
    /// Notes that a node may have come, gone or changed its owner.
    pub(crate) fn observe(&mut self, node: &NodeName) {
        self.dirty.insert(node.clone());
    }

    pub(crate) fn get(&self, node: &NodeName) -> Option<&NodeState> {
        self.states.get(node)
    }

    /// Applies the last run of the engine. Passes each node that it may have changed to `take`.
    pub(crate) fn update(&mut self, engine: &mut Engine, take: impl FnMut(NodeName, NodeChange)) {
        let taken_over = self.add_and_remove(engine);
        let replaced = std::mem::take(&mut engine.program_mut().replaced);
        let layer_nodes = std::mem::take(&mut engine.program_mut().layer_nodes);
        let origins = &|flow: &CompiledFlow| engine.origin_of(flow);
        for Replaced { unit, old, new } in replaced {
            let (old, new) = (old.as_ref(), new.as_ref());
            self.layers.replace(&unit, shared(old), shared(new));
            apply::replace(&unit, old, new, &mut self.states, origins);
        }
        for (set, nodes) in layer_nodes {
            let moves = self.layers.set_nodes(&set, nodes);
            for (nodes, is_member) in [(moves.joined, true), (moves.left, false)] {
                for node in &nodes {
                    if let Some(state) = self.states.change(node) {
                        state.set_layer(moves.layer, is_member);
                    }
                }
            }
        }
        self.take_over(engine, taken_over);
        for node in self.layers.publish() {
            self.states.change(node);
        }
        self.states.take_changes(&self.layers, origins, take);
        self.layers.forget_dirty();
    }

    /// Adds new nodes, and removes those that are gone or belong to another controller now.
    /// Returns the nodes that another controller has owned until now.
    fn add_and_remove(&mut self, engine: &Engine) -> Vec<NodeName> {
        let mut taken_over = Vec::new();
        for node in std::mem::take(&mut self.dirty) {
            let is_known = engine.get(cell::Node(node.clone())).is_some();
            let was_known = match is_known {
                true => !self.known.insert(node.clone()),
                false => self.known.remove(&node),
            };
            if !is_known || engine.get(cell::IsRemote(node.clone())).is_some() {
                self.states.remove(&node);
            } else if !was_known {
                // Units are placed on known nodes only, so this run has placed all of the node's.
                self.states.insert(node, NodeState::default());
            } else if self.states.get(&node).is_none() {
                taken_over.push(node);
            }
        }
        taken_over
    }

    /// Adds nodes with units that earlier runs have placed. Searches all units.
    fn take_over(&mut self, engine: &Engine, nodes: Vec<NodeName>) {
        if nodes.is_empty() {
            return;
        }
        let mut states = States::default();
        for node in nodes {
            let mut state = NodeState::default();
            for layer in self.layers.of_node(&node) {
                state.set_layer(layer, true);
            }
            states.insert(node, state);
        }
        for (unit, placed) in engine.placed() {
            apply::fill(unit, &placed, &mut states, &|it| engine.origin_of(it));
        }
        self.states.append(states);
    }
}

fn shared(unit: Option<&PlacedUnit>) -> &[SharedPart] {
    unit.map_or(&[], PlacedUnit::shared)
}
