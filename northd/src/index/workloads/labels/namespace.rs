//! The pods of one namespace by their labels, and the selectors that cover the namespace.
//!
//! Pods with equal labels form a group. A selector is compared with a group once, not with each of
//! its pods. Groups and selectors find each other by *anchors*: hashes of a label or of its key. A
//! group can match a selector only if it has one of the selector's anchors (`selector.rs`).

use std::sync::Arc;

use weft_schema::internal::{SmallMap, SmallSet};

use super::SelectorId;
use super::pod_labels::PodLabels;
use super::selector::{Anchor, LabelSelector, LabelSet};
use crate::index::objects::id::PodId;
use crate::index::workloads::identity::Digest;

#[derive(Debug, Default)]
pub(super) struct Namespace {
    pods: SmallMap<PodId, Arc<PodLabels>>,
    groups: SmallMap<Arc<PodLabels>, Group>,
    /// Groups under each anchor of their labels.
    by_anchor: SmallSet<(Anchor, Arc<PodLabels>)>,
    selectors: SmallSet<(Anchor, SelectorId)>,
    /// Number of selectors that are about this namespace alone.
    pub(super) own_selectors: usize,
}

/// Pods with equal labels.
#[derive(Debug)]
struct Group {
    digest: Digest,
    pods: SmallSet<PodId>,
    /// Selectors that match the labels.
    selectors: SmallSet<SelectorId>,
}

impl Namespace {
    pub(super) fn pods(&self) -> impl Iterator<Item = &PodId> {
        self.pods.keys()
    }

    pub(super) fn labelled(&self) -> impl Iterator<Item = (&str, &PodLabels)> {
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

    pub(super) fn labels_of(&self, pod: &PodId) -> Option<&PodLabels> {
        self.pods.get(pod).map(Arc::as_ref)
    }

    pub(super) fn digest_of(&self, pod: &PodId) -> Option<Digest> {
        Some(self.group_of(pod)?.digest)
    }

    /// Selectors that match a pod.
    pub(super) fn selectors_of(&self, pod: &PodId) -> &SmallSet<SelectorId> {
        self.group_of(pod)
            .map_or(SmallSet::NONE, |it| &it.selectors)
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
        let (listed, labels) = (labels, PodLabels::of(labels));
        let known = self.groups.get_key_value(&labels);
        let is_new = known.is_none();
        let labels = known.map_or_else(|| Arc::new(labels), |(it, _)| Arc::clone(it));
        if is_new {
            let under = |anchor| {
                let selectors = self.selectors.iter_from((anchor, SelectorId(0)));
                selectors.take_while(move |(it, _)| *it == anchor)
            };
            let candidates = Anchor::of(labels.iter()).flat_map(under);
            let selectors = candidates.map(|(_, id)| *id).filter(matches);
            let group = Group {
                digest: Digest::of(listed),
                pods: SmallSet::from_iter([pod.clone()]),
                selectors: selectors.collect(),
            };
            self.groups.insert(Arc::clone(&labels), group);
            self.by_anchor
                .extend(Anchor::of(labels.iter()).map(|it| (it, Arc::clone(&labels))));
        } else if let Some(group) = self.groups.get_mut(&labels) {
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
        for anchor in Anchor::of(labels.iter()) {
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
                && selector.matches(&*labels)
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
            .flat_map(|group| group.pods.iter())
    }

    /// Labels of the groups that have one of the selector's anchors.
    fn candidates(&self, selector: &LabelSelector) -> Vec<Arc<PodLabels>> {
        let with = |anchor: Anchor| {
            let groups = self.by_anchor.iter_from((anchor, Arc::default()));
            groups.map_while(move |(it, labels)| (*it == anchor).then(|| Arc::clone(labels)))
        };
        selector.anchors().into_iter().flat_map(with).collect()
    }
}
