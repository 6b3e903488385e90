//! Changes of the leader, on an API server in memory that counts requests.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use kube::client::Body;
use serde_json::{Value, json};
use tower::BoxError;
use weft_ovsdb::{Database, Server};
use weft_schema::nb;

use super::*;

/// A northd that does not lead yet, and its API server with a node and a namespace.
struct Bench {
    leads: watch::Sender<bool>,
    pod_events: mpsc::Sender<Value>,
    /// Name of the pod and annotations of each patch. The pod `refused` cannot be patched.
    patches: mpsc::Receiver<(String, Value)>,
    /// Paths of the lists.
    lists: Arc<Mutex<Vec<String>>>,
    _database: Server,
}

fn pod(name: &str, revision: u32, address: Option<&str>) -> Value {
    let stored = address.map(|it| json!({"address": it, "uid": name}).to_string());
    let annotations = stored.map(|it| json!({index::ALLOCATION: it}));
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "namespace": "shop", "name": name, "uid": name,
            "resourceVersion": revision.to_string(), "annotations": annotations,
        },
        "spec": {"nodeName": "n1", "containers": [], "hostNetwork": name == "weft-0"},
    })
}

fn list(path: &str) -> Option<Value> {
    let items = match path {
        "/api/v1/nodes" => json!([{"metadata": {"name": "n1"}}]),
        "/api/v1/namespaces" => json!([{"metadata": {"name": "shop"}}]),
        _ if path.starts_with("/api/") => json!([]),
        _ if path.ends_with("/v1/endpointslices") || path.ends_with("/v1/networkpolicies") => {
            json!([])
        }
        _ => return None,
    };
    Some(json!({"metadata": {"resourceVersion": "1"}, "items": items}))
}

impl Bench {
    async fn start(own_pod: Option<&str>) -> Bench {
        let (pod_events, events) = mpsc::channel(16);
        let events = Arc::new(Mutex::new(Some(events)));
        let (patched, patches) = mpsc::channel(64);
        let lists = Arc::<Mutex<Vec<String>>>::default();
        let listed = Arc::clone(&lists);
        let answer = move |request: Request<Body>| {
            let (events, patched, listed) = (events.clone(), patched.clone(), listed.clone());
            async move {
                let (head, body) = request.into_parts();
                let (path, query) = (head.uri.path(), head.uri.query().unwrap_or_default());
                let line =
                    |it: Value| Ok::<_, BoxError>(Frame::data(Bytes::from(format!("{it}\n"))));
                if query.contains("watch=true") {
                    let events = events.lock().unwrap().take_if(|_| path == "/api/v1/pods");
                    let lines = match events {
                        None => futures::stream::pending().boxed(),
                        Some(mut it) => {
                            futures::stream::poll_fn(move |cx| it.poll_recv(cx)).boxed()
                        }
                    };
                    return Ok::<_, BoxError>(Response::new(StreamBody::new(
                        lines.map(line).boxed(),
                    )));
                }
                let found = if head.method == Method::PATCH {
                    let name = path.rsplit('/').nth(1).unwrap();
                    let body: Value = serde_json::from_slice(&body.collect_bytes().await?)?;
                    let annotations = body["metadata"]["annotations"].clone();
                    patched.send((name.to_owned(), annotations)).await?;
                    (name != "refused").then(|| pod(name, MARKED, None))
                } else {
                    list(path).inspect(|_| listed.lock().unwrap().push(path.to_owned()))
                };
                let code = match (&found, &head.method) {
                    (Some(_), _) => 200,
                    (None, &Method::PATCH) => 500,
                    (None, _) => 404,
                };
                let body = found.unwrap_or(json!({"status": "Failure", "code": code}));
                let body = StreamBody::new(futures::stream::iter([line(body)]).boxed());
                Ok(Response::builder().status(code).body(body)?)
            }
        };
        let client = kube::Client::new(tower::service_fn(answer), "default");
        let database = Server::new(vec![Database::new(nb::database_schema())]);
        let (leads, (synchronized, mut is_synchronized)) =
            (watch::Sender::new(false), watch::channel(false));
        let config = Config {
            index: index::Config::default(),
            synchronized: Some(synchronized),
            nodes: None,
            problems: None,
            leads: leads.subscribe(),
            says_revision: false,
        };
        let replica = Replica {
            reports: crate::reports::Reports::default(),
            migrate_from: Vec::new(),
            features: Features::default(),
            external: None,
            routes: None,
            proxy: None,
            pod: own_pod.map(|name| ("shop".to_owned(), name.to_owned())),
        };
        let nb = Connection::local(&database, nb::DATABASE);
        let (inquiries, cancel) = (inquiry::none(), CancellationToken::new());
        tokio::spawn(run_replica(config, replica, client, nb, inquiries, cancel));
        is_synchronized.wait_for(|it| *it).await.unwrap();
        Bench {
            leads,
            pod_events,
            patches,
            lists,
            _database: database,
        }
    }

    async fn report(&self, pod: Value) {
        let event = json!({"type": "MODIFIED", "object": pod});
        self.pod_events.send(event).await.unwrap();
    }

    /// Returns the next patch as `POD ADDRESS`, or an empty text if there is none for 20 s.
    async fn patch(&mut self) -> String {
        let next = tokio::time::timeout(Duration::from_secs(20), self.patches.recv());
        let Ok(Some((name, annotations))) = next.await else {
            return String::new();
        };
        let stored = annotations[index::ALLOCATION].as_str().unwrap_or("{}");
        let stored: Value = serde_json::from_str(stored).unwrap();
        format!("{name} {}", stored["address"].as_str().unwrap_or("marker"))
    }

    fn lists(&self) -> usize {
        self.lists.lock().unwrap().len()
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_lists_nothing_and_assigns_no_address_before_its_watch_has_caught_up() {
    let mut bench = Bench::start(Some("weft-0")).await;
    let lists = bench.lists();
    bench.report(pod("a", 2, None)).await;
    assert_eq!(bench.patch().await, "", "only the leader writes");
    bench.leads.send_replace(true);
    assert_eq!(bench.patch().await, "weft-0 marker");
    assert_eq!(bench.patch().await, "");
    // The previous leader has given the first address to a pod that this one hears of only now.
    bench.report(pod("b", 3, Some("10.128.0.1/29"))).await;
    bench.report(pod("weft-0", MARKED, None)).await;
    assert_eq!(bench.patch().await, "a 10.128.0.2/29");
    assert_eq!(bench.lists(), lists);
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_ends_all_writes_and_they_continue_without_a_list_when_it_is_back() {
    let mut bench = Bench::start(Some("weft-0")).await;
    let lists = bench.lists();
    bench.report(pod("refused", MARKED, None)).await;
    for _ in 0..3 {
        bench.leads.send_replace(true);
        assert_eq!(bench.patch().await, "weft-0 marker");
        for _attempt in 0..2 {
            assert!(bench.patch().await.starts_with("refused 10.128."));
        }
        bench.leads.send_replace(false);
        assert_eq!(bench.patch().await, "");
    }
    assert_eq!(bench.lists(), lists);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_lists_again_if_it_has_no_pod_or_its_marker_does_not_arrive() {
    for own_pod in [None, Some("weft-0")] {
        let mut bench = Bench::start(own_pod).await;
        let lists = bench.lists();
        bench.leads.send_replace(true);
        for _ in 0..3 {
            bench.patch().await;
        }
        assert_eq!(bench.lists(), 2 * lists, "{own_pod:?}");
    }
}

/// Revision that every patch results in.
const MARKED: u32 = 10;
