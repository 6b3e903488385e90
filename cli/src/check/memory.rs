//! Whether the controller's limit of memory suffices for the cluster, and whether its request makes
//! the scheduler leave room for it.
//!
//! The estimate is two fifths above the measurements in `docs/performance`, where each pod brings
//! its share of Services and policies. It is for a replica that owns all nodes, as one does after
//! the others have died.

use serde_json::Value;
use weft_inspect::internal::{Report, count};

use super::cluster::{Cluster, is_linux, items, text};
use super::values::Values;
use crate::kubectl::NAMESPACE;

pub(super) fn check(cluster: &Cluster, values: &Values, report: &mut Report) {
    let (pods, nodes) = (cluster.pod_count, cluster.nodes.len());
    let needed = OWN_BYTES + pods as f64 * POD_BYTES + nodes as f64 * NODE_BYTES;
    let (pods, nodes, about) = (count(pods, "pod"), count(nodes, "node"), needed / MIB);
    let need = format!("A controller needs about {about:.0} MiB for {pods} on {nodes}");
    let too_small = cluster.nodes_that(|node| {
        let allocatable = bytes_of(text(node, "/status/allocatable/memory"));
        is_linux(node) && allocatable.is_some_and(|it| it < needed)
    });
    for bound in [Bound::Limit, Bound::Request] {
        let Some(quantity) = bound.quantity(cluster, values) else {
            continue;
        };
        let name = bound.name();
        let finding = match (bytes_of(&quantity), &too_small) {
            (None, _) => {
                let finding =
                    format!("The controller's {name} of memory, {quantity:?}, is not a quantity.");
                report.problem(&finding, &["Write one such as 6Gi."]);
                continue;
            }
            (Some(bytes), _) if needed <= bytes => continue,
            _ if bound == Bound::Limit => format!("{need}, and its limit is {quantity}."),
            (_, Some(nodes)) => {
                format!("{need}, and its request of {quantity} lets it run on {nodes}, with less.")
            }
            (Some(bytes), None) if needed <= bytes + UNRESERVED_BYTES => continue,
            (_, None) => format!("{need}, and the scheduler reserves its request of {quantity}."),
        };
        report.warning(&finding, &[&bound.remedy(cluster, needed)]);
    }
}

/// The limit or the request of the controller's memory.
#[derive(Clone, Copy, PartialEq)]
enum Bound {
    Limit,
    Request,
}

impl Bound {
    fn name(self) -> &'static str {
        match self {
            Bound::Limit => "limit",
            Bound::Request => "request",
        }
    }

    /// Returns the quantity that the controller has after the installation. `None` if it has none.
    fn quantity(self, cluster: &Cluster, values: &Values) -> Option<String> {
        if let Some(given) = values.get(&self.value()) {
            return Some(given).filter(|it| it != "null");
        }
        if cluster.controller.is_null() {
            return Some(match self {
                Bound::Limit => DEFAULT_LIMIT.to_owned(),
                Bound::Request => DEFAULT_REQUEST.to_owned(),
            });
        }
        let container = items(&cluster.controller, "/spec/template/spec/containers").first()?;
        let quantity = text(container, &format!("/resources/{}s/memory", self.name()));
        (!quantity.is_empty()).then(|| quantity.to_owned())
    }

    fn remedy(self, cluster: &Cluster, needed: f64) -> String {
        let (name, value) = (self.name(), self.value());
        // A request above the limit is refused, so only the limit gets a reserve.
        let advised = match self {
            Bound::Limit => format!("{}Gi", (needed * RESERVE / MIB / 1024.0).ceil()),
            Bound::Request => format!("{}Mi", (needed / MIB).ceil()),
        };
        match cluster.controller.is_null() {
            true => format!("Install with Helm, and add --set {value}={advised}."),
            false => format!(
                "Run kubectl set resources deployment -n {NAMESPACE} weft --{name}s=memory={advised}. With Helm, set {value}."
            ),
        }
    }

    /// Returns its name among the values of the chart.
    fn value(self) -> String {
        format!("controller.resources.{}s.memory", self.name())
    }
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

/// The limit in the manifest. A test compares them.
pub(super) const DEFAULT_LIMIT: &str = "5Gi";
/// The same for the request.
pub(super) const DEFAULT_REQUEST: &str = "64Mi";
/// Bytes of a controller without pods and nodes.
const OWN_BYTES: f64 = 64.0 * MIB;
const POD_BYTES: f64 = 14.0 * 1024.0;
const NODE_BYTES: f64 = 85.0 * 1024.0;
/// Bytes by which the need may exceed the request on a node that is large enough.
const UNRESERVED_BYTES: f64 = 512.0 * MIB;
const MIB: f64 = 1024.0 * 1024.0;
/// Factor for the advised limit, so that the cluster can grow.
const RESERVE: f64 = 1.25;
