//! Mirrors: copies of the packets that a switch port sends or receives (`Mirror`, `Mirror_Rule`).
//!
//! Flows make the copies of all types, so rules work with each, and nested ports can be mirrored.
//! The receiver of the copies is the *sink*.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the values |
//! | `row.rs` | reads the rows, and lists the tunnels that each node needs |
//! | `flow.rs` | writes the flows on the nodes of mirrored ports and of sinks |
//!
//! Invariant: a copy enters no logical pipeline, so it is never copied or forwarded again.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
