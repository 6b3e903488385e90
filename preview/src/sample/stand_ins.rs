//! Invents a pod for each selector of a NetworkPolicy that no pod of the manifests fits.
//!
//! A repository seldom has all pods of its cluster. Without such a *stand-in*, a rule for the
//! others would seem to open nothing.
//!
//! Must not: decide which rules apply to a stand-in. It only gets the labels that a selector names.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use weft_northd::index::Pod;

pub(super) type Labels = BTreeMap<String, String>;

/// The pods and namespaces of the sample after the change, with the invented ones.
#[derive(Default)]
pub(super) struct Population {
    pub(super) namespaces: BTreeMap<String, Labels>,
    pub(super) pods: BTreeMap<String, Vec<Labels>>,
    pub(super) stand_ins: Vec<Pod>,
    /// The invented namespaces.
    pub(super) invented: Vec<String>,
}

impl Population {
    /// Adds the stand-ins for the subject and the peers of a policy in the namespace `own`.
    pub(super) fn complete(&mut self, own: &str, policy: &NetworkPolicy) {
        let Some(spec) = &policy.spec else { return };
        self.add_pod(own, labels(spec.pod_selector.as_ref()));
        let senders = spec.ingress.iter().flatten().flat_map(|it| &it.from);
        let receivers = spec.egress.iter().flatten().flat_map(|it| &it.to);
        for peer in senders.chain(receivers).flatten() {
            let wanted = labels(peer.pod_selector.as_ref());
            match &peer.namespace_selector {
                Some(selector) => self.add_elsewhere(own, labels(Some(selector)), wanted),
                None if peer.pod_selector.is_some() => self.add_pod(own, wanted),
                None => {}
            }
        }
    }

    fn add_elsewhere(&mut self, own: &str, mut of_namespace: Labels, wanted: Labels) {
        let name = of_namespace.remove(NAME).unwrap_or_else(|| {
            let others = self.namespaces.iter().filter(|it| it.0 != own);
            let fitting = others.filter(|it| includes(it.1, &of_namespace));
            let best = fitting.max_by_key(|it| self.has_pod(it.0, &wanted));
            let new = || format!("other-namespace-{}", self.invented.len() + 1);
            best.map_or_else(new, |it| it.0.clone())
        });
        if !self.namespaces.contains_key(&name) {
            self.namespaces.insert(name.clone(), of_namespace);
            self.invented.push(name.clone());
        }
        self.add_pod(&name, wanted);
    }

    fn add_pod(&mut self, namespace: &str, labels: Labels) {
        if !self.has_pod(namespace, &labels) {
            let pods = self.pods.entry(namespace.to_owned()).or_default();
            pods.push(labels.clone());
            self.stand_ins.push(Pod {
                namespace: namespace.into(),
                // No real pod has a capital letter in its name.
                name: format!("StandIn{}", self.stand_ins.len()).into(),
                labels,
                is_ready: true,
                ..Pod::default()
            });
        }
    }

    fn has_pod(&self, namespace: &str, wanted: &Labels) -> bool {
        let mut pods = self.pods.get(namespace).into_iter().flatten();
        pods.any(|it| includes(it, wanted))
    }
}

/// Returns the name of a stand-in in answers: `(app=web)`.
pub(super) fn title(pod: &Pod) -> String {
    let labels = pod
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    match Vec::from_iter(labels).join(",") {
        text if text.is_empty() => "(any pod)".to_owned(),
        text => format!("({text})"),
    }
}

/// Returns the fewest labels that a selector needs.
fn labels(selector: Option<&LabelSelector>) -> Labels {
    let mut labels = selector
        .and_then(|it| it.match_labels.clone())
        .unwrap_or_default();
    for term in selector
        .iter()
        .flat_map(|it| &it.match_expressions)
        .flatten()
    {
        if matches!(term.operator.as_str(), "In" | "Exists") {
            let value = term.values.iter().flatten().next().cloned();
            labels
                .entry(term.key.clone())
                .or_insert(value.unwrap_or_default());
        }
    }
    labels
}

fn includes(all: &Labels, some: &Labels) -> bool {
    some.iter().all(|(key, value)| all.get(key) == Some(value))
}

/// The label that Kubernetes gives each namespace.
const NAME: &str = "kubernetes.io/metadata.name";
