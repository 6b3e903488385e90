//! Chooses the labels by which a suggested policy names a workload.

use std::collections::BTreeSet;

use weft_inspect::internal::policy::Selector;
use weft_northd::index::Pod;

use crate::cluster::{Cluster, Group, WorkloadId};

/// Returns a selector for the pods of a workload that leaves out the other workloads, as far as
/// labels can. Adds a note, a comment for the YAML, for each one that it cannot leave out. `None`
/// if the pods have no labels.
pub(super) fn of(
    cluster: &Cluster,
    id: &WorkloadId,
    group: &Group,
    notes: &mut BTreeSet<String>,
) -> Option<Selector> {
    let has = |pod: &Pod, key: &str, value: &String| pod.labels.get(key) == Some(value);
    let mut common = Selector::like(&group.examples().next()?.labels);
    (common.labels).retain(|key, value| group.examples().all(|it| has(it, key, value)));
    let mut selector = match &group.declared {
        Some(workload) if !workload.selector.is_empty() => Selector::like(&workload.selector),
        _ => common.clone(),
    };
    if selector.labels.is_empty() {
        return None;
    }
    let others = cluster.groups_in(&id.namespace).filter(|it| it.0 != id);
    for (other, pod) in others.flat_map(|(id, it)| it.examples().map(move |pod| (id, pod))) {
        if pod.is_on_host || !selector.matches(&pod.labels) {
            continue;
        }
        // Excluding the other's value keeps this workload selected after its own rollout.
        let mut theirs = Selector::like(&pod.labels).labels.into_iter();
        let foreign = theirs.find(|(key, value)| !group.examples().any(|it| has(it, key, value)));
        let mut ours = common.labels.iter();
        let lacking = ours.find(|it| !has(pod, it.0, it.1));
        if let Some((key, value)) = foreign {
            selector.excluded.entry(key).or_default().insert(value);
        } else if let Some((key, value)) = lacking {
            selector.labels.insert(key.clone(), value.clone());
        } else {
            let [one, other] = if id < other { [id, other] } else { [other, id] };
            notes.insert(format!(
                "{one} and {other} have the same labels, so they share their rules."
            ));
        }
    }
    Some(selector)
}
