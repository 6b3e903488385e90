//! Builds a [`CompiledUnit`]: encodes the flows of one piece of the network, and groups them by
//! their *scope*, which describes the nodes that need them.
//!
//! Invariant: a flow or group that the unit's previous version had keeps its address in memory, and
//! so do equal flows within the unit. Later steps compare addresses.

use std::sync::Arc;

use openflow_rs::internal::FlowBatch;
use openflow_rs::{EncodeError, Flow};
use rustc_hash::FxHashMap;

use super::unit::{CompiledUnit, ConjunctiveFlow, Entries};
use super::{CompiledFlow, CompiledGroup, Traits};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::Conjunction;

/// See the [module](self).
pub(crate) struct UnitBuilder<'a> {
    /// The parts of the unit's previous version.
    old: &'a [(Scope, Arc<Entries>)],
    batch: FlowBatch,
    /// For each flow of the batch, its traits, its part and its position there.
    flows: Vec<(Traits, usize, usize)>,
    parts: Vec<Part>,
    conjunctive: Vec<ConjunctiveFlow>,
}

struct Part {
    scope: Scope,
    /// Positions in the batch.
    flows: Vec<usize>,
    groups: Vec<Arc<CompiledGroup>>,
    directives: Vec<Arc<Directive>>,
}

impl<'a> UnitBuilder<'a> {
    pub(crate) fn new(old: Option<&'a CompiledUnit>) -> UnitBuilder<'a> {
        UnitBuilder {
            old: old.map_or(&[], |it| &it.parts),
            batch: FlowBatch::default(),
            flows: Vec::new(),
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
    pub(crate) fn flow(&mut self, scope: &Scope, flow: Flow) -> Result<(), EncodeError> {
        let traits = Traits::of(&flow);
        self.batch.push(flow)?;
        let part = self.part_of(scope);
        let flows = &mut self.parts[part].flows;
        flows.push(self.flows.len());
        self.flows.push((traits, part, flows.len() - 1));
        Ok(())
    }

    /// Notes that all flows but the first `skipped` belong to a conjunctive match.
    pub(crate) fn mark_conjunctive(&mut self, skipped: usize, conjunction: Conjunction) {
        for &(_, part, position) in &self.flows[skipped..] {
            self.conjunctive.push(ConjunctiveFlow {
                part,
                position,
                conjunction,
            });
        }
    }

    pub(crate) fn group(&mut self, scope: &Scope, group: CompiledGroup) {
        let old = self.old.iter().filter(|(known, _)| known == scope);
        let known = old.flat_map(|(_, it)| &it.groups).find(|it| ***it == group);
        let part = self.part_of(scope);
        let group = known.map_or_else(|| Arc::new(group), Arc::clone);
        self.parts[part].groups.push(group);
    }

    pub(crate) fn directive(&mut self, scope: &Scope, directive: Arc<Directive>) {
        let part = self.part_of(scope);
        self.parts[part].directives.push(directive);
    }

    /// Returns the unit without logical flows and their keys, and the number of its new flows.
    pub(crate) fn finish(self) -> (CompiledUnit, usize) {
        let old = || self.old.iter().flat_map(|(_, entries)| &entries.flows);
        let mut stored = Vec::from_iter(old().cloned());
        let mut places = FxHashMap::from_iter(old().map(|it| &it.add()[..]).zip(0..));
        places.reserve(self.flows.len());
        let mut new = Vec::new();
        let place_of = |(position, message)| {
            *places.entry(message).or_insert_with(|| {
                new.push(position);
                stored.len() + new.len() - 1
            })
        };
        let places = Vec::from_iter(self.batch.messages().enumerate().map(place_of));
        for (encoded, position) in self.batch.store(&new).into_iter().zip(&new) {
            let (traits, ..) = self.flows[*position];
            stored.push(Arc::new(CompiledFlow { encoded, traits }));
        }
        let flow = |position: &usize| Arc::clone(&stored[places[*position]]);
        let parts = self.parts.iter().map(|part| {
            let entries = Entries {
                flows: part.flows.iter().map(flow).collect(),
                groups: part.groups.as_slice().into(),
                directives: part.directives.as_slice().into(),
            };
            (part.scope.clone(), Arc::new(entries))
        });
        let unit = CompiledUnit {
            parts: parts.collect(),
            conjunctive: self.conjunctive.as_slice().into(),
            ..CompiledUnit::default()
        };
        (unit, new.len())
    }

    /// Returns the position of the part for a scope, which is added if it is new.
    fn part_of(&mut self, scope: &Scope) -> usize {
        let known = self.parts.iter().rposition(|it| it.scope == *scope);
        known.unwrap_or_else(|| {
            self.parts.push(Part {
                scope: scope.clone(),
                flows: Vec::new(),
                groups: Vec::new(),
                directives: Vec::new(),
            });
            self.parts.len() - 1
        })
    }
}
