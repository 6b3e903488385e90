//! Finds the combinations of the HTTP rules of one namespace, within its limits.
//!
//! Rules add up, but only one ACL decides about a connection. A *combination* is a scope with all
//! rules that match the whole of it. Each rule is compared with the combinations so far:
//!
//! ```text
//!   a: from web, to 80      b: from all, to 80 and 81      c: like b
//!
//!   from web, to 80         a b c
//!   from all, to 80 and 81  b c
//! ```
//!
//! Combinations with equal scopes merge, so rules about the same connections share one ACL. More
//! rules give a higher priority. So the ACL that decides has all rules that match the connection.
//!
//! Invariant: a combination has only rules that match its whole scope. Leaving one out therefore
//! allows less, never more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::http::Direction;

use super::aliases;
use super::scope::{Scope, Steps};
use super::source::Source;
use crate::diagnostic::{Diagnostic, IGNORED};
use crate::index::policies::spec::RULE_FLOWS;

/// The HTTP rules of one namespace, or the cluster-wide ones.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The cluster-wide rules and then its own, without those in `open` and `refused`.
    sources: Vec<Arc<Source>>,
    /// The rules of each scope, as places in `sources`. Each set has one of its own rules.
    scopes: BTreeMap<Scope, BTreeSet<usize>>,
    /// Rules that allow every request. No other rule can add to them.
    pub(super) open: Vec<Source>,
    /// Rules whose connections are dropped.
    pub(super) refused: Vec<Source>,
    pub(super) problems: Vec<(Arc<Source>, Diagnostic)>,
    /// An upper bound for its part of the proxy's document.
    pub(super) bytes: usize,
}

/// Some rules, and the connections that all of them match.
pub(super) struct Combination<'a> {
    pub(super) scope: &'a Scope,
    /// Sorted by name.
    pub(super) rules: Vec<&'a Source>,
    /// The rule that was added last. Its policy has the ACLs.
    pub(super) owner: &'a Source,
}

/// An amount of each limited resource.
#[derive(Clone, Copy, Default)]
struct Cost {
    /// Bytes of the proxy's document.
    bytes: usize,
    /// Bytes of rules in ACL rows.
    row_bytes: usize,
    flows: usize,
    /// Scopes that are not those of a single rule.
    combinations: usize,
}

impl Plan {
    /// Plans `own` rules beside the cluster-wide ones. Earlier rules get the `bytes` first.
    /// Combinations may use `flows`, and the flows of single rules are already counted.
    pub(super) fn new(own: Vec<Source>, of_cluster: &Self, bytes: usize, flows: usize) -> Self {
        let mut left = Cost {
            bytes,
            row_bytes: ROW_BYTES,
            flows,
            combinations: COMBINATIONS,
        };
        let mut plan = Self {
            sources: of_cluster.sources.clone(),
            ..Self::default()
        };
        // Single rules come first, so that no combination takes their room.
        for source in own {
            if !left.take(Cost::of_rule(&source)) {
                plan.refused.push(source);
            } else if source.allows_all() {
                plan.open.push(source);
            } else {
                plan.sources.push(Arc::new(source));
            }
        }
        for source in plan.sources.iter().skip(of_cluster.sources.len()) {
            let Some(open) = source.for_unisolated() else {
                continue;
            };
            let flows = flows_of(&open.scope, open.copied_flows);
            if left.take(Cost {
                flows,
                ..Cost::of_rule(&open)
            }) {
                plan.open.push(open);
            } else {
                (plan.problems).push((Arc::clone(source), source.problem(FILTERS_ALL)));
            }
        }
        let mut steps = Steps(STEPS);
        for at in of_cluster.sources.len()..plan.sources.len() {
            plan.add(at, of_cluster, &mut left, &mut steps);
        }
        let aliased = aliases::problems(&plan.sources, of_cluster.sources.len(), Steps(STEPS));
        plan.problems.extend(aliased);
        plan.bytes = bytes.saturating_sub(left.bytes);
        plan
    }

    /// Returns a plan that serves none of these rules.
    pub(super) fn refusing(refused: Vec<Source>) -> Self {
        Self {
            refused,
            ..Self::default()
        }
    }

    /// Adds the rule at a place in `sources`: its own scope, and its overlap with each known one.
    fn add(&mut self, at: usize, of_cluster: &Self, left: &mut Cost, steps: &mut Steps) {
        let Some(source) = self.sources.get(at).cloned() else {
            return;
        };
        let alone = BTreeSet::from([at]);
        let mut found = BTreeMap::from([(source.scope.clone(), alone.clone())]);
        let (mut is_complete, mut undecided) = (true, None);
        for (scope, rules) in of_cluster.scopes.iter().chain(&self.scopes) {
            let Ok(overlap) = scope.and(&source.scope, steps) else {
                is_complete = false;
                continue;
            };
            if overlap.is_partial {
                undecided = undecided.or(rules.last().and_then(|it| self.sources.get(*it)));
            }
            if let Some(scope) = overlap.scope {
                found
                    .entry(scope)
                    .or_insert_with(|| alone.clone())
                    .extend(rules);
            }
        }
        let mut messages = Vec::from_iter(undecided.map(|it| may_share_addresses(&it.rule.name)));
        for (scope, mut rules) in found {
            let own = (scope == source.scope).then_some(&alone);
            let paid = self.scopes.get(&scope).or(own);
            rules.extend(paid.into_iter().flatten());
            let cost = self.cost(&scope, &rules, paid);
            if rules.len() <= RULES_MAX && cost.flows <= RULE_FLOWS && left.take(cost) {
                self.scopes.insert(scope, rules);
                continue;
            }
            is_complete = false;
            if own.is_some() {
                self.scopes.entry(scope).or_insert_with(|| alone.clone());
            }
        }
        messages.extend((!is_complete).then(too_many_overlaps));
        let problem = |message| (Arc::clone(&source), source.problem(message));
        self.problems.extend(messages.into_iter().map(problem));
    }

    /// Returns the cost of a scope with these rules, beyond that with the rules that are `paid`.
    fn cost(&self, scope: &Scope, rules: &BTreeSet<usize>, paid: Option<&BTreeSet<usize>>) -> Cost {
        let added = rules
            .iter()
            .filter(|it| paid.is_none_or(|all| !all.contains(it)));
        let added = Vec::from_iter(added.filter_map(|it| self.sources.get(*it)));
        let names = added.iter().map(|it| bytes_of_name(it));
        let texts: usize = added.iter().map(|it| it.json.len()).sum();
        let all = rules.iter().filter_map(|it| self.sources.get(*it));
        let copied_flows = all.map(|it| it.copied_flows).fold(0, usize::saturating_add);
        let mut cost = Cost {
            bytes: names.sum(),
            row_bytes: texts.saturating_mul(acls(scope, copied_flows)),
            ..Cost::default()
        };
        if paid.is_none() {
            cost.flows = flows_of(scope, copied_flows);
            cost.bytes = cost.bytes.saturating_add(TICKET_BYTES);
            cost.combinations = 1;
        }
        cost
    }

    /// Returns the combinations, each by a hash of its rules' keys.
    pub(super) fn combinations(&self) -> BTreeMap<Uuid, Combination<'_>> {
        let mut scopes = Vec::from_iter(&self.scopes);
        // Equal hashes mean equal connections. The combination with more rules replaces the other.
        scopes.sort_by_key(|it| it.1.len());
        let all = scopes.into_iter().filter_map(|(scope, rules)| {
            let rules = rules.iter().filter_map(|it| self.sources.get(*it));
            let mut rules = Vec::from_iter(rules.map(Arc::as_ref));
            let owner = *rules.last()?;
            rules.sort_by_key(|it| &it.rule.name);
            let keys = BTreeSet::from_iter(rules.iter().map(|it| it.key.into_bytes()));
            let hash = Uuid::new_v5(&Uuid::nil(), Vec::from_iter(keys).as_flattened());
            Some((
                hash,
                Combination {
                    scope,
                    rules,
                    owner,
                },
            ))
        });
        all.fold(BTreeMap::new(), |mut all, (hash, it)| {
            all.insert(hash, it);
            all
        })
    }
}

impl Cost {
    fn of_rule(source: &Source) -> Self {
        let least = source.rule.entries.len().saturating_mul(ENTRY_BYTES);
        let parts = [
            source.json.len().max(least),
            bytes_of_name(source),
            TICKET_BYTES,
        ];
        Self {
            bytes: parts.iter().sum(),
            row_bytes: source
                .json
                .len()
                .saturating_mul(acls(&source.scope, source.copied_flows)),
            ..Self::default()
        }
    }

    /// Subtracts a cost. Returns false and changes nothing if it is too high.
    fn take(&mut self, cost: Self) -> bool {
        let rest = || {
            Some(Self {
                bytes: self.bytes.checked_sub(cost.bytes)?,
                row_bytes: self.row_bytes.checked_sub(cost.row_bytes)?,
                flows: self.flows.checked_sub(cost.flows)?,
                combinations: self.combinations.checked_sub(cost.combinations)?,
            })
        };
        rest().map(|rest| *self = rest).is_some()
    }
}

/// Returns the length of a rule's name in the list of a ticket.
fn bytes_of_name(source: &Source) -> usize {
    let quoted = serde_json::to_string(&source.rule.name).unwrap_or_default();
    quoted.len().saturating_add(1)
}

/// Estimates the flows of a scope's ACLs.
fn flows_of(scope: &Scope, copied_flows: usize) -> usize {
    let each = scope.rules().map(|it| it.1.flows_with_names());
    let copies = scope.names_ports().then_some(copied_flows);
    each.chain(copies).fold(0, usize::saturating_add)
}

/// Estimates the ACLs of a scope. Domain names and named ports have their own. In egress, each peer
/// resolves a name. Each further number of a name is an ACL of at least one of the `copied_flows`.
fn acls(scope: &Scope, copied_flows: usize) -> usize {
    let each = scope.rules().map(|(_, rule)| {
        let peers = rule
            .peers
            .as_ref()
            .filter(|_| scope.direction == Direction::Egress);
        let names = rule.copies().saturating_sub(1);
        let named = names.saturating_mul(peers.map_or(1, Vec::len));
        [1, rule.domains().count(), named].iter().sum()
    });
    let copies = scope.names_ports().then_some(copied_flows);
    each.chain(copies).fold(0, usize::saturating_add)
}

fn may_share_addresses(other: &str) -> String {
    format!(
        "may match addresses that {other} matches by another name or network; only one rule applies to those, and the other cannot add to it{IGNORED} there; if they share addresses, write the peers and entries of both into one rule"
    )
}

fn too_many_overlaps() -> String {
    format!(
        "overlaps too many other HTTP rules, so some connections get only a part of their rules; a namespace may have {COMBINATIONS} combinations of up to {RULES_MAX} rules, within its flows and bytes; write fewer rules, or give them equal or disjoint pods, peers and ports"
    )
}

const FILTERS_ALL: &str = "also denies requests of pods that no policy isolates, because the namespace has no flows or bytes left; write fewer rules";
/// Most combinations of one namespace that are not the scope of a single rule.
const COMBINATIONS: usize = 256;
/// Most rules in one combination. Their priorities must stay below those of rules without HTTP.
const RULES_MAX: usize = 64;
/// Most comparisons of label values, ports and peers for one namespace.
const STEPS: usize = 1_000_000;
/// Most bytes of rules in the ACL rows of one namespace. Each row repeats all its rules.
const ROW_BYTES: usize = 4 << 20;
/// The least that an entry counts. It limits the number of patterns that the proxy compiles.
const ENTRY_BYTES: usize = 128;
/// The length of a ticket in the document, without the names of its rules.
const TICKET_BYTES: usize = 20;
