//! The JSON form of subjects and rules in cluster-wide policies, for deserialization only.
//!
//! One set of structs covers ClusterNetworkPolicy, AdminNetworkPolicy and
//! BaselineAdminNetworkPolicy. Every field is optional here, and the parent module checks which
//! combinations are valid. Label selectors have their own struct, because the one of `k8s_openapi`
//! ignores unknown fields.
//!
//! Must not: ignore an unknown field. A misspelt condition would match everything.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use serde::{Deserialize, de::IgnoredAny};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
pub(super) struct WrittenRule {
    #[serde(rename = "name")]
    _name: IgnoredAny,
    pub(super) action: String,
    /// `from` in an ingress rule, `to` in an egress rule.
    #[serde(rename = "from", alias = "to")]
    pub(super) peers: Vec<WrittenPeer>,
    /// The ports, as a ClusterNetworkPolicy lists them.
    pub(super) protocols: Vec<WrittenProtocol>,
    /// The ports, as the two older kinds list them.
    pub(super) ports: Vec<WrittenPort>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenPeer {
    pub(super) namespaces: Option<WrittenSelector>,
    pub(super) pods: Option<WrittenPods>,
    pub(super) networks: Vec<String>,
    pub(super) nodes: Option<WrittenSelector>,
    pub(super) domain_names: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenPods {
    pub(super) namespace_selector: WrittenSelector,
    pub(super) pod_selector: WrittenSelector,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenProtocol {
    pub(super) tcp: Option<WrittenNumbers>,
    pub(super) udp: Option<WrittenNumbers>,
    pub(super) sctp: Option<WrittenNumbers>,
    pub(super) destination_named_port: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenNumbers {
    pub(super) destination_port: Option<WrittenNumber>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
pub(super) struct WrittenNumber {
    pub(super) number: Option<i32>,
    pub(super) range: Option<WrittenRange>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenPort {
    pub(super) port_number: Option<WrittenRange>,
    pub(super) named_port: Option<String>,
    pub(super) port_range: Option<WrittenRange>,
}

/// A single `port`, or the range from `start` to `end` inclusive.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
pub(super) struct WrittenRange {
    pub(super) protocol: Option<String>,
    pub(super) port: Option<i32>,
    pub(super) start: Option<i32>,
    pub(super) end: Option<i32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
#[serde(rename_all = "camelCase")]
pub(super) struct WrittenSelector {
    match_labels: Option<BTreeMap<String, String>>,
    match_expressions: Option<Vec<LabelSelectorRequirement>>,
}

impl From<&WrittenSelector> for LabelSelector {
    fn from(written: &WrittenSelector) -> Self {
        Self {
            match_labels: written.match_labels.clone(),
            match_expressions: written.match_expressions.clone(),
        }
    }
}
