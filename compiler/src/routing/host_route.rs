//! Host routes: addresses of a switch that its router routes one by one, such as those of pods.
//!
//! | file | job |
//! | --- | --- |
//! | `row.rs` | finds these addresses |
//! | `flow.rs` | writes their flows |
//!
//! Must not: import `flow.rs` from `row.rs`.

pub(crate) mod flow;
pub(crate) mod row;
