//! Nodes: those of the nodes file, with the details from manifests of kind Node. The *nodes file*
//! lists the switches that the controller connects to.
//!
//! Must not: let a manifest add a node. Pods can only run on nodes of the nodes file.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::Sourced;
use crate::diagnostic::{Diagnostic, IGNORED};
use crate::index::Resource;

/// Removes Nodes that are not in the nodes file. Returns a Node for each entry of the file without
/// a manifest, and the problems.
pub(super) fn settle(
    objects: &mut Vec<Sourced<Resource>>,
    nodes: &BTreeSet<Arc<str>>,
) -> (Vec<Resource>, Vec<Diagnostic>) {
    let mut missing = nodes.clone();
    let mut problems = Vec::new();
    objects.retain(|object| {
        let Resource::Node(node) = &object.value else {
            return true;
        };
        let name = node.metadata.name.as_deref().unwrap_or_default();
        missing.remove(name);
        let is_known = nodes.contains(name);
        if !is_known {
            let message =
                format!("is not in the nodes file{IGNORED}; add it there, or remove the manifest");
            problems.push(Diagnostic {
                file: Some(object.file.to_path_buf()),
                ..Diagnostic::new(object.value.reference(), "", message)
            });
        }
        is_known
    });
    let bare = missing.iter().map(|name| {
        Resource::Node(Box::new(Node {
            metadata: ObjectMeta {
                name: Some(name.to_string()),
                ..ObjectMeta::default()
            },
            ..Node::default()
        }))
    });
    (bare.collect(), problems)
}
