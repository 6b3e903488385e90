//! The record of connections, as a node's session reports it to the main loop.
//!
//! ```text
//!   switch: reports, counters ─▶ session/record.rs ─▶ Report::Record(Tally) ─▶ main loop ─▶ observer
//!                                       ▲                                          │
//!                                       └──────── NodeTasks::read_record ──────────┘
//! ```
//!
//! The *record* counts connections in the switches. A *reading* fetches their counters, and a
//! *tally* has the new counts of one node. The *observer* keeps them for queries.
//!
//! A connection is counted once with its verdict: where it is delivered, or where it is denied. If
//! it went to a Service, the client's node also counts it under [`Point::Balanced`], because no
//! other node knows the Service's address.
//!
//! Must not: name pods. Sessions know only addresses and OpenFlow ports.

use std::net::IpAddr;

use tokio::sync::oneshot;
use weft_compiler::Ofport;
pub(crate) use weft_compiler::internal::{Pattern, Point};
pub(crate) use weft_inspect::internal::connections::{Count, Tally};

/// The callers that wait for a fresh reading. The main loop notifies them after it has applied the
/// [`Tally`] that they come with.
pub(crate) type Readers = Vec<oneshot::Sender<()>>;

/// The reports of replicas of the proxy, each with the replica's port.
pub(crate) type ProxyReports = Vec<(Ofport, weft_requests::internal::Report)>;

/// A DNS answer that a pod has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resolved {
    /// The OpenFlow port of the pod.
    pub(crate) ofport: Ofport,
    /// The name that the pod has asked for: lower case, without a final dot, and not trusted.
    pub(crate) name: String,
    /// Its addresses, at the end of any chain of aliases.
    pub(crate) addresses: Vec<IpAddr>,
}
