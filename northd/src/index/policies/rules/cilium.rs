//! The ACLs of the rules in Cilium's policies: denials, plain rules, and those that limit DNS
//! queries or HTTP requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use weft_expr::{Expr, Predicate, Symbol};
use weft_schema::internal::{Text, cilium, http};

use super::{ALLOWED, Acl, Drafting, Narrowing, Verdict};
use crate::index::policies::spec::requests::{ONE_RULE, Planned, Requests, Written};
use crate::index::policies::spec::{Action, Rule};
use crate::index::settings::joined;

impl Drafting<'_, '_> {
    /// Adds the rules of one of Cilium's policies. `list` is the path of those that allow.
    pub(super) fn of_cilium(&mut self, list: &str, rules: &[Rule], fits: bool) {
        let mut closed = BTreeSet::new();
        for (number, rule) in rules.iter().enumerate() {
            let (action, at) = (rule.action, rule.position);
            let (name, priority) = match action {
                Action::Deny => (format!("{list}Deny[{at}]"), DENIAL),
                Action::Refuse => (format!("{list}[{at}]:refused"), cilium::REFUSED),
                Action::Allow | Action::Pass => (format!("{list}[{at}]"), ALLOWED.priority),
            };
            let verdict = in_tier(action, priority);
            match rule.requests.as_deref() {
                _ if !fits => {
                    if action != Action::Allow && closed.insert(action) {
                        self.rule(&name, &Rule::default(), verdict);
                    }
                }
                Some(Requests::Written(it)) => self.written(&format!("{list}[{at}]"), rule, it),
                Some(Requests::Planned(it)) => self.planned(&format!("{list}[{at}]"), rule, it),
                None if rule.queries.is_empty() => self.rule(&name, rule, verdict),
                None => self.filter(&format!("{list}[{at}]:dns{number}"), rule),
            }
        }
    }

    /// Adds the ACLs of a rule that allows only some [DNS queries](cilium::QUERIES).
    fn filter(&mut self, name: &str, rule: &Rule) {
        let patterns: Arc<str> = joined(&rule.queries, " ").into();
        let allowed = Predicate::Udp & Symbol::Reg9.is(cilium::ticket(&patterns));
        for (suffix, action, priority, condition) in [
            (
                ":mark",
                Action::Refuse,
                OTHER_QUERIES,
                Expr::from(Predicate::Udp),
            ),
            ("", Action::Allow, QUERIES, allowed),
        ] {
            let narrowing = Narrowing {
                condition: Some(condition),
                ..Narrowing::default()
            };
            let (name, verdict) = ([name, suffix].concat(), in_tier(action, priority));
            for Acl { row, .. } in self.narrowed(&name, rule, verdict, narrowing) {
                row.external_ids
                    .insert(cilium::QUERIES, Arc::clone(&patterns));
            }
        }
    }

    /// Adds the ACLs of an HTTP rule where no plan has them: in a staged policy, and on a router
    /// that has no proxy.
    fn written(&mut self, name: &str, rule: &Rule, written: &Written) {
        let name = format!("{name}:toPorts{}", written.part);
        if !self.has_proxy() {
            let mut rule = rule.clone();
            rule.widen_domains();
            self.rule(&format!("{name}:refused"), &rule, REFUSED);
        } else if self.is_staged {
            // The record of connections knows no requests, so the connection counts as allowed.
            self.rule(&name, rule, in_tier(Action::Allow, ONE_RULE));
        }
    }

    /// Adds the ACLs that send the connections of some [HTTP rules](http) to the proxy.
    fn planned(&mut self, name: &str, rule: &Rule, planned: &Planned) {
        if !self.has_proxy() {
            return;
        }
        let name = format!("{name}:{}", planned.name);
        let narrowing = Narrowing {
            condition: None,
            numbers: Some(planned.numbers),
            is_for_unisolated: planned.is_for_unisolated,
        };
        let Some(detour) = &planned.detour else {
            self.narrowed(&format!("{name}:refused"), rule, REFUSED, narrowing);
            return;
        };
        let verdict = in_tier(Action::Allow, detour.priority);
        for Acl { row, .. } in self.narrowed(&name, rule, verdict, narrowing) {
            row.action = Text::word(Action::Refuse.name());
            (row.external_ids).insert(http::TICKET, detour.ticket.to_string());
            (row.external_ids).insert(http::RULES, Arc::clone(&detour.rules));
        }
    }

    fn has_proxy(&self) -> bool {
        *self.place.router == self.place.cluster.settings.router
    }

    /// Like [`Drafting::rule`], for a part of the rule's packets. Returns the new ACLs.
    fn narrowed(&mut self, name: &str, rule: &Rule, verdict: Verdict, to: Narrowing) -> &mut [Acl] {
        let first = self.acls.len();
        self.narrowing = to;
        self.rule(name, rule, verdict);
        self.narrowing = Narrowing::default();
        self.acls.get_mut(first..).unwrap_or_default()
    }
}

const fn in_tier(action: Action, priority: i64) -> Verdict {
    Verdict {
        action,
        priority,
        ..ALLOWED
    }
}

const REFUSED: Verdict = in_tier(Action::Refuse, cilium::REFUSED);
/// Priority of the ACLs that allow some DNS queries, and of those that mark all queries.
const QUERIES: i64 = cilium::REFUSED + 2;
const OTHER_QUERIES: i64 = cilium::REFUSED + 1;
/// Priority of the denials.
const DENIAL: i64 = 1003;
