//! Access control lists (ACLs), from their rows to their flows.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | an ACL as a value |
//! | `row.rs` | parses and validates the rows, and finds the members of the sets that they name |
//! | `flow.rs` | writes the flows |
//!
//! Must not: import `flow.rs` from `row.rs`, or either from `model.rs`.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
