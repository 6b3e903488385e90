//! The bits of `ct_state`, in which connection tracking reports on a packet (ovs-fields(7)).

/// The packet's connection has had no reply.
pub(crate) const NEW: u128 = 1;
/// Its connection has had a reply.
pub(crate) const ESTABLISHED: u128 = 1 << 1;
/// It is related to a connection, as an ICMP error is.
pub(crate) const RELATED: u128 = 1 << 2;
/// It goes in the direction of replies.
pub(crate) const REPLY: u128 = 1 << 3;
/// It is invalid.
pub(crate) const INVALID: u128 = 1 << 4;
/// It has passed connection tracking. An untracked packet has no other bit either.
pub(crate) const TRACKED: u128 = 1 << 5;
/// Its source is translated.
pub(crate) const SNAT: u128 = 1 << 6;
/// Its destination is translated.
pub(crate) const DNAT: u128 = 1 << 7;
