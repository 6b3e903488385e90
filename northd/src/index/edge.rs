//! Addresses that the outside reaches or sees: their pools, their holders, and their announcement.
//!
//! The *holder* of an address is the node that replies to ARP and neighbour discovery for it.

pub(crate) mod bgp;
pub(super) mod egress;
pub(super) mod holders;
pub(super) mod metallb;
pub(super) mod pools;
