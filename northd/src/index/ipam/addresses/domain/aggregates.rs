//! Aggregates: the parts of a router's address space that nodes hold, and the subnets that no node
//! may hold.
//!
//! An *aggregate* is usually a /24. Its node gives single addresses from it to pods, or *blocks*:
//! smaller prefixes for one network. An address is stored as a 32-bit *index*, and a `Span` is a
//! prefix of indices.
//!
//! An unused aggregate stays with its node until another node or a subnet needs it. If the node's
//! `spec.podCIDRs` names it, it is *fixed*, and no other can take it.
//!
//! Invariants: aggregates overlap neither each other nor reserved subnets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{BLOCK_LENGTH, DomainError, Owner, Pool, Span};
use crate::index::objects::id::NetworkId;

/// Returns the prefix length of a node's aggregate in an IPv4 network with this prefix length: a
/// /24, or a sixteenth of a network that is smaller than a /20, but at least a block.
#[must_use]
pub fn node_block_length(network: u8) -> u8 {
    let sixteenth = network.saturating_add(4);
    sixteenth.clamp(24, BLOCK_LENGTH).max(network)
}

#[derive(Clone, Debug)]
pub(super) struct Aggregates {
    space: Span,
    /// By first index.
    aggregates: BTreeMap<u32, Aggregate>,
    /// First indices of each node's aggregates.
    nodes: BTreeMap<Arc<str>, BTreeSet<u32>>,
    /// Subnets of networks on the same router.
    reserved: BTreeMap<NetworkId, Span>,
    /// Released aggregates that nothing has taken since, with the time of their release.
    released: BTreeMap<Span, u64>,
    /// Nodes that have `spec.podCIDRs`.
    fixed: BTreeSet<Arc<str>>,
    /// Aggregates that a node has got or lost since [`Aggregates::take_changed`].
    changed: BTreeSet<Span>,
    /// Number of spans at the start of the space that are known not to be fresh. Without it, each
    /// node of a new cluster would look at the aggregates of all nodes before it.
    spent: usize,
    /// Counts releases.
    clock: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Aggregate {
    pub(super) span: Span,
    pub(super) node: Arc<str>,
    /// True if the node's `spec.podCIDRs` names it.
    is_fixed: bool,
    /// All its indices but the first and the last. Those of blocks count as taken.
    pub(super) pool: Pool,
    /// Released blocks that nothing has taken since, with the time of their release.
    pub(super) released: BTreeMap<Span, u64>,
}

impl Aggregate {
    /// Returns whether another node may have it.
    fn is_idle(&self) -> bool {
        !self.is_fixed && self.pool.is_idle()
    }
}

impl Aggregates {
    /// Number of addresses in all aggregates.
    pub(super) fn size(&self) -> u64 {
        self.aggregates.values().map(|it| it.span.size()).sum()
    }

    pub(super) fn new(space: Span) -> Self {
        Self {
            space,
            aggregates: BTreeMap::new(),
            nodes: BTreeMap::new(),
            reserved: BTreeMap::new(),
            released: BTreeMap::new(),
            fixed: BTreeSet::new(),
            changed: BTreeSet::new(),
            spent: 0,
            clock: 0,
        }
    }

    /// All aggregates, ascending.
    #[cfg(test)]
    pub(super) fn all(&self) -> impl Iterator<Item = &Aggregate> {
        self.aggregates.values()
    }

    /// Returns the aggregates that a node has got or lost since the last call, or all that nodes
    /// have. Each comes with its node, if it has one.
    pub(super) fn take_changed(&mut self, wants_all: bool) -> Vec<(Span, Option<Arc<str>>)> {
        let mut spans = std::mem::take(&mut self.changed);
        if wants_all {
            spans = self.aggregates.values().map(|it| it.span).collect();
        }
        let node = |span: Span| {
            let aggregate = self.aggregates.get(&span.first());
            let aggregate = aggregate.filter(|it| it.span == span);
            (span, aggregate.map(|it| Arc::clone(&it.node)))
        };
        spans.into_iter().map(node).collect()
    }

    /// A node's aggregates, ascending.
    pub(super) fn of_node(&self, node: &str) -> impl Iterator<Item = &Aggregate> {
        let firsts = self.nodes.get(node).into_iter().flatten();
        firsts.filter_map(|first| self.aggregates.get(first))
    }

    pub(super) fn containing(&self, index: u32) -> Option<&Aggregate> {
        let (_, aggregate) = self.aggregates.range(..=index).next_back()?;
        aggregate.span.contains(index).then_some(aggregate)
    }

    /// The indices of the aggregate that contains an index.
    pub(super) fn pool_mut(&mut self, index: u32) -> Option<&mut Pool> {
        let (_, aggregate) = self.aggregates.range_mut(..=index).next_back()?;
        let is_inside = aggregate.span.contains(index);
        is_inside.then_some(&mut aggregate.pool)
    }

    /// Takes an index from a node's aggregates. Those that `spec.podCIDRs` names come first.
    pub(super) fn take_index(&mut self, node: &str) -> Option<u32> {
        let with_room = self.of_node(node).filter(|it| !it.pool.is_full());
        let first = with_room.min_by_key(|it| !it.is_fixed)?.span.first();
        self.pool_mut(first)?.take()
    }

    /// Returns whether an index is in the address space or in a reserved subnet.
    pub(super) fn covers(&self, index: u32) -> bool {
        self.space.contains(index) || self.reserved.values().any(|subnet| subnet.contains(index))
    }

    /// Gives a node another aggregate; `false` if none is left.
    pub(super) fn take(&mut self, node: &Arc<str>) -> bool {
        let free = self.free(node);
        if let Some(span) = free {
            self.add(span, node, false);
        }
        free.is_some()
    }

    /// Gives a node the aggregate that contains an index.
    pub(super) fn claim(&mut self, node: &Arc<str>, index: u32) -> Result<Span, DomainError> {
        if !self.space.contains(index) {
            return Err(DomainError::Outside(self.space));
        }
        let span = Span::containing(index, self.length());
        if let Some((aggregate, owner)) = self.owner_of(span) {
            return Err(DomainError::OtherAggregate { aggregate, owner });
        }
        self.add(span, node, false);
        Ok(span)
    }

    /// Notes that a block was taken. Returns the first index of its aggregate.
    pub(super) fn add_block(&mut self, block: Span) -> u32 {
        let first = self.containing(block.first());
        let first = first.map_or(block.first(), |aggregate| aggregate.span.first());
        if let Some(aggregate) = self.aggregates.get_mut(&first) {
            for index in block.first()..=block.last() {
                aggregate.pool.claim(index);
            }
            aggregate
                .released
                .retain(|released, _| !released.overlaps(block));
        }
        first
    }

    /// Notes that a block was released.
    pub(super) fn remove_block(&mut self, aggregate: u32, block: Span) {
        self.clock = self.clock.saturating_add(1);
        if let Some(aggregate) = self.aggregates.get_mut(&aggregate) {
            for index in block.first()..=block.last() {
                aggregate.pool.give_back(index);
            }
            aggregate.released.insert(block, self.clock);
        }
    }

    /// The aggregate in use that overlaps a span.
    pub(super) fn in_use(&self, span: Span) -> Option<&Aggregate> {
        let mut overlapping = self.overlapping(span);
        overlapping.find(|aggregate| !aggregate.is_idle())
    }

    /// Reserves a subnet for a network, and takes idle aggregates in it from their nodes. No
    /// aggregate in it may be in use.
    pub(super) fn reserve(&mut self, network: &NetworkId, subnet: Span) {
        self.release_idle(subnet);
        self.end_reservation(network);
        self.reserved.insert(network.clone(), subnet);
    }

    /// Ends a reservation.
    pub(super) fn end_reservation(&mut self, network: &NetworkId) {
        if self.reserved.remove(network).is_some() {
            self.spent = 0;
        }
    }

    /// Gives a node the aggregates that its `spec.podCIDRs` names. Its other aggregates stay until
    /// they are empty.
    pub(super) fn fix(
        &mut self,
        node: &Arc<str>,
        spans: &[Span],
    ) -> Result<(), Vec<(Span, Owner)>> {
        let held = self.nodes.get(node).cloned().unwrap_or_default();
        for first in held {
            if let Some(aggregate) = self.aggregates.get_mut(&first) {
                aggregate.is_fixed = spans.contains(&aggregate.span);
            }
            self.release_if_idle(first);
        }
        match spans.is_empty() {
            true => self.fixed.remove(node),
            false => self.fixed.insert(Arc::clone(node)),
        };
        let mut refused = Vec::new();
        for span in spans {
            match self.owner_of(*span) {
                Some((held, Owner::Node(owner))) if held == *span && owner == *node => {}
                Some((_, owner)) => refused.push((*span, owner)),
                None => self.add(*span, node, true),
            }
        }
        match refused.is_empty() {
            true => Ok(()),
            false => Err(refused),
        }
    }

    /// Takes an aggregate from its node if it is not in use.
    pub(super) fn release_if_idle(&mut self, first: u32) {
        let is_idle = self.aggregates.get(&first).is_some_and(Aggregate::is_idle);
        let Some(aggregate) = is_idle.then(|| self.aggregates.remove(&first)).flatten() else {
            return;
        };
        self.clock = self.clock.saturating_add(1);
        self.released.insert(aggregate.span, self.clock);
        // An aggregate of another length may have covered fresh spans.
        if aggregate.span.length() != self.length() {
            self.spent = 0;
        }
        self.changed.insert(aggregate.span);
        if let Some(firsts) = self.nodes.get_mut(&aggregate.node) {
            firsts.remove(&first);
            if firsts.is_empty() {
                self.nodes.remove(&aggregate.node);
            }
        }
    }

    fn overlapping(&self, span: Span) -> impl Iterator<Item = &Aggregate> {
        let before = self.aggregates.range(..span.first()).next_back();
        let inside = self.aggregates.range(span.first()..=span.last());
        let aggregates = before.into_iter().chain(inside);
        let aggregates = aggregates.map(|(_, aggregate)| aggregate);
        aggregates.filter(move |aggregate| aggregate.span.overlaps(span))
    }

    /// The use of a part of a span, if there is any.
    fn owner_of(&self, span: Span) -> Option<(Span, Owner)> {
        if let Some(aggregate) = self.in_use(span) {
            let owner = Owner::Node(Arc::clone(&aggregate.node));
            return Some((aggregate.span, owner));
        }
        let mut reserved = self.reserved.iter();
        let (network, subnet) = reserved.find(|(_, subnet)| subnet.overlaps(span))?;
        Some((*subnet, Owner::Network(network.clone())))
    }

    fn release_idle(&mut self, span: Span) {
        let overlapping = self.overlapping(span);
        let firsts: Vec<u32> = overlapping.map(|it| it.span.first()).collect();
        for first in firsts {
            self.release_if_idle(first);
        }
    }

    fn add(&mut self, span: Span, node: &Arc<str>, is_fixed: bool) {
        self.release_idle(span);
        self.released.remove(&span);
        self.changed.insert(span);
        let firsts = self.nodes.entry(Arc::clone(node)).or_default();
        firsts.insert(span.first());
        let aggregate = Aggregate {
            span,
            node: Arc::clone(node),
            is_fixed,
            pool: Pool::within(span),
            released: BTreeMap::new(),
        };
        self.aggregates.insert(span.first(), aggregate);
    }

    fn length(&self) -> u8 {
        node_block_length(self.space.length())
    }

    /// Returns whether a span is part of no aggregate and no reserved subnet.
    fn is_unused(&self, span: Span) -> bool {
        self.overlapping(span).next().is_none() && self.owner_of(span).is_none()
    }

    /// An aggregate that no node has had, which is called *fresh*.
    fn fresh(&mut self, node: &Arc<str>) -> Option<Span> {
        let is_fresh = |span: &Span| !self.released.contains_key(span) && self.is_unused(*span);
        let spans = self.space.split(self.length()).enumerate().skip(self.spent);
        let mut fresh = spans.filter(|(_, span)| is_fresh(span));
        let (spent, first) = fresh.next()?;
        // `spec.podCIDRs` are assigned from the start of the space.
        let last = self.fixed.contains(node).then(|| fresh.last()).flatten();
        self.spent = spent;
        Some(last.map_or(first, |(_, span)| span))
    }

    /// A fresh aggregate; else the one that was released first; else one that a node has and does
    /// not use.
    fn free(&mut self, node: &Arc<str>) -> Option<Span> {
        let fresh = self.fresh(node);
        let released = || {
            let unused = self.released.iter().filter(|it| self.is_unused(*it.0));
            let oldest = unused.min_by_key(|(_, time)| **time);
            oldest.map(|(span, _)| *span)
        };
        let mut spans = self.space.split(self.length());
        let idle = || spans.find(|span| self.owner_of(*span).is_none());
        fresh.or_else(released).or_else(idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_that_was_passed_over_is_taken_once_it_is_unused() {
        let span = |text: &str| Span::of(text.parse().expect("a network"));
        let mut all = Aggregates::new(span("10.0.0.0/16"));
        let take = |all: &mut Aggregates, node: &str| {
            assert!(all.take(&node.into()));
            all.of_node(node).next().expect("it has one").span
        };
        let (network, fixed) = (NetworkId::Namespace("shop".into()), Arc::from("fixed"));
        all.reserve(&network, span("10.0.0.0/24"));
        all.fix(&fixed, &[span("10.0.1.0/25")]).expect("unused");
        assert_eq!(take(&mut all, "a"), span("10.0.2.0/24"));
        all.reserve(&network, span("10.0.9.0/24"));
        assert_eq!(take(&mut all, "b"), span("10.0.0.0/24"));
        assert_eq!(take(&mut all, "c"), span("10.0.3.0/24"));
        all.fix(&fixed, &[]).expect("nothing to refuse");
        assert_eq!(take(&mut all, "d"), span("10.0.1.0/24"));
    }
}
