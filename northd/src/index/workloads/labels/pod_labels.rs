//! The labels of pods, as the index keeps them.
//!
//! Each workload has a set, and each pod of a StatefulSet. A tree would take 640 bytes for two.

use weft_schema::internal::cilium::ACCOUNT_LABEL;

use super::selector::{HasLabels, LabelSet};

/// Keys with their values, sorted by key.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PodLabels(Box<[(Box<str>, Box<str>)]>);

impl PodLabels {
    pub(crate) fn of(labels: &LabelSet) -> Self {
        let pairs = labels.iter();
        Self(Box::from_iter(pairs.map(|(key, value)| {
            (key.as_str().into(), value.as_str().into())
        })))
    }

    /// Returns the labels that the object itself has.
    pub(crate) fn to_set(&self) -> LabelSet {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        self.iter()
            .filter(|it| it.0 != ACCOUNT_LABEL)
            .map(owned)
            .collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }
}

impl HasLabels for PodLabels {
    fn label(&self, key: &str) -> Option<&str> {
        let at = self.0.binary_search_by(|it| (*it.0).cmp(key)).ok()?;
        self.0.get(at).map(|(_, value)| &**value)
    }
}

impl PartialEq<LabelSet> for PodLabels {
    fn eq(&self, other: &LabelSet) -> bool {
        let pairs = other.iter();
        self.iter()
            .eq(pairs.map(|(key, value)| (key.as_str(), value.as_str())))
    }
}
