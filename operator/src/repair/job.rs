//! Deletes the setup Job of a node, so that the leader sets the node up again.
//!
//! Must not: delete a Job that runs.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::{Api, ResourceExt as _};

use crate::setup::condition;

/// Deletes the Job of a node if it has ended. Returns false if there is none, if it runs, or if it
/// has just ended.
pub(super) async fn delete_finished(
    nodes: &Api<Node>,
    jobs: &Api<Job>,
    name: &str,
) -> Result<bool, kube::Error> {
    let Some(node) = nodes.get_opt(name).await? else {
        return Ok(false);
    };
    let jobs_of_node = ListParams::default().labels(&condition::job_selector(&node));
    let own = jobs.list(&jobs_of_node).await?.items;
    let now = k8s_openapi::jiff::Timestamp::now().as_second();
    if own.is_empty() || !own.iter().all(|job| has_ended(job, now)) {
        return Ok(false);
    }
    for job in own {
        // Foreground deletion, as in node setup: the next Job waits until this one's pod is gone.
        let only_this = DeleteParams::foreground().preconditions(Preconditions {
            uid: job.uid(),
            resource_version: None,
        });
        jobs.delete_opt(&job.name_any(), &only_this).await?;
    }
    Ok(true)
}

/// Returns whether a Job has succeeded or failed. One that succeeded a moment ago may have repaired
/// the host. `now` is in seconds since 1970.
fn has_ended(job: &Job, now: i64) -> bool {
    let Some(status) = &job.status else {
        return false;
    };
    let ended_at = status
        .completion_time
        .as_ref()
        .map(|time| time.0.as_second());
    let has_failed = || {
        let mut conditions = status.conditions.iter().flatten();
        conditions.any(|it| it.type_ == "Failed" && it.status == "True")
    };
    job.metadata.deletion_timestamp.is_none()
        && ended_at.map_or_else(has_failed, |at| now.saturating_sub(at) >= SETTLE_SECONDS)
}

/// Time in which a probe shows whether a set-up has helped.
const SETTLE_SECONDS: i64 = 30;
