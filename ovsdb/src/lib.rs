//! OVSDB (RFC 7047 and Open vSwitch's extensions): values, schema, transaction engine, client,
//! server.
//!
//! ```text
//!            Connection ── wire ──▶ client ── JSON over weft-stream ──▶ any ovsdb-server
//! callers ─▶ (transact,
//!             monitor)  ── local ─▶ Server ──▶ Database (pure engine)
//!                                     ▲  └─deltas─▶ storage ─▶ a file that ovsdb-tool reads
//!            ovn-nbctl, ovsdb-client ─┘ punix:, ptcp:, pssl:
//! ```
//!
//! [`Connection`] is the one interface: over the wire, or in process, where no JSON is involved and
//! rows are shared with the database. Nothing here knows a table by name, but for `_Server`'s own.
//!
//! The feature `io`, on by default, adds connections, clients, the server and database files.
//! Without it the crate is pure: values, schemas, the transaction engine and the wire's codec, with
//! neither tokio nor rustls: `weft-ovsdb = { version = "…", default-features = false }`.
//!
//! Must not: know what a database is used for.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]
#![cfg_attr(
    not(feature = "io"),
    allow(
        dead_code,
        unreachable_pub,
        unused_imports,
        reason = "the server and the file format use more of the pure parts than the public API shows"
    )
)]

#[cfg(feature = "io")]
mod client;
#[cfg(feature = "io")]
mod connection;
mod database;
mod error;
#[cfg(test)]
mod fixture;
mod framing;
mod json;
mod jsonrpc;
#[cfg(feature = "io")]
mod mailbox;
mod monitor;
mod notation;
mod operation;
#[cfg(feature = "io")]
mod record;
mod row;
mod schema;
#[cfg(feature = "io")]
mod server;
#[cfg(feature = "io")]
mod storage;
mod value;
#[cfg(feature = "io")]
mod watch;
pub mod wire;

#[cfg(feature = "io")]
pub use connection::{ConnectOptions, Connection, Lock, Monitor};
pub use database::{Committed, CommittedRow, Database};
#[cfg(feature = "io")]
pub use error::Error;
pub use error::TransactionError;
pub use monitor::{Event, MonitorTable};
pub use notation::NotationError;
pub use operation::{Condition, Function, Mutation, Mutator, Operation, OperationResult, Until};
pub use row::{Row, RowChange};
pub use schema::{
    BaseType, ColumnSchema, ColumnType, DatabaseSchema, Misfit, RefType, SchemaError, TableSchema,
};
#[cfg(feature = "io")]
pub use server::{Access, ListenOptions, Listening, Server};
#[cfg(feature = "io")]
pub use storage::{Compaction, StorageError, Stored};
pub use uuid::Uuid;
pub use value::{Atom, AtomType, Datum, Map, Real, Set};
#[cfg(feature = "io")]
pub use weft_stream::{OVSDB_PORT as DEFAULT_PORT, Passive, Remote, RemoteError, Tls, TlsClient};

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "io")]
    pub use crate::connection::{await_grant, connect_to_leader, monitor_without_copy, vouch};
    pub use crate::database::fingerprint::derived;
    pub use crate::database::rows::{PackedRow, Packing};
    #[cfg(feature = "io")]
    pub use crate::server::{pack_rows, restrict, serve_client, serve_derived};
}
