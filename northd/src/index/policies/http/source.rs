//! An HTTP rule with its origin: the input of a plan.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;
use weft_requests::internal::{self as requests, Entry};
use weft_schema::internal::http::Direction;

use super::scope::Scope;
use crate::diagnostic::Diagnostic;
use crate::index::objects::id::PolicyId;
use crate::index::policies::spec::requests::Requests;
use crate::index::policies::spec::{Rank, Spec};
use crate::index::settings::joined;

/// An entry of `toPorts` that has `rules.http`.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) policy: PolicyId,
    /// The place in `specs`. `None` for `spec`.
    pub(super) spec: Option<u32>,
    /// The place in `ingress` or `egress`.
    pub(super) position: u32,
    /// The place in `toPorts`.
    pub(super) part: usize,
    pub(super) scope: Scope,
    pub(super) reach: Reach,
    /// Its entries, and a name that no other source has.
    pub(super) rule: requests::Rule,
    /// `rule` as JSON.
    pub(super) json: String,
    /// A hash of the policy's name, and of its pods, peers and ports. Sources with equal keys have
    /// equal scopes.
    pub(super) key: Uuid,
    /// The flows that its policy needs because named ports have several numbers.
    pub(super) copied_flows: usize,
    /// Its port names by their numbers, once [`names_by_number`](super::aliases::names_by_number)
    /// has found them.
    pub(super) names: BTreeMap<u16, BTreeSet<String>>,
}

/// The pods in the scope of a rule to which it applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// All, and its own policy isolates them.
    Isolated,
    /// All, whether a policy isolates them or not.
    Any,
    /// Those that no policy isolates.
    Unisolated,
}

impl Source {
    /// Returns the HTTP rules of a policy, in the order in which it has them.
    pub(super) fn all_of(id: &PolicyId, specs: &[Spec], copied_flows: usize) -> Vec<Self> {
        let (policy, mut all) = (id.prefix_of_acls(), Vec::new());
        for spec in specs {
            let Rank::Cilium { position, .. } = spec.rank else {
                continue;
            };
            let within = position.map_or_else(String::new, |at| format!("specs[{at}]."));
            for (direction, rules) in Direction::ALL
                .into_iter()
                .zip([&spec.ingress, &spec.egress])
            {
                for rule in rules.iter().flatten() {
                    let Some(Requests::Written(written)) = rule.requests.as_deref() else {
                        continue;
                    };
                    let (scope, list) = (Scope::of(direction, &spec.pods, rule), list(direction));
                    let mut name = format!("{policy}:{within}{list}[{}]", rule.position);
                    name.extend((written.part > 0).then(|| format!(".toPorts[{}]", written.part)));
                    let ports = joined(&scope.ports, ",");
                    let key = format!("{policy} {list} {} {ports}", spec.pods);
                    let entries = written.entries.clone();
                    let own = requests::Rule { name, entries };
                    all.push(Self {
                        policy: id.clone(),
                        spec: position,
                        position: rule.position,
                        part: written.part,
                        scope,
                        reach: match spec.isolates(direction) {
                            true => Reach::Isolated,
                            false => Reach::Any,
                        },
                        json: serde_json::to_string(&own).unwrap_or_default(),
                        rule: own,
                        key: Uuid::new_v5(&written.peers, key.as_bytes()),
                        copied_flows,
                        names: BTreeMap::new(),
                    });
                }
            }
        }
        all
    }

    pub(super) fn allows_all(&self) -> bool {
        self.rule.entries.iter().any(Entry::allows_all)
    }

    /// Returns the rule that replaces it for pods that no policy isolates, if it may have such
    /// pods. Cilium allows all their requests.
    pub(super) fn for_unisolated(&self) -> Option<Self> {
        (self.reach == Reach::Any).then(|| {
            let mut open = self.clone();
            (open.reach, open.rule.entries) = (Reach::Unisolated, vec![Entry::default()]);
            open.json = serde_json::to_string(&open.rule).unwrap_or_default();
            open
        })
    }

    /// Returns a problem of its field `rules.http`.
    pub(super) fn problem(&self, message: impl Into<String>) -> Diagnostic {
        let spec = (self.spec).map_or("spec".to_owned(), |at| format!("specs[{at}]"));
        let (list, position, part) = (list(self.scope.direction), self.position, self.part);
        let field = format!("{spec}.{list}[{position}].toPorts[{part}].rules.http");
        Diagnostic::new(self.policy.reference(), field, message)
    }
}

const fn list(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "ingress",
        Direction::Egress => "egress",
    }
}
