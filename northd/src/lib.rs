//! Translation of Kubernetes objects to `OVN_Northbound` rows, with address management.
//!
//! ```text
//!   directory of YAML ─▶ standalone ─┐
//!   (watched)                        ├─▶ objects ─▶ index ─▶ rows ─▶ keeper ─▶ database
//!   API server ─────────▶ kubernetes ┘              (pure)                     (transactions)
//!   (watched)
//! ```
//!
//! [`index`] is the translation: plain objects in, typed rows out, no IO. [`standalone`] feeds it
//! from files, [`kubernetes`] from an API server. [`allocation`] is independent of them: it
//! allocates addresses and tags for rows that users write.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub mod allocation;
pub mod diagnostic;
mod global;
pub mod index;
pub mod inquiry;
mod inventory;
mod keeper;
pub mod kubernetes;
mod legacy;
mod northbound;
mod problem_log;
mod reports;
pub mod standalone;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::index::edge::bgp::{Origin, RouteTable, Session};
    pub use crate::index::explain::{
        labels_of_pod, migration_progress, node_with, ports_with_labels,
    };
    pub use crate::index::ipam::addresses::node_block_length;
    pub use crate::index::objects::annotations::NETWORKS as SECONDARY_NETWORKS;
    pub use crate::index::policies::bystanders::{Bystanders, Likeness};
    pub use crate::index::policies::cilium::Finding as CiliumFinding;
    pub use crate::index::policies::cilium::selector::Conditions as CiliumSelector;
    pub use crate::index::resource::{Custom, Resource};
    pub use crate::index::row::Row;
    pub use crate::index::services::written_source_ranges;
    pub use crate::index::trial::Trial;
    pub use crate::inventory::Inventory;
    pub use crate::inventory::workload::Workload;
    pub use crate::kubernetes::client::connect_with_limits;
    pub use crate::kubernetes::inventory::list_cluster;
    pub use crate::kubernetes::kubelet::api_servers_of_kubelet;
    pub use crate::kubernetes::run::{Replica, run_replica};
    pub use crate::reports::Reports;
    pub use crate::standalone::manifest::repository::read_manifests;
    pub use crate::standalone::run::{Outputs, run_from_files};

    /// Like [`Index::apply`](crate::index::Index::apply), for an object of any kind.
    pub fn apply(index: &mut crate::index::Index, object: Resource) {
        index.apply_resource(object);
    }

    /// Like [`Index::translate`](crate::index::Index::translate), with the rows as weft holds them.
    pub fn translate(index: &mut crate::index::Index) -> Vec<weft_schema::internal::RowUpdate> {
        let updates = index.step().changes.into_iter().filter_map(|it| {
            let is_written = it.new.is_some();
            Some(it.new.or(it.old)?.into_update(is_written))
        });
        updates.collect()
    }

    /// Returns whether a printed [`Diagnostic`](crate::Diagnostic) only reports an ignored input.
    #[must_use]
    pub fn is_ignored(line: &str) -> bool {
        line.contains(crate::diagnostic::IGNORED)
    }

    /// Like [`Index::new`](crate::index::Index::new), with features.
    ///
    /// # Errors
    /// The networks of the configuration cannot be used.
    pub fn index_with(
        config: crate::index::Config,
        features: weft_schema::internal::settings::Features,
    ) -> Result<crate::index::Index, crate::index::ConfigError> {
        crate::index::Index::with(config, features, Vec::new())
    }

    /// Returns the workload of a pod, such as `Deployment/web`. `None` without an owner.
    #[must_use]
    pub fn workload_of(pod: &crate::index::Pod) -> Option<&str> {
        pod.workload()
    }
}

pub use diagnostic::{Diagnostic, ObjectRef};
pub use keeper::DatabaseError;
pub use standalone::{Config, Error, run_standalone};
