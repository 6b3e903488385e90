//! Builds the [`Parts`] of a unit: encodes the flows of one piece of the network, and groups them
//! by their *scope*, which describes the nodes that need them.
//!
//! Invariant: a flow or group that the unit's previous version had keeps its address in memory, and
//! so do equal flows within the unit. Later steps compare addresses.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use hashbrown::HashTable;
use openflow_rs::internal::Packer;
use openflow_rs::{EncodeError, Flow};
use rustc_hash::FxBuildHasher;

use super::unit::{ConjunctiveFlow, Entries, Parts};
use super::{CompiledFlow, CompiledGroup};
use crate::engine::CellId;
use crate::network::node::NodeName;
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::Conjunction;

/// See the [module](self).
pub(crate) struct UnitBuilder<'a> {
    /// The cell of the unit.
    origin: CellId,
    /// The parts of the unit's previous version.
    old: Option<&'a Parts>,
    /// The flows of both versions, each with its hash.
    distinct: HashTable<(u64, Arc<CompiledFlow>)>,
    /// Number of flows that the previous version lacks.
    new: usize,
    /// For each flow, its part and its position there.
    flows: Vec<(usize, usize)>,
    parts: Vec<Part>,
    conjunctive: Vec<ConjunctiveFlow>,
}

struct Part {
    scope: Scope,
    flows: Vec<Arc<CompiledFlow>>,
    groups: Vec<Arc<CompiledGroup>>,
    directives: Vec<Arc<Directive>>,
}

impl<'a> UnitBuilder<'a> {
    /// `expected` is about the number of flows that will be added.
    pub(crate) fn new(origin: CellId, old: Option<&'a Parts>, expected: usize) -> UnitBuilder<'a> {
        let mut distinct = HashTable::with_capacity(expected);
        let entries = old.into_iter().flat_map(Parts::entries);
        for flow in entries.flat_map(|it| &it.flows) {
            let hash = hash_of(flow);
            let is_it = |(_, known): &(u64, _)| known == flow;
            let entry = distinct.entry(hash, is_it, |it| it.0);
            entry.or_insert_with(|| (hash, Arc::clone(flow)));
        }
        UnitBuilder {
            origin,
            old,
            distinct,
            new: 0,
            flows: Vec::with_capacity(expected),
            parts: Vec::new(),
            conjunctive: Vec::new(),
        }
    }

    /// Returns the number of flows so far.
    pub(crate) fn flow_count(&self) -> usize {
        self.flows.len()
    }

    /// Adds a flow.
    ///
    /// # Errors
    /// Those of [`Flow::add`].
    pub(crate) fn flow(
        &mut self,
        packer: &mut Packer,
        scope: &Scope,
        flow: Flow,
    ) -> Result<(), EncodeError> {
        let flow = CompiledFlow::of(packer.pack(flow)?, Some(self.origin));
        let hash = hash_of(&flow);
        let entry = self.distinct.entry(hash, |it| *it.1 == flow, |it| it.0);
        let stored = entry.or_insert_with(|| {
            self.new += 1;
            (hash, Arc::new(flow))
        });
        let flow = Arc::clone(&stored.get().1);
        let part = self.part_of(scope);
        let flows = &mut self.parts[part].flows;
        self.flows.push((part, flows.len()));
        flows.push(flow);
        Ok(())
    }

    /// Notes that all flows but the first `skipped` belong to a conjunctive match.
    pub(crate) fn mark_conjunctive(&mut self, skipped: usize, conjunction: Conjunction) {
        for &(part, position) in &self.flows[skipped..] {
            self.conjunctive.push(ConjunctiveFlow {
                part,
                position,
                conjunction,
            });
        }
    }

    pub(crate) fn group(&mut self, scope: &Scope, group: CompiledGroup) {
        let old = self.old.and_then(|old| match old {
            Parts::Local(node, it) => matches!(scope, Scope::At(at) if at == node).then_some(it),
            Parts::Scoped { parts, .. } => Some(&*parts.iter().find(|it| it.0 == *scope)?.1),
        });
        let known = old.and_then(|it| it.groups.iter().find(|it| ***it == group));
        let part = self.part_of(scope);
        let group = known.map_or_else(|| Arc::new(group), Arc::clone);
        self.parts[part].groups.push(group);
    }

    pub(crate) fn directive(&mut self, scope: &Scope, directive: Arc<Directive>) {
        let part = self.part_of(scope);
        self.parts[part].directives.push(directive);
    }

    /// Returns the parts, and the number of their new flows. `is_known` is called only if one node
    /// gets everything, so that a unit for many nodes does not depend on any of them.
    pub(crate) fn finish(mut self, is_known: impl FnOnce(&NodeName) -> bool) -> (Parts, usize) {
        if let [part] = &mut self.parts[..]
            && let Scope::At(node) = &part.scope
            && self.conjunctive.is_empty()
            && is_known(node)
        {
            return (Parts::Local(node.clone(), part.take_entries()), self.new);
        }
        let parts = self.parts.iter_mut();
        let parts = parts.map(|it| (it.scope.clone(), Arc::new(it.take_entries())));
        let (parts, conjunctive) = (parts.collect(), self.conjunctive.as_slice().into());
        (Parts::Scoped { parts, conjunctive }, self.new)
    }

    /// Returns the position of the part for a scope, which is added if it is new.
    fn part_of(&mut self, scope: &Scope) -> usize {
        let known = self.parts.iter().rposition(|it| it.scope == *scope);
        known.unwrap_or_else(|| {
            self.parts.push(Part {
                scope: scope.clone(),
                flows: Vec::with_capacity(USUAL_FLOWS),
                groups: Vec::new(),
                directives: Vec::new(),
            });
            self.parts.len() - 1
        })
    }
}

impl Part {
    fn take_entries(&mut self) -> Entries {
        Entries {
            flows: self.flows.drain(..).collect(),
            groups: self.groups.drain(..).collect(),
            directives: self.directives.drain(..).collect(),
        }
    }
}

/// Hashes a flow's key, which is cheap. Many parts of conjunctive matches may have the same key, so
/// their whole message counts.
fn hash_of(flow: &CompiledFlow) -> u64 {
    match flow.is_conjunctive() {
        true => FxBuildHasher.hash_one(&flow.packed),
        false => FxBuildHasher.hash_one(flow.key()),
    }
}

/// Most flows in the unit of a pod's port.
const USUAL_FLOWS: usize = 16;
