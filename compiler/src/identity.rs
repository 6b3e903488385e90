//! Identities: numbers by which ACLs recognize all senders with the same labels in one flow.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | an identity as a value |
//! | `row.rs` | finds the ports that have one, and the groups in which it can replace addresses |
//! | `flow.rs` | carries a sender's identity to the node of the receiver |
//!
//! Must not: import `flow.rs` from `row.rs`, or either from `model.rs`.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
