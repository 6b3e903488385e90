//! Reads from a pod only the fields that [`index::Pod`](crate::index::Pod) keeps.
//!
//! Most of a pod's JSON is `managedFields`, containers and volumes. Building them only to drop them
//! would take longer than everything else that northd does with a pod.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};

/// A pod in which all other fields are empty.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Fields")]
pub(crate) struct SparsePod(pub(crate) core::Pod);

#[derive(Deserialize)]
struct Fields {
    metadata: Option<Metadata>,
    spec: Option<Spec>,
    status: Option<Status>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    namespace: Option<String>,
    name: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
    creation_timestamp: Option<Time>,
    deletion_timestamp: Option<Time>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
    owner_references: Option<Vec<OwnerReference>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    node_name: Option<String>,
    host_network: Option<bool>,
    service_account_name: Option<String>,
    service_account: Option<String>,
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    ports: Option<Vec<core::ContainerPort>>,
    restart_policy: Option<String>,
}

#[derive(Deserialize)]
struct Status {
    phase: Option<String>,
    #[serde(rename = "podIPs")]
    pod_ips: Option<Vec<core::PodIP>>,
    conditions: Option<Vec<Condition>>,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: Option<Word>,
    status: Option<Word>,
}

/// A text in a condition. weft reads only two values, so no text is copied.
#[derive(Clone, Copy, PartialEq)]
enum Word {
    Ready,
    True,
    Other,
}

impl<'de> Deserialize<'de> for Word {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = Word;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_str<E>(self, text: &str) -> Result<Word, E> {
                Ok(match text {
                    "Ready" => Word::Ready,
                    "True" => Word::True,
                    _ => Word::Other,
                })
            }
        }

        deserializer.deserialize_string(Text)
    }
}

impl From<Fields> for SparsePod {
    fn from(fields: Fields) -> Self {
        let metadata = fields.metadata.unwrap_or_default();
        Self(core::Pod {
            metadata: ObjectMeta {
                namespace: metadata.namespace,
                name: metadata.name,
                uid: metadata.uid,
                resource_version: metadata.resource_version,
                creation_timestamp: metadata.creation_timestamp,
                deletion_timestamp: metadata.deletion_timestamp,
                labels: metadata.labels,
                annotations: metadata.annotations,
                owner_references: metadata.owner_references,
                ..ObjectMeta::default()
            },
            spec: fields.spec.map(|spec| core::PodSpec {
                node_name: spec.node_name,
                host_network: spec.host_network,
                service_account_name: spec.service_account_name,
                service_account: spec.service_account,
                containers: containers(spec.containers),
                init_containers: Some(containers(spec.init_containers)),
                ..core::PodSpec::default()
            }),
            status: fields.status.map(|status| core::PodStatus {
                phase: status.phase,
                pod_ips: status.pod_ips,
                conditions: readiness(status.conditions).map(|it| vec![it]),
                ..core::PodStatus::default()
            }),
        })
    }
}

fn containers(all: Option<Vec<Container>>) -> Vec<core::Container> {
    let container = |it: Container| core::Container {
        ports: it.ports,
        restart_policy: it.restart_policy,
        ..core::Container::default()
    };
    all.into_iter().flatten().map(container).collect()
}

/// Returns the condition `Ready`. Any status but `True` becomes `False`.
fn readiness(all: Option<Vec<Condition>>) -> Option<core::PodCondition> {
    let ready = all?.into_iter().find(|it| it.kind == Some(Word::Ready))?;
    let is_true = ready.status == Some(Word::True);
    Some(core::PodCondition {
        type_: "Ready".to_owned(),
        status: if is_true { "True" } else { "False" }.to_owned(),
        ..core::PodCondition::default()
    })
}

impl k8s_openapi::Resource for SparsePod {
    const API_VERSION: &'static str = core::Pod::API_VERSION;
    const GROUP: &'static str = core::Pod::GROUP;
    const KIND: &'static str = core::Pod::KIND;
    const VERSION: &'static str = core::Pod::VERSION;
    const URL_PATH_SEGMENT: &'static str = core::Pod::URL_PATH_SEGMENT;
    type Scope = <core::Pod as k8s_openapi::Resource>::Scope;
}

impl k8s_openapi::Metadata for SparsePod {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.0.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.0.metadata
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::index::Pod;

    #[test]
    fn the_index_gets_the_same_pod_as_from_all_fields() {
        let container = |port: u16, restarts: &str| {
            let ports = json!([{"name": "http", "containerPort": port, "protocol": "UDP"}]);
            json!({"name": "c", "image": "web", "ports": ports, "restartPolicy": restarts})
        };
        let complete = json!({
            "metadata": {
                "namespace": "shop", "name": "web", "uid": "1", "resourceVersion": "7",
                "deletionTimestamp": "2025-01-01T00:00:00Z",
                "labels": {"app": "web"},
                "annotations": {"weft.dev/mac": "02:00:00:00:00:01", "kubernetes.io/config.mirror": "2"},
                "ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job", "name": "once", "uid": "3", "controller": true}],
                "managedFields": [{"manager": "kubelet", "fieldsV1": {"f:status": {}}}],
            },
            "spec": {
                "nodeName": "n1", "hostNetwork": true, "serviceAccountName": "front",
                "containers": [container(80, "")],
                "initContainers": [container(81, "Always"), container(82, "")],
            },
            "status": {
                "phase": "Failed", "podIPs": [{"ip": "10.0.0.1"}],
                "conditions": [{"type": "Ready", "status": "False"}],
            },
        });
        let empty = json!({"metadata": {}, "spec": {"containers": null}, "status": null});
        let conditions = |status: &str| {
            let all = json!([{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": status}]);
            json!({"metadata": {}, "status": {"conditions": all}})
        };
        for json in [complete, empty, conditions("True"), conditions("Unknown")] {
            let whole = core::Pod::deserialize(&json).unwrap();
            let SparsePod(sparse) = SparsePod::deserialize(&json).unwrap();
            assert_eq!(
                sparse.metadata.resource_version,
                whole.metadata.resource_version
            );
            assert_eq!(sparse.metadata.managed_fields, None);
            assert_eq!(Pod::from(sparse), Pod::from(whole));
        }
    }
}
