//! The ways of packets between nodes, other than plain Geneve.

pub(crate) mod direct;
pub(crate) mod encryption;
pub(crate) mod vxlan;
