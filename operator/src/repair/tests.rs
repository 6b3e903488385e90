//! Repairs on an API server in memory, with one node and its setup Job.

use std::sync::{Arc, Mutex};

use http::{Method, Request, Response};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;

#[derive(Clone)]
struct Server(Arc<Mutex<Objects>>);

struct Objects {
    condition: Value,
    job: Option<Value>,
    /// Notes of the Events.
    events: Vec<String>,
}

impl Objects {
    fn answer(&mut self, method: &Method, path: &str, body: &[u8]) -> Value {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        match (method, path) {
            (&Method::PATCH, "/api/v1/nodes/n1/status") => {
                let written = body["status"]["conditions"][0].as_object().expect("one");
                let condition = self.condition.as_object_mut().expect("an object");
                condition.extend(written.clone());
                self.node()
            }
            (&Method::GET, "/api/v1/nodes/n1") => self.node(),
            (&Method::GET, "/apis/batch/v1/namespaces/weft-system/jobs") => {
                json!({"apiVersion": "batch/v1", "kind": "JobList", "metadata": {}, "items": Vec::from_iter(&self.job)})
            }
            (&Method::DELETE, "/apis/batch/v1/namespaces/weft-system/jobs/weft-setup-1") => {
                assert_eq!(body["preconditions"]["uid"], "job-1");
                assert_eq!(body["propagationPolicy"], "Foreground");
                self.job.take().expect("it is deleted once")
            }
            (&Method::POST, path) if path.ends_with("/events") => {
                let note = body["note"].as_str().expect("a note");
                self.events.push(note.to_owned());
                body
            }
            other => panic!("unexpected request: {other:?}"),
        }
    }

    fn node(&self) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1", "uid": "u"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}, self.condition]},
        })
    }
}

impl Server {
    /// `reason` is that of the node's condition, which is false.
    fn new(reason: &str, job_status: Value) -> Server {
        let job = json!({
            "apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": "weft-setup-1", "uid": "job-1"}, "status": job_status,
        });
        Server(Arc::new(Mutex::new(Objects {
            condition: json!({"type": "NetworkUnavailable", "status": "False", "reason": reason}),
            job: Some(job),
            events: Vec::new(),
        })))
    }

    fn repair(&self) -> Repair {
        let objects = Arc::clone(&self.0);
        let service = tower::service_fn(move |request: Request<Body>| {
            let objects = Arc::clone(&objects);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect_bytes().await?;
                let mut objects = objects.lock().unwrap();
                let answer = objects.answer(&head.method, head.uri.path(), &body);
                let body = Body::from(serde_json::to_vec(&answer).unwrap());
                Ok::<_, kube::Error>(Response::new(body))
            }
        });
        let client = Client::new(service, "default");
        Repair {
            nodes: Api::all(client.clone()),
            jobs: Api::namespaced(client.clone(), "weft-system"),
            client,
        }
    }

    /// Returns status and reason of the condition, whether the Job exists, and the number of
    /// Events.
    fn found(&self) -> (String, bool, usize) {
        let objects = self.0.lock().unwrap();
        let text = |key: &str| objects.condition[key].as_str().unwrap_or_default();
        let condition = format!("{} {}", text("status"), text("reason"));
        (condition, objects.job.is_some(), objects.events.len())
    }
}

fn done() -> Value {
    json!({"succeeded": 1, "completionTime": "2026-01-01T00:00:00Z"})
}

fn hosts(state: HostState) -> Hosts {
    [("n1".to_owned(), state)].into()
}

fn silent() -> Hosts {
    hosts(HostState::Silent("no route".to_owned()))
}

async fn settle(server: &Server, repairs: &mut Repairs, hosts: &Hosts) -> (String, bool, usize) {
    let repair = server.repair();
    for _ in 0..3 {
        repair.settle(repairs, hosts).await;
    }
    server.found()
}

#[tokio::test]
async fn a_silent_host_makes_the_network_unavailable_and_its_node_is_set_up_again() {
    let server = Server::new("WeftIsSetUp", done());
    let mut repairs = Repairs::default();
    let found = settle(&server, &mut repairs, &hosts(HostState::Works)).await;
    assert_eq!(found, ("False WeftHostAnswers".to_owned(), true, 0));
    let found = settle(&server, &mut repairs, &silent()).await;
    assert_eq!(found, ("True WeftHostSilent".to_owned(), false, 1));
    let note = server.0.lock().unwrap().events[0].clone();
    assert!(
        note.contains("host of n1 does not answer: no route"),
        "{note}"
    );
    let found = settle(&server, &mut repairs, &hosts(HostState::Works)).await;
    assert_eq!(found, ("False WeftHostAnswers".to_owned(), false, 1));
}

#[tokio::test]
async fn a_new_replica_repairs_a_host_that_has_answered_another_one() {
    let server = Server::new("WeftHostAnswers", done());
    let found = settle(&server, &mut Repairs::default(), &silent()).await;
    assert_eq!(found, ("True WeftHostSilent".to_owned(), false, 1));
}

#[tokio::test]
async fn a_host_that_has_never_answered_is_only_reported() {
    let server = Server::new("WeftIsSetUp", done());
    let found = settle(&server, &mut Repairs::default(), &silent()).await;
    assert_eq!(found, ("False WeftIsSetUp".to_owned(), true, 1));
}

#[tokio::test]
async fn a_boot_does_not_erase_whether_a_host_has_answered() {
    for (reason, expected) in [
        ("WeftHostAnswers", "True WeftHostSilent"),
        ("WeftIsSetUp", "False WeftIsSetUp"),
    ] {
        let server = Server::new(reason, done());
        let nodes = server.repair().nodes;
        condition::set_missing(&nodes, "n1").await.unwrap();
        condition::end_setup(&nodes, "n1").await.unwrap();
        let found = settle(&server, &mut Repairs::default(), &silent()).await;
        assert_eq!(found.0, expected);
    }
}

#[tokio::test]
async fn a_running_job_is_not_deleted() {
    let server = Server::new("WeftHostAnswers", json!({"active": 1}));
    let found = settle(&server, &mut Repairs::default(), &silent()).await;
    assert_eq!(found, ("True WeftHostSilent".to_owned(), true, 0));
}

#[tokio::test]
async fn a_completed_job_ends_only_the_conditions_that_it_repairs() {
    for (reason, expected) in [
        ("WeftHostMissing", "False WeftIsSetUp"),
        ("NoRouteCreated", "False WeftIsSetUp"),
        ("WeftHostSilent", "True WeftHostSilent"),
    ] {
        let server = Server::new(reason, done());
        server.0.lock().unwrap().condition["status"] = json!("True");
        let nodes = server.repair().nodes;
        condition::end_setup(&nodes, "n1").await.unwrap();
        assert_eq!(server.found().0, expected);
    }
}
