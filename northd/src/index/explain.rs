//! Facts for operators that the rows do not contain: why a Service has no endpoints, and how many
//! addresses are left.

use std::cmp::Reverse;
use std::net::IpAddr;

use weft_schema::keys;

use super::Index;
use super::objects::id::{PodId, ServiceId};
use super::workloads::labels::{LabelSelector, LabelSet};

impl Index {
    /// Explains in full sentences why a Service has no endpoints. `None` if there is no such
    /// Service.
    #[must_use]
    pub fn explain_service(&self, namespace: &str, name: &str) -> Option<String> {
        let selector = self
            .services
            .selector_of(&ServiceId::new(namespace, name))??;
        if selector.is_empty() {
            return Some("It has no selector, and no EndpointSlice lists a ready endpoint.".into());
        }
        let selected = |labels: &LabelSet| {
            let labels = labels.iter().filter(|(key, _)| selector.contains_key(*key));
            Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}"))).join(",")
        };
        let shared = |labels: &LabelSet| {
            let wanted = selector.iter();
            wanted.filter(|it| labels.get(it.0) == Some(it.1)).count()
        };
        let pods = self.labels.pods_in(namespace);
        let pods = pods.map(|(pod, labels)| (pod, labels.to_set()));
        let nearest = pods.min_by_key(|(pod, has)| Reverse((shared(has), pod.starts_with(name))));
        let wanted = selected(&selector);
        let none = format!("It selects {wanted}, which no pod in {namespace} has.");
        Some(match &nearest {
            Some((pod, has)) if shared(has) == selector.len() => format!(
                "It selects {wanted}. {namespace}/{pod} matches, but is not ready, has no address, or lacks the target port."
            ),
            Some((pod, has)) if shared(has) > 0 || pod.starts_with(name) => match selected(has) {
                has if has.is_empty() => none,
                has => format!("{none} {namespace}/{pod} has {has}."),
            },
            _ => none,
        })
    }

    /// Returns whether a Service exists and has no virtual address.
    #[must_use]
    pub fn is_headless(&self, namespace: &str, name: &str) -> bool {
        self.services.selector_of(&ServiceId::new(namespace, name)) == Some(None)
    }

    /// For each family of the cluster (`ipv4`, `ipv6`): the number of its pod addresses, and of
    /// those that were given to nodes.
    #[must_use]
    pub fn address_usage(&self) -> Vec<(&'static str, u64, u64)> {
        let (all, used) = (self.settings.space.size(), self.addresses.given_to_nodes());
        let addressing = self.settings.addressing;
        let families = [
            addressing.ipv4.then_some("ipv4"),
            addressing.ipv6.map(|_| "ipv6"),
        ];
        let families = families.into_iter().flatten();
        families.map(|family| (family, all, used)).collect()
    }
}

/// Returns the labels of a pod. `None` if there is no such pod.
#[must_use]
pub fn labels_of_pod(index: &Index, namespace: &str, name: &str) -> Option<LabelSet> {
    Some(index.labels.of_pod(&PodId::new(namespace, name))?.to_set())
}

/// Returns the names of the first ports of the pods that match a selector such as `app=web`.
/// `None` if the selector is invalid.
#[must_use]
pub fn ports_with_labels(index: &Index, selector: &str) -> Option<Vec<String>> {
    let (selector, labels) = (LabelSelector::parse(selector)?, &index.labels);
    let pods = labels.pods();
    let pods = pods.filter(|it| labels.of_pod(it).is_some_and(|own| selector.matches(own)));
    Some(
        pods.map(|it| keys::pod_port(&it.namespace, &it.name))
            .collect(),
    )
}

/// Returns the name of the Node that has an address.
#[must_use]
pub fn node_with(index: &Index, address: IpAddr) -> Option<&str> {
    index.hosts.node_with(address)
}

/// Returns how far a migration from another network is, and its next step. `None` without one.
#[must_use]
pub fn migration_progress(index: &Index) -> Option<String> {
    index.migration.progress()
}
