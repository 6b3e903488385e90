//! The proxy's objects, on an API server in memory.

use std::sync::Mutex;

use http::{Method, Request, Response};
use kube::client::Body;
use serde_json::Value;

use super::*;

/// The objects in the API server.
#[derive(Default)]
struct Cluster {
    /// The document in the ConfigMap, if that exists.
    document: Option<String>,
    /// Replicas for ingress and egress. `None` if only the image was upgraded.
    replicas: Option<[i64; 2]>,
    /// The number of requests that have changed an object.
    writes: u32,
    /// The `resourceVersion` of the ConfigMap.
    version: u32,
}

impl Cluster {
    fn answer(&mut self, method: &Method, path: &str, body: &[u8]) -> (u16, Value) {
        let patch = (method == Method::PATCH).then(|| serde_json::from_slice::<Value>(body));
        let patch = patch.transpose().unwrap();
        self.writes += u32::from(patch.is_some());
        if path.ends_with("/scale") {
            let Some(replicas) = &mut self.replicas else {
                return refusal(403);
            };
            let own = &mut replicas[usize::from(path.contains("egress"))];
            *own = patch.map_or(*own, |it| it["spec"]["replicas"].as_i64().unwrap());
            return (200, json!({"metadata": {}, "spec": {"replicas": *own}}));
        }
        if let Some(patch) = patch {
            self.edit(patch["data"][KEY].as_str());
        }
        match self.document {
            Some(_) => (
                200,
                json!({"metadata": {"resourceVersion": self.version.to_string()}}),
            ),
            None => refusal(404),
        }
    }

    fn edit(&mut self, document: Option<&str>) {
        self.document = document.map(str::to_owned);
        self.version += 1;
    }
}

fn refusal(code: u16) -> (u16, Value) {
    let reason = if code == 404 { "NotFound" } else { "Forbidden" };
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": "refused", "reason": reason, "code": code});
    (code, status)
}

fn start(replicas: Option<[i64; 2]>, is_kept: bool) -> (Arc<Mutex<Cluster>>, ProxyObjects) {
    let cluster = Arc::new(Mutex::new(Cluster {
        replicas,
        ..Cluster::default()
    }));
    let shared = Arc::clone(&cluster);
    let server = tower::service_fn(move |request: Request<Body>| {
        let cluster = Arc::clone(&shared);
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect_bytes().await?;
            let mut cluster = cluster.lock().unwrap();
            let (status, answer) = cluster.answer(&head.method, head.uri.path(), &body);
            let body = Body::from(answer.to_string().into_bytes());
            Ok::<_, kube::Error>(Response::builder().status(status).body(body).unwrap())
        }
    });
    let client = Client::new(server, "weft-system");
    (cluster, ProxyObjects::new(client, "weft-system", is_kept))
}

fn needs(document: &str, with_rules: &[Direction]) -> ProxyNeeds {
    ProxyNeeds {
        document: document.into(),
        with_rules: with_rules.iter().copied().collect(),
        ..ProxyNeeds::default()
    }
}

#[tokio::test]
async fn the_objects_follow_the_rules_and_edits_are_repaired() {
    type Edit = fn(&mut Cluster);
    let (cluster, mut objects) = start(Some([1, 1]), false);
    let (nothing, ingress): (Edit, _) = (|_| {}, &[Direction::Ingress][..]);
    for (edit, needs, expected) in [
        (nothing, needs("none", &[]), (None, [0, 0], 2)),
        (nothing, needs("a", ingress), (Some("a"), [2, 0], 2)),
        (nothing, needs("a", ingress), (Some("a"), [2, 0], 0)),
        (
            |it| it.edit(Some("x")),
            needs("a", ingress),
            (Some("a"), [2, 0], 1),
        ),
        (
            |it| it.edit(None),
            needs("a", ingress),
            (Some("a"), [2, 0], 1),
        ),
        (
            |it| it.replicas = Some([5, 0]),
            needs("b", ingress),
            (Some("b"), [5, 0], 1),
        ),
        (nothing, needs("none", &[]), (Some("none"), [0, 0], 2)),
    ] {
        edit(&mut cluster.lock().unwrap());
        assert_eq!(objects.update(&needs).await, [""; 0]);
        let mut cluster = cluster.lock().unwrap();
        let writes = std::mem::take(&mut cluster.writes);
        let found = (
            cluster.document.as_deref(),
            cluster.replicas.unwrap(),
            writes,
        );
        assert_eq!(found, expected, "{needs:?}");
    }
}

#[tokio::test]
async fn the_setting_keeps_both_proxies_running() {
    let (cluster, mut objects) = start(Some([0, 1]), true);
    objects.update(&needs("none", &[])).await;
    let cluster = cluster.lock().unwrap();
    let found = (cluster.document.as_deref(), cluster.replicas);
    assert_eq!(found, (Some("none"), Some([2, 2])));
}

#[tokio::test]
async fn earlier_manifests_are_a_problem_only_with_rules() {
    let (_, mut objects) = start(None, false);
    assert_eq!(objects.update(&needs("none", &[])).await, [""; 0]);
    let found = objects.update(&needs("a", &[Direction::Egress])).await;
    let is_clear =
        |it: &str| it.contains("weft-proxy-egress") && it.contains("apply the manifests");
    assert!(matches!(&found[..], [it] if is_clear(it)), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_leader_that_has_read_all_objects_writes() {
    let rules = Some(needs("a", &[Direction::Ingress]));
    for (needs, leads, writes) in [(None, true, 0), (rules.clone(), false, 0), (rules, true, 3)] {
        let (cluster, objects) = start(Some([1, 1]), false);
        let keep = objects.keep(watch::channel(needs).1, watch::channel(leads).1);
        let task = tokio::spawn(tokio::time::timeout(IDLE_INTERVAL, keep));
        assert!(task.await.unwrap().is_err());
        assert_eq!(cluster.lock().unwrap().writes, writes);
    }
}
