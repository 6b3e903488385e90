//! Static routes, from their rows to their flows.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | a route as a value |
//! | `row.rs` | parses the rows, and resolves next hops |
//! | `flow.rs` | writes the flows |
//!
//! Must not: import `flow.rs` from `row.rs`, or either from `model.rs`.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
