//! Combines the layers of a node with its own flows.
//!
//! A *layer* stores flows once for many nodes, by *key*: table, priority and match. An *offer* is a
//! flow that one piece of the network has put into a layer. Nearly every flow of a layer holds on
//! all of its nodes as it is. A key is *irregular* on a node if the node has an own flow with that
//! key, if two of its layers have one, or if a flow's scope leaves the node out. The node then
//! hides the key in its layers, and *borrows* the first offer that applies to it. That offer
//! competes with its own flows like any other (`slots.rs`).
//!
//! Invariant: a node has the same flows as if each layer's flows were placed on it one by one.
//! Must not: read all flows of a layer.

use std::sync::Arc;

use openflow_rs::EncodedKey;

use super::{NodeState, Slot, Source};
use crate::network::node::NodeName;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::layer::{self, FlowLayer, Layer, LayerId, NodeLayers};
use crate::output::compilation::layers::{Encoded, Layers, Offers};
use crate::output::compilation::unit::Origins;

impl NodeState {
    /// Adds the node to a layer, or removes it.
    pub(crate) fn set_layer(&mut self, layer: LayerId, is_member: bool) {
        self.has_moved |= match is_member {
            true => self.layer_ids.insert(layer),
            false => self.layer_ids.remove(&layer),
        };
    }

    /// Takes the latest versions of the node's layers, and resolves the keys that may be irregular.
    pub(super) fn follow(&mut self, node: &NodeName, layers: &Layers, origins: Origins<'_>) {
        let mut next = NodeLayers {
            flows: self.latest(&layers.flows, &self.layers.flows),
            groups: self.latest(&layers.groups, &self.layers.groups),
        };
        for key in self.dirty_keys(node, &layers.flows) {
            self.resolve(node, &key, &layers.flows, &mut next.flows, origins);
        }
        if next != *self.layers {
            self.layers = Arc::new(next);
        }
    }

    /// Returns the latest versions, with the keys hidden that were hidden before.
    fn latest<V: Encoded>(
        &self,
        offers: &Offers<V>,
        before: &[Layer<V::Key, V>],
    ) -> Vec<Layer<V::Key, V>> {
        let latest = |id: &LayerId| {
            Some(Layer {
                id: *id,
                entries: offers.published(*id)?.clone(),
                hidden: layer::find(before, *id).map_or_else(Arc::default, |it| it.hidden.clone()),
            })
        };
        self.layer_ids.iter().filter_map(latest).collect()
    }

    /// Returns all keys that may have become irregular or regular, or may have another offer.
    fn dirty_keys(&mut self, node: &NodeName, offers: &Offers<CompiledFlow>) -> Vec<EncodedKey> {
        let has_moved = std::mem::take(&mut self.has_moved);
        let in_layers = self
            .layer_ids
            .iter()
            .filter_map(|id| offers.dirty_keys(*id));
        let is_offered = |key: &&EncodedKey| offers.contains(key);
        // The shorter of two ways: through the changed keys, or through the node's own.
        let is_shorter = in_layers.clone().map(|it| it.len()).sum::<usize>() <= self.flows.len();
        if self.is_compiled && !has_moved && is_shorter {
            let own = self.touched_flows.keys().filter(is_offered);
            return own.chain(in_layers.flatten()).cloned().collect();
        }
        let hidden = self.layers.flows.iter().flat_map(|it| it.hidden.iter());
        let own = self.flows.iter().map(Slot::key).filter(is_offered);
        let keys = own.chain(hidden).chain(offers.irregular(node));
        keys.cloned().collect()
    }

    /// Hides a key and borrows its flow if it is irregular, and ends both if it is not.
    fn resolve(
        &mut self,
        node: &NodeName,
        key: &EncodedKey,
        offers: &Offers<CompiledFlow>,
        layers: &mut [FlowLayer],
        origins: Origins<'_>,
    ) {
        if let Some(flow) = self.borrowed.remove(key) {
            self.touch(key);
            self.flows.remove(Source::Layer, &flow, origins);
        }
        // A node may have a layer for each of hundreds of subnets, and few layers have the key.
        let offered = offers.of(key);
        let offered = offered.filter(|(id, _)| layer::find(layers, *id).is_some());
        let is_irregular = self.flows.get(key).is_some()
            || offers.excepts(node, key)
            || offered.clone().count() > 1;
        if is_irregular {
            let applying = offered.filter_map(|(_, offers)| {
                let mut offers = offers.iter();
                offers.find(|offer| offer.except.as_ref() != Some(node))
            });
            if let Some(offer) = applying.min_by_key(|it| (&it.unit, &it.entry.packed)) {
                self.touch(key);
                self.flows.put(Source::Layer, &offer.entry, origins);
                self.borrowed.insert(key.clone(), Arc::clone(&offer.entry));
            }
        }
        let having = offers.of(key).map(|(id, _)| id);
        let having = Vec::from_iter(having.filter(|_| is_irregular));
        for layer in layers {
            let is_hidden = having.binary_search(&layer.id).is_ok();
            match (layer.hidden.contains(key), is_hidden) {
                (false, true) => Arc::make_mut(&mut layer.hidden).insert(key.clone()),
                (true, false) => Arc::make_mut(&mut layer.hidden).remove(key),
                _ => continue,
            };
        }
    }
}

#[cfg(test)]
mod tests;
