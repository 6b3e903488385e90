//! The progress of a migration and its next step, in words for `weft status`.
//!
//! In a migration, weft replaces another pod network. A node has *moved* once it starts its new
//! pods on weft, and an *old pod* still has an address of the other network.

use std::sync::Arc;

use weft_schema::internal::migration::{LABEL, Stage};

use super::{Migration, Node};
use crate::index::settings::display_list;

impl Migration {
    /// Returns how far the migration is, and what to do next. `None` without a migration.
    pub(crate) fn progress(&self) -> Option<String> {
        if !self.is_active() {
            return None;
        }
        let has_moved = |node: &Node| node.wanted == Stage::Weft && node.reached == Stage::Weft;
        let nodes = |is_listed: &dyn Fn(&Node) -> bool| {
            let listed = self.nodes.iter().filter(|(_, node)| is_listed(node));
            listed.map(|(name, _)| name).collect::<Vec<_>>()
        };
        let installing = nodes(&|node| node.reached == Stage::Installing);
        let moving = nodes(&|node| node.reached != node.wanted);
        let unmoved = nodes(&|node| !has_moved(node));
        let old_pods = self
            .pods
            .keys()
            .filter_map(|id| Some((id, self.place_of(id)?.0)));
        let old_pods: Vec<_> = old_pods.collect();
        let left_behind = old_pods.iter();
        let mut left_behind = left_behind.filter(|it| self.nodes.get(it.1).is_some_and(has_moved));
        let next = if !installing.is_empty() {
            let installing = some_of(&installing);
            format!("Move no node yet: the set-up of {installing} has not ended")
        } else if !moving.is_empty() {
            format!("Wait for the set-up of {}", some_of(&moving))
        } else if let Some((pod, node)) = left_behind.next() {
            format!(
                "{node} has moved, but its pod {pod} has not: kubectl delete pod -n {} {}",
                pod.namespace, pod.name
            )
        } else if let Some(node) = unmoved.first() {
            format!("Next, drain a node and move it: kubectl label node {node} {LABEL}=weft")
        } else {
            "Remove the old network, then migrateFrom from the ConfigMap weft, then kube-proxy"
                .to_owned()
        };
        Some(format!(
            "nodes on weft: {} of {}; pods on the old network: {} of {}. {next}",
            self.nodes.len().saturating_sub(unmoved.len()),
            self.nodes.len(),
            old_pods.len(),
            self.pods.len(),
        ))
    }
}

/// Returns `n1, n2, n3 and 4 more`.
fn some_of(nodes: &[&Arc<str>]) -> String {
    let named = display_list(nodes.iter().take(NAMED));
    match nodes.len().saturating_sub(NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Number of nodes that a sentence names.
const NAMED: usize = 3;
