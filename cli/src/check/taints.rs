//! Whether the controller can run on any node, given the nodes' taints.

use std::collections::BTreeSet;

use serde_json::Value;
use weft_inspect::internal::{Report, list};

use super::cluster::{Cluster, is_linux, items, text};
use super::values::Values;

pub(super) fn check(cluster: &Cluster, values: &Values, report: &mut Report) {
    let mut names = values.explicit.keys();
    // An installed controller may have further tolerations, and weft status reports on it.
    if cluster.has_weft() || names.any(|name| name.starts_with("controller.tolerations")) {
        return;
    }
    let nodes = cluster.nodes.iter().filter(|node| is_linux(node));
    let obstacles = Vec::from_iter(nodes.map(obstacles));
    if obstacles.is_empty() || obstacles.iter().any(Vec::is_empty) {
        return;
    }
    let keys = BTreeSet::from_iter(obstacles.into_iter().flatten());
    report.problem(
        &format!("Taints keep the controller off every node: {}.", list(keys)),
        &["Remove them from one node, with kubectl taint node NODE KEY-. Or install with Helm, and add them to controller.tolerations."],
    );
}

/// Returns the keys of the taints that keep the controller off a node.
fn obstacles(node: &Value) -> Vec<&str> {
    let taints = items(node, "/spec/taints").iter();
    let binding = taints.filter(|it| matches!(text(it, "/effect"), "NoSchedule" | "NoExecute"));
    let keys = binding.map(|taint| text(taint, "/key"));
    keys.filter(|key| !TOLERATED.contains(key)).collect()
}

/// The controller's tolerations without a time limit. A test compares them with the manifest.
pub(super) const TOLERATED: [&str; 9] = [
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
    "node-role.kubernetes.io/etcd",
    "CriticalAddonsOnly",
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/network-unavailable",
    "node.kubernetes.io/unschedulable",
    "node.cloudprovider.kubernetes.io/uninitialized",
    weft_schema::internal::cover::NOT_SET_UP,
];
