//! The record of connections in a switch: which addresses connect to which, and how often.
//!
//! ```text
//!   delivery, denial, load balancing ─▶ table opening ─▶ table seen ─┬─ entry: counts
//!                                       (first packets)              └─ miss: report, under a meter
//! ```
//!
//! The compiler writes only the constant flows. A node's session turns reports into *entries*,
//! flows without actions whose counters it reads (`controller/src/session/record.rs`).
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the connections that an entry counts, as a value |
//! | `entry.rs` | converts reports and entries to that value, and the value to an entry |
//! | `flow.rs` | the constant flows |
//!
//! Must not: change what happens to a packet, or add a flow for a port.

pub(crate) mod entry;
pub(crate) mod flow;
pub(crate) mod model;
