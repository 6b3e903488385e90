//! Parses the four lists of rules: `ingress`, `egress`, `ingressDeny` and `egressDeny`.
//!
//! A rule has at most one kind of peers (`peers.rs`), and ports or ICMP types (`ports.rs`). Unlike
//! in a NetworkPolicy, a rule with neither matches nothing, and so does an empty list of peers.
//!
//! Invariant: the time and the memory for one policy are limited, whatever objects it names.

use serde::Deserialize;
use serde_json::Value;
use weft_schema::internal::cilium::Class;

use super::surroundings::Surroundings;
use crate::diagnostic::IGNORED;
use crate::index::objects::document::part;
use crate::index::policies::budget::NAMESPACE_FLOWS;
use crate::index::policies::spec::{Action, Classes, Peer, RULE_FLOWS, Reading, Rule};

/// The end of the message about a part that weft does not serve.
pub(super) const DROPPED: &str =
    ", so these connections are dropped unless another rule allows them; remove the field";

/// The state of parsing one policy.
pub(super) struct RuleReader<'a, 's> {
    pub(super) reading: Reading<'a>,
    pub(super) around: &'a mut Surroundings<'s>,
    pub(super) limits: Limits,
}

/// The work that the rules of a policy have caused so far.
#[derive(Default)]
pub(super) struct Limits {
    /// Flows of the rules that were read, and peers of those that were refused.
    pub(super) flows: usize,
    /// Entries that compare all Services or all CIDR groups.
    pub(super) searches: usize,
    /// Entries of `rules.http`.
    pub(super) entries: usize,
}

/// One of the four lists.
#[derive(Clone, Copy)]
pub(super) struct List {
    pub(super) is_ingress: bool,
    pub(super) denies: bool,
}

impl List {
    pub(super) fn name(self) -> &'static str {
        match (self.is_ingress, self.denies) {
            (true, false) => "ingress",
            (true, true) => "ingressDeny",
            (false, false) => "egress",
            (false, true) => "egressDeny",
        }
    }

    fn action(self) -> Action {
        match self.denies {
            true => Action::Deny,
            false => Action::Allow,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Authentication {
    mode: String,
}

impl RuleReader<'_, '_> {
    /// Reads a list of `spec`. `None` if it has no entry.
    pub(super) fn list(&mut self, field: &str, list: List, spec: &Value) -> Option<Vec<Rule>> {
        let field = format!("{field}.{}", list.name());
        let entries = match part(spec, list.name()) {
            Value::Null => return None,
            Value::Array(entries) => entries,
            _ => {
                let before = self.reading.problems.len();
                (self.reading).refuse(field, "is not a list; write a dash before each rule");
                return Some(self.closed(before, list, (0, &Value::Null)));
            }
        };
        let mut rules = Vec::new();
        for (position, written) in (0..).zip(entries) {
            let (field, before) = (format!("{field}[{position}]"), self.reading.problems.len());
            if self.limits.flows > NAMESPACE_FLOWS {
                let message = format!(
                    "and the rules after it are beyond the {NAMESPACE_FLOWS} flows that a policy may need on a node; divide the policy"
                );
                self.reading.refuse(field, message);
                rules.extend(self.closed(before, list, (position, &Value::Null)));
                break;
            }
            rules.extend(match self.rule(&field, list, written) {
                Some(read) => read.into_iter().map(|it| Rule { position, ..it }).collect(),
                None => self.closed(before, list, (position, written)),
            });
        }
        (!entries.is_empty()).then_some(rules)
    }

    /// Returns what replaces a rule that has the problems from index `first` on.
    fn closed(
        &mut self,
        first: usize,
        list: List,
        (position, written): (u32, &Value),
    ) -> Vec<Rule> {
        // Networks never match a pod or a node, so a list that has grown too long spares these.
        let mut keys = written.as_object().into_iter().flat_map(|it| it.keys());
        let is_of_world = keys.clone().any(|it| it.contains("CIDR"))
            && keys.all(|it| it.contains("CIDR") || it == "toPorts" || it == "icmps");
        let effect = match list.denies {
            true if is_of_world => "the rule denies everything outside the cluster",
            true => "the rule denies everything",
            false => "the rule allows nothing",
        };
        self.reading.add_consequence(first, effect);
        let everything = Rule {
            action: Action::Deny,
            peers: is_of_world.then(|| vec![WORLD]),
            position,
            ..Rule::default()
        };
        Vec::from_iter(list.denies.then_some(everything))
    }

    /// Returns a rule for the ports that weft serves, one that drops the others, and one for each
    /// list of DNS names or HTTP requests. `None` if the written rule has an error.
    fn rule(&mut self, field: &str, list: List, written: &Value) -> Option<Vec<Rule>> {
        if !written.is_object() && !written.is_null() {
            return (self.reading).reject(field, "is not an object; write one with peers or ports");
        }
        let peers = self.peers(field, list, written)?;
        let ports = self.ports(field, list, written)?;
        let lists = ports.filtered.len().saturating_add(ports.proxied.len());
        if lists > LISTS_MAX {
            let message = format!(
                "has more than {LISTS_MAX} lists of DNS names or HTTP requests; join them, or divide the rule"
            );
            return self.reading.reject(format!("{field}.toPorts"), message);
        }
        let mut rules = ports.into_rules(list.action(), written, peers.as_deref());
        if self.needs_authentication(field, written)? {
            refuse_all(&mut rules);
        }
        for rule in &mut rules {
            if !list.is_ingress {
                rule.add_pods_for_named_ports();
            }
            if !rule.queries.is_empty() && rule.domains().next().is_some() {
                let message = "has both toFQDNs and rules.dns; name the DNS server in another way";
                return self.reading.reject(field, message);
            }
            if rule.action == Action::Refuse && rule.requests.is_none() {
                rule.widen_domains();
            }
            let flows = rule.flows();
            self.limits.flows = self.limits.flows.saturating_add(flows);
            if flows > RULE_FLOWS {
                let message = format!(
                    "needs {flows} flows on a node, and the limit is {RULE_FLOWS}; divide the rule"
                );
                return self.reading.reject(field, message);
            }
        }
        if list.is_ingress && list.denies && rules.iter().any(names_own_host) {
            let message = format!(
                "also matches the host of a pod's own node, which always passes{IGNORED} for that host"
            );
            self.reading.refuse(field, message);
        }
        Some(rules)
    }

    fn needs_authentication(&mut self, field: &str, rule: &Value) -> Option<bool> {
        let written = part(rule, "authentication");
        if written.is_null() {
            return Some(false);
        }
        let field = format!("{field}.authentication");
        let is_needed = self.reading.parse::<Authentication>(&field, written)?.mode != "disabled";
        if is_needed {
            let message = format!("weft does not authenticate pods{DROPPED}");
            self.reading.refuse(field, message);
        }
        Some(is_needed)
    }
}

/// Joins the parts of a rule into one that is refused.
fn refuse_all(rules: &mut Vec<Rule>) {
    let second = rules.drain(rules.len().min(1)..).flat_map(|it| it.ports);
    let more = Vec::from_iter(second.flatten());
    if let Some(first) = rules.first_mut() {
        (first.action, first.queries, first.requests) = (Action::Refuse, Box::default(), None);
        first
            .ports
            .iter_mut()
            .for_each(|it| it.extend_from_slice(&more));
    }
}

fn names_own_host(rule: &Rule) -> bool {
    let classes = [Classes::Cluster, Classes::Only(Class::Host)].map(Peer::Class);
    let peers = rule.peers.as_ref();
    peers.is_none_or(|peers| classes.iter().any(|it| peers.contains(it)))
}

/// Most lists of DNS names or HTTP requests in one rule. Cilium allows 40 entries in `toPorts`.
const LISTS_MAX: usize = 40;
const WORLD: Peer = Peer::Class(Classes::Only(Class::World));
