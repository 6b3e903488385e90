//! Adapts rules with networks as peers (`ipBlock`, `networks`) to the router of a tenant.
//!
//! A tenant is a set of namespaces with a private router. Each of its pods can be reached there at
//! two addresses: its *own* address in the tenant's subnets, and its *shown* address, which is from
//! the cluster's network and appears in the pod's status. If a rule denied only own addresses, a
//! sender could avoid it by using the shown address of the same pod.
//!
//! There is no fixed mapping between the two, so a rule treats all shown addresses alike. If its
//! network overlaps the tenant's subnets, it is changed as follows, so that it fails closed:
//!
//! | the rule's network | action | effect on shown addresses |
//! | --- | --- | --- |
//! | has an exception that overlaps the subnets | any | they become an exception too |
//! | contains all subnets of its family | any | the rule matches them too |
//! | contains only a part | Deny | the rule matches them too |
//! | contains only a part | Pass | an added rule denies them |
//! | contains only a part | Allow | none: they are not added |
//!
//! Must not: look up the addresses of single pods. Each new pod would then change ACLs.

use std::borrow::Cow;

use ipnet::IpNet;

use super::spec::{Action, Peer, Rule, Spec};
use crate::index::cluster::Cluster;
use crate::index::objects::id::NetworkId;
use crate::index::settings::overlap;

/// Returns the rules adapted to `router`. They are unchanged unless it belongs to a tenant.
pub(super) fn rules_on<'a>(
    rules: &'a [Rule],
    router: &str,
    cluster: &Cluster<'_>,
) -> Cow<'a, [Rule]> {
    let settings = cluster.settings;
    if !settings.is_of_tenants(router) {
        return Cow::Borrowed(rules);
    }
    let networks_of = |span| Vec::from_iter(settings.addressing.networks(span));
    let networks = cluster.networks.on_router(router);
    let networks = networks.filter(|it| matches!(it, NetworkId::Tenant(_)));
    let specs = networks.filter_map(|it| cluster.networks.spec(it));
    let own = specs.flat_map(|spec| match spec.subnets.is_empty() {
        true => networks_of(settings.tenants_space),
        false => spec.subnets.clone(),
    });
    let (own, shown) = (own.collect::<Vec<_>>(), networks_of(settings.space));
    rules
        .iter()
        .flat_map(|rule| adapt(rule.clone(), &own, &shown))
        .collect()
}

/// Applies the table above to one rule. Returns the changed rule, followed by a denying rule if one
/// is needed. `own` and `shown` are the networks that contain the two kinds of addresses.
fn adapt(mut rule: Rule, own: &[IpNet], shown: &[IpNet]) -> Vec<Rule> {
    let (mut peers, mut denied) = (Vec::new(), Vec::new());
    for peer in rule.peers.iter().flatten() {
        let Peer::Block(cidr, except) = peer else {
            peers.push(peer.clone());
            continue;
        };
        let is_of_family = |it: &&IpNet| it.addr().is_ipv4() == cidr.addr().is_ipv4();
        let touches = |network: &IpNet| own.iter().any(|it| overlap(it, network));
        let mut except = except.clone();
        if let Some(shown) = shown.iter().find(is_of_family).filter(|_| touches(cidr)) {
            let has_all = own.iter().filter(is_of_family).all(|it| cidr.contains(it));
            if except.iter().any(touches) {
                except.extend(overlap(cidr, shown).then_some(*shown));
            } else if has_all || rule.action == Action::Deny {
                peers.extend((!cidr.contains(shown)).then(|| Peer::Block(*shown, Vec::new())));
            } else if rule.action == Action::Pass {
                // Passing all shown addresses or none could each let a packet reach a rule that
                // wrongly allows it. Only denying them is safe.
                denied.push(Peer::Block(*shown, Vec::new()));
            }
        }
        peers.push(Peer::Block(*cidr, except));
    }
    let denial = (!denied.is_empty()).then(|| Rule {
        action: Action::Deny,
        peers: Some(denied),
        ..rule.clone()
    });
    rule.peers = rule.peers.and(Some(peers));
    std::iter::once(rule).chain(denial).collect()
}

impl Spec {
    /// Returns whether a rule has a network or a class as peer. Then the ACLs must be recomputed
    /// when the subnets of a tenant change.
    pub(super) fn names_networks(&self) -> bool {
        self.rules().any(Rule::names_blocks) || self.names_classes()
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Allow, Deny, Pass};
    use super::*;

    #[test]
    fn shown_addresses_are_no_way_around_a_rule_about_the_tenants_network() {
        let network = |text: &str| text.parse::<IpNet>().unwrap();
        let (own, shown) = (network("10.9.0.0/24"), network("10.128.0.0/14"));
        for (action, cidr, except, expected) in [
            (Allow, "10.9.0.0/16", None, Some(Allow)),
            (Allow, "10.9.0.0/25", None, None),
            (Allow, "0.0.0.0/0", Some("10.9.0.7/32"), None),
            (Allow, "0.0.0.0/0", Some("192.0.2.0/24"), Some(Allow)),
            (Deny, "10.9.0.7/32", None, Some(Deny)),
            (Deny, "192.0.2.0/24", None, None),
            (Pass, "10.9.0.0/24", None, Some(Pass)),
            (Pass, "10.9.0.0/25", None, Some(Deny)),
        ] {
            let block = Peer::Block(network(cidr), except.map(network).into_iter().collect());
            let rule = Rule {
                action,
                peers: Some(vec![block]),
                ..Rule::default()
            };
            let has_shown = |peer: &Peer| matches!(peer, Peer::Block(cidr, but) if cidr.contains(&shown) && !but.contains(&shown));
            let mut rules = adapt(rule, &[own], &[shown]).into_iter();
            let first = rules.find(|it| it.peers.iter().flatten().any(has_shown));
            assert_eq!(first.map(|it| it.action), expected, "{action:?} {cidr}");
        }
    }
}
