//! Node setup after a change of the leader, on an API server in memory whose watches are silent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Method, Request, Response};
use k8s_openapi::ByteString;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_operator::internal::{SetupReplica, run_setup_in};
use weft_operator::{Configuration, Trust};

#[derive(Clone)]
struct Cluster(Arc<Mutex<Objects>>);

struct Objects {
    boot: &'static str,
    /// The node's condition `NetworkUnavailable`.
    condition: Value,
    /// The setup Job. It succeeds at once, and stays when it is deleted.
    job: Option<Value>,
    authorities: Option<Value>,
    /// `list PLURAL` or `write PATH` of each such request.
    requests: Vec<String>,
    /// The networks that northd has accepted.
    external: watch::Sender<Option<Vec<ipnet::IpNet>>>,
}

impl Objects {
    fn answer(&mut self, method: &Method, path: &str, mut body: Value) -> Option<Value> {
        let mut node = json!({"metadata": {"name": "n1", "uid": "u"}, "status": {}});
        node["status"] = json!({"nodeInfo": {"bootID": self.boot}, "conditions": [self.condition]});
        let last = path.rsplit('/').next()?;
        if method != Method::GET {
            self.requests.push(format!("write {path}"));
        }
        let items = match (method, last) {
            (&Method::GET, "n1") => return Some(node),
            (&Method::GET, "weft-setup") => {
                let variables = json!([{"name": "API_SERVERS"}, {"name": "EXTERNAL_CIDRS"}]);
                let pod = json!({"containers": [{"name": "certificate", "env": variables}]});
                let job = json!({"spec": {"template": {"spec": pod}}});
                return Some(json!({"spec": {"schedule": "", "jobTemplate": job}}));
            }
            (&Method::GET, "weft-authorities") => return self.authorities.clone(),
            (&Method::GET, "weft") => return None,
            (&Method::GET, "nodes") => vec![node],
            (&Method::GET, "jobs") => Vec::from_iter(self.job.clone()),
            (&Method::GET, _) => Vec::new(),
            (&Method::PATCH, "status") => {
                self.condition = body["status"]["conditions"][0].take();
                return Some(node);
            }
            (&Method::POST, "jobs") => {
                body["status"] = json!({"succeeded": 1});
                return Some(self.job.get_or_insert(body).clone());
            }
            (&Method::POST, "secrets") => {
                let texts = body["stringData"].take();
                for (key, text) in texts.as_object().into_iter().flatten() {
                    body["data"][key] = json!(ByteString(text.as_str()?.into()));
                }
                return Some(self.authorities.insert(body).clone());
            }
            (&Method::DELETE, _) => {
                let job = self.job.as_mut()?;
                job["metadata"]["deletionTimestamp"] = json!("2025-01-31T12:00:00Z");
                return Some(job.clone());
            }
            _ => return Some(body),
        };
        self.requests.push(format!("list {last}"));
        Some(json!({"metadata": {"resourceVersion": "1"}, "items": items}))
    }
}

impl Cluster {
    /// Returns a cluster with one node, which an earlier leader has set up.
    async fn set_up() -> Cluster {
        let cluster = Cluster(Arc::new(Mutex::new(Objects {
            boot: "boot-1",
            condition: json!({"type": "NetworkUnavailable", "status": "False"}),
            job: None,
            authorities: None,
            requests: Vec::new(),
            external: watch::Sender::new(Some(Vec::new())),
        })));
        cluster.with_replica(watch::channel(true).1, idle()).await;
        assert!(cluster.objects().job.is_some());
        cluster
    }

    fn objects(&self) -> std::sync::MutexGuard<'_, Objects> {
        self.0.lock().expect("no panic")
    }

    /// Runs a new replica until `steps` has ended.
    async fn with_replica(&self, leads: watch::Receiver<bool>, steps: impl Future<Output = ()>) {
        let cluster = self.clone();
        let service = tower::service_fn(move |request| cluster.clone().answer(request));
        let client = kube::Client::new(service, "default");
        let trust = Trust::open(&client, "weft-system", "").await.expect("CAs");
        self.objects().requests.clear();
        let api_servers = ["https://api.example", "https://a;b"].map(str::to_owned);
        let replica = SetupReplica {
            migrate_from: Vec::new(),
            is_encrypted: false,
            is_policy_only: false,
            external: self.objects().external.subscribe(),
            leads,
            api_servers: api_servers.into(),
        };
        let (settings, cancel) = (Configuration::default(), CancellationToken::new());
        let namespace = "weft-system".to_owned();
        tokio::select! {
            () = run_setup_in(replica, client, namespace, &trust, settings, cancel) => panic!(),
            () = steps => {}
        }
    }

    async fn answer(self, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let (head, body) = request.into_parts();
        if head.uri.to_string().contains("watch=true") {
            return std::future::pending().await;
        }
        let body = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
        let found = self.objects().answer(&head.method, head.uri.path(), body);
        let response = Response::builder().status(if found.is_some() { 200 } else { 404 });
        let missing = json!({"status": "Failure", "reason": "NotFound", "code": 404});
        let body = found.unwrap_or(missing).to_string().into_bytes();
        Ok(response.body(body.into()).expect("a response"))
    }
}

/// Ends when nothing else is left to do, because the clock is paused.
async fn idle() {
    tokio::time::sleep(Duration::from_secs(20)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_seen_a_boot_marks_the_node_and_ignores_its_earlier_job() {
    // The previous leader may have marked the node already.
    for status in ["False", "True"] {
        let cluster = Cluster::set_up().await;
        cluster.objects().boot = "boot-2";
        cluster.objects().condition["status"] = json!(status);
        cluster.with_replica(watch::channel(true).1, idle()).await;
        let condition = cluster.objects().condition.clone();
        assert_eq!(condition["status"], "True", "{status}");
        assert_eq!(condition["reason"], "WeftHostMissing", "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_writes_only_while_it_leads() {
    let cluster = Cluster::set_up().await;
    cluster.objects().boot = "boot-2";
    let leads = watch::Sender::new(false);
    let steps = async {
        for is_leader in [false, true, false] {
            leads.send_replace(is_leader);
            idle().await;
            let requests = std::mem::take(&mut cluster.objects().requests);
            let writes = requests.iter().any(|it| it.starts_with("write"));
            assert_eq!(writes, is_leader, "{requests:?}");
            // The leader would keep creating the Job that is missing.
            cluster.objects().job = None;
        }
    };
    cluster.with_replica(leads.subscribe(), steps).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_lists_nothing() {
    let cluster = Cluster::set_up().await;
    let leads = watch::Sender::new(false);
    let steps = async {
        idle().await;
        let requests = std::mem::take(&mut cluster.objects().requests);
        assert!(requests.contains(&"list nodes".to_owned()), "{requests:?}");
        leads.send_replace(true);
        idle().await;
        assert_eq!(cluster.objects().requests, [""; 0]);
    };
    cluster.with_replica(leads.subscribe(), steps).await;
}

#[tokio::test(start_paused = true)]
async fn a_job_gets_the_addresses_of_the_controller_if_the_service_has_no_endpoint() {
    let cluster = Cluster::set_up().await;
    let job = cluster.objects().job.clone().unwrap();
    let servers = job.pointer("/spec/template/spec/containers/0/env/0/value");
    assert_eq!(servers.unwrap(), "https://api.example");
}

#[tokio::test(start_paused = true)]
async fn a_job_waits_for_the_pools_and_is_replaced_when_they_change() {
    let cluster = Cluster::set_up().await;
    let pools = cluster.objects().external.clone();
    cluster.objects().job = None;
    pools.send_replace(None);
    let steps = async {
        idle().await;
        assert_eq!(cluster.objects().job, None);
        pools.send_replace(Some(vec!["192.0.2.8/29".parse().unwrap()]));
        idle().await;
        let job = cluster.objects().job.clone().unwrap();
        let networks = job.pointer("/spec/template/spec/containers/0/env/1/value");
        assert_eq!(networks.unwrap(), "192.0.2.8/29");
        assert!(job["metadata"]["deletionTimestamp"].is_null());
        pools.send_replace(Some(Vec::new()));
        idle().await;
        let job = cluster.objects().job.clone().unwrap();
        assert!(job["metadata"]["deletionTimestamp"].is_string());
    };
    cluster.with_replica(watch::channel(true).1, steps).await;
}
