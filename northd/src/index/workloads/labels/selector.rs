//! Label selectors: which labels an object must have.

mod overlap;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use weft_schema::internal::cilium::ACCOUNT_LABEL;

/// Labels of an object.
pub(crate) type LabelSet = BTreeMap<String, String>;

/// Labels that a selector can be compared with.
pub(crate) trait HasLabels {
    /// Returns the value of a label.
    fn label(&self, key: &str) -> Option<&str>;
}

impl HasLabels for LabelSet {
    fn label(&self, key: &str) -> Option<&str> {
        self.get(key).map(String::as_str)
    }
}

/// Conditions on the labels of one object; all of them must hold. Without any, every object
/// matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LabelSelector {
    /// Sorted, each once. Copies of a selector share them.
    requirements: Arc<[Requirement]>,
}

/// A condition on the label of one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Requirement {
    /// The label exists and has one of these values.
    In(String, Values),
    /// The label exists.
    Exists(String),
    /// The label has none of these values, or does not exist.
    NotIn(String, Values),
    /// The label does not exist.
    DoesNotExist(String),
}

/// Values of a label: sorted, each once.
type Values = Box<[String]>;

/// Pods of one namespace or of many, by label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PodSelector {
    pub(super) namespaces: Namespaces,
    pub(super) pods: LabelSelector,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Namespaces {
    One(Arc<str>),
    Matching(LabelSelector),
}

/// A key by which selectors are found from labels, and labels from selectors. Only objects with one
/// of a selector's anchors can match it.
///
/// It is a hash of a label or of its key. A collision only adds a candidate, which is then compared
/// with the selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Anchor(u64);

impl LabelSelector {
    /// Selects objects that have all of these labels, like `matchLabels`.
    pub(crate) fn all_of(labels: &LabelSet) -> Self {
        let requirements = labels
            .iter()
            .map(|(key, value)| Requirement::In(key.clone(), [value.clone()].into()));
        Self {
            requirements: requirements.collect(),
        }
    }

    /// Reads `matchLabels` and `matchExpressions`.
    ///
    /// # Errors
    /// An expression cannot be used: its path below the selector, and the reason.
    pub(crate) fn read(selector: &meta::LabelSelector) -> Result<Self, (String, String)> {
        let labels = Self::all_of(selector.match_labels.as_ref().unwrap_or(&LabelSet::new()));
        if selector.match_expressions.is_none() {
            return Ok(labels);
        }
        let mut read: BTreeSet<Requirement> = labels.requirements.iter().cloned().collect();
        for (number, expression) in selector.match_expressions.iter().flatten().enumerate() {
            let key = expression.key.clone();
            let values: BTreeSet<String> = expression.values.iter().flatten().cloned().collect();
            let values: Values = values.into_iter().collect();
            let operator = expression.operator.as_str();
            let refuse = |field: &str, message: String| {
                Err((format!("matchExpressions[{number}].{field}"), message))
            };
            let requirement = match (operator, values.is_empty()) {
                ("In", false) => Requirement::In(key, values),
                ("NotIn", false) => Requirement::NotIn(key, values),
                ("Exists", true) => Requirement::Exists(key),
                ("DoesNotExist", true) => Requirement::DoesNotExist(key),
                ("In" | "NotIn", true) => {
                    return refuse("values", format!("{operator} needs at least one value"));
                }
                ("Exists" | "DoesNotExist", false) => {
                    return refuse("values", format!("{operator} takes no values; remove them"));
                }
                _ => {
                    let message = format!(
                        "\"{operator}\" is not an operator; use In, NotIn, Exists or DoesNotExist"
                    );
                    return refuse("operator", message);
                }
            };
            read.insert(requirement);
        }
        Ok(Self {
            requirements: read.into_iter().collect(),
        })
    }

    /// The valid conditions of a selector. They match every object that it will match once the
    /// others are corrected.
    pub(crate) fn valid_part(selector: &meta::LabelSelector) -> Self {
        let mut valid = selector.clone();
        if let Some(expressions) = &mut valid.match_expressions {
            expressions.retain(|it| {
                let alone = meta::LabelSelector {
                    match_expressions: Some(vec![it.clone()]),
                    match_labels: None,
                };
                Self::read(&alone).is_ok()
            });
        }
        Self::read(&valid).unwrap_or_default()
    }

    pub(crate) fn matches(&self, labels: &impl HasLabels) -> bool {
        self.requirements.iter().all(|it| it.is_met_by(labels))
    }

    /// The anchors of the selector. Every object that matches has at least one of them.
    pub(super) fn anchors(&self) -> Vec<Anchor> {
        let anchors = self.requirements.iter().find_map(|it| match it {
            Requirement::In(key, _) | Requirement::Exists(key) if key == ACCOUNT_LABEL => None,
            Requirement::In(key, values) => {
                let label = |value: &String| Anchor::new(key, Some(value));
                Some(values.iter().map(label).collect())
            }
            Requirement::Exists(key) => Some(vec![Anchor::new(key, None)]),
            Requirement::NotIn(..) | Requirement::DoesNotExist(_) => None,
        });
        anchors.unwrap_or_else(|| vec![Anchor::NONE])
    }
}

impl Requirement {
    fn is_met_by(&self, labels: &impl HasLabels) -> bool {
        // The default account has no label, so that its pods keep their identities.
        let label = |key: &str| {
            labels
                .label(key)
                .or((key == ACCOUNT_LABEL).then_some("default"))
        };
        let has_one_of = |key, values: &Values| {
            let is_listed = |own| values.binary_search_by(|it| it.as_str().cmp(own)).is_ok();
            label(key).is_some_and(is_listed)
        };
        match self {
            Self::In(key, values) => has_one_of(key, values),
            Self::Exists(key) => label(key).is_some(),
            Self::NotIn(key, values) => !has_one_of(key, values),
            Self::DoesNotExist(key) => label(key).is_none(),
        }
    }
}

impl PodSelector {
    /// Selects pods of one namespace.
    pub(crate) fn within(namespace: &Arc<str>, pods: LabelSelector) -> Self {
        Self {
            namespaces: Namespaces::One(Arc::clone(namespace)),
            pods,
        }
    }

    /// Selects pods of every namespace that the first selector matches.
    pub(crate) fn across(namespaces: LabelSelector, pods: LabelSelector) -> Self {
        Self {
            namespaces: Namespaces::Matching(namespaces),
            pods,
        }
    }

    /// Selects every pod.
    pub(crate) fn all() -> Self {
        Self::across(LabelSelector::default(), LabelSelector::default())
    }

    /// The only namespace with pods that it can match; `None` if its namespaces are selected by
    /// label.
    pub(crate) fn namespace(&self) -> Option<&Arc<str>> {
        match &self.namespaces {
            Namespaces::One(namespace) => Some(namespace),
            Namespaces::Matching(_) => None,
        }
    }

    /// Returns whether it matches a pod with these labels, if it covers the pod's namespace.
    pub(crate) fn matches(&self, labels: &LabelSet) -> bool {
        self.pods.matches(labels)
    }

    /// Returns whether it can match pods of a namespace with this name and these labels.
    pub(crate) fn covers(&self, namespace: &str, labels: &LabelSet) -> bool {
        match &self.namespaces {
            Namespaces::One(one) => **one == *namespace,
            Namespaces::Matching(selector) => selector.matches(labels),
        }
    }
}

/// The format of `kubectl --selector`. `<all>` stands for no condition.
impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.requirements.is_empty() {
            return f.write_str("<all>");
        }
        for (number, requirement) in self.requirements.iter().enumerate() {
            let comma = if number > 0 { "," } else { "" };
            write!(f, "{comma}{requirement}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |values: &Values| {
            let values: Vec<String> = values.iter().map(|value| plain(value)).collect();
            values.join(",")
        };
        match self {
            Self::In(key, values) if values.len() == 1 => {
                write!(f, "{}={}", plain(key), list(values))
            }
            Self::In(key, values) => write!(f, "{} in ({})", plain(key), list(values)),
            Self::Exists(key) => f.write_str(&plain(key)),
            Self::NotIn(key, values) => write!(f, "{} notin ({})", plain(key), list(values)),
            Self::DoesNotExist(key) => write!(f, "!{}", plain(key)),
        }
    }
}

/// `NAMESPACE: LABELS`, or `{LABELS}: LABELS` if namespaces are selected by label.
impl fmt::Display for PodSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespaces {
            Namespaces::One(namespace) => write!(f, "{}: {}", plain(namespace), self.pods),
            Namespaces::Matching(selector) => write!(f, "{{{selector}}}: {}", self.pods),
        }
    }
}

/// A name with all characters escaped that labels cannot have. So the texts of different selectors
/// differ.
fn plain(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._/".contains(letter);
    let mut plain = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_plain(letter) {
            true => plain.push(letter),
            false => plain.extend(letter.escape_unicode()),
        }
    }
    plain
}

impl Anchor {
    /// The anchor of selectors that require no label.
    const NONE: Self = Self(0);

    fn new(key: &str, value: Option<&str>) -> Self {
        let mut hasher = DefaultHasher::new();
        (key, value).hash(&mut hasher);
        Self(hasher.finish())
    }

    /// The anchors of an object with these labels.
    pub(super) fn of<'a>(
        labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> impl Iterator<Item = Self> {
        let of_label = |(key, value)| [Self::new(key, None), Self::new(key, Some(value))];
        std::iter::once(Self::NONE).chain(labels.flat_map(of_label))
    }
}
