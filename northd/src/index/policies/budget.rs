//! The flow budget: limits for the OpenFlow flows that NetworkPolicies may need on a node.
//!
//! Any user of a namespace can write policies, and all namespaces share the nodes. A short policy
//! can need very many flows, so they are estimated before any ACL is written. The parser limits
//! each rule, and all NetworkPolicies of a namespace share [`NAMESPACE_FLOWS`]. [`Budget`] tracks
//! their sum, and reports the namespaces in which the caller has to choose the policies that still
//! fit.
//!
//! Must not: depend on the pods of other namespaces, or on the order in which policies arrive.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::Entry;
use super::named_ports::NamedPorts;
use super::spec::{PORT_FLOWS, Peer, Port, Rule, Spec};
use crate::index::workloads::labels::PodSelector;

/// The sum of estimated flows for each namespace, including policies that do not fit.
#[derive(Debug, Default)]
pub(super) struct Budget {
    requested: HashMap<Arc<str>, usize>,
    /// Namespaces with a change that may admit or displace a policy: their sum was above the limit
    /// before or after it.
    dirty: BTreeSet<Arc<str>>,
}

impl Budget {
    /// Changes the estimate of one policy in `namespace` from `old` to `new` flows. Cluster-wide
    /// policies have an empty namespace, which has no limit.
    pub(super) fn replace(&mut self, namespace: &Arc<str>, old: usize, new: usize) {
        let before = self.requested.remove(namespace).unwrap_or(0);
        let now = before.saturating_sub(old).saturating_add(new);
        if now > 0 {
            self.requested.insert(Arc::clone(namespace), now);
        }
        if before.max(now) > NAMESPACE_FLOWS && !namespace.is_empty() {
            self.dirty.insert(Arc::clone(namespace));
        }
    }

    /// Returns the namespaces that have changed since the last call while they were over their
    /// budget. The caller has to decide again which of their policies fit.
    pub(super) fn take_dirty(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.dirty)
    }
}

impl Entry {
    /// Estimates the flows that this policy needs on a node, given the pods that exist now.
    ///
    /// A named port, such as `http`, can have a different number in each pod, and then its ACL is
    /// repeated. `Spec::flows` counts the first number. This function adds the other numbers that
    /// occur in pods of `namespace`.
    pub(super) fn estimate(&self, namespace: &str, named_ports: &NamedPorts) -> usize {
        let each = |spec| self.estimate_part(spec, namespace, named_ports);
        let written = self.written().iter();
        written.map(each).fold(0, usize::saturating_add)
    }

    fn estimate_part(&self, spec: &Spec, namespace: &str, named_ports: &NamedPorts) -> usize {
        let written = spec.flows();
        if written > NAMESPACE_FLOWS {
            return written;
        }
        // Returns the flows for all but the first number of each named port in `pods`. Each such
        // number adds at most one ACL, of `size` flows.
        let copies = |rule: &Rule, pods: &PodSelector, size: usize| {
            let further = rule.ports.iter().flatten().filter_map(|port| {
                let Port::Named(protocol, name) = port else {
                    return None;
                };
                let selector = *self.selectors.get(pods)?;
                let sets = named_ports.numbers_in(namespace, selector, (*protocol, name));
                sets.map(|it| it.numbers.len())
                    .sum::<usize>()
                    .checked_sub(1)
            });
            further.sum::<usize>().saturating_mul(size)
        };
        let ingress = with_named_ports(spec.ingress.as_deref());
        let ingress = ingress.map(|rule| copies(rule, &spec.pods, rule.flows()));
        let all = [Peer::Pods(PodSelector::all())];
        let egress = with_named_ports(spec.egress.as_deref());
        let egress = egress.flat_map(|rule| {
            let peers = rule.peers.as_deref().unwrap_or(&all).iter();
            let of_pods = peers.map(move |peer| match peer {
                Peer::Pods(pods) => copies(rule, pods, PEER_ACL_FLOWS),
                _ => 0,
            });
            // The blocks of a rule share one group of receiving pods, so they count as one peer.
            let of_blocks = || copies(rule, &PodSelector::all(), PEER_ACL_FLOWS);
            of_pods.chain(rule.names_blocks().then(of_blocks))
        });
        ingress.chain(egress).fold(written, usize::saturating_add)
    }
}

impl Spec {
    /// Returns a bound for [`Entry::estimate`], if no name has more than this many numbers.
    pub(super) fn most_flows(&self, numbers: usize) -> usize {
        // `Spec::flows` has each rule once for each of its names, and a rule has a flow for each
        // peer.
        let copies = match self.rules().any(Rule::names_ports) {
            true => numbers.saturating_mul(PEER_ACL_FLOWS),
            false => 0,
        };
        self.flows().saturating_mul(copies.saturating_add(1))
    }
}

fn with_named_ports(rules: Option<&[Rule]>) -> impl Iterator<Item = &Rule> {
    rules.into_iter().flatten().filter(|it| it.names_ports())
}

/// Most flows for all policies of a namespace together.
pub(super) const NAMESPACE_FLOWS: usize = 50_000;
/// Flows of an ACL with one peer and one port, including the flow with the verdict.
const PEER_ACL_FLOWS: usize = 2 + PORT_FLOWS;
