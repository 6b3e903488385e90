//! Lists the objects of a cluster once, into an [`Inventory`].
//!
//! Invariant: every request is a GET.
//! Must not: leave out a kind that the user may not list. Its policies may deny a connection.

use std::time::Duration;

use futures::future::{try_join, try_join_all};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::Client;
use kube::api::ListParams;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use weft_schema::internal::kinds::{BuiltInKind, Kind, KindId};
use weft_schema::internal::settings::Features;

use super::pod::SparsePod;
use super::watch::PODS;
use crate::index::resource::{Body, Resource};
use crate::inventory::Inventory;
use crate::inventory::workload::{self, Written};

/// Lists all workloads, and all objects that northd reads if it has these features.
///
/// # Errors
/// A message for the user, with the path of the request that has failed.
pub async fn list_cluster(client: &Client, features: &Features) -> Result<Inventory, String> {
    // An *enforced* kind configures the network. weft works without the permission to read a
    // *dispensable* API, and previews do not read it.
    let kinds = Kind::enforced().filter(|it| it.is_watched(features) && !it.api.is_dispensable);
    let objects = try_join_all(kinds.map(|kind| objects(client, kind)));
    let workloads = try_join_all(workload::KINDS.map(async |(kind, api, plural)| {
        let read = |it: Written| {
            let is_own = it.owner(kind).is_none();
            (it.cron_job(), is_own.then(|| it.read(kind, "default")))
        };
        let path = format!("/apis/{api}/{plural}");
        list(client, &path, ListParams::default(), read).await
    }));
    let (objects, workloads) = try_join(objects, workloads).await?;
    let (cron_jobs, workloads): (Vec<_>, Vec<_>) =
        workloads.into_iter().flatten().flatten().unzip();
    Ok(Inventory {
        objects: objects.into_iter().flatten().collect(),
        workloads: workloads.into_iter().flatten().collect(),
        cron_jobs: cron_jobs.into_iter().flatten().collect(),
        ..Inventory::default()
    })
}

/// Lists the objects of a kind, in the first of its versions that the API server has.
async fn objects(client: &Client, kind: &'static Kind) -> Result<Vec<Resource>, String> {
    for version in kind.api.versions {
        let path = &match kind.api.group {
            "" => format!("/api/{version}/{}", kind.plural),
            group => format!("/apis/{group}/{version}/{}", kind.plural),
        };
        let all = ListParams::default();
        let listed = match kind.id() {
            None => break,
            Some(KindId::BuiltIn(kind)) => match kind {
                BuiltInKind::Namespace => list(client, path, all, Resource::Namespace).await,
                BuiltInKind::Node => list(client, path, all, Resource::Node).await,
                BuiltInKind::Pod => {
                    let pod = |it: SparsePod| Resource::pod(it.0);
                    list(client, path, all.fields(PODS), pod).await
                }
                BuiltInKind::Service => list(client, path, all, Resource::Service).await,
                BuiltInKind::EndpointSlice => {
                    let own = all.labels(NOT_DERIVED);
                    list(client, path, own, Resource::EndpointSlice).await
                }
                BuiltInKind::NetworkPolicy => {
                    list(client, path, all, Resource::NetworkPolicy).await
                }
            },
            Some(KindId::Custom(kind)) => {
                let custom = |it: Body| Resource::of_body(kind, it);
                list(client, path, all, custom).await
            }
        };
        match listed? {
            Some(objects) => return Ok(objects),
            None if kind.api.is_optional => {}
            None => {
                return Err(format!(
                    "{path}: not found; is this a Kubernetes API server?"
                ));
            }
        }
    }
    Ok(Vec::new())
}

/// Reads all pages of a list. `None` if the API server has no such path.
async fn list<T: DeserializeOwned, U>(
    client: &Client,
    path: &str,
    parameters: ListParams,
    convert: impl Fn(T) -> U,
) -> Result<Option<Vec<U>>, String> {
    let (mut parameters, mut all) = (parameters.limit(PAGE), Vec::new());
    loop {
        let request = kube::core::Request::new(path).list(&parameters);
        let request = request.map_err(|error| format!("{path}: {error}"))?;
        let page: Page<T> = match tokio::time::timeout(PATIENCE, client.request(request)).await {
            Ok(Ok(page)) => page,
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => return Ok(None),
            Ok(Err(kube::Error::Api(status))) => return Err(format!("{path}: {}", status.message)),
            Ok(Err(error)) => return Err(format!("{path}: {error}")),
            Err(_) => return Err(format!("{path}: no reply in {} s", PATIENCE.as_secs())),
        };
        all.extend(page.items.into_iter().flatten().map(&convert));
        parameters.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
        if parameters.continue_token.is_none() {
            return Ok(Some(all));
        }
    }
}

#[derive(Deserialize)]
struct Page<T> {
    metadata: ListMeta,
    items: Option<Vec<T>>,
}

/// Selects the slices that do not follow from selectors. A preview derives the others from the
/// pods.
const NOT_DERIVED: &str = "endpointslice.kubernetes.io/managed-by!=endpointslice-controller.k8s.io";
/// Objects in one reply.
const PAGE: u32 = 2_000;
/// Time limit of a request.
const PATIENCE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// An API server with two pages of pods, and no custom resources.
    fn client(forbidden: &'static str) -> Client {
        let serve = move |request: http::Request<kube::client::Body>| async move {
            assert_eq!(request.method(), "GET");
            let (path, query) = (
                request.uri().path(),
                request.uri().query().unwrap_or_default(),
            );
            let failure = |code| {
                (
                    code,
                    json!({"status": "Failure", "code": code, "message": "no"}),
                )
            };
            let page =
                |next: &str, items| (200, json!({"metadata": {"continue": next}, "items": items}));
            let object = |name| json!({"metadata": {"name": name, "namespace": "shop"}});
            let (code, body) = match path.rsplit('/').next().unwrap_or_default() {
                plural if plural == forbidden => failure(403),
                "pods" if query.contains("continue=next") => page("", json!([object("b")])),
                "pods" => page("next", json!([object("a")])),
                "cronjobs" => page("", json!([object("backup")])),
                _ if path.contains("/v1alpha2/") => page("", json!([object("old")])),
                _ if path.contains("policy.") || path.contains("cncf") => failure(404),
                _ => page("", Value::Null),
            };
            let body = kube::client::Body::from(body.to_string().into_bytes());
            http::Response::builder().status(code).body(body)
        };
        Client::new(tower::service_fn(serve), "default")
    }

    #[tokio::test]
    async fn all_pages_and_the_served_versions_are_listed() {
        let all = list_cluster(&client(""), &Features::default())
            .await
            .unwrap();
        let workloads = all.workloads.into_iter().map(|it| it.reference);
        let names = all.objects.iter().map(Resource::reference).chain(workloads);
        assert_eq!(
            Vec::from_iter(names.map(|it| it.to_string())),
            [
                "Pod shop/a",
                "Pod shop/b",
                "ClusterNetworkPolicy old",
                "CronJob shop/backup"
            ]
        );
    }

    #[tokio::test]
    async fn a_forbidden_kind_fails_the_list() {
        let all = list_cluster(&client("adminnetworkpolicies"), &Features::default()).await;
        assert!(all.unwrap_err().ends_with("/adminnetworkpolicies: no"));
    }
}
