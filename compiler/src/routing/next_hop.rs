//! `BFD` rows: a router port watches a next hop, and its routes apply only while that is alive.
//!
//! The session is a [watch](crate::edge::holder) whose packets leave by the router port instead of
//! the tunnel. The controller writes its result into the row's `status`, which the routes read.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | a session as a value, and the name of its watch |
//! | `row.rs` | validates the rows, and gives the port's nodes a watch |
//! | `flow.rs` | connects the watch to the router |
//! | `relay.rs` | converts the packets for an IPv6 next hop |
//!
//! Must not: import `flow.rs` from `row.rs`.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod relay;
pub(crate) mod row;
