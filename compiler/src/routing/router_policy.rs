//! Policies of routers (`Logical_Router_Policy`), and the egress addresses that they can select.
//! docs/design/edge.md gives the reasons.
//!
//! An *egress address* is the fixed source with which the packets of some ports leave the cluster.
//! A policy *reroutes* these packets from their own node's host to the
//! [holder](crate::edge::holder) of the address. There a `NAT` row replaces their source.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the values |
//! | `row.rs` | reads the rows, and chooses the egress address of each port |
//! | `rule.rs` | writes the flows of policies without an egress address |
//! | `flow.rs` | writes the flows on the node of a port with one |
//! | `translation.rs` | writes the flows on the candidates for an address |
//!
//! Must not: give a candidate a flow for each port.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
pub(crate) mod rule;
pub(crate) mod translation;
