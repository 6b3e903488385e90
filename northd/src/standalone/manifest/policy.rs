//! Policies in files, which no API server has validated. A rule with a misspelt `from` would admit
//! every sender.
//!
//! Must not: let an error open a pod.

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::standalone::yaml::{Fault, Json};

/// A policy of any kind, as its file has it.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) metadata: ObjectMeta,
    /// The `spec`, including the fields that are outside it by mistake.
    pub(super) spec: Value,
    /// Paths of those fields.
    misplaced: Vec<String>,
    /// Path of a field of `metadata` that Kubernetes does not know.
    unknown: Option<String>,
}

impl Written {
    /// Reads a policy. A field with a wrong indentation still shows which pods and directions were
    /// meant, so it is moved into the `spec`.
    pub(super) fn read(json: &Json) -> Result<Self, Fault> {
        let mut written = Self {
            // Not as text, because it has numbers and booleans.
            metadata: json.read::<Metadata>()?.metadata,
            spec: Value::Null,
            misplaced: Vec::new(),
            unknown: None,
        };
        let mut fields: Map<String, Value> = json.read_as_text()?;
        written.spec = fields.remove("spec").unwrap_or_default();
        if let Some(Value::Object(metadata)) = fields.remove("metadata") {
            let known = serde_json::to_value(&written.metadata).unwrap_or_default();
            for (name, value) in metadata {
                if name == "spec" || OF_SPEC.contains(&name.as_str()) {
                    written.take("metadata.", name, value);
                } else if !value.is_null() && known.get(&name).is_none() {
                    written.unknown = Some(format!("metadata.{name}"));
                }
            }
        }
        for (name, value) in fields {
            if !["apiVersion", "kind", "status"].contains(&name.as_str()) {
                written.take("", name, value);
            }
        }
        Ok(written)
    }

    fn take(&mut self, parent: &str, name: String, value: Value) {
        if value.is_null() {
            return;
        }
        self.misplaced.push(format!("{parent}{name}"));
        if self.spec.is_null() {
            if name == "spec" {
                self.spec = value;
                return;
            }
            self.spec = Value::Object(Map::new());
        }
        let Value::Object(spec) = &mut self.spec else {
            return;
        };
        match (spec.entry(name).or_insert(Value::Null), value) {
            (Value::Array(inside), Value::Array(outside)) => inside.extend(outside),
            (inside @ Value::Null, outside) => *inside = outside,
            _ => {}
        }
    }

    /// Removes and returns the field `specs`, which Cilium's policies have beside `spec`.
    pub(super) fn take_specs(&mut self) -> Value {
        let Some(at) = self.misplaced.iter().position(|it| it == "specs") else {
            return Value::Null;
        };
        self.misplaced.remove(at);
        let specs = self.spec.as_object_mut().and_then(|it| it.remove("specs"));
        if self.spec.as_object().is_some_and(Map::is_empty) {
            self.spec = Value::Null;
        }
        specs.unwrap_or_default()
    }

    /// Returns an error for an unknown field of `metadata`. It may be a misspelt `namespace`.
    pub(super) fn check_metadata(&self, json: &Json) -> Result<(), Fault> {
        let Some(field) = &self.unknown else {
            return Ok(());
        };
        Err(Fault {
            place: json.place_of(field),
            field: field.clone(),
            message: "is unknown, so the policy may be in another namespace than you meant; correct the name".to_owned(),
        })
    }

    /// Returns an error that names the misplaced fields and their `consequence` for the policy.
    pub(super) fn check_places(&self, json: &Json, consequence: &str) -> Result<(), Fault> {
        let Some(first) = self.misplaced.first() else {
            return Ok(());
        };
        let named = self.misplaced.get(..NAMED).unwrap_or(&self.misplaced);
        Err(Fault {
            place: json.place_of(first),
            field: named.join(", "),
            message: format!(
                "outside the policy's spec, so {consequence}; correct the indentation or the name"
            ),
        })
    }
}

#[derive(Debug, Deserialize)]
struct Metadata {
    metadata: ObjectMeta,
}

/// Removes the rules of an administrator's policy that let packets through.
pub(super) fn keep_denials(spec: &mut Value) {
    for direction in ["ingress", "egress"] {
        if let Some(Value::Array(rules)) = spec.get_mut(direction) {
            rules.retain(|rule| {
                let action = rule.get("action").and_then(Value::as_str);
                !matches!(action, Some("Accept" | "Allow" | "Pass"))
            });
        }
    }
}

/// Makes the rules in a `spec` of Cilium allow nothing. They still isolate its pods.
pub(super) fn empty_rules(spec: &mut Value) {
    for direction in ["ingress", "egress"] {
        if let Some(Value::Array(rules)) = spec.get_mut(direction) {
            rules.fill(Value::Object(Map::new()));
        }
    }
}

/// Returns a policy if it has kept every field of the written `spec`.
pub(super) fn complete(policy: NetworkPolicy, spec: &Value) -> Result<NetworkPolicy, Fault> {
    let kept = serde_json::to_value(&policy.spec).unwrap_or_default();
    match unknown_field(spec, &kept) {
        None => Ok(policy),
        Some(path) => Err(Fault {
            place: None,
            field: format!("spec{path}"),
            message: "is not a field of a NetworkPolicy; correct or remove it".to_owned(),
        }),
    }
}

/// A policy that allows nothing, for the pods and directions of `spec`. If these cannot be read
/// either, it is for all.
pub(super) fn closed(metadata: ObjectMeta, spec: &Value) -> NetworkPolicy {
    let types = spec
        .get("policyTypes")
        .and_then(|it| Vec::deserialize(it).ok());
    let types = types.filter(|it| !it.is_empty());
    let spec = NetworkPolicySpec {
        pod_selector: spec
            .get("podSelector")
            .and_then(|it| serde_json::from_value(it.clone()).ok()),
        policy_types: types.or_else(|| Some(vec!["Ingress".to_owned(), "Egress".to_owned()])),
        ..NetworkPolicySpec::default()
    };
    NetworkPolicy {
        metadata,
        spec: Some(spec),
    }
}

/// The path of the first field that was written with a value, and not kept.
pub(super) fn unknown_field(written: &Value, kept: &Value) -> Option<String> {
    match written {
        Value::Object(fields) => fields
            .iter()
            .find_map(|(name, value)| match kept.get(name) {
                Some(kept) => Some(format!(".{name}{}", unknown_field(value, kept)?)),
                None => (!value.is_null()).then(|| format!(".{name}")),
            }),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(at, item)| Some(format!("[{at}]{}", unknown_field(item, kept.get(at)?)?))),
        _ => None,
    }
}

/// Fields of the `spec` of any kind of policy.
const OF_SPEC: [&str; 11] = [
    "endpointSelector",
    "ingressDeny",
    "egressDeny",
    "specs",
    "podSelector",
    "policyTypes",
    "ingress",
    "egress",
    "subject",
    "tier",
    "priority",
];
/// Number of misplaced fields that a message names.
const NAMED: usize = 8;
