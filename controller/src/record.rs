//! The record of connections, as a node's session reports it to the main loop.
//!
//! ```text
//!   switch: reports, counters ─▶ session/record.rs ─▶ Report::Record(Tally) ─▶ main loop ─▶ observer
//!                                       ▲                                          │
//!                                       └──────── NodeTasks::read_record ──────────┘
//! ```
//!
//! A connection is counted once with its verdict: where it is delivered, or where it is denied.
//! If it went to a Service, the client's node also counts it under [`Point::Balanced`], because no
//! other node knows the Service's address.
//!
//! Must not: name pods. Sessions know only addresses and OpenFlow ports.

use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::oneshot;
use weft_compiler::Ofport;
pub(crate) use weft_compiler::internal::{Pattern, Point};

/// The news of one node. A session sends at most one a second by itself, and one for each reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Time since this session began to record. `None` if the record is off.
    pub(crate) recorded_for: Option<Duration>,
    /// First packets since then that neither an entry nor a report has counted. This is a total,
    /// which replaces the previous one. It may fall slightly, when late reports arrive.
    pub(crate) missed: u64,
    /// The patterns whose counts have risen.
    pub(crate) counts: Vec<Count>,
}

/// New connections of one pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) pattern: Pattern,
    /// Connections since the pattern was last reported. At least 1.
    pub(crate) rise: u64,
    /// Time since the last of them.
    pub(crate) idle: Duration,
    /// True if the session has found the entry on the switch. The rise is then all that the entry
    /// has ever counted, and an earlier session may have reported a part of it.
    pub(crate) is_inherited: bool,
}

/// The callers that wait for a fresh reading. The main loop notifies them after it has applied the
/// [`Tally`] that they come with.
pub(crate) type Readers = Vec<oneshot::Sender<()>>;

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
