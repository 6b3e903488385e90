//! HTTP rules in a real cluster, with curl, a gRPC client and a WebSocket client.
//!
//! The rules of both directions allow the same requests, and one more path each: `/ingress` or
//! `/egress`. So the statuses of these two paths show which rules are in force.

mod pods;

use anyhow::{Result, ensure};

use self::pods::Pods;
use super::outages::{start_controllers, stop_controllers};
use super::shop::every_replica_reports_which_changes_all_nodes_have;
use crate::cluster::{Cluster, eventually};

pub(crate) fn http_rules_start_the_proxies_and_limit_real_clients(cluster: &Cluster) -> Result<()> {
    let kinds = cluster.manifests("cilium-kinds.yaml");
    cluster.kubectl(&format!("apply -f {kinds}"))?;
    let pods = Pods::start(cluster)?;
    has_replicas(cluster, "0 0")?;

    allow(cluster, INGRESS, "/ingress")?;
    has_replicas(cluster, "2 0")?;
    pods.wait_for([("/ingress", "200"), ("/egress", "403")])?;
    pods.tour()?;
    pods.under_load(|| replace_proxies(cluster))?;

    allow(cluster, EGRESS, "/egress")?;
    has_replicas(cluster, "2 2")?;
    pods.wait_for([("/ingress", "403"), ("/egress", "403")])?;
    pods.tour()?;

    cluster.kubectl("delete ciliumnetworkpolicy -n shop ingress")?;
    has_replicas(cluster, "0 2")?;
    pods.wait_for([("/ingress", "403"), ("/egress", "200")])?;
    pods.tour()?;
    allow(cluster, EGRESS, "/other")?;
    pods.wait_for([("/other", "200"), ("/egress", "403")])?;

    // Deleting a definition deletes its objects.
    cluster.wait(&format!("delete -f {kinds}"))?;
    has_replicas(cluster, "0 0")?;
    pods.wait_for([("/ingress", "200"), ("/egress", "200")])?;
    pods.delete()
}

pub(crate) fn http_rules_hold_and_no_request_fails_without_a_controller(
    cluster: &Cluster,
) -> Result<()> {
    with_both_rules_under_load(cluster, |pods| {
        stop_controllers(cluster)?;
        pods.tour()?;
        start_controllers(cluster)
    })
}

pub(crate) fn with_http_rules_at_both_ends_a_rollout_fails_no_request(
    cluster: &Cluster,
) -> Result<()> {
    with_both_rules_under_load(cluster, |_| replace_proxies(cluster))
}

/// Runs an action while requests pass both proxies, and fails if a request does.
fn with_both_rules_under_load(
    cluster: &Cluster,
    action: impl FnOnce(&Pods<'_>) -> Result<()>,
) -> Result<()> {
    let kinds = cluster.manifests("cilium-kinds.yaml");
    cluster.kubectl(&format!("apply -f {kinds}"))?;
    let pods = Pods::start(cluster)?;
    allow(cluster, INGRESS, "/ingress")?;
    allow(cluster, EGRESS, "/egress")?;
    has_replicas(cluster, "2 2")?;
    pods.wait_for([("/ingress", "403"), ("/egress", "403")])?;
    pods.under_load(|| action(&pods))?;
    cluster.wait(&format!("delete -f {kinds}"))?;
    has_replicas(cluster, "0 0")?;
    pods.delete()
}

/// Applies the policy of a direction, with this additional path.
fn allow(cluster: &Cluster, policy: &str, path: &str) -> Result<()> {
    let policy = policy.replace("PORTS", &PORTS.replace("PATH", path));
    // The API server needs a moment for a new kind.
    eventually(|| cluster.apply(&policy))
}

/// Waits until the proxies for ingress and egress have these numbers of replicas, and all nodes
/// use them.
fn has_replicas(cluster: &Cluster, expected: &str) -> Result<()> {
    eventually(|| {
        let get = format!("get {PROXIES} -o jsonpath={{.items[*].spec.replicas}}");
        let replicas = cluster.kubectl(&get)?;
        ensure!(replicas.trim() == expected, "replicas: {replicas}");
        Ok(())
    })?;
    cluster.wait(&format!("rollout status {PROXIES}"))?;
    every_replica_reports_which_changes_all_nodes_have(cluster)
}

/// Restarts the proxies that run, and waits until their old replicas have ended.
fn replace_proxies(cluster: &Cluster) -> Result<()> {
    let pods = cluster.kubectl("get pods -n weft-system -o name")?;
    let old = Vec::from_iter(pods.lines().filter(|it| it.starts_with("pod/weft-proxy-")));
    ensure!(old.len() >= 2, "{pods}");
    cluster.kubectl(&format!("rollout restart {PROXIES}"))?;
    cluster.wait(&format!("rollout status {PROXIES}"))?;
    let old = old.join(" ");
    cluster.wait(&format!("wait -n weft-system --for=delete {old}"))
}

const PROXIES: &str = "-n weft-system deployments weft-proxy-ingress weft-proxy-egress";
const INGRESS: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: ingress, namespace: shop}
spec:
  endpointSelector: {matchLabels: {http: server}}
  ingress: [{fromEndpoints: [{matchLabels: {http: client}}], toPorts: PORTS}]
";
const EGRESS: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: egress, namespace: shop}
spec:
  endpointSelector: {matchLabels: {http: client}}
  egress: [{toEndpoints: [{matchLabels: {http: server}}], toPorts: PORTS}]
";
const PORTS: &str = "[
    {ports: [{port: '8080', protocol: TCP}], rules: {http: [{method: GET, path: '/allow.*'}, {path: PATH}]}},
    {ports: [{port: '8081', protocol: TCP}], rules: {http: [{method: POST, path: /shop.Till/Allowed}]}},
    {ports: [{port: '8082', protocol: TCP}], rules: {http: [{method: GET, path: /allowed}]}}]";
