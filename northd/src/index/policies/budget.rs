//! Limits for the flows that NetworkPolicies take on a node. Any author of a namespace can write policies, and all namespaces share the nodes.
//!
//! Must not: depend on the pods of other namespaces, or on the order in which policies arrive.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Subnets};

use super::Entry;
use super::named_ports::NamedPorts;
use super::spec::{Peer, Port, Rule, Spec};
use crate::index::labels::PodSelector;

/// The flows that the policies of each namespace ask for.
#[derive(Debug, Default)]
pub(super) struct Budget {
    requested: HashMap<Arc<str>, usize>,
    /// Namespaces that were above the limit before or after a change.
    dirty: BTreeSet<Arc<str>>,
}

impl Budget {
    /// Replaces the flows of a policy. Those of administrators have no namespace, and no limit.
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

    /// Namespaces in which other policies may fit than at the last call.
    pub(super) fn take_dirty(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.dirty)
    }
}

impl Entry {
    /// An estimate of a policy's flows on a node, without those for the addresses of pods.
    pub(super) fn estimate(&self, namespace: &str, named_ports: &NamedPorts) -> usize {
        let written = self.spec.flows();
        if written > NAMESPACE_FLOWS {
            return written;
        }
        // Each further number of a named port takes at most one more ACL, of `size` flows.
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
        let ingress = with_named_ports(self.spec.ingress.as_deref());
        let ingress = ingress.map(|rule| copies(rule, &self.spec.pods, rule.flows()));
        let all = [Peer::Pods(PodSelector::all())];
        let egress = with_named_ports(self.spec.egress.as_deref());
        let egress = egress.flat_map(|rule| {
            let peers = rule.peers.as_deref().unwrap_or(&all).iter();
            let of_pods = peers.map(move |peer| match peer {
                Peer::Pods(pods) => copies(rule, pods, PEER_ACL_FLOWS),
                Peer::Block(..) | Peer::Nodes(_) => 0,
            });
            // All blocks of a rule count as one peer.
            let of_blocks = || copies(rule, &PodSelector::all(), PEER_ACL_FLOWS);
            of_pods.chain(rule.names_blocks().then(of_blocks))
        });
        ingress.chain(egress).fold(written, usize::saturating_add)
    }
}

fn with_named_ports(rules: Option<&[Rule]>) -> impl Iterator<Item = &Rule> {
    rules.into_iter().flatten().filter(|it| it.names_ports())
}

impl Spec {
    /// An estimate of its flows on a node, without those for pods.
    fn flows(&self) -> usize {
        let rules = self.ingress.iter().chain(&self.egress).flatten();
        let with_copies = |rule: &Rule| {
            // Each named port has an ACL of its own.
            let named = rule
                .ports
                .iter()
                .flatten()
                .filter(|it| matches!(it, Port::Named(..)));
            rule.flows().saturating_mul(named.count().saturating_add(1))
        };
        rules.map(with_copies).fold(0, usize::saturating_add)
    }
}

impl Rule {
    /// An estimate of the flows of its ACL.
    pub(super) fn flows(&self) -> usize {
        let peers = self.peers.iter().flatten().map(|peer| match peer {
            Peer::Block(cidr, except) => prefixes(*cidr, except),
            Peer::Pods(_) | Peer::Nodes(_) => 1,
        });
        let ports = self.ports.iter().flatten().map(|port| match port {
            Port::Range(_, first, last) => masks(*first, *last).saturating_mul(PORT_FLOWS),
            _ => PORT_FLOWS,
        });
        peers.chain(ports).fold(1, usize::saturating_add)
    }
}

/// Number of masked values that cover a range of ports: as many as for the same range of addresses.
fn masks(first: u16, last: u16) -> usize {
    Ipv4Subnets::new(u32::from(first).into(), u32::from(last).into(), 0).count()
}

/// Number of prefixes that cover a network without the exceptions, which lie within it.
fn prefixes(network: IpNet, except: &[IpNet]) -> usize {
    match except {
        [] => 1,
        [one] => one.prefix_len().saturating_sub(network.prefix_len()).into(),
        _ if except.contains(&network) => 0,
        _ => {
            let halves = network.subnets(network.prefix_len().saturating_add(1));
            let of_half = |half: IpNet| {
                let within = except.iter().copied().filter(|it| half.contains(it));
                prefixes(half, &within.collect::<Vec<_>>())
            };
            halves.into_iter().flatten().map(of_half).sum()
        }
    }
}

/// Limit for one rule. The compiler refuses an ACL with more than 8,192.
pub(super) const RULE_FLOWS: usize = 8_000;
/// Limit for all NetworkPolicies of a namespace.
pub(super) const NAMESPACE_FLOWS: usize = 50_000;
/// A port takes a flow in each address family.
const PORT_FLOWS: usize = 2;
/// An ACL with one peer and one port, and its verdict.
const PEER_ACL_FLOWS: usize = 2 + PORT_FLOWS;
