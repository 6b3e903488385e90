//! What a virtual machine needs of its network: configuration, names, and a move between nodes.

pub(crate) mod advertisement;
pub(crate) mod dhcp;
pub(crate) mod dns;
pub(crate) mod live_migration;
