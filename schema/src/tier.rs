//! Tiers of the ACLs that policies of Kubernetes become. Tier 0 is left to ACLs that are written by
//! hand.

/// Policies of administrators that come before all others.
pub const ADMIN: u8 = 1;
/// Policies of namespaces.
pub const NAMESPACED: u8 = 2;
/// Policies of administrators that come after all others.
pub const BASELINE: u8 = 3;
