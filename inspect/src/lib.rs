//! Answers for operators: what is wrong, why, and what to do.
//!
//! ```text
//!  in each replica                                        in the command
//!  controller's events ─▶ Observer ─Query─▶ Facts ─JSON─▶ Facts::merge ─▶ Answer ─▶ text, JSON, page
//!                                             └─▶ metrics
//! ```
//!
//! Every replica knows the whole logical network, but only the switches of the nodes that it
//! *keeps*, which means that it programs them. So a replica returns a snapshot of facts, and
//! verdicts are made after those of all replicas were merged. A new command is a variant of
//! [`Query`], its facts in `facts.rs`, and a file in `answer/`.
//!
//! Must not: do IO or read the clock. Times are arguments, in milliseconds since the Unix epoch.

#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::indexing_slicing))]

mod answer;
mod bgp;
mod connections;
mod crossings;
mod directory;
pub mod document;
mod encryption;
pub mod exam;
mod facts;
mod gateways;
mod grid;
mod holders;
mod legacy;
mod live_migration;
pub mod metrics;
mod observer;
pub mod page;
mod placement;
mod policy;
pub mod query;
mod record;
mod reply;
mod shared;
pub mod snapshot;
mod totals;
mod trace;
mod words;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    use std::collections::BTreeMap;

    use weft_compiler::Compiler;
    use weft_compiler::internal::Update;

    pub use crate::answer::report::Report;
    pub use crate::bgp::BgpSession;
    pub use crate::crossings::{BUSY, crossings_to_probe, set_direct_paths};
    pub use crate::directory::policy_of;
    pub use crate::encryption::{EncryptionFacts, NodeEncryption};
    pub use crate::facts::{Facts, Fault, NodeFacts, PathFacts, ProblemFact, TraceFacts, Trouble};
    pub use crate::holders::NextHops;
    pub use crate::legacy::snapshot::PENDING;
    pub use crate::live_migration::Migration;
    pub use crate::observer::floods::{DroppedRequests, dropped_requests};
    pub use crate::observer::{
        candidates, set_connections, set_duplicates, set_faults, set_holder_group, set_migrations,
        set_verdicts, take_dead_translators, take_next_hops, take_router_holders,
    };
    pub use crate::page::{Controllers, render_page};
    pub use crate::placement::with_nodes;
    pub use crate::trace::http::{limits_requests, rules_of};
    pub use crate::trace::offline::{Fate, Opening, trace_all};
    pub use crate::words::{count, duration, list, whole_list};
    use crate::{Observer, Query};

    /// The record of connections: its lines, and the calls that feed and read it.
    pub mod connections {
        pub use crate::answer::connections::{add_unread_nodes, connections_of, saved};
        pub use crate::connections::{
            Condition, Connection, Connections, Coverage, Detail, End, EndKind, Follower, News,
            Outcome, Requested, RequestedKey, Rule, Selection, TraceArguments, Transport, Verdict,
        };
        pub use crate::observer::connections::{
            changes, continue_from, expect_stored, find_rules, find_rules_while, nodes_to_read,
            requested, resolved, restore, stored, tallied,
        };
        pub use crate::record::{Changes, Count, Tally};
    }

    /// Answers a query. A trace needs the compiler that has compiled the inputs. The caller adds
    /// the state of the nodes' sessions.
    #[must_use]
    pub fn facts_of(
        observer: &Observer,
        query: &Query,
        compiler: Option<&mut Compiler>,
        now_ms: u64,
    ) -> Facts {
        observer.facts(query, compiler, now_ms)
    }

    /// Notes the start of a compilation.
    pub fn begin_compilation(observer: &mut Observer, inputs: &[Update], now_ms: u64) {
        observer.begin_compilation(inputs, now_ms);
    }

    /// Policies as YAML.
    pub mod policy {
        pub use crate::policy::http::{HttpPolicy, HttpRule};
        pub use crate::policy::{Peer, Policy, Rule, Selector, comment};
    }

    /// Adds the policy that would allow a traced connection, if a NetworkPolicy denies it. `labels`
    /// takes the namespace and the name of a pod.
    pub fn add_remedy(
        snapshot: &mut Facts,
        labels: impl Fn(&str, &str) -> Option<BTreeMap<String, String>>,
    ) {
        let policy = snapshot
            .network
            .denial
            .take()
            .and_then(|it| it.remedy(labels));
        snapshot.network.remedy = policy.map(|it| it.to_string());
    }

    /// Adds the state of encryption to a snapshot.
    pub fn set_encryption(snapshot: &mut Facts, facts: EncryptionFacts) {
        snapshot.network.encryption = Some(facts);
    }

    /// Adds the BGP sessions of the replica that a snapshot is from.
    pub fn set_sessions(snapshot: &mut Facts, sessions: Vec<BgpSession>) {
        snapshot.network.sessions = sessions;
    }
}

pub use answer::{Answer, Exit};
pub use legacy::snapshot::{Fabric, Snapshot};
pub use observer::Observer;
pub use query::Query;
