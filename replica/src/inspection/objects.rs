//! Adds to a snapshot what only northd knows: problems of objects, why Services have no endpoints,
//! the labels of pods, and the use of addresses.
//!
//! A *snapshot* (`Facts`) is a replica's answer to a query. Its `subjects` are the objects that the
//! query is about, or `None` for all. Its `gaps` are sentences about what the answer lacks.
//!
//! Must not: lose the controller's facts if northd is busy.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use weft_inspect::internal::connections::Selection;
use weft_inspect::internal::{Facts, ProblemFact, add_remedy};
use weft_inspect::query::{Receiver, Unresolved};
use weft_inspect::snapshot::ProblemKind;
use weft_northd::index::{Index, Unserved};
use weft_northd::inquiry::Inquiry;
use weft_northd::internal::{labels_of_pod, migration_progress, node_with, ports_with_labels};
use weft_northd::{Diagnostic, ObjectRef};
use weft_schema::internal::kinds::{BuiltInKind, KindId};

pub(super) async fn add(northd: &mpsc::Sender<Inquiry>, snapshot: &mut Facts) {
    if snapshot.subjects.as_ref().is_some_and(|it| it.is_empty()) {
        return;
    }
    // The nodes are most of a snapshot, and northd does not need a copy of them.
    let nodes = std::mem::take(&mut snapshot.nodes);
    let mut copy = snapshot.clone();
    let completed = inquire(northd, move |index, problems| {
        complete(&mut copy, index, problems);
        copy
    });
    match completed.await {
        Some(completed) => *snapshot = completed,
        None => snapshot
            .gaps
            .push("Problems of objects are missing, because northd is busy.".to_owned()),
    }
    snapshot.nodes = nodes;
}

/// Resolves the receiver of a trace: a node's address, a Service, or a pod with a named port.
/// `None` if no object describes it.
pub(super) async fn resolve(
    northd: &mpsc::Sender<Inquiry>,
    wanted: Unresolved,
) -> Option<Result<Vec<Receiver>, Unserved>> {
    if let Ok(address) = wanted.object.parse() {
        let port = wanted.port?.parse().ok()?;
        let node = inquire(northd, move |index, _| {
            node_with(index, address).map(|it| format!("node/{it}"))
        });
        let node = node.await??;
        let ports = ["tcp", "udp"].map(|protocol| (node.clone(), Some((protocol, port))));
        return Some(Ok(ports.into()));
    }
    let listeners = inquire(northd, move |index, _| {
        let ((namespace, name), port) = (wanted.object.split_once('/')?, wanted.port.as_deref());
        let of_service = index.listeners_of_service(namespace, name, port, wanted.is_outside);
        let of_pod = || {
            index.listeners_of_pod(
                namespace,
                name,
                port.filter(|it| it.parse::<u16>().is_err())?,
            )
        };
        of_service.filter(|_| wanted.may_be_service).or_else(of_pod)
    });
    Some(
        listeners
            .await??
            .map(|all| all.into_iter().map(|it| (it.name, it.port)).collect()),
    )
}

/// Finds the pods for the label selectors of a selection. An error is a sentence for the user.
pub(super) async fn select(
    northd: Option<&mpsc::Sender<Inquiry>>,
    selection: &mut Selection,
) -> Result<(), String> {
    for condition in &mut selection.conditions {
        for selector in &condition.selectors {
            let northd =
                northd.ok_or("This controller runs without northd, so it knows no labels.")?;
            let text = selector.clone();
            let ports = inquire(northd, move |index, _| ports_with_labels(index, &text)).await;
            let ports = ports.ok_or("Labels are not known, because northd is busy; try again.")?;
            let invalid = || format!("{selector} is no label selector; write one such as app=web.");
            condition.selected.extend(ports.ok_or_else(invalid)?);
        }
    }
    Ok(())
}

/// `None` if northd is busy.
async fn inquire<T: Send + 'static>(
    northd: &mpsc::Sender<Inquiry>,
    read: impl FnOnce(&Index, &[Diagnostic]) -> T + Send + 'static,
) -> Option<T> {
    let (reply, replied) = oneshot::channel();
    let inquiry: Inquiry = Box::new(move |index, problems| {
        let _caller_is_gone = reply.send(read(index, problems));
    });
    let answer = async {
        northd.send(inquiry).await.ok()?;
        replied.await.ok()
    };
    tokio::time::timeout(TIMEOUT, answer).await.ok()?
}

fn complete(snapshot: &mut Facts, index: &Index, problems: &[Diagnostic]) {
    let explain = |service: &str| {
        let (namespace, name) = service.split_once('/')?;
        index.explain_service(namespace, name)
    };
    for (service, reason) in &mut snapshot.empty_services {
        *reason = explain(service);
    }
    if let Some(failure) = &mut snapshot.failure
        && let Some((namespace, name)) = failure.unknown.as_ref().and_then(|it| it.split_once('/'))
        && index.is_headless(namespace, name)
    {
        failure.message = format!(
            "Service {namespace}/{name} has no virtual address that weft serves; name a pod or an address."
        );
    }
    add_remedy(snapshot, |namespace, pod| {
        labels_of_pod(index, namespace, pod)
    });
    snapshot.totals.addresses = index.address_usage();
    if let Some(message) = migration_progress(index).filter(|_| snapshot.subjects.is_none()) {
        let object = "Migration".to_owned();
        snapshot.add_problem(ProblemKind::Migration, || {
            ProblemFact::warning(object, message)
        });
    }
    for diagnostic in problems {
        let object = diagnostic.object.as_deref();
        let is_wanted = snapshot.subjects.as_ref().is_none_or(|subjects| {
            object.is_some_and(|object| subjects.iter().any(|it| concerns(object, it)))
        });
        let kind = object.map_or(ProblemKind::Other, kind_of);
        if is_wanted {
            snapshot.add_problem(kind, || problem(diagnostic));
        }
    }
}

fn kind_of(object: &ObjectRef) -> ProblemKind {
    // All kinds of other networks are policies.
    if !object.api_version.is_empty() || object.kind.ends_with("NetworkPolicy") {
        return ProblemKind::Policy;
    }
    match KindId::named(&object.kind) {
        Some(KindId::BuiltIn(BuiltInKind::Pod)) => ProblemKind::Pod,
        Some(KindId::BuiltIn(BuiltInKind::Service | BuiltInKind::EndpointSlice)) => {
            ProblemKind::Service
        }
        _ => ProblemKind::Other,
    }
}

/// Returns whether an object is the pod or Service `namespace/name`.
fn concerns(object: &ObjectRef, subject: &str) -> bool {
    ["Pod", "Service"].contains(&&*object.kind)
        && subject.split_once('/') == Some((&object.namespace, &object.name))
}

fn problem(diagnostic: &Diagnostic) -> ProblemFact {
    let Diagnostic {
        file,
        object,
        field,
        message,
    } = diagnostic;
    let file = file.as_ref().map(|file| file.display().to_string());
    let message = if field.is_empty() {
        message.clone()
    } else {
        format!("{field}: {message}")
    };
    // A problem in the `spec` of a Node only affects the addresses that its pods get.
    let is_failure = object.as_ref().is_some_and(|it| {
        it.full_kind() == BuiltInKind::Node.name()
            && !it.name.is_empty()
            && !field.starts_with("spec.")
    });
    let (object, message) = match (object, file) {
        (Some(object), Some(file)) => (object.to_string(), format!("{message} ({file})")),
        (Some(object), None) => (object.to_string(), message),
        (None, file) => (file.unwrap_or_else(|| "Manifests".to_owned()), message),
    };
    ProblemFact {
        is_failure,
        ..ProblemFact::warning(object, message)
    }
}

const TIMEOUT: Duration = Duration::from_secs(5);
