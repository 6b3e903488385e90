//! Layers: the flows and groups that many nodes share, stored once for all of them.
//!
//! ```text
//!   shared parts of units ──▶ offers ──publish──▶ a new version of the layer ──▶ its nodes
//! ```
//!
//! A *unit* is a piece of the network that is compiled alone, such as a load balancer. Each flow or
//! group that it has for a layer is an *offer*. At the end of a compilation, each changed layer
//! *publishes* a new version, with one offer for each key. The nodes refer to that version.
//!
//! A layer is identified by a description of its nodes, such as "all nodes with ACLs", and not by
//! their list. So a new node changes no unit, and a Service costs the same memory for any number of
//! nodes. `unit/placement.rs` decides which sets of nodes have a layer.
//!
//! Must not: keep anything for each pair of entry and node.

mod offers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::layer::LayerId;
use super::unit::{SharedPart, Unit};
use super::{CompiledFlow, CompiledGroup};
use crate::engine::only_in;
use crate::network::node::NodeName;
use crate::output::logical_flow::NodeSet;

pub(crate) use offers::{Encoded, Offer, Offers};

/// See the [module](self).
#[derive(Default, Debug)]
pub(crate) struct Layers {
    ids: FxHashMap<Arc<NodeSet>, LayerId>,
    next_id: u64,
    /// The nodes of each layer, sorted.
    nodes: FxHashMap<LayerId, Arc<[NodeName]>>,
    pub(crate) flows: Offers<CompiledFlow>,
    pub(crate) groups: Offers<CompiledGroup>,
    /// The number of offered flows of a layer that use a meter.
    meters: BTreeMap<(LayerId, u32), usize>,
}

/// The nodes that have joined and left a layer.
pub(super) struct Moves {
    pub(super) layer: LayerId,
    pub(super) joined: Vec<NodeName>,
    pub(super) left: Vec<NodeName>,
}

impl Layers {
    /// Replaces the shared parts of a unit.
    pub(super) fn replace(&mut self, unit: &Unit, old: &[SharedPart], new: &[SharedPart]) {
        if old == new {
            return;
        }
        let unit = Arc::new(unit.clone());
        for part in old {
            let layer = self.id(&part.layer);
            for flow in &part.flows {
                self.flows.remove(&offer(layer, &unit, part, flow));
                self.count_meter(layer, flow, -1);
            }
            for group in &part.groups {
                self.groups.remove(&offer(layer, &unit, part, group));
            }
        }
        for part in new {
            let layer = self.id(&part.layer);
            for flow in &part.flows {
                self.flows.add(offer(layer, &unit, part, flow));
                self.count_meter(layer, flow, 1);
            }
            for group in &part.groups {
                self.groups.add(offer(layer, &unit, part, group));
            }
        }
    }

    /// Sets the nodes of a layer. `None` removes the layer, after its last offer has ended.
    pub(super) fn set_nodes(
        &mut self,
        set: &Arc<NodeSet>,
        nodes: Option<Arc<[NodeName]>>,
    ) -> Moves {
        let layer = self.id(set);
        let old = match &nodes {
            Some(nodes) => self.nodes.insert(layer, Arc::clone(nodes)),
            None => {
                self.ids.remove(set);
                self.nodes.remove(&layer)
            }
        };
        let (old, new) = (old.unwrap_or_default(), nodes.unwrap_or_default());
        Moves {
            layer,
            joined: only_in(&new, &old).cloned().collect(),
            left: only_in(&old, &new).cloned().collect(),
        }
    }

    /// Makes new versions of the changed layers, and returns the nodes that have one of them.
    pub(super) fn publish(&mut self) -> impl Iterator<Item = &NodeName> {
        self.flows.publish();
        self.groups.publish();
        let dirty = self.flows.dirty_layers().chain(self.groups.dirty_layers());
        let dirty = BTreeSet::from_iter(dirty).into_iter();
        let nodes = dirty.filter_map(|layer| self.nodes.get(&layer));
        nodes.flat_map(|nodes| nodes.iter())
    }

    /// Ends a compilation, after all nodes have followed the changes.
    pub(super) fn forget_dirty(&mut self) {
        self.flows.forget_dirty();
        self.groups.forget_dirty();
    }

    /// Returns the layers of a node. Searches all layers.
    pub(super) fn of_node(&self, node: &NodeName) -> impl Iterator<Item = LayerId> {
        let layers = self.nodes.iter();
        layers.filter_map(|(layer, nodes)| nodes.binary_search(node).is_ok().then_some(*layer))
    }

    /// Returns the meters that the flows of a layer use.
    pub(super) fn meters(&self, layer: LayerId) -> impl Iterator<Item = u32> {
        let meters = self.meters.range((layer, 0)..=(layer, u32::MAX));
        meters.map(|((_, meter), _)| *meter)
    }

    fn id(&mut self, set: &Arc<NodeSet>) -> LayerId {
        *self.ids.entry(Arc::clone(set)).or_insert_with(|| {
            self.next_id += 1;
            LayerId(self.next_id)
        })
    }

    fn count_meter(&mut self, layer: LayerId, flow: &CompiledFlow, shift: isize) {
        let Some(meter) = flow.meter() else { return };
        let users = self.meters.entry((layer, meter)).or_default();
        *users = users.saturating_add_signed(shift);
        if *users == 0 {
            self.meters.remove(&(layer, meter));
        }
    }
}

fn offer<V>(layer: LayerId, unit: &Arc<Unit>, part: &SharedPart, entry: &Arc<V>) -> Offer<V> {
    Offer {
        layer,
        unit: Arc::clone(unit),
        entry: Arc::clone(entry),
        except: part.except.clone(),
    }
}
