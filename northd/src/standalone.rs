//! Stand-alone mode: objects come from a directory of YAML instead of an API server.
//!
//! The directory may contain Deployments and the enforced kinds of the table of kinds. Other kinds
//! are reported once and ignored. This module also does the work of a cluster's controllers: it
//! makes the pods of Deployments ([`Manifests`]), and gives pods a node ([`Placement`]) and a UID.
//!
//! ```text
//!                       ┌───────────────── run_standalone: one task owns it all ──────────────────┐
//!  files ──[1 wake-up]──▶ Manifests ─▶ Placement ─▶ Index ─▶ Northbound ──transact──▶ database      │
//!  nodes ──[watch]──────▶                              database ──Monitor::next──▶ Northbound       │
//!                       └─────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Invariants: the objects are a pure function of the files' contents; an object that cannot be
//! parsed counts with its last good version. Each batch of changes is one transaction.
//!
//! Must not: stop because of a bad file. Only a missing directory is an error, and only at the
//! start.

mod files;
pub(crate) mod manifest;
mod node;
mod placement;
pub(crate) mod run;
mod yaml;

pub use files::{Files, FilesError};
pub use manifest::{Manifests, Sourced, load};
pub use placement::Placement;
pub use run::{Config, Error, run_standalone, run_standalone_with};

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use super::manifest::{parse_count, reload};
}
