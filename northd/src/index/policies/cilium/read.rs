//! Parses `spec` and `specs` of a policy: the pods of each, and whether it isolates them.
//!
//! Cilium ignores a policy with any error. Here an error fails closed, and the rest stays in force:
//!
//! | invalid part | effect |
//! | --- | --- |
//! | a rule | it allows nothing, or denies everything (`rule.rs`) |
//! | `endpointSelector` | nothing is allowed, for all pods that may be meant |
//! | an unknown list, such as a misspelt `ingress` | each direction without rules isolates |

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
        let before = self.reading.problems.len();
        let pods = self.subject(&format!("{field}.endpointSelector"), selector);
        let may_allow = self.reading.problems.len() == before;
        if let Some(pods) = pods.as_ref().filter(|_| !may_allow) {
            let effect = format!("it allows nothing for the pods {pods}");
            self.reading.add_consequence(before, &effect);
        }
        let has_lost_rules = self.has_unknown_list(field, written);
        let mut directions = [true, false].map(|is_ingress| {
            let lists = [false, true].map(|denies| List { is_ingress, denies });
            let [allowing, denying] = lists.map(|list| self.list(field, list, written));
            let rules = allowing
                .into_iter()
                .chain(denying)
                .reduce(|a, b| [a, b].concat());
            rules.or(has_lost_rules.then(Vec::new))
        });
        if directions.iter().all(Option::is_none) {
            return self.reading.reject(field, no_rules());
        }
        for rules in directions.iter_mut().flatten() {
            rules.retain(|rule: &Rule| may_allow || rule.action != Action::Allow);
            rules.shrink_to_fit();
        }
        let field = format!("{field}.enableDefaultDeny");
        let default = self
            .reading
            .parse(&field, part(written, "enableDefaultDeny"));
        let default: DefaultDeny = Option::flatten(default).unwrap_or_default();
        let isolates = [default.ingress, default.egress].map(|it| it != Some(false));
        let [ingress, egress] = directions;
        Some(Spec {
            pods: pods?,
            rank: Rank::Cilium { position, isolates },
            ingress,
            egress,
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

    /// Reports unknown fields. Returns whether one of them is a list, which may have rules.
    fn has_unknown_list(&mut self, field: &str, spec: &Value) -> bool {
        let fields = spec.as_object().into_iter().flatten();
        let mut has_list = false;
        for (name, value) in fields.filter(|it| !KNOWN.contains(&it.0.as_str())) {
            let effect = match value.is_array() {
                true => ", so both directions are limited",
                false => IGNORED,
            };
            let message = format!("is unknown{effect}; correct or remove it");
            self.reading.refuse(format!("{field}.{name}"), message);
            has_list |= value.is_array();
        }
        has_list
    }
}

const KNOWN: [&str; 10] = [
    "description",
    "egress",
    "egressDeny",
    "enableDefaultDeny",
    "endpointSelector",
    "ingress",
    "ingressDeny",
    "labels",
    "log",
    "nodeSelector",
];
