//! Typed tables of `OVN_Northbound` and `Open_vSwitch`, through which weft's crates exchange data.
//!
//! ```text
//!   northd ──▶ nb::LogicalSwitchPort ──▶ weft_ovsdb::Row ──▶ nb::LogicalSwitchPort ──▶ compiler
//!             a Rust struct per table     as the database       the same struct, checked
//!                                         stores and sends it
//! ```
//!
//! Each table has a file with one [`table!`](table) block. The block defines the struct, the
//! conversion from and to rows, and the schema of the table. weft's northbound database serves the
//! schema that these blocks define ([`nb::database_schema`]), so structs and schema cannot differ.
//!
//! - [`nb`]: all tables of OVN's northbound schema, and [`nb::show()`], the text of
//!   `ovn-nbctl show`.
//! - [`vswitch`]: the tables and columns of a node's `Open_vSwitch` that weft uses.
//! - [`keys`]: keys of `external_ids` and `options` that several crates use.
//! - [`health_check`]: health checks of load balancers, and their results.
//! - [`secondary`]: settings of a pod's secondary interfaces.
//! - [`node_health`]: addresses that carry a node's answer to external load balancers.
//! - [`host_ports`]: ports that nodes never send to Services.
//! - [`service`]: options of a Service's load balancer that OVN does not have, and fixed addresses.
//! - [`shared`]: one copy of a typed row for all parts of a process.
//! - [`RowId`]: row UUIDs derived from names.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub mod column;
pub mod health_check;
mod held;
pub mod host_ports;
#[doc(hidden)]
pub mod internal;
pub mod keys;
mod legacy;
pub mod nb;
pub mod node_health;
mod row_id;
pub mod secondary;
pub mod service;
pub mod shared;
pub mod table;
mod text;
pub mod tier;
pub mod vswitch;
mod words;

pub use column::ColumnError;
pub use row_id::RowId;
pub use table::Table;

/// The previous path of [`health_check`].
#[deprecated(note = "renamed to `health_check`")]
pub mod health {
    pub use crate::health_check::{
        CheckedEndpoint as Watched, Endpoint, OFFLINE, Pace, Protocol,
        checked_endpoints as watched, is_about, offline, set_offline,
    };
}
