//! Everything that weft needs from its own Kubernetes cluster before it can control nodes:
//! configuration, certificates, node setup and leader election.
//!
//! ```text
//!  Secret weft-authorities ──▶ Trust ──▶ the controller's own certificate (files)
//!  (created if missing)          └─────▶ signing ◀── CertificateSigningRequest ◀── request ─┐
//!  Nodes ──────────────────────────────▶ plan ─▶ one Job per node, from CronJob weft-setup ─┘ (runs on the node)
//!  hosts that do not answer ─▶ repair: condition of the Node, and a new Job
//!  ConfigMap weft ─▶ Configuration: networks, for the controller and for node setup
//!  Leases ─▶ Candidate: which replicas run, which one leads, and which one keeps each node
//!  HTTP rules ─▶ proxy: ConfigMap weft-http-rules, and the replicas of the proxy's Deployments
//!  ports without an interface ─▶ StrandedPods: restarts or reports the pods that run without a network
//! ```
//!
//! The reasons for this design are in `docs/design/kubernetes.md`.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub mod configuration;
mod egress;
mod events;
pub mod lease;
mod password;
mod proxy;
pub mod repair;
pub mod request;
pub mod setup;
mod signing;
pub mod stranded;
pub mod trust;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::configuration::InForce;
    pub use crate::configuration::defaults::{complete, in_force, pod_subnet, unknown_keys};
    pub use crate::egress::{EgressHolders, write_egress_status};
    pub use crate::lease::overdue_replicas;
    pub use crate::password::read_password;
    pub use crate::proxy::{KEY as RULES_KEY, MAP as RULES_MAP, ProxyObjects};
    pub use crate::setup::{SetupReplica, run_setup_in};
    pub use crate::stranded::stranded_pods;
}

pub use configuration::{Configuration, Settings};
#[expect(deprecated, reason = "the old path stays usable")]
pub use events::complain_of_node;
pub use events::warn_about_node;
pub use lease::{Acknowledged, Candidate, LeaseError, Standing};
pub use repair::{HostState, Hosts, repair_hosts};
pub use request::{RequestError, request_certificate};
pub use setup::run_setup;
pub use stranded::{StrandedPods, UnattachedPod};
pub use trust::{Trust, TrustError};
