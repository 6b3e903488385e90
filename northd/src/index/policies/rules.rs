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
//! | Cilium's | 2 | 1003 for denials, 1001 for what they allow, 901 to 903 for refused rules and DNS names |
//! | Cilium's HTTP rules | 2 | 903 + the number of rules that overlap, or 1002 if they allow every request |
//! | cluster-wide baseline, after NetworkPolicies | 3 | as in tier 1 |
//! | isolation by Cilium's | 3 | 1000 |
//!
//! In a cluster-wide policy the first matching rule wins, so later rules need lower priorities.
//! Consecutive rules with the same action can share one. Such a run of rules is a *step*: the
//! actions Allow, Allow, Deny, Allow have the steps 0, 0, 1, 2. A policy has room for 25 steps.
//!
//! Egress ACLs are evaluated after load balancing. They see the address of a Service's endpoint,
//! and never the address of the Service.
//!
//! Each [domain name](domain_name) of a rule has an ACL of its own. `matches.rs` builds the
//! conditions on peers and ports.

mod cilium;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use weft_expr::{Expr, PortSymbol, Predicate, Symbol};
use weft_schema::internal::cilium::{Class, REFUSED, RULE};
use weft_schema::internal::domain_name::{self, Pattern};
use weft_schema::internal::http::Direction;
use weft_schema::internal::{AclRow, Text, TextMap};
use weft_schema::tier::{ADMIN, BASELINE, NAMESPACED};
use weft_schema::{RowId, keys};

use super::Entry;
use super::groups::{Blocks, GroupKey, NamedPort, name_of};
use super::matches::{FAMILIES, Place, ports_match};
use super::named_ports::NamedPorts;
use super::spec::{Action, Classes, Peer, Port, Rank, Rule};
use crate::index::cluster::Cluster;
use crate::index::objects::id::{PolicyApi, PolicyId, PolicyKind};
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

/// Builds the ACLs of a policy for those of its pods that have a port on `router`. `dns` has the
/// addresses of the cluster's DNS.
pub(super) fn draft(
    id: &PolicyId,
    entry: &Entry,
    router: &Arc<str>,
    (named_ports, dns): (&NamedPorts, &[IpAddr]),
    cluster: &Cluster<'_>,
) -> Vec<Acl> {
    let mut acls = Vec::new();
    for spec in &entry.specs {
        let Some(selector) = entry.selectors.get(&spec.pods).copied() else {
            continue;
        };
        for (direction, rules) in [
            (Direction::Ingress, &spec.ingress),
            (Direction::Egress, &spec.egress),
        ] {
            let Some(rules) = rules else { continue };
            let rules = &*super::tenant::rules_on(rules, router, cluster);
            let place = Place {
                selectors: &entry.selectors,
                router,
                direction,
                cluster,
            };
            let mut drafting = Drafting {
                id,
                place,
                selector,
                named_ports,
                dns,
                is_staged: entry.is_staged,
                narrowing: Narrowing::default(),
                acls: &mut acls,
            };
            drafting.all(spec.rank, rules, entry.fits);
        }
    }
    acls
}

struct Drafting<'a, 'c> {
    id: &'a PolicyId,
    place: Place<'a, 'c>,
    /// The selector of the pods that the policy applies to.
    selector: SelectorId,
    named_ports: &'a NamedPorts,
    dns: &'a [IpAddr],
    is_staged: bool,
    narrowing: Narrowing,
    acls: &'a mut Vec<Acl>,
}

/// Limits for the ACLs of the current rule, beyond its peers and ports.
#[derive(Default)]
struct Narrowing {
    /// A further condition of each match.
    condition: Option<Expr>,
    /// The first and the last number that a named port may have.
    numbers: Option<(u16, u16)>,
    /// True if they apply only to pods that no policy isolates.
    is_for_unisolated: bool,
}

impl Drafting<'_, '_> {
    /// Adds the ACLs of one direction. Unless the policy `fits` its budget, they allow nothing.
    fn all(&mut self, rank: Rank, rules: &[Rule], fits: bool) {
        match rank {
            Rank::Namespaced => {
                // Without Cilium's kinds, stored rows and installed flows keep their priority.
                let priority = match self.place.cluster.settings.features.enforces_cilium {
                    true => BELOW_REFUSED,
                    false => ISOLATION,
                };
                self.isolate("", priority, NAMESPACED);
                for (number, rule) in rules.iter().enumerate().filter(|_| fits) {
                    self.rule(&number.to_string(), rule, ALLOWED);
                }
            }
            Rank::OfCluster {
                is_baseline,
                priority,
            } => self.in_order(rules, is_baseline, priority),
            Rank::Cilium { position, isolates } => {
                let (direction, isolates) = match (self.place.direction, isolates) {
                    (Direction::Ingress, [it, _]) => ("ingress", it),
                    (Direction::Egress, [_, it]) => ("egress", it),
                };
                let within = position.map_or_else(String::new, |at| format!("specs[{at}]."));
                let list = [&within, direction].concat();
                if isolates {
                    self.isolate(&list, ISOLATION, BASELINE);
                }
                self.of_cilium(&list, rules, fits);
            }
        }
    }

    /// Adds the ACL that isolates the pods of a policy: it drops what no rule allows.
    fn isolate(&mut self, name: &str, priority: i64, tier: u8) {
        let applies_to = self.place.group(self.selector, None);
        let verdict = Verdict {
            action: Action::Deny,
            priority,
            tier,
        };
        self.add(applies_to, Vec::new(), name, Predicate::Ip.into(), verdict);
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
                return self.rule(
                    &number.to_string(),
                    &everything,
                    verdict(Action::Deny, last),
                );
            }
            let priority = first.saturating_sub(i64::try_from(step).unwrap_or(0));
            self.rule(&number.to_string(), rule, verdict(rule.action, priority));
        }
    }

    /// Adds the ACLs of one rule: one for all its numbered ports, and more for each named port.
    /// `name` has the rule's position, and becomes part of the ACLs' names and UUIDs.
    fn rule(&mut self, name: &str, rule: &Rule, verdict: Verdict) {
        let (peers, ports) = (rule.peers.as_deref(), rule.ports.as_deref());
        let is_numbered = |port: &Port| !matches!(port, Port::Named(..));
        if ports.is_none_or(|ports| ports.iter().any(is_numbered)) {
            let ports = ports.map_or(Predicate::Ip.into(), ports_match);
            for pattern in BTreeSet::from_iter(rule.domains()) {
                self.domain(name, pattern, &ports, verdict);
            }
            let applies_to = self.place.group(self.selector, None);
            self.add_for_peers(applies_to, name, peers, ports, None, verdict);
        }
        // A port name can have different numbers in different pods, so it needs its own ACLs.
        for port in ports.into_iter().flatten() {
            let Port::Named(protocol, port) = port else {
                continue;
            };
            self.named(name, peers, (*protocol, port), verdict);
        }
    }

    /// Adds the ACL for one domain name of a rule. A tenant's router gets none, because the DNS
    /// answers arrive at another port of the pod. A name can only allow.
    fn domain(&mut self, name: &str, pattern: &Pattern, ports: &Expr, verdict: Verdict) {
        if self.place.cluster.settings.is_of_tenants(self.place.router)
            || verdict.action != Action::Allow
        {
            return;
        }
        let class = match self.id.kind {
            PolicyApi::Kubernetes(_) => Expr::True,
            PolicyApi::Cilium => self.place.class(Classes::Only(Class::World)),
        };
        let matches = Symbol::CtAclLabel.is(pattern.label()) & class & ports.clone();
        let applies_to = self.place.group(self.selector, None);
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
        if self.place.direction == Direction::Ingress {
            for port in numbers(self.selector) {
                let ports = self.numbers_match(&port);
                let (name, applies_to) = (with(&port), self.place.group(self.selector, Some(port)));
                self.add_for_peers(applies_to, &name, peers, ports, None, verdict);
            }
            return;
        }
        self.named_in_blocks(name, peers.unwrap_or_default(), port, verdict);
        let all = [Peer::Pods(PodSelector::all())];
        let peers = peers.unwrap_or(&all).iter().filter_map(|peer| match peer {
            Peer::Pods(selector) => Some((peer, *self.place.selectors.get(selector)?)),
            _ => None,
        });
        for (at, (peer, selector)) in peers.collect::<Vec<_>>().into_iter().enumerate() {
            for port in numbers(selector) {
                let ports = self.numbers_match(&port);
                let (name, applies_to) = (with(&port), self.place.group(self.selector, None));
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
        let Some(all) = self.place.selectors.get(&PodSelector::all()).copied() else {
            return;
        };
        for family in FAMILIES {
            let Some(blocks) = Blocks::of(peers, family.is_ipv4).map(Arc::new) else {
                continue;
            };
            for port in self.named_ports.numbers(all, port) {
                let name = format!("{name}:{port}:{}", family.name);
                let ports = self.numbers_match(&port);
                if self.excludes(&ports) {
                    continue;
                }
                let receivers = GroupKey {
                    within: Some(Arc::clone(&blocks)),
                    ..self.place.group(all, Some(port))
                };
                let set = self.place.address_set(&receivers, family);
                let matches = family.destination.in_address_set(set) & ports;
                let applies_to = self.place.group(self.selector, None);
                self.add(applies_to, vec![receivers], &name, matches, verdict);
            }
        }
    }

    /// Returns the match for the numbers of a named port. It is false if none of them counts.
    fn numbers_match(&self, port: &NamedPort) -> Expr {
        let (first, last) = self.narrowing.numbers.unwrap_or((0, u16::MAX));
        let numbers = port.numbers.range(first..=last);
        let ranges = numbers.map(|number| Port::Range(port.protocol, *number, *number));
        ports_match(&Vec::from_iter(ranges))
    }

    /// Returns whether the narrowing has left no number in a match of ports.
    fn excludes(&self, ports: &Expr) -> bool {
        self.narrowing.numbers.is_some() && *ports == Expr::False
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
            self.place.peers_match(peers, port, &mut peer_groups)
        });
        if peers != Expr::False && !self.excludes(&ports) {
            self.add(applies_to, peer_groups, name, peers & ports, verdict);
        }
    }

    /// Adds an ACL row that applies `verdict` to the packets of a group's ports that meet
    /// `matches`. `number` must be unique within the policy and direction, because the UUID is
    /// derived from it.
    fn add(
        &mut self,
        mut applies_to: GroupKey,
        peer_groups: Vec<GroupKey>,
        number: &str,
        matches: Expr,
        verdict: Verdict,
    ) {
        let matches = match &self.narrowing.condition {
            Some(condition) => matches & condition.clone(),
            None => matches,
        };
        let (port, way, direction) = match self.place.direction {
            Direction::Ingress => (PortSymbol::Outport, "in", "to-lport"),
            Direction::Egress => (PortSymbol::Inport, "out", "from-lport"),
        };
        applies_to.unisolated = (self.narrowing.is_for_unisolated).then_some(self.place.direction);
        let group = name_of(&applies_to, self.place.cluster.labels);
        let (namespace, name) = (&self.id.namespace, &self.id.name);
        let policy = self.id.prefix_of_acls();
        let mut ids = vec![(keys::POLICY, [self.id.kind_name(), name].join("/").into())];
        if !namespace.is_empty() {
            ids.push((keys::NAMESPACE, Arc::clone(namespace)));
        }
        let rule = if self.id.kind == PolicyApi::Cilium {
            ids.extend(number.split(':').next().map(|it| (RULE, it.into())));
            [":", number].concat()
        } else {
            [":", way, number].concat()
        };
        let options = match self.place.direction {
            Direction::Ingress => TextMap::default(),
            Direction::Egress => TextMap::from_iter([("apply-after-lb", "true")]),
        };
        let row = AclRow {
            uuid: RowId::<AclRow>::derived(&[&policy, &rule, " ", self.place.router].concat())
                .uuid(),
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

impl PolicyId {
    /// Returns the start of the names of its ACLs, such as `np:shop/web`.
    pub(super) fn prefix_of_acls(&self) -> String {
        let (namespace, name) = (&self.namespace, &self.name);
        match self.kind {
            PolicyApi::Kubernetes(PolicyKind::Network) => ["np:", namespace, "/", name].concat(),
            PolicyApi::Kubernetes(PolicyKind::Cluster) => format!("cnp:{name}"),
            PolicyApi::Kubernetes(PolicyKind::Admin) => format!("anp:{name}"),
            PolicyApi::Kubernetes(PolicyKind::Baseline) => format!("banp:{name}"),
            PolicyApi::Cilium if namespace.is_empty() => format!("ccnp:{name}"),
            PolicyApi::Cilium => ["cilium:", namespace, "/", name].concat(),
        }
    }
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

impl Action {
    /// Returns the value for the column `action` of an ACL.
    const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow-related",
            Self::Deny | Self::Refuse => "drop",
            Self::Pass => "pass",
        }
    }
}

/// The verdict for every rule of a NetworkPolicy. It outranks the ACL that isolates the pods.
const ALLOWED: Verdict = Verdict {
    action: Action::Allow,
    priority: ISOLATION + 1,
    tier: NAMESPACED,
};
/// ACL priority of step 0 in a cluster-wide policy that has the priority 0.
const TOP: i64 = 30_000;
/// Priority of the ACL that isolates the pods of a policy.
const ISOLATION: i64 = 1000;
/// The same for a NetworkPolicy while Cilium's kinds are enforced. Packets to a pod's own host
/// leave the tier just above it (`HOST_NOT_ISOLATED` in the compiler).
const BELOW_REFUSED: i64 = REFUSED - 1;
/// Number of ACL priorities that are reserved for each priority of a cluster-wide policy.
pub(super) const STEPS: usize = 25;
/// Longest name of an ACL that the northbound schema allows, in characters.
const NAME_MAX: usize = 63;
