//! Address translation (NAT) on routers, from its rows to its flows.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | a translation as a value |
//! | `row.rs` | parses and validates the rows |
//! | `gateway.rs` | finds the hairpin packets of a gateway port |
//! | `flow.rs` | writes the flows |
//!
//! Must not: import `flow.rs` from `row.rs`, or either from `model.rs`.

pub(crate) mod flow;
mod gateway;
pub(crate) mod model;
pub(crate) mod row;
