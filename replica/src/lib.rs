//! A running weft: the northbound database, northd and the controller, composed into one process.
//!
//! ```text
//!  run             manifests ──▶ northd ──rows──▶ database ──deltas──▶ controller ──▶ nodes
//!                  nodes file ───────────────────────────────────────────▲
//!
//!  run_in_cluster  API server ─▶ northd ──rows──▶ database ──deltas──▶ controller ──▶ nodes
//!                                  └──nodes──▶ NodeAssignment ───────────▲
//!                  Leases ─▶ Membership ─Standing──▲
//! ```
//!
//! Each part is a task. When one ends, or the caller cancels, all others are cancelled and awaited.
//! The database stops after them, because they write to it until they end. In a cluster, the
//! replica then releases its Leases, so that another one takes over.
//!
//! - `cluster`: a replica in a Kubernetes cluster: configuration, certificates, leadership,
//!   restarts.
//! - `membership` and `assignment`: the group of replicas, and which nodes this replica keeps.
//! - `standby`: the controller alone, while it has the lock of the northbound database.
//! - `hosts`: the state of these nodes' hosts, for the operator.
//! - `unreachable`: Events for nodes that this replica keeps and cannot reach.
//! - `unattached`: pods that run without a network, which the leader restarts or reports.
//! - `bgp`: the speaker, with the routes of northd to the nodes that the controller knows alive.
//! - `proxy`: the problems of the HTTP proxy, and the file with its rules.
//! - `inspection`: queries of commands such as `weft trace`, and metrics.
//! - `history`: keeps the record of connections in ConfigMaps, for the replicas that follow.
//! - `southbound`: the server of the view for Neutron and `ovn-sbctl`.
//! - `northbound`: the database server. `parts` starts northd and the controller. `tasks` runs
//!   them.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod alone;
mod assignment;
mod bgp;
mod cluster;
mod egress;
mod error;
mod history;
mod hosts;
mod inspection;
mod membership;
mod networks;
mod northbound;
mod parts;
mod proxy;
mod southbound;
mod standby;
mod tasks;
mod unattached;
mod unreachable;

use std::path::PathBuf;

use tokio_util::sync::CancellationToken;
use weft_northd::{index, kubernetes};
use weft_ovsdb::Connection;
use weft_schema::internal::settings::Features;
use weft_stream::Tls;

pub use cluster::{ClusterConfig, run_in_cluster};
pub use error::Error;
pub use inspection::{ask, query_socket};
pub use northbound::{Northbound, NorthboundConfig};
pub use parts::Sessions;

use southbound::SouthboundConfig;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::alone::{run_alone, run_northd_alone};
    pub use crate::cluster::run_replica;
    pub use crate::history::store::stored_connections;
    pub use crate::networks::{check as check_configuration, index_config};
    pub use crate::southbound::SouthboundConfig;
    pub use crate::standby::run_or_stand_by;
}

/// Source of Kubernetes objects and of the list of nodes.
#[derive(Clone, Debug)]
pub enum Source {
    /// Files, which are watched.
    Files {
        /// Directory of YAML manifests.
        manifests: PathBuf,
        /// The nodes file; see [`weft_controller::nodes`].
        nodes: PathBuf,
    },
    /// An API server.
    Kubernetes(kubernetes::Way),
}

/// Configuration of [`run`].
#[derive(Clone, Debug)]
pub struct Config {
    /// Source of objects and nodes.
    pub source: Source,
    /// Networks and ports of the cluster.
    pub index: index::Config,
    /// The northbound database. Its clients may write only if the source is files. With an API
    /// server, northd alone writes the rows.
    pub northbound: NorthboundConfig,
    /// Sessions with the nodes.
    pub sessions: Sessions,
    /// Certificates for nodes that are reached over `ssl:` or `pssl:`.
    pub nodes_tls: Option<Tls>,
}

/// Runs everything in one process until cancelled, without other replicas.
///
/// # Errors
/// A part cannot start, or failed.
pub async fn run(config: Config, cancel: CancellationToken) -> Result<(), Error> {
    alone::run_alone(
        config,
        Features::default(),
        SouthboundConfig::default(),
        None,
        cancel,
    )
    .await
}

/// Runs northd alone until cancelled: it writes the rows of `source` to a northbound database.
///
/// # Errors
/// The source or the database cannot be used.
pub async fn run_northd(
    source: Source,
    index: index::Config,
    northbound: Connection,
    cancel: CancellationToken,
) -> Result<(), Error> {
    alone::run_northd_alone(source, index, Features::default(), northbound, cancel).await
}

/// Runs the controller alone until cancelled: it installs the flows of a northbound database on the
/// nodes of a nodes file.
///
/// # Errors
/// The nodes file or the database cannot be used.
pub async fn run_controller(
    nodes: PathBuf,
    sessions: Sessions,
    nodes_tls: Option<Tls>,
    northbound: Connection,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let controller = standby::Controller::new(&nodes, sessions, nodes_tls, northbound).await?;
    controller.run(SouthboundConfig::default(), cancel).await
}
