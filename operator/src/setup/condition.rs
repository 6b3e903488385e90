//! The Node condition `NetworkUnavailable`, and what it records about the node's host.
//!
//! | status | reason | written when |
//! | --- | --- | --- |
//! | false | `WeftIsSetUp` | a setup Job of the current boot has succeeded |
//! | false | `WeftHostAnswers` | the node's host has answered a probe |
//! | true | `WeftHostMissing` | the host is not connected to the network, for example after a boot |
//! | true | `WeftHostSilent` | the host no longer answers probes ([`repair`](crate::repair)) |
//!
//! The messages of `WeftHostMissing` and `WeftIsSetUp` record whether the host has answered before,
//! so that a boot does not erase it.
//!
//! The *host* is the node's own network stack, which the controller probes through the pod network.
//! Some clouds create nodes with this condition set to true. A taint keeps pods away while it is
//! true.
//!
//! A completed Job shows that the node was set up, not whether its network still works. So a Job
//! does not end `WeftHostSilent`; an answer does.

use futures::future::join_all;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, NodeCondition};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tracing::warn;
use weft_schema::internal::migration::Stage;
use weft_stream::internal::note_retry;

use super::NODE;
use super::boots::{Boots, Change};
use super::plan::SetupNode;

/// Why a node's network is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    reason: &'static str,
    /// A sentence without a full stop. It names the node.
    pub(crate) message: String,
}

impl Fault {
    /// The host is not connected to the network.
    pub(crate) fn missing(node: &str) -> Fault {
        Fault {
            reason: MISSING,
            message: format!("host of {node} is not connected: the node is not set up"),
        }
    }

    /// The host does not answer, for this reason.
    pub(crate) fn silent(node: &str, reason: &str) -> Fault {
        Fault {
            reason: SILENT,
            message: format!("host of {node} does not answer: {reason}"),
        }
    }
}

/// Writes the changes that boots and setup Jobs have caused. Returns whether all are written.
pub(super) async fn record(
    nodes: &Api<Node>,
    boots: &mut Boots,
    due: Vec<(&SetupNode, Change)>,
) -> bool {
    let mut is_complete = true;
    for some in due.chunks(AT_A_TIME) {
        let writes = some
            .iter()
            .map(|(node, change)| apply(nodes, &node.name, change));
        for ((node, change), outcome) in some.iter().zip(join_all(writes).await) {
            match outcome {
                Ok(()) => boots.has_written(node, change.clone()),
                Err(error) => {
                    warn!(%error, node = node.name, "cannot write Node condition {CONDITION}; retrying");
                    note_retry(format_args!("write Node condition {CONDITION}"), &error);
                    is_complete = false;
                }
            }
        }
    }
    is_complete
}

async fn apply(nodes: &Api<Node>, name: &str, change: &Change) -> Result<(), kube::Error> {
    match change {
        Change::Missing(_) => set_missing(nodes, name).await,
        Change::SetUp(_) => end_setup(nodes, name).await,
    }
}

/// Records that a node has booted, so its host is no longer connected.
pub(crate) async fn set_missing(nodes: &Api<Node>, name: &str) -> Result<(), kube::Error> {
    set(nodes, name, &Fault::missing(name), false).await?;
    Ok(())
}

/// Returns the node that a setup Job runs on.
pub(super) fn node_of(job: &Job) -> Option<&str> {
    let pod = job.spec.as_ref()?.template.spec.as_ref()?;
    pod.node_name.as_deref()
}

/// Returns whether a setup Job has succeeded. One that is being deleted no longer counts, because
/// its node will be set up again.
pub(super) fn is_done(job: &Job) -> bool {
    job.metadata.deletion_timestamp.is_none()
        && job.status.as_ref().and_then(|status| status.succeeded) > Some(0)
}

/// Returns the label selector for the setup Jobs of a node.
pub(crate) fn job_selector(node: &Node) -> String {
    format!("{NODE}={}", SetupNode::of(node).label())
}

/// Returns whether a condition says that the node's host has answered, and is silent or missing
/// now.
pub(super) fn has_lost_host(condition: &NodeCondition) -> bool {
    condition.type_ == CONDITION && condition.status == "True" && has_answered(condition)
}

/// Returns whether a condition says that the node's network is available.
pub(super) fn is_available(condition: &NodeCondition) -> bool {
    condition.type_ == CONDITION && condition.status == "False"
}

/// Returns whether the condition records that the host has ever answered.
fn has_answered(condition: &NodeCondition) -> bool {
    let message = condition.message.as_deref().unwrap_or_default();
    matches!(condition.reason.as_deref(), Some(ANSWERS | SILENT)) || message.ends_with(HAS_ANSWERED)
}

/// Returns the message for a reason that does not show itself whether the host has answered.
fn with_history(message: &str, has_answered: bool) -> String {
    [message, if has_answered { HAS_ANSWERED } else { "" }].concat()
}

/// Records that a setup Job has succeeded.
pub(crate) async fn end_setup(nodes: &Api<Node>, name: &str) -> Result<(), kube::Error> {
    let Some(current) = read(nodes, name).await? else {
        return Ok(());
    };
    if current.status == "False" || current.reason.as_deref() == Some(SILENT) {
        return Ok(());
    }
    let message = with_history("weft has set this node up", has_answered(&current));
    write(nodes, name, &current, ("False", SET_UP, &message)).await
}

/// Records that the node's host answers.
pub(crate) async fn confirm(nodes: &Api<Node>, name: &str) -> Result<(), kube::Error> {
    let Some(current) = read(nodes, name).await? else {
        return Ok(());
    };
    if current.status == "False" && current.reason.as_deref() == Some(ANSWERS) {
        return Ok(());
    }
    let message = "the host of this node answers weft";
    write(nodes, name, &current, ("False", ANSWERS, message)).await
}

/// Sets the condition to true. Returns false if the host is silent and has never answered: neither
/// according to the caller (`has_worked`) nor to the condition.
pub(crate) async fn set(
    nodes: &Api<Node>,
    name: &str,
    fault: &Fault,
    has_worked: bool,
) -> Result<bool, kube::Error> {
    let Some(node) = nodes.get_opt(name).await? else {
        return Ok(true);
    };
    // The node still works with the network that weft is to replace, so pods may be scheduled
    // there.
    if Stage::recorded(node.metadata.annotations.as_ref()) == Some(Stage::Installing) {
        return Ok(true);
    }
    let current = condition_of(node);
    let has_worked = has_worked || has_answered(&current);
    if fault.reason == SILENT && !has_worked {
        // The host is connected, so it is no longer missing.
        end_setup(nodes, name).await?;
        return Ok(false);
    }
    let message = with_history(&fault.message, has_worked && fault.reason == MISSING);
    let is_written = current.status == "True"
        && current.reason.as_deref() == Some(fault.reason)
        && current.message.as_ref() == Some(&message);
    if !is_written {
        let value = ("True", fault.reason, &*message);
        write(nodes, name, &current, value).await?;
    }
    Ok(true)
}

/// Returns the condition; an empty one if the node does not have it, and `None` if the node does
/// not exist.
async fn read(nodes: &Api<Node>, name: &str) -> Result<Option<NodeCondition>, kube::Error> {
    Ok(nodes.get_opt(name).await?.map(condition_of))
}

fn condition_of(node: Node) -> NodeCondition {
    let conditions = node.status.and_then(|status| status.conditions);
    let mut conditions = conditions.into_iter().flatten();
    let found = conditions.find(|it| it.type_ == CONDITION);
    found.unwrap_or_default()
}

async fn write(
    nodes: &Api<Node>,
    name: &str,
    current: &NodeCondition,
    (status, reason, message): (&str, &str, &str),
) -> Result<(), kube::Error> {
    let now = k8s_openapi::jiff::Timestamp::now().to_string();
    let since = current.last_transition_time.as_ref();
    let since = since.filter(|_| current.status == status);
    let condition = json!({
        "type": CONDITION,
        "status": status,
        "reason": reason,
        "message": message,
        "lastHeartbeatTime": now,
        "lastTransitionTime": since.map_or_else(|| now.clone(), |since| since.0.to_string()),
    });
    // A strategic merge patch replaces only the condition of this type. The others belong to the
    // kubelet.
    let patch = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    nodes
        .patch_status(name, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// Number of nodes that are written concurrently.
const AT_A_TIME: usize = 16;
const CONDITION: &str = "NetworkUnavailable";
const SET_UP: &str = "WeftIsSetUp";
const ANSWERS: &str = "WeftHostAnswers";
const MISSING: &str = "WeftHostMissing";
const SILENT: &str = "WeftHostSilent";
/// End of a message, if the host has answered at an earlier time.
const HAS_ANSWERED: &str = "; its host has answered before";
