//! Label selection: which pods a selector matches.
//!
//! ```text
//!   namespaces and their labels ─┐
//!                                ├─▶ members of each selector ─▶ what changed since the last call
//!   pods and their labels ───────┘
//! ```
//!
//! Services and NetworkPolicies select by label. Users of equal selectors share one entry. The cost
//! of a change is proportional to its effects: a pod with known labels needs one look-up, and a
//! selector is compared only with pods that have one of its labels.
//!
//! Invariant: every pod is here, whether it has a port or not.

mod namespace;
mod pod_labels;
mod selector;
mod text;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use weft_schema::internal::SmallSet;

use self::namespace::Namespace;
use super::identity::Digest;
use crate::index::objects::id::PodId;

pub(crate) use self::pod_labels::PodLabels;
pub(crate) use self::selector::{HasLabels, LabelSelector, LabelSet, PodSelector};

/// A selector that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SelectorId(u64);

/// Pods, namespaces and selectors.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    /// Labels of the namespaces that have an object.
    declared: HashMap<Arc<str>, LabelSet>,
    /// Namespaces that have an object, pods, or a selector of their own.
    namespaces: HashMap<Arc<str>, Namespace>,
    /// In boxes, because ascending keys leave a tree half empty.
    selections: BTreeMap<SelectorId, Box<Selection>>,
    ids: HashMap<PodSelector, SelectorId>,
    /// Selectors that choose their namespaces by label.
    across: BTreeSet<SelectorId>,
    next_id: u64,
    changes: BTreeMap<SelectorId, BTreeSet<PodId>>,
}

#[derive(Debug)]
struct Selection {
    selector: PodSelector,
    users: usize,
    text: Box<str>,
    /// Namespaces that it covers, if it chooses them by label.
    chosen: BTreeSet<Arc<str>>,
}

impl Selection {
    /// Namespaces that it covers.
    fn namespaces(&self) -> impl Iterator<Item = &Arc<str>> {
        self.selector.namespace().into_iter().chain(&self.chosen)
    }
}

impl Labels {
    /// Adds a pod, or replaces its labels.
    pub(crate) fn set_pod(&mut self, pod: &PodId, labels: &LabelSet) {
        self.add_namespace(&pod.namespace);
        let Some(namespace) = self.namespaces.get_mut(&pod.namespace) else {
            return;
        };
        if namespace.labels_of(pod).is_some_and(|it| it == labels) {
            return;
        }
        let before = namespace.selectors_of(pod).clone();
        namespace.remove(pod);
        let selections = &self.selections;
        namespace.insert(pod, labels, |id| {
            let selection = selections.get(id);
            selection.is_some_and(|it| it.selector.pods.matches(labels))
        });
        let now = namespace.selectors_of(pod);
        let ended = before.iter().filter(|id| !now.contains(id));
        for id in ended.chain(now.iter().filter(|id| !before.contains(id))) {
            self.changes.entry(*id).or_default().insert(pod.clone());
        }
    }

    pub(crate) fn remove_pod(&mut self, pod: &PodId) {
        let Some(namespace) = self.namespaces.get_mut(&pod.namespace) else {
            return;
        };
        for id in namespace.selectors_of(pod).iter() {
            self.changes.entry(*id).or_default().insert(pod.clone());
        }
        namespace.remove(pod);
        self.remove_namespace_if_unused(&pod.namespace);
    }

    /// Adds a namespace, or replaces its labels.
    pub(crate) fn set_namespace(&mut self, name: &Arc<str>, labels: &LabelSet) {
        let before = self.declared.insert(Arc::clone(name), labels.clone());
        if before.as_ref() != Some(labels) {
            self.add_namespace(name);
            self.cover(name);
        }
    }

    /// Removes a namespace's labels. Its pods stay until they are removed themselves.
    pub(crate) fn remove_namespace(&mut self, name: &Arc<str>) {
        if self.declared.remove(name).is_some() {
            self.cover(name);
            self.remove_namespace_if_unused(name);
        }
    }

    /// The labels of a pod.
    pub(crate) fn of_pod(&self, pod: &PodId) -> Option<&PodLabels> {
        self.namespaces.get(&pod.namespace)?.labels_of(pod)
    }

    /// The hash of a pod's labels.
    pub(crate) fn digest_of(&self, pod: &PodId) -> Option<Digest> {
        self.namespaces.get(&pod.namespace)?.digest_of(pod)
    }

    /// Returns the stored copy of a pod's ID.
    pub(crate) fn id_of(&self, pod: &PodId) -> Option<&PodId> {
        self.namespaces.get(&pod.namespace)?.id_of(pod)
    }

    /// Every pod, ascending.
    pub(crate) fn pods(&self) -> impl Iterator<Item = PodId> {
        let sorted: BTreeMap<_, _> = self.namespaces.iter().collect();
        sorted.into_values().flat_map(Namespace::pods).cloned()
    }

    /// The pods of a namespace, each with its labels.
    pub(crate) fn pods_in(&self, namespace: &str) -> impl Iterator<Item = (&str, &PodLabels)> {
        let namespace = self.namespaces.get(namespace);
        namespace.into_iter().flat_map(Namespace::labelled)
    }

    /// Starts to use a selector; [`Labels::release`] ends it.
    pub(crate) fn select(&mut self, selector: PodSelector) -> SelectorId {
        if let Some(id) = self.ids.get(&selector) {
            if let Some(selection) = self.selections.get_mut(id) {
                selection.users = selection.users.saturating_add(1);
            }
            return *id;
        }
        let id = SelectorId(self.next_id);
        self.next_id = self.next_id.saturating_add(1);
        if let Some(namespace) = selector.namespace() {
            self.add_namespace(namespace);
        }
        let mut selection = Selection {
            selector: selector.clone(),
            users: 1,
            text: selector.to_string().into(),
            chosen: BTreeSet::new(),
        };
        let covered: Vec<Arc<str>> = match selector.namespace() {
            Some(namespace) => vec![Arc::clone(namespace)],
            None => {
                let all = self.namespaces.keys();
                let covers = |it: &&Arc<str>| selector.covers(it, &self.labels_of(it));
                all.filter(covers).cloned().collect()
            }
        };
        for name in covered {
            if let Some(namespace) = self.namespaces.get_mut(&name) {
                namespace.attach(id, &selector.pods);
                match selector.namespace() {
                    Some(_) => namespace.own_selectors = namespace.own_selectors.saturating_add(1),
                    None => _ = selection.chosen.insert(name),
                }
            }
        }
        if selector.namespace().is_none() {
            self.across.insert(id);
        }
        self.selections.insert(id, Box::new(selection));
        self.ids.insert(selector, id);
        id
    }

    pub(crate) fn release(&mut self, id: SelectorId) {
        let Some(selection) = self.selections.get_mut(&id) else {
            return;
        };
        selection.users = selection.users.saturating_sub(1);
        if selection.users > 0 {
            return;
        }
        let Some(selection) = self.selections.remove(&id) else {
            return;
        };
        self.ids.remove(&selection.selector);
        self.across.remove(&id);
        self.changes.remove(&id);
        for name in selection.namespaces() {
            if let Some(namespace) = self.namespaces.get_mut(name) {
                namespace.detach(id, &selection.selector.pods);
                if selection.selector.namespace().is_some() {
                    namespace.own_selectors = namespace.own_selectors.saturating_sub(1);
                }
            }
            self.remove_namespace_if_unused(name);
        }
    }

    /// The pods that a selector matches.
    pub(crate) fn members(&self, id: SelectorId) -> BTreeSet<PodId> {
        let selection = self.selections.get(&id).into_iter();
        let namespaces = selection.flat_map(|it| it.namespaces().map(move |name| (it, name)));
        let members = namespaces.filter_map(|(selection, name)| {
            let namespace = self.namespaces.get(name)?;
            Some(namespace.members(id, &selection.selector.pods).cloned())
        });
        members.flatten().collect()
    }

    /// The pods that a selector matches, or has matched since [`Labels::take_changes`].
    pub(crate) fn recent_members(&self, id: SelectorId) -> BTreeSet<PodId> {
        let mut members = self.members(id);
        members.extend(self.changes.get(&id).into_iter().flatten().cloned());
        members
    }

    /// The text of a selector. Equal selectors have the same text.
    pub(crate) fn text(&self, id: SelectorId) -> &str {
        let selection = self.selections.get(&id);
        selection.map_or("", |it| &it.text)
    }

    /// The selectors that match a pod.
    pub(crate) fn selectors_of(&self, pod: &PodId) -> &SmallSet<SelectorId> {
        let namespace = self.namespaces.get(&pod.namespace);
        namespace.map_or(SmallSet::NONE, |it| it.selectors_of(pod))
    }

    /// Pods that each selector has begun or ceased to match since the last call. A pod may be
    /// included although it matches as before. Pods that a new selector matched from the start are
    /// not included: [`Labels::members`] returns them.
    pub(crate) fn take_changes(&mut self) -> BTreeMap<SelectorId, BTreeSet<PodId>> {
        std::mem::take(&mut self.changes)
    }

    /// A namespace's labels, with the label that the API server adds.
    pub(crate) fn labels_of(&self, namespace: &str) -> LabelSet {
        with_name(namespace, self.declared.get(namespace))
    }

    fn add_namespace(&mut self, name: &Arc<str>) {
        if !self.namespaces.contains_key(name) {
            self.namespaces
                .insert(Arc::clone(name), Namespace::default());
            self.cover(name);
        }
    }

    fn remove_namespace_if_unused(&mut self, name: &Arc<str>) {
        let is_used = |it: &Namespace| it.has_pods() || it.own_selectors > 0;
        if self.namespaces.get(name).is_none_or(is_used) || self.declared.contains_key(name) {
            return;
        }
        self.namespaces.remove(name);
        for id in &self.across {
            if let Some(selection) = self.selections.get_mut(id) {
                selection.chosen.remove(name);
            }
        }
    }

    /// Compares a namespace's labels with the selectors that may cover several namespaces.
    fn cover(&mut self, name: &Arc<str>) {
        if self.across.is_empty() {
            return;
        }
        let labels = self.labels_of(name);
        let Some(namespace) = self.namespaces.get_mut(name) else {
            return;
        };
        for id in &self.across {
            let Some(selection) = self.selections.get_mut(id) else {
                continue;
            };
            let selector = &selection.selector;
            let covers = selector.covers(name, &labels);
            let pods = match (selection.chosen.contains(name), covers) {
                (false, true) => {
                    selection.chosen.insert(Arc::clone(name));
                    namespace.attach(*id, &selector.pods)
                }
                (true, false) => {
                    selection.chosen.remove(name);
                    namespace.detach(*id, &selector.pods)
                }
                _ => continue,
            };
            self.changes.entry(*id).or_default().extend(pods);
        }
    }
}

/// Returns the labels of a namespace whose object has these.
pub(crate) fn with_name(namespace: &str, declared: Option<&LabelSet>) -> LabelSet {
    let mut labels = declared.cloned().unwrap_or_default();
    let name = labels.entry(NAME_LABEL.to_owned());
    name.or_insert_with(|| namespace.to_owned());
    labels
}

/// The label that the API server adds to every namespace. Its value is the namespace's name.
pub(crate) const NAME_LABEL: &str = "kubernetes.io/metadata.name";

#[cfg(test)]
mod tests;
