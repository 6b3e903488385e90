//! Parses `spec` and `specs` of a policy: the pods of each, and whether it isolates them.
//!
//! Cilium ignores a policy with any error. Here an error fails closed, and the rest stays in force:
//!
//! | invalid part | effect |
//! | --- | --- |
//! | a rule | it allows nothing, or denies everything (`rule.rs`) |
//! | `endpointSelector` | nothing is allowed, for all pods that may be meant |
//! | an unknown list, such as a misspelt `ingress` | its direction isolates, or denies everything |

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as Written;
use serde::Deserialize;
use serde_json::Value;

use super::peers::{pod_selector, valid_terms};
use super::rule::{Limits, List, RuleReader};
use super::selector::{Conditions, NAMESPACE, equals};
use super::surroundings::Surroundings;
use crate::diagnostic::{Diagnostic, IGNORED};
use crate::index::objects::document::part;
use crate::index::objects::id::PolicyId;
use crate::index::policies::spec::requests::{self, Requests};
use crate::index::policies::spec::{Action, Rank, Reading, Rule, Spec};
use crate::index::workloads::labels::{NAME_LABEL, PodSelector};

/// Parses a policy. A part that selects no pod has no `Spec`.
pub(super) fn read(
    id: &PolicyId,
    body: &Value,
    around: &mut Surroundings<'_>,
) -> (Vec<Spec>, Vec<Diagnostic>) {
    let problems = Vec::new();
    let mut reader = RuleReader {
        reading: Reading { id, problems },
        around,
        limits: Limits::default(),
    };
    let single = Some((None, part(body, "spec"))).filter(|it| !it.1.is_null());
    let listed = match part(body, "specs") {
        Value::Null => &[],
        Value::Array(listed) => listed.as_slice(),
        other => std::slice::from_ref(other),
    };
    if single.is_none() && listed.is_empty() {
        reader.reading.refuse("spec", no_rules());
    }
    let all = single.into_iter().chain((0..).map(Some).zip(listed));
    let specs = all.filter_map(|(position, spec)| reader.spec(position, spec));
    (specs.collect(), reader.reading.problems)
}

fn no_rules() -> String {
    format!("has no rules{IGNORED}; to allow nothing, write ingress: [{{}}] or egress: [{{}}]")
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct DefaultDeny {
    ingress: Option<bool>,
    egress: Option<bool>,
}

impl RuleReader<'_, '_> {
    /// `position` is that in `specs`, or `None` for `spec`.
    fn spec(&mut self, position: Option<u32>, written: &Value) -> Option<Spec> {
        let field = &position.map_or("spec".to_owned(), |at| format!("specs[{at}]"));
        let selector = part(written, "endpointSelector");
        if !part(written, "nodeSelector").is_null() {
            let message = "is not enforced, because weft does not filter the packets of hosts; use their firewall";
            (self.reading).refuse(format!("{field}.nodeSelector"), message);
            if selector.is_null() {
                return None;
            }
        }
        let has_content =
            |it: (&String, &Value)| !it.1.is_null() && !INERT.contains(&it.0.as_str());
        if written
            .as_object()
            .is_some_and(|it| !it.iter().any(has_content))
        {
            return self.reading.reject(field, no_rules());
        }
        let (pods, may_allow) = self.pods(&format!("{field}.endpointSelector"), selector);
        let lost = self.lost_lists(field, written);
        let mut directions = [true, false].map(|it| self.direction(field, it, written, &lost));
        let has_rules = directions.iter().any(Option::is_some);
        if !has_rules && may_allow {
            return self.reading.reject(field, no_rules());
        } else if !has_rules {
            // The rules may be inside the faulty selector.
            directions = [Some(Vec::new()), Some(Vec::new())];
        }
        for rules in directions.iter_mut().flatten() {
            if !may_allow {
                allow_nothing(rules);
            }
            rules.shrink_to_fit();
        }
        let isolates = self.isolation(field, written, &lost);
        let [ingress, egress] = directions;
        Some(Spec {
            pods: pods?,
            rank: Rank::Cilium { position, isolates },
            ingress,
            egress,
        })
    }

    /// Reads `endpointSelector`, and reports its effect. Returns its pods, and whether it is valid.
    fn pods(&mut self, field: &str, selector: &Value) -> (Option<PodSelector>, bool) {
        let before = self.reading.problems.len();
        let pods = self.subject(field, selector);
        let is_valid = self.reading.problems.len() == before;
        if pods.is_none() && is_valid {
            let advice = match selector.to_string().contains("\"reserved:") {
                true => "weft has none of Cilium's reserved endpoints",
                false => "check its namespace, and the setting clusterName",
            };
            let message = format!("can match no pod{IGNORED}; {advice}");
            self.reading.refuse(field, message);
        }
        if let Some(pods) = pods.as_ref().filter(|_| !is_valid) {
            let effect = format!("it allows nothing for the pods {pods}");
            self.reading.add_consequence(before, &effect);
        }
        (pods, is_valid)
    }

    /// Reads both lists of a direction. `None` if `spec` does not limit that direction.
    fn direction(
        &mut self,
        field: &str,
        is_ingress: bool,
        spec: &Value,
        lost: &[List],
    ) -> Option<Vec<Rule>> {
        let lists = [false, true].map(|denies| List { is_ingress, denies });
        let rules = lists.map(|list| self.list(field, list, spec));
        let rules = rules.into_iter().flatten().reduce(|a, b| [a, b].concat());
        let mut lost = (lost.iter().filter(|it| it.is_ingress == is_ingress)).peekable();
        let mut rules = rules.or(lost.peek().map(|_| Vec::new()))?;
        let [_, denials] = lists.map(|list| part(spec, list.name()));
        let count = denials.as_array().map_or(1, Vec::len);
        rules.extend(lost.any(|it| it.denies).then(|| Rule {
            action: Action::Deny,
            position: count.try_into().unwrap_or(u32::MAX),
            ..Rule::default()
        }));
        Some(rules)
    }

    /// Reads `enableDefaultDeny`. Returns whether ingress and egress isolate.
    fn isolation(&mut self, field: &str, spec: &Value, lost: &[List]) -> [bool; 2] {
        let field = format!("{field}.enableDefaultDeny");
        let default = self.reading.parse(&field, part(spec, "enableDefaultDeny"));
        let default: DefaultDeny = Option::flatten(default).unwrap_or_default();
        [(true, default.ingress), (false, default.egress)].map(|(is_ingress, it)| {
            it != Some(false) || lost.iter().any(|it| it.is_ingress == is_ingress)
        })
    }

    /// Returns the pods that a policy applies to. `None` if there cannot be any.
    fn subject(&mut self, field: &str, written: &Value) -> Option<PodSelector> {
        let valid = match written {
            Value::Null => (self.reading).reject(field, "is missing; write {} for all pods"),
            _ => self.selector(field, written),
        };
        let lenient = || valid_terms(&Written::deserialize(written).unwrap_or_default());
        let mut selector = valid.unwrap_or_else(lenient);
        let own = &self.reading.id.namespace;
        if let Some(labels) = selector.match_labels.as_mut().filter(|_| !own.is_empty()) {
            // Cilium writes the policy's own namespace over this one.
            labels.remove(&format!("k8s:{NAMESPACE}"));
        }
        let mut conditions = Conditions::of(&selector, self.around.cluster_name);
        let own = (!own.is_empty()).then(|| equals(NAME_LABEL, own));
        conditions.namespaces.extend(own);
        pod_selector(conditions)
    }

    /// Reports unknown fields. Returns the lists that they may stand for.
    fn lost_lists(&mut self, field: &str, spec: &Value) -> Vec<List> {
        let fields = spec.as_object().into_iter().flatten();
        let is_known = |name: &str| KNOWN.contains(&name) || INERT.contains(&name);
        let mut lost = Vec::new();
        for (name, value) in fields.filter(|it| !is_known(it.0)) {
            let has = |part: &str| name.to_lowercase().contains(part);
            let (sides, packets): (&[bool], _) = match (has("ingres"), has("egres")) {
                (true, false) => (&[true], "ingress"),
                (false, true) => (&[false], "egress"),
                _ if value.is_array() => (&[true, false], "both directions"),
                _ => (&[], ""),
            };
            let denies = has("deny");
            let effect = match (sides, denies) {
                ([], _) => IGNORED.to_owned(),
                (_, true) => format!(", so the policy denies everything in {packets}"),
                (_, false) => format!(", so the policy isolates its pods in {packets}"),
            };
            let message = format!("is unknown{effect}; correct or remove it");
            self.reading.refuse(format!("{field}.{name}"), message);
            lost.extend(sides.iter().map(|&is_ingress| List { is_ingress, denies }));
        }
        lost
    }
}

/// Removes all that the rules allow. An HTTP rule stays without entries, and so denies requests.
fn allow_nothing(rules: &mut Vec<Rule>) {
    rules.retain(|it| it.action != Action::Allow && it.queries.is_empty());
    for own in rules.iter_mut().flat_map(|it| &mut it.requests) {
        if let Requests::Written(written) = &**own {
            let entries = Vec::new();
            *own = Arc::new(Requests::Written(requests::Written {
                entries,
                ..*written
            }));
        }
    }
}

const KNOWN: [&str; 7] = [
    "egress",
    "egressDeny",
    "enableDefaultDeny",
    "endpointSelector",
    "ingress",
    "ingressDeny",
    "nodeSelector",
];
/// Fields without any effect.
const INERT: [&str; 3] = ["description", "labels", "log"];
