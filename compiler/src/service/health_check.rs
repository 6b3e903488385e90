//! Health checks of load balancer endpoints: from the rows to the packets that a node exchanges
//! with an endpoint.
//!
//! ```text
//!   rows ──row.rs──▶ endpoints to check ──flow.rs──▶ a flow for the answers, and a directive
//!     │                                                    │ the node's session sends the probes (probe.rs)
//!     └──row.rs──▶ offline endpoints, which get no connections ◀── written into the row by the controller
//! ```
//!
//! `schema/src/health_check.rs` describes the rows, and `controller/src/health_check.rs` how the
//! results are stored.

mod flow;
mod probe;
mod row;

pub use probe::{Answer, HealthCheck, MAC, Response, SOURCE_PORTS, SOURCE_PORTS_MASK, Token};

pub(crate) use flow::add_flows;
pub(crate) use row::CheckRows;
