//! Builds the `ACL` rows of a parsed policy.
//!
//! Each ACL *applies to* a port group: the pods that the policy selects. It matches the *peers* at
//! the other end by address. Peers that are pods have a port group too, and the ACL names its
//! address set. A NetworkPolicy that lets `api` and one network reach PostgreSQL on `db` becomes
//! two ACLs:
//!
//! ```text
//!   1001 allow-related  outport == @s_db && ip4.src == {$s_api_ip4, 198.51.100.0/24} && tcp.dst == 5432
//!   1000 drop           outport == @s_db && ip
//! ```
//!
//! Lower tiers are evaluated first, and within a tier the highest priority wins.
//!
//! | policies | tier | priorities |
//! | --- | --- | --- |
//! | cluster-wide, before NetworkPolicies | 1 | 30,000 − 25 × the policy's `priority` − step |
//! | NetworkPolicies | 2 | 1001 for what they allow, 1000 for everything else |
//! | cluster-wide baseline, after NetworkPolicies | 3 | as in tier 1 |
//!
//! In a cluster-wide policy the first matching rule wins, so later rules need lower priorities.
//! Consecutive rules with the same action can share one. Such a run of rules is a *step*: the
//! actions Allow, Allow, Deny, Allow have the steps 0, 0, 1, 2. A policy has room for 25 steps.
//!
//! Egress ACLs are evaluated after load balancing. They see the address of a Service's endpoint,
//! and never the address of the Service.
//!
//! Each [domain name](domain_name) of a rule has an ACL of its own.
//!
//! Must not: list addresses of pods. Each new pod would then change ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use weft_expr::{Constant, Expr, Operand, PortSymbol, Predicate, Relation, Symbol};
use weft_schema::internal::domain_name::{self, Pattern};
use weft_schema::internal::{AclRow, Text, TextMap};
use weft_schema::tier::{ADMIN, BASELINE, NAMESPACED};
use weft_schema::{RowId, keys};

use super::groups::{Blocks, GroupKey, NamedPort, name_of};
use super::named_ports::NamedPorts;
use super::spec::{Action, Peer, Port, Rank, Rule};
use super::{Entry, Selectors};
use crate::index::cluster::Cluster;
use crate::index::objects::id::{PolicyId, PolicyKind};
use crate::index::objects::protocol::Protocol;
use crate::index::row::owned_texts;
use crate::index::settings::joined;
use crate::index::workloads::labels::{PodSelector, SelectorId};

/// An ACL row, with the port groups that must exist for it.
pub(super) struct Acl {
    /// The group with the ports that the ACL applies to. Its row lists the ACL.
    pub(super) applies_to: GroupKey,
    /// The groups that the match refers to as address sets.
    pub(super) peer_groups: Vec<GroupKey>,
    pub(super) row: AclRow,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Ingress,
    Egress,
}

/// Builds the ACLs of a policy for those of its pods that have a port on `router`. `dns` has the
/// addresses of the cluster's DNS.
pub(super) fn draft(
    id: &PolicyId,
    entry: &Entry,
    router: &Arc<str>,
    (named_ports, dns): (&NamedPorts, &[IpAddr]),
    cluster: &Cluster<'_>,
) -> Vec<Acl> {
    let Some(selector) = entry.selectors.get(&entry.spec.pods).copied() else {
        return Vec::new();
    };
    let directions = [
        (Direction::Ingress, &entry.spec.ingress),
        (Direction::Egress, &entry.spec.egress),
    ];
    let mut acls = Vec::new();
    for (direction, rules) in directions {
        let Some(rules) = rules else { continue };
        let rules = &*super::tenant::rules_on(rules, router, cluster);
        let mut drafting = Drafting {
            id,
            selectors: &entry.selectors,
            selector,
            router,
            direction,
            named_ports,
            dns,
            cluster,
            acls: &mut acls,
        };
        match entry.spec.rank {
            Rank::Namespaced if !entry.fits => drafting.deny(),
            Rank::Namespaced => {
                drafting.deny();
                let rules = rules.iter().enumerate();
                rules.for_each(|(number, rule)| drafting.rule(number, rule, ALLOWED));
            }
            Rank::OfCluster {
                is_baseline,
                priority,
            } => drafting.in_order(rules, is_baseline, priority),
        }
    }
    acls
}

struct Drafting<'a, 'c> {
    id: &'a PolicyId,
    selectors: &'a Selectors,
    /// The selector of the pods that the policy applies to.
    selector: SelectorId,
    router: &'a Arc<str>,
    direction: Direction,
    named_ports: &'a NamedPorts,
    dns: &'a [IpAddr],
    cluster: &'a Cluster<'c>,
    acls: &'a mut Vec<Acl>,
}

impl Drafting<'_, '_> {
    /// Returns the key of the group of a selector's pods on this router. With `port`, the group has
    /// only the pods that define this named port with the same numbers.
    fn group(&self, selector: SelectorId, port: Option<NamedPort>) -> GroupKey {
        GroupKey {
            selector,
            router: Arc::clone(self.router),
            port: port.map(Arc::new),
            within: None,
        }
    }

    /// Adds the ACL that isolates the pods of a NetworkPolicy: it drops what no rule allows.
    fn deny(&mut self) {
        let applies_to = self.group(self.selector, None);
        let verdict = Verdict {
            action: Action::Deny,
            priority: ISOLATION,
            tier: NAMESPACED,
        };
        self.add(applies_to, Vec::new(), "", Predicate::Ip.into(), verdict);
    }

    /// Adds the rules of a cluster-wide policy, with priorities that decrease from step to step.
    fn in_order(&mut self, rules: &[Rule], is_baseline: bool, priority: u16) {
        let tier = if is_baseline { BASELINE } else { ADMIN };
        let steps = i64::try_from(STEPS).unwrap_or(0);
        let first = TOP.saturating_sub(steps.saturating_mul(priority.into()));
        let last = first.saturating_sub(steps).saturating_add(1);
        for (number, (rule, step)) in rules.iter().zip(steps_of(rules)).enumerate() {
            let verdict = |action, priority| Verdict {
                action,
                priority,
                tier,
            };
            if step >= STEPS {
                // No priority is left, so deny all that earlier rules have not matched. The parser
                // has already reported this problem.
                let everything = Rule::default();
                return self.rule(number, &everything, verdict(Action::Deny, last));
            }
            let priority = first.saturating_sub(i64::try_from(step).unwrap_or(0));
            self.rule(number, rule, verdict(rule.action, priority));
        }
    }

    /// Adds the ACLs of one rule: one for all its numbered ports, and more for each named port.
    /// `number` is the rule's position, which becomes part of the ACLs' names and UUIDs.
    fn rule(&mut self, number: usize, rule: &Rule, verdict: Verdict) {
        let (peers, ports) = (rule.peers.as_deref(), rule.ports.as_deref());
        let is_numbered = |port: &Port| !matches!(port, Port::Named(..));
        let name = number.to_string();
        if ports.is_none_or(|ports| ports.iter().any(is_numbered)) {
            let ports = ports.map_or(Predicate::Ip.into(), ports_match);
            for pattern in BTreeSet::from_iter(rule.domains()) {
                self.domain(&name, pattern, &ports, verdict);
            }
            let applies_to = self.group(self.selector, None);
            self.add_for_peers(applies_to, &name, peers, ports, None, verdict);
        }
        // A port name can have different numbers in different pods, so it needs its own ACLs.
        for port in ports.into_iter().flatten() {
            let Port::Named(protocol, port) = port else {
                continue;
            };
            self.named(&name, peers, (*protocol, port), verdict);
        }
    }

    /// Adds the ACL for one domain name of a rule. A tenant's router gets none, because the DNS
    /// answers arrive at another port of the pod.
    fn domain(&mut self, name: &str, pattern: &Pattern, ports: &Expr, verdict: Verdict) {
        if self.cluster.settings.is_of_tenants(self.router) {
            return;
        }
        let matches = Symbol::CtAclLabel.is(pattern.label()) & ports.clone();
        let applies_to = self.group(self.selector, None);
        self.add(applies_to, Vec::new(), name, matches, verdict);
        let Some(Acl { row, .. }) = self.acls.last_mut() else {
            return;
        };
        row.uuid = RowId::<AclRow>::derived(&format!("{} {pattern}", row.uuid)).uuid();
        row.label = pattern.label().into();
        let ids = &mut row.external_ids;
        ids.insert(domain_name::NAME, pattern.to_string());
        ids.insert(domain_name::SERVERS, joined(self.dns, " "));
    }

    /// Adds the ACLs for one named port of a rule. The name is resolved in the receiving pod: the
    /// policy's own pod for ingress, and the peer for egress. Each distinct set of numbers gets an
    /// ACL that covers only the receivers with those numbers.
    fn named(
        &mut self,
        name: &str,
        peers: Option<&[Peer]>,
        port: (Option<Protocol>, &str),
        verdict: Verdict,
    ) {
        let numbers = |selector| self.named_ports.numbers(selector, port);
        let with = |port: &NamedPort| format!("{name}:{port}");
        if self.direction == Direction::Ingress {
            for port in numbers(self.selector) {
                let ports = ports_match(&port.ranges());
                let (name, applies_to) = (with(&port), self.group(self.selector, Some(port)));
                self.add_for_peers(applies_to, &name, peers, ports, None, verdict);
            }
            return;
        }
        self.named_in_blocks(name, peers.unwrap_or_default(), port, verdict);
        let all = [Peer::Pods(PodSelector::all())];
        let peers = peers.unwrap_or(&all).iter().filter_map(|peer| match peer {
            Peer::Pods(selector) => Some((peer, *self.selectors.get(selector)?)),
            Peer::Block(..) | Peer::Nodes(_) | Peer::Domain(_) => None,
        });
        for (at, (peer, selector)) in peers.collect::<Vec<_>>().into_iter().enumerate() {
            for port in numbers(selector) {
                let ports = ports_match(&port.ranges());
                let (name, applies_to) = (with(&port), self.group(self.selector, None));
                let (name, peers) = (format!("{name}:{at}"), std::slice::from_ref(peer));
                self.add_for_peers(applies_to, &name, Some(peers), ports, Some(&port), verdict);
            }
        }
    }

    /// Adds the egress ACLs for a named port in a rule with networks as peers (`ipBlock`). Only
    /// pods have named ports, so these ACLs match the pods with an address in one of the networks.
    fn named_in_blocks(
        &mut self,
        name: &str,
        peers: &[Peer],
        port: (Option<Protocol>, &str),
        verdict: Verdict,
    ) {
        let Some(all) = self.selectors.get(&PodSelector::all()).copied() else {
            return;
        };
        for family in FAMILIES {
            let Some(blocks) = Blocks::of(peers, family.is_ipv4).map(Arc::new) else {
                continue;
            };
            for port in self.named_ports.numbers(all, port) {
                let name = format!("{name}:{port}:{}", family.name);
                let ports = ports_match(&port.ranges());
                let receivers = GroupKey {
                    within: Some(Arc::clone(&blocks)),
                    ..self.group(all, Some(port))
                };
                let set = self.address_set(&receivers, family);
                let matches = family.destination.in_address_set(set) & ports;
                let applies_to = self.group(self.selector, None);
                self.add(applies_to, vec![receivers], &name, matches, verdict);
            }
        }
    }

    /// Adds an ACL for packets that match `peers` and `ports`. `None` for `peers` is any address.
    /// With `port`, selectors among the peers match only the pods that have this named port. Adds
    /// nothing if no address can match.
    fn add_for_peers(
        &mut self,
        applies_to: GroupKey,
        name: &str,
        peers: Option<&[Peer]>,
        ports: Expr,
        port: Option<&NamedPort>,
        verdict: Verdict,
    ) {
        let mut peer_groups = Vec::new();
        let peers = peers.map_or(Expr::True, |peers| {
            Expr::any(
                FAMILIES.map(|family| self.peers_match(peers, family, port, &mut peer_groups)),
            )
        });
        if peers != Expr::False {
            self.add(applies_to, peer_groups, name, peers & ports, verdict);
        }
    }

    /// Returns the match for the peers' addresses in one family, which is false if they have none.
    /// Adds each group that the match refers to as an address set to `peer_groups`.
    fn peers_match(
        &self,
        peers: &[Peer],
        family: Family,
        port: Option<&NamedPort>,
        peer_groups: &mut Vec<GroupKey>,
    ) -> Expr {
        let address = match self.direction {
            Direction::Ingress => family.source,
            Direction::Egress => family.destination,
        };
        let settings = self.cluster.settings;
        let pods_have_family = match family.is_ipv4 {
            true => settings.addressing.ipv4,
            false => settings.addressing.ipv6.is_some(),
        };
        let is_of_family = |network: &IpNet| network.addr().is_ipv4() == family.is_ipv4;
        let (mut sets, mut networks, mut with_exceptions) = (Vec::new(), Vec::new(), Vec::new());
        for peer in peers {
            match peer {
                Peer::Domain(_) => {}
                Peer::Block(cidr, _) if !is_of_family(cidr) => {}
                Peer::Block(cidr, except) if except.is_empty() => networks.push(*cidr),
                Peer::Block(cidr, except) => {
                    let except = except.iter().map(|it| prefix(it).into()).collect();
                    let outside = Expr::compare(address, Relation::NotEqual, except);
                    with_exceptions.push(address.is(prefix(cidr)) & outside);
                }
                Peer::Nodes(selector) => {
                    let nodes = self.cluster.hosts.nodes().iter();
                    for (name, node) in nodes.filter(|(_, node)| selector.matches(&node.labels)) {
                        let own = self.cluster.hosts.addresses_of(name);
                        let addresses = node.listed.iter().chain(&own).copied();
                        networks.extend(addresses.map(IpNet::from).filter(is_of_family));
                    }
                }
                Peer::Pods(_) if !pods_have_family => {}
                // "All pods" is matched by the cluster's networks, because an address set would
                // need a flow for each pod.
                Peer::Pods(selector)
                    if port.is_none()
                        && *selector == PodSelector::all()
                        && settings.has_hosts()
                        && !self.cluster.migration.is_active()
                        && **self.router == *settings.router =>
                {
                    let all = settings.cluster_cidrs.iter();
                    let all = all.chain(&settings.namespace_cidrs).copied();
                    networks.extend(all.filter(is_of_family));
                }
                Peer::Pods(selector) => {
                    let Some(selector) = self.selectors.get(selector) else {
                        continue;
                    };
                    let group = self.group(*selector, port.cloned());
                    sets.push(self.address_set(&group, family));
                    peer_groups.push(group);
                }
            }
        }
        sets.sort_unstable();
        sets.dedup();
        // Stored rows list networks in the order of their text. Another order would rewrite them.
        networks.sort_by_cached_key(ToString::to_string);
        networks.dedup();
        let sets = sets.into_iter().map(Operand::AddressSet);
        let operands = sets.chain(networks.iter().map(|it| prefix(it).into()));
        Expr::compare(address, Relation::Equal, operands.collect()) | Expr::any(with_exceptions)
    }

    /// Returns the name of the address set that has the addresses of a group's ports.
    fn address_set(&self, group: &GroupKey, family: Family) -> Arc<str> {
        let group = name_of(group, self.cluster.labels);
        [&group, "_", family.name].concat().into()
    }

    /// Adds an ACL row that applies `verdict` to the packets of a group's ports that meet
    /// `matches`. `number` must be unique within the policy and direction, because the UUID is
    /// derived from it.
    fn add(
        &mut self,
        applies_to: GroupKey,
        peer_groups: Vec<GroupKey>,
        number: &str,
        matches: Expr,
        verdict: Verdict,
    ) {
        let (port, way, direction) = match self.direction {
            Direction::Ingress => (PortSymbol::Outport, "in", "to-lport"),
            Direction::Egress => (PortSymbol::Inport, "out", "from-lport"),
        };
        let group = name_of(&applies_to, self.cluster.labels);
        let (kind, namespace, name) = (self.id.kind, &self.id.namespace, &self.id.name);
        let policy = match kind {
            PolicyKind::Network => ["np:", namespace, "/", name].concat(),
            PolicyKind::Cluster => format!("cnp:{name}"),
            PolicyKind::Admin => format!("anp:{name}"),
            PolicyKind::Baseline => format!("banp:{name}"),
        };
        let mut ids = vec![(keys::POLICY, [kind.name(), name].join("/").into())];
        if kind == PolicyKind::Network {
            ids.push((keys::NAMESPACE, Arc::clone(namespace)));
        }
        let rule = [":", way, number].concat();
        let options = match self.direction {
            Direction::Ingress => TextMap::default(),
            Direction::Egress => TextMap::from_iter([("apply-after-lb", "true")]),
        };
        let row = AclRow {
            uuid: RowId::<AclRow>::derived(&[&policy, &rule, " ", self.router].concat()).uuid(),
            name: Some(shortened(&policy, &rule).into()),
            priority: verdict.priority,
            direction: Text::word(direction),
            match_expression: (port.in_group(group) & matches).to_string().into(),
            action: Text::word(verdict.action.name()),
            tier: verdict.tier.into(),
            options,
            external_ids: owned_texts(ids),
            ..AclRow::default()
        };
        self.acls.push(Acl {
            applies_to,
            peer_groups,
            row,
        });
    }
}

impl NamedPort {
    /// Returns each number as a range of one port.
    fn ranges(&self) -> Vec<Port> {
        let numbers = self.numbers.iter();
        let ranges = numbers.map(|number| Port::Range(self.protocol, *number, *number));
        ranges.collect()
    }
}

/// Returns the match for packets to any of these ports. Named ports are skipped.
fn ports_match(ports: &[Port]) -> Expr {
    let symbols = |protocol| match protocol {
        Protocol::Tcp => (Predicate::Tcp, Symbol::TcpDst),
        Protocol::Udp => (Predicate::Udp, Symbol::UdpDst),
        Protocol::Sctp => (Predicate::Sctp, Symbol::SctpDst),
    };
    let mut numbers: BTreeMap<Protocol, BTreeSet<u16>> = BTreeMap::new();
    let mut alternatives = Vec::new();
    for port in ports {
        match *port {
            Port::All(protocol) => alternatives.push(symbols(protocol).0.into()),
            Port::Range(protocol, first, last) if first == last => {
                numbers.entry(protocol).or_default().insert(first);
            }
            Port::Range(protocol, first, last) => {
                let (_, field) = symbols(protocol);
                alternatives.push(field.at_least(first) & field.at_most(last));
            }
            Port::Named(..) => {}
        }
    }
    for (protocol, numbers) in numbers {
        alternatives.push(symbols(protocol).1.one_of(numbers));
    }
    Expr::any(alternatives)
}

fn prefix(network: &IpNet) -> Constant {
    Constant::prefix(network.addr(), network.prefix_len())
}

/// Joins the two parts of an ACL's name. Shortens `policy` if the name would exceed [`NAME_MAX`].
fn shortened(policy: &str, rule: &str) -> String {
    let length = NAME_MAX.saturating_sub(rule.len());
    if policy.len() < length {
        return [policy, rule].concat();
    }
    let kept: String = policy.chars().take(length).collect();
    let name: String = format!("{kept}{rule}");
    name.chars().take(NAME_MAX).collect()
}

/// Returns the step of each rule. It starts at 0, and increases when a rule has a different action
/// than the rule before it.
pub(super) fn steps_of(rules: &[Rule]) -> impl Iterator<Item = usize> {
    rules.iter().scan((0_usize, None), |(step, before), rule| {
        if before.is_some_and(|before| before != rule.action) {
            *step = step.saturating_add(1);
        }
        *before = Some(rule.action);
        Some(*step)
    })
}

/// The action of an ACL, and its place in the order of evaluation.
#[derive(Clone, Copy)]
struct Verdict {
    action: Action,
    priority: i64,
    tier: u8,
}

/// An address family, with its fields in matches.
#[derive(Clone, Copy)]
struct Family {
    /// Suffix in the names of address sets and ACLs.
    name: &'static str,
    is_ipv4: bool,
    source: Symbol,
    destination: Symbol,
}

impl Action {
    /// Returns the value for the column `action` of an ACL.
    const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow-related",
            Self::Deny => "drop",
            Self::Pass => "pass",
        }
    }
}

const FAMILIES: [Family; 2] = [
    Family {
        name: "ip4",
        is_ipv4: true,
        source: Symbol::Ip4Src,
        destination: Symbol::Ip4Dst,
    },
    Family {
        name: "ip6",
        is_ipv4: false,
        source: Symbol::Ip6Src,
        destination: Symbol::Ip6Dst,
    },
];
/// The verdict for every rule of a NetworkPolicy. It outranks the ACL that isolates the pods.
const ALLOWED: Verdict = Verdict {
    action: Action::Allow,
    priority: ISOLATION + 1,
    tier: NAMESPACED,
};
/// ACL priority of step 0 in a cluster-wide policy that has the priority 0.
const TOP: i64 = 30_000;
/// Priority of the ACL that isolates the pods of a NetworkPolicy.
const ISOLATION: i64 = 1000;
/// Number of ACL priorities that are reserved for each priority of a cluster-wide policy.
pub(super) const STEPS: usize = 25;
/// Longest name of an ACL that the northbound schema allows, in characters.
const NAME_MAX: usize = 63;
