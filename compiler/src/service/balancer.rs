//! Load balancers, from their rows to their flows.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | a load balancer as a value |
//! | `row.rs` | parses the rows, and finds the switches and routers that list them |
//! | `flow.rs` | writes the flows and groups |
//!
//! Must not: import `flow.rs` from `row.rs`, or either from `model.rs`.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
