//! Removes the taint [`NOT_SET_UP`] from the nodes that are set up.
//!
//! Beside another pod network, a new node is ready before it has weft's plugin. Users register
//! nodes with this taint, so that no pod starts there without its policies.

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tracing::info;
use weft_schema::internal::cover::NOT_SET_UP;

use super::plan::{Plan, SetupNode, is_tainted};

/// # Errors
/// Also if a node has changed meanwhile. The caller then tries again.
pub(super) async fn remove<'a>(
    api: &Api<Node>,
    nodes: impl Iterator<Item = &'a SetupNode>,
    plan: &Plan<'_>,
) -> Result<(), kube::Error> {
    for node in nodes.filter(|it| it.is_tainted && plan.has_set_up(it)) {
        let current = api.get_opt(&node.name).await?;
        let is_same = |it: &Node| it.metadata.uid.as_ref() == Some(&node.uid);
        let Some(current) = current.filter(is_same).filter(is_tainted) else {
            continue;
        };
        let mut taints = current.spec.and_then(|it| it.taints).unwrap_or_default();
        taints.retain(|it| it.key != NOT_SET_UP);
        // The patch replaces the whole list, which others change too.
        let version = json!({"resourceVersion": current.metadata.resource_version});
        let patch = Patch::Merge(json!({"metadata": version, "spec": {"taints": taints}}));
        (api.patch(&node.name, &PatchParams::default(), &patch)).await?;
        info!(node = node.name, "taint {NOT_SET_UP} removed");
    }
    Ok(())
}
