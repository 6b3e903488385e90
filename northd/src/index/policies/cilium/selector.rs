//! Cilium's selectors of endpoints, as selectors of namespaces and pods.
//!
//! Cilium gives each pod one set of labels: most of its own, and some that stand for its namespace,
//! its service account and its cluster. Peers that are no pods have `reserved:` labels. A key may
//! name the source of its label, such as `k8s:app`.
//!
//! Must not: let a pod's own label stand for any of the others.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    LabelSelector as Written, LabelSelectorRequirement as Term,
};
use weft_schema::internal::cilium::ACCOUNT_LABEL;

use crate::index::workloads::labels::NAME_LABEL;

/// The conditions of a selector, by the object that each is about.
#[derive(Debug, Default)]
pub struct Conditions {
    /// Those on the labels of a pod's namespace.
    pub namespaces: Vec<Term>,
    /// Those on the labels of a pod.
    pub pods: Vec<Term>,
    /// False if a condition fails for every pod.
    pub may_match_pods: bool,
    /// Those on `reserved:` labels, without that prefix.
    pub(super) reserved: Vec<Term>,
    /// False if a condition needs a label that only pods have.
    may_match_others: bool,
}

impl Conditions {
    /// Sorts the conditions of a selector. `cluster` is the cluster's name.
    #[must_use]
    pub fn of(selector: &Written, cluster: &str) -> Self {
        let mut all = Self {
            may_match_pods: true,
            may_match_others: true,
            ..Self::default()
        };
        for term in terms(selector) {
            let (source, key) = term.key.split_once(':').unwrap_or(("any", &term.key));
            let renamed = |key: &str| Term {
                key: key.to_owned(),
                ..term.clone()
            };
            all.may_match_others &= source == "reserved" || holds(&term, None);
            if source == "reserved" {
                all.reserved.push(renamed(key));
            }
            if !["k8s", "any"].contains(&source) || is_hidden(key) {
                all.may_match_pods &= holds(&term, None);
            } else if key == NAMESPACE {
                all.namespaces.push(renamed(NAME_LABEL));
            } else if let Some(key) = key.strip_prefix(OF_NAMESPACE) {
                all.namespaces.push(renamed(key));
            } else if key == CLUSTER {
                all.may_match_pods &= holds(&term, Some(cluster));
            } else {
                let key = if key == ACCOUNT { ACCOUNT_LABEL } else { key };
                all.pods.push(renamed(key));
            }
        }
        all
    }

    /// Returns whether it selects only pods of its policy's namespace, if the policy has one.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.namespaces.is_empty() && self.reserved.is_empty()
    }

    /// Returns whether it selects the peers that have these `reserved:` labels.
    pub(super) fn selects_reserved(&self, names: &[&str]) -> bool {
        let has = |term: &Term| names.contains(&term.key.as_str()).then_some("");
        !self.reserved.is_empty()
            && self.may_match_others
            && self.reserved.iter().all(|it| holds(it, has(it)))
    }
}

/// Returns the conditions of `matchLabels` and `matchExpressions`.
pub(super) fn terms(selector: &Written) -> impl Iterator<Item = Term> {
    let labels = selector.match_labels.iter().flatten();
    let labels = labels.map(|(key, value)| equals(key, value));
    labels.chain(selector.match_expressions.iter().flatten().cloned())
}

pub(super) fn equals(key: &str, value: &str) -> Term {
    Term {
        key: key.to_owned(),
        operator: "In".to_owned(),
        values: Some(vec![value.to_owned()]),
    }
}

/// Returns whether a condition holds for a label with this value. `None` is a missing label.
pub(super) fn holds(term: &Term, value: Option<&str>) -> bool {
    let is_listed = term.values.iter().flatten().any(|it| Some(&**it) == value);
    match term.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        _ => value.is_none(),
    }
}

/// Returns whether Cilium's selectors never see a label with this key, with its default settings.
fn is_hidden(key: &str) -> bool {
    let is_own = [NAMESPACE, CLUSTER, ACCOUNT].contains(&key) || key.starts_with(OF_NAMESPACE);
    key.contains("beta.kubernetes.io") || !is_own && HIDDEN.iter().any(|it| key.starts_with(it))
}

/// The key for the name of a pod's namespace.
pub(super) const NAMESPACE: &str = "io.kubernetes.pod.namespace";
/// The start of the keys for the labels of that namespace.
const OF_NAMESPACE: &str = "io.cilium.k8s.namespace.labels.";
const CLUSTER: &str = "io.cilium.k8s.policy.cluster";
const ACCOUNT: &str = "io.cilium.k8s.policy.serviceaccount";
/// The starts of hidden keys.
const HIDDEN: [&str; 15] = [
    "annotation",
    "apps.kubernetes.io/pod-index",
    "batch.kubernetes.io/controller-uid",
    "batch.kubernetes.io/job-completion-index",
    "controller-revision-hash",
    "controller-uid",
    "etcd_node",
    "io.cilium.k8s",
    "io.kubernetes",
    "k8s.io",
    "kubernetes.io",
    "pod-template-generation",
    "pod-template-hash",
    "statefulset.kubernetes.io/pod-name",
    "topology.kubernetes.io",
];
