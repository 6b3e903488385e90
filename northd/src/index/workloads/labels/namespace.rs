//! The pods of one namespace by their labels, and the selectors that cover the namespace.
//!
//! Pods with equal labels form a group. A selector is compared with a group once, not with each of
//! its pods. Groups and selectors find each other by *anchors*: hashes of a label or of its key. A
//! group can match a selector only if it has one of the selector's anchors (`selector.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::SelectorId;
use super::selector::{Anchor, LabelSelector, LabelSet};
use crate::index::objects::id::PodId;
use crate::index::workloads::identity::Digest;

#[derive(Debug, Default)]
pub(super) struct Namespace {
    pods: BTreeMap<PodId, Arc<LabelSet>>,
    groups: BTreeMap<Arc<LabelSet>, Group>,
    /// Groups under each anchor of their labels.
    by_anchor: BTreeSet<(Anchor, Arc<LabelSet>)>,
    selectors: BTreeSet<(Anchor, SelectorId)>,
    /// Number of selectors that are about this namespace alone.
    pub(super) own_selectors: usize,
}

/// Pods with equal labels.
#[derive(Debug)]
struct Group {
    digest: Digest,
    pods: BTreeSet<PodId>,
    /// Selectors that match the labels.
    selectors: BTreeSet<SelectorId>,
}

impl Namespace {
    pub(super) fn pods(&self) -> impl Iterator<Item = &PodId> {
        self.pods.keys()
    }

    pub(super) fn labelled(&self) -> impl Iterator<Item = (&str, &LabelSet)> {
        self.pods
            .iter()
            .map(|(pod, labels)| (&*pod.name, &**labels))
    }

    pub(super) fn has_pods(&self) -> bool {
        !self.pods.is_empty()
    }

    pub(super) fn id_of(&self, pod: &PodId) -> Option<&PodId> {
        Some(self.pods.get_key_value(pod)?.0)
    }

    pub(super) fn labels_of(&self, pod: &PodId) -> Option<&LabelSet> {
        self.pods.get(pod).map(Arc::as_ref)
    }

    pub(super) fn digest_of(&self, pod: &PodId) -> Option<Digest> {
        Some(self.group_of(pod)?.digest)
    }

    /// Selectors that match a pod.
    pub(super) fn selectors_of(&self, pod: &PodId) -> &BTreeSet<SelectorId> {
        self.group_of(pod).map_or(super::NONE, |it| &it.selectors)
    }

    fn group_of(&self, pod: &PodId) -> Option<&Group> {
        self.groups.get(self.pods.get(pod)?)
    }

    /// Adds a pod that is not there yet. `matches` compares a selector with the pod's labels.
    pub(super) fn insert(
        &mut self,
        pod: &PodId,
        labels: &LabelSet,
        matches: impl Fn(&SelectorId) -> bool,
    ) {
        let known = self.groups.get_key_value(labels);
        let labels = known.map_or_else(|| Arc::new(labels.clone()), |(it, _)| Arc::clone(it));
        if !self.groups.contains_key(&labels) {
            let under = |it| (it, SelectorId(0))..=(it, SelectorId(u64::MAX));
            let candidates = Anchor::of(&labels).flat_map(|it| self.selectors.range(under(it)));
            let selectors = candidates.map(|(_, id)| *id).filter(matches);
            let group = Group {
                digest: Digest::of(&labels),
                pods: BTreeSet::new(),
                selectors: selectors.collect(),
            };
            self.groups.insert(Arc::clone(&labels), group);
            self.by_anchor
                .extend(Anchor::of(&labels).map(|it| (it, Arc::clone(&labels))));
        }
        if let Some(group) = self.groups.get_mut(&labels) {
            group.pods.insert(pod.clone());
        }
        self.pods.insert(pod.clone(), labels);
    }

    pub(super) fn remove(&mut self, pod: &PodId) {
        let Some(labels) = self.pods.remove(pod) else {
            return;
        };
        let Some(group) = self.groups.get_mut(&labels) else {
            return;
        };
        group.pods.remove(pod);
        if !group.pods.is_empty() {
            return;
        }
        self.groups.remove(&labels);
        for anchor in Anchor::of(&labels) {
            self.by_anchor.remove(&(anchor, Arc::clone(&labels)));
        }
    }

    /// Adds a selector. Returns the pods that it matches.
    pub(super) fn attach(&mut self, id: SelectorId, selector: &LabelSelector) -> Vec<PodId> {
        for anchor in selector.anchors() {
            self.selectors.insert((anchor, id));
        }
        let mut pods = Vec::new();
        for labels in self.candidates(selector) {
            if let Some(group) = self.groups.get_mut(&labels)
                && selector.matches(&labels)
            {
                group.selectors.insert(id);
                pods.extend(group.pods.iter().cloned());
            }
        }
        pods
    }

    /// Removes a selector. Returns the pods that it matched.
    pub(super) fn detach(&mut self, id: SelectorId, selector: &LabelSelector) -> Vec<PodId> {
        for anchor in selector.anchors() {
            self.selectors.remove(&(anchor, id));
        }
        let mut pods = Vec::new();
        for labels in self.candidates(selector) {
            if let Some(group) = self.groups.get_mut(&labels)
                && group.selectors.remove(&id)
            {
                pods.extend(group.pods.iter().cloned());
            }
        }
        pods
    }

    /// The pods that a selector matches.
    pub(super) fn members(
        &self,
        id: SelectorId,
        selector: &LabelSelector,
    ) -> impl Iterator<Item = &PodId> {
        let candidates = self.candidates(selector).into_iter();
        let groups = candidates.filter_map(|labels| self.groups.get(&labels));
        groups
            .filter(move |group| group.selectors.contains(&id))
            .flat_map(|group| &group.pods)
    }

    /// Labels of the groups that have one of the selector's anchors.
    fn candidates(&self, selector: &LabelSelector) -> Vec<Arc<LabelSet>> {
        let with = |anchor: Anchor| {
            let groups = self.by_anchor.range((anchor, Arc::default())..);
            groups.map_while(move |(it, labels)| (*it == anchor).then(|| Arc::clone(labels)))
        };
        selector.anchors().into_iter().flat_map(with).collect()
    }
}
