//! Identities, by which an ACL recognizes all pods with the same labels in one flow.
//!
//! northd gives the pods of a namespace that start with the same labels the same number, their
//! *identity*. Packets carry the identity of their sender to the node of the receiver. An ACL that
//! allows a thousand such pods then needs one flow there, and not one for each address.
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
