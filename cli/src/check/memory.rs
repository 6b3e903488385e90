//! Whether the controller's limit of memory suffices for the cluster.
//!
//! The estimate leaves room above the measurements in `docs/performance`, where each pod brings its
//! share of Services and policies. It is for a replica that owns all nodes, as one does after the
//! others have died.

use serde_json::Value;
use weft_inspect::internal::{Report, count};

use super::cluster::{Cluster, items, text};
use super::values::Values;
use crate::kubectl::NAMESPACE;

pub(super) fn check(cluster: &Cluster, values: &Values, report: &mut Report) {
    let Some(limit) = limit(cluster, values) else {
        return;
    };
    let Some(bytes) = bytes_of(&limit) else {
        let finding = format!("The controller's limit of memory, {limit:?}, is not a quantity.");
        return report.problem(&finding, &["Write one such as 6Gi."]);
    };
    let (pods, nodes) = (cluster.pod_count, cluster.nodes.len());
    let needed = pods as f64 * POD_BYTES + nodes as f64 * NODE_BYTES;
    if needed <= bytes {
        return;
    }
    let (pods, nodes) = (count(pods, "pod"), count(nodes, "node"));
    let (about, advised) = (needed / MIB, (needed * RESERVE / MIB / 1024.0).ceil());
    let remedy = match cluster.controller.is_null() {
        true => format!("Install with Helm, and add --set {VALUE}={advised}Gi."),
        false => format!(
            "Run kubectl set resources deployment -n {NAMESPACE} weft --limits=memory={advised}Gi. With Helm, set {VALUE}."
        ),
    };
    report.warning(
        &format!("A controller needs about {about:.0} MiB for {pods} on {nodes}, and its limit is {limit}."),
        &[&remedy],
    );
}

/// Returns the limit that the controller has after the installation. `None` if it has none.
fn limit(cluster: &Cluster, values: &Values) -> Option<String> {
    if let Some(given) = values.get(VALUE) {
        return Some(given).filter(|it| it != "null");
    }
    if cluster.controller.is_null() {
        return Some(DEFAULT_LIMIT.to_owned());
    }
    let container = items(&cluster.controller, "/spec/template/spec/containers").first()?;
    let limit = text(container, "/resources/limits/memory");
    (!limit.is_empty()).then(|| limit.to_owned())
}

/// Reads a quantity of Kubernetes, such as `4Gi`, `1.5G` or `4e9`.
fn bytes_of(quantity: &str) -> Option<f64> {
    let number = quantity.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = match &quantity[number.len()..] {
        "" => 1.0,
        "m" => 0.001,
        suffix => {
            let position = |all: [&str; 6]| (1..).zip(all).find(|it| it.1 == suffix).map(|it| it.0);
            let binary = position(["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]).map(|it| 1024_f64.powi(it));
            binary.or(position(["k", "M", "G", "T", "P", "E"]).map(|it| 1000_f64.powi(it)))?
        }
    };
    Some(number.parse::<f64>().ok()? * unit).filter(|it| *it >= 0.0)
}

/// Returns the number of objects in a list that was requested with a limit.
pub(super) fn length_of(list: &Value) -> usize {
    let remaining = list["metadata"]["remainingItemCount"].as_u64();
    let remaining = remaining.and_then(|it| usize::try_from(it).ok());
    items(list, "/items")
        .len()
        .saturating_add(remaining.unwrap_or(0))
}

const VALUE: &str = "controller.resources.limits.memory";
/// The limit in the manifest. A test compares them.
pub(super) const DEFAULT_LIMIT: &str = "5Gi";
const POD_BYTES: f64 = 25.0 * 1024.0;
const NODE_BYTES: f64 = 80.0 * 1024.0;
const MIB: f64 = 1024.0 * 1024.0;
/// Factor for the advised limit, so that the cluster can grow.
const RESERVE: f64 = 1.25;
