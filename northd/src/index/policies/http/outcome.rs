//! Turns a plan and its tickets into planned specs and problems for each policy.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_requests::internal::{Entry, Rules};
use weft_schema::internal::http::Direction;

use super::plan::Plan;
use super::scope::Scope;
use super::source::{Reach, Source};
use super::tickets::{OPEN, Tickets};
use crate::diagnostic::Diagnostic;
use crate::index::objects::id::PolicyId;
use crate::index::policies::spec::requests::{
    ALL_REQUESTS, ANY_NUMBER, Detour, ONE_RULE, Planned, Requests,
};
use crate::index::policies::spec::{Rank, Spec};

/// The part of a plan that belongs to one policy.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) specs: Vec<Spec>,
    pub(super) problems: Vec<Diagnostic>,
}

impl Plan {
    /// Returns the outcome for each policy that has one. `refusal` explains the refused rules.
    pub(super) fn outcomes(&self, tickets: &Tickets, refusal: &str) -> BTreeMap<PolicyId, Outcome> {
        let mut all = BTreeMap::new();
        for source in &self.refused {
            let own = outcome(&mut all, source);
            own.add(source, &source.scope, "", None);
            own.problems.push(source.problem(refusal));
        }
        for source in &self.open {
            let detour = detour(OPEN, ALL_REQUESTS, &[source]);
            let suffix = match source.reach {
                Reach::Unisolated => ":unisolated",
                Reach::Isolated | Reach::Any => "",
            };
            outcome(&mut all, source).add(source, &source.scope, suffix, Some(&detour));
        }
        for (hash, it) in self.combinations() {
            let further = i64::try_from(it.rules.len().saturating_sub(1)).unwrap_or(0);
            let priority = ONE_RULE.saturating_add(further);
            let detour = (tickets.of(hash)).map(|ticket| detour(ticket, priority, &it.rules));
            let name = match further {
                0 => String::new(),
                _ => format!("+{:012x}", hash.as_u128() >> 80),
            };
            let own = outcome(&mut all, it.owner);
            own.add(it.owner, it.scope, &name, detour.as_ref());
            (own.problems).extend(detour.is_none().then(|| it.owner.problem(NO_TICKET)));
        }
        for (source, problem) in &self.problems {
            outcome(&mut all, source).problems.push(problem.clone());
        }
        all
    }

    /// Adds its tickets and their rules to the proxy's document. Returns the direction of each.
    pub(super) fn write(&self, tickets: &Tickets, document: &mut Rules) -> Vec<Direction> {
        let mut directions = Vec::from_iter(self.open.iter().map(|it| it.scope.direction));
        if !self.open.is_empty() {
            (document.rules).insert(OPEN_RULE.to_owned(), vec![Entry::default()]);
            document.tickets.insert(OPEN, vec![OPEN_RULE.to_owned()]);
        }
        for (hash, it) in self.combinations() {
            let Some(ticket) = tickets.of(hash) else {
                continue;
            };
            for Source { rule, .. } in &it.rules {
                let known = document.rules.entry(rule.name.clone());
                known.or_insert_with(|| rule.entries.clone());
            }
            let names = it.rules.iter().map(|it| it.rule.name.clone());
            document.tickets.insert(ticket, names.collect());
            directions.push(it.scope.direction);
        }
        directions
    }
}

impl Outcome {
    /// Adds a spec for the connections of a scope. Its ACLs are named after `owner` and `suffix`.
    fn add(&mut self, owner: &Source, scope: &Scope, suffix: &str, detour: Option<&Detour>) {
        let rules = scope.rules().map(|(numbers, mut rule)| {
            let mut name = "http".to_owned();
            name.extend((owner.part > 0).then(|| owner.part.to_string()));
            name.push_str(suffix);
            name.extend((numbers != ANY_NUMBER).then(|| format!(":{}-{}", numbers.0, numbers.1)));
            if detour.is_none() {
                rule.widen_domains();
            }
            let planned = Planned {
                name,
                numbers,
                is_for_unisolated: owner.reach == Reach::Unisolated,
                detour: detour.cloned(),
            };
            rule.position = owner.position;
            rule.requests = Some(Arc::new(Requests::Planned(planned)));
            rule
        });
        let (ingress, egress) = match scope.direction {
            Direction::Ingress => (Some(rules.collect()), None),
            Direction::Egress => (None, Some(rules.collect())),
        };
        self.specs.push(Spec {
            pods: scope.pods.clone(),
            rank: Rank::Cilium {
                position: owner.spec,
                isolates: [false; 2],
            },
            ingress,
            egress,
        });
    }
}

fn outcome<'a>(all: &'a mut BTreeMap<PolicyId, Outcome>, source: &Source) -> &'a mut Outcome {
    all.entry(source.policy.clone()).or_default()
}

fn detour(ticket: u32, priority: i64, rules: &[&Source]) -> Detour {
    let rules = Vec::from_iter(rules.iter().map(|it| it.json.as_str()));
    Detour {
        ticket,
        priority,
        rules: format!("[{}]", rules.join(",")).into(),
    }
}

/// The name that the document gives the only rule of the ticket [`OPEN`].
const OPEN_RULE: &str = "all requests";
const NO_TICKET: &str =
    "has the same hashes as other HTTP rules, so it allows nothing; rename the policy";
