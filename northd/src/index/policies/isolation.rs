//! Tells whether any policy isolates a pod.
//!
//! Cilium's HTTP rules deny no request of a pod that nothing isolates, so such pods have
//! [groups](super::groups::GroupKey::unisolated) of their own. Staged policies isolate no pod.

use std::collections::BTreeMap;

use weft_schema::internal::http::Direction;

use super::spec::{Rank, Spec};
use super::{Entry, Policies};
use crate::index::objects::id::PodId;
use crate::index::workloads::labels::{Labels, SelectorId};

/// For each selector and direction, the number of specs that isolate its pods. Never 0.
#[derive(Debug, Default)]
pub(super) struct Isolation(BTreeMap<(SelectorId, Direction), usize>);

impl Isolation {
    pub(super) fn add(&mut self, key: (SelectorId, Direction)) {
        let specs = self.0.entry(key).or_default();
        *specs = specs.saturating_add(1);
    }

    pub(super) fn remove(&mut self, key: (SelectorId, Direction)) {
        match self.0.get_mut(&key) {
            Some(specs) if *specs > 1 => *specs = specs.saturating_sub(1),
            _ => _ = self.0.remove(&key),
        }
    }

    pub(super) fn isolates(&self, pod: &PodId, direction: Direction, labels: &Labels) -> bool {
        let mut selectors = labels.selectors_of(pod).iter();
        selectors.any(|it| self.0.contains_key(&(*it, direction)))
    }
}

impl Policies {
    /// Adds or removes the isolation by a policy, whose selectors must be in use.
    pub(super) fn count_isolation(
        &mut self,
        entry: &Entry,
        count: fn(&mut Isolation, (SelectorId, Direction)),
        labels: &Labels,
    ) {
        for spec in entry.written().iter().filter(|_| !entry.is_staged) {
            let Some(selector) = entry.selectors.get(&spec.pods).copied() else {
                continue;
            };
            for direction in Direction::ALL.into_iter().filter(|it| spec.isolates(*it)) {
                count(&mut self.groups.isolation, (selector, direction));
                if self.groups.has_unisolated() {
                    self.changed_pods.extend(labels.recent_members(selector));
                }
            }
        }
    }
}

impl Spec {
    /// Returns whether it denies what no rule allows.
    pub(super) fn isolates(&self, direction: Direction) -> bool {
        let [ingress, egress] = match self.rank {
            Rank::Namespaced => [true; 2],
            Rank::OfCluster { .. } => [false; 2],
            Rank::Cilium { isolates, .. } => isolates,
        };
        match direction {
            Direction::Ingress => ingress && self.ingress.is_some(),
            Direction::Egress => egress && self.egress.is_some(),
        }
    }
}
