//! Follows the setup Jobs: which ones have succeeded, and which ones take too long. A late Job is
//! reported with an Event on its Node that quotes the Job's last output.
//!
//! Must not: retry a Job. The kubelet does that.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::time::{Duration, Instant};
use tracing::warn;
use weft_untrusted::printable;

use super::condition;
use super::plan::{Plan, SetupJob};
use crate::events::warn_about_node;

/// The setup Jobs, as the watch reports them.
#[derive(Default)]
pub(super) struct WatchedJobs {
    /// All Jobs by name.
    all: BTreeMap<String, SetupJob>,
    /// Unfinished Jobs by name.
    unfinished: BTreeMap<String, Unfinished>,
    /// Jobs that have succeeded, by name, with the time in seconds since 1970.
    succeeded: BTreeMap<String, i64>,
    /// True once the first list is complete.
    pub(super) is_complete: bool,
    /// Nodes that others wait for.
    awaited: BTreeSet<String>,
    /// Number of the nodes that wait for them.
    waiting: usize,
    /// Nodes with a Job that the API server refuses, each with the time of the first refusal in
    /// seconds since 1970.
    pub(super) refused: BTreeMap<String, i64>,
    /// Nodes with a refusal that was reported, each with the time of its next report.
    reported: BTreeMap<String, Instant>,
}

struct Unfinished {
    node: String,
    /// Time of the next report.
    report_at: Instant,
}

impl WatchedJobs {
    /// Records the state of a Job. Returns whether it has succeeded since it was last recorded.
    /// `now` is in seconds since 1970.
    pub(super) fn observe(&mut self, job: &Job, now: i64) -> bool {
        let name = job.name_any();
        self.all.insert(name.clone(), SetupJob::of(&job.metadata));
        if condition::is_done(job) {
            self.unfinished.remove(&name);
            let completed = job
                .status
                .as_ref()
                .and_then(|status| status.completion_time.as_ref());
            let completed = completed.map_or(now, |time| time.0.as_second());
            return self.succeeded.insert(name, completed).is_none();
        }
        if let Some(node) = condition::node_of(job) {
            self.unfinished.entry(name).or_insert_with(|| Unfinished {
                node: node.to_owned(),
                report_at: after(PATIENCE),
            });
        }
        false
    }

    /// Forgets a Job that was deleted.
    pub(super) fn forget(&mut self, job: &Job) {
        let name = job.name_any();
        self.all.remove(&name);
        self.unfinished.remove(&name);
        self.succeeded.remove(&name);
    }

    /// Returns all Jobs that the watch has reported.
    pub(super) fn all(&self) -> Vec<SetupJob> {
        let all = self.all.values().cloned();
        all.map(|job| self.with_outcome(job)).collect()
    }

    /// Adds to a Job when it succeeded, which its metadata does not show.
    pub(super) fn with_outcome(&self, job: SetupJob) -> SetupJob {
        let succeeded = self.succeeded.get(&job.name).copied();
        SetupJob { succeeded, ..job }
    }

    /// Records which nodes delay others, because the report about a late Job says so.
    pub(super) fn set_waiting(&mut self, plan: &Plan<'_>) {
        self.awaited = plan.awaited.iter().map(|node| (*node).to_owned()).collect();
        self.waiting = plan.waiting();
    }

    /// Time at which [`WatchedJobs::report`] is due. `None` if no Job is unfinished.
    pub(super) fn next_report(&self) -> Option<Instant> {
        self.unfinished.values().map(|job| job.report_at).min()
    }

    /// Reports the nodes with a Job that the API server refuses, unless they were reported
    /// recently. `refused` has the reasons.
    pub(super) async fn report_refusals(
        &mut self,
        client: &Client,
        refused: &BTreeMap<&str, String>,
    ) {
        let now = Instant::now();
        self.reported.retain(|_, report_at| *report_at > now);
        self.refused.retain(|node, _| refused.contains_key(&**node));
        for (node, reason) in refused {
            self.refused
                .entry((*node).to_owned())
                .or_insert_with(super::now);
            if let Entry::Vacant(report_at) = self.reported.entry((*node).to_owned()) {
                report_at.insert(after(REPORT_PERIOD));
                let note = format!(
                    "weft: the API server refuses the Job that sets this node up: {reason}"
                );
                warn_about_node(client, node, "NotSetUp", &note).await;
            }
        }
    }

    /// Reports the Jobs that are due.
    pub(super) async fn report(&mut self, client: &Client, namespace: &str) {
        let now = Instant::now();
        let due = self.unfinished.iter_mut();
        for (name, job) in due.filter(|(_, job)| job.report_at <= now) {
            job.report_at = after(REPORT_PERIOD);
            let waiting = match self.awaited.contains(&job.node) {
                true => self.waiting,
                false => 0,
            };
            if let Err(error) = report(client, namespace, name, &job.node, waiting).await {
                warn!(%error, node = job.node, "node setup is late; its output could not be read");
            }
        }
    }
}

/// Reports a late Job. `waiting` is the number of nodes that wait for it.
async fn report(
    client: &Client,
    namespace: &str,
    job: &str,
    node: &str,
    waiting: usize,
) -> Result<(), kube::Error> {
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let of_job = ListParams::default().labels(&format!("batch.kubernetes.io/job-name={job}"));
    let pods = pods.list(&of_job).await?;
    let problem = pods.items.iter().rev().find_map(last_output);
    let problem = problem.unwrap_or_else(|| "node setup is not complete".to_owned());
    let others = match waiting {
        0 => String::new(),
        _ => format!("; {waiting} other nodes wait"),
    };
    let note =
        format!("weft: {problem}{others} (kubectl logs -n {namespace} job/{job} --all-containers)");
    warn_about_node(client, node, "NotSetUp", &note).await;
    Ok(())
}

/// Returns why a pod makes no progress: the last line of a container that ended, or the reason why
/// one does not start.
fn last_output(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers = [&status.container_statuses, &status.init_container_statuses];
    let mut containers = containers.into_iter().flatten().flatten();
    containers.find_map(|container| {
        let ended = container.last_state.iter().chain(&container.state);
        let messages = ended.filter_map(|state| state.terminated.as_ref()?.message.as_deref());
        let waiting = container.state.as_ref().and_then(|it| it.waiting.as_ref());
        let waiting = waiting.and_then(|waiting| waiting.message.as_deref());
        let mut texts = messages.chain(waiting);
        let text = texts.find(|text| !text.trim().is_empty())?;
        let line = text.lines().rev().find(|line| !line.trim().is_empty())?;
        // An Event's note is cut at its maximum length. The command at its end must fit as well.
        Some(printable(line.trim(), LINE_MAX))
    })
}

/// Returns the time that is `wait` from now.
pub(super) fn after(wait: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(wait).unwrap_or(now)
}

/// Time that a Job may take without a report. It includes pulling the images.
pub(super) const PATIENCE: Duration = Duration::from_secs(180);
/// Pause between two reports about the same node.
pub(super) const REPORT_PERIOD: Duration = Duration::from_secs(900);
/// Maximum length of a quoted line, in characters.
const LINE_MAX: usize = 130;
