//! Optional kinds on an API server in memory, which counts requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures::stream::SelectAll;
use http::header::{ACCEPT, ETAG, IF_NONE_MATCH};
use http::{Request, Response};
use kube::client::Body;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use weft_schema::internal::kinds::KINDS;
use weft_schema::internal::settings::Features;

use super::*;
use crate::index::{self, Index};
use crate::kubernetes::listing::Listing;
use crate::kubernetes::watch::changes;

/// An API server with some kinds, which are `GROUP/VERSION/PLURAL`.
#[derive(Clone, Default)]
struct Server {
    state: Arc<Mutex<State>>,
    /// A kind was removed.
    changed: Arc<Notify>,
}

#[derive(Default)]
struct State {
    kinds: BTreeSet<&'static str>,
    /// Names of the objects of each kind. The list of a kind without an entry is forbidden.
    objects: BTreeMap<&'static str, Vec<&'static str>>,
    /// Number of requests to each path, without those for built-in kinds.
    requests: BTreeMap<String, usize>,
    /// Paths that were asked for metadata only.
    metadata_only: BTreeSet<String>,
}

impl Server {
    fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move {
                loop {
                    let changed = server.changed.notified();
                    if let Some(answer) = server.answer(&request) {
                        return Ok::<_, kube::Error>(answer);
                    }
                    changed.await;
                }
            }
        });
        Client::new(service, "default")
    }

    /// The answer, or `None` for a watch of an existing kind, which has no changes.
    fn answer(&self, request: &Request<Body>) -> Option<Response<Body>> {
        let mut state = self.state.lock().unwrap();
        let path = request.uri().path();
        let reply = |status: u16, body: &Value| {
            let body = Body::from(serde_json::to_vec(body).unwrap());
            Response::builder().status(status).body(body).unwrap()
        };
        let kind = path.strip_prefix("/apis/").unwrap_or(path);
        let query = request.uri().query().unwrap_or_default();
        if query.contains("watch=true") && state.objects.contains_key(kind) {
            return None;
        }
        let accepted = request.headers().get(ACCEPT);
        if accepted.is_some_and(|it| it.to_str().unwrap().contains("PartialObjectMetadata")) {
            state.metadata_only.insert(path.to_owned());
        }
        let count = state.requests.entry(path.to_owned()).or_default();
        *count += 1;
        if path == "/apis" {
            let tag = format!("\"{}\"", state.kinds.len());
            let known = request.headers().get(IF_NONE_MATCH);
            if known.is_some_and(|known| *known == *tag) {
                let unchanged = Response::builder().status(304);
                return Some(unchanged.body(Body::empty()).unwrap());
            }
            let mut answer = reply(200, &state.catalog());
            answer.headers_mut().insert(ETAG, tag.parse().unwrap());
            return Some(answer);
        }
        if let Some(names) = state.objects.get(kind) {
            let items = names.iter();
            let items = items.map(|name| json!({"metadata": {"name": name, "namespace": "shop"}}));
            let items: Vec<Value> = items.collect();
            let list = json!({"metadata": {"resourceVersion": "7"}, "items": items});
            return Some(reply(200, &list));
        }
        let code = if state.kinds.contains(kind) { 403 } else { 404 };
        let refusal = json!({"kind": "Status", "apiVersion": "v1", "metadata": {},
            "status": "Failure", "message": "refused", "code": code});
        Some(reply(code, &refusal))
    }

    fn install(&self, kind: &'static str, names: &[&'static str]) {
        let mut state = self.state.lock().unwrap();
        state.kinds.insert(kind);
        state.objects.insert(kind, names.to_vec());
    }

    fn remove(&self, kind: &str) {
        let mut state = self.state.lock().unwrap();
        state.kinds.remove(kind);
        state.objects.remove(kind);
        self.changed.notify_waiters();
    }

    fn take_requests(&self) -> BTreeMap<String, usize> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }
}

impl State {
    fn catalog(&self) -> Value {
        let items = self.kinds.iter().map(|kind| {
            let parts: Vec<&str> = kind.split('/').collect();
            let resources = json!([{"resource": parts[2]}]);
            let versions = json!([{"version": parts[1], "resources": resources}]);
            json!({"metadata": {"name": parts[0]}, "versions": versions})
        });
        json!({"items": items.collect::<Vec<_>>()})
    }
}

/// The changes of policies that arrive within a period.
async fn seen(
    changes: &mut SelectAll<BoxStream<'static, Revised>>,
    period: Duration,
) -> Vec<String> {
    let end = Instant::now() + period;
    let mut seen = Vec::new();
    while let Ok(change) = timeout(end - Instant::now(), changes.next()).await {
        if let Some((_, Change::Listed(object))) = change {
            seen.push(object.reference().to_string());
        }
    }
    seen.sort();
    seen
}

#[tokio::test(start_paused = true)]
async fn the_kinds_of_metallb_are_read_only_if_weft_announces_addresses() {
    for features in [Features::default(), Features::of_new_cluster()] {
        let server = Server::default();
        let mut changes = changes(&server.client(), &features);
        seen(&mut changes, Duration::from_secs(5)).await;
        let requests = server.take_requests();
        let is_asked = requests.contains_key("/apis/metallb.io/v1beta1");
        assert_eq!(is_asked, features.announces(), "{requests:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_list_counts_as_empty_for_machines_and_never_for_policies() {
    let server = Server::default();
    let mut changes = changes(&server.client(), &Features::default());
    seen(&mut changes, Duration::from_secs(5)).await;
    server.state.lock().unwrap().kinds.extend([
        "kubevirt.io/v1/virtualmachineinstances",
        "policy.networking.k8s.io/v1alpha2/clusternetworkpolicies",
    ]);
    let changes = changes.take_until(sleep(Duration::from_secs(60)));
    let complete = changes.filter_map(async |(_, change)| match change {
        Change::Complete(kind) => Some(kind),
        _ => None,
    });
    let mut complete: Vec<_> = complete.collect().await;
    assert!(complete.len() < 20, "no back-off: {complete:?}");
    complete.dedup();
    assert_eq!(complete, ["VirtualMachineInstance"]);
}

#[tokio::test(start_paused = true)]
async fn missing_kinds_share_one_request_every_ten_seconds() {
    let server = Server::default();
    let mut changes = changes(&server.client(), &Features::default());
    seen(&mut changes, Duration::from_secs(5)).await;
    server.take_requests();
    seen(&mut changes, Duration::from_secs(60)).await;
    let mut requests = server.take_requests();
    // The built-in kinds are missing here too, and their watches are retried.
    requests.retain(|path, _| {
        ![
            "/api/v1",
            "/apis/discovery.k8s.io",
            "/apis/networking.k8s.io",
        ]
        .iter()
        .any(|of_kubernetes| path.starts_with(of_kubernetes))
    });
    assert_eq!(requests, BTreeMap::from([("/apis".to_owned(), 6)]));
}

#[tokio::test(start_paused = true)]
async fn policies_of_other_networks_are_found_by_name_once_their_kind_exists() {
    let server = Server::default();
    let mut changes = changes(&server.client(), &Features::default());
    assert_eq!(seen(&mut changes, Duration::from_secs(5)).await, [""; 0]);
    server.install("cilium.io/v2/ciliumnetworkpolicies", &["db"]);
    server.install("crd.projectcalico.org/v1/networkpolicies", &["default.web"]);
    // Calico's API server shows the same object once more.
    server.install("projectcalico.org/v3/networkpolicies", &["default.web"]);
    server.install(
        "policy.networking.k8s.io/v1alpha2/clusternetworkpolicies",
        &["all"],
    );
    assert_eq!(
        seen(&mut changes, Duration::from_secs(10)).await,
        [
            "CiliumNetworkPolicy.cilium.io shop/db",
            "ClusterNetworkPolicy all",
            "NetworkPolicy.crd.projectcalico.org shop/default.web",
        ]
    );
    let metadata_only = &server.state.lock().unwrap().metadata_only;
    assert_eq!(
        Vec::from_iter(metadata_only),
        [
            "/apis/cilium.io/v2/ciliumnetworkpolicies",
            "/apis/crd.projectcalico.org/v1/networkpolicies",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_removed_kind_takes_its_objects_along_and_is_not_watched_any_more() {
    let server = Server::default();
    let kind = "k8s.ovn.org/v1/egressfirewalls";
    server.install(kind, &["default"]);
    let mut changes = changes(&server.client(), &Features::default());
    let mut index = Index::new(index::Config::default()).unwrap();
    let mut listing = Listing::new([]);
    let mut problems = async |period| {
        let end = Instant::now() + period;
        while let Ok(Some((_, change))) = timeout(end - Instant::now(), changes.next()).await {
            listing.apply(&mut index, change);
        }
        index.translate();
        let problems = index.diagnostics().map(|it| it.to_string());
        problems.collect::<Vec<_>>()
    };
    assert_eq!(
        problems(Duration::from_secs(5)).await,
        [
            "EgressFirewall.k8s.ovn.org shop/default: is not enforced by weft; write a ClusterNetworkPolicy with egress to networks"
        ]
    );
    server.remove(kind);
    assert_eq!(problems(Duration::from_secs(30)).await, [""; 0]);
    server.take_requests();
    problems(Duration::from_secs(60)).await;
    assert!(
        !server
            .take_requests()
            .contains_key(&format!("/apis/{kind}"))
    );
}

#[test]
fn events_find_the_plural_of_each_foreign_kind() {
    for kind in KINDS.iter().filter(|kind| kind.id().is_none()) {
        let guessed = GroupVersionKind::gvk(kind.api.group, kind.api.versions[0], kind.name);
        assert_eq!(ApiResource::from_gvk(&guessed).plural, kind.plural);
    }
}
