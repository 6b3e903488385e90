//! The objects that two selectors both match, as one selector.
//!
//! Invariant: a result matches exactly these objects. `None` proves that there are none, but a
//! result does not prove that there can be any.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{LabelSelector, Namespaces, PodSelector, Requirement, Values};
use crate::index::workloads::labels::{NAME_LABEL, with_name};

impl PodSelector {
    /// Returns the selector of the pods that both match. If one is narrower, returns that one.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        let namespaces = match (&self.namespaces, &other.namespaces) {
            (Namespaces::One(one), Namespaces::One(other)) if one != other => return None,
            (Namespaces::One(_), Namespaces::One(_)) => self.namespaces.clone(),
            (Namespaces::One(name), Namespaces::Matching(labels))
            | (Namespaces::Matching(labels), Namespaces::One(name)) => {
                let named = LabelSelector::all_of(&with_name(name, None));
                let both = named.and(labels)?;
                match both.requirements.iter().all(|it| it.key() == NAME_LABEL) {
                    true => Namespaces::One(Arc::clone(name)),
                    false => Namespaces::Matching(both),
                }
            }
            (Namespaces::Matching(one), Namespaces::Matching(other)) => {
                Namespaces::Matching(one.and(other)?)
            }
        };
        let pods = self.pods.and(&other.pods)?;
        Some(Self { namespaces, pods })
    }

    /// See [`LabelSelector::size`].
    pub(crate) fn size(&self) -> usize {
        match &self.namespaces {
            Namespaces::One(_) => self.pods.size(),
            Namespaces::Matching(labels) => labels.size().saturating_add(self.pods.size()),
        }
    }
}

impl LabelSelector {
    /// Returns the selector of the objects that both match. If one is narrower, returns that one.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        let (own, others) = (&*self.requirements, &*other.requirements);
        let is_excluded = |a: &Requirement| others.iter().any(|b| a.excludes(b) || b.excludes(a));
        if own.iter().any(is_excluded) {
            return None;
        }
        let follows = |from: &[Requirement], it: &Requirement| from.iter().any(|a| a.implies(it));
        let added = Vec::from_iter(others.iter().filter(|it| !follows(own, it)).cloned());
        if added.is_empty() {
            return Some(self.clone());
        }
        let kept = own.iter().filter(|it| !follows(&added, it));
        let all = BTreeSet::from_iter(kept.chain(&added));
        Some(Self {
            requirements: all.into_iter().cloned().collect(),
        })
    }

    /// Returns the number of its values, and at least 1. The time for [`LabelSelector::and`] is
    /// proportional to the product of both sizes.
    pub(crate) fn size(&self) -> usize {
        let sizes = self.requirements.iter().map(|it| match it {
            Requirement::In(_, values) | Requirement::NotIn(_, values) => values.len(),
            Requirement::Exists(_) | Requirement::DoesNotExist(_) => 1,
        });
        sizes.sum::<usize>().max(1)
    }
}

impl Requirement {
    fn key(&self) -> &str {
        let (Self::In(key, _) | Self::NotIn(key, _) | Self::Exists(key) | Self::DoesNotExist(key)) =
            self;
        key
    }

    /// Returns whether every object that meets it also meets `other`.
    fn implies(&self, other: &Self) -> bool {
        self.key() == other.key()
            && match (self, other) {
                (Self::In(_, few), Self::In(_, many))
                | (Self::NotIn(_, many), Self::NotIn(_, few)) => is_subset(few, many),
                (Self::In(_, one), Self::NotIn(_, other)) => is_disjoint(one, other),
                (Self::In(..) | Self::Exists(_), Self::Exists(_))
                | (Self::DoesNotExist(_), Self::NotIn(..) | Self::DoesNotExist(_)) => true,
                _ => false,
            }
    }

    /// Returns whether it needs a label that `other` refuses.
    fn excludes(&self, other: &Self) -> bool {
        self.key() == other.key()
            && match (self, other) {
                (Self::In(_, one), Self::In(_, other)) => is_disjoint(one, other),
                (Self::In(_, few), Self::NotIn(_, many)) => is_subset(few, many),
                (Self::In(..) | Self::Exists(_), Self::DoesNotExist(_)) => true,
                _ => false,
            }
    }
}

fn is_subset(few: &Values, many: &Values) -> bool {
    few.iter().all(|it| many.binary_search(it).is_ok())
}

fn is_disjoint(one: &Values, other: &Values) -> bool {
    one.iter().all(|it| other.binary_search(it).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::workloads::labels::LabelSet;

    #[test]
    fn the_overlap_matches_exactly_the_objects_that_both_selectors_match() {
        let mut requirements = Vec::new();
        for key in ["app", "tier"].map(str::to_owned) {
            for values in [&["a"][..], &["b"], &["a", "b"]] {
                let values: Values = values.iter().map(|it| (*it).to_owned()).collect();
                requirements.push(Requirement::In(key.clone(), values.clone()));
                requirements.push(Requirement::NotIn(key.clone(), values));
            }
            requirements.push(Requirement::Exists(key.clone()));
            requirements.push(Requirement::DoesNotExist(key));
        }
        let pairs = (requirements.iter()).flat_map(|a| requirements.iter().map(move |b| [a, b]));
        let pairs = BTreeSet::from_iter(pairs.map(BTreeSet::from));
        let selectors = Vec::from_iter(pairs.into_iter().map(|it| LabelSelector {
            requirements: it.into_iter().cloned().collect(),
        }));
        let values = [None, Some("a"), Some("b"), Some("c")];
        let objects = values.iter().flat_map(|app| {
            values.map(|tier| {
                let labels = [("app", *app), ("tier", tier)].into_iter();
                LabelSet::from_iter(labels.filter_map(|(key, it)| Some((key.into(), it?.into()))))
            })
        });
        let objects = Vec::from_iter(objects);
        for one in &selectors {
            for other in &selectors {
                let both = one.and(other);
                for labels in &objects {
                    assert_eq!(
                        both.as_ref().is_some_and(|it| it.matches(labels)),
                        one.matches(labels) && other.matches(labels),
                        "{one} and {other} for {labels:?}"
                    );
                }
            }
        }
    }
}
