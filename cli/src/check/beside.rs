//! Whether weft can enforce policy beside the cluster's pod network (`mode=policy-only`).

use serde_json::Value;
use weft_inspect::internal::Report;
use weft_schema::internal::cover::is_kernel_too_old;

use super::cluster::{Cluster, is_linux, text};
use super::networks::of_present_pods;
use super::rivals::{self, Rivals, named, running};
use super::values::Values;

pub(super) fn check(cluster: &Cluster, values: &mut Values, report: &mut Report) {
    let Rivals { network, proxy } = Rivals::of(cluster, values.profile);
    match (rivals::obstacle(cluster), network) {
        (Some(obstacle), _) => {
            return report.problem(
                &obstacle,
                &["To replace that network with weft, follow docs/guide/migration.md."],
            );
        }
        (None, Some(network)) => report.fine(
            &format!("The cluster keeps its pod network: {network}."),
            &["Each pod needs a veth pair. weft status lists the pods that are not covered."],
        ),
        (None, None) if cluster.has_weft() => {}
        (None, None) => report.problem(
            "The cluster has no pod network for weft to work beside.",
            &["Install one first. Or leave out mode=policy-only, so that weft is the network."],
        ),
    }
    if proxy.is_none() {
        report.warning(
            "No kube-proxy was found.",
            &["In this mode, weft balances only the Service connections of pods. Hosts and outside clients need kube-proxy."],
        );
    }
    let built_in = || rivals::built_in(cluster, values.profile, "--disable-network-policy", "true");
    if let Some(engine) = running(cluster, named(ENGINES)).or_else(built_in) {
        report.warning(
            &format!("Another program may enforce NetworkPolicies too: {engine}."),
            &["A connection then needs both to allow it, and weft's traces show only weft's verdict. Switch its policies off."],
        );
    }
    let is_old =
        |it: &Value| is_linux(it) && is_kernel_too_old(text(it, "/status/nodeInfo/kernelVersion"));
    if let Some(nodes) = cluster.nodes_that(is_old) {
        report.problem(
            &format!("This mode needs Linux 5.14 or newer, which is missing on {nodes}."),
            &["Upgrade these nodes."],
        );
    }
    let pods = of_present_pods(cluster);
    if !pods.is_empty() && !cluster.has_weft() && values.get("config.clusterCIDRs").is_none() {
        values.set("config.clusterCIDRs", pods);
    }
}

/// DaemonSets that enforce `NetworkPolicies` by default.
const ENGINES: &[&str] = &[
    "azure-npm",
    "calico-node",
    "canal",
    "kindnet",
    "kube-network-policies",
    "kube-router",
    "rke2-canal",
    "weave-net",
];
