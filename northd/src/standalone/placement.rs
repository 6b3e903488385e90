//! Placement: the node and the UID of pods that have none in their manifest.
//!
//! A pod keeps its node while the node exists. A new pod goes to the node with the fewest pods of
//! its workload, then with the fewest pods, then to the first by name. So the same history gives
//! the same placement.
//!
//! Must not: consider resources, taints or affinities; that is the work of a scheduler.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::index::{Pod, Record};

/// The nodes that were chosen for pods.
#[derive(Debug, Default)]
pub struct Placement {
    chosen: BTreeMap<PodName, Arc<str>>,
}

type PodName = (Arc<str>, Arc<str>);

impl Placement {
    /// Adds the nodes that pods had before a restart.
    pub fn restore<'a>(&mut self, records: impl IntoIterator<Item = &'a Record>) {
        for record in records {
            let pod = (Arc::clone(&record.namespace), Arc::clone(&record.pod));
            self.chosen.insert(pod, Arc::clone(&record.node));
        }
    }

    /// Gives every pod a node, if there is one, and a UID. Forgets pods that no longer exist.
    pub(crate) fn place_pods<'a>(
        &mut self,
        pods: impl IntoIterator<Item = &'a mut Pod>,
        nodes: &BTreeSet<Arc<str>>,
    ) {
        let mut loads: BTreeMap<Arc<str>, Load> = nodes
            .iter()
            .map(|node| (Arc::clone(node), Load::default()))
            .collect();
        let mut unplaced = BTreeMap::new();
        let mut present = BTreeSet::new();
        for pod in pods {
            let name = (Arc::clone(&pod.namespace), Arc::clone(&pod.name));
            present.insert(name.clone());
            if pod.node.is_some() {
                self.chosen.remove(&name);
            }
            let kept = self.chosen.get(&name).filter(|node| nodes.contains(*node));
            match pod.node.as_ref().or(kept).cloned() {
                Some(node) => {
                    add(&mut loads, &node, &name);
                    settle(pod, &name, &node);
                }
                None => _ = unplaced.insert(name, pod),
            }
        }
        self.chosen
            .retain(|name, node| present.contains(name) && nodes.contains(node));
        for (name, pod) in unplaced {
            let workload = workload(&name);
            let siblings = |load: &Load| load.of_workload.get(&workload).copied().unwrap_or(0);
            let fewest = loads.iter().min_by_key(|it| (siblings(it.1), it.1.pods));
            let Some(node) = fewest.map(|(node, _)| Arc::clone(node)) else {
                continue;
            };
            add(&mut loads, &node, &name);
            settle(pod, &name, &node);
            self.chosen.insert(name, node);
        }
    }
}

/// Number of pods on a node.
#[derive(Default)]
struct Load {
    pods: u64,
    of_workload: BTreeMap<PodName, u64>,
}

fn add(loads: &mut BTreeMap<Arc<str>, Load>, node: &Arc<str>, pod: &PodName) {
    if let Some(load) = loads.get_mut(node) {
        load.pods = load.pods.saturating_add(1);
        let count = load.of_workload.entry(workload(pod)).or_default();
        *count = count.saturating_add(1);
    }
}

/// The workload of a pod: `web` for pod `web-7`, and the pod itself for a name without a number.
fn workload((namespace, pod): &PodName) -> PodName {
    let workload = match pod.rsplit_once('-') {
        Some((workload, number)) if number.bytes().all(|byte| byte.is_ascii_digit()) => {
            workload.into()
        }
        _ => Arc::clone(pod),
    };
    (Arc::clone(namespace), workload)
}

/// Sets a pod's node, and its UID if it has none. The UID depends on the node: a pod that moves is
/// another pod, as in Kubernetes, so that the interface of the old one cannot claim the port.
fn settle(pod: &mut Pod, (namespace, name): &PodName, node: &Arc<str>) {
    pod.uid.get_or_insert_with(|| {
        let identity = format!("{namespace}/{name}@{node}");
        let uid = Uuid::new_v5(&UID_NAMESPACE, identity.as_bytes());
        uid.to_string().into()
    });
    pod.node = Some(Arc::clone(node));
}

/// Namespace of the UIDs that follow from a pod's name and node.
const UID_NAMESPACE: Uuid = uuid::uuid!("0f0f7a42-6a53-4a7b-9c35-65e1cf0a6d6b");

#[cfg(test)]
mod tests;
