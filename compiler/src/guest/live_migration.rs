//! Live migration: a switch port with interfaces on two nodes, while its machine moves from the
//! *source* to the *target*.
//!
//! ```text
//!   sender ─┬─▶ source ─▶ the machine, until it is paused
//!           └─▶ target ─▶ closed, until the machine announces itself there
//! ```
//!
//! The source keeps all flows of an ordinary port. The target gets those of a port's own node, and
//! all senders get flows with a higher priority that send to both. The target's switch opens the
//! port by itself, so the move needs no controller.
//!
//! Invariant: each of the two interfaces receives a packet at most once.
//! Must not: add a flow or a dependency for a port that requests one node.

pub(crate) mod activation;
pub(crate) mod flow;
pub(crate) mod row;
pub(crate) mod tracking;
