//! The pods of one namespace by their labels, and the selectors that cover the namespace.
//!
//! Pods with equal labels form a group. A selector is compared with a group once, not with each of its pods.
//!
//! Must not: know labels of namespaces.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::SelectorId;
use super::selector::{Anchor, LabelSelector, LabelSet};

#[derive(Debug, Default)]
pub(super) struct Namespace {
    pods: BTreeMap<Arc<str>, Arc<LabelSet>>,
    groups: BTreeMap<Arc<LabelSet>, Group>,
    /// Groups by key and value of each of their labels.
    by_label: BTreeMap<String, BTreeMap<String, BTreeSet<Arc<LabelSet>>>>,
    selectors: BTreeMap<Anchor, BTreeSet<SelectorId>>,
}

/// Pods with equal labels.
#[derive(Debug, Default)]
struct Group {
    pods: BTreeSet<Arc<str>>,
    /// Selectors that match the labels.
    selectors: BTreeSet<SelectorId>,
}

impl Namespace {
    pub(super) fn pods(&self) -> impl Iterator<Item = &Arc<str>> {
        self.pods.keys()
    }

    pub(super) fn labelled(&self) -> impl Iterator<Item = (&str, &LabelSet)> {
        self.pods.iter().map(|(pod, labels)| (&**pod, &**labels))
    }

    pub(super) fn has_pods(&self) -> bool {
        !self.pods.is_empty()
    }

    pub(super) fn labels_of(&self, pod: &str) -> Option<&LabelSet> {
        self.pods.get(pod).map(Arc::as_ref)
    }

    /// Selectors that match a pod.
    pub(super) fn selectors_of(&self, pod: &str) -> BTreeSet<SelectorId> {
        let group = self.pods.get(pod).and_then(|it| self.groups.get(it));
        group.map(|it| it.selectors.clone()).unwrap_or_default()
    }

    /// Adds a pod that is not there yet. `matches` compares a selector with the pod's labels.
    pub(super) fn insert(
        &mut self,
        pod: &Arc<str>,
        labels: &LabelSet,
        matches: impl Fn(&SelectorId) -> bool,
    ) {
        let known = self.groups.get_key_value(labels);
        let labels = known.map_or_else(|| Arc::new(labels.clone()), |(it, _)| Arc::clone(it));
        if !self.groups.contains_key(&labels) {
            let candidates = Anchor::of(&labels).filter_map(|it| self.selectors.get(&it));
            let selectors = candidates.flatten().filter(|it| matches(it)).copied();
            let group = Group {
                pods: BTreeSet::new(),
                selectors: selectors.collect(),
            };
            self.groups.insert(Arc::clone(&labels), group);
            for (key, value) in &*labels {
                let by_value = self.by_label.entry(key.clone()).or_default();
                let groups = by_value.entry(value.clone()).or_default();
                groups.insert(Arc::clone(&labels));
            }
        }
        if let Some(group) = self.groups.get_mut(&labels) {
            group.pods.insert(Arc::clone(pod));
        }
        self.pods.insert(Arc::clone(pod), labels);
    }

    pub(super) fn remove(&mut self, pod: &str) {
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
        for (key, value) in &*labels {
            let Some(by_value) = self.by_label.get_mut(key) else {
                continue;
            };
            if let Some(groups) = by_value.get_mut(value) {
                groups.remove(&labels);
                if groups.is_empty() {
                    by_value.remove(value);
                }
            }
            if by_value.is_empty() {
                self.by_label.remove(key);
            }
        }
    }

    /// Adds a selector. Returns the pods that it matches.
    pub(super) fn attach(&mut self, id: SelectorId, selector: &LabelSelector) -> Vec<Arc<str>> {
        for anchor in selector.anchors() {
            self.selectors.entry(anchor).or_default().insert(id);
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
    pub(super) fn detach(&mut self, id: SelectorId, selector: &LabelSelector) -> Vec<Arc<str>> {
        for anchor in selector.anchors() {
            if let Some(selectors) = self.selectors.get_mut(&anchor) {
                selectors.remove(&id);
                if selectors.is_empty() {
                    self.selectors.remove(&anchor);
                }
            }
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
    ) -> impl Iterator<Item = &Arc<str>> {
        let candidates = self.candidates(selector).into_iter();
        let groups = candidates.filter_map(|labels| self.groups.get(&labels));
        groups
            .filter(move |group| group.selectors.contains(&id))
            .flat_map(|group| &group.pods)
    }

    /// Labels of the groups that have one of the selector's anchors.
    fn candidates(&self, selector: &LabelSelector) -> Vec<Arc<LabelSet>> {
        let with = |anchor: Anchor| -> Vec<Arc<LabelSet>> {
            match anchor {
                Anchor::None => self.groups.keys().cloned().collect(),
                Anchor::Key(key) => {
                    let by_value = self.by_label.get(&key).into_iter().flatten();
                    by_value.flat_map(|(_, groups)| groups).cloned().collect()
                }
                Anchor::Label(key, value) => {
                    let groups = self.by_label.get(&key).and_then(|it| it.get(&value));
                    groups.into_iter().flatten().cloned().collect()
                }
            }
        };
        selector.anchors().into_iter().flat_map(with).collect()
    }
}
