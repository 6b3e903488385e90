//! Resolves the named ports in policies to numbers.
//!
//! A rule may give a port by name, such as `http`. Each receiving pod defines the number itself, so
//! the name can mean 80 in one pod and 8080 in another. The policy then needs an ACL for each.
//!
//! For every selector of such a policy, this file counts the selected pods that have each
//! [`NamedPort`] (name, protocol and numbers). The ACLs change only when a count leaves or reaches
//! zero. Another pod with a known number therefore causes no policy to be recomputed. The counts
//! are also kept per namespace, because a policy's flow budget is charged only for the pods of its
//! own namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::groups::{Groups, NamedPort};
use crate::index::objects::id::{PodId, PolicyId};
use crate::index::objects::protocol::Protocol;
use crate::index::workloads::labels::{Labels, SelectorId};

/// The named ports of the pods of each selector that a policy with named ports uses.
#[derive(Debug, Default)]
pub(super) struct NamedPorts {
    selectors: BTreeMap<SelectorId, Named>,
}

#[derive(Debug, Default)]
struct Named {
    policies: BTreeSet<PolicyId>,
    /// The named ports of each selected pod that has any.
    pods: BTreeMap<PodId, Vec<NamedPort>>,
    /// Number of selected pods that have each named port. Ports without pods are removed.
    counts: BTreeMap<NamedPort, usize>,
    /// The same counts, separately for the pods of each namespace.
    by_namespace: BTreeMap<Arc<str>, BTreeMap<NamedPort, usize>>,
}

/// The widest scope in which a named port has gained its first pod or lost its last one.
/// `InCluster` changes ACLs. `InNamespace` changes only the flow estimates of that namespace.
#[derive(Debug, PartialEq, Eq)]
enum Changed {
    Nowhere,
    InNamespace,
    InCluster,
}

impl NamedPorts {
    /// Registers a policy that resolves port names in the pods of `selector`. The first policy of a
    /// selector causes its pods to be counted.
    pub(super) fn add(
        &mut self,
        selector: SelectorId,
        policy: &PolicyId,
        (labels, groups): (&Labels, &Groups),
    ) {
        let named = self.selectors.entry(selector).or_insert_with(|| {
            let mut named = Named::default();
            for pod in labels.members(selector) {
                named.set(&pod, groups.ports_of(&pod));
            }
            named
        });
        named.policies.insert(policy.clone());
    }

    /// Reverts [`NamedPorts::add`]. Does nothing if the policy is not registered for `selector`.
    pub(super) fn remove(&mut self, selector: SelectorId, policy: &PolicyId) {
        if let Some(named) = self.selectors.get_mut(&selector) {
            named.policies.remove(policy);
            if named.policies.is_empty() {
                self.selectors.remove(&selector);
            }
        }
    }

    /// Counts a pod again after its named ports have changed, or `selector` has started or stopped
    /// matching it. Returns the policies that have to be estimated and translated again.
    pub(super) fn update(
        &mut self,
        selector: SelectorId,
        pod: &PodId,
        (labels, groups): (&Labels, &Groups),
    ) -> Vec<PolicyId> {
        let Some(named) = self.selectors.get_mut(&selector) else {
            return Vec::new();
        };
        let ports = match labels.selectors_of(pod).contains(&selector) {
            true => groups.ports_of(pod),
            false => &[],
        };
        match named.set(pod, ports) {
            Changed::Nowhere => Vec::new(),
            Changed::InNamespace => {
                let own = named.policies.range(PolicyId::all_in(&pod.namespace));
                own.cloned().collect()
            }
            Changed::InCluster => named.policies.iter().cloned().collect(),
        }
    }

    /// Returns each distinct definition of a port name among the pods of `selector`.
    pub(super) fn numbers(&self, selector: SelectorId, name: PortName<'_>) -> Vec<NamedPort> {
        let named = self.selectors.get(&selector);
        with_name(named.map(|it| &it.counts), name)
            .cloned()
            .collect()
    }

    /// Like [`NamedPorts::numbers`], for the pods of one namespace.
    pub(super) fn numbers_in<'a>(
        &'a self,
        namespace: &str,
        selector: SelectorId,
        name: PortName<'a>,
    ) -> impl Iterator<Item = &'a NamedPort> {
        let named = self.selectors.get(&selector);
        with_name(named.and_then(|it| it.by_namespace.get(namespace)), name)
    }
}

/// A port as a rule names it: the protocol, or `None` for any, and the name.
type PortName<'a> = (Option<Protocol>, &'a str);

fn with_name<'a>(
    counts: Option<&'a BTreeMap<NamedPort, usize>>,
    (protocol, name): PortName<'a>,
) -> impl Iterator<Item = &'a NamedPort> {
    let ports = counts.into_iter().flat_map(BTreeMap::keys);
    ports.filter(move |port| protocol.is_none_or(|it| port.protocol == it) && *port.name == *name)
}

impl Named {
    /// Replaces the named ports of a pod in the counts. `ports` is empty if it is no longer
    /// selected.
    fn set(&mut self, pod: &PodId, ports: &[NamedPort]) -> Changed {
        let before = match ports {
            [] => self.pods.remove(pod),
            ports => self.pods.insert(pod.clone(), ports.to_vec()),
        };
        let before = before.unwrap_or_default();
        let own = self
            .by_namespace
            .entry(Arc::clone(&pod.namespace))
            .or_default();
        let in_namespace = recount(own, &before, ports);
        if own.is_empty() {
            self.by_namespace.remove(&pod.namespace);
        }
        match (recount(&mut self.counts, &before, ports), in_namespace) {
            (true, _) => Changed::InCluster,
            (false, true) => Changed::InNamespace,
            (false, false) => Changed::Nowhere,
        }
    }
}

/// Moves one pod in `counts` from its `old` ports to its `new` ones. Returns whether any count has
/// left or reached zero.
fn recount(counts: &mut BTreeMap<NamedPort, usize>, old: &[NamedPort], new: &[NamedPort]) -> bool {
    let mut is_changed = false;
    for port in new {
        let count = counts.entry(port.clone()).or_default();
        is_changed |= *count == 0;
        *count = count.saturating_add(1);
    }
    for port in old {
        if let Some(count) = counts.get_mut(port) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                counts.remove(port);
                is_changed = true;
            }
        }
    }
    is_changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_and_the_last_pod_with_a_number_matter() {
        let http = |number| NamedPort {
            name: "http".into(),
            protocol: Protocol::Tcp,
            numbers: BTreeSet::from([number]),
        };
        let [one, two] = ["one", "two"].map(|name| PodId::new("shop", name));
        let other = PodId::new("office", "one");
        let mut named = Named::default();
        for (pod, ports, changed) in [
            (&one, vec![http(80)], Changed::InCluster),
            (&one, vec![http(80)], Changed::Nowhere),
            (&two, vec![http(80)], Changed::Nowhere),
            (&other, vec![http(80)], Changed::InNamespace),
            (&other, vec![], Changed::InNamespace),
            (&one, vec![http(81)], Changed::InCluster),
            (&one, vec![], Changed::InCluster),
            (&one, vec![], Changed::Nowhere),
            (&two, vec![], Changed::InCluster),
        ] {
            assert_eq!(named.set(pod, &ports), changed, "{pod:?} {ports:?}");
        }
        assert!(named.pods.is_empty() && named.counts.is_empty() && named.by_namespace.is_empty());
    }
}
