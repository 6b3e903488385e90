//! Decides which setup Jobs to create and which to delete.
//!
//! The goal is one current Job for each node, and none for nodes that no longer exist. The caller
//! takes the returned steps and plans again, until there are none.
//!
//! | reason for a new setup | when |
//! | --- | --- |
//! | the node joined or booted, its address changed, its certificate is due, or its Job was deleted | at once |
//! | the node moves to weft or back, during a migration | at once |
//! | another configuration | at once: the controllers apply it at once too, and each node must fit them |
//! | another version (upgrade, CAs), and the node was not ready for [`DOWN_AFTER`] | at once: no network that works is at risk |
//! | another version, and the node is ready | in its turn: one node first, then a tenth of the nodes at a time |
//!
//! A node is ready if its kubelet says so and its host answers. The next nodes have their turn when
//! all earlier ones are set up and ready, and the first one has been so for [`PROVEN_AFTER`]. So a
//! version that fails stops at its first nodes. Nodes do not wait for a node that was not ready
//! before its setup began: it is down, or it is joining. They do wait for a host that has stopped
//! answering, because its repair or a boot begins another setup. If the nodes are to trust other
//! CAs, they wait for a setup that fails no longer than [`AWAITED_MAX`].
//!
//! Invariant: a node never has two Jobs at a time, because they would undo each other's work.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use weft_schema::internal::cover::NOT_SET_UP;
use weft_schema::internal::migration::Stage;
use weft_schema::internal::node::own_addresses;

use super::{AUTHORITIES, BOOT, NODE, STATE};
use crate::trust::{VALID, digest};

/// The properties of a node that its setup depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SetupNode {
    pub(super) name: String,
    pub(super) uid: String,
    /// Boot ID, which changes with every boot. Empty until the kubelet has reported it. Until then,
    /// the node gets no Job.
    pub(super) boot: String,
    /// Addresses of the node's database and switch, and of its tunnels: its [`own_addresses`].
    pub(super) addresses: Vec<String>,
    /// Time since which the node is not ready, in seconds since 1970. `None` if it is ready.
    pub(super) unready_since: Option<i64>,
    /// True if its host has answered probes, and is silent or missing now.
    pub(super) has_lost_host: bool,
    /// True if it has the condition `NetworkUnavailable` with the status false.
    pub(super) is_available: bool,
    /// True if it has the taint `weft.dev/not-set-up`.
    pub(super) is_tainted: bool,
    /// The stage of a migration that its label asks for: new pods start on the old network, or on
    /// weft. `None` without a migration.
    pub(super) wanted: Option<Stage>,
    /// The stage in its annotation.
    pub(super) reached: Option<Stage>,
}

/// An existing setup Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SetupJob {
    /// Name of the Job: `weft-setup-HASH-SECONDS`, with a hash of all that the setup depends on,
    /// and the time of creation.
    pub(super) name: String,
    /// [`SetupNode::label`].
    pub(super) node: String,
    /// [`SetupNode::state`] when the Job was created. `None` if an earlier version of weft created
    /// the Job.
    pub(super) state: Option<String>,
    /// [`Target::authorities_label`] when the Job was created. `None` if an earlier version of weft
    /// created the Job.
    pub(super) authorities: Option<String>,
    /// [`SetupNode::boot_label`] when the Job was created. `None` if an earlier version of weft
    /// created the Job.
    pub(super) boot: Option<String>,
    /// Time at which the Job succeeded, in seconds since 1970. `None` if it has not.
    pub(super) succeeded: Option<i64>,
    /// Time at which the Job was deleted, in seconds since 1970. The Job exists until its pod has
    /// ended.
    pub(super) deleted: Option<i64>,
}

/// The setup that all nodes must have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target<'a> {
    /// A text that changes when all nodes must be set up again.
    pub(super) version: &'a str,
    /// CA certificates that nodes trust, as PEM.
    pub(super) authorities: &'a str,
    /// True while CAs are being replaced.
    pub(super) replaces_authorities: bool,
    /// A text that changes with the configuration.
    pub(super) settings: &'a str,
    /// Nodes with a Job that the API server refuses, each with the time of the first refusal in
    /// seconds since 1970.
    pub(super) refused: &'a BTreeMap<String, i64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<Step<'a>>,
    /// Nodes without a successful setup of the target version, by name.
    pub(super) missing: BTreeMap<&'a str, Missing>,
    /// Names of the nodes that must be set up and ready before waiting ones have their turn.
    pub(super) awaited: BTreeSet<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    /// Create a Job with this name.
    Create { node: &'a SetupNode, job: String },
    /// Delete the Job with this name.
    Delete(String),
}

/// Why a node is not set up yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    /// Other nodes come first.
    Waiting,
    /// Its setup has begun.
    Begun,
    /// Its setup has begun, and cannot end: the node is down, or the setup has failed for
    /// [`AWAITED_MAX`].
    Stuck,
}

impl Plan<'_> {
    /// Returns whether a node's current set-up has succeeded. A node without a boot ID gets no Job
    /// yet.
    pub(super) fn has_set_up(&self, node: &SetupNode) -> bool {
        !node.boot.is_empty() && !self.missing.contains_key(&*node.name)
    }

    /// Returns the number of nodes that wait for their turn.
    pub(super) fn waiting(&self) -> usize {
        let missing = self.missing.values();
        missing.filter(|why| **why == Missing::Waiting).count()
    }
}

impl Target<'_> {
    /// Returns a label value that changes when the nodes must trust other CAs.
    pub(super) fn authorities_label(&self) -> String {
        hash(&[self.authorities])
    }
}

impl SetupNode {
    pub(super) fn of(node: &core::Node) -> Self {
        let status = node.status.as_ref();
        let info = status.and_then(|status| status.node_info.as_ref());
        let addresses = status.and_then(|status| status.addresses.as_ref());
        let addresses = addresses.into_iter().flatten();
        let addresses = own_addresses(|kind| {
            let of_type = addresses.clone().filter(move |it| it.type_ == kind);
            of_type.filter_map(|it| it.address.parse().ok())
        });
        let conditions = status.and_then(|status| status.conditions.as_ref());
        let conditions = conditions.map_or(&[][..], Vec::as_slice);
        let is_known = conditions.iter().any(|it| it.type_ == "Ready");
        let faults = conditions.iter().filter(|it| match &*it.type_ {
            "Ready" => it.status != "True",
            "NetworkUnavailable" => it.status == "True",
            _ => false,
        });
        let since = faults.map(|it| {
            let changed = it.last_transition_time.as_ref();
            changed.map_or(0, |time| time.0.as_second())
        });
        Self {
            name: node.metadata.name.clone().unwrap_or_default(),
            uid: node.metadata.uid.clone().unwrap_or_default(),
            boot: info.map(|info| info.boot_id.clone()).unwrap_or_default(),
            addresses: addresses.iter().map(ToString::to_string).collect(),
            unready_since: match is_known {
                true => since.min(),
                false => Some(0),
            },
            has_lost_host: conditions.iter().any(super::condition::has_lost_host),
            is_available: conditions.iter().any(super::condition::is_available),
            is_tainted: is_tainted(node),
            wanted: None,
            reached: Stage::recorded(node.metadata.annotations.as_ref()),
        }
    }

    /// Returns whether the node has been out of service for so long that another version puts
    /// nothing at risk.
    fn is_down(&self, now: i64) -> bool {
        let since = self.unready_since;
        since.is_some_and(|since| now.saturating_sub(since) >= DOWN_AFTER)
    }

    /// Returns a label value that identifies the node. Its name may be too long for a label.
    pub(super) fn label(&self) -> String {
        hash(&[&self.uid])
    }

    /// Returns whether the setup of this node also fits `other`, which has the same name.
    pub(super) fn has_setup_of(&self, other: &Self) -> bool {
        self.fingerprint("") == other.fingerprint("")
    }

    /// Returns whether its new pods must start on the network that weft is replacing.
    pub(super) fn keeps_old_network(&self) -> bool {
        self.wanted == Some(Stage::Old)
    }

    /// Returns a hash of a text, and of the node's properties that its setup depends on. Without a
    /// migration it equals that of earlier versions, so that an upgrade goes in turns.
    fn fingerprint(&self, text: &str) -> String {
        let addresses = self.addresses.join(",");
        let mut parts = vec![&*self.uid, &self.boot, &addresses, text];
        parts.extend(self.wanted.map(Stage::name));
        hash(&parts)
    }

    /// Returns a label value that changes with every boot.
    pub(super) fn boot_label(&self) -> String {
        hash(&[&self.boot])
    }

    /// Returns the start of the names of this node's Jobs. It changes whenever the node must be set
    /// up again.
    fn job_prefix(&self, version: &str) -> String {
        format!("weft-setup-{}-", self.fingerprint(version))
    }

    /// Returns a label value that changes when this node must be set up again at once.
    pub(super) fn state(&self, target: &Target<'_>) -> String {
        self.fingerprint(target.settings)
    }
}

/// The setup of a node that has begun, or has succeeded.
struct Progress {
    /// Time at which it succeeded, in seconds since 1970. `None` if it has not.
    succeeded: Option<i64>,
    /// Time at which the setup began, in seconds since 1970.
    begun: i64,
    /// [`SetupNode::unready_since`].
    unready_since: Option<i64>,
    /// [`SetupNode::has_lost_host`].
    has_lost_host: bool,
}

impl Progress {
    /// Returns why the node is not set up yet, or `None` if it is.
    fn missing(&self, now: i64) -> Option<Missing> {
        let was_unready = self.unready_since.is_some_and(|since| since <= self.begun);
        let missing = match was_unready || is_late(self.begun, now) {
            true => Missing::Stuck,
            false => Missing::Begun,
        };
        self.succeeded.is_none().then_some(missing)
    }

    /// Returns whether waiting nodes have their turn only after this one.
    fn is_awaited(&self, replaces_authorities: bool, now: i64) -> bool {
        match self.unready_since {
            None if self.succeeded.is_some() => false,
            None => !replaces_authorities || !is_late(self.begun, now),
            // The setup may have cut the node off, or the node has broken down meanwhile. Only the
            // first must stop the others, and both look the same. So the wait has a limit.
            Some(since) => (since > self.begun || self.has_lost_host) && !is_late(since, now),
        }
    }
}

/// Returns whether a node has the taint [`NOT_SET_UP`].
pub(super) fn is_tainted(node: &core::Node) -> bool {
    let taints = node.spec.iter().flat_map(|it| &it.taints);
    taints.flatten().any(|it| it.key == NOT_SET_UP)
}

fn is_late(since: i64, now: i64) -> bool {
    now.saturating_sub(since) >= AWAITED_MAX
}

impl SetupJob {
    /// Reads a Job's metadata, which does not show whether it has succeeded.
    pub(super) fn of(metadata: &ObjectMeta) -> Self {
        let label = |key: &str| metadata.labels.as_ref()?.get(key).cloned();
        let deleted = metadata.deletion_timestamp.as_ref();
        Self {
            name: metadata.name.clone().unwrap_or_default(),
            node: label(NODE).unwrap_or_default(),
            state: label(STATE),
            authorities: label(AUTHORITIES),
            boot: label(BOOT),
            succeeded: None,
            deleted: deleted.map(|time| time.0.as_second()),
        }
    }

    fn created(&self) -> Option<i64> {
        self.name.rsplit('-').next()?.parse().ok()
    }

    /// Returns whether the certificate from this setup must be renewed.
    fn is_due(&self, now: i64) -> bool {
        let created = self.created();
        created.is_none_or(|created| now.saturating_sub(created) >= RENEWED_AFTER)
    }

    /// Returns whether only another version requires a new setup of the node.
    fn is_usable(&self, node: &SetupNode, target: &Target<'_>, now: i64) -> bool {
        let state = self.state.as_ref();
        self.deleted.is_none()
            && !self.is_due(now)
            && state.is_none_or(|state| *state == node.state(target))
    }
}

/// Returns the next steps, and the nodes that are not set up yet. `now` is in seconds since 1970.
pub(super) fn plan<'a>(
    nodes: &'a BTreeMap<String, SetupNode>,
    target: &Target<'_>,
    jobs: &[SetupJob],
    now: i64,
) -> Plan<'a> {
    let mut by_node: BTreeMap<&str, Vec<&SetupJob>> = BTreeMap::new();
    for job in jobs {
        by_node.entry(&job.node).or_default().push(job);
    }
    let replaces_authorities = target.replaces_authorities || trusts_others(jobs, target);
    let mut plan = Plan::default();
    let mut kept: BTreeSet<&str> = BTreeSet::new();
    let mut waiting = Vec::new();
    // True until a node works with the target version.
    let mut is_first = true;
    // True if such a node has worked for long enough. Nodes that trust a stolen CA do not wait for
    // that.
    let mut is_proven = replaces_authorities;
    for node in nodes.values().filter(|node| !node.boot.is_empty()) {
        let own = by_node.remove(&*node.label()).unwrap_or_default();
        let prefix = node.job_prefix(target.version);
        // The age counts because each Job also renews the node's certificate.
        let is_current = |job: &&&SetupJob| job.name.starts_with(&prefix) && !job.is_due(now);
        let current = own.iter().find(is_current);
        let begun = match current {
            Some(current) => {
                kept.insert(&current.name);
                current.created()
            }
            // An outdated Job is deleted first, and the new one is created when it is gone.
            None if own.is_empty() => {
                plan.steps.push(Step::Create {
                    node,
                    job: format!("{prefix}{now}"),
                });
                target.refused.get(&node.name).copied()
            }
            None if !node.is_down(now)
                && own.iter().all(|job| job.is_usable(node, target, now)) =>
            {
                kept.extend(own.iter().map(|job| &*job.name));
                plan.missing.insert(&node.name, Missing::Waiting);
                waiting.push((node, own));
                continue;
            }
            None => own.iter().filter_map(|job| job.deleted).min(),
        };
        let progress = Progress {
            succeeded: current.and_then(|job| job.succeeded),
            begun: begun.unwrap_or(now),
            unready_since: node.unready_since,
            has_lost_host: node.has_lost_host,
        };
        if progress.is_awaited(replaces_authorities, now) {
            plan.awaited.insert(&node.name);
        }
        if let (Some(succeeded), None) = (progress.succeeded, node.unready_since) {
            is_first = false;
            // Not since the setup began: to pull images may take longer than to notice a silent
            // host.
            is_proven |= now.saturating_sub(succeeded) >= PROVEN_AFTER;
        }
        if let Some(missing) = progress.missing(now) {
            plan.missing.insert(&node.name, missing);
        }
    }
    // The number of waiting nodes that begin now. Their old Jobs are deleted, and a later plan
    // creates the new ones.
    let turn = match (is_first, is_proven) {
        _ if !plan.awaited.is_empty() => 0,
        (true, _) => 1,
        (false, false) => 0,
        (false, true) => (nodes.len() / TURNS).max(1),
    };
    // Nodes on which the last setup failed come last. It may fail again, for a reason of their own,
    // and would hold up the others.
    waiting.sort_by_key(|(_, own)| !own.iter().any(|job| job.succeeded.is_some()));
    for (node, own) in waiting.into_iter().take(turn) {
        kept.retain(|name| own.iter().all(|job| job.name != *name));
        plan.missing.insert(&node.name, Missing::Begun);
        plan.awaited.insert(&node.name);
    }
    let outdated = jobs.iter().filter(|job| !kept.contains(&*job.name));
    let outdated = outdated.filter(|job| job.deleted.is_none());
    let outdated = outdated.map(|job| Step::Delete(job.name.clone()));
    plan.steps.extend(outdated);
    plan
}

/// Returns whether nodes that are not set up yet trust other CAs than they must.
fn trusts_others(jobs: &[SetupJob], target: &Target<'_>) -> bool {
    let wanted = target.authorities_label();
    let mut labels = jobs
        .iter()
        .filter(|job| job.deleted.is_none())
        .filter_map(|job| job.authorities.as_ref());
    labels.any(|label| *label != wanted)
}

/// Returns a hash of 16 hexadecimal digits. It distinguishes nodes and versions, but does not
/// protect against forgery.
fn hash(parts: &[&str]) -> String {
    digest(parts.iter().copied()).chars().take(16).collect()
}

/// Age in seconds at which a certificate is renewed: two thirds of its validity.
const RENEWED_AFTER: i64 = VALID as i64 * 86_400 / 3 * 2;
/// Number of turns in which the nodes after the first one are set up.
const TURNS: usize = 10;
/// Time in seconds that the first node must work with another version. It is longer than probes
/// need to notice a silent host.
const PROVEN_AFTER: i64 = 60;
/// Time in seconds after which a node that is not ready counts as out of service, rather than as
/// restarting.
const DOWN_AFTER: i64 = 300;
/// Time in seconds after which a setup counts as failed, and after which nodes no longer wait for
/// one that is not ready.
const AWAITED_MAX: i64 = 3600;

#[cfg(test)]
mod tests;
