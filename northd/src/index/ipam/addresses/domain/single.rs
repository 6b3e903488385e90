//! Single addresses: any address of a node's aggregates, for a pod of any network.
//!
//! An *aggregate* is a node's part of the router's address space, usually a /24. A single address
//! is in no *block*, a part of an aggregate that is set aside for one network. An *index* is the
//! low 32 bits of an address.
//!
//! All of them have one gateway, and the router has a route to each. So a pod takes one address,
//! however the namespaces are spread over the nodes.
//!
//! Must not: allocate the first or the last index of an aggregate. Probes of hosts come from the
//! last address of the cluster's network, and clouds reserve both in the subnets that they route.

use std::net::Ipv4Addr;
use std::sync::Arc;

use super::{BlockAddress, Domain, DomainError};
use crate::index::ipam::span::Span;
use crate::index::objects::id::NetworkId;

impl Domain {
    /// Takes any single address for a pod on a network and node.
    ///
    /// # Errors
    /// [`DomainError::UsedUp`].
    pub(in crate::index::ipam::addresses) fn take_single(
        &mut self,
        network: &NetworkId,
        node: &Arc<str>,
    ) -> Result<BlockAddress, DomainError> {
        let mut index = self.aggregates.take_index(node);
        if index.is_none() && self.aggregates.take(node) {
            index = self.aggregates.take_index(node);
        }
        Ok(self.add_single(network, index.ok_or(DomainError::UsedUp)?))
    }

    /// Takes this address as a single one.
    ///
    /// # Errors
    /// The address or its aggregate is in use, or it is outside the space.
    pub(in crate::index::ipam::addresses) fn claim_single(
        &mut self,
        network: &NetworkId,
        node: &Arc<str>,
        index: u32,
    ) -> Result<BlockAddress, DomainError> {
        if let Some(block) = self.block_of(index) {
            return Err(block.refusal());
        }
        let aggregate = self.claim_aggregate(node, index)?;
        if index == aggregate.first() || index == aggregate.last() {
            self.aggregates.release_if_idle(aggregate.first());
            return Err(DomainError::Edge(aggregate));
        }
        let pool = self.aggregates.pool_mut(index);
        match pool.is_some_and(|pool| pool.claim(index)) {
            true => Ok(self.add_single(network, index)),
            false => Err(DomainError::Taken),
        }
    }

    /// Releases a single address of a network.
    pub(in crate::index::ipam::addresses) fn give_back_single(
        &mut self,
        network: &NetworkId,
        index: u32,
    ) {
        if let Some(pool) = self.aggregates.pool_mut(index) {
            pool.give_back(index);
        }
        match self.singles.get_mut(network) {
            Some(count) if *count > 1 => *count = count.saturating_sub(1),
            _ => {
                self.singles.remove(network);
                self.changed.insert(network.clone());
            }
        }
    }

    /// Returns whether a network has a single address on any node.
    pub(in crate::index::ipam::addresses) fn has_singles(&self, network: &NetworkId) -> bool {
        self.singles.contains_key(network)
    }

    /// Returns whether single addresses are in a span that is as large as a block.
    pub(in crate::index::ipam::addresses) fn has_singles_in(&self, span: Span) -> bool {
        self.block_of(span.first()).is_none() && !self.is_free_block(span)
    }

    fn add_single(&mut self, network: &NetworkId, index: u32) -> BlockAddress {
        let count = self.singles.entry(network.clone()).or_default();
        if *count == 0 {
            self.changed.insert(network.clone());
        }
        *count = count.saturating_add(1);
        BlockAddress {
            index,
            gateway: GATEWAY,
            length: SINGLE,
        }
    }
}

/// The length that is stored for a single address in place of that of a block.
pub(crate) const SINGLE: u8 = 32;
/// Index of the gateway of all single addresses. With IPv4 it is link-local.
pub(crate) const GATEWAY: u32 = Ipv4Addr::new(169, 254, 77, 1).to_bits();
