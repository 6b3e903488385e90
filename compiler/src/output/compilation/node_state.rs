//! The desired flows, groups and meters of one node, and their changes since the last compilation.
//!
//! A node has its own flows and groups, and *layers* of them that it shares with other nodes.
//!
//! A switch holds one flow for each *key*: table, priority and match. But several *units* (pieces
//! of the network that are compiled separately) may contribute flows with the same key, and one
//! unit may contribute several. The key's *slot* keeps all contributions, and determines the
//! *effective* flows that the switch gets:
//!
//! - If all contributions have only `conjunction` actions, one flow combines these. If they are too
//!   many for one flow, they are *divided* among several flows with keys of their own.
//! - Otherwise rows contradict each other. Among the flows with other actions, that of the unit
//!   that sorts first is effective.
//!
//! Invariant: the effective flows depend only on the set of contributions, and not on their order.

mod directives;
mod overlay;
mod parts;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use openflow_rs::EncodedKey;
use rustc_hash::FxHashMap;

use super::change::{DirectiveChanges, NodeChange, NodeUpdate, Versions};
use super::generation::Generation;
use super::layer::{Layer, LayerId, NodeLayers};
use super::layers::Layers;
use super::unit::{CompiledUnit, Origins};
use super::{CompiledFlow, CompiledGroup, CompiledMeter, GroupChange, MeterChange, NodeDelta};
use crate::network::node::NodeName;
use crate::output::directive::Directive;
use crate::pipeline::meter;

use directives::Directives;
pub(crate) use parts::MAX_PARTS;
use slots::{Slot, Slots, Source};

/// The flows and groups that a node should have.
#[derive(Default, Debug)]
pub struct NodeState {
    /// The layers that the node is in, including empty ones.
    layer_ids: BTreeSet<LayerId>,
    /// True if `layer_ids` has changed in this compilation.
    has_moved: bool,
    /// As of the last compilation.
    layers: Arc<NodeLayers>,
    /// Flows of layers that were copied into `flows`, because the node cannot use them as they are,
    /// for example if it has an own flow with the same key (`overlay.rs`).
    borrowed: FxHashMap<EncodedKey, Arc<CompiledFlow>>,
    /// The node's own flows.
    flows: Slots,
    /// New units with flows that are not in `flows` yet. Empty between compilations.
    unlisted: Vec<Arc<CompiledUnit>>,
    /// For each divided flow with a key of its own, the key of its slot. As of the last
    /// compilation.
    divided: FxHashMap<EncodedKey, EncodedKey>,
    /// The node's own groups. A group has one unit and one scope, so no layer has their numbers.
    groups: BTreeMap<u32, Arc<CompiledGroup>>,
    /// The same with those of layers. Built when it is first needed.
    all_groups: OnceLock<BTreeMap<u32, Arc<CompiledGroup>>>,
    /// Meters in use, and the number of their users: own flows, and all layers as one. A meter of
    /// QoS has only its directive as a user.
    meters: BTreeMap<u32, (Arc<CompiledMeter>, usize)>,
    pub(super) directives: Directives,
    /// Meters that the layers use, even if only in hidden flows.
    layer_meters: BTreeSet<u32>,
    /// Effective flows before this compilation, for the keys that it has touched.
    touched_flows: TouchedFlows,
    /// False until the node's first compilation ends. All its keys count as touched until then, and
    /// are not listed: at a start, the lists of all nodes would take more memory than the flows.
    is_compiled: bool,
    touched_groups: BTreeMap<u32, Option<Arc<CompiledGroup>>>,
    /// A hash of the node's ACL flows, by which connections notice a change (`generation.rs`).
    /// As of the last compilation.
    generation: Generation,
}

/// Effective flows at an earlier time, by the key of their slot.
type TouchedFlows = FxHashMap<EncodedKey, Vec<Arc<CompiledFlow>>>;

impl NodeState {
    /// Returns every flow, in no particular order.
    pub fn flows(&self) -> impl Iterator<Item = &Arc<CompiledFlow>> {
        let shared = self.layers.flows.iter().flat_map(Layer::visible);
        self.own_flows().chain(shared)
    }

    /// The flow with this key, as of the last compilation.
    #[must_use]
    pub fn flow(&self, key: &EncodedKey) -> Option<&Arc<CompiledFlow>> {
        match self.slot(key) {
            Some(slot) => slot.effective().iter().find(|flow| flow.key() == key),
            None => self.layers.flows.iter().find_map(|layer| layer.get(key)),
        }
    }

    /// Like [`NodeState::flow`], but returns the flow as its unit has compiled it. For a flow that
    /// combines several, returns the first.
    pub(crate) fn contribution(&self, key: &EncodedKey) -> Option<&CompiledFlow> {
        let shared = || self.flow(key).map(Arc::as_ref);
        self.slot(key).map(Slot::first).or_else(shared)
    }

    /// Number of flows.
    #[must_use]
    pub fn flow_count(&self) -> usize {
        let shared = self.layers.flows.iter().map(Layer::visible_count);
        self.own_flows().count() + shared.sum::<usize>()
    }

    /// Every group, by number.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<u32, Arc<CompiledGroup>> {
        self.all_groups.get_or_init(|| {
            let shared = self.layers.groups.iter().flat_map(Layer::visible);
            let all = shared.chain(self.groups.values());
            all.map(|group| (group.id, Arc::clone(group))).collect()
        })
    }

    /// Every meter, by number.
    pub fn meters(&self) -> impl Iterator<Item = &Arc<CompiledMeter>> {
        self.meters.values().map(|(meter, _)| meter)
    }

    /// Returns everything that the node should have, as the update of an empty switch.
    pub(crate) fn whole(&self) -> NodeUpdate {
        let directives = self
            .directives
            .iter()
            .filter(|it| !matches!(**it.1, Directive::Meter(_)));
        let directives = directives.map(|(key, it)| (key.clone(), Some(Arc::clone(it))));
        NodeUpdate {
            first_flows: self.own_flows().cloned().collect(),
            delta: NodeDelta {
                flows: Vec::new(),
                groups: (self.groups.values().cloned().map(GroupChange::Put)).collect(),
                meters: self.meters().cloned().map(MeterChange::Put).collect(),
            },
            layers: Some(Arc::clone(&self.layers)),
            directives: directives.collect(),
            ..NodeUpdate::default()
        }
    }

    fn own_flows(&self) -> impl Iterator<Item = &Arc<CompiledFlow>> {
        self.flows.iter().flat_map(Slot::effective)
    }

    pub(super) fn put(&mut self, flow: &Arc<CompiledFlow>, origins: Origins<'_>) {
        self.touch(flow.key());
        self.flows.put(Source::Own, flow, origins);
    }

    /// Adds all flows of a unit before the compilation ends. Units come in no order of nodes, and
    /// adding them node by node causes fewer cache misses.
    pub(super) fn put_later(&mut self, unit: &Arc<CompiledUnit>) {
        self.unlisted.push(Arc::clone(unit));
    }

    fn put_unlisted(&mut self, origins: Origins<'_>) {
        let units = std::mem::take(&mut self.unlisted);
        let entries = || units.iter().flat_map(|it| it.parts.entries());
        self.flows.reserve(entries().map(|it| it.flows.len()).sum());
        for flow in entries().flat_map(|it| &it.flows) {
            self.put(flow, origins);
        }
    }

    pub(super) fn remove(&mut self, flow: &CompiledFlow, origins: Origins<'_>) {
        self.put_unlisted(origins);
        self.touch(flow.key());
        self.flows.remove(Source::Own, flow, origins);
    }

    pub(super) fn put_group(&mut self, group: &Arc<CompiledGroup>) {
        let id = group.id;
        let old = self.groups.insert(id, Arc::clone(group));
        self.touched_groups.entry(id).or_insert(old);
    }

    /// Removes a group, unless another unit has taken its number over in this compilation.
    pub(super) fn remove_group(&mut self, group: &Arc<CompiledGroup>) {
        let id = group.id;
        if self
            .groups
            .get(&id)
            .is_some_and(|it| Arc::ptr_eq(it, group))
        {
            let old = self.groups.remove(&id);
            self.touched_groups.entry(id).or_insert(old);
        }
    }

    /// Returns the changes since the last call.
    pub(super) fn take_change(
        &mut self,
        node: &NodeName,
        layers: &Layers,
        origins: Origins<'_>,
    ) -> NodeChange {
        let before = Arc::clone(&self.layers);
        self.put_unlisted(origins);
        self.update_generation(origins);
        self.follow(node, layers, origins);
        self.all_groups.take();
        let mut meters = self.count_meters(layers);
        let directives = self.take_directives(&mut meters);
        let mut flows = Versions::default();
        flows.reserve(self.touched_flows.len());
        for (key, old) in std::mem::take(&mut self.touched_flows) {
            self.compare(&key, old, &mut flows);
        }
        let first_flows = self.end_first_compilation();
        let groups = std::mem::take(&mut self.touched_groups).into_iter();
        let groups = groups.map(|(id, old)| (id, [old, self.groups.get(&id).cloned()]));
        NodeChange {
            flows,
            first_flows,
            groups: groups.collect(),
            meters,
            directives,
            layers: [before, Arc::clone(&self.layers)],
        }
    }

    /// Returns all own flows at the first call, and none later.
    fn end_first_compilation(&mut self) -> Vec<Arc<CompiledFlow>> {
        if std::mem::replace(&mut self.is_compiled, true) {
            return Vec::new();
        }
        let mut all = Vec::with_capacity(self.flows.len());
        for slot in self.flows.iter() {
            for flow in slot.effective() {
                if flow.key() != slot.key() {
                    self.divided.insert(flow.key().clone(), slot.key().clone());
                }
                all.push(Arc::clone(flow));
            }
        }
        all
    }

    /// Returns the effective flows of each touched slot: before this compilation, and now.
    fn touched(&self) -> impl Iterator<Item = [&[Arc<CompiledFlow>]; 2]> {
        let all = (!self.is_compiled).then(|| self.flows.iter());
        let all = all.into_iter().flatten().map(|it| [&[], it.effective()]);
        let listed = self.touched_flows.iter();
        all.chain(listed.map(|(key, old)| [old, self.flows.effective(key)]))
    }

    /// Replaces the flows of the generation, if ACLs have changed.
    fn update_generation(&mut self, origins: Origins<'_>) {
        let mut generation = self.generation;
        for [old, new] in self.touched() {
            generation.replace(old, new);
        }
        let before = std::mem::replace(&mut self.generation, generation);
        if before != generation {
            for flow in before.flows() {
                self.remove(&flow, origins);
            }
            for flow in generation.flows() {
                self.put(&flow, origins);
            }
        }
    }

    /// Updates the meters after changes to flows, and returns the meters that are new or no longer
    /// used. Leaves out those of QoS.
    fn count_meters(&mut self, layers: &Layers) -> Vec<MeterChange> {
        let mut shifts: BTreeMap<u32, isize> = BTreeMap::new();
        let of_layers = self.layer_ids.iter().flat_map(|id| layers.meters(*id));
        let before = std::mem::replace(&mut self.layer_meters, of_layers.collect());
        shifts.extend(before.difference(&self.layer_meters).map(|it| (*it, -1)));
        shifts.extend(self.layer_meters.difference(&before).map(|it| (*it, 1)));
        for [old, new] in self.touched() {
            for (flows, shift) in [(old, -1), (new, 1)] {
                for meter in flows.iter().filter_map(|flow| flow.meter()) {
                    *shifts.entry(meter).or_default() += shift;
                }
            }
        }
        let mut changes = Vec::new();
        for (&id, &shift) in shifts.range(..=meter::BANDWIDTHS) {
            let (known, users) = self.meters.remove(&id).unzip();
            let users = users.unwrap_or(0).saturating_add_signed(shift);
            if users == 0 {
                changes.extend(known.map(|_| MeterChange::Remove(id)));
                continue;
            }
            let meter = known.or_else(|| {
                let new = Arc::new(CompiledMeter::numbered(id)?);
                changes.push(MeterChange::Put(Arc::clone(&new)));
                Some(new)
            });
            self.meters.extend(meter.map(|it| (id, (it, users))));
        }
        changes
    }

    /// Returns the changed directives for the session. Appends those for meters to `meters`.
    fn take_directives(&mut self, meters: &mut Vec<MeterChange>) -> DirectiveChanges {
        let (mut others, mut limits) = (Vec::new(), BTreeMap::new());
        for (key, [old, new]) in self.directives.take_changes() {
            match (old.as_deref(), new.as_deref()) {
                (_, Some(Directive::Meter(it))) => {
                    limits.insert(it.id, CompiledMeter::new(it.clone()).map(Arc::new));
                }
                (Some(Directive::Meter(it)), _) => drop(limits.insert(it.id, None)),
                _ => others.push((key, new)),
            }
        }
        for (id, meter) in limits {
            self.meters.remove(&id);
            self.meters.extend(meter.clone().map(|it| (id, (it, 1))));
            meters.push(meter.map_or(MeterChange::Remove(id), MeterChange::Put));
        }
        others
    }

    fn touch(&mut self, key: &EncodedKey) {
        if self.is_compiled {
            let old = || self.flows.effective(key).to_vec();
            self.touched_flows.entry(key.clone()).or_insert_with(old);
        }
    }

    /// Returns the slot with a flow of this key.
    fn slot(&self, key: &EncodedKey) -> Option<Slot<'_>> {
        let known = self.flows.get(key);
        known.or_else(|| self.flows.get(self.divided.get(key)?))
    }

    /// Adds the flows of a slot, before and after this compilation.
    fn compare(
        &mut self,
        slot: &EncodedKey,
        old: Vec<Arc<CompiledFlow>>,
        versions: &mut Versions<EncodedKey, CompiledFlow>,
    ) {
        for flow in old {
            self.divided.remove(flow.key());
            let [before, _] = versions.entry(flow.key().clone()).or_default();
            *before = Some(flow);
        }
        for flow in self.flows.effective(slot) {
            if flow.key() != slot {
                self.divided.insert(flow.key().clone(), slot.clone());
            }
            let [_, after] = versions.entry(flow.key().clone()).or_default();
            *after = Some(Arc::clone(flow));
        }
    }
}

#[cfg(test)]
mod tests;
