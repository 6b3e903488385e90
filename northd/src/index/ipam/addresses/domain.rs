//! The address space of one router, divided among nodes.
//!
//! An address is stored as its *index*: the IPv4 address, or the low 32 bits of the IPv6 address. A
//! `Span` is a prefix of indices.
//!
//! ```text
//!   space                         10.128.0.0/14
//!     aggregate of a node         10.128.1.0/24
//!       single address of a pod   10.128.1.1
//!       block of a network on it  10.128.1.8/29
//!         address of a pod        10.128.1.9
//! ```
//!
//! A node takes an aggregate for its first pod, and another one when that is full. So other nodes
//! need few prefixes to reach all pods of a node. A pod has a [single] address, or one in a block
//! of its network. The first address of a block is the gateway of its pods. The last one stays
//! unused, because routers (OVN's too) drop packets from a network's broadcast address.
//!
//! When no aggregate is left, blocks become smaller, down to a /30. A block is released with its
//! last address.
//!
//! Pods in subnets without IPv4 get *counted* indices, which no other pod of the domain has or can
//! get. An index also gives the MAC address, so it must be unique.
//!
//! Invariants: a block lies in one aggregate, and an address in at most one block.

mod aggregates;
mod error;
mod owner;
mod single;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;

use self::aggregates::Aggregates;
pub use self::aggregates::node_block_length;
pub(crate) use self::error::{DomainError, ReserveError};
pub(crate) use self::owner::Owner;
pub(super) use self::single::{GATEWAY, SINGLE};
use super::Pool;
use crate::index::ipam::addressing::Addressing;
use crate::index::ipam::span::Span;
use crate::index::objects::id::NetworkId;

/// The address space of one router.
#[derive(Clone, Debug)]
pub(super) struct Domain {
    addressing: Addressing,
    aggregates: Aggregates,
    /// By first index.
    blocks: BTreeMap<u32, Block>,
    /// First indices of the blocks that a network has on a node.
    pairs: BTreeMap<(NetworkId, Arc<str>), BTreeSet<u32>>,
    /// Number of single addresses of each network that has any.
    singles: BTreeMap<NetworkId, usize>,
    /// Indices of pods in subnets without IPv4. They are counted, because no address determines
    /// them.
    counted: Pool,
    /// Networks that got or lost a gateway since [`Domain::take_changed`].
    changed: BTreeSet<NetworkId>,
}

#[derive(Clone, Debug)]
struct Block {
    span: Span,
    /// First index of its aggregate.
    aggregate: u32,
    network: NetworkId,
    node: Arc<str>,
    pool: Pool,
}

/// An address in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockAddress {
    /// The address.
    pub index: u32,
    /// First address of the block.
    pub gateway: u32,
    /// Length of the block, in bits of the index.
    pub length: u8,
}

impl Block {
    fn address(&self, index: u32) -> BlockAddress {
        BlockAddress {
            index,
            gateway: self.span.first(),
            length: self.span.length(),
        }
    }

    /// The error for a pod of another network or node that asks for an address in the block.
    fn refusal(&self) -> DomainError {
        DomainError::OtherBlock {
            block: self.span,
            network: self.network.clone(),
            node: Arc::clone(&self.node),
        }
    }
}

impl Domain {
    /// An address space without any pods.
    #[must_use]
    pub(super) fn new(space: Span, addressing: Addressing) -> Self {
        Self {
            addressing,
            aggregates: Aggregates::new(space),
            blocks: BTreeMap::new(),
            pairs: BTreeMap::new(),
            singles: BTreeMap::new(),
            counted: Pool::new(FIRST_COUNTED, u32::MAX),
            changed: BTreeSet::new(),
        }
    }

    /// How indices and addresses belong together.
    #[must_use]
    pub(super) fn addressing(&self) -> Addressing {
        self.addressing
    }

    /// Number of addresses in the aggregates of nodes.
    #[must_use]
    pub(super) fn given_to_nodes(&self) -> u64 {
        self.aggregates.size()
    }

    /// Takes any address for a pod on a network and node.
    ///
    /// # Errors
    /// [`DomainError::UsedUp`].
    pub(super) fn take(
        &mut self,
        network: &NetworkId,
        node: &Arc<str>,
    ) -> Result<BlockAddress, DomainError> {
        let pair = (network.clone(), Arc::clone(node));
        let mut own = self.pairs.get(&pair).into_iter().flatten();
        let has_room = |first: &&u32| self.blocks.get(first).is_some_and(|it| !it.pool.is_full());
        let first = match own.find(has_room) {
            Some(first) => *first,
            None => self.take_block(network, node)?,
        };
        let block = self.blocks.get_mut(&first).ok_or(DomainError::UsedUp)?;
        let index = block.pool.take().ok_or(DomainError::UsedUp)?;
        Ok(block.address(index))
    }

    /// Takes this address. If it is in no block yet, a block of `length` bits is taken for it, or a
    /// smaller one if that is not free. `None` is the usual length.
    ///
    /// # Errors
    /// The address, its block or its aggregate is in use, or it is outside the space.
    pub(super) fn claim(
        &mut self,
        network: &NetworkId,
        node: &Arc<str>,
        index: u32,
        length: Option<u8>,
    ) -> Result<BlockAddress, DomainError> {
        let first = match self.block_of(index) {
            Some(block) if block.network != *network || block.node != *node => {
                return Err(block.refusal());
            }
            Some(block) => block.span.first(),
            None => self.claim_block(network, node, index, length)?,
        };
        let block = self.blocks.get_mut(&first).ok_or(DomainError::UsedUp)?;
        if block.pool.claim(index) {
            return Ok(block.address(index));
        }
        let error = match block.pool.is_taken(index) {
            true => DomainError::Taken,
            false => DomainError::Edge(block.span),
        };
        self.release_block_if_idle(first);
        Err(error)
    }

    /// Releases an address, and its block with the last one.
    pub(super) fn give_back(&mut self, index: u32) {
        let Some(first) = self.block_of(index).map(|block| block.span.first()) else {
            return;
        };
        if let Some(block) = self.blocks.get_mut(&first) {
            block.pool.give_back(index);
        }
        self.release_block_if_idle(first);
    }

    /// The blocks of a network on all nodes, ascending.
    pub(super) fn blocks_of(&self, network: &NetworkId) -> Vec<Span> {
        let first = (network.clone(), Arc::from(""));
        let pairs = self.pairs.range(first..);
        let firsts = pairs
            .take_while(|((owner, _), _)| owner == network)
            .flat_map(|(_, firsts)| firsts);
        let blocks = firsts.filter_map(|first| self.blocks.get(first));
        let mut spans: Vec<Span> = blocks.map(|block| block.span).collect();
        spans.sort_unstable();
        spans
    }

    /// Returns whether a network has a block on any node.
    #[must_use]
    pub(super) fn has_blocks(&self, network: &NetworkId) -> bool {
        let first = (network.clone(), Arc::from(""));
        let next = self.pairs.range(first..).next();
        next.is_some_and(|((owner, _), _)| owner == network)
    }

    /// Networks that got or lost a gateway since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<NetworkId> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the networks of the aggregates that a node has got or lost since the last call, or
    /// of all that nodes have. Each comes with its node, if it has one.
    pub(super) fn take_aggregates(&mut self, wants_all: bool) -> Vec<(IpNet, Option<Arc<str>>)> {
        let mut networks = Vec::new();
        for (span, node) in self.aggregates.take_changed(wants_all) {
            networks.extend(self.addressing.networks(span).map(|it| (it, node.clone())));
        }
        networks
    }

    /// Every aggregate and its node, ascending.
    #[cfg(test)]
    pub(super) fn aggregates(&self) -> impl Iterator<Item = (Span, &Arc<str>)> {
        self.aggregates.all().map(|it| (it.span, &it.node))
    }

    /// Every block, with its network and node, ascending.
    #[cfg(test)]
    pub(super) fn blocks(&self) -> impl Iterator<Item = (Span, &NetworkId, &Arc<str>)> {
        let blocks = self.blocks.values();
        blocks.map(|block| (block.span, &block.network, &block.node))
    }

    /// Takes any index for a pod in a subnet without IPv4.
    pub(super) fn take_counted(&mut self) -> Option<u32> {
        loop {
            let index = self.counted.take()?;
            // An index that is skipped stays taken, so that it is not looked at again.
            if !self.aggregates.covers(index) {
                return Some(index);
            }
        }
    }

    /// Takes this index for a pod in a subnet without IPv4; `false` if it is in use.
    pub(super) fn claim_counted(&mut self, index: u32) -> bool {
        !self.aggregates.covers(index) && self.counted.claim(index)
    }

    /// Releases an index of a pod in a subnet without IPv4.
    pub(super) fn give_back_counted(&mut self, index: u32) {
        self.counted.give_back(index);
    }

    /// Reserves a subnet for a network, so that neither nodes nor pods without IPv4 get its
    /// indices. Replaces the network's earlier reservation.
    ///
    /// # Errors
    /// A part of the subnet is in use.
    pub(super) fn reserve(
        &mut self,
        network: &NetworkId,
        subnet: Span,
    ) -> Result<(), ReserveError> {
        if let Some(aggregate) = self.aggregates.in_use(subnet) {
            let node = Arc::clone(&aggregate.node);
            return Err(ReserveError::Aggregate(aggregate.span, node));
        }
        let mut counted = self.counted.taken_within(subnet.first(), subnet.last());
        // `take_counted` marks covered indices as taken, but no pod has them.
        if let Some(index) = counted.find(|index| !self.aggregates.covers(*index)) {
            return Err(ReserveError::Counted(index));
        }
        self.aggregates.reserve(network, subnet);
        Ok(())
    }

    /// Ends a reservation.
    pub(super) fn release(&mut self, network: &NetworkId) {
        self.aggregates.end_reservation(network);
    }

    /// Gives a node the aggregates that its `spec.podCIDRs` names. When they are full, it takes
    /// others.
    ///
    /// # Errors
    /// Spans that are in use, and for what. The node has the others.
    pub(super) fn fix(
        &mut self,
        node: &Arc<str>,
        spans: &[Span],
    ) -> Result<(), Vec<(Span, Owner)>> {
        self.aggregates.fix(node, spans)
    }

    fn block_of(&self, index: u32) -> Option<&Block> {
        let (_, block) = self.blocks.range(..=index).next_back()?;
        block.span.contains(index).then_some(block)
    }

    fn take_block(&mut self, network: &NetworkId, node: &Arc<str>) -> Result<u32, DomainError> {
        let mut span = self.free_block(node, BLOCK_LENGTH);
        if span.is_none() && self.aggregates.take(node) {
            span = self.free_block(node, BLOCK_LENGTH);
        }
        let mut shorter = BLOCK_LENGTH.saturating_add(1)..=MAX_BLOCK_LENGTH;
        let span = span.or_else(|| shorter.find_map(|length| self.free_block(node, length)));
        let span = span.ok_or(DomainError::UsedUp)?;
        self.add_block(span, network, node);
        Ok(span.first())
    }

    fn claim_block(
        &mut self,
        network: &NetworkId,
        node: &Arc<str>,
        index: u32,
        length: Option<u8>,
    ) -> Result<u32, DomainError> {
        let aggregate = self.claim_aggregate(node, index)?;
        let longest = MAX_BLOCK_LENGTH.max(aggregate.length());
        let wanted = length.unwrap_or(BLOCK_LENGTH);
        let wanted = wanted.clamp(aggregate.length(), longest);
        let mut spans = (wanted..=longest).map(|length| Span::containing(index, length));
        let error = match spans.find(|span| self.is_free_block(*span)) {
            Some(span) if index != span.first() && index != span.last() => {
                self.add_block(span, network, node);
                return Ok(span.first());
            }
            Some(span) => DomainError::Edge(span),
            None => DomainError::Crowded,
        };
        self.aggregates.release_if_idle(aggregate.first());
        Err(error)
    }

    /// Returns the node's aggregate that contains an index, and takes it if no node has it.
    fn claim_aggregate(&mut self, node: &Arc<str>, index: u32) -> Result<Span, DomainError> {
        match self.aggregates.containing(index) {
            Some(aggregate) if aggregate.node != *node => Err(DomainError::OtherAggregate {
                aggregate: aggregate.span,
                owner: Owner::Node(Arc::clone(&aggregate.node)),
            }),
            Some(aggregate) => Ok(aggregate.span),
            None => self.aggregates.claim(node, index),
        }
    }

    /// A free block in the node's aggregates: one that no network has had, else the one that was
    /// released first, else one that overlaps several released ones.
    fn free_block(&self, node: &Arc<str>, length: u8) -> Option<Span> {
        let aggregates = || self.aggregates.of_node(node);
        let spans = |span: Span| span.split(length.max(span.length()));
        let fresh = aggregates().find_map(|aggregate| {
            let was_used = |span: &Span| aggregate.released.keys().any(|it| it.overlaps(*span));
            spans(aggregate.span).find(|span| !was_used(span) && self.is_free_block(*span))
        });
        let released = || {
            let released = aggregates().flat_map(|aggregate| &aggregate.released);
            let free =
                released.filter(|(span, _)| span.length() == length && self.is_free_block(**span));
            let oldest = free.min_by_key(|(_, time)| **time);
            oldest.map(|(span, _)| *span)
        };
        let any = || {
            let mut spans = aggregates().flat_map(|aggregate| spans(aggregate.span));
            spans.find(|span| self.is_free_block(*span))
        };
        fresh.or_else(released).or_else(any)
    }

    fn is_free_block(&self, span: Span) -> bool {
        let aggregate = self.aggregates.containing(span.first());
        let mut taken = aggregate
            .into_iter()
            .flat_map(|it| it.pool.taken_within(span.first(), span.last()));
        self.block_of(span.first()).is_none() && taken.next().is_none()
    }

    fn add_block(&mut self, span: Span, network: &NetworkId, node: &Arc<str>) {
        let first = span.first();
        let block = Block {
            span,
            aggregate: self.aggregates.add_block(span),
            network: network.clone(),
            node: Arc::clone(node),
            pool: Pool::within(span),
        };
        self.blocks.insert(first, block);
        self.changed.insert(network.clone());
        let pair = (network.clone(), Arc::clone(node));
        self.pairs.entry(pair).or_default().insert(first);
    }

    fn release_block_if_idle(&mut self, first: u32) {
        let is_idle = self.blocks.get(&first).is_some_and(|it| it.pool.is_idle());
        let Some(block) = is_idle.then(|| self.blocks.remove(&first)).flatten() else {
            return;
        };
        self.aggregates.remove_block(block.aggregate, block.span);
        self.changed.insert(block.network.clone());
        let pair = (block.network, block.node);
        if let Some(firsts) = self.pairs.get_mut(&pair) {
            firsts.remove(&first);
            if firsts.is_empty() {
                self.pairs.remove(&pair);
            }
        }
    }
}

/// Length of the smallest block: the gateway, two pods, and the broadcast address.
const MAX_BLOCK_LENGTH: u8 = 30;
/// Usual length of a block: the gateway, six pods, and the broadcast address.
pub(super) const BLOCK_LENGTH: u8 = 29;
/// First index that is counted. The one before it is the gateway's.
const FIRST_COUNTED: u32 = 2;
