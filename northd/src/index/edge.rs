//! Addresses that the outside reaches or sees: their pools, their holders, and their announcement.

pub(crate) mod bgp;
pub(super) mod egress;
pub(super) mod holders;
pub(super) mod metallb;
pub(super) mod pools;
