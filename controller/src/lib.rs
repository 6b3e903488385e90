//! The controller: binds logical switch ports to interfaces, and installs compiled flows on all
//! nodes, over OVSDB and OpenFlow.
//!
//! ```text
//!   northbound database            nodes (file, API)               each node
//!          │ rows                      │ names, addresses    ┌──────────────────────┐
//!          ▼                           ▼                     │ ovsdb-server         │
//!   northbound.rs ──▶ ports.rs ──▶ cluster.rs ◀── facts ──── │ chassis.rs ◀──rows──▶│ ports, br-int, tunnel
//!                                   │     ▲  └── answers ──▶ │                      │
//!                    inputs         ▼     │ acknowledged     │ ovs-vswitchd         │
//!                    weft-compiler ─┴─▶ mailbox ──▶ session ─┼─bundles, barriers───▶│ flows, groups
//!                                        per node            └──────────────────────┘
//! ```
//!
//! - [`cluster`]: the state of all nodes. It makes every decision that affects more than one node.
//! - [`chassis`] and [`session`]: the OVSDB and the OpenFlow side of one node. Like [`cluster`],
//!   they are pure state machines: they take events and the time, and return effects.
//! - [`recording`]: records and replays the events of sessions.
//! - `main_loop` and `node`: the tasks that convert bytes to events and effects to bytes.
//!
//! Invariants: an unreachable or slow node does not delay others. When the controller stops, all
//! flows stay installed.
//!
//! Must not: depend on Kubernetes, or define flows, which is the compiler's job.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::cast_possible_truncation
    )
)]

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use weft_ovsdb::Connection;
use weft_stream::Tls;

pub mod backoff;
pub mod chassis;
pub mod cluster;
mod counters;
mod examination;
mod external_ids;
mod health;
mod health_check;
mod inspector;
mod legacy;
mod mailbox;
mod main_loop;
mod maps;
mod node;
pub mod nodes;
pub mod northbound;
pub mod ports;
mod record;
pub mod recording;
mod refusals;
pub mod session;
mod southbound;
pub mod status;
mod taps;
mod turn;
mod visits;

pub use inspector::Inspector;
pub use status::Status;

use nodes::Nodes;

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::health::{Health, Reach};
    pub use crate::inspector::{ask_for_facts, with_observer};
    pub use crate::southbound::Southbound;
}

/// Configuration of a controller.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The current nodes, for example from a nodes file ([`nodes::watch`]).
    pub nodes: watch::Receiver<Nodes>,
    /// Options of the compiler.
    pub compiler: weft_compiler::Options,
    /// Unix socket that serves the [`Status`], if any. It answers each connection with one line of
    /// JSON.
    pub status_socket: Option<PathBuf>,
    /// A line for each problem of an object that the rows follow from, if another part of the
    /// program knows them. The [`Status`] has them.
    pub problems: Option<watch::Receiver<Vec<String>>>,
    /// Becomes true once another part of the program has filled the northbound database, which
    /// starts empty. Until then, or until the sender is dropped, no node is changed. `None`: the
    /// database is complete at the start.
    pub northbound_ready: Option<watch::Receiver<bool>>,
    /// Other controllers that share the nodes, if there are any.
    pub others: Option<Others>,
    /// While this is true, the controller has no session with the nodes that it keeps. It still
    /// compiles their flows. `None`: it is never paused.
    #[doc(hidden)]
    pub paused: Option<watch::Receiver<bool>>,
    /// Nodes of other controllers that this one may soon take over. It compiles their flows.
    #[doc(hidden)]
    pub inheritance: Option<watch::Receiver<std::collections::BTreeSet<weft_compiler::NodeName>>>,
    /// Receives the live nodes of the addresses that BGP can announce, from the first compilation
    /// on.
    #[doc(hidden)]
    pub next_hops: Option<watch::Sender<Option<weft_inspect::internal::NextHops>>>,
    /// Receives the changes for a southbound view.
    #[doc(hidden)]
    pub southbound: Option<southbound::Southbound>,
    /// Receives what nodes report about the pods of another pod network.
    #[doc(hidden)]
    pub pod_reports: Option<node::PodReports>,
    /// Idle time after which a node is probed. The session ends after a silence of twice this time
    /// over OVSDB, and of five times this time over OpenFlow.
    pub probe: Duration,
    /// Certificates for nodes that are reached over `ssl:`: the controller's own, and the CA of the
    /// nodes.
    pub tls: Option<Tls>,
    /// File that records every event and effect of the node sessions, if any; see [`recording`].
    pub record: Option<PathBuf>,
}

impl Config {
    /// Returns the default configuration with these nodes.
    #[must_use]
    pub fn new(nodes: watch::Receiver<Nodes>) -> Config {
        Config {
            nodes,
            compiler: weft_compiler::Options {
                keeps_logical_flows: false,
                is_first_come: true,
                ..weft_compiler::Options::default()
            },
            status_socket: None,
            problems: None,
            northbound_ready: None,
            others: None,
            paused: None,
            inheritance: None,
            next_hops: None,
            southbound: None,
            pod_reports: None,
            probe: PROBE,
            tls: None,
            record: None,
        }
    }
}

/// Progress of the controllers that share the nodes. An `nb_cfg` must stand for the same contents
/// in all of their databases.
#[derive(Clone, Debug)]
pub struct Others {
    /// Receives the latest `nb_cfg` that all nodes of this controller have acknowledged.
    pub own: watch::Sender<i64>,
    /// The latest `nb_cfg` that all nodes of the other controllers have acknowledged; `i64::MAX` if
    /// there are no others.
    pub theirs: watch::Receiver<i64>,
}

/// Why the controller cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The northbound database cannot be monitored.
    #[error("northbound database: {0}")]
    Northbound(#[source] weft_ovsdb::Error),
    /// The northbound database lacks tables or columns that the controller needs.
    #[error(transparent)]
    NorthboundSchema(#[from] northbound::SchemaMismatch),
    /// The northbound connection ended for good.
    #[error(
        "northbound database: the connection was closed; was its server stopped before the controller?"
    )]
    NorthboundClosed,
    /// The compiler panicked, and its state is lost.
    #[error("the compiler panicked: {0}; please report this with the log above")]
    Compiler(String),
    /// The recording cannot be written.
    #[error("recording {}: {source}", path.display())]
    Record {
        /// Its path.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// The status socket cannot be opened.
    #[error("status socket {}: {source}", path.display())]
    StatusSocket {
        /// Its path.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
}

/// A controller, ready to run.
#[derive(Debug)]
pub struct Controller {
    config: Config,
    northbound: Connection,
    status: watch::Sender<Status>,
    inspector: Inspector,
    requests: mpsc::Receiver<inspector::Errand>,
}

impl Controller {
    /// Creates a controller. Also returns its status, which changes while it runs.
    #[must_use]
    pub fn new(config: Config, northbound: Connection) -> (Controller, watch::Receiver<Status>) {
        let (status, seen) = watch::channel(Status::default());
        let (inspector, requests) = Inspector::new();
        (
            Controller {
                config,
                northbound,
                status,
                inspector,
                requests,
            },
            seen,
        )
    }

    /// Returns a handle for queries, which the controller answers while it runs.
    #[must_use]
    pub fn inspector(&self) -> Inspector {
        self.inspector.clone()
    }

    /// Runs until cancelled. The flows stay on the nodes.
    ///
    /// # Errors
    /// See [`Error`]. Problems of a single node or row are only logged.
    pub async fn run(self, cancel: CancellationToken) -> Result<(), Error> {
        main_loop::run(
            self.config,
            self.northbound,
            self.status,
            self.requests,
            cancel,
        )
        .await
    }
}

/// The default of `ovsdb-server` and `ovs-vswitchd`.
const PROBE: Duration = Duration::from_secs(5);
