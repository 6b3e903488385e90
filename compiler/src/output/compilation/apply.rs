//! Updates the [`NodeState`] of each node after a unit has changed.
//!
//! A *unit* is a piece of the network with flows that are compiled together, such as a port. Once
//! it is *placed*, its flows and groups are divided into *parts*, each with a list of nodes. This
//! file compares the old parts with the new ones, and adds and removes entries on those nodes.
//! Flows that many nodes share are in layers instead, which `layers.rs` updates.
//!
//! Must not: remove and add all flows of a changed unit. Each would have to be compared again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openflow_rs::EncodedKey;
use rustc_hash::{FxHashMap, FxHashSet};

use super::change::NodeChange;
use super::layers::Layers;
use super::unit::{Origins, PlacedUnit, Unit};
use super::{CompiledFlow, CompiledGroup, NodeState};
use crate::engine::only_in;
use crate::network::node::NodeName;
use crate::output::directive::Directive;

/// The states of nodes, and which of them have changed since the last compilation.
#[derive(Default, Debug)]
pub(super) struct States {
    all: FxHashMap<NodeName, NodeState>,
    changed: FxHashSet<NodeName>,
}

impl States {
    pub(super) fn get(&self, node: &NodeName) -> Option<&NodeState> {
        self.all.get(node)
    }

    /// Marks a node as changed, and returns its state.
    pub(super) fn change(&mut self, node: &NodeName) -> Option<&mut NodeState> {
        let state = self.all.get_mut(node)?;
        if !self.changed.contains(node) {
            self.changed.insert(node.clone());
        }
        Some(state)
    }

    pub(super) fn insert(&mut self, node: NodeName, state: NodeState) {
        self.changed.insert(node.clone());
        self.all.insert(node, state);
    }

    pub(super) fn remove(&mut self, node: &NodeName) {
        self.all.remove(node);
    }

    pub(super) fn append(&mut self, other: States) {
        self.all.extend(other.all);
        self.changed.extend(other.changed);
    }

    /// Passes the changes since the last call to `take`, node by node.
    pub(super) fn take_changes(
        &mut self,
        layers: &Layers,
        origins: Origins<'_>,
        mut take: impl FnMut(NodeName, NodeChange),
    ) {
        for node in std::mem::take(&mut self.changed) {
            if let Some(state) = self.all.get_mut(&node) {
                let change = state.take_change(&node, layers, origins);
                take(node, change);
            }
        }
    }
}

/// The flows and groups of a unit on one node.
#[derive(Default)]
struct Share<'a> {
    flows: Vec<&'a Arc<CompiledFlow>>,
    groups: BTreeMap<u32, &'a Arc<CompiledGroup>>,
    directives: Vec<&'a Arc<Directive>>,
}

/// Applies a change of a placed unit to the nodes.
pub(super) fn replace(
    unit: &Unit,
    old: Option<&PlacedUnit>,
    new: Option<&PlacedUnit>,
    states: &mut States,
    origins: Origins<'_>,
) {
    match (old.filter(|it| it.parts().next().is_some()), new) {
        (None, None) => {}
        // Most changed units are new.
        (None, Some(new)) => fill(unit, new, states, origins),
        (Some(old), new) => carry_over(unit, old, new, states, origins),
    }
}

/// Adds a unit's flows and groups to nodes that have none of them yet.
pub(super) fn fill(unit: &Unit, placed: &PlacedUnit, states: &mut States, origins: Origins<'_>) {
    for (nodes, entries) in placed.parts() {
        for node in nodes {
            let Some(state) = states.change(node) else {
                continue;
            };
            match placed {
                PlacedUnit::AsCompiled(unit) => state.put_later(unit),
                PlacedUnit::Resolved(_) => {
                    let flows = entries.flows.iter();
                    flows.for_each(|flow| state.put(flow, origins));
                }
            }
            entries
                .groups
                .iter()
                .for_each(|group| state.put_group(group));
            for it in &entries.directives {
                state.directives.set(unit, it.key(), Some(it));
            }
        }
    }
}

/// Applies the differences between two versions of a unit.
fn carry_over(
    unit: &Unit,
    old: &PlacedUnit,
    new: Option<&PlacedUnit>,
    states: &mut States,
    origins: Origins<'_>,
) {
    let moved = new.and_then(|new| moved_nodes(old, new));
    let is_affected = |node: &NodeName| moved.as_ref().is_none_or(|it| it.contains(node));
    let (old, new) = (by_node(Some(old), is_affected), by_node(new, is_affected));
    let mut touched: BTreeSet<&NodeName> = old.keys().copied().collect();
    touched.extend(new.keys().copied());
    let nothing = Share::default();
    for node in touched {
        let Some(state) = states.change(node) else {
            continue;
        };
        // An unchanged flow keeps its allocation, so its address in memory identifies it.
        let address = |flow: &&Arc<CompiledFlow>| Arc::as_ptr(flow) as usize;
        let (old, new) = (
            old.get(node).unwrap_or(&nothing),
            new.get(node).unwrap_or(&nothing),
        );
        let (before, after) = (&old.flows, &new.flows);
        let kept: FxHashSet<usize> = after.iter().map(address).collect();
        let known: FxHashSet<usize> = before.iter().map(address).collect();
        let mut removed: FxHashSet<&EncodedKey> = FxHashSet::default();
        for flow in before.iter().filter(|flow| !kept.contains(&address(flow))) {
            state.remove(flow, origins);
            removed.insert(flow.key());
        }
        // A unit may contain two equal flows. Removing one of them removes both, so the other is
        // added again.
        let is_to_put = |flow: &&&Arc<CompiledFlow>| {
            !known.contains(&address(flow)) || removed.contains(flow.key())
        };
        for flow in after.iter().filter(is_to_put) {
            state.put(flow, origins);
        }
        if old.directives != new.directives {
            let gone = old.directives.iter().map(|it| (it.key(), None));
            let given = new.directives.iter().map(|it| (it.key(), Some(*it)));
            for (key, directive) in gone.chain(given) {
                state.directives.set(unit, key, directive);
            }
        }
        let gone = old
            .groups
            .values()
            .filter(|it| !new.groups.contains_key(&it.id));
        gone.for_each(|group| state.remove_group(group));
        for (id, group) in &new.groups {
            let known = old.groups.get(id);
            if known.is_none_or(|known| !Arc::ptr_eq(known, group)) {
                state.put_group(group);
            }
        }
    }
}

/// Returns the nodes that have joined or left a part, as when a switch gets its first port on a
/// node. `None` if the flows or groups of a part have changed too.
fn moved_nodes<'a>(old: &'a PlacedUnit, new: &'a PlacedUnit) -> Option<BTreeSet<&'a NodeName>> {
    let pairs = || {
        old.parts()
            .zip(new.parts())
            .map(|(old, new)| [old.0, new.0])
    };
    let is_same = old.parts().map(|it| it.1).eq(new.parts().map(|it| it.1));
    let differing = |[old, new]: [&'a [NodeName]; 2]| only_in(old, new).chain(only_in(new, old));
    is_same.then(|| pairs().flat_map(differing).collect())
}

/// The flows and groups of a unit on some nodes.
fn by_node(
    placed: Option<&PlacedUnit>,
    is_wanted: impl Fn(&NodeName) -> bool,
) -> BTreeMap<&NodeName, Share<'_>> {
    let mut by_node: BTreeMap<&NodeName, Share<'_>> = BTreeMap::new();
    for (nodes, entries) in placed.into_iter().flat_map(PlacedUnit::parts) {
        for node in nodes.iter().filter(|node| is_wanted(node)) {
            let share = by_node.entry(node).or_default();
            share.flows.extend(&entries.flows);
            share.directives.extend(&entries.directives);
            let groups = entries.groups.iter().map(|group| (group.id, group));
            share.groups.extend(groups);
        }
    }
    by_node
}
