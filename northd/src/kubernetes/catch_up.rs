//! Makes sure that a new leader knows every address that its predecessor has stored on a pod.
//!
//! The watch of pods may lag, for example after a restart of the API server. A leader that missed
//! an annotation would give the same address to another pod. So it writes a *marker*, an annotation
//! on its own pod, and waits until the watch reports it. All earlier changes have arrived by then.
//!
//! If the replica has no pod, or the marker does not arrive, the caller lists the objects again.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{PartialObjectMeta, Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::time::sleep;
use tracing::warn;

use super::revision;

pub(super) struct CatchUp {
    /// The pods of this replica's namespace, and the name of its own.
    pod: Option<(Api<PartialObjectMeta<Pod>>, String)>,
    /// The latest revision of a pod that the watch has reported.
    reached: i64,
    state: State,
}

enum State {
    Idle,
    /// Ends with the marker's revision, or `None` if there can be no marker.
    Marking(BoxFuture<'static, Option<i64>>),
    /// The marker has this revision. The future ends when the wait for it does.
    Waiting(i64, BoxFuture<'static, ()>),
}

pub(super) enum Progress {
    /// The marker is written.
    Marked,
    /// Only a new list shows what the previous leader has stored.
    Failed,
}

impl CatchUp {
    /// `pod` is the namespace and the name of this replica's pod.
    pub(super) fn new(client: Client, pod: Option<(String, String)>) -> Self {
        Self {
            pod: pod.map(|(namespace, name)| (Api::namespaced(client, &namespace), name)),
            reached: 0,
            state: State::Idle,
        }
    }

    pub(super) fn begin(&mut self) {
        self.state = State::Marking(mark(self.pod.clone()).boxed());
    }

    pub(super) fn cancel(&mut self) {
        self.state = State::Idle;
    }

    /// Records the revision of a change of a pod.
    pub(super) fn reach(&mut self, revision: i64) {
        self.reached = self.reached.max(revision);
    }

    /// Returns true once, when the marker has arrived.
    pub(super) fn take_done(&mut self) -> bool {
        let is_done = matches!(self.state, State::Waiting(marker, _) if marker <= self.reached);
        if is_done {
            self.state = State::Idle;
        }
        is_done
    }

    /// Waits for the next step. Never ends unless [`CatchUp::begin`] was called. Cancel-safe.
    pub(super) async fn next(&mut self) -> Progress {
        match &mut self.state {
            State::Idle => std::future::pending().await,
            State::Marking(marking) => {
                if let Some(marker) = marking.await {
                    self.state = State::Waiting(marker, sleep(WAIT_MAX).boxed());
                    return Progress::Marked;
                }
            }
            State::Waiting(_, wait) => {
                wait.await;
                warn!("API server: the watch of pods lags by {WAIT_MAX:?}; listing all objects");
            }
        }
        self.state = State::Idle;
        Progress::Failed
    }
}

async fn mark(pod: Option<(Api<PartialObjectMeta<Pod>>, String)>) -> Option<i64> {
    let (pods, name) = pod?;
    loop {
        let now = Timestamp::now().to_string();
        let patch = Patch::Merge(json!({"metadata": {"annotations": {MARKER: now}}}));
        let terms = PatchParams::default();
        match pods.patch_status(&name, &terms, &patch).await {
            Ok(pod) => return Some(revision::of(&pod.metadata)).filter(|it| *it > 0),
            Err(kube::Error::Api(status)) if status.code != 429 && status.code < 500 => {
                let reason = status.message;
                warn!(
                    pod = name,
                    reason, "cannot write {MARKER}; listing all objects"
                );
                return None;
            }
            Err(error) => warn!(%error, pod = name, "cannot write {MARKER}; retrying"),
        }
        sleep(RETRY_PERIOD).await;
    }
}

/// Annotation on a replica's pod: the time at which it last became the leader.
const MARKER: &str = "weft.dev/leads-since";
/// Time that the watch may take to report the marker.
const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_PERIOD: Duration = Duration::from_secs(1);
