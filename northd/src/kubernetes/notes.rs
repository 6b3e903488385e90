//! Notes: annotations of Pods and Nodes, and addresses in the status of Services, written to the
//! API server.
//!
//! Each annotation or field has one patch at a time. An annotation is written by Server-Side Apply,
//! so that weft owns it and not the rest of the object. Other controllers write to the list of a
//! Service's load balancer addresses too. So weft reads the Service, adds or removes its own
//! entries, and writes the list only if the Service has not changed since.
//!
//! Every patch contains the UID. So it neither creates an object that was deleted nor changes a new
//! one of the same name. A failed write is retried with back-off, and does not delay other notes.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use http::header::{ACCEPT, HeaderValue};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::{Patch, PatchParams, Request};
use kube::{Api, Client, Resource};
use serde_json::json;
use tokio::sync::mpsc;
use tracing::{debug, warn};
use weft_stream::LogLimit;
use weft_stream::internal::note_retry;
use weft_untrusted::internal::Backoff;

use super::events::Change;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::{self, Note};
use crate::keeper::BACKOFF;

/// Notes that are being written, or wait for it.
pub(super) struct Notes {
    client: Client,
    /// The latest note for each place, until it is written.
    wanted: BTreeMap<Place, Note>,
    /// Places that are written next, when fewer than `AT_A_TIME` writes run.
    waiting: VecDeque<Place>,
    writing: FuturesUnordered<BoxFuture<'static, (Note, Outcome)>>,
    /// Back-off of failed writes. Each future ends when its place can be tried again.
    resting: FuturesUnordered<BoxFuture<'static, Place>>,
    failures: BTreeMap<Place, Failure>,
    /// Receives a problem for each note that is refused repeatedly, and for each address that a
    /// Service loses.
    problems: mpsc::Sender<Change>,
}

/// An object, and the annotation or field on it.
type Place = (ObjectRef, Cow<'static, str>);

/// Failed attempts to write a note.
struct Failure {
    backoff: Backoff,
    reported: Option<Diagnostic>,
}

enum Outcome {
    Written,
    /// The object does not exist any more, or the API server finds the note invalid. Another
    /// attempt would fail too.
    Dropped,
    Failed(kube::Error),
}

impl Notes {
    pub(super) fn new(client: Client, problems: mpsc::Sender<Change>) -> Self {
        Self {
            client,
            wanted: BTreeMap::new(),
            waiting: VecDeque::new(),
            writing: FuturesUnordered::new(),
            resting: FuturesUnordered::new(),
            failures: BTreeMap::new(),
            problems,
        }
    }

    /// Queues a note. It replaces one for the same place that is not written yet.
    pub(super) fn want(&mut self, note: Note) {
        let place = (note.object.clone(), note.key.clone());
        if self.wanted.insert(place.clone(), note).is_none() {
            self.waiting.push_back(place);
        }
        self.begin();
    }

    /// Waits until notes are written, and returns all that are. One translation follows for all of
    /// them. Cancel-safe.
    pub(super) async fn next(&mut self) -> Vec<Note> {
        let mut written = vec![self.next_one().await];
        while let Some(note) = self.next_one().now_or_never() {
            written.push(note);
        }
        written
    }

    /// Waits for the next note that is written. Cancel-safe.
    async fn next_one(&mut self) -> Note {
        loop {
            let (note, outcome) = tokio::select! {
                Some(ended) = self.writing.next() => ended,
                Some(place) = self.resting.next() => {
                    self.waiting.push_back(place);
                    self.begin();
                    continue;
                }
                else => return std::future::pending().await,
            };
            let place = (note.object.clone(), note.key.clone());
            if let Outcome::Failed(error) = outcome {
                self.rest(place, &error);
                self.begin();
                continue;
            }
            if let Some(problem) = self.failures.remove(&place).and_then(|it| it.reported) {
                let _ = self.problems.try_send(Change::Resolved(problem));
            }
            let is_latest = self.wanted.get(&place) == Some(&note);
            if is_latest {
                self.wanted.remove(&place);
            } else {
                self.waiting.push_back(place);
            }
            self.begin();
            match outcome {
                Outcome::Written => return note,
                _ => debug!(object = %note.object, "API server: the note was dropped"),
            }
        }
    }

    /// Schedules another attempt.
    fn rest(&mut self, place: Place, error: &kube::Error) {
        let failure = self.failures.entry(place.clone()).or_insert(Failure {
            backoff: BACKOFF,
            reported: None,
        });
        let wait = failure.backoff.fail_with_jitter(rand::random());
        let (object, key) = &place;
        if let Some(permit) = FAILURES.permit(Instant::now()) {
            let withheld = permit.withheld;
            warn!(%error, %object, ?wait, withheld, "API server: not written; trying again");
        }
        // Writes to a busy Service often meet a conflict, and succeed at the next attempt.
        if failure.backoff.failures() >= REPORTED_AFTER {
            note_failure(object, key, error);
        }
        if let kube::Error::Api(status) = error
            && failure.backoff.failures() == REPORTED_AFTER
        {
            let why = format!(
                "the API server does not let weft write {key}: {}",
                status.message
            );
            let problem = Diagnostic::new(object.clone(), "", why);
            failure.reported = Some(problem.clone());
            let _ = self.problems.try_send(Change::Reported(problem));
        }
        let rest = async move {
            tokio::time::sleep(wait).await;
            place
        };
        self.resting.push(Box::pin(rest));
    }

    fn begin(&mut self) {
        while self.writing.len() < AT_A_TIME
            && let Some(place) = self.waiting.pop_front()
        {
            if let Some(note) = self.wanted.get(&place) {
                let writing = write(self.client.clone(), note.clone(), self.problems.clone());
                self.writing.push(Box::pin(writing));
            }
        }
        // After an installation it has had a place for each pod.
        if self.waiting.len() < self.waiting.capacity() / 4 {
            self.waiting.shrink_to(self.waiting.len().max(AT_A_TIME));
        }
    }
}

/// Makes failed writes a problem in `weft status`, if they continue.
fn note_failure(object: &ObjectRef, key: &str, error: impl Display) {
    let action = format!("write to objects of kind {}", object.kind);
    note_retry(action, format_args!("{object}: {key}: {error}"));
}

async fn write(client: Client, note: Note, problems: mpsc::Sender<Change>) -> (Note, Outcome) {
    let object = &note.object;
    let written = match object.kind.as_str() {
        "Node" => apply(Api::<Node>::all(client), &note).await,
        "Service" => {
            let services = Api::<Service>::namespaced(client, &object.namespace);
            publish(&services, &note, &problems).await
        }
        _ => {
            let pods = Api::<Pod>::namespaced(client, &object.namespace);
            apply(pods, &note).await
        }
    };
    let outcome = match written {
        Ok(()) => Outcome::Written,
        Err(kube::Error::Api(status)) if status.code == 404 => Outcome::Dropped,
        // 409: the object has another UID, or does not exist. A Service may also have changed since
        // it was read, and then another attempt succeeds.
        Err(kube::Error::Api(status)) if status.code == 409 && object.kind != "Service" => {
            Outcome::Dropped
        }
        Err(kube::Error::Api(status)) if status.code == 422 => {
            if let Some(permit) = REFUSALS.permit(Instant::now()) {
                let withheld = permit.withheld;
                warn!(%object, key = %note.key, reason = status.message, withheld, "API server: the note was refused");
            }
            note_failure(object, &note.key, &status.message);
            Outcome::Dropped
        }
        Err(error) => Outcome::Failed(error),
    };
    (note, outcome)
}

async fn apply<K>(objects: Api<K>, note: &Note) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
{
    let name = &note.object.name;
    let patch = json!({
        "apiVersion": K::api_version(&()),
        "kind": K::kind(&()),
        "metadata": {
            "name": name,
            "uid": note.uid,
            "annotations": { (&*note.key): note.value },
        },
    });
    // A patch replaces all fields of its manager, so the annotation of each secondary interface has
    // a manager of its own. The interface's name follows the second dot of the key.
    let manager = match note.key.splitn(3, '.').nth(2) {
        _ if note.key == index::NETWORK_STATUS => STATUS_MANAGER.to_owned(),
        Some(interface) => format!("{MANAGER}-{interface}"),
        None => MANAGER.to_owned(),
    };
    // A conflict with another manager is overridden, because no other program assigns these
    // addresses.
    let terms = PatchParams::apply(&manager).force();
    // Annotations can be written through the status. This needs less permission: it cannot change a
    // pod's image.
    let request = Request::new(objects.resource_url());
    let request = request.patch_subresource("status", name, &terms, &Patch::Apply(patch));
    let mut request = request.map_err(kube::Error::BuildRequest)?;
    let answer = HeaderValue::from_static(METADATA_ONLY);
    request.headers_mut().insert(ACCEPT, answer);
    let client = objects.into_client();
    client.request_text(request).await?;
    Ok(())
}

/// Writes the load balancer addresses of weft into a Service's status, and keeps all else in there.
async fn publish(
    services: &Api<Service>,
    note: &Note,
    problems: &mpsc::Sender<Change>,
) -> Result<(), kube::Error> {
    let name = &note.object.name;
    let service = services.get(name).await?;
    if service.metadata.uid.as_deref() != Some(&note.uid) {
        // The watch reports the new Service, and its note follows.
        return Ok(());
    }
    let addresses = index::read_addresses(&note.value);
    let status = index::status_with(&service, &addresses, Time(Timestamp::now()));
    let patch = json!({
        "metadata": { "uid": note.uid, "resourceVersion": service.metadata.resource_version },
        "status": status,
    });
    let terms = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let patch = Patch::Merge(patch);
    services.patch_status(name, &terms, &patch).await?;
    // After this write, nothing else shows which address the Service had.
    if let Some(loss) = index::loss_of_addresses(&service, &addresses) {
        let problem = Diagnostic::new(note.object.clone(), index::INGRESS, loss);
        if let Some(permit) = LOSSES.permit(Instant::now()) {
            let withheld = permit.withheld;
            warn!(withheld, "{problem}");
        }
        let _ = problems.try_send(Change::Reported(problem));
    }
    Ok(())
}

/// Media type of an answer without the object's spec and status.
const METADATA_ONLY: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
/// Name of the field manager in `managedFields`.
const MANAGER: &str = "weft";
/// Field manager of the annotation `network-status`.
pub(super) const STATUS_MANAGER: &str = "weft/network-status";
static FAILURES: LogLimit = LogLimit::new(10, Duration::from_secs(10));
static LOSSES: LogLimit = LogLimit::new(10, Duration::from_secs(10));
static REFUSALS: LogLimit = LogLimit::new(10, Duration::from_secs(10));
/// Number of failures after which a problem is reported.
const REPORTED_AFTER: u32 = 4;
/// Number of concurrent writes: as many as an API server handles for one client without queueing
/// (its default priority level).
const AT_A_TIME: usize = 32;

#[cfg(test)]
mod tests;
