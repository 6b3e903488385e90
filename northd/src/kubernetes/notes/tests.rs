//! Writes of notes, to an API server in memory.

use std::sync::{Arc, Mutex};

use http::{Method, Request, Response};
use kube::client::Body;
use serde_json::Value;

use super::*;

/// Answers like an API server with one Service. Right after the first read, another controller adds
/// its entry to the status.
fn answer(service: &mut Value, method: &Method, body: &[u8]) -> (u16, Value) {
    let before = service.clone();
    if *method == Method::GET {
        if service["metadata"]["resourceVersion"] == "1" {
            service["metadata"]["resourceVersion"] = json!("2");
            let entries = &mut service["status"]["loadBalancer"]["ingress"];
            entries
                .as_array_mut()
                .unwrap()
                .push(json!({"ip": "192.0.2.77", "ipMode": "Proxy"}));
        }
        return (200, before);
    }
    let patch: Value = serde_json::from_slice(body).unwrap();
    if patch["metadata"]["resourceVersion"] != service["metadata"]["resourceVersion"] {
        let refusal = json!({"kind": "Status", "apiVersion": "v1", "metadata": {},
            "status": "Failure", "message": "the object has been modified", "reason": "Conflict", "code": 409});
        return (409, refusal);
    }
    service["status"] = patch["status"].clone();
    (200, service.clone())
}

/// Writes `addresses` into the status of the Service. Returns that, and the problems.
async fn published(spec: Value, status: Value, addresses: &str) -> (Value, Vec<String>) {
    let service = json!({"apiVersion": "v1", "kind": "Service", "spec": spec, "status": status,
        "metadata": {"name": "web", "namespace": "shop", "uid": "u", "resourceVersion": "1"}});
    let service = Arc::new(Mutex::new(service));
    let known = Arc::clone(&service);
    let server = tower::service_fn(move |request: Request<Body>| {
        let known = Arc::clone(&known);
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect_bytes().await?;
            let (status, text) = answer(&mut known.lock().unwrap(), &head.method, &body);
            let body = Body::from(serde_json::to_vec(&text).unwrap());
            let response = Response::builder().status(status).body(body);
            Ok::<_, kube::Error>(response.unwrap())
        }
    });
    let (problems, mut reported) = mpsc::channel(4);
    let mut notes = Notes::new(Client::new(server, "default"), problems);
    let note = Note {
        object: ObjectRef::service("shop", "web"),
        uid: "u".into(),
        key: index::INGRESS.into(),
        value: addresses.into(),
    };
    notes.want(note.clone());
    assert_eq!(notes.next().await, [note]);
    let mut problems = Vec::new();
    while let Ok(Change::Reported(problem)) = reported.try_recv() {
        problems.push(problem.message);
    }
    let service = service.lock().unwrap().clone();
    (service, problems)
}

#[tokio::test]
async fn a_service_is_told_once_of_an_address_that_it_loses_against_its_will() {
    let status = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}]},
        "conditions": [{"type": "weft.dev/LoadBalancer", "status": "True", "reason": "Allocated",
            "message": "203.0.113.7", "lastTransitionTime": "2026-01-05T10:00:00Z"}]});
    let balancer = || json!({"type": "LoadBalancer"});
    for (spec, addresses, remedy) in [
        (balancer(), "203.0.113.8", Some("records to 203.0.113.8")),
        (balancer(), "", Some("a pool with a free address")),
        (balancer(), "203.0.113.7,2001:db8::7", None),
        (json!({"type": "ClusterIP"}), "", None),
        (
            json!({"type": "LoadBalancer", "ipFamilies": ["IPv6"]}),
            "2001:db8::7",
            None,
        ),
        (
            json!({"type": "LoadBalancer", "loadBalancerIP": "203.0.113.8"}),
            "203.0.113.8",
            None,
        ),
    ] {
        let (_, problems) = published(spec, status.clone(), addresses).await;
        assert_eq!(
            problems.len(),
            usize::from(remedy.is_some()),
            "{problems:?}"
        );
        for (problem, remedy) in problems.iter().zip(remedy) {
            assert!(problem.contains("lost 203.0.113.7,"), "{problem}");
            assert!(problem.ends_with(remedy), "{problem}");
        }
    }
}

#[tokio::test]
async fn an_entry_that_another_controller_adds_at_the_same_time_survives() {
    let status = json!({"loadBalancer": {"ingress": [{"hostname": "lb.example.org"}]}});
    let (service, _) = published(json!({}), status, "203.0.113.7").await;
    assert_eq!(
        service["status"]["loadBalancer"]["ingress"],
        json!([
            {"hostname": "lb.example.org"},
            {"ip": "192.0.2.77", "ipMode": "Proxy"},
            {"ip": "203.0.113.7"},
        ])
    );
}

#[tokio::test]
async fn notes_that_are_written_together_are_returned_together() {
    let server = tower::service_fn(|_: Request<Body>| async {
        let meta = json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": {}});
        let body = Body::from(serde_json::to_vec(&meta).unwrap());
        Ok::<_, kube::Error>(Response::new(body))
    });
    let (problems, _reported) = mpsc::channel(1);
    let mut notes = Notes::new(Client::new(server, "default"), problems);
    for pod in 0..AT_A_TIME {
        notes.want(Note {
            object: ObjectRef::pod("shop", &format!("web-{pod}")),
            uid: "u".into(),
            key: index::ALLOCATION.into(),
            value: "10.0.0.1".into(),
        });
    }
    let (mut written, mut batches) = (0, 0);
    while written < AT_A_TIME {
        written += notes.next().await.len();
        batches += 1;
    }
    assert!(batches <= AT_A_TIME / 4, "{batches} translations");
}
