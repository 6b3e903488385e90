//! Reads a cluster with the user's kubeconfig.
//!
//! Invariant: every request is a GET, except the reviews of the user's own permissions. The API
//! server answers those and stores nothing.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::future::join_all;
use http::{Request, header::CONTENT_TYPE};
use kube::Client;
use serde_json::{Value, json};

use super::Check;
use super::cluster::{Cluster, items, text};
use super::memory::length_of;
use crate::kubectl::NAMESPACE;
use crate::terminal::in_one_line;

/// Reads everything that the check needs. Fails without the version or the Nodes. Other requests
/// that fail are listed in `gaps`, and their objects count as missing.
pub(super) async fn cluster(arguments: &Check) -> Result<Cluster> {
    let (client, server) = arguments.kubeconfig.client().await?;
    let version = get(&client, "/version").await.context(server.clone())?;
    let nodes = get(&client, "/api/v1/nodes").await.context(server)?;
    let mut gaps = Vec::new();
    let mut read = async |path: &str| {
        get(&client, path).await.unwrap_or_else(|error| {
            gaps.push(in_one_line(&error));
            Value::Null
        })
    };
    let all = |list: Value| items(&list, "/items").to_vec();
    let system = "/api/v1/namespaces/kube-system";
    let proxies = format!("{system}/pods?labelSelector=component%3Dkube-proxy&limit=1");
    let setup = format!("/apis/batch/v1/namespaces/{NAMESPACE}/cronjobs/weft-setup");
    let hooks = |kind| format!("/apis/{ADMISSION}/v1/{kind}webhookconfigurations");
    let mut cluster = Cluster {
        version: text(&version, "/gitVersion").to_owned(),
        nodes: all(nodes),
        daemon_sets: all(read("/apis/apps/v1/daemonsets").await),
        proxy_pods: all(read(&proxies).await),
        pods: all(read(PODS).await),
        pod_count: length_of(&read("/api/v1/pods?limit=1").await),
        service_cidrs: all(read("/apis/networking.k8s.io/v1/servicecidrs").await),
        services: read("/api/v1/services").await["items"].as_array().cloned(),
        pools: all(read("/apis/metallb.io/v1beta1/ipaddresspools").await),
        cilium: [
            all(read("/apis/cilium.io/v2/ciliumnetworkpolicies").await),
            all(read("/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies").await),
            all(read("/apis/cilium.io/v2alpha1/ciliumcidrgroups").await),
            all(read("/apis/cilium.io/v2/ciliumcidrgroups").await),
        ]
        .concat(),
        cilium_settings: read(&format!("{system}/configmaps/cilium-config")).await,
        webhooks: [
            all(read(&hooks("validating")).await),
            all(read(&hooks("mutating")).await),
        ]
        .concat(),
        api_service: read("/api/v1/namespaces/default/services/kubernetes").await,
        kubeadm: read(&format!("{system}/configmaps/kubeadm-config")).await,
        settings: read(&format!("/api/v1/namespaces/{NAMESPACE}/configmaps/weft")).await,
        controller: read(&format!(
            "/apis/apps/v1/namespaces/{NAMESPACE}/deployments/weft"
        ))
        .await,
        setup: read(&setup).await,
        denied: Vec::new(),
        gaps,
    };
    let reviews = PERMISSIONS.iter().map(|it| is_allowed(&client, *it));
    for ((verb, _, resource), review) in PERMISSIONS.iter().zip(join_all(reviews).await) {
        match review {
            Ok(true) => {}
            Ok(false) => cluster.denied.push(format!("{verb} {resource}")),
            Err(error) => cluster.gaps.push(in_one_line(&error)),
        }
    }
    cluster.gaps.dedup();
    Ok(cluster)
}

/// Returns an object or a list, or `Null` if the API server has none at this path.
async fn get(client: &Client, path: &str) -> Result<Value> {
    send(client, Request::get(path).body(Vec::new())?).await
}

async fn is_allowed(client: &Client, (verb, group, resource): Permission) -> Result<bool> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": {"verb": verb, "group": group, "resource": resource}},
    });
    let request = Request::post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews");
    let request = request.header(CONTENT_TYPE, "application/json");
    let reply = send(client, request.body(review.to_string().into_bytes())?).await?;
    Ok(reply["status"]["allowed"] == true)
}

async fn send(client: &Client, request: Request<Vec<u8>>) -> Result<Value> {
    let path = request.uri().path().to_owned();
    let reply = match tokio::time::timeout(PATIENCE, client.request_text(request)).await {
        Ok(Ok(reply)) => serde_json::from_str(&reply).map_err(Into::into),
        Ok(Err(kube::Error::Api(status))) if status.code == 404 => Ok(Value::Null),
        Ok(Err(kube::Error::Api(status))) => Err(anyhow!("{}", status.message)),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(anyhow!("no reply in {} s", PATIENCE.as_secs())),
    };
    reply.context(path)
}

/// A verb, an API group and a resource.
type Permission = (&'static str, &'static str, &'static str);

const RBAC: &str = "rbac.authorization.k8s.io";
const ADMISSION: &str = "admissionregistration.k8s.io";
/// The permissions that applying the manifests needs, in all namespaces. The last two allow a user
/// to grant permissions.
pub(super) const PERMISSIONS: &[Permission] = &[
    ("create", "", "namespaces"),
    ("create", "", "configmaps"),
    ("create", "", "serviceaccounts"),
    ("create", "apps", "daemonsets"),
    ("create", "apps", "deployments"),
    ("create", "batch", "cronjobs"),
    ("create", "flowcontrol.apiserver.k8s.io", "flowschemas"),
    ("create", "policy", "poddisruptionbudgets"),
    ("create", ADMISSION, "validatingadmissionpolicies"),
    ("create", ADMISSION, "validatingadmissionpolicybindings"),
    ("create", RBAC, "roles"),
    ("create", RBAC, "rolebindings"),
    ("create", RBAC, "clusterroles"),
    ("create", RBAC, "clusterrolebindings"),
    ("escalate", RBAC, "clusterroles"),
    ("bind", RBAC, "clusterroles"),
];
/// Time limit of a request.
const PATIENCE: Duration = Duration::from_secs(30);
/// Enough pods to notice a wrong `migrateFrom`.
const PODS: &str =
    "/api/v1/pods?limit=200&fieldSelector=status.phase%3DRunning,spec.hostNetwork%3Dfalse";
