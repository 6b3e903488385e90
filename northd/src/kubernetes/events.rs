//! Events on objects that have a problem. The log has the same messages.
//!
//! Objects that belong together may arrive one after the other, for example a Service and its
//! EndpointSlices. So an Event waits for a moment, and is dropped if its problem is resolved by
//! then.

use std::collections::VecDeque;
use std::time::Duration;

use kube::Client;
use tokio::sync::mpsc;
use tokio::time::Instant;
use weft_events::Events;
use weft_stream::internal::sleep_until;

use crate::diagnostic::Diagnostic;

/// A change of a problem.
#[derive(Debug)]
pub(super) enum Change {
    Reported(Diagnostic),
    Resolved(Diagnostic),
    /// This replica no longer leads, so the Events that wait are dropped.
    Withdrawn,
}

/// Publishes Events for the problems that are received, until the channel is closed.
pub(super) async fn publish(client: Client, mut changes: mpsc::Receiver<Change>) {
    let events = Events::new(client);
    let mut waiting: VecDeque<(Instant, Diagnostic)> = VecDeque::new();
    loop {
        let next = waiting.front().map(|(at, _)| at.into_std());
        tokio::select! {
            change = changes.recv() => match change {
                Some(Change::Reported(problem)) => {
                    let now = Instant::now();
                    let at = now.checked_add(SETTLED).unwrap_or(now);
                    waiting.push_back((at, problem));
                }
                Some(Change::Resolved(problem)) => waiting.retain(|(_, it)| *it != problem),
                Some(Change::Withdrawn) => waiting.clear(),
                None => return,
            },
            () = sleep_until(next) => {
                if let Some((_, problem)) = waiting.pop_front() {
                    publish_one(&events, &problem).await;
                }
            }
        }
    }
}

async fn publish_one(events: &Events, problem: &Diagnostic) {
    let Some(object) = &problem.object else {
        return;
    };
    let note = match problem.field.as_str() {
        "" => problem.message.clone(),
        field => format!("{field}: {}", problem.message),
    };
    let name = (&*object.kind, &*object.namespace, &*object.name);
    match object.api_version.as_str() {
        "" => events.warn_of(name, REASON, &note).await,
        api => events.warn_of_foreign(api, name, REASON, &note).await,
    }
}

const REASON: &str = "NetworkProblem";
/// Time that an Event waits for its problem to be resolved.
const SETTLED: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::diagnostic::ObjectRef;

    /// An API server with one object. It keeps the Event that it receives.
    fn client(path: &'static str, event: &Arc<Mutex<Value>>) -> Client {
        let event = Arc::clone(event);
        let server = tower::service_fn(move |request: Request<Body>| {
            let event = Arc::clone(&event);
            async move {
                let (head, body) = request.into_parts();
                let (status, answer) = if head.method == Method::POST {
                    let sent = serde_json::from_slice(&body.collect_bytes().await?).unwrap();
                    *event.lock().unwrap() = sent;
                    (201, event.lock().unwrap().clone())
                } else if head.uri.path() == path {
                    (200, json!({"metadata": {"name": "one", "uid": "u"}}))
                } else {
                    let missing = json!({"kind": "Status", "apiVersion": "v1", "metadata": {},
                        "status": "Failure", "message": "", "reason": "NotFound", "code": 404});
                    (404, missing)
                };
                let answer = Body::from(serde_json::to_vec(&answer).unwrap());
                let answer = Response::builder().status(status).body(answer);
                Ok::<_, kube::Error>(answer.unwrap())
            }
        });
        Client::new(server, "default")
    }

    #[tokio::test]
    async fn an_event_belongs_to_the_object_in_the_api_that_the_cluster_has() {
        let calico = ObjectRef {
            api_version: "crd.projectcalico.org/v1".to_owned(),
            ..ObjectRef::network_policy("shop", "one")
        };
        for (object, path, expected) in [
            (
                ObjectRef::pod("shop", "one"),
                "/api/v1/namespaces/shop/pods/one",
                "v1",
            ),
            (ObjectRef::node("one"), "/api/v1/nodes/one", "v1"),
            (
                ObjectRef::network("shop", "one"),
                "/apis/k8s.cni.cncf.io/v1/namespaces/shop/network-attachment-definitions/one",
                "k8s.cni.cncf.io/v1",
            ),
            (
                ObjectRef::cluster_policy("ClusterNetworkPolicy", "one"),
                "/apis/policy.networking.k8s.io/v1alpha2/clusternetworkpolicies/one",
                "policy.networking.k8s.io/v1alpha2",
            ),
            (
                calico,
                "/apis/crd.projectcalico.org/v1/namespaces/shop/networkpolicies/one",
                "crd.projectcalico.org/v1",
            ),
            (
                ObjectRef::network_policy("shop", "one"),
                "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/one",
                "networking.k8s.io/v1",
            ),
        ] {
            let event = Arc::new(Mutex::new(Value::Null));
            let events = Events::new(client(path, &event));
            publish_one(&events, &Diagnostic::new(object, "spec", "is wrong")).await;
            let event = event.lock().unwrap();
            assert_eq!(event["regarding"]["apiVersion"], expected, "{event}");
            assert_eq!(event["note"], "spec: is wrong");
        }
    }
}
