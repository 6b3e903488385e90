//! Records on each Node how far a migration from another network has taken it. Users wait for this
//! annotation before they let pods start on a node again, and `weft status` counts it.
//!
//! A *set-up* is the Job that installs weft on a node (`plan.rs`). The *stage* is `Installing`
//! until one has succeeded. Then new pods start on the `Old` network or on `Weft`. A label of the
//! Node asks for the `wanted` stage.

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use weft_schema::internal::migration::{ANNOTATION, Stage};

use super::plan::{Plan, SetupNode};

/// Writes the annotation of each node that has reached another stage. Without a migration, removes
/// it.
pub(super) async fn record<'a>(
    api: &Api<Node>,
    nodes: impl Iterator<Item = &'a SetupNode>,
    plan: &Plan<'_>,
) -> Result<(), kube::Error> {
    for node in nodes {
        let stage = reached(node, plan);
        if stage == node.reached {
            continue;
        }
        let patch = json!({"metadata": {"annotations": {ANNOTATION: stage.map(Stage::name)}}});
        let (params, patch) = (PatchParams::default(), Patch::Merge(patch));
        match api.patch_status(&node.name, &params, &patch).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            patched => drop(patched?),
        }
    }
    Ok(())
}

/// Returns the stage that a node's last successful set-up has left it in. `None` without a
/// migration.
pub(super) fn reached(node: &SetupNode, plan: &Plan<'_>) -> Option<Stage> {
    let wanted = node.wanted?;
    // A node keeps its stage until its current set-up has succeeded.
    Some(match plan.has_set_up(node) {
        true => wanted,
        false => node.reached.unwrap_or(Stage::Installing),
    })
}
