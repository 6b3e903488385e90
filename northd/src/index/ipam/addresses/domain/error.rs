//! Why an address or a subnet is not available in a *domain*, the address space of one router.
//!
//! An *aggregate* is a node's part of it, and a *block* is a network's part of an aggregate. A
//! *single* address is in no block. An *index* is the low 32 bits of an address.

use std::sync::Arc;

use thiserror::Error;

use super::{Owner, Span};
use crate::index::objects::id::NetworkId;

/// Why an address is not available.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum DomainError {
    /// Neither a block nor an aggregate is left.
    #[error("the cluster CIDR is used up")]
    UsedUp,
    /// Not in the cluster CIDR.
    #[error("the address is outside the cluster CIDR {0}")]
    Outside(Span),
    /// First or last of a block.
    #[error("the address is the first or the last of its block {0}, which pods cannot have")]
    Edge(Span),
    /// In use.
    #[error("the address is held by another port")]
    Taken,
    /// Single addresses leave no room for a block around it.
    #[error("pods of other networks have addresses next to it")]
    Crowded,
    /// In a block of another network or node.
    #[error("the address is in block {block} of namespace {network} on node {node}")]
    OtherBlock {
        /// The block.
        block: Span,
        /// The network that has it.
        network: NetworkId,
        /// The node that it is on.
        node: Arc<str>,
    },
    /// In an aggregate of another node, or in a subnet.
    #[error("the address is in {aggregate}, which belongs to {owner}")]
    OtherAggregate {
        /// The aggregate or subnet.
        aggregate: Span,
        /// Its use.
        owner: Owner,
    },
}

/// Why a subnet cannot be reserved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReserveError {
    /// It overlaps an aggregate of this node.
    Aggregate(Span, Arc<str>),
    /// A pod in a subnet without IPv4 has this index.
    Counted(u32),
}
