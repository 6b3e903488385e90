//! Kubernetes mode: objects come from an API server instead of a directory of YAML.
//!
//! ```text
//!                ┌──────────────────── run_kubernetes: one task owns it all ───────────────────┐
//!  API server ──[watches]────▶ Listing ─▶ Index ──rows──▶ Keeper ──transact──▶ database         │
//!             ◀─[patches]────── Notes ◀────┘ ▲                                                  │
//!                └────────────────│──────────┘ written: the pod gets its port                  ─┘
//! ```
//!
//! The index translates objects into rows, and keeps only the fields that it uses. `Listing` finds
//! the objects that were deleted while a watch was interrupted. *Notes* are the annotations and
//! status fields that weft writes, such as a pod's address.
//!
//! Invariants:
//! - Nothing is translated before every kind was listed once. Otherwise a new pod could get an
//!   address that another pod has.
//! - While the API server is unreachable, no row changes.
//! - A pod gets its port only after its address is stored in an annotation.
//! - The index and the watches outlive a change of the leader.
//!
//! Must not: interpret objects (the index does), or depend on the `kubernetes` Service, which weft
//! itself provides.

mod catalog;
mod catch_up;
pub(crate) mod client;
mod events;
pub(crate) mod inventory;
pub(crate) mod kubelet;
mod listing;
mod notes;
mod optional;
pub(crate) mod pod;
mod recording;
mod removal;
mod revision;
pub(crate) mod run;
mod watch;

pub use kube::Client;

pub use client::{ClientError, Way, connect};
pub use recording::{Player, PlayerError};
pub use removal::{RemovalError, clean_up};
pub use run::{Config, Error, run_kubernetes, run_kubernetes_with};
