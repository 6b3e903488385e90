//! Findings of a cluster that has another pod network.

use crate::document::Finding;
use crate::facts::Facts;
use crate::words::count;

/// Returns a problem that names all pods without policies.
pub(super) fn uncovered(snapshot: &Facts) -> Option<Finding> {
    let pods = snapshot
        .network
        .uncovered
        .as_ref()
        .filter(|it| !it.is_empty())?;
    let verb = if pods.len() == 1 { "is" } else { "are" };
    let summary = format!(
        "{} {verb} not covered, so no policy applies there.",
        count(pods.len(), "pod")
    );
    Some(Finding::problem(summary).with(pods.iter().map(String::as_str).chain([REMEDY])))
}

pub(super) const REMEDY: &str = "Wait for the set-up of the node, or restart the pod.";
/// The limit of a verdict beside another pod network.
pub(super) const OTHER_NETWORK: &str =
    "The other pod network: not known, because weft only enforces policy.";
