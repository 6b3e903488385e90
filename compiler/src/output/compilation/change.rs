//! The change of one node in one compilation.
//!
//! A node has flows of its own, and *layers*: sets of flows that it shares with other nodes.
//! Changes of its own flows are listed one by one. For its layers, only the versions before and
//! after the compilation are kept, so a changed layer costs little for each node.
//! [`NodeChange::expanded`] lists the flows of layers too.
//!
//! Must not: read the flows of a layer, except in [`NodeChange::expanded`].

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{CtFlush, EncodedKey};
use rustc_hash::FxHashMap;

use super::layer::{self, Layer, NodeLayers};
use super::layers::Encoded;
use super::{CompiledFlow, CompiledGroup, FlowChange, GroupChange, MeterChange, NodeDelta};
use crate::output::directive::{Directive, DirectiveKey};

/// By key, the entry before and after a compilation.
pub(super) type Versions<K, V> = FxHashMap<K, [Option<Arc<V>>; 2]>;

/// Directives that are new, changed or removed (`None`).
pub(super) type DirectiveChanges = Vec<(DirectiveKey, Option<Arc<Directive>>)>;

/// Everything that one compilation has for the session of a node.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeUpdate {
    /// The node's own flows and groups in no particular order, and all its meters.
    pub delta: NodeDelta,
    /// All own flows in place of those of `delta`, if the receiver has none yet. At a start, a
    /// [`FlowChange`] for each would take half as much memory as the flows.
    pub first_flows: Vec<Arc<CompiledFlow>>,
    /// All layers of the node, if one has changed.
    pub layers: Option<Arc<NodeLayers>>,
    /// True if `layers` has other groups, and the same flows as before.
    pub keeps_shared_flows: bool,
    /// Directives that are new, changed or removed (`None`).
    pub directives: DirectiveChanges,
    /// Tracked connections to flush, because one of their addresses now belongs to another port.
    pub inherited: Vec<CtFlush>,
    /// Such addresses, if the record of connections (`policy/record.rs`) might confuse both ports.
    /// Also those of the ports that have left this node.
    pub reused: Vec<IpAddr>,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct NodeChange {
    pub(super) flows: Versions<EncodedKey, CompiledFlow>,
    /// Takes the place of `flows` in the first compilation of a node.
    pub(super) first_flows: Vec<Arc<CompiledFlow>>,
    pub(super) groups: Versions<u32, CompiledGroup>,
    pub(super) meters: Vec<MeterChange>,
    pub(super) directives: DirectiveChanges,
    /// Before and after the compilation.
    pub(super) layers: [Arc<NodeLayers>; 2],
}

impl NodeChange {
    /// Returns the update for the node's session. `None` if nothing has changed.
    pub(crate) fn update(self) -> Option<NodeUpdate> {
        let [before, after] = self.layers;
        let update = NodeUpdate {
            delta: delta(changed(self.flows), changed(self.groups), self.meters),
            first_flows: self.first_flows,
            keeps_shared_flows: before.groups != after.groups && before.flows == after.flows,
            layers: (!Arc::ptr_eq(&before, &after)).then_some(after),
            directives: self.directives,
            ..NodeUpdate::default()
        };
        (update != NodeUpdate::default()).then_some(update)
    }

    /// Returns the changes of all flows, groups and meters. Lists those of layers for this node.
    pub(crate) fn expanded(mut self) -> NodeDelta {
        for flow in self.first_flows {
            self.flows.insert(flow.key().clone(), [None, Some(flow)]);
        }
        let [before, after] = &self.layers;
        add_layers(&mut self.flows, &before.flows, &after.flows);
        add_layers(&mut self.groups, &before.groups, &after.groups);
        let sorted_flows = BTreeMap::from_iter(changed(self.flows)).into_iter();
        let sorted_groups = BTreeMap::from_iter(changed(self.groups)).into_iter();
        delta(sorted_flows, sorted_groups, self.meters)
    }
}

fn delta(
    flows: impl Iterator<Item = (EncodedKey, Option<Arc<CompiledFlow>>)>,
    groups: impl Iterator<Item = (u32, Option<Arc<CompiledGroup>>)>,
    meters: Vec<MeterChange>,
) -> NodeDelta {
    let flows = flows.map(|(key, new)| new.map_or(FlowChange::Remove(key), FlowChange::Put));
    let groups = groups.map(|(id, new)| new.map_or(GroupChange::Remove(id), GroupChange::Put));
    NodeDelta {
        flows: flows.collect(),
        groups: groups.collect(),
        meters,
    }
}

/// Adds the differences between layers. At each time, a key is visible in one place at most.
fn add_layers<V: Encoded>(
    versions: &mut Versions<V::Key, V>,
    before: &[Layer<V::Key, V>],
    after: &[Layer<V::Key, V>],
) {
    for (key, old, new) in layer::differences(before, after) {
        let [first, second] = versions.entry(key.clone()).or_default();
        *first = first.take().or_else(|| old.cloned());
        *second = second.take().or_else(|| new.cloned());
    }
}

/// Returns the keys that need a message, each with its new entry.
fn changed<V: Encoded>(
    versions: Versions<V::Key, V>,
) -> impl Iterator<Item = (V::Key, Option<Arc<V>>)> {
    versions.into_iter().filter_map(|(key, [old, new])| {
        let differs = old.as_deref().map(V::message) != new.as_deref().map(V::message);
        differs.then_some((key, new))
    })
}
