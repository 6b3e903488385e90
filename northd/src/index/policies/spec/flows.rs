//! Estimates the OpenFlow flows that the rules of a policy need on a node.
//!
//! OpenFlow matches only values with masks, so a port range or a network with exceptions expands
//! into many flows. A selector counts as one flow, however many pods it matches.

use ipnet::{IpNet, Ipv4Subnets};

use super::{Peer, Port, Rule, Spec};

impl Spec {
    /// Estimates the flows of all rules, assuming that each named port has exactly one number.
    pub(crate) fn flows(&self) -> usize {
        let each = self.rules().map(Rule::flows_with_names);
        each.fold(0, usize::saturating_add)
    }
}

impl Rule {
    /// Estimates the flows of all its ACLs, assuming that each named port has exactly one number.
    pub(crate) fn flows_with_names(&self) -> usize {
        self.flows().saturating_mul(self.copies())
    }

    /// Counts one ACL for the numbered ports, and one more for each named port.
    pub(crate) fn copies(&self) -> usize {
        let ports = self.ports.iter().flatten();
        let named = ports.filter(|it| matches!(it, Port::Named(..)));
        named.count().saturating_add(1)
    }

    /// Estimates the flows of one ACL with all peers and ports of this rule. The ACL is a
    /// conjunctive match, so peers and ports add up instead of multiplying. One more flow carries
    /// the verdict.
    pub(crate) fn flows(&self) -> usize {
        let names = self
            .queries
            .iter()
            .map(|it| if it.is_glob() { GLOB_FLOWS } else { 1 });
        // A rule with names of queries has two ACLs.
        let acls = if self.queries.is_empty() { 1 } else { 2 };
        names.fold(
            self.flows_of_acl().saturating_mul(acls),
            usize::saturating_add,
        )
    }

    fn flows_of_acl(&self) -> usize {
        let peers = self
            .peers
            .iter()
            .flatten()
            .map(|peer| match peer.addresses() {
                Peer::Block(cidr, except) => prefixes(*cidr, except),
                Peer::Domain(pattern) if pattern.is_glob() => GLOB_FLOWS,
                _ => 1,
            });
        let ports = self.ports.iter().flatten().map(|port| match port {
            Port::Range(_, first, last) => masks(*first, *last).saturating_mul(PORT_FLOWS),
            _ => PORT_FLOWS,
        });
        peers.chain(ports).fold(1, usize::saturating_add)
    }
}

/// Returns how many masked values are needed to match a range of ports. For example, 4 to 7 needs
/// one, and 4 to 8 needs two. Splitting a range of IPv4 addresses into prefixes is the same
/// problem.
fn masks(first: u16, last: u16) -> usize {
    Ipv4Subnets::new(u32::from(first).into(), u32::from(last).into(), 0).count()
}

/// Returns how many prefixes cover `network` without the networks in `except`, which must lie
/// within it. For example, a /24 without one /26 needs two: a /25 and a /26.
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

/// Most flows for one rule. It is below the 8,192 at which the compiler refuses an ACL.
pub(crate) const RULE_FLOWS: usize = 8_000;
/// The flows that a domain name with stars counts as. The controller compares each DNS answer of a
/// pod with all of them, so there must be few.
const GLOB_FLOWS: usize = 50;
/// Flows for one port or masked range of ports: one in each address family.
pub(crate) const PORT_FLOWS: usize = 2;
