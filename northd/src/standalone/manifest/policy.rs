//! NetworkPolicies in files, which no API server has validated. A rule with a misspelt `from` would admit every sender.
//!
//! Must not: let an error open a pod.

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize as _;
use serde_json::Value;

use crate::standalone::yaml::Fault;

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

/// A policy that allows nothing, for the pods and directions of `spec`. If these cannot be read either, it is for all.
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
fn unknown_field(written: &Value, kept: &Value) -> Option<String> {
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
